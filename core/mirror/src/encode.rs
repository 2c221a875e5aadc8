//! Encodes sorted items as a snapshot file.

use std::cmp::Ordering;
use std::fs::File;
use std::io::{self, IoSlice, Write};
use std::iter::Peekable;
use std::path::Path;

use crate::file::SnapshotFile;
use crate::format::{
    HEADER_BYTES, Header, Layout, MAX_ENTRIES, MAX_RECORDS_BYTES, ORDER_BYTES, POSITION_UNIT, RECORD_BYTES,
    RECORD_FLAG_TOMBSTONE, Record, SLOT_BYTES, record_size, slots_for,
};
use crate::hash::hash;
use crate::sys::{self, COPY_MAX_BYTES};
use crate::{Change, Entry, PublishError, ReadError};

/// Maximum number of buffers per `writev` on Linux (`IOV_MAX`).
const SLICES_PER_WRITE: usize = 1024;

/// An entry to be written. A tombstone has an empty value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Item<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub value_crc: u32,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub is_tombstone: bool,
    /// See [`Record::changed_in`].
    pub changed_in: u32,
}

impl<'a> Item<'a> {
    pub(crate) fn put(entry: Entry<'a>) -> Item<'a> {
        Item {
            key: entry.key,
            value: entry.value,
            value_crc: crc32c::crc32c(entry.value),
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
            is_tombstone: false,
            changed_in: 0,
        }
    }

    pub(crate) fn change(change: Change<'a>, generation: u64) -> Item<'a> {
        let changed_in = generation as u32;
        match change {
            Change::Put(entry) => Item {
                changed_in,
                ..Item::put(entry)
            },
            Change::Delete { key, mod_revision } => Item {
                key,
                value: b"",
                value_crc: 0,
                create_revision: 0,
                mod_revision,
                version: 0,
                is_tombstone: true,
                changed_in,
            },
        }
    }

    /// Reads an entry of a mapped file. It keeps its original checksum, so that damage remains detectable.
    pub(crate) fn of_file(file: &'a SnapshotFile, number: u32) -> Result<Item<'a>, ReadError> {
        let (record, key) = file.record(number)?;
        Ok(Item {
            key,
            value: file.unverified_value(&record)?,
            value_crc: record.value_crc,
            create_revision: record.create_revision,
            mod_revision: record.mod_revision,
            version: record.version,
            is_tombstone: record.is_tombstone(),
            changed_in: record.changed_in,
        })
    }
}

/// Iterates over the items of a mapped file in key order.
pub(crate) fn items_of(file: &SnapshotFile) -> impl Iterator<Item = Result<Item<'_>, ReadError>> {
    (0..file.header().entry_count).map(|number| Item::of_file(file, number))
}

/// Sorts by key and keeps only the last item for each key.
pub(crate) fn sort(mut items: Vec<Item<'_>>) -> Vec<Item<'_>> {
    if !items.is_sorted_by(|a, b| a.key < b.key) {
        items.reverse();
        // The sort is stable, so the last item of each key now comes first, which is the one that `dedup_by`
        // keeps.
        items.sort_by(|a, b| a.key.cmp(b.key));
        items.dedup_by(|later, first| later.key == first.key);
    }
    items
}

/// Merges two sorted sequences. If both have a key, `upper` wins.
pub(crate) struct Overlay<L: Iterator, U: Iterator> {
    lower: Peekable<L>,
    upper: Peekable<U>,
}

pub(crate) fn overlay<'a, L, U>(lower: L, upper: U) -> Overlay<L, U>
where
    L: Iterator<Item = Result<Item<'a>, ReadError>>,
    U: Iterator<Item = Result<Item<'a>, ReadError>>,
{
    Overlay {
        lower: lower.peekable(),
        upper: upper.peekable(),
    }
}

impl<'a, L, U> Iterator for Overlay<L, U>
where
    L: Iterator<Item = Result<Item<'a>, ReadError>>,
    U: Iterator<Item = Result<Item<'a>, ReadError>>,
{
    type Item = Result<Item<'a>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        let order = match (self.lower.peek(), self.upper.peek()) {
            (Some(Ok(lower)), Some(Ok(upper))) => lower.key.cmp(upper.key),
            (None, _) | (_, Some(Err(_))) => Ordering::Greater,
            (Some(_), _) => Ordering::Less,
        };
        match order {
            Ordering::Less => self.lower.next(),
            Ordering::Greater => self.upper.next(),
            Ordering::Equal => {
                self.lower.next();
                self.upper.next()
            }
        }
    }
}

/// The header fields that cannot be derived from the items.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Identity {
    pub flags: u32,
    pub live_count: u32,
    pub mirror_id: u64,
    pub cluster_id: u64,
    pub generation: u64,
    pub base_generation: u64,
    pub base_check: u32,
    pub revision: i64,
    pub published_unix_ms: u64,
    pub tracked_generations: u32,
}

