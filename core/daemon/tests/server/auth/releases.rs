//! Releases through the API. User `a` releases changes below `a/`, and hosts are played by their reports.

use base64::prelude::{BASE64_STANDARD, Engine};
use futures_util::future::join_all;
use serde_json::Value;

use super::session::*;
use crate::common::{TestServer, eventually};

const MANUAL: &str = "'steps':['10%','100%'],'manual':true";
const FROZEN: &str = "FailedPrecondition: cfgstore: protected: a/k is frozen while release 1 runs";

/// Change set 1 replaces the value 0 of `a/k` by 1, creates `a/new` and deletes `a/old`.
async fn team() -> (TestServer, [Session; 3]) {
    let (server, anonymous) = start(|_| {}).await;
    let a = anonymous.log_in("a").await;
    let b = anonymous.log_in("b").await;
    a.ok("KV/Put", "'key':<a/k>,'value':<0>").await;
    a.ok("KV/Put", "'key':<a/old>,'value':<0>").await;
    let entries = "'apply':{'entries':[{'key':<a/k>,'value':<1>},{'key':<a/new>,'value':<1>}]}";
    let proposal = format!("'description':'why',{entries},'deletions':[{{'key':<a/old>}}]");
    a.ok("ChangeSets/Propose", &proposal).await;
    (server, [anonymous.log_in("root").await, a, b])
}

async fn release(session: &Session, method: &str, fields: &str) -> Value {
    session.ok(&format!("Releases/{method}"), fields).await["changeSet"].take()
}

async fn begin(session: &Session, plan: &str) -> Value {
    release(session, "Start", &format!("'id':1,'plan':{{{plan}}}")).await
}

async fn propose(session: &Session, key: &str) -> String {
    let fields = format!("'description':'why','apply':{{'entries':[{{'key':<{key}>,'value':<2>}}]}}");
    let response = session.ok("ChangeSets/Propose", &fields).await;
    response["changeSet"]["id"].as_str().unwrap().to_owned()
}

/// Expects a refusal that changes nothing.
async fn refused(root: &Session, session: &Session, name: &str, fields: &str, part: &str) {
    let revision = async || root.ok("KV/Range", "'key':<k>").await["header"]["revision"].take();
    let before = revision().await;
    let outcome = outcome(session.call(name, fields).await);
    assert!(outcome.contains(part), "{name} {fields}: {outcome}");
    assert_eq!(revision().await, before, "{name} {fields}");
}

async fn keys(session: &Session, directory: &str) -> Vec<String> {
    let range = format!("'key':<{directory}/>,'range_end':<{directory}0>");
    let text =
        |field: &Value| String::from_utf8(BASE64_STANDARD.decode(field.as_str().unwrap()).unwrap()).unwrap();
    let found = session.ok("KV/Range", &range).await;
    let kvs = found["kvs"].as_array().into_iter().flatten();
    Vec::from_iter(kvs.map(|kv| format!("{}={}", text(&kv["key"]), text(&kv["value"]))))
}

/// Reports the requests and failures of both groups in a step of release 1.
async fn report(session: &Session, host: u32, step: u32, [canary, stable]: [[u32; 2]; 2]) {
    let counts = |[requests, failed]: [u32; 2]| format!("{{'requests':{requests},'failed':{failed}}}");
    let counts = format!(
        "'id':1,'step':{step},'canary':{},'stable':{}",
        counts(canary),
        counts(stable)
    );
    let fields = format!("'instance':{host},'identity':{host},'name':'web{host}','releases':[{{{counts}}}]");
    session.ok("Hosts/Report", &fields).await;
}

async fn wait_for(session: &Session, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    eventually(what, async || {
        is_reached(&release(session, "Status", "'id':1").await)
    })
    .await;
    release(session, "Status", "'id':1").await
}

fn step_of(set: &Value) -> usize {
    set["release"]["steps"].as_array().unwrap().len()
}

