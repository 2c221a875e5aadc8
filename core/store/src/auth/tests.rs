//! The cases that the model in `tests/store/properties/auth.rs` does not describe.

use super::*;
use crate::*;

const DENIED: Result<(), AuthError> = Err(AuthError::PermissionDenied);

fn run(store: &mut Store, caller: &Caller, command: Command) -> Result<(), AuthError> {
    match store.apply(0, caller, &command) {
        Ok(_) => Ok(()),
        Err(CommandError::Auth(error)) => Err(error),
        Err(error) => panic!("{error}"),
    }
}

fn administer(store: &mut Store, command: AuthCommand) -> Result<(), AuthError> {
    run(store, &Caller::internal(), Command::Auth(command))
}

fn add_user(name: &str) -> AuthCommand {
    AuthCommand::UserAdd {
        name: name.into(),
        password_hash: Some(Secret::new(b"hash")),
    }
}

fn add_role(role: &str) -> AuthCommand {
    AuthCommand::RoleAdd { role: role.into() }
}

fn grant(name: &str, role: &str) -> AuthCommand {
    AuthCommand::UserGrantRole {
        name: name.into(),
        role: role.into(),
    }
}

fn on_prefix(kind: PermissionKind, prefix: &str) -> Permission {
    Permission {
        kind,
        key: prefix.to_owned().into(),
        range_end: prefix_range_end(prefix.as_bytes()),
    }
}

fn permit(role: &str, kind: PermissionKind, prefix: &str) -> AuthCommand {
    AuthCommand::RoleGrantPermission {
        role: role.into(),
        permission: on_prefix(kind, prefix),
    }
}

fn put(key: &'static str, lease: i64) -> Command {
    Command::Put(Put {
        key: key.into(),
        lease,
        ..Put::default()
    })
}

fn user(name: &str) -> Caller {
    Caller {
        user: Some(name.into()),
        ..Caller::default()
    }
}

/// Returns a process behind the agent `web`.
fn pool(name: &str) -> Caller {
    Caller {
        roles: Some(vec![name.into()]),
        local_user: Some(name.into()),
        ..user("web")
    }
}

/// Returns a store in which the user `web` has the roles `shop` and `blog`, each with its own prefix.
fn hosting() -> Store {
    let mut commands = vec![
        add_user(ROOT),
        grant(ROOT, ROOT),
        add_user("web"),
        AuthCommand::Enable,
    ];
    for role in ["shop", "blog"] {
        let permit = permit(role, PermissionKind::ReadWrite, &format!("{role}/"));
        commands.extend([add_role(role), permit, grant("web", role)]);
    }
    let mut store = Store::new();
    for command in commands {
        administer(&mut store, command).unwrap();
    }
    store
}

#[test]
fn variables_are_read_only_from_the_level_that_only_a_new_member_raises() {
    let mut store = hosting();
    let declaration = Txn {
        success: vec![TxnOp::Put(Put::new(
            format!("{DECLARED_PREFIX}shop").into(),
            "1".into(),
        ))],
        ..Txn::default()
    };
    let declare = Command::Publish(Publication::of_environments(declaration));
    run(&mut store, &Caller::internal(), declare).unwrap();
    for command in [
        permit("shop", PermissionKind::ReadWrite, "/shop/"),
        add_role(READ_ONLY_VARIABLES),
        grant("web", READ_ONLY_VARIABLES),
    ] {
        administer(&mut store, command).unwrap();
    }
    let variable = put("/shop/env/A", 0);
    assert!(store.state().feature_level() < FeatureLevel::Subtrees);
    assert_eq!(store.state().authorize(&user("web"), &variable), Ok(()));

    let raise = Command::AuthTxn(AuthTxn::add_read_only_variables());
    assert_eq!(
        run(&mut store, &Caller::internal(), raise),
        Err(AuthError::RoleExists)
    );
    let state = store.state();
    for caller in [user("web"), pool("shop"), pool("cfgstore:site-writer:shop")] {
        assert_eq!(
            state.authorize(&caller, &variable),
            Err(AuthError::ReadOnlyVariables)
        );
        assert_eq!(state.authorize(&caller, &put("/shop/env0", 0)), Ok(()));
        let writable = state.auth().access(&caller).unwrap().writable();
        assert!(writable.intersects(KeyRange::Single(b"/shop/env")));
        assert!(writable.intersects(KeyRange::Single(b"/shop/env0")));
        assert!(!writable.intersects(KeyRange::Between(b"/shop/env/", b"/shop/env0")));
    }
    assert_eq!(state.authorize(&pool("blog"), &variable), DENIED);
}

