//! A process says what it has with shared locks on an empty file. Their offsets are the content.
//!
//! So a record needs no server, no mirror and no writable disk. It passes to a forked child, ends with the last process
//! that has it, and is visible to the server's user, who may not look into other users' processes.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::fs::{File, Permissions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use cfgstore_links::Role;
use cfgstore_os::data_dir::LINKED_PROCESSES;
use cfgstore_os::{ByteLock, locked_ranges, set_byte_lock};
use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use crate::Values;
use crate::values::fold;

/// The starts of the file's parts. The words of [`Values`] lie before them.
const HOLDERS: u64 = 1 << 61;
const ACTIVITIES: u64 = 2 << 61;
const END: u64 = 3 << 61;
/// Linux has no higher ids.
const ID_BITS: u32 = 22;
const ROLE_BITS: u32 = 7;
const MAX_LOCKS: usize = 4_096;
const FIRST_DESCRIPTOR: i32 = 32;

/// Why a worker should be left alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Somebody has paused it.
    Paused,
    /// It began a job so many seconds after the boot.
    JobSince(u32),
}

/// Dropping it ends the record, unless another process shares it.
pub struct Record {
    path: CString,
    file: OwnedFd,
    values: Values,
    role: Role,
    activity: Option<u64>,
}

const FLAGS: OFlags = OFlags::CLOEXEC.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK);

fn lock(path: &CStr, values: Values, role: Role) -> io::Result<OwnedFd> {
    // A daemon closes and reopens its standard streams, and a shell script chooses low numbers itself.
    let file = fcntl_dupfd_cloexec(rustix::fs::open(path, FLAGS, Mode::empty())?, FIRST_DESCRIPTOR)?;
    let holder = (u64::from(fold(values.word())) << ROLE_BITS | role as u64) << ID_BITS;
    set_byte_lock(
        &file,
        ByteLock::Shared,
        HOLDERS | holder | u64::from(std::process::id()),
    )?;
    set_byte_lock(&file, ByteLock::Shared, values.word())?;
    Ok(file)
}

impl Record {
    /// Records this process for the server whose socket is in `folder`.
    pub fn new(folder: &Path, values: Values, role: Role) -> io::Result<Record> {
        let path = CString::new(folder.join(LINKED_PROCESSES).as_os_str().as_bytes())?;
        Ok(Record {
            file: lock(&path, values, role)?,
            path,
            values,
            role,
            activity: None,
        })
    }

    /// Returns what the process is.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Records this process anew, and keeps the old record if that fails. It allocates nothing, so it may follow a fork.
    pub fn renew(&mut self, role: Role) {
        if let Ok(file) = lock(&self.path, self.values, role) {
            (self.file, self.role, self.activity) = (file, role, None);
        }
    }

    /// Lets the program that replaces this process keep the record, and its children too.
    pub fn pass_on(&self) -> io::Result<()> {
        Ok(fcntl_setfd(&self.file, FdFlags::empty())?)
    }

    /// Says what a worker is doing.
    pub fn set_activity(&mut self, activity: Option<Activity>) {
        let offset = activity.map(|it| {
            let since = match it {
                Activity::Paused => 0,
                Activity::JobSince(secs) => secs.max(1),
            };
            ACTIVITIES | u64::from(since) << ID_BITS | u64::from(std::process::id())
        });
        let former = std::mem::replace(&mut self.activity, offset);
        for (kind, byte) in [(ByteLock::Shared, offset), (ByteLock::None, former)] {
            if let Some(byte) = byte.filter(|_| former != offset) {
                // Without this lock, the worker only looks idle.
                let _ = set_byte_lock(&self.file, kind, byte);
            }
        }
    }
}

/// A process that has a record. Its threads count once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Holder {
    /// Its id in its own namespace, or 0 if that is unknown.
    pub id: u32,
    /// What it has.
    pub values: Values,
    /// What it is.
    pub role: Role,
}

/// The records of all processes.
#[derive(Default)]
pub struct Records {
    /// They are sorted by their ids.
    pub holders: Vec<Holder>,
    /// The activities by the ids of their processes.
    pub activities: BTreeMap<u32, Activity>,
}

impl Records {
    /// Creates the file. It stays empty, and the folder decides who reaches it.
    pub fn prepare(folder: &Path) -> io::Result<()> {
        let file = rustix::fs::open(folder.join(LINKED_PROCESSES), FLAGS | OFlags::CREATE, Mode::RUSR)?;
        File::from(file).set_permissions(Permissions::from_mode(0o644))
    }

    /// Fails if a record could be missing.
    pub fn read(folder: &Path) -> io::Result<Records> {
        let file = File::from(rustix::fs::open(
            folder.join(LINKED_PROCESSES),
            FLAGS,
            Mode::empty(),
        )?);
        let offsets = |range| {
            let locks = locked_ranges(&file, range, MAX_LOCKS)?;
            match locks.iter().all(|it| it.end - it.start == 1) {
                true => Ok(locks.into_iter().map(|it| it.start)),
                false => Err(io::Error::other("another program has locked it")),
            }
        };
        let id = |offset: u64| (offset % (1 << ID_BITS)) as u32;
        let all_values = offsets(0..HOLDERS)?;
        let mut named = BTreeMap::<_, Vec<_>>::new();
        for offset in offsets(HOLDERS..ACTIVITIES)? {
            let role = Role::with_number((offset >> ID_BITS) as u32 % (1 << ROLE_BITS));
            named
                .entry((offset >> (ID_BITS + ROLE_BITS)) as u32)
                .or_default()
                .push((id(offset), role));
        }
        let mut records = Records::default();
        for word in all_values {
            // The search can miss both a parent that is just ending and the child that it has forked.
            let own = named
                .remove(&fold(word))
                .unwrap_or_else(|| vec![(0, Role::Command)]);
            let values = Values::of_word(word);
            records
                .holders
                .extend(own.into_iter().map(|(id, role)| Holder { id, values, role }));
        }
        records.holders.sort();
        for offset in offsets(ACTIVITIES..END)? {
            let since = (offset >> ID_BITS) as u32;
            records.activities.insert(
                id(offset),
                if since == 0 {
                    Activity::Paused
                } else {
                    Activity::JobSince(since)
                },
            );
        }
        Ok(records)
    }
}
