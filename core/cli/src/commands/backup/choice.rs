//! Chooses the backup for `cfgctl backup restore` and `verify` if the user names no file.
//!
//! After the loss of a store, the newest backup is the best. A running store, however, is restored to undo a mistake,
//! which the newest backup may already have.

use std::path::{Path, PathBuf};

use cfgstore_backup::{Backup, Keys, StoreOverview, list_backups};
use cfgstore_client::cause;
use cfgstore_client::host::HostPaths;
use cfgstore_link_values::disk::SavedFolder;

use crate::failure::Failure;
use crate::stderr;
use crate::steps::local::path_failure;

/// Returns the newest backup in the directory, whichever store it is of.
pub fn find_newest_backup(current_store: &StoreOverview) -> Result<PathBuf, Failure> {
    let dir = &current_store.backup_dir;
    // `backups[0]` is the newest backup with a plausible date. The list puts backups from the future last, so only
    // those can have a later time than `backups[0]`.
    let backups = list_backups(dir).map_err(path_failure(dir))?;
    if let Some(Backup { file, .. }) = backups.iter().find(|backup| backup.time_ms > backups[0].time_ms) {
        stderr::say(&format!(
            "warning: {file:?} is skipped, because it is dated in the future"
        ));
    }
    let Some(Backup { file: newest, .. }) = backups.into_iter().next() else {
        return Err(Failure::invalid(
            cause!("{} has no backups", dir.display()).hint("name a file"),
        ));
    };

    // `orphan` is the newest backup of a store whose data is lost. The empty store that has started in its place soon
    // has a newer backup, which lacks the lost keys. Only the user can choose between the two.
    if let Some(orphan) = &current_store.orphan
        && *orphan != newest
    {
        return Err(Failure::invalid(format!(
            "name the backup to restore: {orphan:?} is from before this store started empty, and {newest:?} from after"
        )));
    }
    Ok(newest)
}

/// Returns the backup that replaces the whole store.
pub fn choose_for_full_restore(current_store: &StoreOverview) -> Result<PathBuf, Failure> {
    let newest = find_newest_backup(current_store)?;
    let store_backups = list_for_running_store(&current_store.backup_dir, current_store.cluster_id)?;

    // A store that is lost, down or without a majority needs the newest backup. A store that is down has the cluster id
    // 0, so no backup counts as its own.
    let newest_is_of_this_store = store_backups.iter().any(|backup| backup.file == newest);
    if current_store.orphan.is_some() || current_store.is_cut_off || !newest_is_of_this_store {
        return Ok(newest);
    }

    // Otherwise prefer a backup that is less likely to have the mistake, unless it would take a site down.
    let preferred = &store_backups[0].file;
    if *preferred != newest && lacks_linked_environment(preferred, &current_store.data_dir) {
        return Ok(newest);
    }
    warn_if_newer_backup_skipped(&store_backups, preferred);
    Ok(preferred.clone())
}

/// Returns whether the backup lacks an environment that a site of this host uses, so that restoring it would take that
/// site down. An unreadable backup gives `false`.
fn lacks_linked_environment(backup: &Path, data_dir: &Path) -> bool {
    let linked = SavedFolder::all_environments(&HostPaths::new(data_dir));
    if linked.is_empty() {
        return false;
    }
    let skip_hash_check = false;
    let mut keys = Keys::default();
    keys.load_local(data_dir);
    let Ok((_, snapshot)) = cfgstore_backup::open(backup, skip_hash_check, &keys.local) else {
        return false;
    };
    let Ok(loaded) = snapshot.load() else {
        return false;
    };

    linked
        .iter()
        .any(|name| !loaded.store.state().has_environment(name))
}

/// Returns the backups of a running store, in the order in which to try them.
///
/// Such a store is restored to undo a mistake. A backup that has followed a change of variables or access may have
/// captured it within seconds, so those come last.
pub fn list_for_running_store(dir: &Path, cluster_id: u64) -> Result<Vec<Backup>, Failure> {
    let mut backups = list_backups(dir).map_err(path_failure(dir))?;
    // The directory also has the backups of clusters to which this machine once belonged.
    backups.retain(|backup| backup.store == format!("{cluster_id:x}"));
    let now_ms = cfgstore_os::now_unix_ms() as i64;
    backups.sort_by_key(|backup| (backup.time_ms > now_ms, backup.follows_change()));
    Ok(backups)
}

/// Warns if a backup that followed a change of variables or access is newer than the chosen one.
pub fn warn_if_newer_backup_skipped(backups: &[Backup], chosen: &Path) {
    if let Some(chosen) = backups
        .iter()
        .find(|backup| backup.file == chosen && !backup.follows_change())
        && let Some(newer) = backups
            .iter()
            .find(|backup| backup.follows_change() && backup.time_ms > chosen.time_ms)
    {
        stderr::say(&format!(
            "warning: a newer backup followed a change of variables or access, and is skipped because it may have your mistake; to restore it, name {:?}",
            newer.file
        ));
    }
}