#[tokio::test]
async fn the_keys_are_frozen_and_change_only_at_the_publication() {
    let (_server, [root, a, _]) = team().await;
    let other = propose(&a, "a/k").await;
    let started = begin(&a, MANUAL).await;
    assert_eq!(begin(&a, MANUAL).await["revision"], started["revision"]);
    assert_eq!(
        (&started["state"], &started["release"]["verdict"]),
        (&"RELEASING".into(), &"WAITING_FOR_TRAFFIC".into())
    );

    for (name, fields, part) in [
        ("KV/Put", "'key':<a/k>", FROZEN),
        ("KV/Put", "'key':<a/new>", "a/new is frozen"),
        ("KV/DeleteRange", "'key':<a>,'range_end':<b>", FROZEN),
        ("KV/Txn", "'success':[{'request_put':{'key':<a/k>}}]", FROZEN),
        ("History/Rollback", "'key':<a/k>,'revision':1", FROZEN),
        ("Schemas/Bind", "'schema':{'pattern':'a/k','schema':<{}>}", FROZEN),
        (
            "ChangeSets/Publish",
            &format!("'id':{other},'emergency_reason':'now'"),
            FROZEN,
        ),
        ("Releases/Start", &format!("'id':{other}"), FROZEN),
        ("Releases/Start", "'id':1", "is being released"),
        ("Releases/Advance", "'id':1,'step':2", "has not reached step 2"),
        ("ChangeSets/Publish", "'id':1", "is being released"),
        ("ChangeSets/Discard", "'id':1", "is being released"),
        ("ChangeSets/Erase", "'id':1", "withdraw its release"),
        ("KV/Put", "'key':</_cfgstore/canary/a/k>", "only the server"),
    ] {
        refused(&root, &root, name, fields, part).await;
    }

    a.ok("KV/Put", "'key':<a/other>,'value':<0>").await;
    for _ in 0..2 {
        assert_eq!(step_of(&release(&a, "Advance", "'id':1,'step':1").await), 2);
    }
    assert_eq!(keys(&a, "a").await, ["a/k=0", "a/old=0", "a/other=0"]);

    for _ in 0..2 {
        assert_eq!(
            release(&a, "Advance", "'id':1,'step':2").await["state"],
            "PUBLISHED"
        );
    }
    assert_eq!(keys(&a, "a").await, ["a/k=1", "a/new=1", "a/other=0"]);
    assert!(
        keys(&root, "/_cfgstore/canary").await.is_empty()
            && keys(&root, "/_cfgstore/release").await.is_empty()
    );
    refused(&root, &a, "Releases/Withdraw", "'id':1", "was published").await;
    a.ok("KV/Put", "'key':<a/k>").await;
}

#[tokio::test]
async fn a_withdrawal_leaves_nothing_and_works_in_a_full_store() {
    let (_server, [root, a, _]) = team().await;
    begin(&a, MANUAL).await;
    root.ok(
        "Maintenance/Alarm",
        "'action':'ACTIVATE','alarm':'NOSPACE','memberID':1",
    )
    .await;
    refused(&root, &a, "Releases/Advance", "'id':1", "space exceeded").await;
    for _ in 0..2 {
        let set = release(&a, "Withdraw", "'id':1,'reason':'wrong prices'").await;
        assert_eq!(
            (&set["state"], &set["release"]["reason"]),
            (&"WITHDRAWN".into(), &"wrong prices".into())
        );
    }
    assert_eq!(keys(&a, "a").await, ["a/k=0", "a/old=0"]);
    assert!(keys(&root, "/_cfgstore/canary").await.is_empty());
    refused(&root, &a, "Releases/Advance", "'id':1,'step':1", "was withdrawn").await;
}

