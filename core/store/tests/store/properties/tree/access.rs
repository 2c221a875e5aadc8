//! ACLs, roles and schemas.

use cfgstore_store::tree::TreeError::{NoAuth, NoNode, NodeExists, SchemaViolation};
use cfgstore_store::tree::*;
use cfgstore_store::*;

use super::fixture::*;

/// Returns a fixture whose caller is a user with one permission.
pub fn user_of(kind: PermissionKind, key: &str, range_end: &str) -> Fixture {
    let mut zk = Fixture::new();
    let mut auth = |command| zk.admin(Command::Auth(command));
    for name in [ROOT, "shop"] {
        auth(AuthCommand::RoleAdd { role: name.into() });
        auth(AuthCommand::UserAdd {
            name: name.into(),
            password_hash: None,
        });
        auth(AuthCommand::UserGrantRole {
            name: name.into(),
            role: name.into(),
        });
    }
    let (role, key, range_end) = ("shop".into(), bytes(key), bytes(range_end));
    let permission = Permission { kind, key, range_end };
    auth(AuthCommand::RoleGrantPermission { role, permission });
    auth(AuthCommand::Enable);
    zk.caller.user = Some("shop".into());
    zk
}

fn shop() -> Fixture {
    user_of(PermissionKind::ReadWrite, "/shop/prod/", "/shop/prod0")
}

#[test]
fn auth_expands_to_the_creator_and_excludes_others() {
    let mut zk = Fixture::new();
    zk.ids = vec![Id::new("ip", "10.0.0.1"), Id::new("digest", "ann:hash")];
    zk.ok(create_with("/a", |create| create.acl = acl(31, "auth", "")));
    let acl_of = |zk: &Fixture| zk.read(|reader| reader.acl("/a").unwrap().0);
    assert_eq!(acl_of(&zk), acl(31, "digest", "ann:hash"));
    zk.ok(set_acl("/a", acl(3, "auth", "")));
    assert_eq!(acl_of(&zk), acl(3, "digest", "ann:x"));

    zk.ids = vec![Id::new("super", "")];
    zk.ok(set("/a", None));
    zk.ids.clear();
    assert_eq!((zk.exists("/a"), zk.data("/a")), (Err(NoAuth), Err(NoAuth)));
    zk.ok(delete("/a"));
    assert_eq!(zk.events(), "ChildrenChanged /");
}

#[test]
fn a_user_reaches_its_prefix_without_writing_outside_it() {
    let mut zk = shop();
    for ancestor in ["/shop", "/shop/prod"] {
        assert!(zk.children(ancestor).is_empty());
        assert_eq!(zk.error(create(ancestor)), NodeExists);
    }
    assert_eq!(zk.error(create("/shop/prod/a/b")), NoNode);
    zk.ok(create("/shop/prod/a"));
    zk.ok(create("/shop/prod/b"));
    assert_eq!(zk.events(), "Created /shop/prod/b, ChildrenChanged /shop/prod");
    assert_eq!(zk.read(|reader| reader.descendant_count("/shop/prod")), Ok(2));
    assert_eq!(zk.store.state().key_count(), 2);
    zk.ok(delete("/shop/prod/a"));
    zk.ok(delete("/shop/prod/b"));
    assert_eq!(zk.events(), "Deleted /shop/prod/b, ChildrenChanged /shop/prod");
    assert_eq!(zk.store.state().key_count(), 0);

    let mut zk = shop();
    zk.admin(write(&[], vec![set_acl("/", acl(1, "world", "anyone"))]));
    assert_eq!(zk.error(create("/shop/prod/a")), NoAuth);
}

#[test]
fn a_user_learns_no_other_names_and_no_data() {
    let mut zk = shop();
    for key in ["/bank/a", "/shop/prod/a", "/shop/prod-old/a", "/shop/test"] {
        zk.admin(put(key, 0));
    }
    assert_eq!(zk.events(), "ChildrenChanged /shop");
    assert_eq!(zk.children("/"), ["shop"]);
    assert_eq!(zk.children("/shop"), ["prod"]);
    zk.admin(put("/shop", 0));
    assert_eq!(zk.events(), "");
    assert_eq!((zk.data("/shop"), zk.stat("/shop").data_length), (Err(NoAuth), 0));
    assert_eq!(zk.read(|reader| reader.descendant_count("/shop")), Err(NoAuth));
    zk.ids = vec![Id::new("super", "")];
    for path in ["/bank", "/bank/a", "/bank/missing", "/missing/a"] {
        assert_eq!(zk.exists(path), Err(NoAuth));
        let open = set_acl(path, Acl::default());
        for op in [
            create(path),
            delete(path),
            set(path, None),
            check_version(path, 0),
            open,
        ] {
            assert_eq!(zk.error(op), NoAuth);
        }
    }
    zk.caller.user = None;
    assert_eq!(zk.apply(write(&[], vec![])), Err(AuthError::UserEmpty.into()));
}

#[test]
fn roles_apply_to_the_final_name_and_to_the_kind_of_access() {
    let mut zk = user_of(PermissionKind::Write, "/n", "");
    assert_eq!(zk.error(sequential("/n")), NoAuth);
    zk.ok(create("/n"));
    assert_eq!(zk.data("/n"), Err(NoAuth));
    let mut zk = user_of(PermissionKind::Read, "/a/", "/a0");
    assert_eq!((zk.exists("/a"), zk.error(create("/a/b"))), (Err(NoNode), NoAuth));
}

