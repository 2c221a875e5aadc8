//! Large decoded values that the workers of one master process share.
//!
//! The first worker that reads such a value builds it in a System V segment, and the others attach that at the same
//! address, because the value holds pointers. The kernel does all the coordination, so no worker waits for another, and
//! one that is killed leaves nothing behind, except perhaps an empty segment:
//!
//! - A segment is marked for removal at once, so it ends with its last user. It takes no space in `/dev/shm`.
//! - Its creator gives it the mode 0700 when it is complete, and no worker uses it before.
//! - Only the creator's unix user can attach it, and a worker uses only those of its own user.
//!
//! Workers find segments through a table of hints. Every pool of php-fpm can write there, even under another unix user,
//! so a hint is never trusted: the segment itself says what it holds. If anything fails, the worker keeps a private
//! copy.
//!
//! A *hint* is one word that says where a value's segment may be. The *label* in a segment says which value it holds.
//!
//! ```text
//! bits 63..32   the segment's id
//! bits 31..20   a tag from the hash of the label, never 0
//! bits 19..0    the segment's address, in units from the start of the segments' range
//! ```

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
use crate::engine::immutable::ValueLayout;

/// A smaller text is not worth a segment.
pub const MIN_TEXT_BYTES: usize = 8 << 10;
/// No segment is created once the system has this many. Linux allows 4,096 by default, and other programs need some
/// too.
const MAX_SEGMENTS: c_int = 1024;
/// A segment below this size is created only up to half of [`MAX_SEGMENTS`], so that frequent changes leave some for
/// the values that matter most.
const LARGE_SEGMENT_BYTES: usize = 256 << 10;
/// The number of hints in the table. Only those in use take memory.
const HINT_COUNT: usize = 1 << 16;
/// The size of a bucket of hints. A value may use any hint of its bucket, because two values that needed the same one
/// would displace each other in every worker.
const HINTS_PER_BUCKET: usize = 4;
/// The bits of a hint that come from the hash of its label. They tell the values of a bucket apart.
const TAG_MASK: u64 = 0xfff << 20;
/// Segments begin at multiples of the largest page size.
const UNIT_BYTES: usize = 64 << 10;
/// The number of units in the range of addresses for segments, which has 64 GiB. New segments get the next units, and
/// wrap around at the end. The range ends 64 GiB below the table, which leaves room for the process's other mappings:
/// the kernel places those downwards from the table.
const ADDRESS_UNITS: usize = 1 << 20;
const SHM_INFO: c_int = 14;

/// The hints, followed by the number of units that were handed out. A hint is a segment's id, a tag and its first unit.
static TABLE: LazyLock<Option<&[AtomicU64]>> = LazyLock::new(|| cfgstore_local::shared_words(HINT_COUNT + 1));
/// The time at which the master started, which is part of each label. Values point into the engine, which Apache loads
/// at another address when it reloads, so those of an earlier start must not be used. Zero turns sharing off.
static MASTER_STARTED_NS: AtomicU64 = AtomicU64::new(0);
/// The process that has made the table. If it serves requests itself, it has nobody to share with.
static MASTER_PID: AtomicU32 = AtomicU32::new(0);

thread_local! {
    /// This process's segments by their hints. Two of its stores may want the same, which has only one address.
    static ATTACHED: RefCell<Vec<(u64, Weak<Segment>)>> = RefCell::default();
}

/// Lets the processes that this one forks from now on share values.
pub fn share_values() {
    LazyLock::force(&TABLE);
    MASTER_PID.store(std::process::id(), Relaxed);
    MASTER_STARTED_NS.store(now_ns(), Relaxed);
}

/// An attached segment. It holds, in this order: the value's zval, the length of the label, the segment's own address,
/// the label, and the value's strings and tables.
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

/// The hint and the label through which one value is found or published.
pub struct SharedValueSlot {
    table: &'static [AtomicU64],
    hint: &'static AtomicU64,
    tag: u64,
    /// The hint when it was last tried.
    last_seen_hint: u64,
    /// The label that the value's segment must have: the master's start, the unix user and the value's name.
    label: Vec<u8>,
}

