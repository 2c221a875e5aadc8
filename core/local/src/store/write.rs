//! Writes, locks and watches. Each of them reveals a revision that later reads must include.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use cfgstore_client::blocking::{self, Lock};
use cfgstore_client::paths::Layers;
use cfgstore_client::{
    Assignment, ChangeBatch, Error, LockOptions, Range, Result, StoreRevision, WatchOptions,
};

use super::state::Position;
use super::{HeldLock, Store};
use crate::Writes;

impl Writes for Store {
    type Error = Error;

    fn layers(&self) -> &Layers {
        &self.shared.all_layers
    }

    fn call<T>(&self, request: impl FnOnce(&blocking::Client) -> Result<T>) -> Result<T> {
        request(self.client())
    }

    fn require(&self, StoreRevision { cluster_id, revision }: StoreRevision) {
        self.shared.require(Position { cluster_id, revision });
        self.move_pin();
    }

    fn is_released(&self, key: &[u8]) -> bool {
        self.has_candidate(key)
    }

    fn drop_ended_releases(&self) {
        self.want_newest_releases();
    }

    fn catch_up(&self) -> Result<()> {
        if self.shared.state.load().source.is_some() {
            self.shared.require_server_position()?;
        }
        self.want_newest_releases();
        self.move_pin();
        Ok(())
    }
}

impl Store {
    /// Restores a range or a field to its state at `revision`. Returns the new revision, or the current one.
    pub fn rollback(&self, range: &Range, revision: i64, comment: &str) -> Result<i64> {
        let layers = Writes::layers(self);
        let request = async |client: cfgstore_client::Client| {
            client
                .rollback_by_name(layers, range, revision, false, comment)
                .await
        };
        Ok(self.write(true, request, |restored| restored.revision)?.revision)
    }

    /// Takes a lock. Later reads include everything that its earlier holders wrote.
    pub fn lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        self.acquire(|client| client.lock(name, options))
    }

    /// See [`blocking::Share::rebalance`]. Later reads include everything that earlier owners of the parts wrote. The
    /// locks end with their worker, and not with the unit of work of this call.
    pub fn rebalance(&self, share: &blocking::Share, wait: Duration) -> Result<Vec<(i64, HeldLock)>> {
        let Assignment { parts, revision } = share.rebalance(wait)?;
        self.follow_others(revision);
        Ok(parts
            .into_iter()
            .map(|(part, lock)| (part, self.wrap(lock)))
            .collect())
    }

    /// Makes a call that waits for other clients. Later reads include everything that was written before it
    /// returned.
    pub fn synced<T>(&self, call: impl FnOnce(&blocking::Client) -> Result<T>) -> Result<T> {
        let outcome = call(self.client())?;
        self.catch_up()?;
        Ok(outcome)
    }

    /// Starts a watch of all layers at `from_revision`. If that is `None`, the watch starts after the server's current
    /// revision, and later unpinned reads include that revision, so that no change is missed by both.
    ///
    /// A revision that this client has reached belongs to the store that it last saw. If that store has been
    /// replaced, the watch fails with [`Compacted`](cfgstore_client::ErrorKind::Compacted).
    pub fn watch(&self, options: WatchOptions, from_revision: Option<i64>) -> Result<Watch> {
        let seen = if from_revision.is_some() {
            let pinned_at = self.pin.state.load().pinned_at.filter(|_| self.is_pinned());
            pinned_at.unwrap_or(**self.shared.last_seen.load())
        } else {
            self.shared.require_server_position()?
        };
        let from_revision = from_revision.unwrap_or(seen.revision + 1);
        let mut options = options.from_revision(from_revision);
        // Naming the store also claims that it has reached the revision, which is false for a future one.
        if (1..=seen.revision + 1).contains(&from_revision) {
            options = options.of_cluster(seen.cluster_id);
        }
        if let Some(layered) = &self.shared.layered {
            options = options.in_layers(&layered.layers);
        }
        self.watch_as_is(options)
    }

    pub(super) fn watch_as_is(&self, options: WatchOptions) -> Result<Watch> {
        Ok(Watch {
            watch: self.client().watch(options)?,
            store: self.clone(),
        })
    }
}

/// A watch that keeps its [`Store`] alive. Once it has returned a change, unpinned reads include that change.
pub struct Watch {
    watch: blocking::Watch,
    store: Store,
}

impl Watch {
    /// See [`blocking::Watch::next`].
    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        let batch = self.watch.next(timeout)?;
        if let Some(batch) = &batch {
            let shared = &self.store.shared;
            let cluster_id = match self.watch.cluster_id() {
                0 => shared.last_seen.load().cluster_id,
                known => known,
            };
            shared.require(Position {
                cluster_id,
                revision: batch.revision,
            });
        }
        Ok(batch)
    }

    /// Returns the last revision that the watch has delivered or will not deliver.
    pub fn passed(&self) -> StoreRevision {
        StoreRevision {
            cluster_id: self.watch.cluster_id(),
            revision: self.watch.position() - 1,
        }
    }

    /// Returns the store that it keeps alive.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// See [`blocking::Watch::fd`].
    pub fn fd(&mut self) -> Result<BorrowedFd<'_>> {
        self.watch.fd()
    }
}
