//! Clients that never read or never stop sending use bounded resources and do not block other clients.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as cfg;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use futures_util::future::select_all;
use futures_util::{StreamExt, stream};
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::{JoinHandle, JoinSet};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

use crate::common::{TestServer, eventually, get, put, soon};
use crate::http_client::{HttpClient, authority, raw};

/// Opens a connection with a tiny stream window, so unread responses stay in the server.
async fn unread_connection(server: &TestServer) -> Channel {
    Endpoint::new(server.server.urls()[0].clone())
        .unwrap()
        .initial_stream_window_size(1_000)
        .connect()
        .await
        .unwrap()
}

/// Puts `count` keys of a few bytes.
async fn fill(server: &TestServer, count: usize) {
    for from in (0..count).step_by(100) {
        let puts = (from..from + 100).map(|number| pb::RequestOp {
            request: Some(pb::request_op::Request::RequestPut(put(
                &format!("k/{number}"),
                "v",
            ))),
        });
        let txn = pb::TxnRequest {
            success: puts.collect(),
            ..Default::default()
        };
        server.kv().txn(txn).await.unwrap();
    }
}

fn all_changes() -> cfg::ChangesRequest {
    cfg::ChangesRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..Default::default()
    }
}

#[tokio::test]
async fn unread_histories_use_no_threads_and_do_not_delay_shutdown() {
    // More than the maximum number of threads for blocking work.
    const STREAMS: usize = 530;
    let server = TestServer::start().await;
    fill(&server, 2_000).await;
    let mut client = HistoryClient::new(unread_connection(&server).await);
    let mut unread = Vec::new();
    for _ in 0..STREAMS {
        unread.push(soon(client.changes(all_changes())).await.unwrap().into_inner());
    }
    // This needs a thread.
    let at = cfg::AtRequest {
        key: "k/7".into(),
        revision: 2,
        ..Default::default()
    };
    let found = soon(HistoryClient::new(server.connect().await).at(at))
        .await
        .unwrap();
    assert_eq!(found.into_inner().keys.len(), 1);
    // A stream that is read late is still complete.
    let mut late = unread.pop().unwrap();
    let mut changes = 0;
    while let Some(response) = soon(late.message()).await.unwrap() {
        changes += response.changes.len();
    }
    assert_eq!(changes, 2_000);
    let TestServer { server, .. } = server;
    soon(tokio::task::spawn_blocking(move || server.shutdown()))
        .await
        .unwrap();
}

/// Reads a snapshot to its end and returns its size.
async fn snapshot_size(mut stream: tonic::Streaming<pb::SnapshotResponse>) -> Result<usize, Status> {
    let mut bytes = 0;
    while let Some(chunk) = soon(stream.message()).await? {
        bytes += chunk.blob.len();
    }
    Ok(bytes)
}

#[tokio::test]
async fn unread_snapshots_do_not_keep_others_from_a_backup() {
    let server =
        TestServer::start_with(|config| config.unread_response_timeout = Duration::from_millis(100)).await;
    server.put("k", &"x".repeat(1 << 20)).await;
    let mut client = MaintenanceClient::new(unread_connection(&server).await);
    let mut unread = Vec::new();
    for _ in 0..4 {
        let snapshot = soon(client.snapshot(pb::SnapshotRequest {})).await.unwrap();
        unread.push(snapshot.into_inner());
    }
    // A snapshot is either complete or ends with an error. It is never truncated silently.
    let is_complete = |size: Result<usize, Status>| {
        match &size {
            Ok(bytes) => assert!(*bytes > 1 << 20),
            // The stream is reset if even the chunk before the error is read too slowly.
            Err(status) => assert!(
                matches!(status.code(), tonic::Code::Unavailable | tonic::Code::Internal),
                "{status}"
            ),
        }
        size.is_ok()
    };
    // On a busy machine, the short timeout can also hit a client that is reading.
    eventually("a complete backup", async || {
        match soon(server.maintenance().snapshot(pb::SnapshotRequest {})).await {
            Err(status) if status.code() == tonic::Code::ResourceExhausted => false,
            backup => is_complete(snapshot_size(backup.unwrap().into_inner()).await),
        }
    })
    .await;
    for stream in unread {
        if !is_complete(snapshot_size(stream).await) {
            return;
        }
    }
    panic!("no unread snapshot was cancelled");
}

#[tokio::test]
async fn a_request_of_endless_headers_is_refused_before_its_end() {
    let server = TestServer::start().await;
    let frame =
        |kind: u8, payload: &[u8]| [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 1], payload].concat();
    let mut flood = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    flood.extend(frame(4, b""));
    flood.extend(frame(1, b"\x83\x86"));
    (0..100).for_each(|_| flood.extend(frame(9, b"")));
    // The server closes the connection; else this would wait for ever.
    raw(&server, &flood).await;
    assert_eq!(server.get("k").await, None);
}

#[tokio::test]
async fn monitoring_answers_when_clients_have_taken_every_connection() {
    let server = TestServer::start_with(|config| {
        config.max_connections = 1;
        config.listen_metrics = config.listen.clone();
    })
    .await;
    let mut monitor = HttpClient::connect_to(&server.server.listening().of("metrics")[0]).await;
    let health = soon(monitor.get("/health")).await;
    assert_eq!(health.status, 200, "{health:?}");
    eventually("the member is ready", async || {
        monitor.get("/readyz").await.status == 200
    })
    .await;
}

