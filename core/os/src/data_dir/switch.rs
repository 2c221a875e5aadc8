//! Replaces files of a server's data directory in steps that survive a crash, as for a restore or a join.
//!
//! The new files are prepared in a folder below `staged/`. Renaming it to `ready` commits the switch. The next start
//! moves the store's files to `set-aside/NUMBER/`, renames the folder to `moving`, and moves its files up.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use super::{Owner, SET_ASIDE, STAGED, owner};
use crate::create_dirs;

const READY: &str = "ready";
const MOVING: &str = "moving";

/// A path that cannot be written, and the reason.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {0}: {1}")]
pub struct Error(pub PathBuf, pub io::Error);

/// The purpose for which new files are prepared. Each has its own folder.
#[derive(Clone, Copy, PartialEq)]
pub enum Stage {
    /// What the server prepares in one step.
    New,
    /// A join, whose folder keeps the key of an interrupted attempt.
    Join,
    /// The store that `cfgctl` restores.
    Restore,
}

impl Stage {
    /// Returns the folder, which need not exist.
    pub fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(STAGED).join(match self {
            Stage::New => "new",
            Stage::Join => "join",
            Stage::Restore => "restore",
        })
    }
}

/// What gives way to the staged files.
pub enum Replace {
    /// Everything that the store owns. It is set aside.
    Store,
    /// Only the files and folders of the same names. They are deleted.
    Staged,
}

/// Creates the folder for new files. It is empty, except for [`Stage::Join`].
pub fn stage(data_dir: &Path, purpose: Stage) -> Result<PathBuf, Error> {
    let staged = purpose.path(data_dir);
    if purpose != Stage::Join {
        remove(&staged)?;
    }
    create_dirs(&staged, 0o700).map_err(failed(&staged))?;
    Ok(staged)
}

/// Durably decides that [`finish`] moves the staged files into the data directory.
pub fn commit(staged: &Path, what: Replace) -> Result<(), Error> {
    match what {
        // An earlier restore may still be waiting for the server.
        Replace::Store => replace(staged, &staged.with_file_name(READY), staged),
        Replace::Staged => rename(staged, &staged.with_file_name(MOVING)),
    }
}

/// Returns whether [`finish`] has work to do.
pub fn is_pending(data_dir: &Path) -> bool {
    let staged = data_dir.join(STAGED);
    staged.join(READY).exists() || staged.join(MOVING).exists()
}

/// Carries out what was committed, and returns where it has set a store aside. The directory must be locked, and no
/// server may run.
pub fn finish(data_dir: &Path) -> Result<Option<PathBuf>, Error> {
    let [ready, old, moving] = [READY, "old", MOVING].map(|name| data_dir.join(STAGED).join(name));
    let mut aside = None;
    // A restore may have been committed after an interrupted switch.
    while is_pending(data_dir) {
        // Unless an interrupted attempt has done so, collect the files of the old store.
        if !moving.exists() {
            for name in names(data_dir)? {
                if name.to_str().and_then(owner) == Some(Owner::Store) {
                    rename(&data_dir.join(&name), &old.join(&name))?;
                }
            }
            rename(&ready, &moving)?;
        }

        // Keep them under the first free number.
        if old.exists() {
            let mut folders = (1..u32::MAX).map(|number| data_dir.join(format!("{SET_ASIDE}/{number}")));
            let unused = folders.find(|folder| !folder.exists()).unwrap_or_default();
            rename(&old, aside.insert(unused))?;
        }

        // Move the new files into their places.
        for name in names(&moving)? {
            replace(&moving.join(&name), &data_dir.join(&name), &moving)?;
        }
        remove(&moving)?;
    }
    Ok(aside)
}

fn names(dir: &Path) -> Result<Vec<std::ffi::OsString>, Error> {
    let entries = dir.read_dir().map_err(failed(dir))?;
    let names: io::Result<_> = entries.map(|entry| Ok(entry?.file_name())).collect();
    names.map_err(failed(dir))
}

/// Renames `from` to `to`. A folder at `to` is first moved beside `staged`, so that a crash never leaves half of it in use.
fn replace(from: &Path, to: &Path, staged: &Path) -> Result<(), Error> {
    let replaced = staged.with_file_name("replaced");
    if to.is_dir() {
        remove(&replaced)?;
        fs::rename(to, &replaced).map_err(failed(to))?;
    }
    rename(from, to)?;
    remove(&replaced)
}

fn remove(dir: &Path) -> Result<(), Error> {
    if !dir.exists() {
        return Ok(());
    }
    fs::remove_dir_all(dir).map_err(failed(dir))
}

/// Renames durably, and creates the target's folder if necessary.
fn rename(from: &Path, to: &Path) -> Result<(), Error> {
    let target_dir = to.with_file_name("");
    let source_dir = from.with_file_name("");
    create_dirs(&target_dir, 0o700).map_err(failed(to))?;
    fs::rename(from, to).map_err(failed(to))?;
    for dir in [target_dir, source_dir] {
        File::open(dir)
            .and_then(|dir| dir.sync_all())
            .map_err(failed(to))?;
    }
    Ok(())
}

fn failed(path: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error(path.to_owned(), error)
}
