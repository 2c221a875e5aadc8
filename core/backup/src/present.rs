//! Finds what this machine knows of the time after a backup, and merges that into the backup.
//!
//! The present store is read from its data directory, whether or not its server runs. If that store is lost, may be
//! outdated, or has itself come from a restore, then earlier data directories and newer backups may know more.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_client::seal::master::MasterKeys;
use cfgstore_client::{Result, cause};
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_join::{Address, IdentityFolder, Keychain};
use cfgstore_os::data_dir::SET_ASIDE;
use cfgstore_replica::{OpenError, StoredMember, read_stored};
use cfgstore_store::{Ancestor, State};

use crate::merge::{self, Kept, KeptChange, Later};
use crate::restore::invalid_argument;
use crate::substitute::sealing_revision;
use crate::wording::RestoreError;
use crate::{Backup, Manifest, StoreOverview, list_backups, parse_backup_path};

/// The most stores that are read from `set-aside/`, and from each folder of backups.
const MAX_STORES: usize = 8;
/// A smaller number at the end of a folder's name is no time, and may number the stores of a machine.
const MIN_UNIX_SECS: u64 = 1_000_000_000;
/// A running member may replace a file while it is read.
const READ_ATTEMPTS: usize = 5;

/// How a store relates to the one in the backup.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kinship {
    /// It has had all that the backup has.
    Descendant,
    /// It is newer, but was restored from a backup that may lack some of this one.
    Sibling,
    /// It has the same origin, and is older.
    Earlier,
    Unrelated,
}

/// Where a store comes from, and how far it has come.
#[derive(Clone, Copy)]
struct Origin<'a> {
    cluster_id: u64,
    ancestors: &'a [Ancestor],
    position: Position,
}

/// A change of users or roles has no revision, so it has a counter of its own. A restore raises both.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    revision: i64,
    auth_revision: u64,
}

impl Origin<'_> {
    fn of(cluster_id: u64, state: &State) -> Origin<'_> {
        Origin {
            cluster_id,
            ancestors: state.ancestors(),
            position: Position {
                revision: state.revision(),
                auth_revision: state.auth().revision(),
            },
        }
    }

    /// Returns the ids of the store and of its ancestors. A snapshot of etcd has none.
    fn ids(&self) -> BTreeSet<u64> {
        let ids = self.ancestors.iter().map(|ancestor| ancestor.cluster_id);
        ids.chain([self.cluster_id]).filter(|id| *id != 0).collect()
    }

    fn kinship_to(&self, backup: Origin<'_>) -> Kinship {
        if self.ids().is_disjoint(&backup.ids()) {
            return Kinship::Unrelated;
        }
        if self.position < backup.position {
            return Kinship::Earlier;
        }
        // Two backups at the same revision can have different users.
        let has_passed_backup = |ancestor: &Ancestor| {
            ancestor.cluster_id == backup.cluster_id && ancestor.revision > backup.position.revision
        };
        if self.cluster_id == backup.cluster_id || self.ancestors.iter().any(has_passed_backup) {
            Kinship::Descendant
        } else {
            Kinship::Sibling
        }
    }
}

/// A store from a data directory or from a backup.
struct FoundStore {
    source: PathBuf,
    cluster_id: u64,
    state: State,
    kinship: Kinship,
    /// See [`StoredMember::as_restored`].
    as_restored: Option<State>,
    keychain: Option<Keychain>,
    /// The members that a backup names.
    members: Vec<(String, Address)>,
    /// Whether no later write exists anywhere.
    is_current: bool,
}

impl FoundStore {
    fn position(&self) -> Position {
        Origin::of(self.cluster_id, &self.state).position
    }

    fn of_member(dir: &Path, member: StoredMember, backup: Origin<'_>) -> FoundStore {
        FoundStore {
            source: dir.to_owned(),
            kinship: Origin::of(member.cluster_id, &member.state).kinship_to(backup),
            cluster_id: member.cluster_id,
            state: member.state,
            as_restored: member.as_restored,
            keychain: IdentityFolder::of_host(dir).keychain().ok(),
            members: Vec::new(),
            is_current: false,
        }
    }

