//! Tests that nothing but an approved publication changes a protected key.

use cfgstore_store::tree::*;
use cfgstore_store::*;
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use proptest::sample::select;

use super::fixture::*;
use super::releases::{release, start};
use super::server_keys::{every_kind, server_txn};
use crate::properties::{config, generate};

pub fn protect(prefix: &str, approvals: u32) -> Command {
    let rule = Protection {
        is_subtree: false,
        kill_switch_role: String::new(),
        requires_release: false,
        compares_responses: false,
        prefix: bytes(prefix),
        approvals,
        role: "leads".into(),
    };
    server_txn([Command::Put(Put {
        key: Protection::key(&rule.prefix),
        value: rule.value(),
        ..Put::default()
    })])
}

pub fn publish(write: Command, approvers: &[&str], emergency: bool) -> Command {
    let Command::ServerTxn(txn) = server_txn([write]) else {
        unreachable!()
    };
    let approvers = approvers.iter().map(ToString::to_string).collect();
    let consent = Box::new(Consent {
        author: "author".into(),
        approvers,
        emergency,
    });
    Command::Publish(Publication {
        txn,
        consent,
        ..Publication::default()
    })
}

#[track_caller]
fn refused(result: Result<Outcome, CommandError>) {
    assert!(matches!(result, Err(CommandError::Protected(_))), "{result:?}");
}

/// Returns the commands that `every_kind` lacks: the other ones of the tree, and those of the server.
pub fn further_kinds(key: &str, end: &str) -> Vec<Command> {
    let import = |nodes, remove| {
        TreeCommand::Import(Import {
            nodes,
            remove,
            overwrite: true,
            ..Import::default()
        })
        .into()
    };
    let node = ImportedNode {
        path: key.into(),
        data: Some("imported".into()),
        ..ImportedNode::default()
    };
    vec![
        write(&[], vec![set_acl(key, acl(31, "world", "anyone"))]),
        write(&[], vec![sequential(key)]),
        write(&[], vec![create_as(key, EPHEMERAL)]),
        write(
            &[],
            vec![create_as(&format!("{key}/c"), NodeKind::Ttl { ttl_ms: 1 })],
        ),
        TreeCommand::Reap {
            paths: vec![key.into(), format!("{key}/c")],
        }
        .into(),
        close(0),
        open(SESSION),
        import(vec![node], vec![]),
        import(vec![], vec![key.into()]),
        server_txn([put(key, 0)]),
        server_txn([delete_keys(key, end)]),
        publish(put(key, 0), &[], false),
        publish(delete_keys(key, end), &["author", "stranger"], false),
    ]
}

const KEYS: [&str; 9] = ["/", "/p", "/p/", "/p/a", "/p/a/b", "/p/new", "/q", "b", "c"];

proptest! {
    #![proptest_config(config(50))]

    #[test]
    fn no_other_command_changes_a_protected_key(
        prefixes in btree_set(select(&["/", "/p", "/p/", "/p/a/", "/p/0", "b"][..]), 1..4),
        steps in vec(
            (generate::command(), select(&KEYS[..]), select(&["", "\0", "/p0", "/p/a0", "c"][..]), 1..9i64, generate::auth_command(), any::<bool>()),
            1..12,
        ),
    ) {
        let mut zk = Fixture::new();
        for key in ["/p/a/b", "/p/z", "/q", "b"] {
            zk.admin(put(key, 0));
        }
        for prefix in &prefixes {
            zk.admin(protect(prefix, 1));
        }
        zk.store = crate::properties::reload(&zk.store.state());
        let protected = |state: State| {
            let all = Range { key: "\0".into(), range_end: "\0".into(), ..Range::default() };
            let mut records = state.range(&all).unwrap().records;
            records.retain(|record| !record.key().starts_with(b"/_cfgstore/"));
            records.retain(|record| prefixes.iter().any(|prefix| record.key().starts_with(prefix.as_bytes())));
            records
        };
        let expected = protected(zk.store.state());
        for (mut random, key, end, revision, auth, internal) in steps {
            zk.caller.internal = internal;
            generate::resolve_command(&mut random, zk.store.revision());
            let of_releases = [start(1, &[key]), release([put(key, 0)]), release([delete_keys(key, end)])];
            for command in every_kind(key, end, revision, auth).into_iter().chain(further_kinds(key, end)).chain(of_releases).chain([random]) {
                zk.now_ms += 10;
                let _ = zk.apply(command.clone());
                prop_assert_eq!(&protected(zk.store.state()), &expected, "{:?}", command);
            }
        }
    }

    #[test]
    fn a_key_has_the_rules_of_exactly_its_prefixes(prefixes in btree_set("[ab]{1,4}", 0..12), keys in vec("[abc]{1,5}", 20)) {
        let mut zk = Fixture::new();
        for prefix in &prefixes {
            zk.admin(protect(prefix, 0));
        }
        let state = zk.store.state();
        for key in keys {
            let expected: Vec<_> = prefixes.iter().rev().filter(|prefix| key.starts_with(*prefix)).cloned().collect();
            let found: Vec<_> = state.protections_of(key.as_bytes()).map(|rule| rule.prefix.clone()).collect();
            prop_assert_eq!(zk.apply(put(&key, 0)).is_ok(), expected.is_empty());
            prop_assert_eq!(found, expected);
        }
    }
}

