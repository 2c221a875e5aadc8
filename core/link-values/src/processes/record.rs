//! Lets a process record which values of an environment it has, and lets the host's server read all those records.
//!
//! A record is a few shared locks on single bytes of one empty file. Their offsets are the content:
//!
//! | offsets from | a lock means | the bits of its offset |
//! |---|---|---|
//! | 0 | Some process has these values. | the [packed](ValuesId::pack) id of the values |
//! | [`PROCESS_LOCKS_START`] | This is that process. | a hash of the packed id, the role, the process id |
//! | [`ACTIVITY_LOCKS_START`] | A worker is in a job, or is paused. | the job's start or 0, the process id |
//!
//! For example, a busy worker holds three locks: one for its values, one that ties its process id to those values, and
//! one for its job.
//!
//! A record therefore needs no server, no shared memory and no writable disk. It passes to a forked child, and ends
//! with the last process that has it. The server's user can see it, although that user may not look into other users'
//! processes.
//!
//! The packed id has 61 bits, and leaves no room for a process id. So a second lock names the process, and a reader
//! joins the two by a shorter hash of the packed id.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString};
use std::fs::{File, Permissions};
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use cfgstore_links::Role;
use cfgstore_os::data_dir::LINKED_PROCESSES;
use cfgstore_os::{ByteLock, locked_ranges, set_byte_lock};
use rustix::fs::{Mode, OFlags};
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use super::{Process, ProcessValues, Processes};
use crate::ValuesId;
use crate::values::fold_to_u32;

/// The first offset of the locks that name processes. The locks for values lie before it.
const PROCESS_LOCKS_START: u64 = 1 << 61;
/// The first offset of the locks that show activities.
const ACTIVITY_LOCKS_START: u64 = 2 << 61;
const LOCKS_END: u64 = 3 << 61;
/// The bits of a process id in an offset. Linux has no higher ids.
const PID_BITS: u32 = 22;
const ROLE_BITS: u32 = 7;
/// The most locks that are read from one part of the file.
const MAX_LOCKS: usize = 4_096;
/// The lowest descriptor that a record uses. A lower one could be closed by accident, which ends the record: a daemon
/// reopens its standard streams, and a shell script chooses low numbers itself.
const MIN_DESCRIPTOR: i32 = 32;

/// A state in which a queue worker should not be restarted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Somebody has paused it.
    Paused,
    /// It began a job so many seconds after the boot.
    JobSince(u32),
}

/// The record of this process. Dropping it ends the record, unless another process shares it.
pub struct UsageRecord {
    path: CString,
    file: OwnedFd,
    values: ValuesId,
    role: Role,
    /// The offset of the lock that shows the present activity.
    activity: Option<u64>,
}

const OPEN_FLAGS: OFlags = OFlags::CLOEXEC.union(OFlags::NOFOLLOW).union(OFlags::NONBLOCK);

/// Opens the file, and takes the two locks that make up a record. They last as long as the descriptor.
fn open_and_lock(path: &CStr, values: ValuesId, role: Role) -> io::Result<OwnedFd> {
    let file = fcntl_dupfd_cloexec(rustix::fs::open(path, OPEN_FLAGS, Mode::empty())?, MIN_DESCRIPTOR)?;

    // From the high bits to the low ones: the part of the file, 32 bits of hash, the role, the process id.
    let values_and_role = u64::from(fold_to_u32(values.pack())) << ROLE_BITS | role as u64;
    let process_offset = PROCESS_LOCKS_START | values_and_role << PID_BITS | u64::from(std::process::id());
    set_byte_lock(&file, ByteLock::Shared, process_offset)?;
    set_byte_lock(&file, ByteLock::Shared, values.pack())?;
    Ok(file)
}

impl Activity {
    /// Returns the offset of the lock that shows this activity for this process.
    fn offset(self) -> u64 {
        let since = match self {
            Activity::Paused => 0,
            // 0 is reserved for a pause.
            Activity::JobSince(secs) => secs.max(1),
        };
        ACTIVITY_LOCKS_START | u64::from(since) << PID_BITS | u64::from(std::process::id())
    }

    /// Reverses [`Activity::offset`].
    fn from_offset(offset: u64) -> Activity {
        match (offset >> PID_BITS) as u32 {
            0 => Activity::Paused,
            since => Activity::JobSince(since),
        }
    }
}

impl UsageRecord {
    /// Creates the file for all records. It stays empty, and the folder decides who reaches it.
    pub fn create_file(folder: &Path) -> io::Result<()> {
        let path = folder.join(LINKED_PROCESSES);
        let file = rustix::fs::open(path, OPEN_FLAGS | OFlags::CREATE, Mode::RUSR)?;
        File::from(file).set_permissions(Permissions::from_mode(0o644))
    }

