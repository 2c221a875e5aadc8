//! Change sets and protection. User `a` proposes, and `b` approves changes below `a/p/`.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::session::*;
use crate::common::TestServer;

const PROTECTED: &str = "FailedPrecondition: cfgstore: protected: ";
const CONFLICT: &str = "FailedPrecondition: cfgstore: changed since revision ";

async fn team() -> (TestServer, [Session; 3]) {
    let (server, anonymous) = start(|_| {}).await;
    let root = anonymous.log_in("root").await;
    root.grant("b", "READ", "a").await;
    root.ok("KV/Put", "'key':<a/p/k>,'value':<0>").await;
    root.ok(
        "Protection/Set",
        "'rule':{'prefix':<a/p/>,'approvals':1,'role':'b'}",
    )
    .await;
    (
        server,
        [root, anonymous.log_in("a").await, anonymous.log_in("b").await],
    )
}

fn putting(key: &str, value: &str) -> String {
    format!("'description':'why','apply':{{'entries':[{{'key':<{key}>,'value':<{value}>}}]}}")
}

fn text(value: &Value) -> String {
    String::from_utf8(BASE64_STANDARD.decode(value.as_str().unwrap()).unwrap()).unwrap()
}

impl Session {
    async fn change_set(&self, method: &str, fields: &str) -> Value {
        self.ok(&format!("ChangeSets/{method}"), fields).await["changeSet"].take()
    }

    async fn approve(&self, id: u32) -> Value {
        self.change_set("Review", &format!("'id':{id},'verdict':'APPROVE'"))
            .await
    }

    async fn fails(&self, name: &str, fields: &str, part: &str) {
        let outcome = outcome(self.call(name, fields).await);
        assert!(outcome.contains(part), "{name}: {outcome}");
    }
}

#[tokio::test]
async fn only_an_approved_publication_writes_and_repeated_steps_do_nothing() {
    let (_server, [root, a, b]) = team().await;
    for (name, fields) in [
        ("KV/Put", "'key':<a/p/k>"),
        ("KV/DeleteRange", "'key':<a>,'range_end':<b>"),
        ("KV/Txn", "'success':[{'request_put':{'key':<a/p/new>}}]"),
        ("History/Apply", "'key':<a>,'range_end':<b>"),
        ("History/Rollback", "'key':<a/p/k>,'revision':1"),
    ] {
        root.fails(name, fields, PROTECTED).await;
    }
    let both = putting("a/p/new", "1.10") + ",'deletions':[{'key':<a/p/k>}]";
    a.change_set("Propose", &both).await;
    for session in [&a, &root] {
        session
            .fails("ChangeSets/Publish", "'id':1", "has 0 of 1 approvals")
            .await;
    }
    let approval = "'id':1,'verdict':'APPROVE'";
    root.ok("Auth/UserGrantRole", "'user':'a','role':'b'").await;
    a.with("cfgstore-local-user", "other")
        .fails("ChangeSets/Review", approval, "the author")
        .await;
    root.with("cfgstore-roles", "b")
        .fails("ChangeSets/Review", approval, "all its roles")
        .await;
    b.fails("ChangeSets/Discard", "'id':1", "only its author").await;
    root.fails("ChangeSets/Review", approval, "needs the role").await;
    root.fails("ChangeSets/Erase", "'id':1", "is open").await;
    let approved = b.approve(1).await;
    assert_eq!(approved["requirements"][0]["approvedBy"], json!(["b"]));
    assert_eq!(b.approve(1).await, approved);
    b.fails(
        "ChangeSets/Publish",
        "'id':1",
        "PermissionDenied: cfgstore: this step needs the permission to write",
    )
    .await;

    let published = a.change_set("Publish", "'id':1").await;
    assert_eq!(a.change_set("Publish", "'id':1").await, published);
    assert_eq!(b.approve(1).await["state"], "PUBLISHED");
    a.fails("ChangeSets/Discard", "'id':1", "was published").await;
    let history = a.ok("History/Changes", "'key':<a/>,'range_end':<a0>").await;
    let [_, deleted, put] = &history["changes"].as_array().unwrap()[..] else {
        panic!("{history}")
    };
    assert_eq!(
        [&deleted["revision"], &put["revision"]],
        [&published["revision"]; 2]
    );
    assert_eq!(text(&put["value"]), "1.10");
    assert_eq!(put["comment"], "change set 1: why");

    let back = a
        .change_set(
            "Propose",
            "'description':'back','rollback':{'key':<a/>,'range_end':<a0>,'revision':2}",
        )
        .await;
    assert_eq!(text(&back["differences"][0]["proposed"]), "0");
    b.change_set("Review", "'id':2,'verdict':'REJECT'").await;
    root.fails(
        "ChangeSets/Publish",
        "'id':2,'emergency_reason':'x'",
        "was rejected",
    )
    .await;
    root.ok("ChangeSets/Erase", "'id':2").await;
    a.fails("ChangeSets/Get", "'id':2", "NotFound").await;
    assert_eq!(a.change_set("Propose", &putting("a/k", "1")).await["id"], "3");
}

