//! Large decoded values that the workers of one master process share.
//!
//! The first worker that reads such a value builds it in a System V segment, and the others attach that at the same
//! address, because the value holds pointers. The kernel does all the coordination, so no worker waits for another, and
//! one that is killed leaves nothing behind but, between two of its system calls, an empty segment:
//!
//! - A segment is marked for removal at once, so it ends with its last user. It takes no space in `/dev/shm`.
//! - Its creator gives it the mode 0700 when it is complete, and no worker uses it before.
//! - Only the creator's unix user can attach it, and a worker uses only those of its own user.
//!
//! Workers find segments through a table of hints. Every pool can write there, so a hint is never trusted: the segment
//! itself says what it holds. If anything fails, the worker keeps a private copy.

use std::cell::RefCell;
use std::ffi::c_int;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::mem::ManuallyDrop;
use std::ptr;
use std::rc::{Rc, Weak};
use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};

use ext_php_rs::types::Zval;

use super::now_ns;
use crate::engine::immutable::Plan;

/// A smaller text is not worth a segment.
pub const MIN_TEXT_BYTES: usize = 8 << 10;
/// Linux allows 4,096 segments by default, and other programs need some too.
const MAX_SEGMENTS: c_int = 1024;
/// Smaller segments may use only half of them, so that frequent changes leave some for the values that matter most.
const LARGE_BYTES: usize = 256 << 10;
/// Only the hints in use take memory.
const HINTS: usize = 1 << 16;
/// A value may use any hint of its group. Two that needed the same would displace each other in every worker.
const GROUP: usize = 4;
/// The bits of a hint that come from the hash of its label. They tell the values of a group apart.
const TAG_MASK: u64 = 0xfff << 20;
/// Segments begin at multiples of the largest page size.
const UNIT_BYTES: usize = 64 << 10;
/// They take turns in a range of 64 GiB. That lies its own size below the table, because the kernel places a process's
/// other mappings downwards from there.
const UNITS: usize = 1 << 20;
const SHM_INFO: c_int = 14;

/// The hints, followed by the number of units that were handed out. A hint is a segment's id, a tag and its first unit.
static TABLE: LazyLock<Option<&[AtomicU64]>> = LazyLock::new(|| cfgstore_local::shared_words(HINTS + 1));
/// Values point into the engine, which Apache loads at another address when it reloads. Zero turns sharing off.
static STARTUP: AtomicU64 = AtomicU64::new(0);
/// The process that has made the table. If it serves requests itself, it has nobody to share with.
static MASTER: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// This process's segments by their hints. Two of its stores may want the same, which has only one address.
    static ATTACHED: RefCell<Vec<(u64, Weak<Segment>)>> = RefCell::default();
}

/// Lets the processes that this one forks from now on share values.
pub fn share_values() {
    LazyLock::force(&TABLE);
    MASTER.store(std::process::id(), Relaxed);
    STARTUP.store(now_ns(), Relaxed);
}

/// An attached segment: the value, the length of its label, the label, and then the value's strings and tables.
///
/// It stays writable, because PHP makes harmless writes to immutable values. Opcache counts a reference to the path of
/// an included file, and `ldap_search()` rewinds an array.
pub struct Segment {
    start: *mut u8,
    pub size_bytes: usize,
}

const LABEL_LENGTH_AT: usize = size_of::<Zval>();
const LABEL_AT: usize = LABEL_LENGTH_AT + size_of::<usize>();

impl Drop for Segment {
    fn drop(&mut self) {
        // SAFETY: the segment is attached there.
        unsafe { libc::shmdt(self.start.cast()) };
    }
}

/// Where the value with a name is shared.
pub struct Place {
    table: &'static [AtomicU64],
    hint: &'static AtomicU64,
    tag: u64,
    /// The hint when it was last tried.
    seen: u64,
    label: Vec<u8>,
}

