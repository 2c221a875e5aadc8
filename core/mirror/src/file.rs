//! A snapshot file in memory. The header and tables are validated on open, and each value on its first read.

use std::fs::File;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::format::{
    FLAG_PARTIAL, HEADER_BYTES, Header, ORDER_BYTES, POSITION_UNIT, RECORD_BYTES, Record, SLOT_BYTES,
};
use crate::hold::{HoldCounter, OpenedFile};
use crate::sys::Content;
use crate::trust;
use crate::{Entry, KeyRanges, ReadError};

/// The largest file of which each reader that parks may have a copy.
const PRIVATE_MAX_BYTES: usize = 512 << 10;
/// That copy costs about as much as this many locks.
const LOCKS_PER_COPY: u64 = 16;

/// A base or delta file, mapped or copied. Offsets are bounds-checked even though the tables passed their
/// checksum.
#[derive(Debug)]
pub(crate) struct SnapshotFile {
    path: PathBuf,
    content: Content,
    header: Header,
    /// The ranges of a partial base.
    ranges: Option<KeyRanges>,
    /// One bit per entry, set once the value's checksum was verified. This is private memory of each reader.
    verified: Box<[AtomicU64]>,
    /// Likewise, for the verified entries that the reader has [marked](crate::Snapshot::get_and_mark_below).
    marked: Box<[AtomicU64]>,
    /// Present if the publisher may free the file whenever no [`Held`] refers to it.
    holds: Option<HoldCounter>,
}

/// A file that stays readable for as long as this exists.
#[derive(Debug)]
pub(crate) struct Held(Arc<SnapshotFile>);

/// A file that stays mapped, but that the publisher may free.
#[derive(Clone, Debug)]
pub(crate) struct Parked(Arc<SnapshotFile>);

impl Held {
    /// Takes over the hold with which `file` was opened.
    pub(crate) fn new(file: SnapshotFile) -> Held {
        Held(Arc::new(file))
    }

    pub(crate) fn park(&self) -> Parked {
        Parked(self.0.clone())
    }

    /// Returns whether dropping this can let the publisher free the file.
    pub(crate) fn gains_by_parking(&self) -> bool {
        self.0.holds.is_some()
    }
}

impl Clone for Held {
    fn clone(&self) -> Held {
        self.park().hold().expect("a held file is not freed")
    }
}

impl Deref for Held {
    type Target = SnapshotFile;

    #[inline(always)]
    fn deref(&self) -> &SnapshotFile {
        &self.0
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(holds) = &self.0.holds {
            holds.release();
        }
    }
}

impl Parked {
    pub(crate) fn header(&self) -> &Header {
        &self.0.header
    }

    /// Returns `None` if the publisher has freed the file.
    pub(crate) fn hold(&self) -> Option<Held> {
        let is_held = (self.0.holds.as_ref()).is_none_or(|holds| holds.add(|| self.0.content.is_marked()));
        is_held.then(|| Held(self.0.clone()))
    }

    /// Like [`Parked::hold`], but exchanges a small file that is used often for a private copy, which needs no hold.
    pub(crate) fn resume(&self) -> Option<Held> {
        let file = self.hold()?;
        let is_busy = |holds: &HoldCounter| holds.locks_taken() >= LOCKS_PER_COPY;
        if file.bytes().len() <= PRIVATE_MAX_BYTES
            && file.holds.as_ref().is_some_and(is_busy)
            && let Ok(copy) = SnapshotFile::validate(Content::owned(file.bytes().into()), &file.path)
        {
            return Some(Held::new(copy));
        }
        Some(file)
    }
}

impl SnapshotFile {
    /// Maps and validates the file that was opened at `path`.
    pub(crate) fn of(opened: OpenedFile, path: &Path) -> Result<SnapshotFile, ReadError> {
        Ok(SnapshotFile {
            holds: opened.holds,
            ..Self::map(&opened.file, trust::mappable_size(path, &opened.metadata)?, path)?
        })
    }

