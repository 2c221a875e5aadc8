//! The Auth service: its errors, logins and tokens.

use std::time::Duration;

use cfgstore_daemon::Flags;
use cfgstore_test_support::free_port;
use clap::Parser;
use futures_util::future::join_all;
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::session::*;
use crate::common::{TestServer, eventually};
use crate::http_client::authority;

const LOGIN_FAILED: &str = "InvalidArgument: etcdserver: authentication failed, invalid user ID or password";

#[tokio::test]
async fn the_service_responds_like_etcd() {
    const INVALID: &str = "InvalidArgument: etcdserver: invalid auth management";
    let (_server, anonymous) = start(|_| {}).await;
    let root = anonymous.log_in("root").await;
    assert_eq!(
        root.ok("Auth/UserList", "").await["users"],
        json!(["a", "b", "root"])
    );
    assert_eq!(root.ok("Auth/UserGet", "'name':'a'").await["roles"], json!(["a"]));
    let everything = json!([{ "permType": "READWRITE", "rangeEnd": "AA==" }]);
    assert_eq!(root.ok("Auth/RoleGet", "'role':'root'").await["perm"], everything);
    #[rustfmt::skip]
    let steps = [
        ("UserDelete", "'name':'root'", INVALID),
        ("RoleDelete", "'role':'root'", INVALID),
        ("UserRevokeRole", "'name':'root','role':'root'", INVALID),
        ("RoleGrantPermission", "'name':'a','perm':{'key':<z>,'range_end':<a>}", INVALID),
        ("RoleGrantPermission", "'name':'a'", "InvalidArgument: etcdserver: permission not given"),
        ("Authenticate", "'name':'a','password':'wrong'", LOGIN_FAILED),
        ("Authenticate", "'name':'c'", LOGIN_FAILED),
        ("UserAdd", "'name':'c','options':{'no_password':true}", OK),
        ("Authenticate", "'name':'c'", "Unknown: auth: authentication failed, password was given for no password user"),
        ("UserChangePassword", "'name':'a'", OK),
        ("Authenticate", "'name':'a'", LOGIN_FAILED),
        ("AuthDisable", "", OK),
        ("UserRevokeRole", "'name':'root','role':'root'", OK),
        ("AuthEnable", "", "FailedPrecondition: etcdserver: root user does not have root role"),
        ("UserGrantRole", "'user':'root','role':'root'", OK),
        ("AuthEnable", "", OK),
        ("UserList", "", BAD_TOKEN),
    ];
    for (method, request, expected) in steps {
        root.expect(&format!("Auth/{method}"), request, expected).await;
    }
}

#[tokio::test]
async fn a_token_does_not_pass_to_a_new_user_with_the_same_name() {
    let (_server, anonymous) = start(|_| {}).await;
    let (root, a) = (anonymous.log_in("root").await, anonymous.log_in("a").await);
    a.ok("Cluster/MemberList", "").await;
    for method in ["Auth/UserDelete", "Auth/UserAdd"] {
        root.ok(method, "'name':'a'").await;
        a.expect("Cluster/MemberList", "", BAD_TOKEN).await;
    }
}

#[tokio::test]
async fn a_simple_token_expires() {
    let (_server, anonymous) = start(|config| config.auth.simple_token_ttl = Duration::ZERO).await;
    anonymous
        .log_in("a")
        .await
        .expect("KV/Range", "'key':<a/k>", BAD_TOKEN)
        .await;
}

