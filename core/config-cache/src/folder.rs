//! The records of one unix user, and the limits for them and their builders.
//!
//! Root reads and cleans the folders of other users, so every call is relative to the open folder and follows no link.

use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::host::SHARED_MEMORY;
use cfgstore_links::deployment::children;
use cfgstore_os::{ByteLock, effective_user_id, is_byte_locked, set_byte_lock};
use rustix::fs::{self, AtFlags, Mode, OFlags};

use crate::error::{Error, Result, cannot};
use crate::record::{Name, Record};

const PREFIX: &str = "cfgstore.config.";
const MAX_BUILDERS: u64 = 2;
const MAX_RECORDS: usize = 1_024;
const MAX_BYTES: u64 = 128 << 20;
/// A user's records take at most this part of a small `/dev/shm`.
const SHARE_DIVISOR: u64 = 16;
/// Only older records give way to a new one. Otherwise too many sites would keep displacing each other.
const PROTECTED_AGE: Duration = Duration::from_secs(3_600);

/// The open folder. Locks on its bytes stand for the running builds, and end with their supervisors.
pub struct Folder(pub File);

fn path_of(user: u32) -> String {
    format!("{SHARED_MEMORY}/{PREFIX}{user}")
}

/// Returns the users who have a folder.
pub fn users() -> impl Iterator<Item = u32> {
    children(SHARED_MEMORY.as_ref())
        .filter_map(|it| it.file_name()?.to_str()?.strip_prefix(PREFIX)?.parse().ok())
}

/// The mirror writes a new copy before it frees the old one. That always fits while half of `/dev/shm` is free.
pub fn check_room_for_mirror(more_bytes: u64) -> Result {
    let (free_bytes, total_bytes) = space()?;
    if free_bytes.saturating_sub(more_bytes) < total_bytes / 2 {
        return Err(Error::NoRoom);
    }
    Ok(())
}

/// Returns the free and the total bytes.
fn space() -> Result<(u64, u64)> {
    let system = fs::statvfs(SHARED_MEMORY).map_err(cannot("use /dev/shm"))?;
    if system.f_flag.contains(fs::StatVfsMountFlags::RDONLY) {
        return Err(cannot("write to /dev/shm")(rustix::io::Errno::ROFS));
    }
    Ok(match cfgstore_os::free_bytes(&system) {
        Some(free_bytes) => (free_bytes, system.f_blocks.saturating_mul(system.f_frsize)),
        None => (u64::MAX, u64::MAX),
    })
}