#[tokio::test]
async fn an_http1_client_that_does_not_read_is_disconnected() {
    let server = TestServer::start_with(|config| {
        config.unread_response_timeout = Duration::from_millis(100);
        // `server.channel` uses one slot.
        config.max_connections = 2;
    })
    .await;
    // Store more than the socket buffers hold.
    for number in 0..20 {
        server.put(&format!("k/{number}"), &"x".repeat(1 << 20)).await;
    }
    let mut unread = TcpStream::connect(authority(&server.server.urls()[0]))
        .await
        .unwrap();
    let body = r#"{"key":"ay8=","range_end":"azA="}"#;
    let request = format!(
        "POST /v3/kv/range HTTP/1.1\r\nhost: x\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    unread.write_all(request.as_bytes()).await.unwrap();
    unread.readable().await.unwrap();
    // The next client gets the slot after the disconnect.
    let mut next = HttpClient::connect(&server).await;
    assert_eq!(next.get("/version").await.status, 200);
    let mut response = Vec::new();
    let _ = soon(unread.read_to_end(&mut response)).await;
    assert!(response.len() < 20 << 20);
}

/// Sends a put of half a megabyte. Unless `is_whole`, the last byte is never sent.
async fn large_put(channel: &mut Channel, is_whole: bool) -> JoinHandle<Option<tonic::Code>> {
    let message = [&b"\0\0\x07\xd0\0"[..], &vec![0; 512_000]].concat();
    let sent = message.len() - usize::from(!is_whole);
    let sent = stream::iter([Ok::<_, Infallible>(Frame::data(
        Bytes::from(message).slice(..sent),
    ))]);
    let body = match is_whole {
        true => Body::new(StreamBody::new(sent)),
        false => Body::new(StreamBody::new(sent.chain(stream::pending()))),
    };
    let request = Request::post("http://localhost/etcdserverpb.KV/Put")
        .header("content-type", "application/grpc")
        .body(body)
        .unwrap();
    std::future::poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    let response = channel.call(request);
    tokio::spawn(async move { Some(Status::from_header_map(response.await.unwrap().headers())?.code()) })
}

#[tokio::test]
async fn requests_that_never_end_take_only_so_much_memory() {
    let server = TestServer::start_with(|config| {
        config.max_request_bytes = 1_000;
        // The budget is raised to its minimum of four requests.
        config.max_pending_request_bytes = 0;
    })
    .await;
    let mut channel = server.connect().await;
    let mut unfinished = Vec::new();
    for _ in 0..5 {
        unfinished.push(large_put(&mut channel, false).await);
    }
    let (refused, _, unfinished) = soon(select_all(unfinished)).await;
    assert_eq!(refused.unwrap(), Some(tonic::Code::ResourceExhausted));
    unfinished.iter().for_each(JoinHandle::abort);
    eventually("the memory is released", async || {
        // This code means that the server read the whole message and failed to decode it.
        large_put(&mut channel, true).await.await.unwrap() == Some(tonic::Code::Internal)
    })
    .await;
}

/// Requests a key and returns the response without reading its body.
async fn unread_answer(channel: &mut Channel, key: &str) -> hyper::Response<Body> {
    let message = get(key).encode_to_vec();
    let framed = [&[0, 0, 0, 0, message.len() as u8][..], &message].concat();
    let request = Request::post("http://localhost/etcdserverpb.KV/Range")
        .header("content-type", "application/grpc")
        .body(Body::new(Full::new(Bytes::from(framed))))
        .unwrap();
    std::future::poll_fn(|cx| channel.poll_ready(cx)).await.unwrap();
    soon(channel.call(request)).await.unwrap()
}

#[tokio::test]
async fn large_unread_responses_do_not_block_writes() {
    // Three values of one megabyte slightly exceed this budget.
    let server = TestServer::start_with(|config| config.max_pending_response_bytes = 3 << 20).await;
    server.put("large", &"x".repeat(1 << 20)).await;
    server.put("small", "x").await;
    let mut channel = unread_connection(&server).await;
    let _unread = unread_answer(&mut channel, "large").await;
    let refused = unread_answer(&mut channel, "large").await;
    let refusal =
        Status::from_header_map(refused.headers()).expect("one connection may use half of the budget");
    assert_eq!(refusal.code(), tonic::Code::Unavailable, "{refusal}");
    let unread = unread_answer(&mut unread_connection(&server).await, "large").await;

    let refusal = server.kv().range(get("large")).await.unwrap_err();
    assert_eq!(refusal.code(), tonic::Code::Unavailable, "{refusal}");
    assert_eq!(server.get("small").await.as_deref(), Some("x"));
    let delete = pb::DeleteRangeRequest {
        key: "large".into(),
        prev_kv: true,
        ..Default::default()
    };
    let deleted = server.kv().delete_range(delete).await.unwrap().into_inner();
    assert_eq!(deleted.prev_kvs[0].value.len(), 1 << 20);
    server.put("large", &"x".repeat(1 << 20)).await;
    drop(unread);
    eventually("the memory is released", async || {
        server.kv().range(get("large")).await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn a_connection_without_a_slot_gets_goaway_before_any_stream() {
    // `server.channel` uses the only slot.
    let server = TestServer::start_with(|config| config.max_connections = 1).await;
    let mut newcomers = JoinSet::new();
    // One more than may wait, so that one is refused at once.
    for _ in 0..33 {
        let mut stream = TcpStream::connect(authority(&server.server.urls()[0]))
            .await
            .unwrap();
        stream
            .write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0")
            .await
            .unwrap();
        newcomers.spawn(async move {
            let mut refusal = Vec::new();
            stream.read_to_end(&mut refusal).await.unwrap();
            refusal
        });
    }
    let refusal = soon(newcomers.join_next()).await.unwrap().unwrap();
    let go_away_before_any_stream = b"\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x07";
    assert!(refusal.ends_with(go_away_before_any_stream), "{refusal:?}");
}