    /// Also returns whether the file is sealed.
    fn of_backup(
        file: &Path,
        backup: Origin<'_>,
        masters: &MasterKeys,
    ) -> std::result::Result<(FoundStore, bool), crate::OpenError> {
        let skip_hash_check = false;
        let (manifest, snapshot) = crate::open(file, skip_hash_check, masters)?;
        let loaded = snapshot.load()?;
        let state = loaded.store.state();
        let store = FoundStore {
            source: file.to_owned(),
            cluster_id: loaded.source.cluster_id,
            kinship: Origin::of(loaded.source.cluster_id, &state).kinship_to(backup),
            state,
            as_restored: None,
            keychain: manifest.keychain,
            members: manifest.members,
            is_current: false,
        };
        Ok((store, manifest.is_sealed))
    }
}

/// The backup that is being restored.
struct ChosenBackup<'a> {
    file: &'a Path,
    origin: Origin<'a>,
    /// The earliest time at which it can have been taken, in Unix milliseconds.
    time_ms: i64,
    /// Whether its store seals, so that anybody could have written an unsealed later backup to alter the result.
    needs_seal: bool,
}

/// A store or a backup that may know more, but cannot be read.
pub struct Unreadable {
    /// Its folder or file.
    pub path: PathBuf,
    /// The error.
    pub reason: String,
}

/// What this machine knows of the time after a backup.
#[derive(Default)]
pub struct Present {
    /// The stores to merge, the oldest first. Only the last can be unrelated.
    stores: Vec<FoundStore>,
    /// The revision at which the store in the data directory was read, or 0.
    pub own_revision: i64,
    /// What could not be consulted.
    pub unreadable: Vec<Unreadable>,
}

impl Present {
    /// Searches the directories of `host`, and the folder of `file`, from which `backup` was loaded. `own_store` is
    /// the store of `host`, if it has been read since that overview was made.
    ///
    /// Fails if a newer backup needs another key or a later release. One that is damaged is only noted.
    pub fn find(
        backup: &Loaded,
        file: &Path,
        host: &StoreOverview,
        own_store: Option<StoredMember>,
        masters: &MasterKeys,
    ) -> Result<Present> {
        let backup_state = backup.store.state();
        let origin = Origin::of(backup.source.cluster_id, &backup_state);
        let mut present = Present::default();
        let own = present.read_own_store(host, own_store, origin)?;
        let knows_all = own
            .as_ref()
            .is_some_and(|own| own.is_current && own.kinship == Kinship::Descendant);
        if !knows_all {
            let moved = moved_data_dirs(&host.data_dir);
            present.read_earlier_stores(&set_aside_dirs(&host.data_dir), origin);
            present.read_earlier_stores(&moved, origin);

            let mut masters = masters.clone();
            for dir in &moved {
                masters.extend(MasterKeys::load(dir));
            }
            let chosen = ChosenBackup {
                file,
                origin,
                time_ms: parse_backup_path(file.to_owned())
                    .map_or(backup_state.time().unix_ms, |named| named.time_ms),
                needs_seal: sealing_revision(&backup_state).is_some(),
            };
            let own_folder = std::path::absolute(file).unwrap_or_default().with_file_name("");
            for folder in BTreeSet::from([&host.backup_dir, &own_folder]) {
                present.read_backups(folder, &chosen, &masters)?;
            }
        }

        // The sites of an unrelated store run on its variables too.
        let mut unrelated = None;
        match own {
            Some(own) if own.kinship != Kinship::Unrelated => present.stores.push(own),
            Some(own) if own.state.environments().next().is_some() => unrelated = Some(own),
            _ => {}
        }
        present.drop_outdated();
        present.stores.extend(unrelated);
        Ok(present)
    }

    fn read_own_store(
        &mut self,
        host: &StoreOverview,
        known: Option<StoredMember>,
        backup: Origin<'_>,
    ) -> Result<Option<FoundStore>> {
        let is_running = host.cluster_id != 0;
        let read = match known {
            Some(member) => Ok(Some(member)),
            None => read_own_member(host),
        };
        if is_running && let Err(error) = &read {
            let message = cause!("cannot read the running store: {error}");
            return Err(invalid_argument(
                message.hint("repeat the command; if it fails again, stop the server first"),
            ));
        }

        let Some(member) = self.unless_unreadable(&host.data_dir, read) else {
            return Ok(None);
        };
        self.own_revision = member.state.revision();
        Ok(Some(FoundStore {
            is_current: !member.has_other_voters || (is_running && !host.is_cut_off),
            ..FoundStore::of_member(&host.data_dir, member, backup)
        }))
    }

