//! Tests that nothing but the server's transaction changes the server's keys.

use std::collections::BTreeSet;

use cfgstore_store::tree::TreeError;
use cfgstore_store::*;
use proptest::collection::vec;
use proptest::prelude::*;

use super::fixture::*;
use crate::properties::{config, generate};

const KEYS: [&str; 5] = [
    "/_cfgstore/canary/b",
    "/_cfgstore/change/7/entries",
    "/_cfgstore/change/7/state",
    "/_cfgstore/protect/c",
    "/_cfgstore/release/7",
];

pub fn server_txn(commands: impl IntoIterator<Item = Command>) -> Command {
    let op = |command| match command {
        Command::Put(put) => TxnOp::Put(put),
        Command::DeleteRange(delete) => TxnOp::DeleteRange(delete),
        other => panic!("{other:?} is no operation"),
    };
    Command::ServerTxn(Txn {
        success: commands.into_iter().map(op).collect(),
        ..Txn::default()
    })
}

fn put_all() -> Command {
    server_txn(KEYS.map(|key| put(key, 0)))
}

fn refusal(prefix: &'static str) -> Result<Outcome, CommandError> {
    let prefix = prefix.as_bytes();
    Err(CommandError::ServerKeys { prefix })
}

/// Numbers the kinds of a client's commands. A new kind does not compile until the property below has it.
fn kind(command: &Command) -> usize {
    match command {
        Command::Put(_) => 0,
        Command::DeleteRange(_) => 1,
        Command::Txn(_) => 2,
        Command::Compact(_) => 3,
        Command::LeaseGrant(_) => 4,
        Command::LeaseRevoke(_) => 5,
        Command::Alarm(_) => 6,
        Command::Validated(_) => 7,
        Command::SetSchema(_) => 8,
        Command::SetRetention(_) => 9,
        Command::SetNotification(_) => 10,
        Command::NotificationProgress(_) => 11,
        Command::Rollback(_) => 12,
        Command::Auth(_) => 13,
        Command::Tree(_) => 14,
        Command::ServerTxn(_)
        | Command::Publish(_)
        | Command::Release(_)
        | Command::Redact(_)
        | Command::AuthTxn(_)
        | Command::EnableFairHistory
        | Command::ReportReveals(_) => {
            unreachable!("no client sends it")
        }
    }
}

/// Returns a command of every kind, aimed at `key` or at the range up to `end` wherever it names keys.
pub fn every_kind(key: &str, end: &str, revision: i64, auth: AuthCommand) -> Vec<Command> {
    let Command::ServerTxn(txn) = server_txn([delete_keys(key, end)]) else {
        unreachable!()
    };
    let alarm = Alarm {
        kind: AlarmKind::NoSpace,
        member_id: 1,
    };
    let commands = vec![
        Command::LeaseGrant(LeaseGrant { id: 9, ttl_secs: 1 }),
        put(key, 9),
        Command::LeaseRevoke(LeaseRevoke { id: 9 }),
        delete_keys(key, end),
        Command::Txn(txn),
        Command::Rollback(Rollback {
            key: bytes(key),
            range_end: bytes(end),
            revision,
            planned_at: i64::MAX,
        }),
        write(&[], vec![create(key)]),
        write(&[], vec![set(key, Some("x"))]),
        write(&[], vec![delete(key)]),
        Command::Validated(Validated {
            schema_revision: 0,
            violations: Vec::new(),
            command: Box::new(put(key, 0)),
        }),
        Command::Compact(Compact { revision }),
        Command::Alarm(AlarmChange { alarm, raised: false }),
        Command::SetSchema(SetSchema {
            pattern: bytes(key),
            ..SetSchema::default()
        }),
        Command::SetRetention(SetRetention {
            prefix: bytes(key),
            retention: Some(Retention {
                count: 1,
                max_age_secs: 0,
                floor_revision: 0,
            }),
        }),
        Command::SetNotification(SetNotification {
            name: key.into(),
            rule: Some(bytes(key)),
        }),
        Command::NotificationProgress(NotificationProgress {
            name: key.into(),
            ..NotificationProgress::default()
        }),
        Command::Auth(auth),
    ];
    assert!(
        commands
            .iter()
            .map(kind)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .eq(0..15)
    );
    commands
}

fn server_records(state: &State) -> Vec<Record> {
    let namespaces = ["canary", "change", "protect", "release"].map(|name| Range {
        key: format!("/_cfgstore/{name}/").into(),
        range_end: format!("/_cfgstore/{name}0").into(),
        ..Range::default()
    });
    let records = namespaces
        .iter()
        .flat_map(|range| state.range(range).unwrap().records);
    records.collect()
}

fn bound() -> impl Strategy<Value = &'static str> {
    let others = [
        "\0",
        "/",
        "/_cfgstore/",
        "/_cfgstore/change/",
        "/_cfgstore/change0",
        "/a",
    ];
    proptest::sample::select([&KEYS[..], &others].concat())
}

