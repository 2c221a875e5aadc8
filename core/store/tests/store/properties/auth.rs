//! Compares users, roles and access decisions with a naive model, which checks a range key by key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_store::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::properties::generate::{self, NAMES};
use crate::properties::{config, reload};

#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    enabled: bool,
    users: BTreeMap<String, BTreeSet<String>>,
    roles: BTreeMap<String, BTreeMap<(Bytes, Bytes), PermissionKind>>,
}

impl Model {
    fn of(auth: &Auth) -> Model {
        let entry = |p: &Permission| ((p.key.clone(), p.range_end.clone()), p.kind);
        let user = |(name, user): (&str, &User)| (name.to_owned(), user.roles.iter().cloned().collect());
        let role =
            |(name, role): (&str, &Role)| (name.to_owned(), role.permissions().iter().map(entry).collect());
        Model {
            enabled: auth.is_enabled(),
            users: auth.users().map(user).collect(),
            roles: auth.roles().map(role).collect(),
        }
    }

    /// Returns the model after a command, or `None` if the command fails.
    fn after(mut self, command: AuthCommand) -> Option<Model> {
        let mut is_valid = true;
        match command {
            AuthCommand::Enable => self.enabled = true,
            AuthCommand::Disable => self.enabled = false,
            AuthCommand::ResetTokenSecret => {}
            AuthCommand::InitTokenSecret { .. } => is_valid = self.enabled,
            AuthCommand::UserAdd { name, .. } => {
                is_valid = self.users.insert(name, BTreeSet::new()).is_none()
            }
            AuthCommand::UserDelete { name } => is_valid = self.users.remove(&name).is_some(),
            AuthCommand::UserChangePassword { name, .. } => is_valid = self.users.contains_key(&name),
            AuthCommand::UserGrantRole { name, role } => {
                is_valid = role == ROOT || self.roles.contains_key(&role);
                self.users.get_mut(&name)?.insert(role);
            }
            AuthCommand::UserRevokeRole { name, role } => is_valid = self.users.get_mut(&name)?.remove(&role),
            AuthCommand::RoleAdd { role } => is_valid = self.roles.insert(role, BTreeMap::new()).is_none(),
            AuthCommand::RoleDelete { role } => {
                self.roles.remove(&role)?;
                for roles in self.users.values_mut() {
                    roles.remove(&role);
                }
            }
            AuthCommand::RoleGrantPermission { role, permission } => {
                is_valid = !permission.key.is_empty() && !permission.keys().is_empty();
                self.roles
                    .get_mut(&role)?
                    .insert((permission.key, permission.range_end), permission.kind);
            }
            AuthCommand::RoleRevokePermission { role, key, range_end } => {
                self.roles.get_mut(&role)?.remove(&(key, range_end))?;
            }
        }
        let has_root = self.users.get(ROOT).is_some_and(|roles| roles.contains(ROOT));
        (is_valid && (has_root || !self.enabled)).then_some(self)
    }

    /// Returns the roles with which a caller acts, or `None` if it is refused outright.
    fn roles_of(&self, caller: &Caller) -> Option<BTreeSet<String>> {
        let held = if self.enabled {
            self.users.get(caller.user.as_ref()?).cloned().unwrap_or_default()
        } else {
            BTreeSet::from([ROOT.to_owned()])
        };
        let Some(wanted) = &caller.roles else {
            return Some(held);
        };
        let is_held =
            |role: &String| held.contains(role) || held.contains(ROOT) && self.roles.contains_key(role);
        (!wanted.is_empty() && wanted.iter().all(is_held)).then(|| wanted.iter().cloned().collect())
    }
}

/// The model's decisions for a caller that is not root.
struct Judge<'a> {
    model: &'a Model,
    state: &'a State,
    roles: BTreeSet<String>,
    is_narrowed: bool,
}

