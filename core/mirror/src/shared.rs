//! The atomic accesses, with their memory orderings, to the words that the publisher and the readers of a mirror (the
//! host's copy of the store in shared memory) share.
//!
//! The publisher writes each version of the keys, a *generation*, into files, and announces it in a control page.
//! No lock protects these words, so only the order of the accesses keeps readers in other processes from seeing half
//! of a change.
//!
//! x86 hides most mistakes in that order, and so does an emulator on x86. `core/mirror/model` therefore compiles this
//! file with loom's atomics and tries every order that ARM may produce. The file must import nothing else.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use super::atomic::{AtomicU32, AtomicU64, fence};

/// Lowest bit of the generation word. The other bits hold the generation. One load therefore detects both a
/// new generation and retirement, and both change the low 32 bits, which a futex compares.
pub(crate) const RETIRED_BIT: u64 = 1;
/// Set after a clean shutdown of the publisher, until the next one opens the mirror.
const FLAG_CLOSED: u32 = 1;

/// The journal's word has the generation above this many bits. Below it are the place of the last record, and
/// [`RETIRED_BIT`].
const RECORD_BITS: u32 = 16;
pub(crate) const MAX_JOURNAL_GENERATION: u64 = u64::MAX >> RECORD_BITS;
pub(crate) const MAX_JOURNAL_WORDS: usize = 1 << (RECORD_BITS - 1);

/// A published state: a generation, and perhaps a record of the journal on top of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    pub generation: u64,
    /// The index of the record's first word in the journal, or 0 without a record.
    pub record: usize,
}

impl Position {
    fn to_word(self) -> u64 {
        self.generation << RECORD_BITS | (self.record as u64) << 1
    }
}

/// A word of the control page that announces changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Word {
    /// Every publisher changes it with each generation.
    Generation,
    /// It changes with each generation and each record, but a publisher of release 0.6.0 leaves it alone.
    Journal,
}

/// The newest state, and the word that will change with the next one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Newest {
    pub position: Position,
    pub word: Word,
    /// The value of that word.
    pub seen: u64,
}

/// The start of the control page. Only the publisher writes it.
#[derive(Default)]
#[repr(C)]
pub(crate) struct ControlWords {
    _fixed: [u64; 8],
    /// The current generation shifted left by one, and [`RETIRED_BIT`].
    pub generation: AtomicU64,
    _of_earlier_releases: u64,
    /// The newest [`Position`], and [`RETIRED_BIT`]. It counts only if its generation is not behind the other word's.
    pub journal: AtomicU64,
    _pad: [u64; 5],
    /// When the current generation was last known to be up to date.
    pub heartbeat_boot_ms: AtomicU64,
    pub publisher_pid: AtomicU32,
    pub flags: AtomicU32,
    /// When the publisher last showed that it runs, which it does even while its data may be stale.
    pub alive_boot_ms: AtomicU64,
    _pad_heartbeat: [u64; 5],
    /// The generations below this number must no longer be read, as after a loss of permissions.
    pub withdrawn_before: AtomicU64,
}

impl ControlWords {
    /// Makes a generation current. The publisher must already have written its files.
    pub fn set_generation(&self, generation: u64) {
        // In the other order, a reader could take the journal's word for abandoned, and miss the next records.
        let position = Position {
            generation,
            record: 0,
        };
        self.journal.store(position.to_word(), Release);
        self.generation.store(generation << 1, Release);
    }

    /// Sends readers back to the generation word, which any later publisher changes. The journal must be empty.
    pub fn abandon_journal(&self) {
        self.journal.store(0, Release);
    }

    #[inline]
    pub fn get(&self, word: Word) -> &AtomicU64 {
        match word {
            Word::Generation => &self.generation,
            Word::Journal => &self.journal,
        }
    }

    /// Returns the newest state. A reader that sees it also sees its files and its record.
    #[inline]
    pub fn newest(&self) -> Newest {
        let mut files = self.word();
        loop {
            let seen = self.journal.load(Acquire);
            let generation = seen >> RECORD_BITS;
            if generation >= (files >> 1).max(1) {
                let record = (seen >> 1) as usize % MAX_JOURNAL_WORDS;
                return Newest {
                    position: Position { generation, record },
                    word: Word::Journal,
                    seen,
                };
            }
            // The journal may have been abandoned just now, after a last generation with its changes.
            if std::mem::replace(&mut files, self.word()) == files {
                return Newest {
                    position: Position {
                        generation: files >> 1,
                        record: 0,
                    },
                    word: Word::Generation,
                    seen: files,
                };
            }
        }
    }

