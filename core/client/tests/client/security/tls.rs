//! Certificates of servers and clients.

use std::time::Duration;

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::{Address, Client, ErrorKind, Options, TlsOptions, WatchOptions};
use cfgstore_tls::{Authority, Subject};

use super::{add_users, put, run, with_user};
use crate::support::{Etcd, TIMEOUT, is_readable};

/// Creates an authority with the files `member.*` and `shop.*`, and returns the options of that client.
fn certificates() -> (tempfile::TempDir, TlsOptions) {
    let dir = tempfile::tempdir().unwrap();
    let authority = Authority::new("test").unwrap();
    let write = |subject, stem| {
        authority
            .issue(&subject)
            .unwrap()
            .write(dir.path(), stem)
            .unwrap()
    };
    write(Subject::member("member", &["127.0.0.1", "store.test"]), "member");
    let shop = write(Subject::client("shop"), "shop");
    let tls = TlsOptions {
        ca_file: Some(authority.write_certificate(dir.path()).unwrap()),
        cert_file: Some(shop.cert_file),
        key_file: Some(shop.key_file),
        ..TlsOptions::default()
    };
    (dir, tls)
}

#[test]
fn both_sides_verify_certificates() {
    let (dir, tls) = certificates();
    let (_other_dir, other) = certificates();
    let etcd = Etcd::start_with_tls(dir.path(), tls);
    let client = |change: &dyn Fn(&mut Options)| {
        let mut options = etcd.options();
        // A call that retried a permanent failure would not return.
        options.call_timeout = Duration::MAX;
        change(&mut options);
        Client::new(options).unwrap()
    };
    run(async {
        add_users(etcd.options()).await.enable_auth().await.unwrap();
        let refused = [
            client(&|it| it.tls.ca_file = None),
            client(&|it| it.tls.ca_file = other.ca_file.clone()),
            client(&|it| it.tls.server_name = Some("other.test".into())),
            client(&|it| (it.tls.cert_file, it.tls.key_file) = (None, None)),
            client(&|it| {
                (it.tls.cert_file, it.tls.key_file) = (other.cert_file.clone(), other.key_file.clone())
            }),
        ];
        for client in refused {
            let error = tokio::time::timeout(TIMEOUT, put(&client, "/shop/a"))
                .await
                .unwrap()
                .unwrap_err();
            assert_eq!(
                (error.kind, error.maybe_committed),
                (ErrorKind::Tls, false),
                "{error}"
            );
        }
        let missing = client(&|it| it.tls.ca_file = Some(dir.path().join("missing")));
        assert_eq!(missing.get("a").await.unwrap_err().kind, ErrorKind::Tls);

        let named = client(&|it| it.tls.server_name = Some("store.test".into()));
        put(&named, "/shop/a").await.unwrap();
        assert_eq!(put(&named, "/other").await.unwrap_err().kind, ErrorKind::Denied);

        // The certificate does not have the first name.
        let urls = format!("https://localhost:{0},https://127.0.0.1:{0}", etcd.port());
        put(
            &client(&|it| it.address = Address::parse(&urls).unwrap()),
            "/shop/a",
        )
        .await
        .unwrap();
    });

    // Data that waits in a buffer of the TLS layer must not be hidden from an event loop.
    let root = blocking::Client::new(with_user(etcd.options(), "root", "hunter2"), Mode::NoThread).unwrap();
    let first = root
        .put("/large", vec![b'x'; 200_000], &Default::default())
        .unwrap();
    let mut watch = root
        .watch(WatchOptions::key("/large").from_revision(first))
        .unwrap();
    for size_bytes in [1, 16_384, 200_000, 1] {
        while watch.next(Some(Duration::ZERO)).unwrap().is_none() {
            assert!(is_readable(watch.fd().unwrap(), TIMEOUT));
        }
        root.put("/large", vec![b'x'; size_bytes], &Default::default())
            .unwrap();
    }
}
