//! Decides which of its variables a host holds on to after a restore.
//!
//! A restore brings older values back, such as a password that no longer works. So the host makes a
//! [displaced](Purpose::Displaced) copy of what it has, which passes through three states:
//!
//! 1. **It stands in.** The host serves the whole copy, because it has not compared it with the restored store. That
//!    lasts while the backup lacks the environment, the host's grant or the master key.
//! 2. **It is held.** The host serves the [`missing`](DiskCopy::missing) variables from the copy, and the others from the
//!    store. A name leaves that set when somebody writes, deletes or releases it. The copy follows those writes, so it
//!    always has what the host serves. A missing name that the copy lacks was deleted after the backup. The copy is also
//!    held while it has [`loans`](DiskCopy::loans).
//! 3. **It is released.** Nothing is served from it, and it stays for some days for `env export --before-restore`.
//!
//! The secrets in the file are encrypted with a fresh key, which is in the same file. So the encryption does not
//! protect them from a reader of the file; its mode 0600 does. The fresh key keeps the environment's own key out of the
//! file, because that key would also decrypt later values.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cfgstore_client::Result;
use cfgstore_client::environment::{Declaration, resolve};
use cfgstore_proto::cfgstore::v1::{Restore, RestoreRecord};

use super::{DiskCopy, FallbackReason, PlainVariable, Purpose};

/// The number of days for which a host keeps a displaced copy after its release.
pub const DISPLACED_RETENTION_DAYS: u64 = 7;
const DAY_MS: u64 = 24 * 3_600_000;
/// The time of removal of a copy that is not released yet.
const NEVER: u64 = u64::MAX;

type PlainVariables = BTreeMap<String, PlainVariable>;

/// What a host knows of an environment in the restored store.
pub struct RestoredEnvironment<'a> {
    /// Its entries, with the keys that the store gives to this host.
    pub stored: &'a DiskCopy,
    /// The result of [`DiskCopy::backup_revision`]. Whatever has a higher revision was written since.
    pub backup_revision: i64,
    /// The store's records of released variables.
    pub released: &'a [RestoreRecord],
}

impl RestoredEnvironment<'_> {
    fn is_released(&self, scope: &str) -> bool {
        let mut records = self.released.iter();
        records.any(|record| record.scope == scope && record.revision > self.backup_revision)
    }

    /// Returns whether somebody has written or deleted a variable since the backup. The empty name is the declaration.
    fn is_written(&self, name: &str) -> bool {
        let key = self.stored.environment.key(name);
        let revision = self.stored.mod_revisions.get(&key);
        revision.is_some_and(|revision| *revision > self.backup_revision) || self.is_released(&key)
    }
}

impl DiskCopy {
    /// Returns the revision of the backup at which the restored store has left the history of this copy. Returns `None`
    /// if the copy is older than that backup, or is from an unrelated store.
    pub fn backup_revision(&self, restore: &Restore, is_container: bool) -> Option<i64> {
        let newest_first = || restore.backups.iter().rev();
        let of_own_store = newest_first().find(|backup| backup.cluster_id == self.cluster_id);
        let of_ancestor = newest_first()
            .find(|backup| backup.cluster_id != 0 && self.ancestors.contains(&backup.cluster_id));

        // A container has a separate folder for each join token, so all copies in it come from one cluster. A backup
        // with the cluster id 0 does not name its store, which is assumed to be any but one that the host has left.
        let is_left_over =
            self.purpose != Purpose::Displaced && self.stands_in == Some(FallbackReason::Environment);
        let assumed = (restore.backups.last())
            .filter(|backup| is_container || (backup.cluster_id == 0 && !is_left_over));

        let backup = of_own_store.or(of_ancestor).or(assumed)?;
        (self.revision >= backup.revision).then_some(backup.revision)
    }

    /// Turns the last copy before a restore into a displaced one, which stands in. A variable that has not been written
    /// since `backup_revision` is not missing.
    pub fn to_displaced(&self, backup_revision: i64) -> Result<DiskCopy> {
        // A copy from a file lacks the revisions of its entries.
        let may_be_newer = |name: &&str| {
            let revision = self.mod_revisions.get(&self.environment.key(name));
            revision.is_none_or(|revision| *revision > backup_revision)
        };
        let mut displaced = DiskCopy {
            purpose: Purpose::Displaced,
            stands_in: Some(FallbackReason::Environment),
            mod_revisions: BTreeMap::new(),
            until_unix_ms: NEVER,
            missing: self.names().filter(may_be_newer).map(str::to_owned).collect(),
            ..self.clone()
        };
        // The host offers the key beside that of an earlier restore, so it needs an id of its own.
        let key_number = self.cluster_id ^ cfgstore_os::now_unix_ms();
        displaced.store_under_new_key(self.decrypt_all()?, key_number)?;
        Ok(displaced)
    }

    /// Returns whether the host serves any variable from this displaced copy.
    pub fn is_held(&self) -> bool {
        self.until_unix_ms == NEVER
    }

    /// Returns whether the host serves all variables from this displaced copy.
    pub fn is_held_whole(&self) -> bool {
        self.is_held() && self.stands_in.is_some()
    }