#[tokio::test]
async fn a_wrong_start_changes_nothing() {
    let (_server, [root, a, b]) = team().await;
    for (plan, part) in [
        ("'steps':['10']", "is not a step"),
        ("'steps':['50%','10%']", "cannot follow"),
        ("'wait_ms':99999999999", "30 days"),
        ("'min_requests':0", "at least 1 request"),
        ("'slow_ms':0", "slow requests"),
        ("'max_errors':'NaN'", "error rate"),
    ] {
        refused(
            &root,
            &a,
            "Releases/Start",
            &format!("'id':1,'plan':{{{plan}}}"),
            part,
        )
        .await;
    }

    refused(&root, &a, "Releases/Pause", "'id':1", "has no release").await;
    refused(
        &root,
        &b,
        "Releases/Start",
        "'id':1",
        "no change set 1 whose keys you may read",
    )
    .await;
    root.grant("b", "READ", "a").await;
    refused(
        &root,
        &b,
        "Releases/Start",
        "'id':1",
        "needs the permission to write",
    )
    .await;
    root.ok(
        "Schemas/Bind",
        "'schema':{'pattern':'a/new','schema':<{\"maximum\":0}>}",
    )
    .await;

    refused(&root, &a, "Releases/Start", "'id':1", "schema of a/new").await;
    a.ok("KV/Put", "'key':<a/k>").await;
    refused(&root, &a, "Releases/Start", "'id':1", "changed since").await;
    a.ok("Lease/LeaseGrant", "'ID':1,'TTL':3600").await;
    a.ok("KV/Put", "'key':<a/leased>,'lease':1").await;
    let leased = propose(&a, "a/leased").await;
    refused(
        &root,
        &a,
        "Releases/Start",
        &format!("'id':{leased}"),
        "has a lease",
    )
    .await;
    assert!(keys(&root, "/_cfgstore/canary").await.is_empty());
}

#[tokio::test]
async fn at_most_eight_releases_run_even_if_they_start_together() {
    let (_server, [_, a, _]) = team().await;
    let mut starts = Vec::new();
    for number in 0..10 {
        starts.push(format!("'id':{}", propose(&a, &format!("a/{number}")).await));
    }
    join_all(starts.iter().map(|fields| a.call("Releases/Start", fields))).await;
    let mut outcomes = Vec::new();
    for fields in &starts {
        outcomes.push(outcome(a.call("Releases/Start", fields).await));
    }
    outcomes.retain(|outcome| outcome != OK);
    assert!(
        outcomes.len() == 2 && outcomes[0].contains("at most 8 releases"),
        "{outcomes:?}"
    );
}

#[tokio::test]
async fn only_the_readers_of_a_key_read_its_candidate() {
    let (_server, [root, a, b]) = team().await;
    let grant = "'name':'b','perm':{'key':</_cfgstore/canary/>,'range_end':</_cfgstore/canary0>}";
    root.ok("Auth/RoleGrantPermission", grant).await;
    refused(&root, &a, "Releases/Start", "'id':1", "may read the candidates").await;
    let revocation = "'role':'b','key':</_cfgstore/canary/>,'range_end':</_cfgstore/canary0>";
    root.ok("Auth/RoleRevokePermission", revocation).await;
    begin(&a, MANUAL).await;
    refused(
        &root,
        &root,
        "Auth/RoleGrantPermission",
        grant,
        "covers the candidates",
    )
    .await;
    let candidates = keys(&a, "/_cfgstore/canary/a")
        .await
        .join(" ")
        .replace("/_cfgstore/canary/", "");
    assert_eq!(candidates, "a/k=1 put 1 a/new=1 put 1 a/old=1 delete");
    b.expect("KV/Range", "'key':</_cfgstore/canary/a/k>", DENIED)
        .await;
    assert_eq!(keys(&b, "/_cfgstore/release").await.len(), 1);
    root.ok("Auth/RoleGrantPermission", "'name':'b','perm':{'key':<a/k>}")
        .await;
    b.expect("KV/Range", "'key':</_cfgstore/canary/a/k>", OK).await;
    b.expect("KV/Range", "'key':</_cfgstore/canary/a/new>", DENIED)
        .await;
}

