//! A wrapper around sled that catches its panics and makes its flushes durable.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use super::CheckpointError;
use crate::disk::{Disk, RealDisk};

/// Size of sled's page cache. It is small because each page is visited once.
const CACHE_BYTES: u64 = 1 << 20;

/// An open sled database.
pub(super) struct SledDb {
    db: Option<sled::Db>,
    dir: PathBuf,
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> CheckpointError {
    let path = path.to_owned();
    move |source| CheckpointError::Io { action, path, source }
}

/// Closes a checkpoint and its quarantined predecessor to other users. Earlier versions created them with the
/// default mode. A failure is only logged, because an unusable checkpoint must not prevent the start.
pub(crate) fn make_private(dir: &Path) {
    for path in [dir, &quarantine_path(dir)] {
        if path.is_dir()
            && let Err(error) = fs::set_permissions(path, fs::Permissions::from_mode(0o700))
        {
            tracing::warn!(%error, directory = %path.display(), "cannot set the mode of a checkpoint to 0700");
        }
    }
}

/// Calls sled and converts its errors and panics to a [`CheckpointError`].
fn guarded<T>(action: &'static str, call: impl FnOnce() -> sled::Result<T>) -> Result<T, CheckpointError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(source)) => Err(CheckpointError::Sled { action, source }),
        Err(_) => Err(CheckpointError::Panicked(action)),
    }
}

impl SledDb {
    /// Opens the database, creating it in an empty or missing directory.
    pub(super) fn open(dir: &Path) -> Result<SledDb, CheckpointError> {
        wait_unlocked(dir)?;
        // sled creates its files with the default mode, so only the directory protects them.
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
        created.map_err(io_error("create", dir))?;
        let config = sled::Config::new()
            .path(dir)
            .cache_capacity(CACHE_BYTES)
            .mode(sled::Mode::LowSpace)
            .flush_every_ms(None)
            .print_profile_on_drop(false);
        let db = guarded("open", || config.open())?;
        let db = SledDb {
            db: Some(db),
            dir: dir.to_owned(),
        };
        sync_dir(dir)?;
        sync_dir(dir.parent().unwrap_or(Path::new(".")))?;
        Ok(db)
    }

    fn db(&self) -> Result<&sled::Db, CheckpointError> {
        self.db.as_ref().ok_or(CheckpointError::Closed)
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<sled::IVec>, CheckpointError> {
        let db = self.db()?;
        guarded("read", || db.get(key))
    }

    /// Returns the items from `key` onwards, in key order.
    pub(super) fn items_from(&self, key: &[u8]) -> Items {
        Items(self.db.as_ref().map(|db| db.range(key..)))
    }

    /// Sets a value and returns whether it has changed. sled writes nothing for an equal value.
    pub(super) fn replace(&self, key: &[u8], value: &[u8]) -> Result<bool, CheckpointError> {
        let db = self.db()?;
        let old = guarded("write", || db.insert(key, value))?;
        Ok(old.is_none_or(|old| old != value))
    }

    pub(super) fn remove(&self, key: &[u8]) -> Result<(), CheckpointError> {
        let db = self.db()?;
        guarded("remove an item", || db.remove(key)).map(drop)
    }

    /// Waits until the device has stored the writes so far, so that they do not pile up before the log's.
    pub(super) fn write_back(&self) -> Result<(), CheckpointError> {
        let (db, path) = (self.db()?, self.dir.join("db"));
        guarded("flush", || db.flush())?;
        let synced = File::open(&path).and_then(|file| file.sync_data());
        synced.map_err(io_error("sync", &path))
    }

    /// Makes all writes durable. On Linux, sled's flush calls `sync_file_range`, which syncs neither
    /// the disk cache, the file size nor the directory. sled never syncs blobs, so a blob is an error.
    pub(super) fn sync(&self) -> Result<(), CheckpointError> {
        let db = self.db()?;
        guarded("flush", || db.flush())?;
        for entry in fs::read_dir(&self.dir).map_err(io_error("list", &self.dir))? {
            let entry = entry.map_err(io_error("list", &self.dir))?;
            let path = entry.path();
            if entry.file_type().map_err(io_error("examine", &path))?.is_file() {
                match File::open(&path).and_then(|file| file.sync_all()) {
                    // sled may replace its own snapshot file at any time.
                    Err(error) if error.kind() != io::ErrorKind::NotFound => {
                        return Err(io_error("sync", &path)(error));
                    }
                    _ => {}
                }
            }
        }
        let blobs = self.dir.join("blobs");
        let has_blobs = fs::read_dir(&blobs).is_ok_and(|mut entries| entries.next().is_some());
        if has_blobs {
            return Err(CheckpointError::Damaged(format!(
                "sled put values into {}, which it never syncs",
                blobs.display()
            )));
        }
        sync_dir(&self.dir)
    }
}

impl Drop for SledDb {
    /// Closes the database and waits until sled has released its files.
    fn drop(&mut self) {
        if let Some(db) = self.db.take()
            && catch_unwind(AssertUnwindSafe(|| drop(db))).is_err()
        {
            tracing::warn!("sled panicked while it was closed");
        }
        // sled's threads keep the files open for a moment longer.
        if let Err(error) = wait_unlocked(&self.dir) {
            tracing::warn!(%error, "sled has not released its files");
        }
    }
}

/// Iterator over database items that stops after the first error.
pub(super) struct Items(Option<sled::Iter>);

impl Iterator for Items {
    type Item = Result<(sled::IVec, sled::IVec), CheckpointError>;

    fn next(&mut self) -> Option<Self::Item> {
        let iter = self.0.as_mut()?;
        match guarded("read", || iter.next().transpose()) {
            Ok(item) => item.map(Ok),
            Err(error) => {
                self.0 = None;
                Some(Err(error))
            }
        }
    }
}

/// Waits a few seconds at most until the database in `dir` is unlocked.
fn wait_unlocked(dir: &Path) -> Result<(), CheckpointError> {
    let lock = RealDisk.lock_path(&dir.join("db"));
    lock.map(drop)
        .map_err(|_| CheckpointError::Locked(dir.to_owned()))
}

fn sync_dir(dir: &Path) -> Result<(), CheckpointError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(io_error("sync", dir))
}

/// Returns the path at which an unusable checkpoint is kept for inspection.
pub(super) fn quarantine_path(dir: &Path) -> PathBuf {
    let mut quarantine_path = dir.as_os_str().to_owned();
    quarantine_path.push(".damaged");
    quarantine_path.into()
}

/// Quarantines whatever exists at `dir`, replacing an earlier quarantined checkpoint.
pub(super) fn quarantine(dir: &Path) -> Result<(), CheckpointError> {
    let exists = fs::symlink_metadata(dir).is_ok();
    if !exists {
        return Ok(());
    }
    let quarantine_path = quarantine_path(dir);
    remove(&quarantine_path)?;
    fs::rename(dir, &quarantine_path).map_err(io_error("quarantine", dir))?;
    sync_dir(dir.parent().unwrap_or(Path::new(".")))
}

/// Removes a file, or a directory with its contents.
pub(super) fn remove(path: &Path) -> Result<(), CheckpointError> {
    let removed = match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    };
    removed.map_err(io_error("remove", path))
}

/// Returns the disk usage of a directory, including subdirectories.
pub(super) fn directory_bytes(dir: &Path) -> u64 {
    use std::os::unix::fs::MetadataExt;
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    entries
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => directory_bytes(&entry.path()),
            Ok(metadata) => metadata.blocks() * 512,
            Err(_) => 0,
        })
        .sum()
}