    /// Returns the held names as [`Declaration::held`] has them.
    pub fn held_names(&self) -> Vec<String> {
        let names = self.missing.iter().filter(|_| !self.is_held_whole());
        names.cloned().collect()
    }

    /// Returns the entries that the host serves in the place of the store's, by their keys. `None` hides a key.
    pub fn held_entries(&self) -> BTreeMap<String, Option<Vec<u8>>> {
        let folder = self.environment.folder();
        let missing = self.missing.iter().map(|name| self.environment.key(name));
        let all = self.entries.keys().filter(|_| self.is_held_whole());
        let with_value = |key: String| {
            let value = self.entries.get(&key).map(|value| value.clone().into_bytes());
            (key, value)
        };
        let mut held = BTreeMap::from_iter(missing.chain(all.cloned()).map(with_value));

        let declaration = self.entries.get(&folder);
        let declaration = declaration.and_then(|value| Declaration::parse(value.as_bytes()));
        let mut declaration = declaration.unwrap_or_else(|| Declaration::new(Vec::new()));
        declaration.held = Some(self.held_names());
        held.insert(folder, Some(declaration.encode()));
        held
    }

    /// Brings a displaced copy in line with the restored store. Returns `false` if the copy is needless, because the
    /// restore has taken nothing from this host.
    pub fn follow(&mut self, store: &RestoredEnvironment<'_>) -> Result<bool> {
        if !self.is_held() {
            self.missing.retain(|name| !store.is_written(name));
            return Ok(true);
        }

        let own = self.decrypt_all()?;
        let mut stored = PlainVariables::new();
        let mut unreadable = BTreeSet::new();
        for name in store.stored.names() {
            if let Ok(Some(variable)) = store.stored.decrypt(name) {
                stored.insert(name.to_owned(), variable);
            } else {
                unreadable.insert(name.to_owned());
            }
        }
        let text_in = |variables: &PlainVariables, name| Some(variables.get(name)?.text.clone());
        let all_names = own.keys().chain(stored.keys()).chain(&unreadable);
        let differing: BTreeSet<String> = all_names
            .filter(|name| text_in(&own, *name) != text_in(&stored, *name) || unreadable.contains(*name))
            .cloned()
            .collect();

        let stood_in = self.stands_in.is_some();
        let folder = self.environment.folder();
        let declaration = store.stored.entries.get(&folder);
        let has_keys = !store.stored.keys.is_empty() || !self.has_secrets();
        if declaration.is_some() && has_keys && unreadable.is_empty() {
            self.stands_in = None;
        }
        // A restore that has asked for the backup's variables says nothing about an environment that the backup lacks.
        let is_from_backup = declaration.is_some() && !store.is_written("");
        let is_chosen = store.is_released(&folder) || (is_from_backup && store.is_released(""));
        if unreadable.is_empty() && is_chosen {
            self.missing = differing;
            self.release();
            return Ok(!stood_in || !self.missing.is_empty());
        }
        let Some(declaration) = declaration else {
            return Ok(true);
        };

        if stood_in {
            let deleted = differing.iter().filter(|name| !own.contains_key(*name));
            self.missing.extend(deleted.cloned());
        }
        self.missing
            .retain(|name| differing.contains(name) && !store.is_written(name));
        if store.is_written("") {
            self.entries.insert(folder, declaration.clone());
        }
        self.take_from_store(own, &stored, &unreadable)?;

        if self.stands_in.is_none() && self.missing.is_empty() && self.loans.is_empty() {
            self.release();
            return Ok(!stood_in);
        }
        Ok(true)
    }

    fn release(&mut self) {
        self.loans.clear();
        self.until_unix_ms = cfgstore_os::now_unix_ms() + DISPLACED_RETENTION_DAYS * DAY_MS;
    }

    /// Gives the store's values to the variables that are not missing. A site fails if any reference does not resolve,
    /// so a variable whose change would break one keeps its value, and becomes missing.
    fn take_from_store(
        &mut self,
        mut own: PlainVariables,
        stored: &PlainVariables,
        unreadable: &BTreeSet<String>,
    ) -> Result<()> {
        let is_due = |name: &&String| {
            own.get(*name) != stored.get(*name)
                && !self.missing.contains(*name)
                && !unreadable.contains(*name)
        };
        let due: BTreeSet<String> = own.keys().chain(stored.keys()).filter(is_due).cloned().collect();

        // Variables that were written together may resolve only together, so all are tried at once, and then each alone.
        let singles = due.iter().map(|name| BTreeSet::from([name.clone()]));
        let mut blocked = due.clone();
        for names in [due.clone()].into_iter().chain(singles) {
            if blocked.is_empty() {
                break;
            }
            let mut trial = own.clone();
            trial.retain(|name, _| !names.contains(name));
            let taken = names.iter().filter_map(|name| stored.get_key_value(name));
            trial.extend(taken.map(|(name, variable)| (name.clone(), variable.clone())));

            let texts = trial.iter().map(|(name, new)| (name.clone(), new.text.clone()));
            if resolve(&self.environment, &texts.collect()).is_ok() {
                blocked.retain(|name| !names.contains(name));
                own = trial;
            }
        }

        for name in due.difference(&blocked) {
            self.set_variable(name, own.remove(name))?;
        }
        self.missing.extend(blocked);
        Ok(())
    }
}