impl Folder {
    /// Opens or creates the folder of this process's user.
    pub fn own() -> Result<Folder> {
        let user = effective_user_id();
        match DirBuilder::new().mode(0o700).create(path_of(user)) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(cannot("write to /dev/shm")(error)),
            _ => Folder::of(user),
        }
    }

    /// Anybody can create a folder of this name first, and its records would run as PHP code.
    pub fn of(user: u32) -> Result<Folder> {
        let path = path_of(user);
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let opened = fs::open(&path, flags, Mode::empty()).map(File::from);
        let found = match &opened {
            Ok(folder) => folder.metadata(),
            Err(_) => Path::new(&path).symlink_metadata(),
        };
        let found = found.map_err(cannot("use /dev/shm"))?;
        if !found.is_dir() || found.uid() != user || found.mode() & 0o077 != 0 {
            return Err(Error::NotPrivate(path));
        }
        opened.map(Folder).map_err(cannot("use /dev/shm"))
    }

    pub fn names(&self) -> Vec<Name> {
        let entries = fs::Dir::read_from(&self.0)
            .into_iter()
            .flatten()
            .map_while(|it| it.ok());
        entries
            .take(2 * MAX_RECORDS)
            .filter_map(|it| Name::parse(it.file_name().to_str().ok()?))
            .collect()
    }

    fn open(&self, name: &Name, flags: OFlags) -> Result<File> {
        let flags = flags | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = fs::openat(&self.0, name.text(), flags, Mode::RUSR | Mode::WUSR);
        file.map(File::from).map_err(cannot("write to /dev/shm"))
    }

    pub fn read(&self, name: &Name) -> Option<Record> {
        Record::read(self.open(name, OFlags::RDONLY).ok()?)
    }

    pub fn create(&self, name: &Name) -> Result<File> {
        self.open(
            name,
            OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | OFlags::EXCL,
        )
    }

    pub fn reopen(&self, name: &Name) -> Result<File> {
        self.open(name, OFlags::WRONLY | OFlags::APPEND)
    }

    /// A running build keeps its record open, so a removed one never appears again.
    pub fn remove(&self, is_meant: impl Fn(&Name) -> bool) {
        for name in self.names().into_iter().filter(is_meant) {
            // Another process may have been quicker.
            let _ = fs::unlinkat(&self.0, name.text(), AtFlags::empty());
        }
    }

    /// Checks the limits before a write, and deletes records where that helps.
    pub fn make_room(&self, more_bytes: u64) -> Result {
        if let Err(error) = check_room_for_mirror(0) {
            self.remove(|_| true);
            return Err(error);
        }
        check_room_for_mirror(more_bytes)?;
        self.check_share(more_bytes).or_else(|_| {
            self.remove(|name| {
                self.read(name)
                    .is_none_or(|it| it.age > PROTECTED_AGE || !it.header.is_current())
            });
            self.check_share(more_bytes)
        })
    }

    pub fn check_share(&self, more_bytes: u64) -> Result {
        let names = self.names();
        let files = names
            .iter()
            .flat_map(|it| fs::statat(&self.0, it.text(), AtFlags::SYMLINK_NOFOLLOW));
        let used_bytes: u64 = files.map(|it| it.st_blocks as u64 * 512).sum();
        if names.len() >= MAX_RECORDS || used_bytes + more_bytes > MAX_BYTES.min(space()?.1 / SHARE_DIVISOR) {
            return Err(Error::OverShare);
        }
        Ok(())
    }

    pub fn is_building(&self, name: &Name) -> bool {
        is_byte_locked(&self.0, byte_of(name)).unwrap_or_default()
    }

    /// Takes a record's slot and one of the user's builders, until this folder is closed. It never waits.
    pub fn claim(&self, name: &Name) -> Result<bool> {
        for builder in 0..MAX_BUILDERS {
            if self.take(builder)? {
                return self.take(byte_of(name));
            }
        }
        Ok(false)
    }

    /// A folder allows only shared locks. Of two processes that try at once, both may give up, but never both succeed.
    fn take(&self, byte: u64) -> Result<bool> {
        let failed = cannot("lock a folder in /dev/shm");
        set_byte_lock(&self.0, ByteLock::Shared, byte).map_err(&failed)?;
        let is_taken = is_byte_locked(&self.0, byte).map_err(&failed)?;
        if is_taken {
            set_byte_lock(&self.0, ByteLock::None, byte).map_err(&failed)?;
        }
        Ok(!is_taken)
    }
}

/// An offset is a signed number.
fn byte_of(name: &Name) -> u64 {
    MAX_BUILDERS + (name.slot >> 2)
}

/// Deletes this user's records of an environment's canaries.
pub fn remove_canaries(cluster_id: u64, environment: &str) {
    if let Ok(folder) = Folder::of(effective_user_id()) {
        let environment = Name::of_environment(cluster_id, environment);
        folder.remove(|it| it.environment == environment && it.canaries > 0);
    }
}

/// Deletes this user's records of an application.
pub fn remove_of_application(application: &Path) {
    if let Ok(folder) = Folder::of(effective_user_id()) {
        let application = Name::of_application(application);
        folder.remove(|it| it.application == application);
    }
}

/// Deletes records by their application and environment, as far as the caller may.
pub fn remove_for_all_users(is_meant: impl Fn(&Path, &str) -> bool) {
    for folder in users().flat_map(Folder::of) {
        folder.remove(|name| {
            folder
                .read(name)
                .is_some_and(|it| is_meant(&it.header.application, &it.header.environment))
        });
    }
}