impl Place {
    /// `name` must identify the value, and the rights with which it was read. Returns `None` if it cannot be shared.
    pub fn of(name: &[u8]) -> Option<Place> {
        let startup = Some(STARTUP.load(Relaxed))
            .filter(|startup| *startup != 0 && MASTER.load(Relaxed) != std::process::id())?;
        let (table, user) = ((*TABLE)?, cfgstore_os::effective_user_id());
        let label = [&startup.to_ne_bytes()[..], &user.to_ne_bytes(), name].concat();
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&label);
        let (tag, first) = (
            (hash & TAG_MASK).max(1 << 20),
            hash as usize % HINTS / GROUP * GROUP,
        );
        let find = |is_it: &dyn Fn(u64) -> bool| {
            table[first..][..GROUP]
                .iter()
                .find(|hint| is_it(hint.load(Relaxed)))
        };
        let own = find(&|hint| hint & TAG_MASK == tag);
        Some(Place {
            table,
            hint: own.or_else(|| find(&|hint| hint == 0 || status(id_in(hint)).is_none()))?,
            tag,
            seen: 0,
            label,
        })
    }

    /// Returns the value if another worker has built it.
    pub fn find(&mut self) -> Option<(Zval, Rc<Segment>)> {
        self.seen = self.hint.load(Relaxed);
        let hint = Some(self.seen).filter(|hint| hint & TAG_MASK == self.tag)?;
        let known = ATTACHED.with_borrow(|all| {
            all.iter()
                .filter(|own| own.0 == hint)
                .find_map(|own| own.1.upgrade())
        });
        let segment = known.or_else(|| self.attach_complete(hint))?;
        let label = self.label_at(&segment);
        // SAFETY: the segment has these bytes, and no longer changes.
        let stored =
            || unsafe { std::slice::from_raw_parts(segment.start.add(LABEL_LENGTH_AT), label.len()) };
        let is_wanted = segment.size_bytes >= LABEL_LENGTH_AT + label.len() && stored() == label;
        // SAFETY: with this label, a worker of this master has placed a value at this address.
        is_wanted.then(|| (unsafe { segment.start.cast::<Zval>().read() }, segment))
    }

    fn attach_complete(&self, hint: u64) -> Option<Rc<Segment>> {
        let mut segment = self.attach(hint)?;
        // The id cannot pass to another segment while this one is attached.
        let status = status(id_in(hint))?;
        segment.size_bytes = status.shm_segsz;
        (status.shm_perm.cuid == cfgstore_os::effective_user_id() && status.shm_perm.mode & 0o777 == 0o700)
            .then(|| remember(hint, segment))
    }

    /// Builds the value for all workers.
    pub fn publish(&mut self, plan: &Plan) -> Option<(Zval, Rc<Segment>)> {
        let value_at = (LABEL_AT + size_of::<usize>() + self.label.len()).next_multiple_of(8);
        let (hint, segment) = self.create(value_at + plan.size_bytes())?;
        let (start, label) = (segment.start, self.label_at(&segment));
        // SAFETY: the new segment is writable, and has room for all three parts.
        let value = unsafe {
            // One call is cheaper than a fault for each page. Older kernels refuse it.
            libc::madvise(start.cast(), segment.size_bytes, libc::MADV_POPULATE_WRITE);
            let value = ManuallyDrop::new(plan.place(start.add(value_at)));
            ptr::copy_nonoverlapping(&*value, start.cast(), 1);
            ptr::copy_nonoverlapping(label.as_ptr(), start.add(LABEL_LENGTH_AT), label.len());
            ManuallyDrop::into_inner(value)
        };
        let mut status = status(id_in(hint))?;
        status.shm_perm.mode = 0o700;
        // SAFETY: the status is valid.
        let is_complete = unsafe { libc::shmctl(id_in(hint), libc::IPC_SET, &raw mut status) == 0 };
        let segment = remember(hint, segment);
        // Workers that read a change at the same time agree on the first copy.
        if is_complete && (self.hint.compare_exchange(self.seen, hint, Relaxed, Relaxed)).is_err() {
            return self.find().or(Some((value, segment)));
        }
        Some((value, segment))
    }

    /// Returns what a segment of this value has from [`LABEL_LENGTH_AT`] on. It includes the address.
    fn label_at(&self, segment: &Segment) -> Vec<u8> {
        let numbers = [self.label.len(), segment.start.addr()].map(usize::to_ne_bytes);
        [numbers.as_flattened(), &self.label].concat()
    }

    /// Returns a new, writable segment and its hint.
    fn create(&self, size_bytes: usize) -> Option<(u64, Segment)> {
        // `struct shm_info` is smaller, and begins with the number of segments.
        // SAFETY: zeros are a valid status.
        let mut totals: libc::shmid_ds = unsafe { std::mem::zeroed() };
        // SAFETY: the call writes only into the buffer.
        let count = unsafe {
            (libc::shmctl(0, SHM_INFO, &raw mut totals) >= 0)
                .then(|| (&raw const totals).cast::<c_int>().read())
        };
        count.filter(|count| *count < MAX_SEGMENTS / if size_bytes < LARGE_BYTES { 2 } else { 1 })?;
        let unit = self.table[HINTS].fetch_add(size_bytes.div_ceil(UNIT_BYTES) as u64, Relaxed);
        // SAFETY: the call has no precondition.
        let id = u64::try_from(unsafe { libc::shmget(libc::IPC_PRIVATE, size_bytes, 0o600) }).ok()?;
        let hint = id << 32 | self.tag | (unit % UNITS as u64);
        let segment = self.attach(hint);
        // SAFETY: the command takes no buffer. Linux still lets others attach the segment.
        unsafe { libc::shmctl(id_in(hint), libc::IPC_RMID, ptr::null_mut()) };
        let mut segment = segment?;
        segment.size_bytes = size_bytes;
        Some((hint, segment))
    }

    fn attach(&self, hint: u64) -> Option<Segment> {
        let range_start = (self.table.as_ptr().addr() / UNIT_BYTES).checked_sub(2 * UNITS)?;
        let address = (range_start + hint as usize % UNITS) * UNIT_BYTES;
        // SAFETY: without `SHM_REMAP`, the call fails if anything is mapped there.
        let start = unsafe { libc::shmat(id_in(hint), ptr::without_provenance(address), 0) };
        (start.addr() == address).then(|| Segment {
            start: start.cast(),
            size_bytes: 0,
        })
    }
}

fn remember(hint: u64, segment: Segment) -> Rc<Segment> {
    let segment = Rc::new(segment);
    ATTACHED.with_borrow_mut(|all| {
        all.retain(|own| own.1.strong_count() > 0);
        all.push((hint, Rc::downgrade(&segment)));
    });
    segment
}

fn id_in(hint: u64) -> c_int {
    (hint >> 32) as c_int
}

fn status(id: c_int) -> Option<libc::shmid_ds> {
    // SAFETY: zeros are a valid status, and the call writes only into it.
    unsafe {
        let mut status = std::mem::zeroed();
        (libc::shmctl(id, libc::IPC_STAT, &raw mut status) == 0).then_some(status)
    }
}