    /// Writes a record into unused words of the journal, and makes it current.
    pub fn append_record(&self, journal: &[AtomicU64], position: Position, record: &[u8]) {
        write_copy(&journal[position.record..], position.to_word(), record);
        self.journal.store(position.to_word(), Release);
    }

    /// Copies the record at `position`. Returns false if the journal lacks it, or was emptied meanwhile.
    #[inline]
    pub fn read_record(&self, journal: &[AtomicU64], position: Position, record: &mut Vec<u8>) -> bool {
        let words = journal.get(position.record..).unwrap_or_default();
        let is_whole = words.len() >= COPY_HEAD_WORDS && read_copy(words, position.to_word(), record);
        // A later record may have any bytes in this place, so only the control page can vouch for the copy. The fence also
        // shows a caller whose record was erased the generation that has replaced it.
        fence(Acquire);
        is_whole && self.journal.load(Relaxed) >> RECORD_BITS == position.generation
    }

    /// Loads the generation word, including the retired bit. A reader that sees a generation also sees its files.
    #[inline]
    pub fn word(&self) -> u64 {
        self.generation.load(Acquire)
    }

    /// Tells readers that this mirror has been removed or replaced, so that they open it again.
    pub fn retire(&self) {
        self.generation.fetch_or(RETIRED_BIT, Release);
        if self.newest().word == Word::Journal {
            self.journal.fetch_or(RETIRED_BIT, Release);
        }
    }

    /// Marks all generations before `generation` as withdrawn, so that readers stop using them.
    pub fn withdraw_before(&self, generation: u64) {
        self.withdrawn_before.store(generation, Release);
    }

    #[inline]
    pub fn is_withdrawn(&self, generation: u64) -> bool {
        generation < self.withdrawn_before.load(Acquire)
    }

    /// Records that the current generation is up to date.
    pub fn confirm(&self, boot_ms: u64) {
        self.heartbeat_boot_ms.store(boot_ms, Release);
    }

    /// Returns the time of the last [`ControlWords::confirm`]. A generation that the caller loads afterwards is at
    /// least the one that was confirmed then.
    pub fn heartbeat_boot_ms(&self) -> u64 {
        self.heartbeat_boot_ms.load(Acquire)
    }

    pub fn set_closed(&self, is_closed: bool) {
        if is_closed {
            self.flags.fetch_or(FLAG_CLOSED, Release);
        } else {
            self.flags.fetch_and(!FLAG_CLOSED, Release);
        }
    }

    pub fn is_closed(&self) -> bool {
        self.flags.load(Acquire) & FLAG_CLOSED != 0
    }
}

/// The number of words before the content of a *copy*: the generation, the size and a checksum. A small generation's
/// file has such a copy in shared memory, which a reader gets without a system call.
pub(crate) const COPY_HEAD_WORDS: usize = 3;

/// Adds a word to a copy's checksum. A CRC would cost a reader more than the copying.
#[inline(always)]
fn add_to_sum(sum: u64, word: u64) -> u64 {
    sum.rotate_left(7).wrapping_add(word)
}

/// Overwrites the copy of a generation's file. The first word works as a seqlock: it is 0 during the write, and the
/// generation afterwards. No generation is published twice, so a reader that sees the same one before and after its
/// read has a whole copy.
pub(crate) fn write_copy(words: &[AtomicU64], generation: u64, file: &[u8]) {
    words[0].store(0, Relaxed);
    fence(Release);

    let mut sum = file.len() as u64;
    for (word, part) in words[COPY_HEAD_WORDS..].iter().zip(file.chunks(8)) {
        let padded = || std::array::from_fn(|index| part.get(index).copied().unwrap_or(0));
        let value = u64::from_le_bytes(part.try_into().unwrap_or_else(|_| padded()));
        word.store(value, Relaxed);
        sum = add_to_sum(sum, value);
    }

    // Clear the rest of a longer previous copy, which may hold a password that was just removed.
    let stale = file.len().div_ceil(8)..words[1].load(Relaxed).div_ceil(8) as usize;
    for word in words[COPY_HEAD_WORDS..].get(stale).unwrap_or_default() {
        word.store(0, Relaxed);
    }

    words[1].store(file.len() as u64, Relaxed);
    words[2].store(sum, Relaxed);
    words[0].store(generation, Release);
}

