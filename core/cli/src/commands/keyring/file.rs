//! Creates keyring files and replaces them atomically. A keyring has the keys with which clients encrypt secret values.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_client::seal::{Keyring, Source};
use cfgstore_os::StagedFile;
use cfgstore_site::access::OutputFolder;
use cfgstore_site::application::ExportTarget;

use crate::failure::Failure;

/// A keyring file that is locked for modification.
pub struct KeyringFile {
    path: PathBuf,
    folder: OutputFolder,
    /// The open file, which holds the lock.
    locked: File,
    pub keyring: Keyring,
}

/// Returns the keyring's path, or an error if it is not stored in a file.
pub fn require_file_path(source: &Source) -> Result<&Path, Failure> {
    match source {
        Source::File(path) => Ok(path),
        other => Err(Failure::invalid(
            cause!("the keyring {other} is not a file, so cfgctl cannot change it")
                .hint_after(": ", "change it at its source, then run `cfgctl keys reseal`"),
        )),
    }
}

/// Writes a new file that only its owner may read.
pub fn create(path: &Path, keyring: &Keyring) -> Result<(), Failure> {
    let failed = |error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => Failure::invalid(
            cause!("{} already exists and was not changed", path.display())
                .hint("choose another file, or use `cfgctl keys rotate`"),
        ),
        _ => Failure::invalid(cause!("cannot create {}: {error}", path.display())),
    };
    let folder = OutputFolder::of_file(path).map_err(failed)?;
    StagedFile::with_unique_name(&folder.path_of(path), 0o600)
        .and_then(|staged| write_keyring(staged, keyring))
        .and_then(StagedFile::commit_new)
        .map_err(failed)
}

impl KeyringFile {
    /// Locks and reads the file.
    pub fn open(source: &Source) -> Result<KeyringFile, Failure> {
        let named = require_file_path(source)?;
        let cannot_open =
            |error: io::Error| Failure::invalid(cause!("cannot open {}: {error}", named.display()));
        // Resolve symbolic links, so that `save` replaces the target and not the link.
        let path = ExportTarget::resolve(named).map_err(cannot_open)?.real;
        let folder = OutputFolder::of_file(&path).map_err(cannot_open)?;
        let file = File::open(&path).map_err(cannot_open)?;
        if !cfgstore_os::try_lock(&file).map_err(cannot_open)? {
            return Err(Failure::internal(
                cause!("another `cfgctl keys` is changing {}", path.display())
                    .hint("run it again when that one is done"),
            ));
        }

        // Another process may have replaced the file between the open and the lock.
        let opened = file.metadata().map_err(cannot_open)?;
        let current = fs::metadata(&path).map_err(cannot_open)?;
        if opened.ino() != current.ino() || opened.dev() != current.dev() {
            return Err(Failure::internal(
                cause!("{} was changed at the same moment", path.display()).hint("run it again"),
            ));
        }

        let keyring = Source::File(path.clone()).load()?;
        Ok(KeyringFile {
            path,
            folder,
            locked: file,
            keyring,
        })
    }

    /// Releases the lock and returns the keyring.
    pub fn into_keyring(self) -> Keyring {
        self.keyring
    }

    /// Replaces the file atomically, keeping its owner, its group and their permissions. Fails if this user cannot keep
    /// them.
    pub fn save(&self) -> Result<(), Failure> {
        write_temporary(&self.folder.path_of(&self.path), &self.keyring)
            .and_then(|staged| {
                // With another owner, the application could no longer read its keys. And a user who has put
                // a file of its own there meanwhile must not get them.
                let old = self.locked.metadata()?;
                let new = staged.file.metadata()?;
                if (old.uid(), old.gid()) != (new.uid(), new.gid()) {
                    return Err(io::Error::other(
                        "its owner and group cannot be kept; run this as root",
                    ));
                }
                staged.commit()
            })
            .map_err(|error| Failure::invalid(cause!("cannot replace {}: {error}", self.path.display())))
    }
}

/// Writes the keyring to a temporary file, which replaces `path` when it is committed.
fn write_temporary(path: &Path, keyring: &Keyring) -> io::Result<StagedFile> {
    write_keyring(StagedFile::new(path, 0o600)?, keyring)
}

fn write_keyring(mut staged: StagedFile, keyring: &Keyring) -> io::Result<StagedFile> {
    staged.file.write_all(keyring.to_json().as_bytes())?;
    Ok(staged)
}