    fn unless_unreadable(
        &mut self,
        dir: &Path,
        read: std::result::Result<Option<StoredMember>, OpenError>,
    ) -> Option<StoredMember> {
        read.unwrap_or_else(|error| {
            self.unreadable.push(Unreadable {
                path: dir.to_owned(),
                reason: error.to_string(),
            });
            None
        })
    }

    /// Reads the stores in `dirs`, which begins with the last one, until one descends from the backup.
    fn read_earlier_stores(&mut self, dirs: &[PathBuf], backup: Origin<'_>) {
        for dir in dirs.iter().take(MAX_STORES) {
            let Some(member) = self.unless_unreadable(dir, read_stored(dir)) else {
                continue;
            };
            let store = FoundStore::of_member(dir, member, backup);
            let is_enough = store.kinship == Kinship::Descendant;
            self.stores.push(store);
            if is_enough {
                return;
            }
        }
    }

    /// Reads the newest usable backup of each store in a folder, except for the ancestors of the `chosen` one.
    fn read_backups(&mut self, folder: &Path, chosen: &ChosenBackup<'_>, masters: &MasterKeys) -> Result<()> {
        let ancestors = chosen.origin.ancestors.iter();
        let mut seen = BTreeSet::from_iter(ancestors.map(|ancestor| format!("{:x}", ancestor.cluster_id)));
        let backups = list_backups(folder).unwrap_or_default();
        let newest_of_each = backups.iter().filter(|backup| seen.insert(backup.store.clone()));
        for newest in newest_of_each.take(MAX_STORES) {
            let of_store = backups.iter().filter(|other| other.store == newest.store);
            let later = of_store.take_while(|other| other.file.file_name() != chosen.file.file_name());
            self.read_first_usable(later, chosen, masters)?;
        }
        Ok(())
    }

