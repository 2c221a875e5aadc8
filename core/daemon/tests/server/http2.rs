//! The HTTP/2 transport, as seen by a client without a gRPC library.

use std::io::Read;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use flate2::Compression;
use flate2::read::GzEncoder;
use futures_util::future::{join_all, select_all};
use h2::client::{ResponseFuture, SendRequest};
use h2::{Reason, RecvStream, SendStream};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::codegen::http::{Request, Response, request};
use tonic::{Code, Status};

use crate::common::{TestServer, eventually, get, put, soon, watch_prefix};
use crate::http_client::{HttpClient, authority};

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

/// Opens a connection on which the server can send no data.
async fn connect_without_window(server: &TestServer) -> SendRequest<Bytes> {
    let handshake = h2::client::Builder::new()
        .initial_window_size(0)
        .handshake(socket(server).await);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    client
}

/// Starts a call with one message.
async fn send(
    client: &SendRequest<Bytes>,
    path: &str,
    message: impl Message,
    is_last: bool,
) -> (ResponseFuture, SendStream<Bytes>) {
    let mut client = client.clone().ready().await.unwrap();
    let (response, mut request) = client.send_request(call(path).body(()).unwrap(), false).unwrap();
    let length = (message.encoded_len() as u32).to_be_bytes();
    let framed = [&[0], &length[..], &message.encode_to_vec()].concat();
    request.send_data(framed.into(), is_last).unwrap();
    (response, request)
}

/// Returns the code of a call that failed before its first message.
fn refusal(response: &Response<RecvStream>) -> Option<Code> {
    Status::from_header_map(response.headers()).map(|status| status.code())
}