#[tokio::test]
async fn no_change_of_a_role_exposes_a_candidate_at_any_revision() {
    let (_server, [root, a, b]) = team().await;
    root.grant("b", "READ", "a").await;
    root.grant("b", "READ", "").await;
    root.ok("Auth/RoleAdd", "'name':'c'").await;
    let grant = "Auth/RoleGrantPermission";
    let revoke = "Auth/RoleRevokePermission";
    let changes = [
        (
            grant,
            "'name':'b','perm':{'permType':'WRITE','key':<a/>,'range_end':<a0>}",
        ),
        (revoke, "'role':'b','key':<a/>,'range_end':<a0>"),
        (grant, "'name':'c','perm':{'key':</>,'range_end':<0>}"),
    ];
    let all_are_refused = async || {
        for (name, fields) in changes {
            refused(&root, &root, name, fields, "could not read a/k of change set 1").await;
        }
    };
    all_are_refused().await;
    let started = begin(&a, MANUAL).await;
    all_are_refused().await;
    root.ok(revoke, "'role':'b','key':<b/>,'range_end':<b0>").await;
    release(&a, "Withdraw", "'id':1").await;
    root.ok("ChangeSets/Erase", "'id':1").await;
    all_are_refused().await;
    let now = root.ok("KV/Range", "'key':<k>").await["header"]["revision"].take();
    root.ok("KV/Compact", &format!("'revision':{now}")).await;
    for (name, fields) in changes {
        root.ok(name, fields).await;
    }
    let earlier = format!("'key':</_cfgstore/canary/a/k>,'revision':{}", started["revision"]);
    refused(&root, &b, "KV/Range", &earlier, "compacted").await;
}

#[tokio::test]
async fn of_two_racing_changes_that_would_expose_a_candidate_one_is_refused() {
    let servers = crate::release_hosts::cluster().await;
    let [one, two] = [0, 1].map(|index| Session::new(servers[index].channel.clone()));
    eventually("a leader is elected", async || {
        one.call("KV/Range", "'key':<k>").await.is_ok()
    })
    .await;
    one.enable_auth().await;
    let root = one.log_in("root").await;
    root.grant("b", "READ", "a").await;
    propose(&root, "a/k").await;
    begin(&root, MANUAL).await;
    let grant = "Auth/RoleGrantPermission";
    let revoke = "Auth/RoleRevokePermission";
    let wide = "'key':</>,'range_end':<0>";
    let widening = format!("'name':'b','perm':{{{wide}}}");
    for other in [&root, &two.log_in("root").await] {
        let raced = tokio::join!(
            root.call(grant, &widening),
            other.call(revoke, "'role':'b','key':<a/>,'range_end':<a0>"),
        );
        let outcomes = [outcome(raced.0), outcome(raced.1)];
        assert!(
            outcomes.iter().any(|text| text.contains("the candidates below")),
            "{outcomes:?}"
        );
        let _ = root.call(revoke, &format!("'role':'b',{wide}")).await;
        root.grant("b", "READ", "a").await;
    }
    assert_eq!(root.ok("Lease/LeaseLeases", "").await["leases"], Value::Null);
}

#[tokio::test]
async fn whoever_may_approve_may_stop_a_release_but_not_drive_it() {
    let (_server, [root, a, b]) = team().await;
    root.grant("b", "READ", "a").await;
    let stops = [
        ("Releases/Withdraw", "'id':1,'reason':'no'"),
        ("ChangeSets/Review", "'id':2,'verdict':'REJECT','comment':'no'"),
    ];

    propose(&a, "a/other").await;
    for id in ["'id':1", "'id':2"] {
        release(&a, "Start", id).await;
    }
    for (name, fields) in stops {
        refused(&root, &b, name, fields, "needs the permission to write").await;
    }
    release(&a, "Withdraw", "'id':1").await;
    release(&a, "Withdraw", "'id':2").await;

    root.ok(
        "Protection/Set",
        "'rule':{'prefix':<a/>,'approvals':1,'role':'b'}",
    )
    .await;
    for (name, fields) in stops {
        let id = format!("'id':{}", propose(&a, "a/k").await);
        b.ok("ChangeSets/Review", &format!("{id},'verdict':'APPROVE'"))
            .await;
        refused(&root, &b, "Releases/Start", &id, "needs the permission to write").await;
        release(&a, "Start", &id).await;
        assert_eq!(release(&b, "Pause", &id).await["mayReject"], true);
        let resume = format!("{id},'resume':true");
        for (name, fields) in [("Releases/Pause", &resume), ("Releases/Advance", &id)] {
            refused(&root, &b, name, fields, "needs the permission to write").await;
        }
        for _ in 0..2 {
            let set = b.ok(name, &format!("{id}{}", &fields[6..])).await["changeSet"].take();
            assert_eq!(set["state"], "WITHDRAWN");
            assert_eq!(set["release"]["reason"], "no");
            assert_eq!(set["steps"].as_array().unwrap().last().unwrap()["user"], "b");
        }
    }
    assert!(keys(&root, "/_cfgstore/canary").await.is_empty());
}

