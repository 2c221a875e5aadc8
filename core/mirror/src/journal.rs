//! The journal, which shows small changes to readers a few milliseconds before the mirror's files do.
//!
//! Writing a file costs several system calls. A *record* of the journal costs none: it is appended to a file that
//! everybody keeps mapped. It has the format of a delta, with all changes since the current generation, so a reader copies
//! only the last record, and lays it over that generation. The next generation has these changes too, and empties the
//! journal. `core/mirror/formats/mirror.md` specifies the format.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use crate::file::{Held, SnapshotFile};
use crate::shared::{self, COPY_HEAD_WORDS, ControlWords, Position};
use crate::sys::{Content, SharedWords};
use crate::trust::Directory;
use crate::{PublisherOptions, ReadError, Snapshot, recent};

/// Release 0.6.0 takes this for the name of a copy, so its publisher removes a journal that it finds.
pub(crate) const NAME: &str = "recent.1000";
/// The first word of the file. Its last byte is the version of the format.
const MAGIC: u64 = u64::from_le_bytes(*b"CFGJRNL\x01");
const WORDS: usize = 8 << 10;
/// Each record repeats the one before, so a larger one would soon cost more than a file.
const MAX_RECORD_BYTES: u64 = 16 << 10;

const _: () = assert!(WORDS <= shared::MAX_JOURNAL_WORDS);

/// The publisher's side.
#[derive(Debug, Default)]
pub(crate) struct JournalWriter {
    words: Option<SharedWords<WORDS>>,
    /// The words that the records take, after the first word of the file.
    used: usize,
}

impl JournalWriter {
    /// Creates the file, unless this writer has one. A failure only means that there is no journal.
    pub(crate) fn prepare(&mut self, directory: &Path, options: &PublisherOptions) {
        if self.words.is_none() {
            self.words = recent::create(directory, NAME, options);
            if let Some(words) = &self.words {
                words.get()[0].store(MAGIC, Relaxed);
            }
        }
    }

    pub(crate) fn has_room(&self, record_bytes: u64) -> bool {
        self.words.is_some()
            && record_bytes <= MAX_RECORD_BYTES
            && self.used + words_for(record_bytes as usize) < WORDS
    }

    /// Publishes a record on top of `generation`. The journal must [have room](JournalWriter::has_room).
    pub(crate) fn append(&mut self, control: &ControlWords, generation: u64, record: &[u8]) {
        assert!(self.has_room(record.len() as u64), "the record fits the journal");
        if let Some(words) = &self.words {
            let position = Position {
                generation,
                record: 1 + self.used,
            };
            control.append_record(words.get(), position, record);
            self.used += words_for(record.len());
        }
    }

    /// Erases the records. A later generation than theirs must be current.
    pub(crate) fn clear(&mut self) {
        if let Some(words) = &self.words {
            shared::erase_records(&words.get()[1..=std::mem::take(&mut self.used)]);
        }
    }

    /// Like [`JournalWriter::clear`], and later records go into a new file.
    pub(crate) fn remove(&mut self, directory: &Path) {
        self.clear();
        self.words = None;
        // If this fails, the next journal is renamed over the file.
        let _ = std::fs::remove_file(directory.join(NAME));
    }

    /// Returns whether another program has removed the file, so that new readers cannot find it.
    pub(crate) fn is_lost(&self, directory: &Path) -> bool {
        self.words.is_some() && matches!(directory.join(NAME).try_exists(), Ok(false))
    }
}

fn words_for(record_bytes: usize) -> usize {
    COPY_HEAD_WORDS + record_bytes.div_ceil(8)
}

/// A reader's side.
#[derive(Clone, Debug, Default)]
pub(crate) struct JournalReader(Option<Arc<SharedWords<WORDS>>>);

impl JournalReader {
    /// Copies the record at `position` into `record`. Returns whether that succeeded.
    #[inline]
    pub(crate) fn read(&self, control: &ControlWords, position: Position, record: &mut Vec<u8>) -> bool {
        (self.0.as_ref()).is_some_and(|words| control.read_record(words.get(), position, record))
    }

    /// Like [`JournalReader::read`], but also finds a file that has replaced the mapped one.
    pub(crate) fn find(
        &mut self,
        control: &ControlWords,
        position: Position,
        directory: &Directory,
    ) -> Option<Vec<u8>> {
        let mut record = Vec::new();
        if !self.read(control, position, &mut record) {
            // Usually a new generation has just emptied the journal, and the mapping is still the right one.
            (control.newest().position.generation == position.generation).then_some(())?;
            self.0 = recent::open(directory, NAME).filter(|words| words.get()[0].load(Relaxed) == MAGIC);
            self.read(control, position, &mut record).then_some(())?;
        }
        Some(record)
    }
}

impl Snapshot {
    /// Validates a record, and returns this snapshot's files with that record on top.
    pub(crate) fn with_record(&self, record: Vec<u8>, directory: &Path) -> Result<Snapshot, ReadError> {
        let record = SnapshotFile::validate(Content::owned(record.into()), &directory.join(NAME))?;
        let (header, below) = (record.header(), self.newest().header());
        if !header.is_delta()
            || (header.base_generation, header.base_check) != (below.generation, below.check())
        {
            return Err(ReadError::damaged(
                record.path(),
                112,
                "the record was written for another generation",
            ));
        }
        Ok(Snapshot {
            base: self.base.clone(),
            delta: self.delta.clone(),
            record: Some(Held::new(record)),
            control: self.control.clone(),
        })
    }
}
