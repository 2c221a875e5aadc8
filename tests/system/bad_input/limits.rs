//! The limits for each address, and the time limits for handshakes and headers.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use cfgstore_proto::etcdserverpb::watch_client::WatchClient;
use cfgstore_tests::{Authority, Calls, ClientCertificates, Cluster, Kind, TIMEOUT, succeed, wait_until};

/// The start of a ClientHello.
pub const HALF_A_HANDSHAKE: &[u8] = b"\x16\x03\x01\x01\x00\x01";

pub fn send(url: &str, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(url.split_once("://").unwrap().1).unwrap();
    stream.write_all(bytes).unwrap();
    stream
}

/// Returns what the server sends before it closes the connection.
pub fn until_closed(mut stream: TcpStream) -> String {
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut received = Vec::new();
    if let Err(error) = stream.read_to_end(&mut received) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    String::from_utf8_lossy(&received).into_owned()
}

#[test]
fn unfinished_handshakes_are_closed_counted_and_logged() {
    let flags = ["--handshake-timeout=1s", "--header-timeout=1h"];
    let cluster = Cluster::with_tls(
        1,
        Kind::Cfgstored,
        Authority::new(),
        ClientCertificates::Ignored,
        &flags,
    );
    let starts = [b"", HALF_A_HANDSHAKE].repeat(10).into_iter();
    for stream in Vec::from_iter(starts.map(|bytes| send(cluster.member(0).client_url(), bytes))) {
        until_closed(stream);
    }
    let dropped = "cfgstore_connections_dropped_total";
    wait_until("the count", || cluster.metric(0, dropped) >= 20.0);
    let log = cluster.member(0).log();
    let warnings = log.matches("did not finish in time").count();
    assert!((1..10).contains(&warnings), "{log}");
}

#[test]
fn unfinished_headers_are_closed() {
    let cluster = Cluster::with_flags(
        1,
        Kind::Cfgstored,
        &["--header-timeout=1s", "--grpc-keepalive-interval=1h"],
    );
    let http2 = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x01\x01\0\0\0\0\x01\x83";
    let starts = [
        b"",
        &http2[..24],
        http2,
        b"GET /health HTTP/1.1\r\n",
        HALF_A_HANDSHAKE,
    ];
    for stream in starts.map(|bytes| send(cluster.member(0).client_url(), bytes)) {
        until_closed(stream);
    }
    cluster.wait_serving(0);
}

#[test]
fn one_address_cannot_take_all_connections_or_streams() {
    let flags = [
        "--max-connections-per-address=8",
        "--max-streams-per-address=2",
        "--header-timeout=1h",
    ];
    let cluster = Cluster::with_flags(1, Kind::Cfgstored, &flags);
    let url = cluster.member(0).client_url();
    let another_address_is_served = || {
        let arguments = ["--interface", "127.0.0.2", "--http2-prior-knowledge", "--fail"];
        succeed(
            cluster
                .curl_command()
                .args(arguments)
                .arg(format!("{url}/version")),
        );
    };

    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let watch = || {
        runtime.block_on(async {
            let mut client = WatchClient::new(Calls::new(url, TIMEOUT).channel());
            client.watch(tokio_stream::pending()).await
        })
    };
    let watches = [watch().unwrap(), watch().unwrap()];
    assert_eq!(watch().unwrap_err().message(), "etcdserver: too many requests");
    another_address_is_served();
    drop((watches, runtime));
    cluster.wait_serving(0);

    let mut idle = Vec::new();
    wait_until("the connection limit", || {
        idle.push(send(url, b""));
        until_closed(send(url, b"GET /version HTTP/1.0\r\n\r\n")).is_empty()
    });
    assert!(idle.len() <= 8);
    another_address_is_served();
    drop(idle);
    cluster.wait_serving(0);
}
