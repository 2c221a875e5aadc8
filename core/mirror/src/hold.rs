//! The locks with which a reader of a mirror (the host's copy of the store in shared memory) shows that it uses a
//! mapped file, so that the [publisher](crate::reclaim) can free the others. `core/mirror/formats/mirror.md` specifies
//! the protocol.
//!
//! A *hold* is a read lock on an open file description, the kernel's object behind a descriptor (an OFD lock). Usually
//! that is the description of the mapping, so the hold lasts exactly as long as the mapping, also in forked children. A
//! reader that *parks* keeps its mappings while it is idle, but lets the publisher free them. It locks a second
//! description, and only while it reads.
//!
//! A file that can be freed has two names. Readers that take holds open the second one. Whoever opens the first name
//! may read without a hold, so the publisher never frees that file.

use std::fs::{File, Metadata};
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;

use cfgstore_common::IgnorePoison;

use crate::control::FileId;
use crate::sys::{self, Lock};
use crate::{ReadError, shared, trust};

/// The offset between the numbers in a file's two names. The first name has the file's generation (its version number),
/// and the second has that plus this offset. No real generation is so high.
const SECOND_NAME_OFFSET: u64 = 10_000_000_000_000_000_000;

/// Returns the number in the name under which readers that take holds open a generation.
pub(crate) fn second_name_number(number: u64) -> u64 {
    number.saturating_add(SECOND_NAME_OFFSET)
}

/// A file that may be mapped.
pub(crate) struct OpenedFile {
    pub file: File,
    pub metadata: Metadata,
    /// For a reader that parks, the counter of holds, which starts at one. Without it, the file stays usable for as
    /// long as it is mapped.
    pub holds: Option<HoldCounter>,
}

/// Opens a file under its second name with a hold, or else under its first name, which keeps the publisher from ever
/// freeing it.
pub(crate) fn open(first: &Path, second: &Path, owner: u32, parks: bool) -> Result<OpenedFile, ReadError> {
    if let Some(opened) = open_held(second, owner, parks) {
        return Ok(opened);
    }
    let (file, metadata) = trust::open_file(first, Some(owner))?;
    Ok(OpenedFile {
        file,
        metadata,
        holds: None,
    })
}

/// Opens a file under its second name, and takes a hold. Returns `None` if either fails, or the file has been removed.
fn open_held(path: &Path, owner: u32, parks: bool) -> Option<OpenedFile> {
    let (file, metadata) = trust::open_file(path, Some(owner)).ok()?;
    let holds = if parks {
        HoldCounter::open(path, owner, &metadata)
    } else {
        None
    };
    // Without a separate description for holds, the one that will be mapped takes the lock, and keeps it.
    if holds.is_none() {
        sys::lock_file(&file, Lock::Shared).ok()?;
    }

    // The publisher frees only files without a name. So if this one still has a name, the hold came in time.
    if file.metadata().ok()?.nlink() == 0 {
        return None;
    }
    Some(OpenedFile {
        file,
        metadata,
        holds,
    })
}

/// Counts the holds on one file in a reader that parks. The lock is taken for the first, and released with the last.
#[derive(Debug)]
pub(crate) struct HoldCounter(Mutex<HoldState>);

#[derive(Debug)]
struct HoldState {
    /// `None` once a hold was refused.
    file: Option<File>,
    /// The value of [`sys::forks`] before `file` was opened.
    forks: u64,
    /// The present number of holds.
    count: usize,
    /// How often the count has risen from zero, each time at the cost of a lock.
    locks_taken: u64,
}

impl HoldState {
    /// Opens the file again if the process has forked, and returns whether the description is now this process's alone.
    /// After a fork, parent and child share the description, so an unlock by one would take the hold from both. The
    /// shared description is therefore closed without an unlock. Its lock ends when the last process has closed it.
    fn reopen_after_fork(&mut self) -> bool {
        let forks = sys::forks();
        if forks != self.forks
            && let Some(shared) = &self.file
            && let Ok(file) = File::open(format!("/proc/self/fd/{}", shared.as_raw_fd()))
        {
            self.file = Some(file);
            self.forks = forks;
        }
        forks == self.forks
    }

    fn set_lock(&self, lock: Lock) -> bool {
        self.file
            .as_ref()
            .is_some_and(|file| sys::lock_file(file, lock).is_ok())
    }

    fn unlock(&mut self) {
        if self.reopen_after_fork() {
            // A failure is harmless: the lock that remains only keeps the publisher from freeing the file.
            self.set_lock(Lock::None);
        }
    }
}

impl HoldCounter {
    /// Opens a second description of the `mapped` file, and takes the first hold.
    fn open(path: &Path, owner: u32, mapped: &Metadata) -> Option<HoldCounter> {
        if !sys::count_forks() {
            return None;
        }
        let forks = sys::forks();
        let (file, metadata) = trust::open_file(path, Some(owner)).ok()?;
        sys::lock_file(&file, Lock::Shared).ok()?;
        let state = HoldState {
            file: Some(file),
            forks,
            count: 1,
            locks_taken: 1,
        };
        (FileId::of(&metadata) == FileId::of(mapped)).then(|| HoldCounter(Mutex::new(state)))
    }

    /// Adds a hold, and returns false if the publisher has freed the file or the lock fails. `is_marked` reads the
    /// mapping's first byte, in which the publisher marks a freed file.
    pub fn add(&self, is_marked: impl FnOnce() -> bool) -> bool {
        let mut state = self.0.lock().ignore_poison();
        if state.count == 0 {
            state.locks_taken += 1;
            state.reopen_after_fork();
            if !shared::may_use(|| state.set_lock(Lock::Shared), is_marked) {
                state.unlock();
                // Close the file, because a process without free descriptors needs this one to open the successor.
                state.file = None;
                return false;
            }
        }
        state.count += 1;
        true
    }

    pub fn locks_taken(&self) -> u64 {
        self.0.lock().ignore_poison().locks_taken
    }

    pub fn release(&self) {
        let mut state = self.0.lock().ignore_poison();
        state.count -= 1;
        if state.count == 0 {
            state.unlock();
        }
    }
}
