//! Snapshot files, each of which holds the whole state with checksums. A snapshot is written to a temporary
//! file and then renamed. `core/replica/formats/snapshot.md` describes the format.
//!
//! The log is purged only up to a snapshot. A snapshot that turns out to be damaged when another member needs
//! it is quarantined and rewritten from the state.

mod read;
pub(crate) mod transfer;
mod write;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};

use cfgstore_common::IgnorePoison;
use cfgstore_store::Store;
use thiserror::Error;

use crate::disk::{Disk, DiskFile};
use crate::error::Damage;
use crate::platform;
use crate::position::Position;
use crate::raft::types::StoredMembership;
use crate::wal::format::LogId;

pub(crate) use read::{decode, load};
pub(crate) use write::encode;

/// First bytes of a snapshot file.
pub(crate) const MAGIC: [u8; 8] = *b"CFGSNAP\x1a";
/// The format version at the lowest feature level. Each level adds one, so that an older program recognises
/// the file as newer and does not quarantine it as damaged.
const BASE_VERSION: u32 = 3;
/// The newest format that this program reads.
pub(crate) const FORMAT_VERSION: u32 = BASE_VERSION + cfgstore_store::FeatureLevel::SUPPORTED as u32;
/// Bytes of the header before the membership.
const HEADER_BYTES: usize = 112;
/// Bytes of a block before its items.
const BLOCK_HEADER_BYTES: usize = 20;
/// A block is closed once its items reach this size.
const BLOCK_BYTES: usize = 64 << 10;
const BLOCK_LEASES: u32 = 1;
const BLOCK_RECORDS: u32 = 2;
const BLOCK_END: u32 = 3;
const BLOCK_ALARMS: u32 = 4;
const BLOCK_RULES: u32 = 5;
const BLOCK_CHANGES: u32 = 6;
const BLOCK_NODES: u32 = 7;

/// Number of snapshots that are retained. The log is retained back to the oldest of them.
pub(crate) const KEPT: usize = 2;

/// Why a snapshot file cannot be used.
#[derive(Debug, Error)]
pub(crate) enum SnapshotError {
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is not a cfgstore snapshot", .0.display())]
    Foreign(PathBuf),
    #[error("{} has snapshot format version {found}, this program reads up to {FORMAT_VERSION}: the newer version of cfgstore that wrote it can use it", .path.display())]
    Newer { path: PathBuf, found: u32 },
    #[error(transparent)]
    Damaged(Damage),
    #[error("{} belongs to cluster {found:016x}, not to {expected:016x}", .path.display())]
    OtherCluster {
        path: PathBuf,
        found: u64,
        expected: u64,
    },
}

/// A finished snapshot file, as openraft passes it around. It may be removed once [`KEPT`] newer ones exist.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) size_bytes: u64,
    attachments: Arc<Attachments>,
}

/// The contents of a snapshot file.
pub(crate) type Loaded = (Store, LogId, StoredMembership);

/// Data that accompanies a snapshot file through openraft.
#[derive(Default)]
struct Attachments {
    /// For sending: the open file, which stays readable even if it is removed.
    opened: Option<Arc<dyn DiskFile>>,
    /// After receiving: the contents, which were loaded during verification.
    loaded: Mutex<Option<Loaded>>,
}

impl Drop for Attachments {
    /// Raft's thread must not free a store that it did not install, or the blocks of a removed file.
    fn drop(&mut self) {
        let (opened, loaded) = (self.opened.take(), self.loaded.lock().ignore_poison().take());
        if opened.is_some() || loaded.is_some() {
            platform::free((opened, loaded));
        }
    }
}

impl fmt::Debug for Attachments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl SnapshotFile {
    fn new(path: PathBuf, size_bytes: u64) -> Self {
        Self {
            path,
            size_bytes,
            attachments: Arc::default(),
        }
    }

    /// Describes a received file that has been synced and loaded.
    pub(crate) fn received(path: PathBuf, size_bytes: u64, loaded: Loaded) -> Self {
        let file = Self::new(path, size_bytes);
        *file.lock() = Some(loaded);
        file
    }

    fn lock(&self) -> MutexGuard<'_, Option<Loaded>> {
        self.attachments.loaded.lock().ignore_poison()
    }

    /// Takes the contents of a received file. Later calls return `None`.
    pub(crate) fn take_loaded(&self) -> Option<Loaded> {
        self.lock().take()
    }

    /// Returns the file, if it was opened to be sent.
    pub(crate) fn opened(&self) -> Option<Arc<dyn DiskFile>> {
        self.attachments.opened.clone()
    }
}

