//! Replaces files of a server's data directory in steps that survive a crash, as for a restore or a join.
//!
//! A *switch* has three steps: [`create_staging_dir`] creates a folder for the new files, [`commit_staged`] renames
//! that folder, and [`complete_switch`] moves the files into the data directory while no server runs. After a crash,
//! the folders below `staged/` show how far the switch has come:
//!
//! | folder | state | recovery by [`complete_switch`] |
//! |---|---|---|
//! | `new`, `join`, `restore` | The new files are not committed. | None. The present files stay in use. |
//! | `ready` | The new files are committed. | Moves the store's files to `old`, then renames `ready` to `moving`. |
//! | `old` | Holds the old store's files. | Once `moving` exists, renames it to `set-aside/NUMBER`. |
//! | `moving` | Holds the new files that are not in place yet. | Moves them up, and deletes `moving`. |
//! | `replaced` | Holds an overwritten folder that is being deleted. | Deletes it with the next replacement. |
//!
//! The *store's* files are those that the table in `mod.rs` gives to the store, such as its log and snapshots. The
//! host's own files, such as its socket and access rules, are never set aside.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{Owner, SET_ASIDE, STAGED, file_owner};
use crate::create_dirs;

const READY: &str = "ready";
const MOVING: &str = "moving";

/// A path that cannot be written, and the reason.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {0}: {1}")]
pub struct Error(pub PathBuf, pub io::Error);

/// The purpose for which new files are prepared. Each has its own folder.
#[derive(Clone, Copy, PartialEq)]
pub enum StagingPurpose {
    /// A change that starts from an empty folder, such as creating or leaving a cluster, or a host's change of role.
    New,
    /// Joining a cluster. The folder is not emptied, so that a retry reuses the private key of an interrupted attempt.
    Join,
    /// Restoring a backup, from which `cfgctl` builds the new store.
    Restore,
}

impl StagingPurpose {
    /// Returns the folder, which need not exist.
    pub fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(STAGED).join(match self {
            StagingPurpose::New => "new",
            StagingPurpose::Join => "join",
            StagingPurpose::Restore => "restore",
        })
    }
}

/// Selects which existing files of the data directory a switch replaces.
pub enum ReplaceScope {
    /// Replaces the whole store. All its files move to `set-aside/NUMBER/`, even those for which nothing is staged.
    Store,
    /// Keeps the store, and only overwrites the files and folders that have the name of a staged one. Nothing is set
    /// aside. A single host that creates a cluster adds its new identity in this way.
    Staged,
}

/// Creates the folder for new files. It is empty, except for [`StagingPurpose::Join`].
pub fn create_staging_dir(data_dir: &Path, purpose: StagingPurpose) -> Result<PathBuf, Error> {
    let staged = purpose.path(data_dir);
    if purpose != StagingPurpose::Join {
        remove_dir(&staged)?;
    }
    create_dirs(&staged, 0o700).map_err(with_path(&staged))?;
    Ok(staged)
}

/// Commits a switch with an atomic, durable rename of the `staged` folder. From then on, [`complete_switch`] completes
/// the switch, even after a crash.
pub fn commit_staged(staged: &Path, scope: ReplaceScope) -> Result<(), Error> {
    match scope {
        // `ready` may exist already, if an earlier restore still waits for the server. The newer switch wins.
        ReplaceScope::Store => replace_path(staged, &staged.with_file_name(READY), staged),
        // Go straight to `moving`, so that `complete_switch` does not set the old store aside.
        ReplaceScope::Staged => rename_durably(staged, &staged.with_file_name(MOVING)),
    }
}

/// Returns whether [`complete_switch`] has work to do.
pub fn is_switch_pending(data_dir: &Path) -> bool {
    let staged = data_dir.join(STAGED);
    staged.join(READY).exists() || staged.join(MOVING).exists()
}

/// Completes the committed switches. Returns the folder in which it has last set a store aside, or `None` if it has set
/// none aside.
///
/// The data directory must be locked, and no server may run. After a crash at any step, the next call resumes there.
pub fn complete_switch(data_dir: &Path) -> Result<Option<PathBuf>, Error> {
    let [ready, old, moving] = [READY, "old", MOVING].map(|name| data_dir.join(STAGED).join(name));
    let mut set_aside_in = None;
    // This loop runs at most twice. Both `moving` and `ready` exist if a restore was committed after a crash had
    // interrupted an earlier switch. The first round then completes the earlier switch, and the second one the restore.
    while is_switch_pending(data_dir) {
        // Collect the old store's files in `old`. Once `moving` exists, this step is over or not wanted: the store's
        // files in the data directory may then be the new ones.
        if !moving.exists() {
            for name in list_names(data_dir)? {
                if name.to_str().and_then(file_owner) == Some(Owner::Store) {
                    rename_durably(&data_dir.join(&name), &old.join(&name))?;
                }
            }
            rename_durably(&ready, &moving)?;
        }

        // Set the old store aside, under the first free number.
        if old.exists() {
            let mut folders = (1..u32::MAX).map(|number| data_dir.join(format!("{SET_ASIDE}/{number}")));
            let unused = folders.find(|folder| !folder.exists()).unwrap_or_default();
            rename_durably(&old, &unused)?;
            set_aside_in = Some(unused);
        }

        // Move the new files into their places.
        for name in list_names(&moving)? {
            replace_path(&moving.join(&name), &data_dir.join(&name), &moving)?;
        }
        remove_dir(&moving)?;
    }
    Ok(set_aside_in)
}

/// Lists the names of the entries of a folder.
fn list_names(dir: &Path) -> Result<Vec<std::ffi::OsString>, Error> {
    let entries = dir.read_dir().map_err(with_path(dir))?;
    let names: io::Result<_> = entries.map(|entry| Ok(entry?.file_name())).collect();
    names.map_err(with_path(dir))
}

/// Renames `from` to `to`, even if `to` is a folder with content.
///
/// Such a folder is first renamed to `replaced`, beside the `staged` folder, and only deleted there. So a crash never
/// leaves a half-deleted folder in use.
fn replace_path(from: &Path, to: &Path, staged: &Path) -> Result<(), Error> {
    let replaced = staged.with_file_name("replaced");
    if to.is_dir() {
        remove_dir(&replaced)?;
        fs::rename(to, &replaced).map_err(with_path(to))?;
    }
    rename_durably(from, to)?;
    remove_dir(&replaced)
}

/// Deletes a folder with its content, if it exists.
fn remove_dir(dir: &Path) -> Result<(), Error> {
    if !dir.exists() {
        return Ok(());
    }
    fs::remove_dir_all(dir).map_err(with_path(dir))
}

/// Renames durably, and creates the target's folder if necessary.
fn rename_durably(from: &Path, to: &Path) -> Result<(), Error> {
    let target_dir = to.with_file_name("");
    let source_dir = from.with_file_name("");
    create_dirs(&target_dir, 0o700).map_err(with_path(to))?;
    fs::rename(from, to).map_err(with_path(to))?;
    for dir in [target_dir, source_dir] {
        File::open(dir)
            .and_then(|dir| dir.sync_all())
            .map_err(with_path(to))?;
    }
    Ok(())
}

/// Returns a function for `map_err` that attaches the path to an error.
fn with_path(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error(path.to_owned(), error)
}
