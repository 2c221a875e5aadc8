//! Replaces the store and the identity in the data directory, in steps that survive a crash.
//!
//! The new files are prepared in a folder below `staged/`. Renaming it to `ready` commits the switch. The next start
//! moves the old files to `set-aside/NUMBER/`, renames the folder to `moving`, and moves its files up.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, Result};

use super::LOG;

/// The rules, flags, log, mirror and services belong to the host, and stay.
const OF_THE_STORE: [&str; 14] = [
    "checkpoint",
    "cluster",
    "deadlines",
    "hosts",
    "identity",
    "last.keys",
    "last.members",
    "last.rights",
    "last.snap",
    cfgstore_client::seal::master::FOLDER,
    "progress",
    "scrubbed",
    "snapshot",
    "wal",
];
const REPAIR_PREFIX: &str = "repair-";

/// Returns the folder of a join, which keeps the key of an interrupted attempt.
pub(super) fn stage_join(data_dir: &Path) -> PathBuf {
    data_dir.join("staged/join")
}

/// Returns an empty folder.
pub(super) fn stage_empty(data_dir: &Path) -> Result<PathBuf> {
    let staged = data_dir.join("staged/new");
    if staged.exists() {
        fs::remove_dir_all(&staged).map_err(failed(&staged))?;
    }
    cfgstore_os::create_dirs(&staged, 0o700).map_err(failed(&staged))?;
    Ok(staged)
}

/// Makes a staged folder the content of the data directory at the next start.
pub(super) fn commit(staged: &Path) -> Result<()> {
    rename(staged, &staged.with_file_name("ready"))
}

/// Like [`commit`], but the store stays.
pub(super) fn commit_addition(staged: &Path) -> Result<()> {
    rename(staged, &staged.with_file_name("moving"))
}

pub(super) fn is_pending(data_dir: &Path) -> bool {
    ["staged/ready", "staged/moving"]
        .iter()
        .any(|name| data_dir.join(name).exists())
}

/// The directory must be locked, and no server may run.
pub(super) fn finish(data_dir: &Path) -> Result<()> {
    let [ready, old, moving] = ["ready", "old", "moving"].map(|name| data_dir.join("staged").join(name));
    if ready.exists() {
        move_files(data_dir, &old, |name| {
            OF_THE_STORE.contains(&name) || name.starts_with(REPAIR_PREFIX)
        })?;
        rename(&ready, &moving)?;
    }
    if old.exists() {
        let mut names = (1..u32::MAX).map(|number| data_dir.join(format!("set-aside/{number}")));
        let aside = names.find(|name| !name.exists()).unwrap_or_default();
        rename(&old, &aside)?;
        tracing::info!(target: LOG, directory = %aside.display(), "set the previous store aside; delete it when you no longer need it");
    }
    move_files(&moving, data_dir, |_| true)?;
    fs::remove_dir(&moving).map_err(failed(&moving))
}

/// Versions without join tokens would start a private store on an application host. An empty file in the place of the
/// log stops them. It goes once the host has left its cluster.
pub(super) fn guard_against_older_versions(data_dir: &Path, is_application_host: bool) {
    let wal = data_dir.join("wal");
    // A full disk must not stop the agent, and removing a file never removes a log.
    let _ = match is_application_host {
        true => File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(wal)
            .map(drop),
        false if wal.is_file() => fs::remove_file(wal),
        false => Ok(()),
    };
}

fn move_files(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
    let entries: Vec<_> = from
        .read_dir()
        .and_then(Iterator::collect)
        .map_err(failed(from))?;
    let mut names = entries
        .iter()
        .map(fs::DirEntry::file_name)
        .filter(|name| is_wanted(&name.to_string_lossy()));
    names.try_for_each(|name| rename(&from.join(&name), &to.join(&name)))
}

fn rename(from: &Path, to: &Path) -> Result<()> {
    let parents = [to, from].map(|path| path.with_file_name(""));
    cfgstore_os::create_dirs(&parents[0], 0o700)
        .and_then(|()| fs::rename(from, to))
        .and_then(|()| {
            parents
                .iter()
                .try_for_each(|parent| File::open(parent)?.sync_all())
        })
        .map_err(failed(to))
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| {
        Error::new(
            ErrorKind::Internal,
            format!("cannot write {}: {error}", path.display()),
        )
    }
}
