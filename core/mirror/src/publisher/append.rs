//! Publishes small changes as a record of the [journal](crate::journal), which the next generation replaces.

use std::sync::Arc;

use super::quick::BYTES_PER_CHANGE;
use super::{Publisher, live_count_after};
use crate::directory::Claimed;
use crate::encode::{Identity, Image, Item, items_of, overlay, sort};
use crate::format::{FLAG_DELTA, HEADER_BYTES, MIN_SLOTS, SLOT_BYTES};
use crate::journal::{self, JournalReader};
use crate::shared::{MAX_JOURNAL_GENERATION, Position};
use crate::{Change, PublishError, ReadError, Snapshot};

const EMPTY_RECORD_BYTES: u64 = (HEADER_BYTES + MIN_SLOTS as usize * SLOT_BYTES) as u64;

impl Publisher {
    /// Creates the journal's file, if it is missing and there is space for it. Only a mirror in memory gets one, and only
    /// after this publisher's first generation, with which the readers of an earlier one learn of the journal.
    pub fn prepare_journal(&mut self) {
        if self.is_in_memory && self.has_published {
            self.journal.prepare(&self.claimed.directory.path, &self.options);
        }
    }

    /// Returns whether the journal can take these changes. They must be small, and all be later than the current
    /// revision, because readers tell the changes of a record apart by their revisions.
    pub fn can_append(&self, revision: i64, changes: &[Change<'_>]) -> bool {
        let Some(current) = &self.current else {
            return false;
        };
        // The index doubles at certain sizes, which adds at most two slots for each entry.
        let mut bytes = current.record().map_or(EMPTY_RECORD_BYTES, |record| {
            record.header().file_size + u64::from(record.header().entry_count) * 2 * SLOT_BYTES as u64
        });
        let mut oldest = revision;
        for change in changes {
            let (size, mod_revision) = match change {
                Change::Put(entry) => (entry.key.len() + entry.value.len(), entry.mod_revision),
                Change::Delete { key, mod_revision } => (key.len(), *mod_revision),
            };
            bytes += BYTES_PER_CHANGE + size as u64;
            oldest = oldest.min(mod_revision);
        }
        oldest > current.revision()
            && !current.is_restored()
            && current.generation() <= MAX_JOURNAL_GENERATION
            && self.journal.has_room(bytes)
    }

    /// Like [`Publisher::publish_changes`], but writes only a record of the journal, if it [can](Publisher::can_append).
    /// Readers of release 0.6.0 see the changes with the next generation, which the caller must publish soon.
    ///
    /// # Errors
    /// Those of [`Publisher::publish_changes`].
    pub fn append_changes(&mut self, revision: i64, changes: &[Change<'_>]) -> Result<(), PublishError> {
        let Some(current) = (self.current.as_ref()).filter(|_| self.can_append(revision, changes)) else {
            return self.publish_changes(revision, changes.iter().copied()).map(drop);
        };
        self.check_still_here()?;

        let covered = changes.iter().filter(|change| current.is_affected_by(change));
        let changes = sort(covered.map(|change| Item::change(*change, 0)).collect());
        let earlier = current.record().into_iter().flat_map(items_of);
        let items = overlay(earlier, changes.iter().map(|change| Ok(*change)));
        let items = items.collect::<Result<Vec<_>, _>>()?;
        let below = current.newest().header();
        let identity = Identity {
            flags: FLAG_DELTA,
            live_count: live_count_after(current, &changes)?,
            generation: below.generation + 1,
            base_check: below.check(),
            revision,
            published_unix_ms: cfgstore_os::now_unix_ms(),
            ..Identity::base_like(below)
        };
        let record = Image::new(identity, &items, u64::MAX)?.to_bytes();
        let snapshot = current.with_record(record, &self.claimed.directory.path)?;

        if let Some(record) = snapshot.record() {
            let control = &self.claimed.control;
            (self.journal).append(control.words(), below.generation, record.bytes());
            control.wake_journal_readers();
        }
        self.current = Some(Arc::new(snapshot));
        Ok(())
    }

    /// Publishes the journal's changes as a generation, if it has any. If that fails, they stay in the journal, and the
    /// next generation has them.
    pub(super) fn empty_journal(&mut self) {
        if let Some(current) = self.current.as_ref().filter(|it| it.record().is_some()) {
            let _ = self.publish_changes(current.revision(), []);
        }
    }
}

/// Lays the record that a killed publisher has left at `position` over its generation. Readers may have seen it.
pub(super) fn with_last_record(
    files: Snapshot,
    position: Position,
    claimed: &Claimed,
) -> Result<Snapshot, ReadError> {
    if position.record == 0 {
        return Ok(files);
    }
    let directory = &claimed.directory;
    match JournalReader::default().find(claimed.control.words(), position, directory) {
        Some(record) => files.with_record(record, &directory.path),
        None => Err(ReadError::damaged(
            &directory.path.join(journal::NAME),
            position.record as u64 * 8,
            "the journal's last record",
        )),
    }
}