#[tokio::test]
async fn a_flood_of_guesses_is_cut_short_while_others_are_served() {
    let (server, anonymous) = start(|_| {}).await;
    let a = anonymous.log_in("a").await;
    let guesses = Vec::from_iter((0..200).map(|n| format!("'name':'a','password':'x{n}'")));
    let guesses = join_all(
        guesses
            .iter()
            .map(|guess| anonymous.call("Auth/Authenticate", guess)),
    );
    let logins = join_all((0..50).map(|_| anonymous.token("b")));
    let (guesses, ..) = tokio::join!(guesses, logins, a.ok("KV/Put", "'key':<a/k>"));
    let (checked, refused): (Vec<_>, Vec<_>) = guesses
        .into_iter()
        .map(outcome)
        .partition(|text| text == LOGIN_FAILED);
    assert!((10..40).contains(&checked.len()), "{}", checked.len());
    assert!(
        refused
            .iter()
            .all(|text| text == "ResourceExhausted: etcdserver: too many requests")
    );
    Session::new(server.connect_socket().await).token("a").await;
}

#[tokio::test]
async fn unfinished_anonymous_requests_do_not_take_the_memory_of_users() {
    let (server, anonymous) = start(|config| config.max_pending_request_bytes = 1).await;
    let a = anonymous.log_in("a").await;
    let text = "x".repeat(600_000);
    let unfinished = format!(
        "POST /v3/kv/put HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: 999999\r\n\r\n{}",
        &text[..500_000]
    );
    let mut connections = Vec::new();
    eventually("the budget for anonymous requests is exhausted", async || {
        let mut connection = TcpStream::connect(authority(&server.server.urls()[0]))
            .await
            .unwrap();
        // The server closes a connection that exceeds the budget.
        let _ = connection.write_all(unfinished.as_bytes()).await;
        connections.push(connection);
        let probe = anonymous
            .call("Health/Check", &format!("'service':'{text}'"))
            .await;
        outcome(probe).ends_with("too many requests")
    })
    .await;
    a.ok("KV/Put", &format!("'key':<a/k>,'value':<{text}>")).await;

    // Ever smaller requests take the rest of the budget.
    for power in (0..19).rev() {
        let mut connection = TcpStream::connect(authority(&server.server.urls()[0]))
            .await
            .unwrap();
        let length = unfinished.len() - 500_000 + (1 << power);
        let _ = connection.write_all(&unfinished.as_bytes()[..length]).await;
        connections.push(connection);
        anonymous.token("b").await;
    }
}

async fn member(name: &str, peer_url: &str, cluster: &str, state: &str) -> (TestServer, Session) {
    let flags = format!(
        "cfgstored --name={name} --listen-peer-urls={peer_url} --initial-cluster={cluster} \
         --initial-cluster-state={state} --listen-client-urls=http://127.0.0.1:0 --bcrypt-cost=4"
    );
    let server = TestServer::start_with(|config| {
        let usual = std::mem::replace(config, Flags::parse_from(flags.split(' ')).into_config().unwrap());
        (config.data_dir, config.shutdown_grace) = (usual.host.data_dir, usual.host.shutdown_grace);
    })
    .await;
    let session = Session::new(server.channel.clone());
    (server, session)
}

#[tokio::test]
async fn a_new_member_is_never_open_and_accepts_fresh_tokens() {
    let [one, two] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    let (_leader, at_leader) = member("one", &one, &format!("one={one}"), "new").await;
    eventually("the leader serves", async || {
        at_leader.call("KV/Put", "'key':<a/k>").await.is_ok()
    })
    .await;
    at_leader.enable_auth().await;
    let root = at_leader.log_in("root").await;
    root.ok(
        "Cluster/MemberAdd",
        &format!("'peerURLs':['{two}'],'isLearner':true"),
    )
    .await;
    let (_learner, at_learner) = member("two", &two, &format!("one={one},two={two}"), "existing").await;
    let read = "'key':<a/k>,'serializable':true";
    eventually("the new member has caught up", async || {
        let refusal = at_learner.call("KV/Range", read).await.unwrap_err();
        outcome(Err(refusal)) == NO_USER
    })
    .await;
    for _ in 0..10 {
        root.ok("Auth/UserChangePassword", "'name':'a','password':'secret-a'")
            .await;
        at_learner
            .with("token", &at_leader.token("a").await)
            .ok("KV/Range", read)
            .await;
    }
}
