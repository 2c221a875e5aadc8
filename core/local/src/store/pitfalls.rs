//! Finds the [pitfalls](crate::pitfalls) in the calls of a [`Store`]: likely mistakes that deserve a hint in the log.
//!
//! A language's binding notes the program's reads in the store's [`ReadJournal`], and asks here when a watch starts.
//!
//! A *field* is a dotted name such as `app.port` that is no key, but a part of the JSON document in the key `app`. The
//! journal's names include the client's first key prefix, its `first_layer`.

use cfgstore_client::StoreRevision;

use super::{ReadGuard, Store};
use crate::pitfalls::{KeySource, LayeredKeys, Pitfall, ReadJournal};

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

    /// Returns the first of some names that is a field of a document.
    pub fn first_field(&self, names: Vec<Vec<u8>>) -> Option<Vec<u8>> {
        let keys = self.layered_keys();
        names.into_iter().find(|name| keys.is_field(name))
    }

    /// Returns the mistake in a watch, with the name that it concerns. `after` is the revision after which the watch
    /// starts. It is `None` if the program has chosen the start itself.
    pub fn find_watch_pitfall(
        &self,
        prefix: &[u8],
        after: Option<StoreRevision>,
    ) -> Option<(Pitfall, Vec<u8>)> {
        let full_prefix = [self.shared.first_layer.bytes(), prefix].concat();

        if Pitfall::WatchOfField.is_unlogged() && LayeredKeys::may_be_field(prefix) {
            let was_read = self.with_journal(|journal| journal.has_read(&full_prefix)) == Some(true);
            if self.layered_keys().watches_field(prefix, was_read) {
                return Some((Pitfall::WatchOfField, prefix.to_vec()));
            }
        }

        let after = after?;
        if !Pitfall::UnreadChange.is_unlogged()
            || !self.with_journal(|journal| journal.has_older_reads(&full_prefix, after))?
        {
            return None;
        }
        // Work on a copy of the journal, because the keys may come from the server, and reads must go on being noted
        // meanwhile.
        let journal = self.with_journal(|journal| journal.clone())?;
        let key = journal.find_unread_change(&self.layered_keys(), prefix, after.revision)?;
        Some((Pitfall::UnreadChange, key))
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

    /// Returns the keys from the mirror if it is already open, and otherwise from the server. A client that has only
    /// written must not begin to wait for a mirror now.
    fn layered_keys(&self) -> LayeredKeys {
        let mut snapshot = self.shared.state.load().snapshot.clone();
        if snapshot.is_some() {
            snapshot = self.shared.newest().ok().and_then(|state| state.snapshot.clone());
        }
        LayeredKeys {
            keys: snapshot.map_or_else(|| KeySource::Server(self.client().clone()), KeySource::Mirror),
            layers: self.shared.layers().map(|layer| layer.bytes().to_vec()).collect(),
        }
    }
}