#[tokio::test]
async fn clones_with_one_name_add_up_and_a_restarted_host_counts_once() {
    let (_server, [_, a, _]) = team().await;
    begin(&a, "'steps':['hosts:99%'],'manual':true").await;
    let counted = async |instance: u32, uptime_ms: u32, requests: u32| {
        let counts = format!("'releases':[{{'id':1,'step':1,'canary':{{'requests':{requests}}}}}]");
        let host = format!("'instance':{instance},'identity':1,'name':'web','uptime_ms':{uptime_ms}");
        a.ok("Hosts/Report", &format!("{host},{counts}")).await;
        release(&a, "Status", "'id':1").await["release"]["steps"][0]["canary"]["requests"].take()
    };
    assert_eq!(counted(1, 900_000, 5).await, "5");
    assert_eq!(counted(2, 600_000, 7).await, "12");
    assert_eq!(counted(3, 0, 20).await, "20");
}

#[tokio::test]
async fn a_role_can_lose_a_released_key_after_its_wide_permission() {
    let (_server, [root, a, b]) = team().await;
    root.grant("b", "READ", "a").await;
    root.grant("b", "READ", "").await;
    begin(&a, MANUAL).await;
    for (range, expected) in [
        ("'key':</>,'range_end':<0>", OK),
        ("'key':<a/>,'range_end':<a0>", DENIED),
    ] {
        root.ok("Auth/RoleRevokePermission", &format!("'role':'b',{range}"))
            .await;
        b.expect("KV/Range", "'key':</_cfgstore/canary/a/k>", expected)
            .await;
    }
}

#[tokio::test]
async fn a_rule_can_demand_approvals_and_a_release() {
    let (_server, [root, a, b]) = team().await;
    root.grant("b", "READ", "a").await;
    let rule = "'rule':{'prefix':<a/>,'approvals':1,'role':'b','require_release':true}";
    root.ok("Protection/Set", rule).await;
    assert_eq!(
        a.ok("Protection/List", "").await["rules"][0]["requireRelease"],
        true
    );
    refused(&root, &a, "Releases/Start", "'id':1", "has 0 of 1 approvals").await;
    b.ok("ChangeSets/Review", "'id':1,'verdict':'APPROVE'").await;
    refused(
        &root,
        &a,
        "ChangeSets/Publish",
        "'id':1",
        "only through a release",
    )
    .await;
    refused(
        &root,
        &a,
        "Releases/Start",
        "'id':1,'plan':{'steps':['100%']}",
        "less than 100%",
    )
    .await;
    begin(&a, "'steps':['10%']").await;
    assert_eq!(release(&a, "Advance", "'id':1").await["state"], "PUBLISHED");
    let urgent = propose(&root, "a/k").await;
    root.ok(
        "ChangeSets/Publish",
        &format!("'id':{urgent},'emergency_reason':'now'"),
    )
    .await;
}