#[tokio::test]
async fn of_concurrent_proposals_for_one_key_one_is_published() {
    let (_server, [_, a, b]) = team().await;
    let a = &a;
    let b = &b;
    join_all(
        (1..=12).map(|n| async move { a.change_set("Propose", &putting("a/p/k", &n.to_string())).await }),
    )
    .await;
    join_all((1..=12).map(|id| b.approve(id))).await;
    let outcomes = join_all(
        (1..=12).map(|id| async move { outcome(a.call("ChangeSets/Publish", &format!("'id':{id}")).await) }),
    )
    .await;
    assert_eq!(
        outcomes.iter().filter(|text| text.starts_with(CONFLICT)).count(),
        11,
        "{outcomes:?}"
    );
    let winner = outcomes.iter().position(|text| text == OK).unwrap() + 1;
    let won = &a.change_set("Get", &format!("'id':{winner}")).await["differences"][0];
    let lost = &a.change_set("Get", &format!("'id':{}", winner % 12 + 1)).await["differences"][0];
    assert_eq!(
        (&lost["base"], &lost["current"]),
        (&won["base"], &won["proposed"])
    );
    assert_ne!(lost["proposed"], won["proposed"]);
    let page = b.ok("ChangeSets/List", "'before_id':9,'limit':2").await;
    assert_eq!(
        (&page["changeSets"][1]["id"], &page["more"]),
        (&json!("7"), &json!(true))
    );
}