#[test]
fn errors_and_revisions_are_those_of_etcd() {
    let mut store = Store::new();
    for (command, expected) in [
        (AuthCommand::Disable, Ok(1)),
        (AuthCommand::Enable, Err(AuthError::RootUserMissing)),
        (add_user(""), Err(AuthError::UserEmpty)),
        (grant(ROOT, "missing"), Err(AuthError::UserNotFound)),
        (add_user(ROOT), Ok(2)),
        (add_user(ROOT), Err(AuthError::UserExists)),
        (AuthCommand::Enable, Err(AuthError::RootRoleMissing)),
        (grant(ROOT, "missing"), Err(AuthError::RoleNotFound)),
        (grant(ROOT, ROOT), Ok(3)),
        (grant(ROOT, ROOT), Ok(3)),
        (AuthCommand::Enable, Ok(3)),
        (AuthCommand::Enable, Ok(3)),
        (
            AuthCommand::RoleDelete { role: ROOT.into() },
            Err(AuthError::RootRequired),
        ),
        (add_role(""), Err(AuthError::RoleEmpty)),
        (
            permit("missing", PermissionKind::Read, ""),
            Err(AuthError::InvalidRange),
        ),
        (AuthCommand::Disable, Ok(4)),
    ] {
        let revision = administer(&mut store, command.clone()).map(|()| store.state().auth().revision());
        assert_eq!(revision, expected, "{command:?}");
    }
    assert_eq!(store.state().revision(), 1);
}

#[test]
fn a_login_ends_with_its_password_or_its_user() {
    let change = AuthCommand::UserChangePassword {
        name: "web".into(),
        password_hash: Secret::new(b"new"),
    };
    let recreate = vec![
        AuthCommand::UserDelete { name: "web".into() },
        add_user("web"),
        grant("web", "shop"),
    ];
    for (commands, expected) in [
        (vec![add_user("unrelated")], Ok(())),
        (vec![change], Err(AuthError::OldRevision)),
        (recreate, Err(AuthError::OldRevision)),
    ] {
        let mut store = hosting();
        let caller = Caller {
            auth_revision: store.state().auth().revision(),
            ..user("web")
        };
        for command in commands {
            administer(&mut store, command).unwrap();
        }
        assert_eq!(run(&mut store, &caller, put("shop/a", 0)), expected);
    }
}

#[test]
fn the_first_token_secret_lasts_until_authentication_is_disabled() {
    let mut store = hosting();
    for secret in [b"1", b"2"] {
        let secret = Secret::new(secret);
        assert_eq!(format!("{secret:?}"), "Secret(..)");
        administer(&mut store, AuthCommand::InitTokenSecret { secret }).unwrap();
    }
    assert_eq!(store.state().auth().token_secret().unwrap().expose(), b"1");
    administer(&mut store, AuthCommand::Disable).unwrap();
    assert_eq!(store.state().auth().token_secret(), None);
}

#[test]
fn rules_rollbacks_and_wrapped_commands_are_checked() {
    let mut store = hosting();
    administer(&mut store, permit("shop", PermissionKind::Read, "read/")).unwrap();
    administer(&mut store, permit("shop", PermissionKind::Write, "write/")).unwrap();
    let rollback = |key: &'static str| {
        Command::Rollback(Rollback {
            key: key.into(),
            ..Rollback::default()
        })
    };
    let validated = |command| {
        Command::Validated(Validated {
            schema_revision: 0,
            violations: Vec::new(),
            command: Box::new(command),
        })
    };
    let state = store.state();
    assert_eq!(
        state.authorize(&user("web"), &validated(rollback("shop/a"))),
        Ok(())
    );
    for command in [
        rollback("read/a"),
        rollback("write/a"),
        validated(put("read/a", 0)),
        Command::SetSchema(SetSchema::default()),
        Command::AuthTxn(crate::AuthTxn::default()),
        Command::Redact(crate::Redaction::default()),
        Command::EnableFairHistory,
        Command::ReportReveals(crate::RevealReport::Start.into()),
        Command::SetRetention(SetRetention::default()),
        Command::SetNotification(SetNotification::default()),
        Command::NotificationProgress(NotificationProgress::default()),
        Command::Auth(grant("web", ROOT)),
    ] {
        assert_eq!(state.authorize(&user("web"), &command), DENIED, "{command:?}");
        assert_eq!(
            state.authorize(&Caller::default(), &command),
            Err(AuthError::UserEmpty)
        );
        assert_eq!(state.authorize(&user(ROOT), &command), Ok(()));
    }
}

