//! The folder in `/dev/shm` that holds one unix user's *records*, the files with Laravel's cached configurations.
//!
//! The host's copy of the store (its *mirror*) lives in the same memory, and matters more. So this file limits the
//! records' size, and also the number of builds that run at a time.
//!
//! Root reads and cleans the folders of other users, so every call is relative to the open folder and follows no link.
//!
//! The folder is also the lock file of the builds, with locks on single bytes:
//!
//! - A lock on byte 0 or 1 is one of the two permits to run a build.
//! - A lock on a later byte reserves a *slot*: one combination of application, pool and link, which has one build at a
//!   time.

use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::host::SHARED_MEMORY;
use cfgstore_links::deployment::list_entries;
use cfgstore_os::{ByteLock, effective_user_id, is_byte_locked, set_byte_lock};
use rustix::fs::{self, AtFlags, Mode, OFlags};

use crate::error::{Error, Result, to_system_error};
use crate::record::{BuildRecord, RecordName};

/// The name of a folder is this, followed by the id of its user.
const FOLDER_PREFIX: &str = "cfgstore.config.";
const MAX_BUILDERS: u64 = 2;
const MAX_RECORDS_PER_USER: usize = 1_024;
const MAX_BYTES_PER_USER: u64 = 128 << 20;
/// A user's records take at most the size of `/dev/shm` divided by this.
const QUOTA_DIVISOR: u64 = 16;
/// Only records older than this are evicted for a new one. Otherwise too many sites would keep evicting each other.
const MIN_EVICTION_AGE: Duration = Duration::from_secs(3_600);

/// The open folder. Its locks belong to this descriptor, which the process that supervises a build inherits. So they
/// end with that process.
pub struct RecordFolder(pub File);

fn folder_path(user: u32) -> String {
    format!("{SHARED_MEMORY}/{FOLDER_PREFIX}{user}")
}

/// Returns the users who have a folder.
pub fn users_with_folder() -> impl Iterator<Item = u32> {
    list_entries(SHARED_MEMORY.as_ref()).filter_map(|path| {
        path.file_name()?
            .to_str()?
            .strip_prefix(FOLDER_PREFIX)?
            .parse()
            .ok()
    })
}

/// Fails unless half of `/dev/shm` stays free after a write of `more_bytes`. The mirror writes a new copy of itself
/// before it frees the old one. With half of the space free, that new copy always fits.
pub fn check_free_space_for_mirror(more_bytes: u64) -> Result {
    let space = shared_memory_space()?;
    if space.free_bytes.saturating_sub(more_bytes) < space.total_bytes / 2 {
        return Err(Error::NoRoom);
    }
    Ok(())
}

struct DiskSpace {
    free_bytes: u64,
    total_bytes: u64,
}

/// Measures `/dev/shm`. One that reports no size counts as unlimited.
fn shared_memory_space() -> Result<DiskSpace> {
    let system = fs::statvfs(SHARED_MEMORY).map_err(to_system_error("use /dev/shm"))?;
    if system.f_flag.contains(fs::StatVfsMountFlags::RDONLY) {
        return Err(to_system_error("write to /dev/shm")(rustix::io::Errno::ROFS));
    }
    Ok(match cfgstore_os::free_bytes(&system) {
        Some(free_bytes) => DiskSpace {
            free_bytes,
            total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
        },
        None => DiskSpace {
            free_bytes: u64::MAX,
            total_bytes: u64::MAX,
        },
    })
}

