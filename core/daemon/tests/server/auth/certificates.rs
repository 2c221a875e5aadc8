//! The common name of a client certificate as the user.

use std::path::Path;
use std::process::Command;

use cfgstore_tls::{Authority, ClientSettings, Connector, Subject};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::Endpoint;

use super::session::*;
use crate::binary::{Process, command};

/// Connects with a new certificate for `name`, which is written to `client-NAME.crt`.
async fn connect(url: &str, authority: &Authority, dir: &Path, name: &str) -> Session {
    let certificate = authority.issue(&Subject::client(name)).unwrap();
    let files = certificate.write(dir, &format!("client-{name}")).unwrap();
    let settings = ClientSettings {
        ca_file: Some(dir.join("ca.crt")),
        cert_file: Some(files.cert_file),
        key_file: Some(files.key_file),
        ..ClientSettings::default()
    };
    let socket = TcpStream::connect(url.strip_prefix("https://").unwrap())
        .await
        .unwrap();
    let mut stream = Some(
        Connector::new(&settings)
            .unwrap()
            .connect("127.0.0.1", socket)
            .await,
    );
    let once = tower::service_fn(move |_| std::future::ready(stream.take().unwrap().map(TokioIo::new)));
    Session::new(Endpoint::from_static("http://127.0.0.1").connect_with_connector_lazy(once))
}

#[tokio::test]
async fn a_common_name_counts_only_without_a_token_and_never_for_a_browser() {
    let (temporary, authority) = (tempfile::tempdir().unwrap(), Authority::new("test").unwrap());
    let dir = temporary.path();
    authority.write_certificate(dir).unwrap();
    let certificate = authority.issue(&Subject::member("root", &["127.0.0.1"])).unwrap();
    certificate.write(dir, "member").unwrap();
    let mut command = command(
        &temporary,
        &["--listen-client-urls=https://127.0.0.1:0", "--bcrypt-cost=4"],
    );
    command.current_dir(dir).args([
        "--cert-file=member.crt",
        "--key-file=member.key",
        "--trusted-ca-file=ca.crt",
        "--client-cert-auth",
        "--cors=https://page.example",
    ]);
    let process = Process::of(command);
    let url = process.url();
    connect(url, &authority, dir, "root").await.enable_auth().await;

    for (name, read, list, in_gateway) in [
        ("a", OK, DENIED, "CommonName of client"),
        ("stranger", DENIED, NO_SUCH_USER, "CommonName of client"),
        ("", NO_USER, NO_USER, "user name is empty"),
    ] {
        let session = connect(url, &authority, dir, name).await;
        session.expect("KV/Range", "'key':<a/k>", read).await;
        session.expect("Auth/UserList", "", list).await;
        session
            .log_in("b")
            .await
            .expect("KV/Range", "'key':<a/k>", DENIED)
            .await;
        session
            .with("token", "")
            .expect("KV/Range", "'key':<a/k>", BAD_TOKEN)
            .await;
        let post = |path: &str, header: &str, body: &str| {
            let files =
                format!("-s --noproxy * --cacert ca.crt --cert client-{name}.crt --key client-{name}.key");
            let mut curl = Command::new("curl");
            curl.current_dir(dir).args(files.split(' '));
            curl.args(header.split('\n').flat_map(|header| ["-H", header]));
            curl.args(["-d", body, &format!("{url}/v3/{path}")]);
            String::from_utf8(curl.output().unwrap().stdout).unwrap()
        };
        let login = post(
            "auth/authenticate",
            "Accept: */*",
            r#"{"name":"b","password":"secret-b"}"#,
        );
        let login: serde_json::Value = serde_json::from_str(&login).expect(&login);
        let token = login["token"].as_str().unwrap();
        let native = read.split_once(": ").map_or("revision", |(_, text)| text);
        // The keys are a/k and b/k.
        for (header, key, expected) in [
            ("Accept: */*", "YS9r", in_gateway),
            ("TE: trailers", "YS9r", in_gateway),
            ("Cfgstore-Native: true", "YS9r", native),
            (
                "Cfgstore-Native: true\nOrigin: https://page.example",
                "YS9r",
                in_gateway,
            ),
            (
                &format!("Cfgstore-Native: true\nToken: {token}"),
                "YS9r",
                "permission denied",
            ),
            ("Authorization;", "YS9r", "invalid auth token"),
            ("Authorization: wrong", "YS9r", "invalid auth token"),
            (&format!("Authorization: {token}"), "YS9r", "permission denied"),
            (&format!("Authorization: {token}"), "Yi9r", "revision"),
            (&format!("Grpc-Metadata-Token: {token}"), "Yi9r", "revision"),
        ] {
            let response = post("kv/range", header, &format!(r#"{{"key":"{key}"}}"#));
            assert!(response.contains(expected), "{name}, {header}: {response}");
        }
    }
}
