//! Chooses the backup for `cfgctl backup restore` and `verify` if the user names no file.
//!
//! After the loss of a store, the newest backup is the best. A running store, however, is restored to undo a mistake,
//! which the newest backup may already have.

use std::path::{Path, PathBuf};

use cfgstore_backup::{Backup, Overview, VARIABLES, list};
use cfgstore_client::cause;
use cfgstore_client::host::HostPaths;
use cfgstore_link_fallback::SavedFolder;

use crate::failure::Failure;
use crate::stderr;
use crate::steps::local::failed;

/// Returns the newest backup in the directory, whichever store it is of.
pub fn newest(present: &Overview) -> Result<PathBuf, Failure> {
    let dir = &present.backup_dir;
    // `all[0]` is the newest backup with a plausible date. The list puts backups from the future last, so only those
    // can have a later time than `all[0]`.
    let all = list(dir).map_err(failed(dir))?;
    if let Some(Backup { file, .. }) = all.iter().find(|backup| backup.time_ms > all[0].time_ms) {
        stderr::say(&format!(
            "warning: {file:?} is skipped, because it is dated in the future"
        ));
    }
    let Some(Backup { file: own, .. }) = all.into_iter().next() else {
        return Err(Failure::invalid(
            cause!("{} has no backups", dir.display()).hint("name a file"),
        ));
    };

    // `orphan` is the newest backup of a store whose data is lost. The empty store that has started in its place soon
    // has a newer backup, which lacks the lost keys. Only the user can choose between the two.
    if let Some(earlier) = &present.orphan
        && *earlier != own
    {
        return Err(Failure::invalid(format!(
            "name the backup to restore: {earlier:?} is from before this store started empty, and {own:?} from after"
        )));
    }
    Ok(own)
}

/// Returns the backup that replaces the whole store.
pub fn for_whole_store(present: &Overview) -> Result<PathBuf, Failure> {
    let newest = newest(present)?;
    let of_this_store = for_running_store(&present.backup_dir, present.cluster_id)?;

    // A store that is lost, down or without a majority needs the newest backup. A store that is down has the cluster id
    // 0, so no backup counts as its own.
    let is_newest_own = of_this_store.iter().any(|backup| backup.file == newest);
    if present.orphan.is_some() || present.is_cut_off || !is_newest_own {
        return Ok(newest);
    }

    // Otherwise prefer a backup that is less likely to have the mistake, unless it would take a site down.
    let preferred = &of_this_store[0].file;
    if *preferred != newest && lacks_a_site(preferred, &present.data_dir) {
        return Ok(newest);
    }
    warn_of_skipped(&of_this_store, preferred);
    Ok(preferred.clone())
}

/// Returns whether the backup lacks an environment that a site of this host uses, so that restoring it would take that
/// site down. An unreadable backup gives `false`.
fn lacks_a_site(backup: &Path, data_dir: &Path) -> bool {
    let linked = SavedFolder::all_environments(&HostPaths::new(data_dir));
    if linked.is_empty() {
        return false;
    }
    let skip_hash_check = false;
    let Ok((_, snapshot)) = cfgstore_backup::open(backup, skip_hash_check) else {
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
/// Such a store is restored to undo a mistake. If the mistake has changed a variable, an automatic backup of the kind
/// [`VARIABLES`] has captured it within seconds, so that kind comes last.
pub fn for_running_store(dir: &Path, cluster_id: u64) -> Result<Vec<Backup>, Failure> {
    let mut own = list(dir).map_err(failed(dir))?;
    // The directory also has the backups of clusters to which this machine once belonged.
    own.retain(|backup| backup.store == format!("{cluster_id:x}"));
    let now_ms = cfgstore_os::now_unix_ms() as i64;
    own.sort_by_key(|backup| (backup.time_ms > now_ms, backup.kind == VARIABLES));
    Ok(own)
}

/// Warns if a backup that followed a change of variables is newer than the chosen one.
pub fn warn_of_skipped(own: &[Backup], chosen: &Path) {
    if let Some(chosen) = own
        .iter()
        .find(|backup| backup.file == chosen && backup.kind != VARIABLES)
        && let Some(newer) = own
            .iter()
            .find(|backup| backup.kind == VARIABLES && backup.time_ms > chosen.time_ms)
    {
        stderr::say(&format!(
            "warning: a newer backup followed a change of variables, and is skipped because it may have your mistake; to restore it, name {:?}",
            newer.file
        ));
    }
}
