//! The table of cases. A step is a line of text, and so is each fact about the result.

use cfgstore_client::environment::{Stored, Text};
use cfgstore_client::seal::master::DATA_KEYS_PREFIX;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_join::records::{Identity, TokenRecord};
use cfgstore_store::{
    AuthCommand, Caller, Command, FeatureLevel, Permission, PermissionKind, RedactionScope, Secret,
    SetNotification, prefix_range_end,
};

use super::*;

const DATA_KEYS: &str = "/_cfgstore/env/keys/shop";
const PASSWORD: &str = "/shop/env/PASSWORD";

fn write(store: &mut Store, key: &str, value: Option<&[u8]>) {
    let writes = BTreeMap::from([(Bytes::from(key.to_owned()), value.map(Bytes::copy_from_slice))]);
    store.overwrite(0, "", FeatureLevel::SUPPORTED, &writes);
}

/// Writes a record whose other fields have their defaults.
fn write_record<T: Default + serde::Serialize>(store: &mut Store, key: &str, fields: &str) {
    let mut record = serde_json::to_value(T::default()).unwrap();
    let fields: serde_json::Map<String, serde_json::Value> = serde_json::from_str(fields).unwrap();
    record.as_object_mut().unwrap().extend(fields);
    write(
        store,
        &format!("/_cfgstore/join/{key}"),
        Some(record.to_string().as_bytes()),
    );
}

/// A key that ends with a slash is a prefix.
fn permission(kind: &str, key: &str) -> Permission {
    let kinds = ["r", "w", "rw"].into_iter().zip(PermissionKind::ALL);
    Permission {
        kind: BTreeMap::from_iter(kinds)[kind],
        key: key.to_owned().into(),
        range_end: if key.ends_with('/') {
            prefix_range_end(key.as_bytes())
        } else {
            Bytes::new()
        },
    }
}

fn auth_command(words: &[&str]) -> AuthCommand {
    let name = words.get(1).copied().unwrap_or_default().to_owned();
    match *words {
        ["enable"] => AuthCommand::Enable,
        ["disable"] => AuthCommand::Disable,
        ["user", _, password] => AuthCommand::UserAdd {
            name,
            password_hash: Some(Secret::new(password.as_bytes())),
        },
        ["password", _, password] => AuthCommand::UserChangePassword {
            name,
            password_hash: Secret::new(password.as_bytes()),
        },
        ["-user", _] => AuthCommand::UserDelete { name },
        ["role", _] => AuthCommand::RoleAdd { role: name },
        ["-role", _] => AuthCommand::RoleDelete { role: name },
        ["grant", _, role] => AuthCommand::UserGrantRole {
            name,
            role: role.into(),
        },
        ["-grant", _, role] => AuthCommand::UserRevokeRole {
            name,
            role: role.into(),
        },
        ["permit", _, kind, key] => AuthCommand::RoleGrantPermission {
            role: name,
            permission: permission(kind, key),
        },
        ["-permit", _, key] => {
            let Permission { key, range_end, .. } = permission("r", key);
            AuthCommand::RoleRevokePermission {
                role: name,
                key,
                range_end,
            }
        }
        _ => panic!("unknown step {words:?}"),
    }
}

