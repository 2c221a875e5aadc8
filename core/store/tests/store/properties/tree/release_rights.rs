//! Tests who may read and write the candidates and steps of releases, and from which feature level on.

use bytes::Bytes;
use cfgstore_store::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::fixture::*;
use super::releases::{canary, finish, release, start, step_key};
use super::server_keys::server_txn;
use crate::properties::{config, generate};

/// Returns a store at level 4 whose caller has these permissions.
fn with_permissions(permissions: impl IntoIterator<Item = Permission>) -> Fixture {
    let mut zk = Fixture::new();
    let role = || "shop".to_owned();
    zk.admin(Command::Auth(AuthCommand::RoleAdd { role: role() }));
    for permission in permissions {
        let role = role();
        zk.admin(Command::Auth(AuthCommand::RoleGrantPermission {
            role,
            permission,
        }));
    }
    zk.admin(server_txn([]));
    zk.caller.roles = Some(vec![role()]);
    zk
}

fn on_shop(kind: PermissionKind) -> Fixture {
    let key = "/shop/".into();
    let range_end = "/shop0".into();
    with_permissions([Permission { kind, key, range_end }])
}

fn may_read(store: &Store, caller: &Caller, key: &[u8]) -> bool {
    let state = store.state();
    let access = state.auth().access(caller).unwrap();
    let key = KeyRange::Single(key);
    assert_eq!(
        access
            .readable()
            .ranges()
            .any(|range| range.contains(key.start())),
        access.may_read(key)
    );
    access.may_read(key)
}

#[test]
fn the_implied_rights_begin_exactly_at_level_5() {
    let mut zk = on_shop(PermissionKind::Read);
    let check = |zk: &Fixture, level, expected| {
        for store in [&zk.store, &crate::properties::reload(&zk.store.state())] {
            assert_eq!(codec::snapshot_level(&store.state()), level);
            let may_read = |key: &str| may_read(store, &zk.caller, key.as_bytes());
            assert_eq!(
                [may_read(&canary("/shop/a")), may_read(&step_key(1))],
                [expected; 2]
            );
            assert!(!may_read(&canary("/blog/a")) && !may_read("/_cfgstore/change/1/entries"));
        }
    };
    zk.admin(server_txn([put(&canary("/shop/a"), 0)]));
    // An older member would accept this write.
    zk.admin(put("/shop/a", 0));
    check(&zk, FeatureLevel::ServerKeys, false);
    // A command that fails raises the level too.
    zk.apply(release([put("/blog/a", 0)])).unwrap_err();
    check(&zk, FeatureLevel::Releases, true);
    zk.admin(Command::Auth(AuthCommand::RoleAdd { role: "other".into() }));
    zk.admin(release([delete_keys(&canary("/shop/a"), "")]));
    check(&zk, FeatureLevel::Releases, true);
}

#[test]
fn a_step_needs_the_permission_to_write_each_key() {
    let denied = Err(AuthError::PermissionDenied.into());
    assert_eq!(
        on_shop(PermissionKind::Read).apply(start(1, &["/shop/a"])),
        denied
    );
    let mut zk = on_shop(PermissionKind::ReadWrite);
    assert_eq!(zk.apply(start(1, &["/shop/a", "/blog/a"])), denied);
    zk.admin(start(2, &["/blog/a"]));
    assert_eq!(zk.apply(finish(2, &["/blog/a"], &[])), denied);
    assert_eq!(zk.apply(release([put("/_cfgstore/protect//shop/", 0)])), denied);
    let Command::Release(mut emergency) = start(1, &["/shop/a"]) else {
        unreachable!()
    };
    emergency.consent.emergency = true;
    assert_eq!(zk.apply(Command::Release(emergency)), denied);
    zk.apply(start(1, &["/shop/a"])).unwrap();
    assert_eq!(zk.apply(delete_keys(&canary("/shop/a"), "")), denied);
    zk.apply(finish(1, &["/shop/a"], &[put("/shop/a", 0)])).unwrap();
    assert!(zk.has_key("/shop/a") && zk.has_key(&canary("/blog/a")));
}

fn permission() -> impl Strategy<Value = Permission> {
    // A range from the first key on also contains the reserved keys themselves.
    let key = select(&generate::KEYS[1..]).prop_map(Bytes::from_static);
    (select(PermissionKind::ALL.to_vec()), key, generate::range_end())
        .prop_map(|(kind, key, range_end)| Permission { kind, key, range_end })
        .prop_filter("a range has keys", |permission| !permission.keys().is_empty())
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn a_candidate_is_exactly_as_readable_as_its_key(permissions in vec(permission(), 0..4)) {
        let mut zk = with_permissions(permissions);
        zk.admin(release([]));
        let may_read = |key: &[u8]| may_read(&zk.store, &zk.caller, key);
        for key in generate::KEYS {
            prop_assert_eq!(may_read(&[b"/_cfgstore/canary/", key].concat()), may_read(key), "{:?}", key);
        }
        prop_assert_eq!(may_read(step_key(1).as_bytes()), generate::KEYS.into_iter().any(may_read));
    }
}
