//! Makes the store refuse a command whose check for [exposed values](super::confidential) is outdated.
//!
//! Any time can pass between such a check and its command. A transaction can compare only keys, and a change of a role
//! writes none. So one key, the *guard*, stands for the permissions:
//!
//! - Each command that stores copies of values, and each change of a role, requires that the guard is unchanged.
//! - A change that could expose a value first *announces* itself in the guard, and is then checked again. It also
//!   requires that no change set or candidate has been added since.
//! - While the guard has an announcement, every change of a role clears it, and so writes the guard.
//!
//! Of two overlapping commands that could together expose a value, the later one therefore fails, and is planned again.
//! Other changes of roles create no revision, as in etcd.

use bytes::Bytes;
use cfgstore_common::namespace::{CANARY_PREFIX, CHANGE_PREFIX};
use cfgstore_store::{
    AuthCommand, AuthTxn, Command, Compare, KeyRange, Permission, PermissionKind, Record, Role, State, Txn,
};

use super::records;

pub(super) const GUARD_KEY: &[u8] = b"/_cfgstore/env/roles";
/// The guard's two values. An encoding that means something else needs another version.
const ANNOUNCED: &[u8] = br#"{"version":1,"is_changing":true}"#;
const CLEARED: &[u8] = br#"{"version":1,"is_changing":false}"#;

/// The next command on the way to a changed role.
pub enum RoleStep {
    /// The change must be checked and planned again after this command.
    Announcement(Command),
    /// This command changes the role, unless its comparisons fail.
    Change(Command),
}

/// Returns the comparison that fails if a change of a role since `state` could expose a value.
pub fn require_unchanged_roles(state: &State) -> Compare {
    let revision = state.get(GUARD_KEY).map_or(0, Record::mod_revision);
    records::require_revision(GUARD_KEY.into(), revision)
}

/// Returns whether no key but the guard has ever been written.
pub fn is_store_unwritten(state: &State) -> bool {
    state.revision() <= 1 + state.get(GUARD_KEY).map_or(0, Record::version)
}

/// Plans a change that has passed its check in `state`. `role_after` is the role that results, unless it is deleted.
pub fn plan_step(state: &State, command: AuthCommand, role_after: Option<&Role>) -> RoleStep {
    let put_guard = |value| records::put_or_delete(GUARD_KEY.into(), Some(Bytes::from_static(value)));
    // A value of a later version is neither. So no change relies on it as an announcement, and each change replaces it.
    let guard = state.get(GUARD_KEY).map_or(CLEARED, Record::value);
    let mut txn = Txn::default();

    if could_expose(&command, role_after) {
        if guard != ANNOUNCED {
            // Unlike other writes, this kind of command also passes in a full store.
            txn.success.push(put_guard(ANNOUNCED));
            let changes = Vec::new();
            return RoleStep::Announcement(Command::AuthTxn(AuthTxn { txn, changes }));
        }
        // Other steps of change sets do not count. They take no lock, so a client could hold up a revocation with them.
        let newest_id = records::newest_first(state).next().map_or(0, |newest| newest.id);
        txn.compare.push(records::require_unused_id(newest_id + 1));
        txn.compare.push(records::require_unwritten(CANARY_PREFIX, state));
    }

    txn.compare.push(require_unchanged_roles(state));
    if guard != CLEARED {
        txn.success.push(put_guard(CLEARED));
    }
    let changes = vec![command];
    RoleStep::Change(Command::AuthTxn(AuthTxn { txn, changes }))
}

/// Returns whether a change would expose some value, if a change set had it.
fn could_expose(command: &AuthCommand, role_after: Option<&Role>) -> bool {
    match command {
        // A right to read takes no such right away, so only its own range matters.
        AuthCommand::RoleGrantPermission { permission, .. } if permission.kind != PermissionKind::Write => {
            let reads_all_keys = matches!(permission.keys(), KeyRange::From(b"\0"));
            reads_copies(permission) && !reads_all_keys
        }
        _ => role_after.is_some_and(|role| role.permissions().iter().any(reads_copies)),
    }
}

/// Returns whether a permission allows reading a record of a change set, or a candidate.
fn reads_copies(permission: &Permission) -> bool {
    let keys = permission.keys();
    let overlaps = |prefix| keys.overlaps_prefix(prefix);
    permission.kind != PermissionKind::Write && (overlaps(CHANGE_PREFIX) || overlaps(CANARY_PREFIX))
}