impl SharedValueSlot {
    /// Returns the place for a value, or `None` if it cannot be shared. `name` must identify the value, and the rights
    /// with which it was read.
    pub fn of(name: &[u8]) -> Option<SharedValueSlot> {
        let startup = MASTER_STARTED_NS.load(Relaxed);
        if startup == 0 || MASTER_PID.load(Relaxed) == std::process::id() {
            return None;
        }
        let table = (*TABLE)?;

        let user = cfgstore_os::effective_user_id();
        let label = [&startup.to_ne_bytes()[..], &user.to_ne_bytes(), name].concat();
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(&label);
        // The tag must not be 0, which an unused hint has.
        let tag = (hash & TAG_MASK).max(1 << 20);
        let bucket =
            &table[hash as usize % HINT_COUNT / HINTS_PER_BUCKET * HINTS_PER_BUCKET..][..HINTS_PER_BUCKET];

        // Take the hint that has this tag, or else one that is unused or whose segment is gone.
        let is_own = |hint: &&AtomicU64| hint.load(Relaxed) & TAG_MASK == tag;
        let is_free = |hint: &&AtomicU64| {
            let hint = hint.load(Relaxed);
            hint == 0 || stat_segment(segment_id(hint)).is_none()
        };
        let hint = bucket
            .iter()
            .find(is_own)
            .or_else(|| bucket.iter().find(is_free))?;
        Some(SharedValueSlot {
            table,
            hint,
            tag,
            last_seen_hint: 0,
            label,
        })
    }

    /// Returns the value if another worker has built it.
    pub fn find(&mut self) -> Option<(Zval, Rc<Segment>)> {
        let hint = self.hint.load(Relaxed);
        self.last_seen_hint = hint;
        if hint & TAG_MASK != self.tag {
            return None;
        }

        let known = ATTACHED.with_borrow(|all| {
            all.iter()
                .filter(|(own_hint, _)| *own_hint == hint)
                .find_map(|(_, segment)| segment.upgrade())
        });
        let segment = known.or_else(|| self.attach_if_complete(hint))?;

        let label = self.stored_label(&segment);
        // SAFETY: the segment has these bytes, and no longer changes.
        let stored =
            || unsafe { std::slice::from_raw_parts(segment.start.add(LABEL_LENGTH_AT), label.len()) };
        let is_wanted = segment.size_bytes >= LABEL_LENGTH_AT + label.len() && stored() == label;
        if !is_wanted {
            return None;
        }
        // SAFETY: with this label, a worker of this master has placed a value at this address.
        Some((unsafe { segment.start.cast::<Zval>().read() }, segment))
    }

    /// Attaches a segment if this process's unix user has created and completed it.
    fn attach_if_complete(&self, hint: u64) -> Option<Rc<Segment>> {
        let mut segment = self.attach(hint)?;
        // The id cannot pass to another segment while this one is attached.
        let status = stat_segment(segment_id(hint))?;
        segment.size_bytes = status.shm_segsz;
        if status.shm_perm.cuid != cfgstore_os::effective_user_id() || status.shm_perm.mode & 0o777 != 0o700 {
            return None;
        }
        Some(register_attached(hint, segment))
    }

    /// Builds the value for all workers.
    pub fn publish(&mut self, layout: &ValueLayout) -> Option<(Zval, Rc<Segment>)> {
        let value_at = (LABEL_AT + size_of::<usize>() + self.label.len()).next_multiple_of(8);
        let (hint, segment) = self.create(value_at + layout.size_bytes())?;
        let start = segment.start;
        let label = self.stored_label(&segment);
        // SAFETY: the new segment is writable, and has room for all three parts.
        let value = unsafe {
            // One call is cheaper than a fault for each page. Older kernels refuse it.
            libc::madvise(start.cast(), segment.size_bytes, libc::MADV_POPULATE_WRITE);
            let value = ManuallyDrop::new(layout.place(start.add(value_at)));
            ptr::copy_nonoverlapping(&*value, start.cast(), 1);
            ptr::copy_nonoverlapping(label.as_ptr(), start.add(LABEL_LENGTH_AT), label.len());
            ManuallyDrop::into_inner(value)
        };

        // The mode 0700 tells the other workers that the segment is complete.
        let mut status = stat_segment(segment_id(hint))?;
        status.shm_perm.mode = 0o700;
        // SAFETY: the status is valid.
        let is_complete = unsafe { libc::shmctl(segment_id(hint), libc::IPC_SET, &raw mut status) == 0 };
        let segment = register_attached(hint, segment);
        // Announce the segment. If another worker has changed the hint first, prefer its copy, so that workers which
        // read a change at the same time agree on one.
        if is_complete {
            let announced = self
                .hint
                .compare_exchange(self.last_seen_hint, hint, Relaxed, Relaxed);
            if announced.is_err() {
                return self.find().or(Some((value, segment)));
            }
        }
        Some((value, segment))
    }

