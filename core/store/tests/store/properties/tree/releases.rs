//! Tests that nothing but the publication of its own release changes a frozen key.

use cfgstore_store::tree::*;
use cfgstore_store::*;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::fixture::*;
use super::protection::{further_kinds, protect, publish};
use super::server_keys::{every_kind, server_txn};
use crate::properties::{config, generate};

pub fn canary(key: &str) -> String {
    format!("/_cfgstore/canary/{key}")
}

pub fn step_key(id: i64) -> String {
    format!("/_cfgstore/release/{id}")
}

fn put_value(key: &str, value: &str) -> Command {
    Command::Put(Put {
        key: bytes(key),
        value: bytes(value),
        ..Put::default()
    })
}

fn publication(writes: impl IntoIterator<Item = Command>) -> Publication {
    let Command::ServerTxn(txn) = server_txn(writes) else {
        unreachable!()
    };
    let consent = Box::default();
    Publication {
        txn,
        consent,
        ..Publication::default()
    }
}

pub fn release(writes: impl IntoIterator<Item = Command>) -> Command {
    Command::Release(publication(writes))
}

pub fn start(id: i64, keys: &[&str]) -> Command {
    let candidate = |key: &&str| put_value(&canary(key), &format!("{id} put value"));
    release(keys.iter().map(candidate).chain([put(&step_key(id), 0)]))
}

/// Ends a release if it runs, as the server does. Without `writes`, that is a withdrawal.
pub fn finish(id: i64, keys: &[&str], writes: &[Command]) -> Command {
    let own = keys.iter().map(|key| canary(key)).chain([step_key(id)]);
    let state = put(&format!("/_cfgstore/change/{id}/state"), 0);
    let removals = own.map(|key| delete_keys(&key, ""));
    let mut publication = publication(removals.chain(writes.iter().cloned()).chain([state]));
    publication.txn.compare.push(Compare {
        key: step_key(id).into(),
        range_end: bytes(""),
        result: CompareResult::Greater,
        target: CompareTarget::Version(0),
    });
    Command::Release(publication)
}

fn frozen(key: &str, release: i64) -> Result<Outcome, CommandError> {
    let key = bytes(key);
    Err(ProtectionError::Frozen { key, release }.into())
}

const KEYS: [&str; 8] = ["/", "/p", "/p/a", "/p/a/b", "/p/new", "/q", "a", "c"];
const TTL: NodeKind = NodeKind::Ttl { ttl_ms: 1 };

/// Returns the ways in which a key can come to exist. Most of them let it disappear without a writer.
fn creations(key: &str) -> [Command; 5] {
    let node = |kind| write(&[], vec![create_as(key, kind)]);
    [
        put(key, 0),
        put(key, 9),
        node(EPHEMERAL),
        node(NodeKind::Container),
        node(TTL),
    ]
}

/// Returns emergencies, and the whole lives of other releases.
fn rivals(key: &str, end: &str) -> [Command; 8] {
    [
        publish(put(key, 0), &[], true),
        publish(delete_keys(key, end), &[], true),
        start(100, &[key]),
        finish(100, &[key], &[put(key, 0)]),
        start(101, &[key]),
        finish(101, &[key], &[delete_keys(key, "")]),
        start(102, &[key]),
        finish(102, &[key], &[]),
    ]
}