    /// Maps and validates `file`, which has `size` bytes. `path` is only used in error messages.
    pub(crate) fn map(file: &File, size: usize, path: &Path) -> Result<SnapshotFile, ReadError> {
        if size < HEADER_BYTES {
            let expected_bytes = HEADER_BYTES as u64;
            return Err(ReadError::Truncated {
                path: path.into(),
                expected_bytes,
                actual_bytes: size as u64,
            });
        }
        let content = Content::new(file, size).map_err(|error| ReadError::io(path, "map", error))?;
        Self::validate(content, path)
    }

    /// Validates content that is already in memory. `path` is only used in error messages.
    pub(crate) fn validate(content: Content, path: &Path) -> Result<SnapshotFile, ReadError> {
        let header = Header::decode(content.bytes(), path)?;
        // In bounds: decode() has compared the offsets with the file's size.
        let tables = &content.bytes()[HEADER_BYTES..header.values_offset as usize];
        if crc32c::crc32c(tables) != header.tables_crc {
            return Err(ReadError::damaged(
                path,
                HEADER_BYTES as u64,
                "checksum of order, index and records",
            ));
        }
        let words = header.entry_count.div_ceil(64);
        let clear_bits = || (0..words).map(|_| AtomicU64::new(0)).collect();
        let mut file = SnapshotFile {
            path: path.to_path_buf(),
            content,
            header,
            ranges: None,
            verified: clear_bits(),
            marked: clear_bits(),
            holds: None,
        };
        if header.flags & FLAG_PARTIAL != 0 {
            let (record, key) = file.record(0)?;
            let ranges = KeyRanges::decode(file.value(&record)?).filter(|_| key.is_empty());
            file.ranges = Some(ranges.ok_or_else(|| file.damaged(record.value_offset, "key ranges"))?);
        }
        Ok(file)
    }

    #[inline]
    pub(crate) fn ranges(&self) -> Option<&KeyRanges> {
        self.ranges.as_ref()
    }

    /// Returns the number of entries before the first key.
    #[inline]
    pub(crate) fn hidden_entries(&self) -> u32 {
        self.ranges.is_some().into()
    }

