//! The JSON gateway. See `gateway_etcd.rs` for the comparison with etcd.

use std::sync::Arc;

use cfgstore_gateway::{Gateway, Reservation, Resources};
use cfgstore_proto::rpc::Rpc;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

use crate::common::TestServer;
use crate::http_client::HttpClient;
use crate::members::{Host, Member, Proxy};

#[tokio::test]
async fn keys_are_put_got_and_deleted() {
    let server = TestServer::start().await;
    let mut http = HttpClient::connect(&server).await;
    let put = http.post("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#).await;
    assert_eq!(
        (put.status, put.header("content-type")),
        (200, Some("application/json"))
    );
    assert!(put.header("content-length").is_some(), "{put:?}");
    let header = put.json()["header"].clone();
    assert_eq!(header["revision"], "2");
    assert!(
        header["cluster_id"].is_string() && header["raft_term"].is_string(),
        "{header}"
    );

    let found = http.post("/v3/kv/range", r#"{"key":"Zm9v"}"#).await.body;
    assert!(
        found.ends_with(
            r#""kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}"#
        ),
        "{found}"
    );
    let deleted = http
        .post("/v3/kv/deleterange", r#"{"key":"Zm9v","prevKv":true}"#)
        .await
        .json();
    assert_eq!(
        (&deleted["deleted"], &deleted["prev_kvs"][0]["value"]),
        (&json!("1"), &json!("YmFy"))
    );
    let missing = http.post("/v3beta/kv/range", r#"{"key":"Zm9v"}"#).await.json();
    let fields: Vec<_> = missing.as_object().unwrap().keys().collect();
    assert_eq!(fields, ["header"], "default values are omitted");
}

#[tokio::test]
async fn errors_have_grpcs_code_and_its_http_status() {
    let server = TestServer::start().await;
    let mut http = HttpClient::connect(&server).await;
    for (path, body, status, code, message) in [
        ("/v3/kv/range", "{}", 400, 3, "etcdserver: key is not provided"),
        ("/v3/kv/range", "", 400, 3, "etcdserver: key is not provided"),
        (
            "/v3/kv/range",
            r#"{"key":"Zg==","revision":99}"#,
            400,
            11,
            "etcdserver: mvcc: required revision is a future revision",
        ),
        (
            "/v3/kv/lease/revoke",
            r#"{"ID":"7"}"#,
            404,
            5,
            "etcdserver: requested lease not found",
        ),
    ] {
        let response = http.post(path, body).await;
        let expected = json!({"error": message, "code": code, "message": message});
        assert_eq!(
            (response.status, response.json()),
            (status, expected),
            "{path} {body}"
        );
    }
    for (path, status, code) in [("/v3/kv/range", 400, 3), ("/v3/watch", 500, 2)] {
        for body in ["[]", "{\"key\":", "7"] {
            let response = http.post(path, body).await;
            assert_eq!(
                (response.status, &response.json()["code"]),
                (status, &json!(code)),
                "{path} {body}"
            );
        }
    }
}

#[tokio::test]
async fn bodies_have_a_limit() {
    let server = TestServer::start_with(|config| config.max_request_bytes = 1_000).await;
    let put = |bytes: usize| format!(r#"{{"key":"Zg==","value":"{}"}}"#, "AAAA".repeat(bytes / 3));
    let mut http = HttpClient::connect(&server).await;
    assert_eq!(http.post("/v3/kv/put", &put(900)).await.status, 200);
    // Exceed the request limit, then the gRPC message limit, then the HTTP body limit.
    let response = http.post("/v3/kv/put", &put(3_000)).await;
    assert_eq!(
        (response.status, &response.json()["message"]),
        (400, &json!("etcdserver: request is too large"))
    );
    let response = http.post("/v3/kv/put", &put(600_000)).await;
    assert_eq!((response.status, &response.json()["code"]), (429, &json!(8)));
    let response = http.post("/v3/kv/put", &put(3_000_000)).await;
    assert_eq!((response.status, &response.json()["code"]), (413, &json!(8)));
    // An oversized message of a stream is rejected before it is complete.
    let mut http = HttpClient::connect(&server).await;
    let endless = format!(r#"{{"create_request":{{"key":"{}"#, "A".repeat(3_000_000));
    let response = http.post("/v3/watch", &endless).await;
    assert_eq!(response.status, 500);
    assert!(response.body.contains("--max-request-bytes"), "{}", response.body);
}

#[tokio::test]
async fn a_watch_streams_lines_until_its_client_leaves() {
    let server = TestServer::start().await;
    let mut http = HttpClient::connect(&server).await;
    let two = r#"{"create_request":{"key":"Zm9v"}} {"createRequest":{"key":"Zm9v","watchId":"7"}}"#;
    let mut lines = http.stream("/v3/watch", two).await;
    assert_eq!(lines.status, 200);
    for id in [Value::Null, json!("7")] {
        let created = lines.next().await.unwrap();
        assert_eq!(
            (&created["result"]["created"], &created["result"]["watch_id"]),
            (&json!(true), &id)
        );
    }
    server.put("foo", "bar").await;
    server.delete("foo").await;
    let mut seen = Vec::new();
    while seen.len() < 4 {
        let line = lines.next().await.unwrap();
        for event in line["result"]["events"].as_array().unwrap() {
            seen.push(event.clone());
        }
    }
    let put = json!({"kv": {"key": "Zm9v", "create_revision": "2", "mod_revision": "2", "version": "1", "value": "YmFy"}});
    let delete = json!({"type": "DELETE", "kv": {"key": "Zm9v", "mod_revision": "3"}});
    for event in [put, delete] {
        assert_eq!(
            seen.iter().filter(|found| **found == event).count(),
            2,
            "{seen:?}"
        );
    }
    drop((http, lines));
    // The server notices the disconnect and removes the watches.
    let mut http = HttpClient::connect(&server).await;
    crate::common::eventually("the watch ends", async || {
        let page = http.get("/metrics").await.body;
        page.contains("\netcd_debugging_mvcc_watcher_total 0\n")
    })
    .await;
}

#[tokio::test]
async fn leases_are_kept_alive_as_long_as_the_requests_last() {
    let server = TestServer::start().await;
    let mut http = HttpClient::connect(&server).await;
    let lease = http.post("/v3/lease/grant", r#"{"TTL":60}"#).await.json()["ID"].clone();
    let twice = format!("{}{}", json!({"ID": lease}), json!({"ID": "1"}));
    let mut lines = http.stream("/v3/lease/keepalive", &twice).await;
    assert_eq!(lines.next().await.unwrap()["result"]["TTL"], "60");
    assert_eq!(lines.next().await.unwrap()["result"].get("TTL"), None);
    assert_eq!(lines.next().await, None);
    let left = http
        .post(
            "/v3/kv/lease/timetolive",
            &json!({"ID": lease, "keys": true}).to_string(),
        )
        .await
        .json();
    assert_eq!(left["grantedTTL"], "60");
}

#[tokio::test]
async fn a_timeout_header_ends_a_waiting_call_and_a_stream() {
    let server = TestServer::start().await;
    let mut http = HttpClient::connect(&server).await;
    let limited = |path| hyper::Request::post(path).header("Grpc-Timeout", "200m");
    let lock = |lease| json!({"name": "bA==", "lease": lease}).to_string();
    let holder = http.post("/v3/lock/lock", &lock(server.grant(600).await)).await;
    assert_eq!(holder.status, 200);
    let waiter = http
        .request(limited("/v3/lock/lock"), &lock(server.grant(600).await))
        .await;
    assert_eq!((waiter.status, &waiter.json()["code"]), (504, &json!(4)));

    let watch = http
        .request(limited("/v3/watch"), r#"{"create_request":{"key":"aw=="}}"#)
        .await;
    let last: Value = serde_json::from_str(watch.body.lines().last().unwrap()).unwrap();
    assert_eq!(last["error"]["code"], 4, "{watch:?}");
}

#[tokio::test]
async fn an_agent_serves_it_with_a_limit_and_ends_its_streams_when_it_stops() {
    let member = Member::etcd();
    let mut host = Host::start(&[&Proxy::to(member.address())]).await;
    let mut http = HttpClient::connect_socket(host.agent().socket()).await;
    assert_eq!(http.get("/version").await.status, 200);
    assert_eq!(
        http.post("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#)
            .await
            .status,
        200
    );
    let mirrored = crate::members::value(&host.reader().snapshot().unwrap(), "foo");
    assert_eq!(mirrored.as_deref(), Some("bar"));
    assert_eq!(
        http.post("/v3/hosts/list", "").await.status,
        501,
        "etcd lacks the call"
    );
    assert_eq!(
        http.post("/v3/kv/put", &" ".repeat((16 << 20) + 1)).await.status,
        413
    );

    let mut http = HttpClient::connect_socket(host.agent().socket()).await;
    let mut lines = http
        .stream("/v3/watch", r#"{"create_request":{"key":"Zm9v"}}"#)
        .await;
    assert_eq!(lines.next().await.unwrap()["result"]["created"], true);
    host.stop().await;
    assert_eq!(lines.next().await.unwrap()["error"]["code"], 14);
}

/// The resources of a program that is not a server.
struct OneMegabyte;

impl Resources for OneMegabyte {
    fn reserve(&self, _: &'static Rpc, _: &tonic::Request<()>) -> Reservation {
        Box::new(|bytes| match bytes {
            ..1_000_000 => Ok(()),
            _ => Err(Status::resource_exhausted("full")),
        })
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, Result<(), Status>> {
        std::thread::spawn(work);
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn the_crate_works_over_a_plain_channel() {
    let server = TestServer::start().await;
    let gateway = Gateway::new(server.channel.clone(), Arc::new(OneMegabyte), usize::MAX);
    let post = async |path: &str, body: Value| {
        let (head, ()) = hyper::Request::post(path).body(()).unwrap().into_parts();
        let response = gateway.respond(&head, &mut Body::new(body.to_string())).await;
        let (head, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        let first = serde_json::Deserializer::from_slice(&body)
            .into_iter::<Value>()
            .next();
        (head.status.as_u16(), first.unwrap().unwrap())
    };
    let large = "YWFh".repeat(10_000);
    assert_eq!(
        post("/v3/kv/put", json!({"key": "aw==", "value": large})).await.0,
        200
    );
    assert_eq!(server.get("k").await.unwrap(), "a".repeat(30_000));
    let (_, line) = post("/v3/history/changes", json!({"key": "aw=="})).await;
    assert_eq!(line["result"]["changes"][0]["value"], large);
    let (status, error) = post("/v3/lease/revoke", json!({"ID": 7})).await;
    assert_eq!((status, &error["code"]), (404, &json!(5)));
    for path in ["/v3/kv/range", "/v3/history/changes"] {
        assert_eq!(
            post(path, json!({"key": large.repeat(30)})).await.0,
            429,
            "{path}"
        );
    }
}