fn sequential_with_data(path: &str) -> Op {
    create_with(path, |create| {
        (create.sequential, create.data) = (true, Some(bytes("1")))
    })
}

pub fn bind(zk: &mut Fixture, pattern: &str) {
    zk.admin(Command::SetSchema(SetSchema {
        pattern: bytes(pattern),
        schema: Some(SchemaRule::default()),
        checked_revision: zk.store.state().revision(),
        extended: false,
    }));
}

#[test]
fn a_violation_fails_its_operation() {
    let mut zk = Fixture::new();
    bind(&mut zk, "/*");
    let ops = vec![
        sequential_with_data("/a"),
        create("/directory"),
        set("/", Some("x")),
    ];
    let Command::Tree(command) = write(&[], ops.clone()) else {
        unreachable!()
    };
    let expected = [
        (0, bytes("/a##########"), bytes("1")),
        (2, bytes("/"), bytes("x")),
    ];
    assert_eq!(zk.store.state().tree().unwrap().values(&command), expected);
    assert_eq!(
        zk.apply(*command),
        Err(CommandError::SchemasChanged { schema_revision: 1 })
    );
    for put in [0, 2] {
        let report = bytes("");
        let failure = zk
            .validated(ops.clone(), vec![PutViolation { put, report }])
            .unwrap_err();
        assert_eq!((failure.index, failure.error), (put as usize, SchemaViolation));
    }
}

#[test]
fn no_key_appears_that_the_validator_has_not_seen() {
    let mut zk = Fixture::new();
    zk.admin(put("/a/b", 0));
    for pattern in ["/a*", "/a/n*", "/a/m0*", "/a/k0000000002"] {
        bind(&mut zk, pattern);
    }
    let child = zk.ok(sequential_with_data("/a/n"));
    for path in ["/a/m", "/a/k"] {
        assert_eq!(zk.error(sequential_with_data(path)), SchemaViolation);
    }
    zk.ok(set_acl("/a", Acl::default()));
    assert!(!zk.has_key("/a"));
    for path in [&child, "/a/b", "/a"] {
        zk.ok(delete(path));
    }
}

#[test]
fn a_directory_below_a_schema_has_no_key_until_it_has_data() {
    let mut zk = Fixture::new();
    bind(&mut zk, "/*");
    zk.ok(create("/a"));
    assert_eq!(zk.events(), "Created /a, ChildrenChanged /");
    zk.ok(create_as("/a/b", NodeKind::Container));
    zk.store = crate::properties::reload(&zk.store.state());
    assert!(!zk.has_key("/a") && !zk.has_key("/a/b"));
    assert_eq!(zk.store.state().all_logged_changes().count(), 0);
    zk.multi([create("/a/b/c"), delete("/a/b/c")]).unwrap();
    zk.admin(TreeCommand::Reap {
        paths: vec!["/a/b".into()],
    });
    assert_eq!(zk.events(), "Deleted /a/b, ChildrenChanged /a");
    assert_eq!(zk.data("/a"), Ok(None));
    zk.ok(set("/a", Some("1")));
    zk.admin(delete_keys("/a", ""));
    assert_eq!(zk.exists("/a"), Err(NoNode));

    let Command::Tree(command) = write(&[], vec![create_as("/e", EPHEMERAL), set("/e", None)]) else {
        unreachable!()
    };
    assert_eq!(zk.store.state().tree().unwrap().values(&command).len(), 2);
}

#[test]
fn a_parent_outside_the_roles_keeps_its_counter() {
    let mut zk = shop();
    let lock = create_with("/shop/prod/n", |create| {
        (create.sequential, create.kind) = (true, EPHEMERAL)
    });
    for number in 0..2 {
        assert_eq!(zk.ok(lock.clone()), format!("/shop/prod/n{number:010}"));
        zk.admin(close(0));
        zk.store = crate::properties::reload(&zk.store.state());
        zk.admin(open(SESSION));
    }
}

#[test]
fn nodes_without_an_acl_of_their_own_inherit_one() {
    let mut zk = shop();
    zk.ids = vec![Id::new("digest", "ann:hash")];
    zk.admin(write(&zk.ids, vec![set_acl("/", acl(31, "auth", ""))]));
    zk.ok(create("/shop/prod/open"));
    zk.admin(put("/shop/prod/a/b", 0));
    zk.stat("/shop/prod/a/b");
    zk.ids.clear();
    assert_eq!(zk.data("/shop/prod/a/b"), Err(NoAuth));
    assert_eq!(zk.error(delete("/shop/prod/open")), NoAuth);
}

#[test]
fn a_rollback_restores_the_acls_of_deleted_nodes() {
    let mut zk = Fixture::new();
    zk.multi([
        create("/a"),
        create("/a/open"),
        set_acl("/a", acl(31, "digest", "ann:hash")),
    ])
    .unwrap();
    let revision = zk.zxid();
    zk.admin(delete_keys("/a", "/b"));
    zk.store = crate::properties::reload(&zk.store.state());
    zk.admin(roll_back(revision));
    assert_eq!(zk.data("/a"), Err(NoAuth));
    zk.stat("/a/open");
    zk.admin(delete_keys("/a", "/b"));
    zk.admin(put("/a", 0));
    zk.stat("/a");
}
