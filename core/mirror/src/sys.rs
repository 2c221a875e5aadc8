//! Everything that needs `unsafe`: mappings, the control page's shared words, futex, file locks.
//!
//! The safe wrappers rely on these invariants: a snapshot file never changes once it has its final name.
//! The one exception is a file on which a reader
//! has given up its [hold](crate::hold); it then reads only the mark until it has a hold again. Readers check file permissions, so
//! only the publisher's user could break them. The control page, the copy, the journal and the workers page do change while mapped,
//! so their words are accessed only through atomics.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::ptr::NonNull;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

pub(crate) use cfgstore_os::{ByteLock as Lock, is_byte_locked};
use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::{Errno, retry_on_intr};

use crate::shared::ControlWords;

#[cfg(not(all(target_os = "linux", target_endian = "little", target_pointer_width = "64")))]
compile_error!(
    "the mirror is for 64-bit little-endian Linux: it needs futexes, and its format is little-endian"
);

/// Size of the control file and of its mapping.
pub(crate) const CONTROL_BYTES: usize = 4096;

/// Returns `CLOCK_BOOTTIME` in milliseconds. Heartbeats use this clock because it is monotonic, includes
/// suspend time, and is the same for all processes in a time namespace.
pub fn boot_ms() -> u64 {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: `time` is writable. The call fails only for an unknown clock, and this one exists since Linux
    // 2.6.39.
    unsafe { libc::clock_gettime(libc::CLOCK_BOOTTIME, &mut time) };
    time.tv_sec as u64 * 1_000 + time.tv_nsec as u64 / 1_000_000
}

/// A shared mapping of the start of a file, unmapped on drop.
#[derive(Debug)]
pub(crate) struct Mapping {
    at: NonNull<u8>,
    len: usize,
}

// SAFETY: the range stays mapped and never moves. `Content` and `ControlMapping` are responsible for sound
// access.
unsafe impl Send for Mapping {}
// SAFETY: as above.
unsafe impl Sync for Mapping {}

impl Mapping {
    /// Maps the first `len` bytes of `file`. `len` must be non-zero and at most the file's size.
    pub(crate) fn new(file: &File, len: usize, writable: bool) -> io::Result<Mapping> {
        let protection = if writable {
            libc::PROT_READ | libc::PROT_WRITE
        } else {
            libc::PROT_READ
        };
        // SAFETY: a new shared mapping at an address of the kernel's choice touches no memory of ours; the
        // result is checked.
        let at = unsafe {
            libc::mmap(
                std::ptr::null_mut(),
                len,
                protection,
                libc::MAP_SHARED,
                file.as_raw_fd(),
                0,
            )
        };
        if at == libc::MAP_FAILED {
            return Err(io::Error::last_os_error());
        }
        let at = NonNull::new(at.cast()).ok_or_else(|| io::Error::other("mapped at address zero"))?;
        Ok(Mapping { at, len })
    }

    /// Returns whether the publisher has marked the file as freed. This needs no hold.
    pub(crate) fn is_marked(&self) -> bool {
        // SAFETY: the first byte is mapped, and a freed file keeps it.
        unsafe { self.at.read_volatile() == 0 }
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: this range was mapped by us and no borrow outlives `self`.
        unsafe { libc::munmap(self.at.as_ptr().cast(), self.len) };
    }
}

/// Files up to this size are copied, which is cheaper than mapping, page faults and unmapping. The limit is
/// below malloc's mmap threshold.
pub(crate) const COPY_MAX_BYTES: usize = 64 << 10;

/// The bytes of a whole immutable file: a copy, or a read-only mapping.
#[derive(Debug)]
pub(crate) struct Content {
    at: NonNull<u8>,
    len: usize,
    memory: Memory,
}

/// The owner of a `Content`'s bytes.
#[derive(Debug)]
enum Memory {
    /// A leaked box that `Content::drop` frees.
    Copied,
    Mapped(Mapping),
}

// SAFETY: the bytes are only read and never move; sharing them is sharing a `&[u8]`.
unsafe impl Send for Content {}
// SAFETY: as above.
unsafe impl Sync for Content {}

