//! Attempts to reach the keys of another user indirectly.

use serde_json::Value;

use super::session::*;

#[tokio::test]
async fn a_refused_call_reveals_nothing_and_writes_nothing() {
    let (_server, anonymous) =
        start(|config| (config.quota_backend_bytes, config.max_request_bytes) = (60_100, 60_100)).await;
    let (root, a) = (anonymous.log_in("root").await, anonymous.log_in("a").await);
    root.grant("a", "READ", "read").await;
    root.grant("a", "WRITE", "write").await;
    root.ok("Lease/LeaseGrant", "'ID':1,'TTL':3600").await;
    root.ok("KV/Put", "'key':<b/k>,'lease':1").await;
    root.ok("Schemas/Bind", "'schema':{'pattern':'b/s','schema':<false>}")
        .await;
    let large = format!("'key':<b/k>,'value':<{}>", "x".repeat(60_000));
    let index = async || root.ok("Maintenance/Status", "").await["raftAppliedIndex"].clone();
    let before = index().await;
    #[rustfmt::skip]
    let calls = [
        ("KV/Range", "'key':<a/>,'range_end':<b0>,'count_only':true,'serializable':true"),
        ("KV/Put", &large),
        ("KV/Put", "'key':<b/s>,'value':<1>"),
        ("KV/Put", "'key':<a/k>,'lease':1"),
        ("KV/Put", "'key':<write/k>,'prev_kv':true"),
        ("KV/DeleteRange", "'key':<read/k>"),
        ("KV/Txn", &format!("'success':[{{'request_put':{{{large}}}}}]")),
        ("KV/Txn", "'failure':[{'request_txn':{'compare':[{'key':<b/k>}]}}]"),
        ("KV/Txn", "'success':[{'request_put':{'key':<a/k>}},{'request_txn':{'success':[{'request_range':{'key':<b/k>}}]}}]"),
        ("Watch/Watch", "'create_request':{'key':<a/k>,'range_end':<\0>}"),
        ("Watch/Watch", "'create_request':{'range_end':<a0>}"),
        ("History/Changes", "'key':<\0>,'range_end':<\0>,'keys_only':true"),
        ("History/Apply", "'key':<b/>,'range_end':<b0>,'dry_run':true"),
        ("History/Apply", "'entries':[{'key':<write/k>}],'dry_run':true"),
        ("History/Apply", "'entries':[{'key':<a/k>},{'key':<read/k>}]"),
        ("History/Apply", "'files':[{'key':<read/k>,'directory':'d'}]"),
        ("History/Rollback", "'key':<b/k>,'revision':1,'dry_run':true"),
        ("Agent/Hold", "'acquire':{'name':<read/l>}"),
        ("Agent/Hold", "'acquire':{'name':<write/l>}"),
        ("ExpiringKeys/Check", "'success':[{'request_put':{'key':<read/k>}}]"),
        ("ExpiringKeys/Write", "'txn':{'success':[{'request_put':{'key':<read/k>}}]},'ttl_secs':[60]"),
        ("ExpiringKeys/Increment", "'key':<read/k>"),
        ("ExpiringKeys/Increment", "'key':<write/k>"),
        ("ExpiringKeys/Increment", "'key':<a/k>,'if_key':<b/k>"),
        ("Locks/Take", "'name':<read/l>,'lease':7"),
        ("Locks/Take", "'name':<write/l>,'lease':7"),
    ];
    for (method, request) in calls {
        a.expect(method, request, DENIED).await;
    }
    a.call("Lock/Lock", "'name':<read/l>").await.unwrap_err();
    a.call("Election/Proclaim", "'leader':{'key':<b/k>}")
        .await
        .unwrap_err();
    a.ok("History/Apply", "'entries':[{'key':<read/k>}],'dry_run':true")
        .await;
    anonymous.token("b").await;
    assert_eq!(index().await, before);
}

#[tokio::test]
async fn lists_show_only_the_rules_for_readable_keys() {
    let (_server, anonymous) = start(|_| {}).await;
    let (root, a) = (anonymous.log_in("root").await, anonymous.log_in("a").await);
    for prefix in ["", "a/x", "b/"] {
        root.ok(
            "Schemas/Bind",
            &format!("'schema':{{'pattern':'{prefix}*','schema':<true>}}"),
        )
        .await;
        root.ok(
            "History/SetRetention",
            &format!("'retention':{{'prefix':<{prefix}>,'count':5}}"),
        )
        .await;
    }
    for (method, field) in [
        ("Schemas/List", "schemas"),
        ("History/ListRetention", "retention"),
    ] {
        let list = |response: Value| response[field].as_array().unwrap().clone();
        assert_eq!(list(a.ok(method, "").await), list(root.ok(method, "").await)[..2]);
    }
}

#[tokio::test]
async fn roles_in_the_metadata_narrow_a_call_and_never_widen_it() {
    let (_server, anonymous) = start(|_| {}).await;
    let (root, b) = (anonymous.log_in("root").await, anonymous.log_in("b").await);
    for roles in ["a", "a,b", "root"] {
        b.with("cfgstore-roles", roles)
            .expect("KV/Range", "'key':<a/k>", DENIED)
            .await;
    }
    for roles in ["", "b", "a,", "%ff", &["a"; 65].join(",")] {
        root.with("cfgstore-roles", roles)
            .expect("KV/Range", "'key':<a/k>", DENIED)
            .await;
    }
    let pool = root
        .with("cfgstore-roles", "%61")
        .with("cfgstore-local-user", "shop");
    pool.expect("Auth/UserGet", "'name':'root'", DENIED).await;
    pool.expect("Hosts/Report", "", DENIED).await;
    let access = pool.ok("Access/Watch", "'roles':['a','b','root']").await;
    assert_eq!(
        access["roles"],
        serde_json::json!([{ "role": "a", "readable": access["readable"] }])
    );
    for (session, key, author) in [(&pool, "'key':<a/k>", "root/shop"), (&b, "'key':<b/k>", "b")] {
        session.ok("KV/Put", key).await;
        assert_eq!(
            session.ok("History/Changes", key).await["changes"][0]["author"]["user"],
            author
        );
    }
    pool.ok("Lease/LeaseGrant", "'ID':1,'TTL':3600").await;
    root.with("cfgstore-roles", "b")
        .expect("Lease/LeaseKeepAlive", "'ID':1", DENIED)
        .await;
    root.ok("Auth/AuthDisable", "").await;
    pool.expect("KV/Range", "'key':<b/k>", DENIED).await;
    pool.expect("Maintenance/Snapshot", "", DENIED).await;
}