impl RecordFolder {
    /// Opens or creates the folder of this process's user.
    pub fn open_or_create() -> Result<RecordFolder> {
        let user = effective_user_id();
        match DirBuilder::new().mode(0o700).create(folder_path(user)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                Err(to_system_error("write to /dev/shm")(error))
            }
            _ => RecordFolder::open_for_user(user),
        }
    }

    /// Opens a user's folder, and fails unless that user owns it and nobody else can enter it. Another user could have
    /// created the folder first, and planted records in it, which would run as PHP code.
    pub fn open_for_user(user: u32) -> Result<RecordFolder> {
        let path = folder_path(user);
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = fs::open(&path, flags, Mode::empty()).map(File::from);

        // If the folder cannot be opened, the better reason may be that it is a link, or belongs to somebody else.
        let metadata = match &opened {
            Ok(folder) => folder.metadata(),
            Err(_) => Path::new(&path).symlink_metadata(),
        };
        let metadata = metadata.map_err(to_system_error("use /dev/shm"))?;
        if !metadata.is_dir() || metadata.uid() != user || metadata.mode() & 0o077 != 0 {
            return Err(Error::NotPrivate(path));
        }
        opened.map(RecordFolder).map_err(to_system_error("use /dev/shm"))
    }

    /// Lists the records. The list ends at the first error. It also ends after twice the allowed number of entries, so
    /// that a user who floods the folder cannot keep the caller busy.
    pub fn list_records(&self) -> Vec<RecordName> {
        let Ok(entries) = fs::Dir::read_from(&self.0) else {
            return Vec::new();
        };
        entries
            .map_while(|entry| entry.ok())
            .take(2 * MAX_RECORDS_PER_USER)
            .filter_map(|entry| RecordName::parse(entry.file_name().to_str().ok()?))
            .collect()
    }

    fn open_record(&self, name: &RecordName, flags: OFlags) -> Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = fs::openat(&self.0, name.file_name(), flags, Mode::RUSR | Mode::WUSR);
        file.map(File::from).map_err(to_system_error("write to /dev/shm"))
    }

    /// Opens a record. Returns `None` if it is missing or has no complete header.
    pub fn read_record(&self, name: &RecordName) -> Option<BuildRecord> {
        BuildRecord::read(self.open_record(name, OFlags::RDONLY).ok()?)
    }

    /// Creates an empty record. It fails if the name exists.
    pub fn create_record(&self, name: &RecordName) -> Result<File> {
        self.open_record(
            name,
            OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | OFlags::EXCL,
        )
    }

    /// Opens an existing record for appending.
    pub fn open_for_append(&self, name: &RecordName) -> Result<File> {
        self.open_record(name, OFlags::WRONLY | OFlags::APPEND)
    }

    /// Deletes the chosen records. A running build writes through its open descriptor, so it cannot bring a deleted
    /// record back.
    pub fn remove_records(&self, should_remove: impl Fn(&RecordName) -> bool) {
        for name in self.list_records().into_iter().filter(should_remove) {
            // Another process may have been quicker.
            let _ = fs::unlinkat(&self.0, name.file_name(), AtFlags::empty());
        }
    }

    /// Checks the limits before a write, and deletes records where that helps.
    pub fn make_room(&self, more_bytes: u64) -> Result {
        // If the mirror is short of room already, delete all records.
        if let Err(error) = check_free_space_for_mirror(0) {
            self.remove_records(|_| true);
            return Err(error);
        }
        check_free_space_for_mirror(more_bytes)?;

        if self.check_quota(more_bytes).is_ok() {
            return Ok(());
        }
        // Evict the records that are unreadable, old, or built from files that have changed since.
        self.remove_records(|name| {
            self.read_record(name)
                .is_none_or(|record| record.age > MIN_EVICTION_AGE || !record.header.is_current())
        });
        self.check_quota(more_bytes)
    }

    /// Fails if this user's records would exceed their limits after a write of `more_bytes`.
    pub fn check_quota(&self, more_bytes: u64) -> Result {
        let names = self.list_records();
        let files = names
            .iter()
            .flat_map(|name| fs::statat(&self.0, name.file_name(), AtFlags::SYMLINK_NOFOLLOW));
        // `st_blocks` counts units of 512 bytes.
        let used_bytes: u64 = files.map(|file| file.st_blocks as u64 * 512).sum();
        if names.len() >= MAX_RECORDS_PER_USER {
            return Err(Error::OverShare);
        }

        let quota_bytes = MAX_BYTES_PER_USER.min(shared_memory_space()?.total_bytes / QUOTA_DIVISOR);
        if used_bytes + more_bytes > quota_bytes {
            return Err(Error::OverShare);
        }
        Ok(())
    }

    /// Returns whether a build is running for a record's slot.
    pub fn is_building(&self, name: &RecordName) -> bool {
        is_byte_locked(&self.0, slot_lock_offset(name)).unwrap_or_default()
    }

    /// Tries to take the two locks for a build: one of the [`MAX_BUILDERS`] permits, and the record's slot. Returns
    /// `false` if either is taken. It never waits, and the locks last until this folder is closed.
    pub fn try_lock_build(&self, name: &RecordName) -> Result<bool> {
        for permit in 0..MAX_BUILDERS {
            if self.try_lock_byte(permit)? {
                return self.try_lock_byte(slot_lock_offset(name));
            }
        }
        Ok(false)
    }

    /// Locks a byte unless another process has it. A folder allows only shared locks, so this locks first and then
    /// looks for others. Of two processes that try at once, both may give up, but never both succeed.
    fn try_lock_byte(&self, byte: u64) -> Result<bool> {
        let lock_error = to_system_error("lock a folder in /dev/shm");
        set_byte_lock(&self.0, ByteLock::Shared, byte).map_err(&lock_error)?;
        let is_taken = is_byte_locked(&self.0, byte).map_err(&lock_error)?;
        if is_taken {
            set_byte_lock(&self.0, ByteLock::None, byte).map_err(&lock_error)?;
        }
        Ok(!is_taken)
    }
}

/// Returns the byte whose lock reserves a record's slot. It follows the bytes of the permits. The slot is a hash of 64
/// bits, and is shortened because an offset is a signed number.
fn slot_lock_offset(name: &RecordName) -> u64 {
    MAX_BUILDERS + (name.slot >> 2)
}

/// Deletes this user's records of an environment's *canaries*, the requests that get the new values of a gradual
/// release.
pub fn remove_canary_records(cluster_id: u64, environment: &str) {
    if let Ok(folder) = RecordFolder::open_for_user(effective_user_id()) {
        let environment = RecordName::hash_environment(cluster_id, environment);
        folder.remove_records(|name| name.environment == environment && name.canaries > 0);
    }
}

/// Deletes this user's records of an application.
pub fn remove_application_records(application: &Path) {
    if let Ok(folder) = RecordFolder::open_for_user(effective_user_id()) {
        let application = RecordName::hash_application(application);
        folder.remove_records(|name| name.application == application);
    }
}

/// Deletes the records for whose application and environment `should_remove` returns true, in every folder that this
/// process can open.
pub fn remove_records_of_all_users(should_remove: impl Fn(&Path, &str) -> bool) {
    for folder in users_with_folder().flat_map(RecordFolder::open_for_user) {
        folder.remove_records(|name| {
            folder
                .read_record(name)
                .is_some_and(|record| should_remove(&record.header.application, &record.header.environment))
        });
    }
}
