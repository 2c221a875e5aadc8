//! Lists the keys that have changed between two generations (published versions) of a mirror, the host's copy of the
//! store in shared memory.
//!
//! A reader that caches decoded values uses this to drop only those that are outdated. Each record in a generation's
//! file says in which generation its key last changed.

use crate::format::{Header, Record, age, record_size};

/// Names a generation for [`GenerationChanges::keys_since`], without keeping its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GenerationId {
    mirror_id: u64,
    generation: u64,
}

/// The file that one generation has added, as a source of its changed keys. It need not be part of a snapshot yet.
#[derive(Clone, Copy, Debug)]
pub struct GenerationChanges<'a> {
    pub(crate) header: Header,
    pub(crate) file: &'a [u8],
}

impl<'a> GenerationChanges<'a> {
    /// Returns the id of this generation, for a later call of [`GenerationChanges::keys_since`].
    #[inline]
    pub fn generation_id(&self) -> GenerationId {
        GenerationId {
            mirror_id: self.header.mirror_id,
            generation: self.header.generation,
        }
    }

    /// Returns the generation's number.
    #[inline]
    pub fn generation(&self) -> u64 {
        self.header.generation
    }

    /// Returns the generation's store revision.
    #[inline]
    pub fn revision(&self) -> i64 {
        self.header.revision
    }

    /// Iterates in key order over at least the keys that were put or deleted after the generation `since`, including
    /// the records of releases. It makes one pass over the file's records.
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

        let mut rest = self
            .file
            .get(header.records_offset as usize..header.values_offset as usize)?;
        let records = std::iter::from_fn(move || {
            let (record, key) = rest.split_first_chunk()?;
            let record = Record::decode(record);
            rest = rest.get(record_size(record.key_size) as usize..)?;
            Some((record.changed_in, key.get(..record.key_size as usize)?))
        });
        Some(
            records
                .filter_map(move |(changed_in, key)| (age(changed_in, generation) < distance).then_some(key)),
        )
    }
}
