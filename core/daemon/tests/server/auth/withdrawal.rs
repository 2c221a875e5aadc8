//! Running calls end when their right is withdrawn.

use super::session::*;
use crate::common::eventually;

const WATCH: &str = "'create_request':{'key':<a/e/1>}";

/// Opens a stream and reads one response for each request.
async fn running(session: &Session, method: &str, requests: &[&str]) -> Responses {
    let mut responses = session.open(method, requests).await.unwrap();
    for _ in requests {
        assert_eq!(outcome(responses.next().await), OK);
    }
    responses
}

#[tokio::test]
async fn streams_and_lock_waits_end_and_leave_their_queues() {
    for (method, request, refusal) in [
        (
            "Auth/RoleRevokePermission",
            "'role':'a','key':<a/>,'range_end':<a0>",
            DENIED,
        ),
        ("Auth/UserRevokeRole", "'name':'a','role':'a'", DENIED),
        ("Auth/UserDelete", "'name':'a'", DENIED),
        (
            "Auth/UserChangePassword",
            "'name':'a','password':'new'",
            OLD_REVISION,
        ),
    ] {
        let (_server, anonymous) = start(|_| {}).await;
        let (root, a) = (anonymous.log_in("root").await, anonymous.log_in("a").await);
        for id in 1..=3 {
            a.ok("Lease/LeaseGrant", &format!("'ID':{id},'TTL':3600")).await;
        }
        root.ok("Lock/Lock", "'name':<a/e>,'lease':1").await;
        let streams = [
            running(&a, "Watch/Watch", &[WATCH]).await,
            running(&a, "Election/Observe", &["'name':<a/e>"]).await,
            a.open("History/Changes", &["'key':<a/e/1>,'follow':true"])
                .await
                .unwrap(),
        ];
        let mut hold = running(&a, "Agent/Hold", &["'acquire':{'name':<a/h>,'ttl_ms':3600000}"]).await;
        let keys = async || root.ok("KV/Range", "'key':<a/>,'range_end':<a0>").await["count"].clone();
        let text = refusal.split_once(": ").unwrap().1;
        let without_code = format!("Unknown: {text}");
        tokio::join!(
            a.expect("Lock/Lock", "'name':<a/e>,'lease':2", &without_code),
            a.expect("Election/Campaign", "'name':<a/e>,'lease':3", &without_code),
            async {
                eventually("both calls wait", async || keys().await == "4").await;
                root.ok(method, request).await;
            }
        );
        for mut stream in streams {
            assert_eq!(outcome(stream.next().await), refusal, "{method}");
        }
        assert_eq!(hold.next().await.unwrap()["lost"]["reason"], text);
        eventually("only root's entry remains", async || keys().await == "1").await;
    }
}

#[tokio::test]
async fn other_watches_continue_and_access_reports_each_change() {
    let (_server, anonymous) = start(|_| {}).await;
    let (root, b) = (anonymous.log_in("root").await, anonymous.log_in("b").await);
    let mut access = b.open("Access/Watch", &[""]).await.unwrap();
    let readable = access.next().await.unwrap()["readable"].clone();
    root.grant("b", "READ", "a").await;
    assert_ne!(access.next().await.unwrap()["readable"], readable);
    let mut watches = running(&b, "Watch/Watch", &[WATCH, "'create_request':{'key':<b/k>}"]).await;
    root.grant("b", "WRITE", "a").await;
    root.ok("KV/Put", "'key':<a/e/1>").await;
    root.ok("KV/Put", "'key':<b/k>").await;
    assert_eq!(outcome(watches.next().await), DENIED);
    let response = watches.next().await.unwrap();
    assert!(
        response["watchId"] == "1" && response["events"].is_array(),
        "{response}"
    );
    assert_eq!(access.next().await.unwrap()["readable"], readable);
    root.ok("Auth/UserDelete", "'name':'b'").await;
    assert_eq!(outcome(access.next().await), DENIED);
}

#[tokio::test]
async fn enabling_authentication_ends_anonymous_streams() {
    let (_server, anonymous) = start(|_| {}).await;
    anonymous.log_in("root").await.ok("Auth/AuthDisable", "").await;
    let mut watch = running(&anonymous, "Watch/Watch", &[WATCH]).await;
    let mut access = running(&anonymous, "Access/Watch", &[""]).await;
    anonymous.ok("Auth/AuthEnable", "").await;
    assert_eq!(watch.next().await.unwrap_err().code(), tonic::Code::Unavailable);
    assert_eq!(outcome(access.next().await), NO_USER);
}

#[tokio::test]
async fn a_delayed_request_does_not_outlive_the_root_role() {
    let (_server, anonymous) = start(|_| {}).await;
    let (root, a) = (anonymous.log_in("root").await, anonymous.log_in("a").await);
    for (method, requests) in [
        (
            "Cluster/MemberAdd",
            ["'peerURLs':['http://127.0.0.1:1'],'isLearner':true"],
        ),
        ("Cluster/MemberRemove", ["'ID':1"]),
        ("Maintenance/MoveLeader", [""]),
        ("Maintenance/Hash", [""]),
        ("Maintenance/HashKV", [""]),
        ("Maintenance/Snapshot", [""]),
    ] {
        root.ok("Auth/UserGrantRole", "'user':'a','role':'root'").await;
        let (send, delay) = tokio::sync::oneshot::channel();
        let (delayed, ()) = tokio::join!(a.open_delayed(method, &requests, delay), async {
            // The sessions share a connection, so the other call is admitted before this one returns.
            root.ok("Auth/AuthStatus", "").await;
            root.ok("Auth/UserRevokeRole", "'name':'a','role':'root'").await;
            drop(send);
        });
        assert_eq!(outcome(Err(delayed.err().expect(method))), DENIED, "{method}");
    }
}