#[tokio::test]
async fn the_judge_withdraws_on_the_counts_of_readers_only() {
    let (_server, [_, a, b]) = team().await;
    begin(&a, MANUAL).await;
    release(&a, "Pause", "'id':1").await;
    report(&b, 9, 1, [[50, 50], [0, 0]]).await;
    report(&a, 1, 1, [[2, 2], [20, 0]]).await;
    let status = release(&a, "Status", "'id':1").await;
    assert_eq!(
        (&status["state"], &status["release"]["hosts"]),
        (&"RELEASING".into(), &1.into())
    );
    report(&a, 2, 1, [[2, 2], [17, 0]]).await;
    let ended = wait_for(&a, "the withdrawal", |set| set["state"] == "WITHDRAWN").await;
    let reason = ended["release"]["reason"].as_str().unwrap();
    assert!(
        reason.starts_with("4 of 4 requests with the change failed, and 0 of 37"),
        "{reason}"
    );
    assert_eq!(ended["release"]["steps"][0]["canary"]["failed"], "4");
}

#[tokio::test]
async fn the_judge_advances_only_with_the_counts_of_all_hosts_and_not_during_a_pause() {
    let (_server, [root, a, _]) = team().await;
    begin(&a, "'steps':['10%','100%'],'wait_ms':1000").await;
    release(&a, "Pause", "'id':1").await;
    report(&a, 2, 1, [[1, 0], [9, 0]]).await;
    let wait_with_traffic = async |hosts: &[u32], step, what, is_reached: &dyn Fn(&Value) -> bool| {
        eventually(what, async || {
            join_all(
                hosts
                    .iter()
                    .map(|host| report(&a, *host, step, [[100, 0], [900, 0]])),
            )
            .await;
            is_reached(&release(&a, "Status", "'id':1").await)
        })
        .await;
    };
    let has_reason = |set: &Value, text| set["release"]["reason"].as_str().unwrap().contains(text);
    wait_with_traffic(&[1], 1, "a missing host", &|set| {
        has_reason(set, "request counts from host web2")
    })
    .await;
    wait_with_traffic(&[1, 2], 1, "a pass", &|set| set["release"]["verdict"] == "PASSED").await;
    assert_eq!(step_of(&release(&a, "Status", "'id':1").await), 1);
    release(&a, "Pause", "'id':1,'resume':true").await;
    wait_with_traffic(&[1, 2], 1, "the second step", &|set| step_of(set) == 2).await;
    assert!(has_reason(
        &release(&a, "Status", "'id':1").await,
        "0 of the 100 requests"
    ));
    wait_with_traffic(&[1, 2], 2, "the publication", &|set| set["state"] == "PUBLISHED").await;
    assert_eq!(keys(&a, "a").await, ["a/k=1", "a/new=1"]);
    let history = root.ok("History/Changes", "'key':<a/new>").await.to_string();
    assert!(
        history.contains("change set 1: why") && history.contains("judge"),
        "{history}"
    );
}

#[tokio::test]
async fn a_release_that_no_longer_satisfies_the_rules_is_withdrawn_at_once() {
    let rule = |fields| format!("'rule':{{'prefix':<a/>,'role':'b',{fields}}}");
    let added = "'rule':{'prefix':<a/old>,'approvals':1,'role':'a'}";
    for (name, fields, reason) in [
        (
            "Auth/UserRevokeRole",
            "'name':'b','role':'b'",
            "has 0 of 1 approvals",
        ),
        ("Protection/Set", added, "has 0 of 1 approvals"),
        ("Protection/Set", &rule("'approvals':2"), "has 1 of 2 approvals"),
        (
            "Protection/Set",
            &rule("'require_release':true"),
            "less than 100%",
        ),
    ] {
        let (_server, [root, a, b]) = team().await;
        root.grant("b", "READ", "a").await;
        root.ok("Protection/Set", &rule("'approvals':1")).await;
        b.ok("ChangeSets/Review", "'id':1,'verdict':'APPROVE'").await;
        begin(&a, "'steps':['100%'],'manual':true").await;
        release(&a, "Pause", "'id':1").await;
        root.ok(name, fields).await;
        let ended = wait_for(&a, "the end", |set| set["state"] != "RELEASING").await;
        assert!(
            ended["release"]["reason"].as_str().unwrap().contains(reason),
            "{ended}"
        );
        assert_eq!(keys(&a, "a").await, ["a/k=0", "a/old=0"]);
        assert!(keys(&root, "/_cfgstore/canary").await.is_empty());
    }
}