proptest! {
    #![proptest_config(config(50))]

    #[test]
    fn no_command_of_a_client_changes_them(
        steps in vec(
            (generate::command(), bound(), prop_oneof![Just(""), bound()], 1..9i64, generate::auth_command(), any::<bool>()),
            1..20,
        ),
    ) {
        let mut zk = Fixture::new();
        // A rollback finds revisions without the keys, and with the values of a client.
        for key in KEYS.into_iter().chain(["/_cfgstore/change/8/state"]) {
            zk.admin(put(key, 0));
        }
        zk.admin(put_all());
        let expected = server_records(&zk.store.state());
        prop_assert_eq!(expected.len(), KEYS.len());
        for (mut random, key, end, revision, auth, internal) in steps {
            zk.caller.internal = internal;
            generate::resolve_command(&mut random, zk.store.revision());
            generate::move_to_server_keys(&mut random);
            for command in every_kind(key, end, revision, auth).into_iter().chain([random]) {
                let _ = zk.apply(command.clone());
                prop_assert_eq!(&server_records(&zk.store.state()), &expected, "{:?}", command);
            }
        }
    }
}

#[test]
fn the_history_keeps_what_clients_wrote_and_then_follows_the_table() {
    let mut zk = Fixture::new();
    zk.admin(put("/_cfgstore/canary/old", 0));
    let before = zk.store.revision();
    zk.caller.user = Some("alice".into());
    zk.apply(put_all()).unwrap();
    let state = crate::properties::reload(&zk.store.state()).state();

    let cleared = state.last_change(b"/_cfgstore/canary/old").unwrap();
    assert!(cleared.record.is_tombstone() && cleared.record.mod_revision() == before + 1);
    assert!(
        cleared
            .commit
            .caller
            .comment
            .as_ref()
            .unwrap()
            .contains("only the server")
    );
    assert_eq!(state.change_before(cleared).unwrap().record.value(), b"value");

    let author = |key: &str| state.last_change(key.as_bytes())?.commit.caller.name();
    assert_eq!(KEYS.map(author), [None, None, Some("alice"), Some("alice"), None]);
}

#[test]
fn rollbacks_skip_them_or_are_refused_and_the_tree_has_no_path_to_them() {
    let mut zk = Fixture::new();
    let before = zk.store.revision();
    zk.admin(server_txn([put(KEYS[3], 0), put("/a", 0)]));
    let within = Rollback {
        key: KEYS[3].into(),
        revision: before,
        planned_at: i64::MAX,
        ..Rollback::default()
    };
    assert_eq!(
        zk.apply(Command::Rollback(within)),
        refusal("/_cfgstore/protect/")
    );
    zk.admin(roll_back(before));
    assert!(zk.has_key(KEYS[3]) && !zk.has_key("/a"));
    zk.ok(create("/_cfgstore"));
    assert_eq!(zk.error(create("/_cfgstore/protect")), TreeError::BadArguments);
    assert_eq!(zk.error(create(KEYS[3])), TreeError::NoNode);
    assert_eq!(zk.error(set(KEYS[3], Some("x"))), TreeError::BadArguments);
}

#[test]
fn the_caller_needs_permissions_only_for_the_other_keys() {
    let mut zk = Fixture::new();
    let permission = Permission {
        kind: PermissionKind::ReadWrite,
        key: "/shop/".into(),
        range_end: "/shop0".into(),
    };
    let role = || "shop".to_owned();
    zk.admin(Command::Auth(AuthCommand::RoleAdd { role: role() }));
    zk.admin(Command::Auth(AuthCommand::RoleGrantPermission {
        role: role(),
        permission,
    }));
    zk.caller.roles = Some(vec![role()]);
    let denied = Err(AuthError::PermissionDenied.into());
    let comparing = |key: &str| Txn {
        compare: vec![Compare {
            key: bytes(key),
            range_end: bytes(""),
            result: CompareResult::Equal,
            target: CompareTarget::Version(1),
        }],
        ..Txn::default()
    };

    zk.apply(server_txn([put(KEYS[0], 0), put("/shop/a", 0)]))
        .unwrap();
    zk.apply(Command::ServerTxn(comparing(KEYS[0]))).unwrap();
    assert_eq!(zk.apply(Command::Txn(comparing(KEYS[0]))), denied);
    assert_eq!(zk.apply(Command::ServerTxn(comparing("/blog/a"))), denied);
    for other in [
        put("/blog/a", 0),
        put("/_cfgstore/lock/x", 0),
        delete_keys(KEYS[0], "/shop0"),
    ] {
        assert_eq!(
            zk.apply(server_txn([put("/_cfgstore/canary/a", 0), other])),
            denied
        );
    }
}
