//! Connections with TLS and logins.

mod login;
mod tls;

use cfgstore_client::{Access, Client, Credentials, Options, Password, Permission, Secret};

/// The cluster is started outside the runtime, because its start uses the blocking client.
fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(test)
}

fn with_user(options: Options, user: &str, password: &str) -> Options {
    let credentials = Some(Credentials {
        user: user.to_owned(),
        password: Password::Text(Secret::new(password)),
    });
    Options {
        credentials,
        ..options
    }
}

/// Adds the users `root` and `shop` with the password `hunter2`, and returns a client of `root`. `shop` may
/// use the keys and locks below `/shop/`.
async fn add_users(options: Options) -> Client {
    let root = Client::new(with_user(options, "root", "hunter2")).unwrap();
    for name in ["root", "shop"] {
        root.add_user(name, Some(&Secret::new("hunter2"))).await.unwrap();
        root.add_role(name).await.unwrap();
        root.grant_role(name, name).await.unwrap();
    }
    for prefix in ["/shop/", "/_cfgstore/lock//shop/"] {
        root.grant_permission("shop", &Permission::prefix(Access::ReadWrite, prefix))
            .await
            .unwrap();
    }
    root
}

async fn put(client: &Client, key: &str) -> cfgstore_client::Result<i64> {
    client.put(key, "1", &Default::default()).await
}