impl Identity {
    /// Describes a base with the content of the generation `newest`.
    pub(crate) fn base_like(newest: &Header) -> Identity {
        Identity {
            flags: 0,
            live_count: newest.live_count,
            mirror_id: newest.mirror_id,
            cluster_id: newest.cluster_id,
            generation: newest.generation,
            base_generation: newest.generation,
            base_check: 0,
            revision: newest.revision,
            published_unix_ms: newest.published_unix_ms,
            tracked_generations: 0,
        }
    }
}

/// A file ready to be written: the encoded header and tables, and references to the values.
pub(crate) struct Image<'a> {
    head: Vec<u8>,
    items: &'a [Item<'a>],
    generation: u64,
    file_size: u64,
}

fn too_large(needed: u64, limit: u64, unit: &'static str) -> PublishError {
    PublishError::TooLarge { needed, limit, unit }
}

fn size_u32(bytes: &[u8], unit: &'static str) -> Result<u32, PublishError> {
    u32::try_from(bytes.len()).map_err(|_| too_large(bytes.len() as u64, u32::MAX.into(), unit))
}

struct Sizes {
    entry_count: u32,
    layout: Layout,
    file_size: u64,
}

fn sizes(items: &[Item<'_>], max_bytes: u64) -> Result<Sizes, PublishError> {
    let entry_count = u32::try_from(items.len())
        .ok()
        .filter(|count| *count <= MAX_ENTRIES);
    let entry_count =
        entry_count.ok_or_else(|| too_large(items.len() as u64, MAX_ENTRIES.into(), "entries"))?;
    let (mut records_size, mut values_size) = (0u64, 0u64);
    for item in items {
        records_size = records_size.saturating_add(record_size(size_u32(item.key, "bytes in one key")?));
        values_size = values_size.saturating_add(size_u32(item.value, "bytes in one value")?.into());
    }
    let Some(layout) = Layout::of(entry_count, slots_for(entry_count), records_size) else {
        return Err(too_large(
            records_size,
            MAX_RECORDS_BYTES,
            "bytes of keys and their records",
        ));
    };
    let file_size = layout.values_offset.saturating_add(values_size);
    if file_size > max_bytes {
        return Err(too_large(file_size, max_bytes, "bytes"));
    }
    Ok(Sizes {
        entry_count,
        layout,
        file_size,
    })
}

/// Returns the size of a file with these items.
pub(crate) fn file_size(items: &[Item<'_>], max_bytes: u64) -> Result<u64, PublishError> {
    sizes(items, max_bytes).map(|sizes| sizes.file_size)
}

impl<'a> Image<'a> {
    /// Lays out a file. `items` must be sorted by key, without duplicates.
    pub(crate) fn new(
        identity: Identity,
        items: &'a [Item<'a>],
        max_bytes: u64,
    ) -> Result<Image<'a>, PublishError> {
        assert!(
            items.is_sorted_by(|a, b| a.key < b.key),
            "items of a snapshot file are sorted and distinct"
        );
        let Sizes {
            entry_count,
            layout,
            file_size,
        } = sizes(items, max_bytes)?;
        let mut head = vec![0; layout.values_offset as usize];
        let (mut record_at, mut value_at) = (layout.records_offset as usize, layout.values_offset);
        let index_at = layout.index_offset as usize;
        let mask = layout.slot_count - 1;
        for (number, item) in items.iter().enumerate() {
            let record = Record {
                value_offset: value_at,
                value_size: item.value.len() as u32,
                value_crc: item.value_crc,
                create_revision: item.create_revision,
                mod_revision: item.mod_revision,
                version: item.version,
                key_size: item.key.len() as u32,
                number: number as u32,
                flags: if item.is_tombstone {
                    RECORD_FLAG_TOMBSTONE
                } else {
                    0
                },
                changed_in: if identity.tracked_generations > 0 {
                    item.changed_in
                } else {
                    0
                },
            };
            let key_at = record_at + RECORD_BYTES;
            head[record_at..key_at].copy_from_slice(&record.encode());
            head[key_at..key_at + item.key.len()].copy_from_slice(item.key);
            let position = ((record_at - layout.records_offset as usize) / POSITION_UNIT) as u32;
            let order_at = HEADER_BYTES + number * ORDER_BYTES;
            head[order_at..order_at + ORDER_BYTES].copy_from_slice(&position.to_le_bytes());
            record_at += record_size(record.key_size) as usize;
            value_at += item.value.len() as u64;

            let hash = hash(item.key);
            let mut slot = hash as u32 & mask;
            // The loop terminates because at most half of the slots are used.
            let slot_at = loop {
                let at = index_at + slot as usize * SLOT_BYTES;
                if head[at + 4..at + 8] == [0; 4] {
                    break at;
                }
                slot = (slot + 1) & mask;
            };
            head[slot_at..slot_at + 4].copy_from_slice(&((hash >> 32) as u32).to_le_bytes());
            head[slot_at + 4..slot_at + 8].copy_from_slice(&(position + 1).to_le_bytes());
        }
        assert_eq!(record_at, head.len(), "the records end where the values begin");
        assert_eq!(value_at, file_size, "the values end where the file ends");
        let header = Header {
            flags: identity.flags,
            entry_count,
            live_count: identity.live_count,
            slot_count: layout.slot_count,
            mirror_id: identity.mirror_id,
            cluster_id: identity.cluster_id,
            generation: identity.generation,
            base_generation: identity.base_generation,
            revision: identity.revision,
            published_unix_ms: identity.published_unix_ms,
            index_offset: layout.index_offset,
            records_offset: layout.records_offset,
            values_offset: layout.values_offset,
            file_size,
            base_check: identity.base_check,
            tables_crc: crc32c::crc32c(&head[HEADER_BYTES..]),
            tracked_generations: identity.tracked_generations,
        };
        head[..HEADER_BYTES].copy_from_slice(&header.encode());
        Ok(Image {
            head,
            items,
            generation: identity.generation,
            file_size,
        })
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    pub(crate) fn file_size(&self) -> u64 {
        self.file_size
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.file_size as usize);
        bytes.extend_from_slice(&self.head);
        self.items
            .iter()
            .for_each(|item| bytes.extend_from_slice(item.value));
        bytes
    }

    /// Reserves space and writes the file. `dir` is only used in error messages.
    pub(crate) fn write_to(&self, file: &mut File, dir: &Path) -> Result<(), PublishError> {
        let written = if self.file_size <= COPY_MAX_BYTES as u64 {
            // Nobody maps so small a file, so one system call does it.
            file.write_all(&self.to_bytes())
        } else {
            sys::reserve(file, self.file_size).and_then(|()| {
                file.write_all(&self.head)?;
                self.write_values(file)
            })
        };
        written.map_err(|error| match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => PublishError::NoSpace {
                path: dir.to_path_buf(),
                needed_bytes: self.file_size,
            },
            _ => PublishError::io(dir, "write a file in", error),
        })
    }

    fn write_values(&self, file: &mut File) -> io::Result<()> {
        let mut values = self
            .items
            .iter()
            .map(|item| item.value)
            .filter(|value| !value.is_empty());
        let mut slices = Vec::with_capacity(SLICES_PER_WRITE.min(self.items.len()));
        loop {
            slices.clear();
            slices.extend(values.by_ref().take(SLICES_PER_WRITE).map(IoSlice::new));
            if slices.is_empty() {
                return Ok(());
            }
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                match file.write_vectored(rest) {
                    Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                    Ok(written) => IoSlice::advance_slices(&mut rest, written),
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
}