    /// Records this process for the server whose socket is in `folder`.
    pub fn new(folder: &Path, values: ValuesId, role: Role) -> io::Result<UsageRecord> {
        let path = CString::new(folder.join(LINKED_PROCESSES).as_os_str().as_bytes())?;
        Ok(UsageRecord {
            file: open_and_lock(&path, values, role)?,
            path,
            values,
            role,
            activity: None,
        })
    }

    /// Returns the kind of this process.
    pub fn role(&self) -> Role {
        self.role
    }

    /// Takes the locks again with the present process id and this role, as a forked child must. If that fails, the old
    /// record stays. It allocates nothing, and so is safe after a fork.
    pub fn relock_as(&mut self, role: Role) {
        if let Ok(file) = open_and_lock(&self.path, self.values, role) {
            self.file = file;
            self.role = role;
            self.activity = None;
        }
    }

    /// Clears close-on-exec, so that the record passes to the program that this process executes, and to that program's
    /// children.
    pub fn inherit_across_exec(&self) -> io::Result<()> {
        Ok(fcntl_setfd(&self.file, FdFlags::empty())?)
    }

    /// Publishes a worker's activity. `None` means that it is idle.
    pub fn set_activity(&mut self, activity: Option<Activity>) {
        // The new lock is taken before the old one is released, so that the worker never looks idle in between.
        let offset = activity.map(Activity::offset);
        let previous_offset = std::mem::replace(&mut self.activity, offset);
        if offset == previous_offset {
            return;
        }

        // A failure is no error, because without its lock the worker only looks idle.
        if let Some(offset) = offset {
            let _ = set_byte_lock(&self.file, ByteLock::Shared, offset);
        }
        if let Some(previous_offset) = previous_offset {
            let _ = set_byte_lock(&self.file, ByteLock::None, previous_offset);
        }
    }
}

/// Reads the records of all processes. It fails if a record could be missing.
pub fn read_records(folder: &Path) -> io::Result<Processes> {
    let path = folder.join(LINKED_PROCESSES);
    let file = File::from(rustix::fs::open(path, OPEN_FLAGS, Mode::empty())?);

    let list = read_processes(&file)?;
    let activities = locked_offsets(&file, ACTIVITY_LOCKS_START..LOCKS_END)?
        .map(|offset| (process_id_at(offset), Activity::from_offset(offset)))
        .collect();
    Ok(Processes {
        list,
        activities,
        ..Processes::default()
    })
}

/// Joins the locks that show values with those that name their processes. The result is sorted by their ids.
fn read_processes(file: &File) -> io::Result<Vec<Process>> {
    let packed_ids = locked_offsets(file, 0..PROCESS_LOCKS_START)?;

    let mut processes_by_hash = BTreeMap::<u32, Vec<(u32, Role)>>::new();
    for offset in locked_offsets(file, PROCESS_LOCKS_START..ACTIVITY_LOCKS_START)? {
        let hash = (offset >> (PID_BITS + ROLE_BITS)) as u32;
        let role = Role::from_number((offset >> PID_BITS) as u32 % (1 << ROLE_BITS));
        processes_by_hash
            .entry(hash)
            .or_default()
            .push((process_id_at(offset), role));
    }

    let mut recorded = Vec::new();
    for packed_id in packed_ids {
        // The locks are not read atomically. If a parent ends and its forked child takes over meanwhile, both of their
        // process ids can be missed. The values then get a process with the id 0, for "unknown".
        let processes = processes_by_hash
            .remove(&fold_to_u32(packed_id))
            .unwrap_or_else(|| vec![(0, Role::Command)]);
        let values = ValuesId::unpack(packed_id);
        for (id, role) in processes {
            recorded.push(Process::new(id, role, ProcessValues::Known(values)));
        }
    }
    recorded.sort_by_key(|process| process.id);
    Ok(recorded)
}

/// Returns the offsets of the locked bytes in a part of the file. It fails on a lock of more than one byte, which only
/// another program takes, and which could hide records.
fn locked_offsets(file: &File, part: Range<u64>) -> io::Result<impl Iterator<Item = u64>> {
    let locks = locked_ranges(file, part, MAX_LOCKS)?;
    if locks.iter().any(|lock| lock.end - lock.start != 1) {
        return Err(io::Error::other("another program has locked it"));
    }
    Ok(locks.into_iter().map(|lock| lock.start))
}

fn process_id_at(offset: u64) -> u32 {
    (offset % (1 << PID_BITS)) as u32
}