async fn unread_range(client: &SendRequest<Bytes>) -> Response<RecvStream> {
    let (response, _) = send(client, "/etcdserverpb.KV/Range", get("k"), true).await;
    soon(response).await.unwrap()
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
        (range().header("grpc-timeout", "1m"), 200, Some("4")),
        (range().header("grpc-encoding", "zstd"), 200, Some("12")),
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
async fn a_refused_post_is_not_reset_if_its_body_is_late() {
    let server = TestServer::start().await;
    let client = connect(&server).await;
    let start = async |request: request::Builder, is_last| {
        let mut client = client.clone().ready().await.unwrap();
        client.send_request(request.body(()).unwrap(), is_last).unwrap()
    };
    // The server does not wait long, so a busy machine may need another attempt.
    eventually("the body is accepted", async || {
        let (response, mut request) = start(Request::post("http://localhost/v3/unknown"), false).await;
        // The server has seen the post when it responds to a later request.
        let (version, _) = start(Request::get("http://localhost/version"), true).await;
        soon(version).await.unwrap();
        let is_accepted = request.send_data("{}".into(), true).is_ok();
        assert_eq!(soon(response).await.unwrap().status(), 404);
        is_accepted
    })
    .await;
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

#[tokio::test]
async fn unfinished_requests_of_long_running_calls_are_charged() {
    let server = TestServer::start_with(|config| {
        config.max_request_bytes = 1_000;
        // The budget is raised to its minimum of four requests.
        config.max_pending_request_bytes = 0;
    })
    .await;
    let (client, mut responses, mut requests) = (connect(&server).await, Vec::new(), Vec::new());
    for _ in 0..5 {
        let (response, request) = send(
            &client,
            "/grpc.health.v1.Health/Watch",
            "x".repeat(512_000),
            false,
        )
        .await;
        responses.push(response);
        requests.push(request);
    }
    let (first, ..) = soon(select_all(responses)).await;
    assert_eq!(refusal(&first.unwrap()), Some(Code::ResourceExhausted));
}

#[tokio::test]
async fn an_unread_response_keeps_its_stream_and_its_budget() {
    const REFUSALS: &str = r#"grpc_server_handled_total{grpc_code="ResourceExhausted",grpc_method="Range""#;
    for (streams, budget_bytes, code) in [
        (2, 1 << 20, Code::ResourceExhausted),
        (9, 100_000, Code::Unavailable),
    ] {
        let server = TestServer::start_with(|config| {
            config.max_streams_per_address = Some(streams);
            config.max_pending_response_bytes = budget_bytes;
        })
        .await;
        server.put("k", &"x".repeat(20_000)).await;
        let client = connect_without_window(&server).await;
        let unread = [unread_range(&client).await, unread_range(&client).await];
        assert_eq!(unread.each_ref().map(refusal), [None; 2]);
        assert_eq!(refusal(&unread_range(&client).await), Some(code));
        let page = HttpClient::connect(&server).await.get("/metrics").await.body;
        let is_counted = page
            .lines()
            .any(|line| line.starts_with(REFUSALS) && line.ends_with(" 1"));
        assert_eq!(is_counted, code == Code::ResourceExhausted);
    }
}

#[tokio::test]
async fn a_response_that_stays_in_the_send_queue_is_reset() {
    let server =
        TestServer::start_with(|config| config.unread_response_timeout = Duration::from_millis(50)).await;
    server.put("k", &"x".repeat(20_000)).await;
    let client = connect_without_window(&server).await;
    let (response, mut request) = send(&client, "/etcdserverpb.KV/Range", get("k"), true).await;
    let reason = soon(std::future::poll_fn(|cx| request.poll_reset(cx))).await;
    assert_eq!(reason.unwrap(), Reason::INTERNAL_ERROR);
    drop(response);
}

#[tokio::test]
async fn unread_watches_are_reset_while_they_hold_too_much() {
    let server = TestServer::start_with(|config| {
        config.max_pending_response_bytes = 100_000;
        config.unread_response_timeout = Duration::from_secs(1);
    })
    .await;
    server.put("k", &"x".repeat(120_000)).await;
    let create = pb::WatchCreateRequest {
        start_revision: 1,
        ..watch_prefix("k")
    };
    let request = pb::WatchRequest {
        request_union: Some(pb::watch_request::RequestUnion::CreateRequest(create)),
    };
    let client = connect_without_window(&server).await;
    let grpc = send(&client, "/etcdserverpb.Watch/Watch", request, false).await;

    let post = Request::post("http://localhost/v3/watch").body(()).unwrap();
    let mut gateway = client.ready().await.unwrap().send_request(post, false).unwrap();
    let json = r#"{"create_request":{"key":"aw==","start_revision":1}}"#;
    gateway.1.send_data(json.into(), true).unwrap();

    for (_response, mut request) in [grpc, gateway] {
        let reason = soon(std::future::poll_fn(|cx| request.poll_reset(cx))).await;
        assert_eq!(reason.unwrap(), Reason::INTERNAL_ERROR);
    }
}

#[tokio::test]
async fn a_compressed_request_is_served_unless_it_inflates_too_far() {
    let server = TestServer::start().await;
    let client = connect(&server).await;
    for (length, code) in [(100_000, None), (8 << 20, Some(Code::ResourceExhausted))] {
        let (message, mut compressed) = (put("k", &"x".repeat(length)).encode_to_vec(), Vec::new());
        GzEncoder::new(&message[..], Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
        let head = call("/etcdserverpb.KV/Put").header("grpc-encoding", "gzip");
        let mut client = client.clone().ready().await.unwrap();
        let (response, mut request) = client.send_request(head.body(()).unwrap(), false).unwrap();
        let framed = [&[1], &(compressed.len() as u32).to_be_bytes()[..], &compressed].concat();
        request.send_data(framed.into(), true).unwrap();
        assert_eq!(refusal(&soon(response).await.unwrap()), code);
        assert_eq!(server.get("k").await.unwrap().len(), 100_000);
    }
}

#[tokio::test]
async fn an_idle_client_that_ignores_pings_does_not_delay_the_shutdown() {
    let server = TestServer::start_with(|config| {
        config.shutdown_grace = Duration::from_secs(3_600);
        config.grpc_keepalive_interval = Duration::from_secs(3_600);
    })
    .await;
    let mut idle = socket(&server).await;
    idle.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
        .await
        .unwrap();
    soon(idle.read_u8()).await.unwrap();
    let stopping = tokio::task::spawn_blocking(move || drop(server));
    let mut received = Vec::new();
    soon(idle.read_to_end(&mut received)).await.unwrap();
    // The last frame is a GOAWAY without an error, which says that no call was processed.
    assert!(received.ends_with(b"\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\0"));
    soon(stopping).await.unwrap();
}
