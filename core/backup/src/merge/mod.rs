//! Carries into a backup what a later state of its store has withdrawn or replaced.
//!
//! A restore brings back data. It must not bring back a user, a right, a key or a value that somebody has got rid of.
//! So [`merge`] compares three states:
//!
//! - The *backup*.
//! - The *present* state, which is later.
//! - The *base*, from which the present state has developed. Usually that is the backup itself. But if the present
//!   store was restored from an earlier backup, it has never had what came in between, and so has not deleted that.
//!
//! What the present state has removed from the base stays removed. What it has added goes, except for machines,
//! environments and encryption keys, and for variables if the user wants the current ones. Nothing here reads a file or
//! a clock.

mod notifications;
mod permissions;
mod protections;
mod records;
mod redactions;
#[cfg(test)]
mod tests;
mod users;
mod variables;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::seal::master::MasterKeys;
use cfgstore_store::{Record, State, Store, record_revocation};
use serde::Serialize;

pub(crate) use variables::differences;

/// The comment in the history.
const COMMENT: &str = "kept from before the restore";

/// A kind of change since the backup that a restore keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum KeptChange {
    /// Authentication was turned on, or was turned off and has lost its root user.
    Authentication,
    /// Users that were deleted.
    DeletedUsers,
    /// Users with another password.
    ChangedPasswords,
    /// Users that have lost a role.
    RevokedRoles,
    /// Roles that were deleted.
    DeletedRoles,
    /// Roles that have lost a permission.
    NarrowedRoles,
    /// Prefixes that have become protected, or more strictly so.
    ProtectedPrefixes,
    /// Notification rules that were deleted or changed.
    NotificationRules,
    /// Tokens that were revoked, or have ended.
    EndedTokens,
    /// Users with a login that has ended.
    EndedLogins,
    /// Members and hosts that were removed.
    RemovedMachines,
    /// Members and hosts that have joined.
    JoinedMachines,
    /// The CA, the master key, or the key of an environment.
    RotatedKeys,
    /// Keys with a value that was redacted.
    RedactedKeys,
    /// Keys whose values are encrypted, and were not in the backup.
    EncryptedKeys,
    /// Variables with their current values.
    Variables,
}

/// The changes that a restore has kept, each with the names that it concerns.
#[derive(Debug, Default, Serialize)]
pub struct Kept(pub BTreeMap<KeptChange, BTreeSet<String>>);

impl Kept {
    fn add(&mut self, change: KeptChange, name: impl Into<String>) {
        self.0.entry(change).or_default().insert(name.into());
    }
}

/// A later state, and what to take from it.
pub(crate) struct Later<'a> {
    /// `None` if the present store has nothing to do with the backup's. Only its variables can be kept then.
    pub base: Option<&'a State>,
    pub present: &'a State,
    /// Whether no later state is known. Only such a state gives any variables.
    pub is_newest: bool,
    /// Whether an environment that the backup has too keeps its present variables.
    pub keeps_variables: bool,
    /// Whether the restored store belongs to a cluster with join tokens.
    pub is_cluster: bool,
    /// They open the keys that encrypt a variable which has become a secret.
    pub masters: &'a MasterKeys,
}

/// The three states.
#[derive(Clone, Copy)]
struct Sides<'a> {
    backup: &'a State,
    base: &'a State,
    present: &'a State,
}

/// The keys that the merge changes in the backup. A key without a value is deleted.
struct Writes<'a> {
    backup: &'a State,
    values: BTreeMap<Bytes, Option<Bytes>>,
}

impl Writes<'_> {
    /// Returns the value that a key has after the writes so far.
    fn get(&self, key: &[u8]) -> Option<&[u8]> {
        match self.values.get(key) {
            Some(written) => written.as_deref(),
            None => value_of(self.backup, key),
        }
    }

    fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        if value == value_of(self.backup, key) {
            self.values.remove(key);
        } else {
            self.values
                .insert(Bytes::copy_from_slice(key), value.map(Bytes::copy_from_slice));
        }
    }

    /// Gives a key the value that it has in another state, or deletes it if it has none there.
    fn copy(&mut self, from: &State, key: &[u8]) {
        self.set(key, value_of(from, key));
    }
}

fn value_of<'a>(state: &'a State, key: &[u8]) -> Option<&'a [u8]> {
    state.get(key).map(Record::value)
}

/// Changes `store`, which has the backup, and adds to `kept` what it has taken from the later state.
pub(crate) fn merge(store: &mut Store, later: &Later<'_>, time_unix_ms: i64, kept: &mut Kept) {
    let backup = &store.state();
    let present = later.present;
    let mut writes = Writes {
        backup,
        values: BTreeMap::new(),
    };
    let mut added_environments = Vec::<&Name>::new();
    if later.is_newest {
        // A site without any variables is down, so an environment that the backup lacks always stays.
        let is_added = |name: &&Name| !backup.has_environment(name);
        added_environments.extend(present.environments().filter(is_added));
        let mut current = Vec::from_iter(present.environments());
        current.retain(|name| later.keeps_variables || is_added(name));
        variables::keep_current(&current, present, later.masters, &mut writes, kept);
    }

    let Some(base) = later.base else {
        if !writes.values.is_empty() {
            variables::add_keys_of_other_store(present, &mut writes);
            store.overwrite(time_unix_ms, COMMENT, present.feature_level(), &writes.values);
        }
        return;
    };
    let sides = Sides {
        backup,
        base,
        present,
    };
    variables::keep_encryption_keys(sides, &mut writes, kept);
    protections::keep_stricter(sides, &mut writes, kept);
    let roles_of_tokens = records::keep_tokens_and_identities(sides, &mut writes, kept);
    let erasure = redactions::keep_hidden(sides, later.masters, &mut writes, kept);
    let additions = users::Additions {
        environments: &added_environments,
        roles_of_tokens,
    };
    let auth = users::merge_users_and_roles(sides, &additions, later.is_cluster, kept);

    store.overwrite(time_unix_ms, COMMENT, present.feature_level(), &writes.values);
    erasure.apply(store);
    store.replace_auth(auth);
    notifications::follow_changes(sides, store, kept);
}

/// Records in the merged `store` which grants of the `backup` were revoked from hosts and roles, and repeats the records
/// that the `present` store has gained. A host that has missed a revocation would otherwise keep the secrets.
pub(crate) fn record_revocations(store: &mut Store, backup: &State, present: &State, time_unix_ms: i64) {
    let merged = store.state();
    let mut writes = BTreeMap::new();
    for (name, user) in merged.auth().users() {
        let mut revoked = BTreeSet::new();
        if let Some(old) = backup.auth().user(name) {
            revoked = permissions::decrypted_environments(backup.auth(), old);
        }
        let recorded = present.revoked_environments(name);
        let since_backup = recorded
            .iter()
            .filter(|(_, revision)| *revision > backup.revision());
        revoked.extend(since_backup.map(|(environment, _)| environment.clone()));

        for environment in revoked.difference(&permissions::decrypted_environments(merged.auth(), user)) {
            let put = record_revocation(name, environment);
            writes.insert(put.key, Some(put.value));
        }
    }

    let recorded = present.role_revocations().into_iter();
    let since_backup = recorded.filter(|(_, revision)| *revision > backup.revision());
    let mut of_roles = permissions::revoked_from_roles(backup.auth(), merged.auth());
    of_roles.extend(since_backup.map(|(revocation, _)| revocation));
    for revocation in of_roles {
        let put = revocation.record();
        writes.insert(put.key, Some(put.value));
    }
    store.overwrite(time_unix_ms, COMMENT, present.feature_level(), &writes);
}