proptest! {
    #![proptest_config(config(50))]

    #[test]
    fn no_other_command_changes_a_frozen_key_or_its_candidate(
        before in btree_map(select(&KEYS[..]), (0..8usize, any::<bool>()), 1..8),
        steps in vec(
            (generate::command(), select(&KEYS[..]), select(&["", "\0", "/p0", "/p/a0", "c"][..]), 1..12i64, generate::auth_command(), any::<bool>()),
            1..10,
        ),
    ) {
        let mut zk = Fixture::new();
        zk.admin(Command::LeaseGrant(LeaseGrant { id: 9, ttl_secs: 1 }));
        zk.admin(put("b", 0));
        for (key, (way, _)) in &before {
            if let Some(creation) = creations(key).get(*way) {
                let _ = zk.apply(creation.clone());
            }
        }
        zk.admin(start(1, &["b"]));
        let mut keys = vec!["b"];
        for (id, (key, (_, is_released))) in (2..).zip(&before) {
            if *is_released && zk.apply(start(id, &[key])).is_ok() {
                keys.push(key);
            }
        }
        let records = |state: State| {
            let get = |key: &str| state.get(key.as_bytes()).cloned();
            Vec::from_iter(keys.iter().map(|key| (get(key), get(&canary(key)))))
        };
        let expected = records(zk.store.state());
        for (mut random, key, end, revision, auth, internal) in steps {
            zk.caller.internal = internal;
            generate::resolve_command(&mut random, zk.store.revision());
            let on_candidate = every_kind(&canary(key), end, revision, auth.clone());
            let on_key = every_kind(key, end, revision, auth).into_iter().chain(further_kinds(key, end));
            for command in on_key.chain(creations(key)).chain(rivals(key, end)).chain(on_candidate).chain([random]) {
                zk.now_ms += UNUSED_CONTAINER_MS;
                let _ = zk.apply(command.clone());
                prop_assert_eq!(&records(zk.store.state()), &expected, "{:?}", command);
            }
            zk.store = crate::properties::reload(&zk.store.state());
        }
    }
}

#[test]
fn each_write_names_the_release_and_works_again_after_a_withdrawal() {
    let import = Import {
        remove: vec!["/a".into()],
        overwrite: true,
        ..Import::default()
    };
    for command in [
        put("/a", 0),
        delete_keys("/a", ""),
        delete_keys("/", "/b"),
        delete_keys("/", "\0"),
        Command::Txn(publication([put("/z", 0), put("/a", 0)]).txn),
        roll_back(1),
        TreeCommand::Import(import).into(),
        server_txn([put("/a", 0)]),
        publish(put("/a", 0), &[], true),
        release([delete_keys("/", "/b")]),
    ] {
        let mut zk = Fixture::new();
        zk.admin(put("/a", 0));
        let stable = zk.store.state().get(b"/a").cloned();
        zk.admin(start(17, &["/a"]));
        let revision = zk.store.revision();
        assert_eq!(zk.apply(command.clone()), frozen("/a", 17), "{command:?}");
        assert_eq!(zk.error(set("/a", Some("x"))), TreeError::NoAuth);
        assert_eq!(zk.store.revision(), revision);
        zk.admin(finish(17, &["/a"], &[]));
        assert_eq!(zk.store.state().get(b"/a").cloned(), stable);
        zk.admin(command);
        assert_ne!(zk.store.state().get(b"/a").cloned(), stable);
    }
}

#[test]
fn a_publication_is_one_revision_and_leaves_other_releases_and_keys_alone() {
    let mut zk = Fixture::new();
    zk.admin(put("/old", 0));
    zk.admin(start(1, &["/new", "/old"]));
    assert_eq!(zk.apply(start(2, &["/other", "/old"])), frozen("/old", 1));
    zk.admin(start(2, &["/other"]));
    for neighbour in [put("/ne", 0), put("/new/a", 0), delete_keys("/", "/new")] {
        zk.admin(neighbour);
    }
    let revision = zk.store.revision() + 1;
    zk.admin(finish(
        1,
        &["/new", "/old"],
        &[put("/new", 0), delete_keys("/old", "")],
    ));
    let state = zk.store.state();
    for key in [b"/new", b"/old"] {
        assert_eq!(state.last_change(key).unwrap().record.mod_revision(), revision);
    }
    assert_eq!(state.revision(), revision);
    zk.admin(put("/old", 0));
    assert_eq!(zk.apply(put("/other", 0)), frozen("/other", 2));
}

#[test]
fn what_disappears_by_itself_cannot_be_frozen() {
    for creation in &creations("/a")[1..] {
        let mut zk = Fixture::new();
        zk.admin(Command::LeaseGrant(LeaseGrant { id: 9, ttl_secs: 1 }));
        zk.admin(creation.clone());
        let refusal = CommandError::CannotFreeze { key: "/a".into() };
        assert_eq!(zk.apply(start(1, &["/b", "/a"])), Err(refusal));
        assert!(!zk.has_key(&canary("/b")));
        zk.admin(start(1, &["/", "/ab"]));
    }
}

