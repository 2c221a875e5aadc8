//! Keeps a member from using a data directory that is no longer its own.
//!
//! If the directory is removed, moved or replaced, writes to the open log still succeed, but no restart would find
//! them. The paths may also lead to the files of another member by then. The *anchor* is the log's active segment: once
//! its path names another file or none, the directory is *displaced*, and this disk refuses to open, create, rename or
//! remove files.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};

use cfgstore_common::IgnorePoison;
use rustix::fs::{AtFlags, CWD, StatxFlags, statx};
use rustix::io::Errno;

use super::{Disk, DiskFile, RealDisk};

/// The major and minor number of the device, and the inode.
type FileId = (u32, u32, u64);

/// The real file system, for as long as the anchor stays in place.
#[derive(Default)]
pub(crate) struct AnchoredDisk {
    /// The anchor's path and the file that it named. It is `None`, and nothing is checked, if that file is unknown.
    anchor: Mutex<Option<(PathBuf, FileId)>>,
    /// The path at which the anchor was found missing or replaced. Once set, it stays set, even if the file returns.
    displaced: OnceLock<PathBuf>,
}

fn file_id(path: &Path) -> Result<FileId, Errno> {
    // Ask only for the inode. Asking for timestamps would make the next write update the inode, and would make NFS
    // contact its server.
    let found = statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO)?;
    Ok((found.stx_dev_major, found.stx_dev_minor, found.stx_ino))
}

impl Disk for AnchoredDisk {
    /// Makes the file at `path` the anchor. If that file is already missing, the directory counts as displaced.
    fn anchor(&self, path: &Path) {
        let mut anchor = self.anchor.lock().ignore_poison();
        *anchor = match file_id(path) {
            Ok(id) => Some((path.to_owned(), id)),
            Err(Errno::NOENT | Errno::NOTDIR) => return self.displace(path),
            // Other errors say nothing about the file, so the check is off until the next anchor.
            Err(_) => None,
        };
    }

    /// Records for good that the directory is displaced. Only the first `path` is kept.
    fn displace(&self, path: &Path) {
        self.displaced.get_or_init(|| path.to_owned());
    }

    /// Checks the anchor now, and returns its path if it is or ever was displaced.
    fn displaced(&self) -> Option<&Path> {
        if let Some((path, id)) = &*self.anchor.lock().ignore_poison() {
            match file_id(path) {
                Ok(found) if found != *id => self.displace(path),
                Err(Errno::NOENT | Errno::NOTDIR) => self.displace(path),
                // Other errors say nothing about the file.
                Ok(_) | Err(_) => {}
            }
        }
        self.displaced.get().map(PathBuf::as_path)
    }

    fn is_missing(&self, path: &Path) -> bool {
        file_id(path) == Err(Errno::NOENT)
    }

    // `check_in_place`, which the trait provides, fails if `displaced` returns a path.

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.check_in_place()?;
        RealDisk.create(path)
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        self.check_in_place()?;
        RealDisk.open(path)
    }

    fn open_direct(&self, path: &Path) -> Option<Arc<dyn DiskFile>> {
        self.check_in_place().ok()?;
        RealDisk.open_direct(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.check_in_place()?;
        RealDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.check_in_place()?;
        RealDisk.remove(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.check_in_place()?;
        RealDisk.create_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        RealDisk.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        RealDisk.free_bytes(dir)
    }

    fn lock_path(&self, path: &Path) -> io::Result<Option<File>> {
        RealDisk.lock_path(path)
    }
}