#[test]
fn one_pool_cannot_harm_the_locks_of_another() {
    let store = &mut hosting();
    let revoke = || Command::LeaseRevoke(LeaseRevoke { id: 1 });
    run(
        store,
        &pool("shop"),
        Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 9 }),
    )
    .unwrap();
    assert_eq!(run(store, &pool("blog"), revoke()), DENIED);
    assert_eq!(run(store, &user("stranger"), revoke()), DENIED);
    assert_eq!(run(store, &pool("blog"), put("blog/a", 1)), DENIED);
    assert_eq!(
        run(store, &pool("blog"), put("/_cfgstore/lock/shop/job/2", 0)),
        DENIED
    );
    run(store, &pool("shop"), put("/_cfgstore/lock/shop/job/1", 1)).unwrap();
    run(store, &user("web"), revoke()).unwrap();
}

#[test]
fn a_lease_needs_rights_on_keys_between_the_permitted_ranges() {
    let store = &mut hosting();
    run(
        store,
        &user("web"),
        Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 9 }),
    )
    .unwrap();
    for key in ["blog/a", "blog/b", "shop/a", "shop/b"] {
        run(store, &user("web"), put(key, 1)).unwrap();
    }
    run(store, &user(ROOT), put("blog0", 1)).unwrap();
    assert_eq!(run(store, &user("web"), put("shop/c", 1)), DENIED);
}

#[test]
fn a_local_process_is_the_author_but_cannot_pose_as_a_user() {
    let store = &mut hosting();
    run(store, &pool("shop"), put("shop/a", 0)).unwrap();
    let state = store.state();
    assert_eq!(
        *state.all_logged_changes().next().unwrap().commit.caller,
        user("web/shop")
    );
    administer(store, add_user("web/shop")).unwrap();
    assert_eq!(run(store, &pool("shop"), put("shop/a", 0)), DENIED);
}

#[test]
fn counts_and_sizes_are_limited() {
    let exceeded = |store: &mut Store, command| match administer(store, command) {
        Err(AuthError::Limit { kind, .. }) => kind,
        other => panic!("{other:?}"),
    };
    let store = &mut hosting();
    let long = "n".repeat(MAX_NAME_BYTES + 1);
    assert_eq!(exceeded(store, add_user(&long)), "bytes of a name");
    assert_eq!(exceeded(store, add_role(&long)), "bytes of a name");
    let huge = "k".repeat(MAX_AUTH_BYTES / 2);
    assert_eq!(
        exceeded(store, permit("shop", PermissionKind::Read, &huge)),
        "bytes of users and roles"
    );

    for role in (2..MAX_USER_ROLES).map(|number| number.to_string()) {
        administer(store, add_role(&role)).unwrap();
        administer(store, grant("web", &role)).unwrap();
    }
    assert_eq!(exceeded(store, grant("web", ROOT)), "roles of a user");

    let load_role = |store: &mut Store, permissions| {
        Arc::make_mut(&mut store.state.auth).load(AuthItem::Role("shop".into(), permissions));
    };
    let many = (0..MAX_ROLE_PERMISSIONS).map(|number| on_prefix(PermissionKind::Read, &number.to_string()));
    load_role(store, many.collect());
    assert_eq!(
        exceeded(store, permit("shop", PermissionKind::Read, "more")),
        "permissions of a role"
    );

    // Rights can be withdrawn in a restored store that exceeds the limit.
    load_role(store, vec![on_prefix(PermissionKind::Read, &huge)]);
    administer(store, AuthCommand::UserDelete { name: "web".into() }).unwrap();
}