#[test]
fn approvals_count_with_the_roles_and_rules_at_the_time_of_applying() {
    let mut zk = Fixture::new();
    let mut auth = |command| zk.admin(Command::Auth(command));
    auth(AuthCommand::RoleAdd { role: "leads".into() });
    for (user, role) in [
        ("root", "root"),
        ("author", "leads"),
        ("lead", "leads"),
        ("deputy", "leads"),
    ] {
        auth(AuthCommand::UserAdd {
            name: user.into(),
            password_hash: None,
        });
        auth(AuthCommand::UserGrantRole {
            name: user.into(),
            role: role.into(),
        });
    }
    zk.admin(protect("/p/", 2));
    zk.admin(protect("/p/a", 0));
    zk.caller = Caller::internal();
    let approved = |write| publish(write, &["lead", "deputy"], false);
    refused(zk.apply(approved(put("/p/a", 0))));
    zk.admin(Command::Auth(AuthCommand::Enable));
    for second in ["lead", "author", "root", "stranger"] {
        refused(zk.apply(publish(put("/p/a", 0), &["lead", second], false)));
    }
    refused(zk.apply(approved(put("/p/a", SESSION))));
    refused(zk.apply(approved(delete_keys("/p/", "/p0"))));
    zk.admin(approved(put("/p/a", 0)));

    let name = "deputy".into();
    let role = "leads".into();
    zk.admin(Command::Auth(AuthCommand::UserRevokeRole { name, role }));
    refused(zk.apply(approved(delete_keys("/p/a", ""))));
    let emergency = publish(delete_keys("/p/a", ""), &[], true);
    zk.caller = Caller {
        user: Some("lead".into()),
        ..Caller::default()
    };
    for command in [emergency.clone(), protect("/p/", 0)] {
        assert_eq!(zk.apply(command), Err(AuthError::PermissionDenied.into()));
    }
    assert!(zk.has_key("/p/a"));
    zk.admin(emergency);
    assert!(!zk.has_key("/p/a"));
}

#[test]
fn a_kill_switch_needs_its_role_at_the_time_of_applying() {
    let mut zk = Fixture::new();
    let permission = Permission {
        kind: PermissionKind::Read,
        key: "/".into(),
        range_end: "0".into(),
    };
    zk.admin(Command::Auth(AuthCommand::RoleAdd {
        role: "oncall".into(),
    }));
    zk.admin(Command::Auth(AuthCommand::RoleGrantPermission {
        role: "oncall".into(),
        permission,
    }));
    for user in ["root", "oncall"] {
        zk.admin(Command::Auth(AuthCommand::UserAdd {
            name: user.into(),
            password_hash: None,
        }));
        zk.admin(Command::Auth(AuthCommand::UserGrantRole {
            name: user.into(),
            role: user.into(),
        }));
    }
    let rule = "approvals=1 release kill-switch=oncall role=leads";
    zk.admin(server_txn([Command::Put(Put::new(
        Protection::key(b"/p/"),
        rule.into(),
    ))]));
    zk.admin(Command::Auth(AuthCommand::Enable));
    zk.caller = Caller {
        user: Some("oncall".into()),
        ..Caller::default()
    };
    let kill = |key| {
        let Command::Publish(publication) = publish(put(key, 0), &[], true) else {
            unreachable!()
        };
        Command::Release(Publication {
            is_kill_switch: true,
            ..publication
        })
    };
    zk.apply(kill("/p/flags/a")).unwrap();
    zk.admin(protect("/p/", 1));
    for key in ["/p/flags/a", "/q/flags/a", "/_cfgstore/protect//p/"] {
        assert_eq!(zk.apply(kill(key)), Err(AuthError::PermissionDenied.into()));
    }
}

#[test]
fn what_disappears_by_itself_cannot_be_protected_and_locks_keep_working() {
    let mut zk = Fixture::new();
    zk.admin(Command::LeaseGrant(LeaseGrant { id: 9, ttl_secs: 9 }));
    zk.admin(put("/_cfgstore/lock/a/1", 9));
    for kind in [EPHEMERAL, NodeKind::Container, NodeKind::Ttl { ttl_ms: 9 }] {
        zk.ok(create_as("/a", kind));
        assert_eq!(
            zk.apply(protect("/", 0)),
            Err(CommandError::CannotProtect { key: "/a".into() })
        );
        zk.ok(delete("/a"));
    }
    zk.admin(protect("/", 0));
    zk.admin(put("/_cfgstore/lock/a/2", 9));
    zk.admin(delete_keys("/_cfgstore/lock/a/", "/_cfgstore/lock/a0"));
    assert_eq!(zk.error(create("/a")), TreeError::NoAuth);
    zk.admin(server_txn([delete_keys("/_cfgstore/protect//", "")]));
    zk.ok(create("/a"));
}

#[test]
fn a_rule_that_a_client_wrote_protects_nothing_and_rules_are_limited() {
    let txn = |prefix: &str| match protect(prefix, 0) {
        Command::ServerTxn(txn) => txn,
        _ => unreachable!(),
    };
    let mut zk = Fixture::new();
    zk.admin(Command::Txn(txn("/")));
    zk.store = crate::properties::reload(&zk.store.state());
    zk.admin(put("/a", 0));

    let success = (0..MAX_PROTECTIONS)
        .flat_map(|number| txn(&format!("/{number}/")).success)
        .collect();
    zk.admin(Command::ServerTxn(Txn {
        success,
        ..Txn::default()
    }));
    zk.admin(put("/a", 0));
    zk.admin(protect("/7/", 1));
    assert!(matches!(
        zk.apply(protect("/more/", 0)),
        Err(CommandError::TooManyRules { .. })
    ));
}