    #[inline]
    pub(crate) fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        self.content.bytes()
    }

    #[cold]
    fn damaged(&self, offset: u64, what: &'static str) -> ReadError {
        ReadError::damaged(&self.path, offset, what)
    }

    #[inline]
    fn slice(&self, offset: u64, size: u32) -> Option<&[u8]> {
        let start = usize::try_from(offset).ok()?;
        self.content.bytes().get(start..start.checked_add(size as usize)?)
    }

    /// Returns the record and key at `position`.
    #[inline]
    fn record_at(&self, position: u32) -> Result<(Record, &[u8]), ReadError> {
        let offset = self.header.records_offset + u64::from(position) * POSITION_UNIT as u64;
        let outside = || self.damaged(offset, "record outside of the file");
        let rest = self.content.bytes().get(offset as usize..).ok_or_else(outside)?;
        let (record, rest) = rest.split_first_chunk::<RECORD_BYTES>().ok_or_else(outside)?;
        let record = Record::decode(record);
        let key = rest.get(..record.key_size as usize).ok_or_else(outside)?;
        Ok((record, key))
    }

    /// Returns the record and key of entry `number`, counted in key order.
    #[inline]
    pub(crate) fn record(&self, number: u32) -> Result<(Record, &[u8]), ReadError> {
        let offset = HEADER_BYTES + number as usize * ORDER_BYTES;
        let bytes = self
            .content
            .bytes()
            .get(offset..)
            .and_then(|rest| rest.first_chunk::<ORDER_BYTES>());
        match bytes {
            Some(bytes) if number < self.header.entry_count => self.record_at(u32::from_le_bytes(*bytes)),
            _ => Err(self.damaged(offset as u64, "entry number")),
        }
    }

    /// Returns a value without verifying its checksum.
    #[inline]
    pub(crate) fn unverified_value(&self, record: &Record) -> Result<&[u8], ReadError> {
        self.slice(record.value_offset, record.value_size)
            .ok_or_else(|| self.damaged(record.value_offset, "value outside of the file"))
    }

    /// Returns a value, verifying its checksum on the first access.
    #[inline]
    pub(crate) fn value(&self, record: &Record) -> Result<&[u8], ReadError> {
        let value = self.unverified_value(record)?;
        let (word, bit) = (record.number as usize / 64, 1 << (record.number % 64));
        let Some(word) = self.verified.get(word) else {
            return Err(self.damaged(record.value_offset, "entry number"));
        };
        // Relaxed ordering is enough: at worst, two threads verify the same value.
        if word.load(Ordering::Relaxed) & bit == 0 {
            if crc32c::crc32c(value) != record.value_crc {
                return Err(self.damaged(record.value_offset, "checksum of a value"));
            }
            word.fetch_or(bit, Ordering::Relaxed);
        }
        Ok(value)
    }

    /// Marks an entry, whose value must have been verified.
    pub(crate) fn mark(&self, record: &Record) {
        if let Some(word) = self.marked.get(record.number as usize / 64) {
            word.fetch_or(1 << (record.number % 64), Ordering::Relaxed);
        }
    }

    /// Looks up the key that has this hash and that `is_key` accepts.
    #[inline(always)]
    pub(crate) fn find_by(
        &self,
        hash: u64,
        is_key: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<(Record, &[u8])>, ReadError> {
        let mask = self.header.slot_count - 1;
        let tag = (hash >> 32) as u32;
        let mut slot = hash as u32 & mask;
        for _ in 0..self.header.slot_count {
            let offset = self.header.index_offset as usize + slot as usize * SLOT_BYTES;
            let bytes = self
                .content
                .bytes()
                .get(offset..)
                .and_then(|rest| rest.first_chunk::<SLOT_BYTES>());
            let Some(bytes) = bytes else {
                return Err(self.damaged(offset as u64, "index outside of the file"));
            };
            let word = u64::from_le_bytes(*bytes);
            // A slot stores the position plus one, so that zero means empty.
            let Some(position) = ((word >> 32) as u32).checked_sub(1) else {
                return Ok(None);
            };
            if word as u32 == tag {
                let found = self.record_at(position)?;
                if is_key(found.1) {
                    return Ok(Some(found));
                }
            }
            slot = (slot + 1) & mask;
        }
        Err(self.damaged(self.header.index_offset, "index without an empty slot"))
    }

    /// Returns the position of the first record that [`SnapshotFile::find_by`] would compare, or `None` if there is
    /// none. For a damaged index, it returns a position outside the file.
    #[inline(always)]
    pub(crate) fn first_candidate(&self, hash: u64) -> Option<u64> {
        const OUTSIDE: Option<u64> = Some(1 << 56);
        let (bytes, mask) = (self.content.bytes(), self.header.slot_count.wrapping_sub(1));
        let mut slot = hash as u32;
        for _ in 0..self.header.slot_count {
            let offset = self.header.index_offset as usize + (slot & mask) as usize * SLOT_BYTES;
            let Some(word) = bytes
                .get(offset..)
                .and_then(|rest| rest.first_chunk::<SLOT_BYTES>())
            else {
                return OUTSIDE;
            };
            let word = u64::from_le_bytes(*word);
            let position = (word >> 32).checked_sub(1)?;
            if word as u32 == (hash >> 32) as u32 {
                return Some(position);
            }
            slot = slot.wrapping_add(1);
        }
        OUTSIDE
    }

    /// Returns the entry at `position` if it is live, its value has been verified, and it has a mark if it needs one.
    #[inline(always)]
    pub(crate) fn verified_entry(&self, position: u64, needs_mark: bool) -> Option<Entry<'_>> {
        let offset = usize::try_from(self.header.records_offset + position * POSITION_UNIT as u64).ok()?;
        let (record, rest) = self
            .content
            .bytes()
            .get(offset..)?
            .split_first_chunk::<RECORD_BYTES>()?;
        let record = Record::decode(record);
        let bits = if needs_mark { &self.marked } else { &self.verified };
        let verified = bits.get(record.number as usize / 64)?.load(Ordering::Relaxed);
        if verified & 1 << (record.number % 64) == 0 || record.is_tombstone() {
            return None;
        }
        Some(Entry {
            key: rest.get(..record.key_size as usize)?,
            value: self.slice(record.value_offset, record.value_size)?,
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
            version: record.version,
        })
    }

    /// Returns the number of entries whose key is less than `key`.
    pub(crate) fn lower_bound(&self, key: &[u8]) -> Result<u32, ReadError> {
        let (mut low, mut high) = (0, self.header.entry_count);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.record(middle)?.1 < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }
}