#[tokio::test]
async fn roles_and_schemas_count_as_they_are_at_the_publication() {
    let (_server, [root, a, b]) = team().await;
    a.change_set("Propose", &putting("a/p/k", "9")).await;
    b.approve(1).await;
    let schema = BASE64_STANDARD.encode(r#"{"maximum": 5}"#);
    root.ok(
        "Schemas/Bind",
        &format!("'schema':{{'pattern':'a/*','schema':'{schema}'}}"),
    )
    .await;
    assert_eq!(a.change_set("Get", "'id':1").await["violations"]["count"], "1");
    let emergency = "'id':1,'emergency_reason':'an\\noutage'";
    a.fails("ChangeSets/Publish", "'id':1", "schema of a/*").await;
    root.fails("ChangeSets/Publish", emergency, "schema of a/*").await;
    root.ok("Schemas/Unbind", "'pattern':'a/*'").await;

    root.ok("Auth/UserRevokeRole", "'name':'b','role':'b'").await;
    assert_eq!(b.ok("ChangeSets/List", "").await, json!({}));
    assert_eq!(
        b.ok("Protection/List", "").await,
        json!({"canCompareResponses": true, "hasKillSwitches": true})
    );
    a.fails("ChangeSets/Publish", "'id':1", PROTECTED).await;
    a.fails(
        "ChangeSets/Publish",
        emergency,
        "PermissionDenied: cfgstore: only root",
    )
    .await;
    root.fails(
        "ChangeSets/Publish",
        "'id':1,'emergency_reason':' '",
        "needs a reason",
    )
    .await;
    assert_eq!(
        root.change_set("Publish", emergency).await["steps"][2]["kind"],
        "EMERGENCY"
    );
    let history = a.ok("History/Changes", "'key':<a/p/k>").await;
    assert_eq!(
        history["changes"][1]["comment"],
        "change set 1, emergency: an outage"
    );
}

#[tokio::test]
async fn no_later_permission_reveals_a_proposal() {
    let (_server, [root, a, _]) = team().await;
    a.change_set("Propose", &putting("a/k", "secret")).await;
    root.ok("Auth/RoleAdd", "'name':'ops'").await;
    let grant = |kind, keys| format!("'name':'ops','perm':{{'permType':'{kind}',{keys}}}");
    let slash = "'key':</>,'range_end':<0>";
    for keys in [slash, "'key':</_cfgstore/change/0000000000000000001/entries>"] {
        root.fails(
            "Auth/RoleGrantPermission",
            &grant("READ", keys),
            "of change set 1",
        )
        .await;
    }
    a.expect("Auth/RoleGrantPermission", &grant("READ", slash), DENIED)
        .await;
    for (kind, keys) in [("WRITE", slash), ("READ", "'key':<a/k>"), ("READ", slash)] {
        root.ok("Auth/RoleGrantPermission", &grant(kind, keys)).await;
    }
}

#[tokio::test]
async fn refused_calls_store_nothing() {
    let (_server, anonymous) = start(|config| config.max_request_bytes = 200_000).await;
    let root = anonymous.log_in("root").await;
    root.ok("Schemas/Bind", "'schema':{'pattern':'/secret','sealed':true}")
        .await;
    root.grant("b", "READ", "").await;
    for key in ["/big/1", "/big/2", "/big/3"] {
        root.ok(
            "KV/Put",
            &format!("'key':<{key}>,'value':<{}>", "7".repeat(150_000)),
        )
        .await;
    }

    let many: Vec<_> = (0..=10_000).map(|n| format!("{{'key':</{n}>}}")).collect();
    for (fields, part) in [
        (String::new(), "needs a description"),
        (
            "'description':'d','deletions':[{'key':</none>}]".into(),
            "nothing would change",
        ),
        (
            "'description':'d','deletions':[{'key':</>,'range_end':<0>}]".into(),
            "limited to 400000 bytes",
        ),
        (
            format!("'description':'d','apply':{{'entries':[{}]}}", many.join(",")),
            "at most 10000 keys",
        ),
        (
            putting("/big/1", "1") + ",'deletions':[{'key':</big/1>}]",
            "twice",
        ),
        (putting("/big/1", "1") + ",'bases':[{'key':</big/1>}]", CONFLICT),
        (putting("/_cfgstore/protect/a", "1"), "cfgstore's own"),
        (putting("/secret", "1"), "must be sealed"),
        (putting("a/k", "1"), "the role \"b\" may read the proposals"),
    ] {
        root.fails("ChangeSets/Propose", &fields, part).await;
    }

    root.ok("Lease/LeaseGrant", "'ID':1,'TTL':3600").await;
    root.ok("KV/Put", "'key':<a/leased>,'lease':1").await;
    for (rule, part) in [
        ("'prefix':<b/*>", "leave out the *"),
        ("", "1 to 1024 bytes"),
        ("'prefix':<a/>", "a/leased has a lease"),
        ("'prefix':<b/>,'approvals':6", "at most 5"),
        ("'prefix':<b/>,'approvals':1", "needs the role"),
        ("'prefix':<b/>,'approvals':1,'role':'none'", "does not exist"),
    ] {
        root.fails("Protection/Set", &format!("'rule':{{{rule}}}"), part)
            .await;
    }

    root.fails("Protection/Remove", "'prefix':<a/>", "NotFound").await;
    assert_eq!(root.ok("ChangeSets/List", "").await, json!({}));
}