/// Runs steps that are separated by commas.
fn run(store: &mut Store, masters: &MasterKeys, steps: &str) {
    for step in steps.split(", ").filter(|step| !step.is_empty()) {
        let state = store.state();
        let words = Vec::from_iter(step.split(' '));
        match words[..] {
            ["put", key, value] => write(store, key, Some(value.as_bytes())),
            ["del", key] => write(store, key, None),
            ["identity", key, fields] => write_record::<Identity>(store, &format!("key/{key}"), fields),
            ["token", id, fields] => write_record::<TokenRecord>(store, &format!("token/{id}"), fields),
            ["notify", name, ..] => {
                let command = Command::SetNotification(SetNotification {
                    name: name.to_owned(),
                    rule: words.get(2).map(|rule| Bytes::copy_from_slice(rule.as_bytes())),
                });
                store.apply(0, &Caller::internal(), &command).unwrap();
            }
            ["environment", name] => {
                write(store, &format!("/_cfgstore/env/declared/{name}"), Some(b"1"));
                write(store, &format!("/{name}/env/"), Some(b"{}"));
            }
            ["protect", prefix, approvals] => {
                let rule = format!("approvals={approvals} role=root");
                write(
                    store,
                    &format!("/_cfgstore/protect/{prefix}"),
                    Some(rule.as_bytes()),
                );
            }
            ["rotate", name] => {
                let key = format!("{DATA_KEYS_PREFIX}{name}");
                let old = value_of(&state, key.as_bytes()).unwrap_or_default();
                let new = masters.new_data_key(key.as_bytes()).unwrap();
                write(store, &key, Some(&[old, &new, b"\n"].concat()));
            }
            ["secret", text] => {
                let keys = masters.data_keys(
                    DATA_KEYS.as_bytes(),
                    value_of(&state, DATA_KEYS.as_bytes()).unwrap(),
                );
                let sealed = Stored::seal(
                    PASSWORD.as_bytes(),
                    Text::literal(text.to_owned()),
                    &keys.unwrap(),
                );
                write(store, PASSWORD, Some(&sealed.unwrap().encode()));
            }
            ["redact", key] => {
                let note = format!("{key:?}");
                write(
                    store,
                    str::from_utf8(REDACTION_KEY).unwrap(),
                    Some(note.as_bytes()),
                );
                store.erase_old_values(&BTreeSet::from([key.as_bytes()]), RedactionScope::Plaintext);
            }
            _ => {
                let command = Command::Auth(auth_command(&words));
                store.apply(0, &Caller::internal(), &command).unwrap();
            }
        }
    }
}

/// Answers a question about a state. `-` stands for something that does not exist.
fn fact(state: &State, masters: &MasterKeys, question: &str) -> String {
    let auth = state.auth();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let answer = match question.split_once(' ').unwrap_or((question, "")) {
        ("enabled", _) => Some(auth.is_enabled().to_string()),
        ("roles", name) => auth.user(name).map(|user| user.roles.join("+")),
        ("password", name) => auth
            .user(name)
            .map(|user| text(user.password_hash.as_ref().unwrap().expose())),
        ("may", role) => auth.role(role).map(|role| {
            let permissions = role.permissions().iter();
            Vec::from_iter(permissions.map(|one| format!("{:?} {}", one.kind, text(&one.key)))).join("+")
        }),
        ("approvals", key) => state
            .protections_of(key.as_bytes())
            .next()
            .map(|rule| rule.approvals.to_string()),
        ("notifies", name) => {
            let found = state.notifications().find(|(other, _)| *other == name);
            found.map(|(_, notification)| text(&notification.rule))
        }
        ("get", key) => value_of(state, key.as_bytes()).map(text),
        ("lines", key) => {
            value_of(state, key.as_bytes()).map(|value| text(value).lines().count().to_string())
        }
        ("shows", value) => {
            let mut changes = state.all_logged_changes();
            Some(
                changes
                    .any(|change| text(change.record.value()).contains(value))
                    .to_string(),
            )
        }
        ("secret", _) => {
            let stored = Stored::parse(value_of(state, PASSWORD.as_bytes()).unwrap()).unwrap();
            let keys = masters.data_keys(
                DATA_KEYS.as_bytes(),
                value_of(state, DATA_KEYS.as_bytes()).unwrap(),
            );
            assert!(stored.is_secret());
            Some(
                stored
                    .open(PASSWORD.as_bytes(), keys.as_ref())
                    .unwrap()
                    .template(),
            )
        }
        _ => panic!("unknown question {question}"),
    };
    answer.unwrap_or_else(|| "-".to_owned())
}

/// Checks facts of the form `question = answer` after a merge.
fn check(
    backup: &Store,
    base: &Store,
    present: &Store,
    keeps_variables: bool,
    masters: &MasterKeys,
    facts: &str,
) {
    let base = base.state();
    let later = Later {
        base: Some(&base),
        present: &present.state(),
        is_newest: true,
        keeps_variables,
        is_cluster: false,
        masters,
    };
    let mut restored = backup.clone();
    merge(&mut restored, &later, 0, &mut Kept::default());
    for expected in facts.split(", ") {
        let (question, answer) = expected.split_once(" = ").unwrap();
        assert_eq!(
            fact(&restored.state(), masters, question),
            answer,
            "{expected} in {facts}"
        );
    }
}

const TEAM: &str =
    "user root r1, grant root root, user anna a1, role shop, permit shop rw /shop/, grant anna shop";
