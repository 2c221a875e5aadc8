//! Writes, locks and watches. Each of them reveals a revision that later reads must include.

use std::os::fd::BorrowedFd;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::blocking::{self, Lock};
use cfgstore_client::paths::path;
use cfgstore_client::{
    ChangeBatch, Client, DeleteOptions, Deleted, LockOptions, PathOptions, PutOptions, Range, Result,
    StoreRevision, Txn, TxnOutcome, WatchOptions,
};

use super::state::Position;
use super::{HeldLock, Store};

impl Store {
    /// Writes a value and returns the new revision.
    pub fn put(&self, key: &[u8], value: Bytes, options: &PutOptions) -> Result<i64> {
        self.after_write(self.client().put(key, value, options), |&revision| revision)
    }

    /// Deletes a key.
    pub fn delete(&self, key: &[u8], options: &DeleteOptions) -> Result<Deleted> {
        let deleted = self.client().delete(key, options);
        self.after_deletion(self.has_candidate(key), deleted, |deleted| deleted.revision)
    }

    /// Commits a transaction.
    pub fn txn(&self, txn: Txn) -> Result<TxnOutcome> {
        let is_released = txn.deleted_keys().any(|key| self.has_candidate(key));
        self.after_deletion(is_released, self.client().txn(txn), |outcome| outcome.revision)
    }

    /// Writes JSON at a path, and returns the new revision.
    pub fn set(&self, name: &[u8], json: Bytes, options: &PathOptions) -> Result<i64> {
        self.write(async |client| client.write_path(b"", name, Some(&json), options).await)
    }

    /// Removes what is at a path, and returns the new revision.
    pub fn remove(&self, name: &[u8], options: &PathOptions) -> Result<i64> {
        let is_released =
            self.has_candidate(name) || path::documents(name).any(|(key, _)| self.has_candidate(key));
        let removed = (self.client()).run(async |client| client.write_path(b"", name, None, options).await);
        self.after_deletion(is_released, removed, |&revision| revision)
    }

    /// Lets a key expire after `ttl`, and returns the new revision.
    pub fn expire(&self, key: &[u8], ttl: Duration, if_revision: Option<i64>) -> Result<i64> {
        self.write(async |client| client.expire(key, ttl, if_revision).await)
    }

    /// Restores a range to its state at `revision`. Returns the new revision, or the current one.
    pub fn rollback(&self, range: &Range, revision: i64, comment: &str) -> Result<i64> {
        let restored =
            (self.client()).run(async |client| client.rollback(range, revision, false, comment).await);
        self.after_deletion(true, restored.map(|restored| restored.revision), |&revision| {
            revision
        })
    }

    fn write(&self, call: impl AsyncFnOnce(Client) -> Result<i64>) -> Result<i64> {
        self.after_write(self.client().run(call), |&revision| revision)
    }

    /// Like [`Store::after_write`], for a request that may have deleted a key which [has a candidate](Store::has_candidate).
    fn after_deletion<T>(&self, is_released: bool, result: Result<T>, revision: fn(&T) -> i64) -> Result<T> {
        if is_released && result.is_ok() {
            self.drop_ended_releases();
        }
        self.after_write(result, revision)
    }

    fn after_write<T>(&self, result: Result<T>, revision: fn(&T) -> i64) -> Result<T> {
        let shown = self.client().revision_after(result.as_ref().map(revision))?;
        if let Some(StoreRevision { cluster_id, revision }) = shown {
            self.shared.require(Position { cluster_id, revision });
            if result.is_err() {
                // A retry that was based on a candidate would conflict for ever.
                self.drop_ended_releases();
            }
            self.move_pin();
        }
        result
    }

    /// Takes a lock. Later reads include everything that its earlier holders wrote.
    pub fn lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        self.acquire(|client| client.lock(name, options))
    }

    /// See [`blocking::Share::rebalance`]. Later reads include everything that earlier owners of the parts wrote. The
    /// locks end with their worker, and not with the unit of work of this call.
    pub fn rebalance(&self, share: &blocking::Share, wait: Duration) -> Result<Vec<(i64, HeldLock)>> {
        let parts = self
            .after_deletion(true, share.rebalance(wait), |found| found.revision.revision)?
            .parts;
        Ok(parts
            .into_iter()
            .map(|(part, lock)| (part, self.wrap(lock)))
            .collect())
    }

    /// Makes a call that waits for other clients. Later reads include everything that was written before it
    /// returned.
    pub fn synced<T>(&self, call: impl FnOnce(&blocking::Client) -> Result<T>) -> Result<T> {
        let outcome = call(self.client())?;
        // The fencing token is not a sufficient bound. It dates from when this client joined the queue, and the
        // previous holder may have written since.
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