impl Content {
    /// Copies or maps `file`. `len` must be its size and greater than 0.
    pub(crate) fn new(file: &File, len: usize) -> io::Result<Content> {
        if len <= COPY_MAX_BYTES {
            let mut copy = vec![0; len].into_boxed_slice();
            file.read_exact_at(&mut copy, 0)?;
            return Ok(Content::owned(copy));
        }
        let whole = Mapping::new(file, len, false)?;
        Ok(Content {
            at: whole.at,
            len,
            memory: Memory::Mapped(whole),
        })
    }

    pub(crate) fn owned(copy: Box<[u8]>) -> Content {
        Content {
            len: copy.len(),
            at: NonNull::from(Box::leak(copy)).cast(),
            memory: Memory::Copied,
        }
    }

    /// See [`Mapping::is_marked`].
    pub(crate) fn is_marked(&self) -> bool {
        matches!(&self.memory, Memory::Mapped(whole) if whole.is_marked())
    }

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: `memory` keeps `len` readable bytes at `at` until `self` is dropped, and neither a copy nor
        // the file changes (see above).
        unsafe { std::slice::from_raw_parts(self.at.as_ptr(), self.len) }
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        if let Memory::Copied = self.memory {
            let copy = std::ptr::slice_from_raw_parts_mut(self.at.as_ptr(), self.len);
            // SAFETY: `owned` leaked this box, and no borrow outlives `self`.
            drop(unsafe { Box::from_raw(copy) });
        }
    }
}

const _: () = assert!(std::mem::offset_of!(ControlWords, generation) == 64);
const _: () = assert!(std::mem::offset_of!(ControlWords, journal) == 80);
const _: () = assert!(std::mem::offset_of!(ControlWords, heartbeat_boot_ms) == 128);
const _: () = assert!(std::mem::offset_of!(ControlWords, publisher_pid) == 136);
const _: () = assert!(std::mem::offset_of!(ControlWords, flags) == 140);
const _: () = assert!(std::mem::offset_of!(ControlWords, alive_boot_ms) == 144);
const _: () = assert!(std::mem::offset_of!(ControlWords, withdrawn_before) == 192);
const _: () = assert!(std::mem::size_of::<ControlWords>() <= CONTROL_BYTES);

/// A shared mapping of a control page. A read-only mapping allows only loads.
#[derive(Debug)]
pub(crate) struct ControlMapping(Mapping);

impl ControlMapping {
    /// Maps `file`, whose size the caller has found to be [`CONTROL_BYTES`].
    pub(crate) fn new(file: &File, writable: bool) -> io::Result<ControlMapping> {
        Mapping::new(file, CONTROL_BYTES, writable).map(ControlMapping)
    }

    #[inline]
    pub(crate) fn words(&self) -> &ControlWords {
        // SAFETY: `ControlWords` fits the mapping (asserted above), a mapping is page-aligned, every bit pattern is
        // valid for its fields, those that change are atomics, and 64-bit atomic loads are allowed on
        // read-only memory on this target.
        unsafe { self.0.at.cast::<ControlWords>().as_ref() }
    }
}

/// A shared mapping of `N` words of a file. A read-only mapping allows only loads.
#[derive(Debug)]
pub(crate) struct SharedWords<const N: usize>(Mapping);

impl<const N: usize> SharedWords<N> {
    /// Maps the words from index `first` on. They must be within the file.
    pub(crate) fn new(file: &File, first: usize, writable: bool) -> io::Result<Self> {
        Mapping::new(file, (first + N) * 8, writable).map(SharedWords)
    }

    #[inline]
    pub(crate) fn get(&self) -> &[AtomicU64; N] {
        // SAFETY: the mapping is page-aligned and ends with these words, and any bits are a valid atomic.
        unsafe { self.0.at.add(self.0.len - N * 8).cast().as_ref() }
    }
}

/// Locks one byte without blocking, until `file` and all its mappings are closed. Unlike a classic record
/// lock, this also excludes other threads, and survives when the process closes another descriptor.
pub(crate) fn lock_byte(file: &File, offset: u64) -> io::Result<()> {
    cfgstore_os::set_byte_lock(file, Lock::Exclusive, offset)
}

/// Sets the lock of a generation file without blocking. It lasts like that of [`lock_byte`].
pub(crate) fn lock_file(file: &File, lock: Lock) -> io::Result<()> {
    cfgstore_os::set_byte_lock(file, lock, 0)
}