/// Reads the copy into `file`. Returns false if it is not that of this generation, or was overwritten meanwhile.
#[inline]
pub(crate) fn read_copy(words: &[AtomicU64], generation: u64, file: &mut Vec<u8>) -> bool {
    if words[0].load(Acquire) != generation {
        return false;
    }

    let size = words[1].load(Relaxed);
    let expected_sum = words[2].load(Relaxed);
    let Some(used) = words[COPY_HEAD_WORDS..].get(..size.div_ceil(8) as usize) else {
        return false;
    };

    file.resize(used.len() * 8, 0);
    let mut sum = size;
    for (word, part) in used.iter().zip(file.as_chunks_mut().0) {
        let value = word.load(Relaxed);
        *part = value.to_le_bytes();
        sum = add_to_sum(sum, value);
    }
    file.truncate(size as usize);

    fence(Acquire);
    words[0].load(Relaxed) == generation && sum == expected_sum
}

/// Erases the used words of the journal, after a later generation has become current. A reader that loads one of the
/// zeros, or a word of a later record, also sees that generation.
pub(crate) fn erase_records(words: &[AtomicU64]) {
    fence(Release);
    for word in words {
        word.store(0, Relaxed);
    }
}

/// Takes a hold (a read lock) on a mapped file, and returns whether the file may be read. It may not if the publisher
/// has marked it as freed. The caller must unlock it in any case.
pub(crate) fn may_use(lock_shared: impl FnOnce() -> bool, is_marked: impl FnOnce() -> bool) -> bool {
    lock_shared() && !is_marked()
}

/// Returns whether the publisher may free an outdated file, which has lost its names, by truncating it. `mark` writes
/// the mark that turns away readers that come back to the file.
///
/// A file is *unguarded* if a reader that takes no holds has opened it. That is checked twice. The first check keeps
/// the mark out of a file that such a reader already uses. The second catches a reader that has opened the file in
/// between. A reader that opens it even later finds the mark when it validates the file.
pub(crate) fn may_free(
    lock_exclusive: impl FnOnce() -> bool,
    mut is_unguarded: impl FnMut() -> bool,
    mark: impl FnOnce() -> bool,
) -> bool {
    !is_unguarded() && lock_exclusive() && mark() && !is_unguarded()
}

/// Resets a worker's slot of counters. The first word gets a new *series*, the number that tells these counts from
/// earlier ones. The words of `head` follow, and the rest become zero. If `words` are only a private copy of the slot,
/// `flush` writes them to the shared one.
pub(crate) fn restart_slot(words: &[AtomicU64], series: u64, head: &[u64], flush: impl Fn()) {
    words[0].store(0, Relaxed);
    flush();
    fence(Release);
    for (index, word) in words[1..].iter().enumerate() {
        word.store(head.get(index).copied().unwrap_or(0), Relaxed);
    }
    flush();
    fence(Release);
    words[0].store(series, Relaxed);
}

/// Returns the used slots with their indexes, and leaves out one that is just being restarted.
///
/// `copy` reads the slots' words in any order, as the kernel does. So the slots are read three times, and the middle
/// copy of a slot counts only if the other two show the same series.
pub(crate) fn read_slots<Slot, Error>(
    mut copy: impl FnMut() -> Result<Vec<Slot>, Error>,
    series: impl Fn(&Slot) -> u64,
) -> Result<Vec<(usize, Slot)>, Error> {
    let before = copy()?;
    if before.iter().all(|slot| series(slot) == 0) {
        return Ok(Vec::new());
    }

    fence(Acquire);
    let slots = copy()?;
    fence(Acquire);
    let after = copy()?;

    let is_whole =
        |index: usize| series(&before[index]) != 0 && series(&before[index]) == series(&after[index]);
    Ok(slots
        .into_iter()
        .enumerate()
        .filter(|(index, _)| is_whole(*index))
        .collect())
}
