//! Checks that the JSON gateway returns the same bytes as Debian's etcd (3.4).

use cfgstore_test_support::Etcd;
use serde_json::Value;

use crate::common::TestServer;
use crate::http_client::{HttpClient, HttpResponse};

/// These requests are sent in order to an empty store.
const REQUESTS: &[(&str, &str)] = &[
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#),
    ("/v3/kv/put", r#"{"key":"Zm9w","prevKv":true}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v"} and what follows"#),
    ("/v3beta/kv/range", r#"{"key":"Zm9v","no_such_field":{"a":[1]}}"#),
    (
        "/v3/kv/range",
        r#"{"key":"Zg==","range_end":"Zw==","sort_order":"DESCEND","limit":"1"}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"Zg==","rangeEnd":"Zw==","sortOrder":"DESCEND","sortTarget":"MOD","keysOnly":true}"#,
    ),
    (
        "/v3/kv/range",
        r#"{"key":"Zg==","range_end":"Zw==","count_only":true}"#,
    ),
    ("/v3/kv/range", r#"{"key":"bWlzc2luZw=="}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":2}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"99"}"#),
    ("/v3/kv/range", "{}"),
    ("/v3/kv/range", ""),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"VERSION","version":"2"}],"success":[{"request_put":{"key":"YQ==","value":"Yg=="}},{"requestRange":{"key":"YQ=="}},{"request_delete_range":{"key":"eA=="}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"result":"GREATER","key":"Zm9v","target":"VALUE","value":"eg=="}],"failure":[{"request_range":{"key":"YQ=="}}]}"#,
    ),
    (
        "/v3/kv/txn",
        r#"{"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]}"#,
    ),
    ("/v3/kv/txn", "{}"),
    ("/v3/kv/deleterange", r#"{"key":"Zm9v","prev_kv":true}"#),
    ("/v3/kv/deleterange", r#"{"key":"Zm9v"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/compaction", r#"{"revision":"100"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("/v3/lease/grant", r#"{"TTL":"3600","ID":"7"}"#),
    ("/v3/lease/grant", r#"{"TTL":"3600","ID":"7"}"#),
    ("/v3/kv/put", r#"{"key":"bA==","value":"MQ==","lease":"7"}"#),
    ("/v3/kv/range", r#"{"key":"bA=="}"#),
    ("/v3/lease/keepalive", r#"{"ID":"7"}"#),
    ("/v3/lease/keepalive", r#"{"ID":"8"}{"ID":"7"}"#),
    ("/v3/lease/timetolive", r#"{"ID":"9"}"#),
    ("/v3/kv/lease/timetolive", r#"{"ID":"9"}"#),
    ("/v3/lease/leases", "{}"),
    ("/v3/kv/lease/leases", ""),
    ("/v3/lock/lock", r#"{"name":"bG9jaw==","lease":"7"}"#),
    ("/v3/election/leader", r#"{"name":"bG9jaw=="}"#),
    ("/v3/lock/unlock", r#"{"key":"bG9jay83"}"#),
    ("/v3/election/leader", r#"{"name":"bG9jaw=="}"#),
    ("/v3/election/resign", "{}"),
    ("/v3/lock/lock", r#"{"name":"bG9jaw==","lease":"99"}"#),
    ("/v3/lock/unlock", "{}"),
    ("/v3/election/campaign", r#"{"name":"bG9jaw==","lease":"99"}"#),
    (
        "/v3/election/proclaim",
        r#"{"leader":{"name":"YQ==","key":"YQ==","lease":"7","rev":"1"}}"#,
    ),
    ("/v3/election/resign", r#"{"leader":{"name":"YQ=="}}"#),
    ("/v3/kv/txn", r#"{"success":[{}]}"#),
    ("/v3/lease/revoke", r#"{"ID":"7"}"#),
    ("/v3/kv/lease/revoke", r#"{"ID":"7"}"#),
    ("/v3/maintenance/alarm", r#"{"action":"GET"}"#),
    (
        "/v3/maintenance/alarm",
        r#"{"action":"ACTIVATE","memberID":"5","alarm":"NOSPACE"}"#,
    ),
    ("/v3/kv/put", r#"{"key":"Zm9v"}"#),
    (
        "/v3/maintenance/alarm",
        r#"{"action":"DEACTIVATE","memberID":"5","alarm":"NOSPACE"}"#,
    ),
    ("/v3/maintenance/defragment", "{}"),
    ("/v3/auth/authenticate", r#"{"name":"a","password":"b"}"#),
    ("/v3/auth/role/list", "{}"),
    ("/v3/kv/nope", "{}"),
    ("/v3/", "{}"),
    ("/v4/kv/range", "{}"),
];

/// Replaces the fields that differ between servers.
fn normalized(text: &str) -> String {
    let mut text = text.to_owned();
    for field in ["cluster_id", "member_id", "raft_term"] {
        let begin = format!("\"{field}\":\"");
        while let Some(at) = text.find(&begin) {
            let end = at + begin.len() + text[at + begin.len()..].find('"').unwrap();
            text.replace_range(at..=end, &format!("<{field}>"));
        }
    }
    text
}

/// Hides known differences: etcd 3.4 orders error fields differently and returns 412 for FailedPrecondition.
fn comparable(path: &str, mut response: HttpResponse) -> (u16, Option<String>, String) {
    if response.status == 412 {
        response.status = 400;
    }
    let kind = response.header("content-type").map(str::to_owned);
    let body = match serde_json::from_str::<Value>(&response.body) {
        Ok(Value::Object(mut error)) if error.contains_key("error") => {
            error.sort_keys();
            Value::Object(error).to_string()
        }
        // Alarm responses have a header only since etcd 3.5.
        Ok(Value::Object(mut response)) if path.ends_with("/alarm") => {
            response.remove("header");
            Value::Object(response).to_string()
        }
        _ => response.body,
    };
    (response.status, kind, normalized(&body))
}

#[tokio::test]
async fn the_same_requests_get_the_same_responses() {
    let etcd = Etcd::start();
    let server = TestServer::start_with(|config| config.cors = vec!["*".to_owned()]).await;
    let mut ours = HttpClient::connect(&server).await;
    let mut theirs = HttpClient::connect_to(&etcd.url()).await;
    let mut differing = Vec::new();
    for (path, body) in REQUESTS {
        let (found, expected) = (ours.post(path, body).await, theirs.post(path, body).await);
        let (found, expected) = (comparable(path, found), comparable(path, expected));
        if found != expected {
            differing.push(format!(
                "{path} {body}\n  ours:   {found:?}\n  theirs: {expected:?}"
            ));
        }
    }
    assert!(differing.is_empty(), "{}", differing.join("\n"));
    for path in ["/v3/kv/range", "/v3/nope", "/nope", "/"] {
        let (found, expected) = (ours.get(path).await, theirs.get(path).await);
        assert_eq!(comparable(path, found), comparable(path, expected), "{path}");
    }
    for name in [
        "access-control-allow-origin",
        "access-control-allow-headers",
        "access-control-allow-methods",
    ] {
        let (found, expected) = (ours.get("/health").await, theirs.get("/health").await);
        assert_eq!(found.header(name), expected.header(name), "{name}");
    }
}

#[tokio::test]
async fn the_same_watches_see_the_same_lines() {
    let etcd = Etcd::start();
    let server = TestServer::start().await;
    let mut seen = Vec::new();
    for url in [&server.server.urls()[0], &etcd.url()] {
        let mut http = HttpClient::connect_to(url).await;
        for (path, body) in &REQUESTS[..3] {
            http.post(path, body).await;
        }
        http.post("/v3/kv/deleterange", r#"{"key":"Zm9v"}"#).await;
        http.post("/v3/kv/compaction", r#"{"revision":"2"}"#).await;
        let requests =
            r#"{"create_request":{"key":"Zg==","range_end":"Zw==","start_revision":"2","prev_kv":true}}"#;
        let mut lines = http.stream("/v3/watch", requests).await;
        let mut text = Vec::new();
        for _ in 0..2 {
            text.push(normalized(&lines.next().await.unwrap().to_string()));
        }
        drop(lines);
        // A stream without watches responds to a progress request immediately.
        let mut http = HttpClient::connect_to(url).await;
        let mut lines = http.stream("/v3/watch", r#"{"progress_request":{}}"#).await;
        text.push(normalized(&lines.next().await.unwrap().to_string()));
        seen.push(text);
    }
    assert_eq!(seen[0], seen[1]);
}
