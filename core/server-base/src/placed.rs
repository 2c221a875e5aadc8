//! Notices that one of the server's files, such as its socket, was removed, moved or replaced while the server runs.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Interval between checks that the server's files are in place.
pub const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A path, and the file that it is expected to name. The caller must keep that file open, or a new one could get its
/// inode number.
#[derive(Clone, Debug)]
pub struct TrackedFile {
    path: PathBuf,
    /// The device and the inode of the file, or `None` if there was no file.
    id: Option<(u64, u64)>,
}

impl TrackedFile {
    /// Records the file that `path` names now, or that there is none.
    pub fn at(path: PathBuf) -> TrackedFile {
        let id = path.metadata().ok().as_ref().map(id_of);
        TrackedFile { path, id }
    }

    /// Records that `path` should name `file`.
    pub fn of(path: PathBuf, file: &Metadata) -> TrackedFile {
        let id = Some(id_of(file));
        TrackedFile { path, id }
    }

    /// Returns where the file was placed.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns whether the file is *displaced*: the path certainly names another file now, or none. An error that
    /// leaves this open, such as a missing permission, counts as no.
    pub fn is_displaced(&self) -> bool {
        match self.path.metadata() {
            Ok(found) => self.id != Some(id_of(&found)),
            Err(error) => {
                self.id.is_some() && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
            }
        }
    }
}

fn id_of(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// Decides when to create a displaced file again.
///
/// That takes two checks in a row. A file that reappeared in the middle of `rm -r` would make that command fail.
#[derive(Debug, Default)]
pub struct RecreateTimer {
    was_displaced: bool,
}

impl RecreateTimer {
    /// Records one check of `file`, and returns whether to create it again now. Call this once in each
    /// [`CHECK_INTERVAL`]. Nothing is due once the data directory's `lock` file is displaced too, because the directory
    /// is then no longer this server's.
    pub fn should_recreate(&mut self, file: &TrackedFile, lock: Option<&TrackedFile>) -> bool {
        let is_displaced = file.is_displaced();
        let was_displaced = std::mem::replace(&mut self.was_displaced, is_displaced);
        was_displaced && is_displaced && !lock.is_some_and(TrackedFile::is_displaced)
    }
}