#[test]
fn a_rule_can_demand_a_release() {
    let rule = Protection {
        is_subtree: false,
        kill_switch_role: String::new(),
        prefix: "/p/".into(),
        approvals: 0,
        role: "leads".into(),
        requires_release: true,
        compares_responses: false,
    };
    assert_eq!(rule.value(), "approvals=0 release role=leads");
    let mut zk = Fixture::new();
    zk.admin(release([put_value(
        "/_cfgstore/protect//p/",
        "approvals=0 release role=leads",
    )]));
    // A nearer rule does not lift the demand.
    zk.admin(protect("/p/a", 0));
    zk.store = crate::properties::reload(&zk.store.state());
    assert_eq!(zk.store.state().protections()[0], rule);
    for skipping in [
        publish(put("/p/a", 0), &[], false),
        publish(delete_keys("/p/a", ""), &[], false),
        release([put("/p/a", 0)]),
        release([put_value(&canary("/p/a"), "1 delete"), put("/p/a", 0)]),
    ] {
        assert_eq!(
            zk.apply(skipping),
            Err(ProtectionError::NotReleased("/p/".into()).into())
        );
    }
    zk.admin(publish(put("/p/urgent", 0), &[], true));
    zk.admin(start(1, &["/p/a"]));
    zk.admin(finish(1, &["/p/a"], &[put("/p/a", 0)]));
    assert!(zk.has_key("/p/a") && zk.has_key("/p/urgent"));
}

#[test]
fn the_start_and_the_publication_need_approvals_but_a_withdrawal_does_not() {
    let mut zk = Fixture::new();
    zk.admin(start(1, &["/p/a"]));
    zk.admin(protect("/p/", 1));
    for command in [start(2, &["/p/b"]), finish(1, &["/p/a"], &[put("/p/a", 0)])] {
        let result = zk.apply(command);
        let is_refused = matches!(
            result,
            Err(CommandError::Protected(ProtectionError::NotApproved { .. }))
        );
        assert!(is_refused, "{result:?}");
    }
    zk.admin(finish(1, &["/p/a"], &[]));
    assert!(!zk.has_key(&canary("/p/a")));
}

#[test]
fn only_a_withdrawal_passes_the_space_alarms() {
    for kind in [AlarmKind::NoSpace, AlarmKind::DiskFull] {
        let mut zk = Fixture::new();
        zk.admin(put("/a", 0));
        zk.admin(start(1, &["/a"]));
        let alarm = Alarm { kind, member_id: 1 };
        zk.admin(Command::Alarm(AlarmChange { alarm, raised: true }));
        let withdrawal = finish(1, &["/a"], &[]);
        let Command::Release(parts) = withdrawal.clone() else {
            unreachable!()
        };
        let mut with_failure = parts.clone();
        with_failure.txn.failure = publication([put("/b", 0)]).txn.success;
        let mut with_nested = parts.clone();
        with_nested
            .txn
            .success
            .push(TxnOp::Txn(publication([put("/b", 0)]).txn));
        for command in [
            start(2, &["/b"]),
            release([put(&step_key(1), 0)]),
            release([put("/_cfgstore/change/1/state", 0)]),
            finish(1, &["/a"], &[put("/a", 0)]),
            finish(1, &["/a"], &[delete_keys("/a", "")]),
            finish(1, &["/a"], &[put(&canary("/b"), 0)]),
            Command::Release(with_failure),
            Command::Release(with_nested),
            Command::ServerTxn(parts.txn.clone()),
            Command::Publish(parts),
        ] {
            for command in [zk.accepted(command.clone()), command] {
                assert_eq!(
                    zk.apply(command.clone()),
                    Err(CommandError::NoSpace),
                    "{command:?}"
                );
            }
        }
        zk.admin(zk.accepted(withdrawal));
        assert!(zk.has_key("/a") && !zk.has_key(&canary("/a")));
    }
}