    /// Reads the first usable one of a store's backups, and notes those before it.
    fn read_first_usable<'a>(
        &mut self,
        backups: impl Iterator<Item = &'a Backup>,
        chosen: &ChosenBackup<'_>,
        masters: &MasterKeys,
    ) -> Result<()> {
        let mut skipped = Vec::new();
        let mut is_related = false;
        for other in backups {
            is_related |= other.store == format!("{:x}", chosen.origin.cluster_id);
            let may_be_newer = other.time_ms >= chosen.time_ms;
            let path = other.file.clone();
            let reason = match FoundStore::of_backup(&path, chosen.origin, masters) {
                Ok((store, _)) if matches!(store.kinship, Kinship::Earlier | Kinship::Unrelated) => break,
                // A notification rule changes no position, so an older backup may merely lack one.
                Ok((store, _)) if !may_be_newer && store.position() == chosen.origin.position => break,
                Ok((store, is_sealed)) => {
                    is_related = true;
                    if is_sealed || !chosen.needs_seal {
                        self.stores.push(store);
                        break;
                    }
                    "it is not sealed, so nothing proves that it is genuine".to_owned()
                }
                Err(_) if !may_be_newer => break,
                // The backups of another store need another key.
                Err(crate::OpenError::NeedsKey { .. }) if !is_related => break,
                Err(crate::OpenError::NeedsKey { .. }) => {
                    return Err(RestoreError::NewerNeedsKey(&path).into());
                }
                Err(crate::OpenError::UnknownVersion { .. }) if is_related => {
                    return Err(RestoreError::NewerNeedsRelease(&path).into());
                }
                Err(error) => error.to_string(),
            };
            skipped.push(Unreadable { path, reason });
        }
        if is_related {
            self.unreadable.append(&mut skipped);
        }
        Ok(())
    }

    /// Keeps the newest descendant, and the newest state of each sibling that has followed it.
    fn drop_outdated(&mut self) {
        // Of two equal states, that of a data directory knows more.
        self.stores
            .sort_by_key(|store| (store.position(), store.is_current, store.as_restored.is_some()));
        let mut seen = BTreeSet::new();
        let mut newest_first = Vec::new();
        while let Some(store) = self.stores.pop() {
            let kinship = store.kinship;
            if matches!(kinship, Kinship::Descendant | Kinship::Sibling) && seen.insert(store.cluster_id) {
                newest_first.push(store);
            }
            if kinship == Kinship::Descendant {
                break;
            }
        }
        self.stores = newest_first.into_iter().rev().collect();
    }

    fn newest_related(&self) -> Option<&FoundStore> {
        let mut stores = self.stores.iter();
        stores.rfind(|store| store.kinship != Kinship::Unrelated)
    }

    /// Returns the folder or the backup with the newest known state of the backup's store.
    pub fn source(&self) -> Option<&Path> {
        self.newest_related().map(|store| store.source.as_path())
    }

    /// Returns whether that state is the last one, so that it has all changes since the backup.
    pub fn is_complete(&self) -> bool {
        self.newest_related().is_some_and(|store| store.is_current)
    }

    /// Returns the highest revision that clients are known to have seen.
    pub fn highest_revision(&self) -> i64 {
        let revisions = self.stores.iter().map(|store| store.state.revision());
        revisions.fold(self.own_revision, i64::max)
    }

    /// Names the variables that differ between the backup and the newest store.
    pub fn differing_variables(&self, backup: &State, masters: &MasterKeys) -> Vec<String> {
        match self.stores.last() {
            Some(newest) => merge::differences(backup, &newest.state, masters),
            None => Vec::new(),
        }
    }

    /// Gives the backup's manifest the CA and the members of the newest store. The backup of a single host becomes that
    /// of a cluster only while this machine, with `data_dir`, belongs to that cluster.
    pub fn update_manifest(&self, manifest: &mut Manifest, data_dir: &Path) {
        let Some(newest) = self.newest_related() else {
            return;
        };
        if newest.keychain.is_some() && (manifest.keychain.is_some() || newest.source == data_dir) {
            let descends = |keychain: &Keychain| {
                let old = manifest.keychain.as_ref();
                let old_ca = old.and_then(|old| old.authorities.certificates().next());
                old_ca.is_none_or(|old_ca| keychain.authorities.certificates().any(|ca| ca == old_ca))
            };
            // A sibling may lack a rotation that the backup has.
            let is_newer =
                newest.kinship == Kinship::Descendant || newest.keychain.as_ref().is_some_and(descends);
            let authorities =
                |keychain: &Option<Keychain>| keychain.as_ref().map(|found| found.authorities.clone());
            let has_key = manifest.keychain.as_ref().is_some_and(Keychain::has_newest_key);
            if is_newer && !(has_key && authorities(&manifest.keychain) == authorities(&newest.keychain)) {
                manifest.keychain.clone_from(&newest.keychain);
            }
            manifest.members.retain(|member| !newest.members.contains(member));
            manifest.members.splice(..0, newest.members.iter().cloned());
        }
    }

    /// Returns the deletions, revocations and rotations that a restore would undo if it merged nothing.
    pub fn withdrawals(&self, backup: &Loaded, masters: &MasterKeys) -> Kept {
        let (keeps_variables, is_cluster) = (false, false);
        let mut kept = self.merge_into(&mut backup.clone(), keeps_variables, is_cluster, masters);
        kept.0
            .retain(|change, _| !matches!(change, KeptChange::JoinedMachines | KeptChange::Variables));
        kept
    }

    /// Merges the stores into the backup. `is_cluster` says whether the result belongs to a cluster with join tokens.
    pub fn merge_into(
        &self,
        backup: &mut Loaded,
        keeps_variables: bool,
        is_cluster: bool,
        masters: &MasterKeys,
    ) -> Kept {
        let original = backup.store.state();
        let now_unix_ms = cfgstore_os::now_unix_ms() as i64;
        let mut kept = Kept::default();
        for (index, store) in self.stores.iter().enumerate() {
            let merged_so_far = backup.store.state();
            let base = match store.kinship {
                // Without its first state, all that a sibling lacks counts as withdrawn, which is the safe side.
                Kinship::Sibling => Some(store.as_restored.as_ref().unwrap_or(&merged_so_far)),
                Kinship::Descendant => Some(&merged_so_far),
                Kinship::Earlier | Kinship::Unrelated => None,
            };
            let later = Later {
                base,
                present: &store.state,
                is_newest: index + 1 == self.stores.len(),
                keeps_variables,
                is_cluster,
                masters,
            };
            merge::merge(&mut backup.store, &later, now_unix_ms, &mut kept);
        }

        // A host gives up its own value of a variable that is written after the backup's revision. If a host may have a
        // newer value than the one that was kept, the merge must therefore count as a part of the backup.
        let may_be_outdated = self.stores.last().is_some_and(|newest| !newest.is_current);
        if may_be_outdated && kept.0.contains_key(&KeptChange::Variables) {
            backup.source.revision = backup.store.revision();
        }
        if let Some(newest) = self.newest_related() {
            merge::record_revocations(&mut backup.store, &original, &newest.state, now_unix_ms);
        }
        kept
    }
}

