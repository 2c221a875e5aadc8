//! Lists the keys that have changed between two generations (published versions) of a mirror, the host's copy of the
//! store in shared memory.
//!
//! A reader that caches decoded values uses this to drop only those that are outdated. Each record in a generation's
//! file says in which generation its key last changed.

use crate::format::{Header, Record, age, record_size};

/// Names a generation, with its journal's record, for [`GenerationChanges::keys_since`], without keeping its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GenerationId {
    mirror_id: u64,
    generation: u64,
    revision: i64,
}

/// The file that one generation has added, as a source of its changed keys. It need not be part of a snapshot yet.
#[derive(Clone, Copy, Debug)]
pub struct GenerationChanges<'a> {
    pub(crate) header: Header,
    pub(crate) file: &'a [u8],
    /// The journal's record on top of that file.
    pub(crate) record: Option<(Header, &'a [u8])>,
}

impl<'a> GenerationChanges<'a> {
    /// Returns the id of this generation, for a later call of [`GenerationChanges::keys_since`].
    #[inline]
    pub fn generation_id(&self) -> GenerationId {
        GenerationId {
            mirror_id: self.header.mirror_id,
            generation: self.header.generation,
            revision: self.revision(),
        }
    }

    /// Returns the generation's number.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.header.generation
    }

    /// Returns the store revision, with the journal's changes.
    #[inline]
    pub fn revision(&self) -> i64 {
        self.record
            .as_ref()
            .map_or(self.header.revision, |(header, _)| header.revision)
    }

    /// Iterates over at least the keys that were put or deleted after the generation `since`, including
    /// the records of releases. It makes one pass over the file, and one over the journal's record. A key may
    /// appear twice.
    ///
    /// Returns `None` if the file does not tell: `since` is of another mirror, of a later generation or too old, a full
    /// copy lies between them, or a publisher of an earlier release wrote the file.
    #[inline]
    pub fn keys_since(&self, since: GenerationId) -> Option<impl Iterator<Item = &'a [u8]> + use<'a>> {
        let header = &self.header;
        let generation = self.generation();
        // `distance` is the number of generations after `since`. A key has changed since then if its record is
        // younger.
        let distance = u32::try_from(generation.checked_sub(since.generation)?).ok()?;
        if since.mirror_id != header.mirror_id || distance > header.tracked_generations {
            return None;
        }

        let (mut in_file, mut in_record) = (&[][..], &[][..]);
        if distance > 0 {
            in_file = records_of(header, self.file)?;
        } else if since.revision > self.revision() {
            return None;
        }
        if let Some((header, record)) = &self.record {
            in_record = records_of(header, record)?;
        }
        let in_file = keys_of(in_file, move |record| {
            age(record.changed_in, generation) < distance
        });
        let in_record = keys_of(in_record, move |record| {
            distance > 0 || record.mod_revision > since.revision
        });
        Some(in_file.chain(in_record))
    }
}

#[inline]
fn records_of<'a>(header: &Header, file: &'a [u8]) -> Option<&'a [u8]> {
    file.get(header.records_offset as usize..header.values_offset as usize)
}

/// Iterates over the keys of the `records` that `has_changed` accepts.
#[inline]
fn keys_of(mut records: &[u8], has_changed: impl Fn(&Record) -> bool) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let (record, key) = records.split_first_chunk()?;
            let record = Record::decode(record);
            records = records.get(record_size(record.key_size) as usize..)?;
            if has_changed(&record) {
                return key.get(..record.key_size as usize);
            }
        }
    })
}
