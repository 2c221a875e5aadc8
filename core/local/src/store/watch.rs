//! The watches of changes. Each change reveals a revision that later reads must include.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use cfgstore_client::{Change, ChangeBatch, Result, StoreRevision};

use super::Store;
use crate::journal::{NameWatch, WatchPlan};

impl Store {
    /// Watches a field, a key, or with `is_prefix` all keys that begin with `name`, in all layers.
    ///
    /// Without `from_revision`, it first reports what has changed since this store read it, or since its last watch of
    /// that name ended. For other keys it starts after the server's current revision, and later unpinned reads include
    /// that revision, so that no change is missed by both.
    ///
    /// A revision that this client has reached belongs to the store that it last saw. If that store has been
    /// replaced, the watch fails with [`Compacted`](cfgstore_client::ErrorKind::Compacted).
    pub fn watch(&self, name: &[u8], is_prefix: bool, from_revision: Option<i64>) -> Result<Watch> {
        let plan = WatchPlan::new(&self.shared.journal, &self.shared.all_layers, name, is_prefix)
            .keeping_wrappers(self.shared.keeps_wrappers);

        let watch = if let Some(revision) = from_revision.filter(|&revision| revision != 0) {
            let pinned_at = self.pin.state.load().pinned_at.filter(|_| self.is_pinned());
            let seen = pinned_at.unwrap_or(**self.shared.last_seen.load());
            // Naming the store also claims that it has reached the revision, which is false for a future one.
            let is_reached = (1..=seen.revision + 1).contains(&revision);
            plan.start_at(
                self.client(),
                revision,
                if is_reached { seen.cluster_id } else { 0 },
            )?
        } else {
            let now = self.shared.require_server_position()?;
            let is_current = true;
            plan.start_with_news(self.client(), now, is_current)?
        };
        Ok(Watch {
            watch,
            store: self.clone(),
        })
    }

    /// Ensures that later reads include a change. `cluster_id` is that of its watch, or 0 if that is unknown.
    pub(super) fn require_change(&self, cluster_id: u64, revision: i64) {
        let cluster_id = match cluster_id {
            0 => self.shared.last_seen.load().cluster_id,
            known => known,
        };
        self.shared.require(StoreRevision { cluster_id, revision });
    }
}

/// A watch that keeps its [`Store`] alive. Once it has returned a change, unpinned reads include that change.
pub struct Watch {
    watch: NameWatch,
    store: Store,
}

impl Watch {
    /// See [`NameWatch::next_revision`].
    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        let batch = self.watch.next_revision(timeout)?;
        if let Some(batch) = &batch {
            self.store.require_change(self.watch.cluster_id(), batch.revision);
        }
        Ok(batch)
    }

    /// Returns a change that has already arrived.
    pub fn take_change(&mut self) -> Result<Option<Change>> {
        let change = self.watch.next_change(Some(Duration::ZERO))?;
        if let Some(change) = &change {
            self.store
                .require_change(self.watch.cluster_id(), change.revision);
        }
        Ok(change)
    }

    /// See [`NameWatch::note_end`].
    pub fn note_end(&mut self) {
        self.watch.note_end();
    }

    /// See [`NameWatch::fd`].
    pub fn fd(&mut self) -> Result<BorrowedFd<'_>> {
        self.watch.fd()
    }
}