impl Judge<'_> {
    fn may(&self, needed: PermissionKind, key: &[u8], range_end: &[u8]) -> bool {
        let allows = |key: &[u8]| {
            let mut permissions = self.roles.iter().flat_map(|role| &self.model.roles[role]);
            permissions.any(|((start, end), kind)| {
                [needed, PermissionKind::ReadWrite].contains(kind) && KeyRange::new(start, end).contains(key)
            })
        };
        // Every gap between permissions begins at one of these keys.
        let bounds = generate::KEYS.iter().chain(&generate::ENDS);
        let mut probes = bounds.flat_map(|bound| [bound.to_vec(), [bound, &b"\0"[..]].concat()]);
        allows(key) && probes.all(|probe| !KeyRange::new(key, range_end).contains(&probe) || allows(&probe))
    }

    fn write(&self, key: &[u8], range_end: &[u8], prev_kv: bool) -> bool {
        self.may(PermissionKind::Write, key, range_end)
            && (!prev_kv || self.may(PermissionKind::Read, key, range_end))
    }

    fn lease(&self, id: i64) -> bool {
        let Some(lease) = self.state.lease(id) else {
            return true;
        };
        let owner: BTreeSet<String> = lease.owner().unwrap_or_default().iter().cloned().collect();
        let may_use = owner == self.roles || !self.is_narrowed && owner.is_subset(&self.roles);
        may_use && lease.keys().all(|key| self.write(key.as_bytes(), b"", false))
    }

    fn op(&self, op: &TxnOp) -> bool {
        match op {
            TxnOp::Range(range) => self.may(PermissionKind::Read, &range.key, &range.range_end),
            TxnOp::Put(put) => self.write(&put.key, b"", put.prev_kv) && self.lease(put.lease),
            TxnOp::DeleteRange(delete) => self.write(&delete.key, &delete.range_end, delete.prev_kv),
            TxnOp::Txn(txn) => {
                let may_compare = |c: &Compare| self.may(PermissionKind::Read, &c.key, &c.range_end);
                txn.compare.iter().all(may_compare)
                    && txn.success.iter().chain(&txn.failure).all(|op| self.op(op))
            }
        }
    }

    fn command(&self, command: Command) -> bool {
        match command {
            Command::Put(put) => self.op(&TxnOp::Put(put)),
            Command::DeleteRange(delete) => self.op(&TxnOp::DeleteRange(delete)),
            Command::Txn(txn) => self.op(&TxnOp::Txn(txn)),
            Command::LeaseGrant(_) => true,
            Command::LeaseRevoke(revoke) => self.lease(revoke.id),
            _ => false,
        }
    }
}

fn caller() -> impl Strategy<Value = Caller> {
    let user = proptest::option::weighted(0.9, select(&NAMES[..]).prop_map(str::to_owned));
    let roles = proptest::option::weighted(0.3, subsequence(NAMES.map(str::to_owned).to_vec(), 0..3));
    (user, roles).prop_map(|(user, roles)| Caller {
        user,
        roles,
        ..Caller::default()
    })
}

/// Returns a store in which authentication is enabled and each user has the role of its name.
fn enabled() -> Store {
    let commands = NAMES.into_iter().flat_map(|name| {
        [
            AuthCommand::RoleAdd { role: name.into() },
            AuthCommand::UserAdd {
                name: name.into(),
                password_hash: None,
            },
            AuthCommand::UserGrantRole {
                name: name.into(),
                role: name.into(),
            },
        ]
    });
    let mut store = Store::new();
    for command in commands.chain([AuthCommand::Enable]) {
        store
            .apply(0, &Caller::default(), &Command::Auth(command))
            .unwrap();
    }
    store
}

fn compare_decisions(store: &mut Store, model: &Model, caller: &Caller, command: &Command) {
    let state = &store.state();
    let is_allowed = model.roles_of(caller).is_some_and(|roles| {
        if roles.contains(ROOT) {
            return true;
        }
        let judge = Judge {
            model,
            state,
            roles,
            is_narrowed: caller.roles.is_some(),
        };
        let access = state.auth().access(caller).unwrap();
        let readable = access.readable();
        for key in generate::KEYS {
            let is_listed = readable.ranges().any(|range| range.contains(key));
            assert_eq!(is_listed, judge.may(PermissionKind::Read, key, b""));
            for end in generate::ENDS {
                let keys = KeyRange::new(key, end);
                assert_eq!(
                    access.may_read(keys),
                    judge.may(PermissionKind::Read, key, end),
                    "{keys:?}"
                );
            }
        }
        judge.command(command.clone())
    });
    let result = store.apply(0, caller, command);
    assert_eq!(
        !matches!(result, Err(CommandError::Auth(_))),
        is_allowed,
        "{result:?}"
    );
    assert!(is_allowed || store.state().revision() == state.revision());
}

proptest! {
    #![proptest_config(config(100))]

    #[test]
    fn access_decisions_agree_with_the_model(
        steps in vec((generate::auth_command(), caller(), generate::command()), 1..60),
    ) {
        let mut store = enabled();
        let mut model = Model::of(store.state().auth());
        for (change, caller, mut command) in steps {
            let expected = model.clone().after(change.clone());
            let result = store.apply(0, &Caller::internal(), &Command::Auth(change));
            prop_assert_eq!(result.is_ok(), expected.is_some());
            model = expected.unwrap_or(model);
            prop_assert_eq!(&Model::of(store.state().auth()), &model);

            generate::resolve_command(&mut command, store.state().revision());
            if check(&command, &CheckLimits::NONE).is_ok() {
                compare_decisions(&mut store, &model, &caller, &command);
            }
        }
        let (state, loaded) = (store.state(), reload(&store.state()).state());
        let summary = |state: &State| {
            let auth = state.auth();
            let status = (auth.is_enabled(), auth.revision(), auth.token_secret().cloned());
            (status, auth.size_bytes(), state.size_bytes(), state.feature_level())
        };
        prop_assert_eq!(summary(&state), summary(&loaded));
        prop_assert!(state.auth().users().eq(loaded.auth().users()));
        prop_assert!(state.auth().roles().eq(loaded.auth().roles()));
        prop_assert!(state.leases().map(Lease::owner).eq(loaded.leases().map(Lease::owner)));
    }
}