const SHOP: &str = "environment shop, rotate shop";
const WEB: &str = r#"identity w {"kind":"host","name":"web"}, user host:web -"#;
const BLOG: &str = "environment blog, put /blog/env/A \"1\", role reveal, permit reveal r /_cfgstore/env/reveal/blog, grant anna reveal";

/// The steps before the backup, those after it, and the facts after a restore with the backup's variables.
#[rustfmt::skip]
const CASES: &[(&[&str], &[&str], &str)] = &[
    (&["put /a 1"], &["put /a 2, put /b 2"], "get /a = 1, get /b = -"),
    (&[TEAM], &["-user anna"], "roles anna = -, roles root = root"),
    (&[TEAM], &["password anna a2"], "password anna = a2, roles anna = shop"),
    (&[TEAM], &["-grant anna shop"], "roles anna = "),
    (&[TEAM], &["-user anna, user anna a2"], "password anna = a2, roles anna = "),
    (&[TEAM], &["user bob b1, grant anna root, role new"], "roles bob = -, roles anna = shop, may new = -"),
    (&[TEAM], &["-role shop"], "may shop = -, roles anna = "),
    (&[TEAM], &["permit shop r /shop/"], "may shop = Read /shop/"),
    (&[TEAM], &["-permit shop /shop/, permit shop rw /shop/a/, permit shop r /b/"], "may shop = ReadWrite /shop/a/"),
    (&[TEAM], &["-permit shop /shop/, permit shop rw /"], "may shop = ReadWrite /shop/"),
    (&[TEAM], &["role cfgstore:read-only-variables, grant anna cfgstore:read-only-variables"], "roles anna = cfgstore:read-only-variables+shop"),
    // A range that contains the key of a grant neither keeps nor creates that grant.
    (&["role all, permit all r /, permit all r /_cfgstore/env/reveal/shop"], &["-permit all /_cfgstore/env/reveal/shop"], "may all = Read /"),
    (&["role all, permit all r /"], &["-permit all /, permit all r /_cfgstore/env/reveal/shop"], "may all = "),
    // Protection takes rights away.
    (&[], &["protect /shop/ 1"], "approvals /shop/a = 1"),
    (&["protect /a/ 1, protect /b/ 2"], &["protect /a/ 2, protect /b/ 1"], "approvals /a/x = 2, approvals /b/x = 2"),
    (&["protect /shop/ 1"], &["del /_cfgstore/protect//shop/"], "approvals /shop/a = 1"),
    // No change goes to a receiver that was withdrawn.
    (&["notify a one, notify b one, notify c one"], &["notify a, notify b two, notify d one"], "notifies a = -, notifies b = two, notifies c = one, notifies d = -"),
    // The programs under an access rule keep their environment, and the role gains nothing else.
    (&[SHOP], &["role php, permit php r /_cfgstore/env/offer/shop, permit php r /_cfgstore/env/reveal/shop, permit php r /shop/env/, permit php r /b/"], "may php = Read /_cfgstore/env/offer/shop+Read /shop/env/"),
    (&[SHOP, "role php"], &["permit php r /shop/env/"], "may php = "),
    // Nobody is locked out.
    (&[], &[TEAM, "enable"], "enabled = true, password root = r1, roles anna = shop, may shop = ReadWrite /shop/"),
    (&[], &[TEAM, "put /_cfgstore/join/ca {}, enable"], "enabled = false"),
    (&[TEAM, "enable"], &["disable"], "enabled = true"),
    (&[TEAM, "enable"], &["disable, -user root"], "enabled = false"),
    // Tokens, logins, invitations and machines.
    (&["put /_cfgstore/join/token/t {}"], &["del /_cfgstore/join/token/t"], "get /_cfgstore/join/token/t = -"),
    (&["put /_cfgstore/join/token/t {}"], &[r#"put /_cfgstore/join/token/t {"uses":1}"#], r#"get /_cfgstore/join/token/t = {"uses":1}"#),
    (&[], &[r#"put /_cfgstore/join/token/t {}, identity l {"kind":"user"}"#], "get /_cfgstore/join/token/t = -, get /_cfgstore/join/key/l = -"),
    (&["put /_cfgstore/invite/i open"], &["put /_cfgstore/invite/i revoked"], "get /_cfgstore/invite/i = revoked"),
    (&[WEB], &["del /_cfgstore/join/key/w, -user host:web"], "get /_cfgstore/join/key/w = -, roles host:web = -"),
    (&[], &[WEB, "role new, permit new r /a/, grant host:web new"], "lines /_cfgstore/join/key/w = 1, roles host:web = new, may new = Read /a/"),
    (&[], &[r#"identity c {"kind":"host","token":"t","forget_after_secs":60}, token t {"roles":["new"]}, role new"#], "lines /_cfgstore/join/token/t = 1, may new = "),
    // Keys and values.
    (&[SHOP, "secret one"], &["rotate shop, secret two"], "secret = one, lines /_cfgstore/env/keys/shop = 2"),
    (&["put /_cfgstore/env/master first"], &["put /_cfgstore/env/master first\nsecond"], "lines /_cfgstore/env/master = 2"),
    (&[SHOP, "put /shop/env/PASSWORD \"one\""], &["secret two"], "secret = one, shows \"one\" = false"),
    (&["put /a leaked"], &["put /a 2, redact /a"], "get /a = 2, shows leaked = false"),
    (&["put /a leaked"], &["del /a, redact /a"], "get /a = -, shows leaked = false"),
    (&["put /a leaked, put /a 1"], &["redact /a, put /a 2"], "get /a = 1, shows leaked = false"),
    (&["put /a leaked, put /_cfgstore/change/1/entries /a=leaked"], &["put /a 2, put /_cfgstore/change/1/entries /a=, redact /a"], "get /_cfgstore/change/1/entries = /a="),
    (&[TEAM], &[BLOG], "get /blog/env/A = \"1\", roles anna = reveal+shop"),
];

/// The same for a restore with the current variables.
#[rustfmt::skip]
const CASES_WITH_CURRENT_VARIABLES: &[(&[&str], &[&str], &str)] = &[
    (&[SHOP, "secret one, put /a 1"], &["rotate shop, secret two, put /a 2"], "secret = two, get /a = 1"),
    (&[SHOP, "put /shop/env/A \"1\""], &["del /shop/env/A, put /shop/env/B \"2\""], "get /shop/env/A = -, get /shop/env/B = \"2\""),
    (&[SHOP, "secret one"], &["del /shop/env/PASSWORD, del /_cfgstore/env/declared/shop"], "secret = one"),
    (&[TEAM], &[BLOG], "get /blog/env/A = \"1\", get /_cfgstore/env/declared/blog = 1, roles anna = reveal+shop"),
];

#[test]
fn a_restore_undoes_no_withdrawal() {
    let masters = &MasterKeys::generate().unwrap();
    for (keeps_variables, cases) in [(false, CASES), (true, CASES_WITH_CURRENT_VARIABLES)] {
        for (before, after, facts) in cases {
            let mut backup = Store::new();
            run(&mut backup, masters, &before.join(", "));
            let mut present = backup.clone();
            run(&mut present, masters, &after.join(", "));
            check(&backup, &backup, &present, keeps_variables, masters, facts);
        }
    }
}

#[test]
fn a_store_from_an_earlier_backup_has_not_withdrawn_what_it_never_had() {
    let masters = &MasterKeys::default();
    let mut base = Store::new();
    run(&mut base, masters, TEAM);
    let mut backup = base.clone();
    run(
        &mut backup,
        masters,
        "user bob b1, password root r2, permit shop r /b/",
    );
    let mut present = base.clone();
    run(&mut present, masters, "-user anna");

    let facts = "roles anna = -, password bob = b1, password root = r2, may shop = Read /b/+ReadWrite /shop/";
    check(&backup, &base, &present, false, masters, facts);
}

#[test]
fn a_host_is_told_of_a_grant_that_was_revoked_since_the_backup() {
    let masters = &MasterKeys::default();
    let grant = "role shop, permit shop r /_cfgstore/env/decrypt/shop, grant host:web shop";
    let mut backup = Store::new();
    run(&mut backup, masters, &[WEB, grant].join(", "));
    for (since, expected) in [("", 0), ("-grant host:web shop", 1)] {
        let mut store = backup.clone();
        run(&mut store, masters, since);
        let present = store.state();
        record_revocations(&mut store, &backup.state(), &present, 0);
        assert_eq!(store.state().revoked_environments("host:web").len(), expected);
        assert_eq!(store.state().role_revocations().len(), expected);
    }
}