static FORKS: AtomicU64 = AtomicU64::new(0);

/// Makes [`forks`] work, and returns whether that succeeded.
pub(crate) fn count_forks() -> bool {
    extern "C" fn before_fork() {
        FORKS.fetch_add(1, Ordering::SeqCst);
    }
    // Nobody waits for this flag, so a child cannot inherit a held lock. A second handler would do no harm.
    static IS_COUNTING: AtomicBool = AtomicBool::new(false);
    // SAFETY: the handler is in this shared object, and libc unregisters it when the object is unloaded.
    let register = || unsafe { libc::pthread_atfork(Some(before_fork), None, None) } == 0;
    if !IS_COUNTING.load(Ordering::Acquire) && register() {
        IS_COUNTING.store(true, Ordering::Release);
    }
    IS_COUNTING.load(Ordering::Acquire)
}

/// Returns a number that each fork changes. Unlike [`cfgstore_os::forks`], it changes in the parent too.
pub(crate) fn forks() -> u64 {
    FORKS.load(Ordering::SeqCst)
}

/// Sleeps until `word` is woken, the timeout expires or a signal arrives. Returns immediately if the low 32
/// bits of `word` and `seen` differ. The result is false only after a signal, and the caller must check
/// `word` again.
pub(crate) fn futex_wait(word: &AtomicU64, seen: u64, timeout: Duration) -> bool {
    let timeout = libc::timespec {
        tv_sec: timeout.as_secs().min(i32::MAX as u64) as i64,
        tv_nsec: libc::c_long::from(timeout.subsec_nanos() as i32),
    };
    // SAFETY: on a little-endian machine the address of a u64 is that of its low u32, aligned and mapped; the
    // kernel only reads it (a read-only shared mapping is allowed for FUTEX_WAIT). Not private: the waker is
    // another process.
    let result = unsafe {
        libc::syscall(
            libc::SYS_futex,
            word.as_ptr(),
            libc::FUTEX_WAIT,
            seen as u32,
            &raw const timeout,
        )
    };
    result == 0 || io::Error::last_os_error().kind() != io::ErrorKind::Interrupted
}

/// Wakes all waiters on `word` in all processes.
pub(crate) fn futex_wake_all(word: &AtomicU64) {
    // SAFETY: the address is mapped; waking accesses no memory.
    unsafe { libc::syscall(libc::SYS_futex, word.as_ptr(), libc::FUTEX_WAKE, i32::MAX) };
}

/// An open file with an exclusive `flock`.
#[derive(Debug)]
pub(crate) struct LockedFile(File);

impl LockedFile {
    /// Locks `file` without blocking. The inner `Err` returns the file if the lock is already held.
    pub(crate) fn try_lock(file: File) -> io::Result<Result<LockedFile, File>> {
        Ok(match cfgstore_os::try_lock(&file)? {
            true => Ok(LockedFile(file)),
            false => Err(file),
        })
    }

    pub(crate) fn file(&mut self) -> &mut File {
        &mut self.0
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        cfgstore_os::unlock(&self.0);
    }
}

/// Preallocates the file, so that neither writes nor reads through a mapping can run out of space. File
/// systems without `fallocate` are accepted, because every byte is written anyway.
pub(crate) fn reserve(file: &File, len: u64) -> io::Result<()> {
    // A failing `fallocate` would briefly use all free space and make other programs' writes fail.
    if free_bytes(file)?.is_some_and(|free| free < len) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), 0, len)) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
        allocated => Ok(allocated?),
    }
}

/// Returns the available space on the file's file system, or `None` if it is unlimited.
pub(crate) fn free_bytes(file: &File) -> io::Result<Option<u64>> {
    Ok(cfgstore_os::free_bytes(&rustix::fs::fstatvfs(file)?))
}

/// Returns a cryptographically secure random number.
pub(crate) fn random_u64() -> io::Result<u64> {
    let mut bytes = [0; 8];
    // SAFETY: writes at most eight bytes into `bytes`. Requests up to 256 bytes are never cut short once they
    // succeed.
    let got = unsafe { libc::getrandom(bytes.as_mut_ptr().cast(), bytes.len(), 0) };
    if got != bytes.len() as isize {
        return Err(io::Error::last_os_error());
    }
    Ok(u64::from_le_bytes(bytes))
}