    /// Returns the bytes that a segment of this value has from [`LABEL_LENGTH_AT`] on: the length of the label, the
    /// segment's own address, and the label.
    fn stored_label(&self, segment: &Segment) -> Vec<u8> {
        let numbers = [self.label.len(), segment.start.addr()].map(usize::to_ne_bytes);
        [numbers.as_flattened(), &self.label].concat()
    }

    /// Returns a new, writable segment and its hint.
    fn create(&self, size_bytes: usize) -> Option<(u64, Segment)> {
        let limit = if size_bytes < LARGE_SEGMENT_BYTES {
            MAX_SEGMENTS / 2
        } else {
            MAX_SEGMENTS
        };
        if count_segments()? >= limit {
            return None;
        }

        let unit = self.table[HINT_COUNT].fetch_add(size_bytes.div_ceil(UNIT_BYTES) as u64, Relaxed);
        // SAFETY: the call has no precondition.
        let id = u64::try_from(unsafe { libc::shmget(libc::IPC_PRIVATE, size_bytes, 0o600) }).ok()?;
        let hint = id << 32 | self.tag | (unit % ADDRESS_UNITS as u64);
        let segment = self.attach(hint);
        // SAFETY: the command takes no buffer. Linux still lets others attach the segment.
        unsafe { libc::shmctl(segment_id(hint), libc::IPC_RMID, ptr::null_mut()) };
        let mut segment = segment?;
        segment.size_bytes = size_bytes;
        Some((hint, segment))
    }

    /// Attaches the segment of a hint at the address that the hint names. The caller must fill in its size.
    fn attach(&self, hint: u64) -> Option<Segment> {
        let range_start = (self.table.as_ptr().addr() / UNIT_BYTES).checked_sub(2 * ADDRESS_UNITS)?;
        let address = (range_start + hint as usize % ADDRESS_UNITS) * UNIT_BYTES;
        // SAFETY: without `SHM_REMAP`, the call fails if anything is mapped there.
        let start = unsafe { libc::shmat(segment_id(hint), ptr::without_provenance(address), 0) };
        (start.addr() == address).then(|| Segment {
            start: start.cast(),
            size_bytes: 0,
        })
    }
}

fn register_attached(hint: u64, segment: Segment) -> Rc<Segment> {
    let segment = Rc::new(segment);
    ATTACHED.with_borrow_mut(|all| {
        all.retain(|(_, segment)| segment.strong_count() > 0);
        all.push((hint, Rc::downgrade(&segment)));
    });
    segment
}

/// Returns the number of segments in the whole system.
fn count_segments() -> Option<c_int> {
    // The call fills a `struct shm_info`, which is smaller than this buffer, and begins with the number of segments.
    // SAFETY: zeros are a valid status.
    let mut totals: libc::shmid_ds = unsafe { std::mem::zeroed() };
    // SAFETY: the call writes only into the buffer.
    unsafe {
        (libc::shmctl(0, SHM_INFO, &raw mut totals) >= 0).then(|| (&raw const totals).cast::<c_int>().read())
    }
}

fn segment_id(hint: u64) -> c_int {
    (hint >> 32) as c_int
}

fn stat_segment(id: c_int) -> Option<libc::shmid_ds> {
    // SAFETY: zeros are a valid status, and the call writes only into it.
    unsafe {
        let mut status = std::mem::zeroed();
        (libc::shmctl(id, libc::IPC_STAT, &raw mut status) == 0).then_some(status)
    }
}
