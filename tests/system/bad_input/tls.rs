//! A cluster with TLS refuses bad certificates and broken handshakes, and keeps serving everybody else.

use std::process::Command;
use std::time::Duration;

use cfgstore_tests::{
    Authority, ClientCertificates, Cluster, Kind, MemberClient, build_dir, free_port, succeed, wait_until,
};
use cfgstore_tls::{ClientSettings, Subject};

use crate::bad_input::limits::{HALF_A_HANDSHAKE, send, until_closed};

#[test]
fn a_cluster_keeps_serving_while_it_refuses_others() {
    let authority = Authority::new();
    let revoked = format!("--client-crl-file={}", authority.revoke(&[]).display());
    let mut cluster = Cluster::with_tls(
        3,
        Kind::Cfgstored,
        authority,
        ClientCertificates::Required,
        &[&revoked],
    );
    let member = cluster.member(0);
    let (url, peer_url) = (member.client_url().to_owned(), member.peer_url().to_owned());
    let _half_open: Vec<_> = [&url, &peer_url]
        .repeat(200)
        .iter()
        .map(|url| send(url, HALF_A_HANDSHAKE))
        .collect();

    let authority = cluster.authority();
    let mut expired = Subject::client("old");
    expired.validity.end = expired.validity.start + Duration::from_secs(1);
    let stranger = Authority::new();
    for identity in [
        None,
        Some(stranger.client("root")),
        Some(authority.issue("old", &expired)),
    ] {
        MemberClient::with_tls(&url, &authority.settings(identity.as_ref()))
            .get(b"k", true)
            .unwrap_err();
    }
    MemberClient::with_tls(&peer_url, &authority.settings(None))
        .status()
        .unwrap_err();
    MemberClient::new(&url.replace("https", "http"))
        .get(b"k", true)
        .unwrap_err();
    assert!(!until_closed(send(&url, b"GET /health HTTP/1.0\r\n\r\n")).contains("HTTP"));
    for reason in [
        "on client endpoint",
        "on peer endpoint",
        "did not present",
        "unknown authority",
        "has expired",
        "does not use TLS",
    ] {
        wait_until(reason, || member.log().contains(reason));
    }

    let stolen = authority.client("thief");
    let thief = MemberClient::with_tls(&url, &authority.settings(Some(&stolen)));
    thief.get(b"k", true).unwrap();
    authority.revoke(&[&stolen]);
    wait_until("the open connection to end", || thief.get(b"k", true).is_err());
    thief.get(b"k", true).unwrap_err();

    let renamed = ClientSettings {
        server_name: Some("renewed.test".to_owned()),
        ..cluster.tls_settings().unwrap()
    };
    MemberClient::with_tls(&url, &renamed).status().unwrap_err();
    authority.issue("server", &Subject::member("", &["127.0.0.1", "renewed.test"]));
    MemberClient::with_tls(&url, &renamed).status().unwrap();

    // The majority now needs new connections to the attacked member. The value exceeds all write buffers.
    cluster.kill(2);
    cluster.kill(1);
    cluster.start_member(1);
    let (client, value) = (cluster.client(0), vec![7; 1 << 20]);
    wait_until("a write", || client.put(b"k", &value).is_ok());
    wait_until("a read", || {
        cluster
            .client(1)
            .value(b"k")
            .is_ok_and(|found| found.unwrap() == value)
    });
}

#[test]
fn every_kind_of_listener_serves_tls() {
    let mut cluster = Cluster::not_started(1, Kind::Cfgstored, &[], None);
    let plain = cluster.member(0).client_url().to_owned();
    let secure = plain.replace("http", "https");
    let metrics = format!("https://127.0.0.1:{}", free_port());
    let socket = cluster.directory().join("tls.sock").display().to_string();
    let mut command = Command::new(build_dir().join("cfgstored"));
    command
        .arg("--auto-tls")
        .arg("--data-dir")
        .arg(cluster.member(0).data_dir());
    command.arg(format!("--listen-client-urls={plain},{secure},unixs://{socket}"));
    command.args(["--listen-metrics-urls", &metrics, "--log-level=error"]);
    cluster.run(0, command);
    cluster.wait_serving(0);

    let certificate = cluster.member(0).data_dir().join("fixtures/client/cert.pem");
    let status = |arguments: &[&str], url: &str, path: &str| {
        let mut curl = cluster.curl_command();
        curl.args(["-o", "/dev/null", "-w", "%{http_code}", "--cacert"])
            .arg(&certificate);
        succeed(curl.args(arguments).arg(format!("{url}{path}")))
    };
    let key = r#"{"key": "YQ=="}"#;
    for version in ["--http1.1", "--http2"] {
        assert_eq!(status(&[version, "-d", key], &secure, "/v3/kv/range"), "200");
        assert_eq!(
            status(
                &[version, "--unix-socket", &socket],
                "https://localhost",
                "/version"
            ),
            "200"
        );
        assert_eq!(status(&[version], &metrics, "/metrics"), "200");
        assert_eq!(status(&[version, "-d", key], &metrics, "/v3/kv/put"), "404");
    }
    let from_a_page = ["--http2", "-X", "POST", "-H", "Origin: https://evil.example"];
    assert_eq!(status(&from_a_page, &secure, "/etcdserverpb.KV/Put"), "403");
    let settings = ClientSettings {
        ca_file: Some(certificate),
        ..ClientSettings::default()
    };
    MemberClient::with_tls(&secure, &settings)
        .put(b"k", b"1")
        .unwrap();
}

#[test]
fn an_unprotected_member_says_so() {
    let cluster = Cluster::in_namespaces(1, Kind::Cfgstored, &[]);
    let member = cluster.member(0);
    let status = succeed(Command::new(build_dir().join("cfgctl")).args([
        "--endpoints",
        member.client_url(),
        "status",
    ]));
    for warning in ["clients without TLS", "members without TLS"] {
        assert!(
            status.contains(warning) && member.log().contains(warning),
            "{warning}: {status}"
        );
    }
}

#[test]
fn cfgctl_keeps_its_authorities_and_separates_clients_from_members() {
    let directory = tempfile::tempdir().unwrap();
    let run = |script: &str| {
        let mut shell = Command::new("sh");
        shell
            .args(["-ec", script])
            .env("cfgctl", build_dir().join("cfgctl"));
        shell.current_dir(&directory).output().unwrap()
    };
    for (script, succeeds) in [
        (
            "$cfgctl tls init --member a --member 'b=no host' || test -e tls",
            false,
        ),
        (
            "$cfgctl tls init --member a=10.0.0.1,a.test; $cfgctl tls init --client root",
            true,
        ),
        ("$cfgctl tls init --client root", false),
        ("$cfgctl tls init --client ca --renew", false),
        ("$cfgctl tls init --client root --renew", true),
        (
            "openssl verify -CAfile tls/ca.crt -purpose sslclient tls/a.crt tls/root.crt",
            true,
        ),
        (
            "openssl verify -CAfile tls/peer/ca.crt -verify_ip 10.0.0.1 tls/peer/a.crt",
            true,
        ),
        ("openssl verify -CAfile tls/peer/ca.crt tls/root.crt", false),
        (
            "openssl verify -CAfile tls/ca.crt -purpose sslserver tls/root.crt",
            false,
        ),
        ("find tls -perm /077 ! -name '*.crt' | grep .", false),
    ] {
        let output = run(script);
        assert_eq!(output.status.success(), succeeds, "{script}: {output:?}");
    }
}