/// A snapshot file with its last entry and membership.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotInfo {
    pub(crate) file: SnapshotFile,
    pub(crate) log_id: LogId,
    pub(crate) membership: Arc<StoredMembership>,
}

/// The directory of snapshot files. Clones share it.
#[derive(Clone)]
pub(crate) struct SnapshotDir {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    group_id: u64,
    /// Oldest first; at most [`KEPT`].
    files: Arc<Mutex<Vec<SnapshotInfo>>>,
    /// Serializes writers, because two writers of the same snapshot would use the same file name.
    writing: Arc<Mutex<()>>,
    is_closed: Arc<AtomicBool>,
    /// Path and version of a file with a newer format.
    newer: Option<(PathBuf, u32)>,
}

pub(crate) fn file_name(log_id: LogId) -> String {
    format!("{:016x}-{:016x}.snap", log_id.index, log_id.term)
}

impl SnapshotDir {
    /// Opens the directory, creating it if necessary. Files with an unusable header are logged and ignored.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        group_id: u64,
    ) -> Result<SnapshotDir, SnapshotError> {
        let io_error = |action| {
            let path = dir.clone();
            move |source| SnapshotError::Io { action, path, source }
        };
        disk.create_dir(&dir).map_err(io_error("create"))?;
        let mut files = Vec::new();
        let mut newer = None;
        for name in disk.list(&dir).map_err(io_error("list"))? {
            let path = dir.join(&name);
            if name.ends_with(".snap.tmp") {
                // A crash left this file incomplete.
                disk.remove(&path)
                    .map_err(io_error("remove the unfinished snapshot in"))?;
            } else if name.ends_with(".snap") {
                match read::read_info(&*disk, &path, group_id) {
                    Ok(info) => files.push(info),
                    Err(error) => {
                        tracing::error!(%error, "a snapshot cannot be used");
                        if let SnapshotError::Newer { path, found } = error {
                            newer = Some((path, found));
                        }
                    }
                }
            }
        }
        files.sort_by_key(|info| info.log_id);
        Ok(SnapshotDir {
            disk,
            dir,
            group_id,
            files: Arc::new(Mutex::new(files)),
            writing: Arc::default(),
            is_closed: Arc::default(),
            newer,
        })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SnapshotInfo>> {
        self.files.lock().ignore_poison()
    }

    /// Returns all usable snapshots, oldest first.
    pub(crate) fn list(&self) -> Vec<SnapshotInfo> {
        self.lock().clone()
    }

    /// Returns the newest usable snapshot.
    pub(crate) fn newest(&self) -> Option<SnapshotInfo> {
        self.lock().last().cloned()
    }

    /// Returns the path and version of a file with a newer format, if one was found at startup.
    pub(crate) fn newer(&self) -> Option<&(PathBuf, u32)> {
        self.newer.as_ref()
    }

    pub(crate) fn group_id(&self) -> u64 {
        self.group_id
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    fn discard(&self, path: &Path) {
        self.lock().retain(|info| info.file.path != path);
    }

    /// Stops using a damaged snapshot and renames it, so that it can be inspected.
    pub(crate) fn quarantine(&self, path: &Path) {
        self.discard(path);
        let mut aside = path.as_os_str().to_owned();
        aside.push(".damaged");
        if let Err(error) = self
            .disk
            .rename(path, Path::new(&aside))
            .and_then(|()| self.disk.sync_dir(&self.dir))
        {
            tracing::warn!(file = %path.display(), %error, "cannot rename a damaged snapshot");
        }
    }

    /// Verifies a snapshot that another member could not load. If the local file is damaged, it is
    /// quarantined and replaced by a snapshot of `position`. Blocks.
    pub(crate) fn replace_if_damaged(&self, path: &Path, position: impl FnOnce() -> Position) {
        if !self.lock().iter().any(|info| info.file.path == path) {
            // A newer snapshot has replaced it.
            return;
        }
        let Err(error) = load(&*self.disk, path, self.group_id) else {
            return;
        };
        tracing::error!(
            %error,
            "a snapshot that another member needs is unusable; writing a new one"
        );
        match error {
            // The error may be temporary, so the file is left for the next start.
            SnapshotError::Io { .. } => self.discard(path),
            _ => self.quarantine(path),
        }
        if let Err(error) = self.write(&position()) {
            tracing::error!(%error, "writing a snapshot failed; it will be retried when a snapshot is needed");
        }
    }

    /// Durably writes a snapshot of `position` and keeps the newest [`KEPT`] snapshots. Returns `None` if no
    /// entry has been applied. Blocks this thread and other writers, but not readers.
    pub(crate) fn write(&self, position: &Position) -> Result<Option<SnapshotInfo>, SnapshotError> {
        let Some(log_id) = position.log_id else {
            return Ok(None);
        };
        let _writing = self.writing.lock().ignore_poison();
        let existing = self.list().into_iter().find(|info| info.log_id == log_id);
        if let Some(existing) = existing.filter(|info| !self.disk.is_missing(&info.file.path)) {
            return Ok(Some(existing));
        }
        let path = self.dir.join(file_name(log_id));
        let failed = |source| SnapshotError::Io {
            action: "write",
            path: path.clone(),
            source,
        };
        if self.disk.is_missing(&self.dir) {
            self.disk.create_dir(&self.dir).map_err(failed)?;
        }
        let size_bytes = write::write_file(
            &*self.disk,
            &self.dir,
            &path,
            self.group_id,
            position,
            &self.is_closed,
        )
        .map_err(failed)?;
        let file = SnapshotFile::new(path, size_bytes);
        let info = SnapshotInfo {
            file,
            log_id,
            membership: position.membership.clone(),
        };
        self.add(info.clone());
        Ok(Some(info))
    }

    /// Makes the current and all later calls of [`write`](Self::write) fail with `Interrupted`.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }

    /// Registers a new file and keeps the newest [`KEPT`] snapshots.
    fn add(&self, info: SnapshotInfo) {
        {
            let mut files = self.lock();
            // The file may replace one that another program removed.
            files.retain(|other| other.file.path != info.file.path);
            files.push(info);
            files.sort_by_key(|info| info.log_id);
        }
        self.remove_surplus(KEPT);
    }

    fn remove_surplus(&self, kept: usize) {
        let superseded = {
            let mut files = self.lock();
            let surplus = files.len().saturating_sub(kept);
            files.drain(..surplus).collect::<Vec<_>>()
        };
        for old in superseded {
            let removed = self
                .disk
                .remove(&old.file.path)
                .and_then(|()| self.disk.sync_dir(&self.dir));
            if let Err(error) = removed {
                tracing::warn!(file = %old.file.path.display(), %error, "cannot remove an old snapshot");
            }
        }
    }

    /// Verifies the newest snapshot and then removes all others to free space. Returns whether that
    /// succeeded, in which case the log can be purged up to it. It needs little memory, because it is the
    /// last resort on a full disk. Blocks.
    pub(crate) fn keep_newest(&self) -> bool {
        while let Some(newest) = self.newest() {
            match read::verify(&*self.disk, &newest.file.path, self.group_id) {
                Ok(()) => {
                    self.remove_surplus(1);
                    return true;
                }
                Err(SnapshotError::Io { .. }) => return false,
                Err(error) => {
                    tracing::error!(%error, "the newest snapshot is damaged");
                    self.quarantine(&newest.file.path);
                }
            }
        }
        false
    }

    /// Returns the temporary path of an incoming file. The next start removes leftovers.
    pub(crate) fn incoming_path(&self, number: u64) -> PathBuf {
        self.dir.join(format!("incoming-{number}.snap.tmp"))
    }

    /// Durably renames a received file to its final name. Blocks.
    pub(crate) fn adopt(
        &self,
        file: &SnapshotFile,
        log_id: LogId,
        membership: Arc<StoredMembership>,
    ) -> io::Result<()> {
        let path = self.dir.join(file_name(log_id));
        self.disk.rename(&file.path, &path)?;
        self.disk.sync_dir(&self.dir)?;
        self.lock().retain(|info| info.log_id != log_id);
        self.add(SnapshotInfo {
            file: SnapshotFile::new(path, file.size_bytes),
            log_id,
            membership,
        });
        Ok(())
    }

    /// Returns the newest usable snapshot, opened to be sent.
    pub(crate) fn open_newest(&self) -> io::Result<Option<SnapshotInfo>> {
        while let Some(mut info) = self.newest() {
            match self.disk.open(&info.file.path) {
                Ok(file) => {
                    info.file.attachments = Arc::new(Attachments {
                        opened: Some(file),
                        loaded: Mutex::default(),
                    });
                    return Ok(Some(info));
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    // A newer snapshot has just replaced the file, or another program removed it.
                    tracing::warn!(file = %info.file.path.display(), "a snapshot is gone");
                    self.discard(&info.file.path);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests;
