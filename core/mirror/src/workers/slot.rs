//! A worker's side of the workers page.

use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rustix::fs::{FallocateFlags, fallocate, fstatfs};

use super::format::{
    COUNTERS, DURATION_BOUNDS_US, IS_HELD, MEMORY_BOUNDS_KIB, PAGE_BYTES, PAGE_NAME, POOL_BYTES, REVISION,
    Record, SERIES, SLOT_BYTES, SLOTS, USER, VARIABLES, counter, offset_of, page_of_user, pool_name,
};
use super::storage::Storage;
use crate::{shared, sys};

const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

/// The slot of one thread. Counting makes no system call.
#[derive(Debug)]
pub struct Slot {
    words: Storage,
    series: u64,
    forks: u32,
    /// The file that this worker has requested, because it cannot map the common one.
    requested: Option<PathBuf>,
}

impl Slot {
    /// Takes a slot in the page of the mirror directory `dir`. Returns `None` if the page is missing,
    /// read-only, full or not on a tmpfs.
    pub fn claim(dir: &Path, pool: &[u8]) -> Option<Slot> {
        cfgstore_os::start_counting_forks();
        let own = own_path(dir);
        let (file, path) = [own.clone(), dir.join(PAGE_NAME)]
            .into_iter()
            .find_map(|path| Some((open(&path)?, path)))?;
        let pool = pool_name(pool);
        let read = |slot| {
            let mut bytes = [0; SLOT_BYTES];
            file.read_exact_at(&mut bytes, offset_of(slot)).ok()?;
            Record::decode(&bytes)
        };
        // Another pool's slot is the last resort, because the publisher may not have read its counters yet.
        let number = (0..SLOTS)
            .filter(|&slot| read(slot).is_none_or(|record| record.pool == pool))
            .chain(0..SLOTS)
            .find(|&slot| sys::lock_byte(&file, offset_of(slot)).is_ok())?;
        // An older worker locks only the first byte, and leaves its predecessor's variables in the slot.
        sys::lock_byte(&file, offset_of(number) + 1).ok()?;
        // A full file system must fail here and not in a page fault.
        fallocate(
            &file,
            FallocateFlags::KEEP_SIZE,
            offset_of(number),
            SLOT_BYTES as u64,
        )
        .ok()?;
        let previous = read(number);
        let words = Storage::new(&path, file, number)?;
        let series = match previous {
            Some(record) if record.pool == pool => record.series,
            _ => start_series(&words, &pool)?,
        };
        let requested = (matches!(words, Storage::Private { .. }) && path != own).then_some(own);
        if requested.is_some() {
            words.get()[USER].store(u64::from(cfgstore_os::effective_user_id()) + 1, Relaxed);
        }
        let slot = Slot {
            requested,
            words,
            series,
            forks: cfgstore_os::fork_count(),
        };
        slot.set_held(false);
        slot.set_variables(0);
        slot.flush();
        Some(slot)
    }

    /// Returns `false` in a forked child, and if the slot was overwritten. The caller must then stop using it.
    #[inline]
    pub fn is_own(&self) -> bool {
        self.forks == cfgstore_os::fork_count() && self.words.get()[SERIES].load(Relaxed) == self.series
    }

    /// Returns whether a new claim would find a slot that needs no [`Slot::flush`]. This makes system calls only
    /// if this slot needs one.
    pub fn is_superseded(&self) -> bool {
        self.requested.as_deref().and_then(open).is_some()
    }

    /// Makes the changes visible to the publisher. This costs a system call only if other unix users can write
    /// to the page.
    #[inline]
    pub fn flush(&self) {
        self.words.flush();
    }

    /// Records the revision that the worker uses.
    #[inline]
    pub fn set_revision(&self, revision: i64) {
        self.words.get()[REVISION].store(revision.cast_unsigned(), Relaxed);
    }

    /// Records whether a running request stays at the revision.
    #[inline]
    pub fn set_held(&self, is_held: bool) {
        self.words.get()[IS_HELD].store(is_held.into(), Relaxed);
    }

    /// Records which linked variables the running request has.
    #[inline]
    pub fn set_variables(&self, word: u64) {
        self.words.get()[VARIABLES].store(word, Relaxed);
    }

    /// Increases a [`counter`].
    #[inline]
    pub fn add(&self, counter: usize, amount: u64) {
        // A slot has one writer, so it needs no locked instruction.
        let word = &self.words.get()[COUNTERS + counter];
        word.store(word.load(Relaxed).wrapping_add(amount), Relaxed);
    }

    /// Counts a request that has ended.
    #[inline]
    pub fn count_request(&self, duration: Duration, peak_bytes: usize, has_failed: bool) {
        let bucket = |bounds: &[u64], value: u64| bounds.iter().take_while(|&&bound| bound < value).count();
        let (duration_us, peak_kib) = (duration.as_micros() as u64, peak_bytes.div_ceil(1024) as u64);
        self.add(counter::ERRORS, has_failed.into());
        self.add(counter::DURATION_SUM_US, duration_us);
        self.add(counter::MEMORY_SUM_KIB, peak_kib);
        self.add(
            counter::MEMORY_PEAKS.start + bucket(&MEMORY_BOUNDS_KIB, peak_kib),
            1,
        );
        self.add(
            counter::DURATIONS.start + bucket(&DURATION_BOUNDS_US, duration_us),
            1,
        );
    }
}

fn own_path(dir: &Path) -> PathBuf {
    dir.join(page_of_user(cfgstore_os::effective_user_id()))
}

fn open(path: &Path) -> Option<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)
        .ok()?;
    let metadata = file.metadata().ok()?;
    let is_page =
        metadata.len() == PAGE_BYTES as u64 && metadata.uid() == path.parent()?.metadata().ok()?.uid();
    // On a disk, a store into the mapping could wait for writeback or fail for lack of space.
    (is_page && fstatfs(&file).ok()?.f_type == TMPFS_MAGIC).then_some(file)
}

/// Resets a slot, and returns its new series.
fn start_series(storage: &Storage, pool: &str) -> Option<u64> {
    let series = sys::random_u64().ok()?.max(1);
    let mut name = [[0; 8]; POOL_BYTES / 8];
    name.as_flattened_mut()[..pool.len()].copy_from_slice(pool.as_bytes());
    shared::restart_slot(storage.get(), series, &name.map(u64::from_le_bytes), || {
        storage.flush()
    });
    Some(series)
}
