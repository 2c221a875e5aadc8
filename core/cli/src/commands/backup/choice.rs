//! Which backup a command takes if no file is named.

use std::path::{Path, PathBuf};

use cfgstore_backup::{Backup, Overview, VARIABLES, list};
use cfgstore_client::cause;
use cfgstore_client::host::HostPaths;
use cfgstore_link_fallback::Folder;

use crate::failure::Failure;
use crate::stderr;
use crate::steps::local::failed;

pub fn newest(present: &Overview) -> Result<PathBuf, Failure> {
    let dir = &present.backup_dir;
    let all = list(dir).map_err(failed(dir))?;
    if let Some(Backup { file, .. }) = all.iter().find(|it| it.time_ms > all[0].time_ms) {
        stderr::say(&format!(
            "warning: {file:?} is skipped, because it is dated in the future"
        ));
    }
    let file = all.into_iter().next().map(|it| it.file);
    if let (Some(earlier), Some(own)) = (&present.orphan, &file)
        && earlier != own
    {
        return Err(Failure::invalid(format!(
            "name the backup to restore: {earlier:?} is from before this store started empty, and {own:?} from after"
        )));
    }
    file.ok_or_else(|| Failure::invalid(cause!("{} has no backups", dir.display()).hint("name a file")))
}

/// Returns the backup that replaces the whole store. One that is lost, down or without a majority needs the newest.
pub fn for_whole_store(present: &Overview) -> Result<PathBuf, Failure> {
    let newest = newest(present)?;
    let own = for_running_store(&present.backup_dir, present.cluster_id)?;
    if present.orphan.is_some() || present.is_cut_off || own.iter().all(|it| it.file != newest) {
        return Ok(newest);
    }
    if own[0].file != newest && lacks_a_site(&own[0].file, &present.data_dir) {
        return Ok(newest);
    }
    name_skipped(&own, &own[0].file);
    Ok(own[0].file.clone())
}

/// A backup from before a site of this host was moved would take that site down.
fn lacks_a_site(backup: &Path, data_dir: &Path) -> bool {
    let linked = Folder::all_environments(&HostPaths::new(data_dir));
    let lacks_one = || {
        let loaded = cfgstore_backup::open(backup, false).ok()?.1.load().ok()?;
        Some(linked.iter().any(|it| !loaded.store.state().has_environment(it)))
    };
    !linked.is_empty() && lacks_one() == Some(true)
}

/// Returns the backups of a running store, in the order in which to try them.
///
/// Such a store is restored to undo a mistake. If that has changed a variable, a backup with the mistake has followed
/// within seconds, so that kind comes last.
pub fn for_running_store(dir: &Path, cluster_id: u64) -> Result<Vec<Backup>, Failure> {
    let mut own = list(dir).map_err(failed(dir))?;
    // The directory also has the backups of clusters to which this machine once belonged.
    own.retain(|it| it.store == format!("{cluster_id:x}"));
    let now_ms = cfgstore_os::now_unix_ms() as i64;
    own.sort_by_key(|it| (it.time_ms > now_ms, it.kind == VARIABLES));
    Ok(own)
}

/// Warns if a backup of variables is newer than the chosen one.
pub fn name_skipped(own: &[Backup], chosen: &Path) {
    if let Some(chosen) = own.iter().find(|it| it.file == chosen && it.kind != VARIABLES)
        && let Some(newer) = own
            .iter()
            .find(|it| it.kind == VARIABLES && it.time_ms > chosen.time_ms)
    {
        stderr::say(&format!(
            "warning: a newer backup followed a change of variables, and is skipped because it may have your mistake; to restore it, name {:?}",
            newer.file
        ));
    }
}
