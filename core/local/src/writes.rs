//! The writes of a program, and what its later reads must then include.
//!
//! PHP's session and the [`Store`](crate::Store) of C and Python each have their own cache. They implement the few steps
//! of [`Writes`] that touch it, and get the rules from here.

use std::iter::once;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::blocking::{Client, Lock};
use cfgstore_client::paths::{Layers, path};
use cfgstore_client::{Error, ErrorKind, Fence, Result as ClientResult, StoreRevision, Txn, TxnOutcome};

/// What a write does to one name.
#[derive(Clone)]
pub enum NameChange {
    /// Writes a key, or a field that exists. With a time to live, the name must be a key.
    Put(Bytes, Option<Duration>),
    /// Writes bytes to a key, and refuses a field.
    PutBytes(Bytes, Option<Duration>),
    /// Writes JSON to a key or a field, and creates a missing field.
    Set(Bytes),
    /// Deletes a key or a field, which need not exist.
    Delete,
    /// Deletes a key or a field, which must exist.
    Remove,
}

/// A client whose reads follow its writes and locks.
pub trait Writes {
    /// The language's own error.
    type Error: From<Error>;

    /// Returns the prefixes of the client's names.
    fn layers(&self) -> &Layers;

    /// Sends a request that needs the members.
    fn call<T>(&self, request: impl FnOnce(&Client) -> ClientResult<T>) -> Result<T, Self::Error>;

    /// Returns the locks on which a write of the running caller depends. See [`crate::fence`].
    fn fence(&self) -> Result<Fence, Self::Error>;

    /// Makes later reads include a revision, even in a request that is pinned to an earlier one.
    fn require(&self, revision: StoreRevision);

    /// Returns whether a gradual release that the running request has seen proposes a value for this whole key.
    fn is_released(&self, key: &[u8]) -> bool;

    /// Lets the running request drop the values that it has kept from releases that have ended.
    fn drop_ended_releases(&self);

    /// Makes later reads include everything that other clients have written so far.
    fn catch_up(&self) -> Result<(), Self::Error>;

    /// Changes one name. `if_revision` is as in [`Txn::if_revision`].
    fn change(
        &self,
        name: &[u8],
        change: NameChange,
        if_revision: Option<i64>,
        comment: &str,
    ) -> Result<TxnOutcome, Self::Error> {
        let mut txn = Txn::new().comment(comment);
        if let Some(revision) = if_revision {
            txn = txn.if_revision(name, revision);
        }
        self.commit(match change {
            NameChange::Put(value, ttl) => txn.put_expiring(name, value, ttl),
            NameChange::PutBytes(value, ttl) => txn.put_bytes(name, value, ttl),
            NameChange::Set(json) => txn.set(name, json),
            NameChange::Delete => txn.delete(name),
            NameChange::Remove => txn.remove(name),
        })
    }

    /// Commits a transaction on names.
    fn commit(&self, txn: Txn) -> Result<TxnOutcome, Self::Error> {
        let layers = self.layers();
        let is_released = |name: &[u8]| {
            let mut keys = once(name).chain(path::documents(name).map(|(key, _)| key));
            keys.any(|key| self.is_released(&[&layers.prefixes()[0], key].concat()))
        };
        let may_end_release = txn.deleted_keys().any(is_released);
        let request = async |client: cfgstore_client::Client| client.write_names(layers, txn).await;
        self.write(may_end_release, request, |outcome| outcome.revision)
    }

    /// Lets a key expire after `ttl`, and returns the new revision.
    fn expire(&self, name: &[u8], ttl: Duration, if_revision: Option<i64>) -> Result<i64, Self::Error> {
        let layers = self.layers();
        let request =
            async |client: cfgstore_client::Client| client.expire_name(layers, name, ttl, if_revision).await;
        self.write(false, request, |&revision| revision)
    }

    /// Asks the server for the time until a key expires, which is `None` if it does not.
    fn ttl(&self, name: &[u8]) -> Result<Option<Duration>, Self::Error> {
        self.call(|client| client.run(async |client| client.ttl_of_name(self.layers(), name).await))
    }

    /// Sends a write of keys, which depends on the caller's locks. Later reads include it, or after a conflict the write
    /// that has won.
    ///
    /// `may_end_release` says that the write may delete a key for which a release proposes a value.
    fn write<T>(
        &self,
        may_end_release: bool,
        request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<T>,
        revision_of: fn(&T) -> i64,
    ) -> Result<T, Self::Error> {
        let fence = self.fence()?;
        let fenced = async |client: cfgstore_client::Client| {
            let client = client.fenced(fence);
            let written = request(client.clone()).await;
            // A successor's writes cause these errors too, and a caller that has lost its lock must not try again.
            let may_hide_loss =
                |error: &Error| matches!(error.kind, ErrorKind::Conflict | ErrorKind::NotFound);
            if written.as_ref().is_err_and(may_hide_loss)
                && let Err(loss) = client.confirm_fence().await
                && loss.kind == ErrorKind::LockLost
            {
                return Err(loss);
            }
            written
        };
        self.write_unfenced(may_end_release, fenced, revision_of)
    }

    /// Like [`Writes::write`], for a change that is no write of keys, and so depends on no lock.
    fn write_unfenced<T>(
        &self,
        may_end_release: bool,
        request: impl AsyncFnOnce(cfgstore_client::Client) -> ClientResult<T>,
        revision_of: fn(&T) -> i64,
    ) -> Result<T, Self::Error> {
        let mut current = None;
        let written = self.call(|client| {
            let written = client.run(request);
            current = client.revision_after(written.as_ref().map(revision_of))?;
            written
        });
        if let Some(current) = current {
            // After a conflict, a retry that is based on a release's value would conflict for ever.
            if may_end_release || written.is_err() {
                self.drop_ended_releases();
            }
            self.require(current);
        }
        written
    }

    /// Makes later reads include everything that the earlier holders of a new lock have written.
    fn follow_lock(&self, lock: &Lock) -> Result<(), Self::Error> {
        match lock.granted_at() {
            Some(granted_at) => {
                self.follow_others(granted_at);
                Ok(())
            }
            // The fencing token is no sufficient bound. It dates from when this client joined the queue, and the previous
            // holder may have written since.
            None => self.catch_up(),
        }
    }

    /// Makes later reads include what other clients have written up to a revision, which may have ended releases.
    fn follow_others(&self, revision: StoreRevision) {
        self.drop_ended_releases();
        self.require(revision);
    }
}