#[test]
fn a_reset_wins_over_a_change_of_the_own_password() {
    let change = AuthCommand::UserChangePassword {
        name: "web".into(),
        password_hash: Secret::new(b"new"),
    };
    for (before, expected) in [
        (add_user("unrelated"), Ok(())),
        (change.clone(), Err(AuthError::OldRevision)),
    ] {
        let mut store = hosting();
        let caller = Caller {
            auth_revision: store.state().auth().revision(),
            internal: true,
            ..user("web")
        };
        administer(&mut store, before).unwrap();
        let own = AuthTxn {
            changes: vec![change.clone()],
            ..AuthTxn::default()
        };
        assert_eq!(run(&mut store, &caller, Command::AuthTxn(own)), expected);
    }
}

/// The host `web` may use `/shop/`, and only read `/blog/`.
fn with_sites() -> Store {
    let mut store = Store::new();
    for command in [
        add_user(ROOT),
        grant(ROOT, ROOT),
        add_user("web"),
        add_role("host"),
        grant("web", "host"),
        permit("host", PermissionKind::ReadWrite, "/shop/"),
        permit("host", PermissionKind::Read, "/blog/"),
        add_role("cfgstore:site:shop"),
        permit("cfgstore:site:shop", PermissionKind::ReadWrite, "/"),
        AuthCommand::Enable,
    ] {
        administer(&mut store, command).unwrap();
    }
    let declare = |name| TxnOp::Put(Put::new(format!("{DECLARED_PREFIX}{name}").into(), "1".into()));
    let txn = Txn {
        success: [
            "shop",
            "shop/staging",
            "shop/staging/eu",
            "shop/staging-2",
            "shop/staging-2.state",
            "blog",
            "crm",
        ]
        .map(declare)
        .into(),
        ..Txn::default()
    };
    run(
        &mut store,
        &Caller::internal(),
        Command::Publish(Publication::of_environments(txn)),
    )
    .unwrap();
    store
}

#[test]
fn a_site_has_its_own_prefix_within_the_rights_of_its_host() {
    let state = with_sites().state();
    for (role, key, expected) in [
        ("site:shop", "/shop/flags/a", [true, true]),
        ("site:shop", "/shop/z", [true, true]),
        ("site:shop/staging", "/shop/staging.state/a", [true, true]),
        ("site:shop", "/shop/staging.state/a", [false, false]),
        ("site:shop/staging-2", "/shop/staging-2.state/a", [false, false]),
        ("site:shop", "/_cfgstore/lock//shop/export/1", [true, true]),
        ("site:shop", "/shop/env/A", [true, false]),
        ("site:shop", "/_cfgstore/canary//shop/env/A", [true, false]),
        ("site-writer:shop", "/shop/env/A", [true, true]),
        ("site-writer:shop", "/shop/staging/flags/a", [false, false]),
        ("site-writer:shop", "/shop/staging-2/env/A", [false, false]),
        ("site:shop", "/blog/env/A", [false, false]),
        ("site:shop", "/_cfgstore/env/keys/shop", [false, false]),
        ("site-writer:blog", "/blog/env/A", [true, false]),
        ("site:crm", "/crm/env/A", [false, false]),
        ("site:shop/undeclared", "/shop/undeclared/a", [false, false]),
    ] {
        let (caller, keys) = (
            pool(&format!("cfgstore:{role}")),
            KeyRange::Single(key.as_bytes()),
        );
        let access = state.auth().access(&caller).unwrap();
        assert_eq!(
            [access.may_read(keys), access.check_write(keys).is_ok()],
            expected,
            "{role} {key}"
        );
        assert_eq!(
            [access.readable(), access.writable()].map(|it| it.intersects(keys)),
            expected,
            "{role} {key}"
        );
    }
}

