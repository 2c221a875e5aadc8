//! The HTTP/2 transport, as seen by a client without a gRPC library.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use h2::client::SendRequest;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::codegen::http::{Request, request};

use crate::common::{TestServer, soon};
use crate::http_client::authority;

async fn socket(server: &TestServer) -> TcpStream {
    TcpStream::connect(authority(&server.server.urls()[0]))
        .await
        .unwrap()
}

async fn connect(server: &TestServer) -> SendRequest<Bytes> {
    let (client, connection) = h2::client::handshake(socket(server).await).await.unwrap();
    tokio::spawn(connection);
    client
}

fn call(path: &str) -> request::Builder {
    Request::post(format!("http://localhost{path}")).header("content-type", "application/grpc")
}

#[tokio::test]
async fn a_refused_request_leaves_its_connection_usable() {
    let server = TestServer::start().await;
    let mut client = connect(&server).await;
    let range = || call("/etcdserverpb.KV/Range");
    for (request, status, code) in [
        (range().header("grpc-timeout", "1m"), 200, Some("1")),
        (range().header("grpc-encoding", "gzip"), 200, Some("12")),
        (call("/etcdserverpb.KV/New"), 200, Some("12")),
        (range().header("large", "x".repeat(17 << 10)), 431, None),
    ] {
        client = client.ready().await.unwrap();
        let (response, _unfinished) = client.send_request(request.body(()).unwrap(), false).unwrap();
        let response = soon(response).await.unwrap();
        assert_eq!(response.status(), status);
        assert_eq!(
            response
                .headers()
                .get("grpc-status")
                .map(|code| code.to_str().unwrap()),
            code
        );
    }
    let version = Request::get("http://localhost/version").body(()).unwrap();
    let (head, mut body) = soon(client.send_request(version, true).unwrap().0)
        .await
        .unwrap()
        .into_parts();
    let text = soon(body.data()).await.unwrap().unwrap();
    assert_eq!(head.headers["content-length"], text.len().to_string());
    assert!(head.headers.contains_key("date"));
}

#[tokio::test]
async fn one_connection_carries_more_calls_than_fit_into_a_turn() {
    let server = TestServer::start().await;
    let mut revisions = soon(join_all((0..1_000).map(|_| server.put("k", "v")))).await;
    revisions.sort_unstable();
    assert_eq!(revisions, Vec::from_iter(2..1_002));
}

#[tokio::test]
async fn an_idle_client_that_acknowledges_pings_stays_connected() {
    const PING: u8 = 6;
    const ACK: u8 = 1;
    let server =
        TestServer::start_with(|config| config.grpc_keepalive_interval = Duration::from_millis(20)).await;
    let mut socket = socket(&server).await;
    socket
        .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
        .await
        .unwrap();
    let mut pings = 0;
    while pings < 3 {
        let mut frame = vec![0; 9];
        soon(socket.read_exact(&mut frame)).await.unwrap();
        frame.resize(9 + usize::from(frame[2]), 0);
        soon(socket.read_exact(&mut frame[9..])).await.unwrap();
        if let [_, _, _, PING, flags, ..] = &mut frame[..] {
            *flags = ACK;
            socket.write_all(&frame).await.unwrap();
            pings += 1;
        }
    }
}
