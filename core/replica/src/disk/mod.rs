//! File operations for the log, the snapshots and the identity file.
//!
//! All data that must survive power loss is written through [`Disk`], so that tests can substitute a
//! simulated disk that loses unsynced writes. sled accesses its files directly.

mod anchored;
pub(crate) mod direct;
mod paced;
mod real;
mod remove;
#[cfg(test)]
pub(crate) mod sim;

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) use anchored::AnchoredDisk;
pub(crate) use paced::{PacedWriter, SYNC_BYTES};
pub(crate) use real::RealDisk;

/// A file system. Nothing is durable until the file's `sync` and, for a created, renamed or removed name, its
/// directory's `sync_dir` returned without error.
pub(crate) trait Disk: Send + Sync + 'static {
    /// Creates a file for reading and writing; fails with `AlreadyExists` when the name is taken.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>>;
    /// Opens an existing file for writes that bypass the page cache, if that is possible. They still need a
    /// sync, and fail with `InvalidInput` unless their memory, offset and length are aligned for the device.
    fn open_direct(&self, _path: &Path) -> Option<Arc<dyn DiskFile>> {
        None
    }
    /// Lists the file names in a directory, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Renames atomically, replacing `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file's name.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Creates a directory (and its parents) if it is missing and makes it durable. Only its owner can enter
    /// the new directory.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Returns the free space of the file system that contains a directory, or `None` if it is unknown or
    /// unlimited.
    fn free_bytes(&self, _dir: &Path) -> Option<u64> {
        None
    }
    /// Locks a file or directory until the result is dropped. Fails if another holder keeps the lock for a few
    /// seconds, and returns `None` if the path is missing or its file system cannot lock it.
    fn lock_path(&self, _path: &Path) -> io::Result<Option<File>> {
        Ok(None)
    }

    /// Makes an open file the one whose path [`Disk::displaced`] checks.
    fn anchor(&self, _path: &Path) {}
    /// Records that `path` was removed, moved or replaced, and that the directory must be left alone.
    fn displace(&self, _path: &Path) {}
    /// Returns the file whose removal or replacement has ended the use of this disk, if any.
    fn displaced(&self) -> Option<&Path> {
        None
    }
    /// Returns whether another program has certainly removed this file.
    fn is_missing(&self, _path: &Path) -> bool {
        false
    }

    /// Fails if a file was [displaced](Disk::displaced).
    fn check_in_place(&self) -> io::Result<()> {
        self.displaced().map_or(Ok(()), |path| {
            let path = path.display();
            Err(io::Error::other(format!("{path} was removed, moved or replaced")))
        })
    }

    /// Removes a file. A missing file is not an error.
    fn remove_if_exists(&self, path: &Path) -> io::Result<()> {
        match self.remove(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }
}

/// An open file. Offsets and lengths in bytes; methods may be called from several threads.
pub(crate) trait DiskFile: Send + Sync {
    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all of `bytes`, growing the file when needed.
    fn write_all_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Makes all written bytes, and the length they need, durable.
    fn sync(&self) -> io::Result<()>;
    /// Reserves space for `len` bytes and makes the file at least that long, reading as zeros.
    fn allocate(&self, len: u64) -> io::Result<()>;
    /// Current length.
    fn len(&self) -> io::Result<u64>;

    /// Reads exactly `buffer.len()` bytes or fails with `UnexpectedEof`.
    fn read_exact_at(&self, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
        while !buffer.is_empty() {
            match self.read_at(buffer, offset) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(n) => {
                    buffer = &mut buffer[n..];
                    offset += n as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Replaces a file atomically and durably. After a crash it has either the old or the new contents.
pub(crate) fn write_file_atomically(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let tmp = dir.join(format!("{name}.tmp"));
    disk.remove_if_exists(&tmp)?;
    let file = disk.create(&tmp)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    disk.rename(&tmp, &dir.join(name))?;
    disk.sync_dir(dir)
}

/// Reads a whole file.
pub(crate) fn read_file(file: &dyn DiskFile) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    read_file_into(file, &mut bytes)?;
    Ok(bytes)
}

/// Replaces the contents of `bytes` with a whole file.
pub(crate) fn read_file_into(file: &dyn DiskFile, bytes: &mut Vec<u8>) -> io::Result<()> {
    let len = usize::try_from(file.len()?).map_err(|_| io::Error::from(io::ErrorKind::FileTooLarge))?;
    if bytes.len() != len {
        *bytes = vec![0; len];
    }
    file.read_exact_at(bytes, 0)
}