#[test]
fn the_users_of_a_site_share_its_leases() {
    let mut store = with_sites();
    let [web, deploy, other] =
        ["site:shop", "site-writer:shop", "site:shop/staging"].map(|it| pool(&format!("cfgstore:{it}")));
    let revoke = || Command::LeaseRevoke(LeaseRevoke { id: 1 });
    run(
        &mut store,
        &web,
        Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 9 }),
    )
    .unwrap();
    assert_eq!(store.state().feature_level(), FeatureLevel::Sites);
    assert_eq!(run(&mut store, &other, put("/shop/staging/a", 1)), DENIED);
    run(&mut store, &web, put("/shop/a", 1)).unwrap();
    assert_eq!(run(&mut store, &other, revoke()), DENIED);
    assert_eq!(run(&mut store, &deploy, revoke()), Ok(()));
}

/// Returns whether a caller may read and write a key. The two ways to ask must agree.
fn rights(state: &State, caller: &Caller, key: &str) -> [bool; 2] {
    let (access, keys) = (
        state.auth().access(caller).unwrap(),
        KeyRange::Single(key.as_bytes()),
    );
    let rights = [access.may_read(keys), access.check_write(keys).is_ok()];
    let sets = [access.readable(), access.writable()];
    assert_eq!(sets.map(|set| set.intersects(keys)), rights, "{key}");
    rights
}

fn with_roles(roles: &[&str], caller: Caller) -> Caller {
    Caller {
        roles: Some(roles.iter().map(|role| format!("cfgstore:{role}")).collect()),
        ..caller
    }
}

#[test]
fn a_web_user_has_the_ordinary_keys_outside_the_closed_environments() {
    let state = with_sites().state();
    let caller = with_roles(&["site:shop/staging", "web:shop,blog"], Caller::internal());
    for (key, expected) in [
        ("\0", [true, true]),
        ("greeting", [true, true]),
        ("/crm/flags/a", [true, true]),
        ("/crm.state/a", [true, true]),
        ("/shop-2/a", [true, true]),
        ("/_cfgstore/lock/export/1", [true, true]),
        ("/_cfgstore/canary//crm/flags/a", [true, false]),
        ("/shop/staging/flags/a", [true, true]),
        ("/shop/staging/env/A", [true, false]),
        ("/crm/env/", [false, false]),
        ("/crm/env/A", [false, false]),
        ("/shop/flags/a", [false, false]),
        ("/shop/staging-2/a", [false, false]),
        ("/blog.state/a", [false, false]),
        ("/_cfgstore/lock//blog/export/1", [false, false]),
        ("/_cfgstore/canary//blog/a", [false, false]),
        ("/_cfgstore/canary//crm/env/A", [false, false]),
        ("/_cfgstore/env/keys/crm", [false, false]),
        ("/_cfgstore/name/somebody", [false, false]),
    ] {
        assert_eq!(rights(&state, &caller, key), expected, "{key}");
    }
    assert!(state.auth().access(&caller).unwrap().check_root().is_err());
}

#[test]
fn a_web_user_has_no_more_than_its_host_and_needs_its_level() {
    let mut store = with_sites();
    let caller = with_roles(&["web"], user("web"));
    for (key, expected) in [
        ("/shop/a", [true, true]),
        ("/blog/a", [true, false]),
        ("/other", [false, false]),
    ] {
        assert_eq!(rights(&store.state(), &caller, key), expected, "{key}");
    }
    run(&mut store, &caller, put("/shop/a", 0)).unwrap();
    assert_eq!(store.state().feature_level(), FeatureLevel::Subtrees);

    let twice = with_roles(&["web", "web:shop"], user("web"));
    assert_eq!(run(&mut store, &twice, put("/shop/a", 0)), DENIED);
}

#[test]
fn too_many_closed_environments_close_all() {
    let names = Vec::from_iter((0..200).map(|number| format!("site{number}/prod").parse::<Name>().unwrap()));
    assert_eq!(
        WebRole::name_with_closed(&names[..2]),
        "cfgstore:web:site0/prod,site1/prod"
    );
    assert_eq!(WebRole::name_with_closed(&names), "cfgstore:web:*");

    let (state, caller) = (with_sites().state(), with_roles(&["web:*"], Caller::internal()));
    assert_eq!(rights(&state, &caller, "/crm/flags/a"), [false, false]);
    assert_eq!(rights(&state, &caller, "/other"), [true, true]);
}
