//! Notes the reads of a [`Store`] in its [`ReadJournal`].

use cfgstore_client::StoreRevision;

use super::{ReadGuard, Store};
use crate::journal::ReadJournal;

impl Store {
    /// Runs `step` on the journal, unless that is in use. It uses `try_lock`, so a forked child that inherits the mutex
    /// locked gets no hint instead of hanging.
    pub(super) fn with_journal<T>(&self, step: impl FnOnce(&mut ReadJournal) -> T) -> Option<T> {
        let mut journal = self.shared.journal.try_lock().ok()?;
        Some(step(&mut journal))
    }

    /// Notes a read that has just ended. `name` may be a key followed by a path into its value. `key_length` is the
    /// length of that key, or `None` if there was none.
    pub fn note_read(&self, guard: &ReadGuard, name: &[u8], key_length: Option<usize>) {
        let layer = self.shared.first_layer.bytes();
        self.with_journal(|journal| journal.note_read(layer, name, key_length, self.revision_of_read(guard)));
    }

    /// Notes a listing that has just ended.
    pub fn note_listing(&self, guard: &ReadGuard, prefix: &[u8]) {
        self.note_prefix(prefix, self.revision_of_read(guard));
    }

    /// Notes that a watch has delivered everything up to a revision.
    pub fn note_prefix(&self, prefix: &[u8], at: StoreRevision) {
        let prefix = [self.shared.first_layer.bytes(), prefix].concat();
        self.with_journal(|journal| journal.note_prefix(&prefix, at));
    }

    /// Returns the revision that a read with this guard has seen.
    fn revision_of_read(&self, guard: &ReadGuard) -> StoreRevision {
        let known = guard.0.pinned_at.or(guard.0.snapshot_position());
        let position = known.unwrap_or_else(|| **self.shared.last_seen.load());
        StoreRevision {
            cluster_id: position.cluster_id,
            revision: position.revision,
        }
    }
}