/// Reads the store in the data directory of `host`.
pub(crate) fn read_own_member(host: &StoreOverview) -> std::result::Result<Option<StoredMember>, OpenError> {
    let is_running = host.cluster_id != 0;
    let mut read = read_stored(&host.data_dir);
    for _ in 1..READ_ATTEMPTS {
        if is_running && read.is_err() {
            read = read_stored(&host.data_dir);
        }
    }
    read
}

/// Returns the folders in `set-aside/`, the last one first.
fn set_aside_dirs(data_dir: &Path) -> Vec<PathBuf> {
    let entries = data_dir
        .join(SET_ASIDE)
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let mut dirs = Vec::from_iter(entries.map(|entry| entry.path()));
    // The number of a deleted folder is used again, so the time says more.
    dirs.sort_by_cached_key(|dir| dir.metadata().and_then(|metadata| metadata.modified()).ok());
    dirs.reverse();
    dirs
}

/// Returns the folders named `DATA_DIR.SECONDS`, the last one first. The manual's steps move a data directory there.
fn moved_data_dirs(data_dir: &Path) -> Vec<PathBuf> {
    let data_dir = std::path::absolute(data_dir).unwrap_or_default();
    let entries = data_dir
        .with_file_name("")
        .read_dir()
        .into_iter()
        .flatten()
        .flatten();
    let is_moved = |dir: &PathBuf| {
        let seconds = dir
            .extension()
            .and_then(|suffix| suffix.to_str()?.parse::<u64>().ok());
        dir.file_stem() == data_dir.file_name()
            && seconds.is_some_and(|seconds| seconds >= MIN_UNIX_SECS)
            && cfgstore_client::trust::check(dir).is_ok()
    };
    let mut dirs = Vec::from_iter(entries.map(|entry| entry.path()).filter(is_moved));
    dirs.sort();
    dirs.reverse();
    dirs
}

/// Names the keys that the store which was last set aside has changed after `revision`, except those that expire.
pub fn keys_changed_after(data_dir: &Path, revision: i64) -> BTreeSet<String> {
    let Some(Ok(Some(old))) = set_aside_dirs(data_dir).first().map(|dir| read_stored(dir)) else {
        return BTreeSet::new();
    };
    let changes = old.state.logged_changes_after((revision, u32::MAX));
    let records = changes.map(|change| &change.record);
    records
        .filter(|record| record.lease() == 0 && !cfgstore_common::namespace::is_reserved(record.key()))
        .map(|record| record.key().escape_ascii().to_string())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::Kinship::*;
    use super::*;

    fn origin(cluster_id: u64, ancestors: &[Ancestor], revision: i64, auth_revision: u64) -> Origin<'_> {
        let position = Position {
            revision,
            auth_revision,
        };
        Origin {
            cluster_id,
            ancestors,
            position,
        }
    }

    #[test]
    fn a_store_is_related_by_its_ids_and_newer_by_its_revisions() {
        let restored_from = |cluster_id, revision| Ancestor {
            cluster_id,
            revision,
            backup: 0,
        };
        let first = restored_from(1, 10);
        let backup_ancestors = [first];
        let backup = origin(2, &backup_ancestors, 100, 5);
        for (id, ancestors, revision, auth_revision, expected) in [
            (2, vec![first], 101, 5, Descendant),
            (2, vec![first], 100, 6, Descendant),
            (2, vec![first], 100, 4, Earlier),
            (2, vec![first], 99, 5, Earlier),
            (1, vec![], 20, 9, Earlier),
            (3, vec![first, restored_from(2, 101)], 900, 5, Descendant),
            (3, vec![first, restored_from(2, 100)], 900, 5, Sibling),
            (3, vec![first, restored_from(2, 50)], 900, 1, Sibling),
            (3, vec![first], 900, 1, Sibling),
            (4, vec![], 900, 9, Unrelated),
        ] {
            let found = origin(id, &ancestors, revision, auth_revision).kinship_to(backup);
            assert_eq!(found, expected, "{id} at {revision}");
        }

        let of_etcd = [restored_from(0, 10)];
        assert_eq!(
            origin(3, &of_etcd, 20, 1).kinship_to(origin(0, &[], 10, 1)),
            Unrelated
        );
    }
}
