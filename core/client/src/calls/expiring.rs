//! Writes keys that expire, such as a framework's cached values and locks.
//!
//! Each write of such a key grants a lease for that key alone, which nobody renews. When the lease ends, the store
//! deletes the key. A member (server) of a cfgstore cluster grants the lease together with the write. At etcd, the
//! client grants the leases first, and revokes them if the write fails.

use std::time::Duration;

use cfgstore_common::key_lease_id;
use cfgstore_proto::cfgstore::v1::expiring_keys_client::ExpiringKeysClient;
use cfgstore_proto::cfgstore::v1::{IncrementRequest, WriteExpiringRequest};
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::etcdserverpb::{TxnRequest, TxnResponse};
use futures_util::future::join_all;

use crate::client::Client;
use crate::data::comment::Comment;
use crate::data::keyspace::printable;
use crate::data::kv::{Range, revision};
use crate::data::txn::ttl_secs;
use crate::data::txn::{Txn, checked_revision};
use crate::error::{Error, ErrorKind, Result};
use crate::sys::random;
use crate::transport::call::{Call, send};

/// The limit on the expiring keys of one transaction, whose leases are all granted at the same time.
const MAX_EXPIRING_WRITES: usize = 128;

impl Client {
    /// Lets a key expire `ttl` from now, keeps its value, and returns the new revision. Fails with
    /// [`ErrorKind::NotFound`] if the key does not exist, or with [`ErrorKind::Conflict`] if `if_revision` does not
    /// match.
    pub async fn expire(&self, key: &[u8], ttl: Duration, if_revision: Option<i64>) -> Result<i64> {
        if if_revision == Some(0) {
            return Err(Error::invalid(
                cause!("a key that does not exist cannot expire").hint("put it with a ttl"),
            ));
        }
        let txn = Txn::new().if_revision(key, if_revision.unwrap_or(Txn::MUST_EXIST));
        match self.commit("expire", key, txn.expire(key, ttl)).await {
            Err(error) if error.kind == ErrorKind::Conflict && if_revision.is_none() => {
                Err(missing_key_error(key))
            }
            outcome => Ok(outcome?.revision),
        }
    }

    /// Returns the time until a key expires, or `None` if it does not. Fails with [`ErrorKind::NotFound`] if the key
    /// does not exist.
    pub async fn ttl(&self, key: &[u8]) -> Result<Option<Duration>> {
        // If the key's lease has ended between the two calls, the key is read again.
        let mut ended_lease = 0;
        loop {
            let found = self.range(&Range::key(key).keys_only()).await?;
            let lease = match found.kvs.first().ok_or_else(|| missing_key_error(key))?.lease {
                0 => return Ok(None),
                // The lease has ended, but the store has not deleted the key yet.
                lease if lease == ended_lease => return Ok(Some(Duration::ZERO)),
                lease => lease,
            };
            let with_keys = false;
            match self.lease_time(lease, with_keys).await? {
                Some(time) => return Ok(Some(time.remaining)),
                // The key has expired, or was written again.
                None => ended_lease = lease,
            }
        }
    }

    /// Adds to an integer with one call, if `if_key` was last changed at `if_revision`. The key keeps its lease, and with
    /// a `ttl`, a missing one is created. Returns the sum and the revision.
    ///
    /// After `None`, nothing was written, and the caller has to read and write the key. That is always so for sealed
    /// keys, for a [fenced](Client::fenced) client, and at etcd.
    pub async fn try_increment(
        &self,
        key: &[u8],
        amount: i64,
        (if_key, if_revision): (&[u8], i64),
        ttl: Option<Duration>,
    ) -> Result<Option<(i64, i64)>> {
        let request = IncrementRequest {
            key: self.keyspace().key(key)?,
            amount,
            ttl_secs: ttl.map_or(0, ttl_secs),
            if_key: self.keyspace().key(if_key)?,
            if_revision: checked_revision(if_revision)?,
        };
        // The server cannot add to an encrypted value, and its call has no condition for a lock.
        if self.keyspace().seals(&request.key)? || !self.fence().is_empty() {
            self.confirm_fence().await?;
            return Ok(None);
        }

        let call = Call::write("increment", key);
        let response = match send!(self, call, ExpiringKeysClient, increment, request).await {
            Err(error) if error.kind == ErrorKind::Unsupported => return Ok(None),
            response => response?,
        };
        self.record_cluster_id(response.header.as_ref());
        if !response.counted {
            return Ok(None);
        }
        Ok(Some((response.sum, revision(response.header))))
    }

    /// Sends the request of a transaction with expiring keys. etcd needs a call for each lease.
    pub(crate) async fn send_expiring(
        &self,
        call: Call<'_>,
        txn: &Txn,
        mut request: TxnRequest,
        comment: &Comment,
    ) -> Result<TxnResponse> {
        check_expiring_count(txn)?;
        match self.send_with_ttls(call, txn, request.clone(), comment).await {
            Err(error) if error.kind == ErrorKind::Unsupported => {}
            response => return response,
        }

        // The server cannot grant the leases with the write, so the client grants them first.
        let mut leases = Vec::new();
        let response = match self
            .grant_and_attach_leases(call, txn, &mut request, &mut leases)
            .await
        {
            Ok(()) => send!(self, call, KvClient, txn, request, comment).await,
            Err(error) => Err(error),
        };
        self.revoke_unused_leases(&leases, response).await
    }

    /// Lets a member of cfgstore grant the leases and write the keys in one step, after a read has checked the
    /// conditions.
    async fn send_with_ttls(
        &self,
        call: Call<'_>,
        txn: &Txn,
        request: TxnRequest,
        comment: &Comment,
    ) -> Result<TxnResponse> {
        // The conditions are first checked by a read, without the values. That has two benefits if the key is a lock.
        // While somebody else holds the lock, the attempt costs no commit. And during an election or an outage, the
        // read waits or fails cleanly, while a failed write would leave it unknown whether the lock was taken.
        let read = Call::read(call.name, call.about);
        let mut without_values = request.clone();
        for op in &mut without_values.success {
            if let Some(Request::RequestPut(put)) = &mut op.request {
                put.value.clear();
            }
        }
        let checked = send!(self, read, ExpiringKeysClient, check, without_values).await;
        let checked = checked.map_err(Error::naming_outage)?;
        self.check_fenced_store(checked.header.as_ref())?;
        if !checked.succeeded {
            return Ok(checked);
        }

        let request = WriteExpiringRequest {
            ttl_secs: txn.ttls_secs(),
            txn: Some(request),
        };
        send!(self, call, ExpiringKeysClient, write, request, comment).await
    }

    /// Grants the leases of a transaction's expiring keys, and adds them to its request and to `leases`.
    async fn grant_and_attach_leases(
        &self,
        call: Call<'_>,
        txn: &Txn,
        request: &mut TxnRequest,
        leases: &mut Vec<i64>,
    ) -> Result<()> {
        // All leases are granted at once, so that the first does not run out while the others are granted.
        let grants = txn
            .expiring()
            .map(async |(position, ttl)| (position, self.grant_key_lease(call, ttl).await));

        // Even after a failure, every granted lease must reach `leases`, so that it is revoked.
        let mut outcome = Ok(());
        for (position, granted) in join_all(grants).await {
            match (granted, &mut request.success[position].request) {
                (Ok(lease), Some(Request::RequestPut(put))) => {
                    put.lease = lease;
                    leases.push(lease);
                }
                (granted, _) => outcome = granted.map(drop),
            }
        }
        outcome
    }

    /// Grants a lease with a random id, and tries another id if that one is taken.
    async fn grant_key_lease(&self, write: Call<'_>, ttl: Duration) -> Result<i64> {
        // A grant alone writes no key, whatever its outcome. So the grant is repeated like a read.
        let call = Call::read(write.name, write.about);
        loop {
            match self.grant_for(call, key_lease_id(random()?), ttl).await {
                Ok((id, _)) => return Ok(id),
                Err(error) if error.kind == ErrorKind::Conflict => {}
                Err(error) => return Err(error.naming_outage()),
            }
        }
    }

    /// Passes on the outcome of a transaction, and revokes its leases if it certainly has not used them. If that fails,
    /// they expire.
    async fn revoke_unused_leases(
        &self,
        leases: &[i64],
        outcome: Result<TxnResponse>,
    ) -> Result<TxnResponse> {
        match &outcome {
            // The keys have been written, or may have been, and revoking their leases would delete them.
            Ok(response) if response.succeeded => {}
            Err(error) if error.maybe_committed => {}
            // A store that does not respond would hold the caller for a second timeout.
            Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Timeout) => {}
            _ => drop(join_all(leases.iter().map(|&lease| self.lease_revoke(lease))).await),
        }

        // `NotFound` can only refer to one of the leases, which has then expired already.
        outcome.map_err(|error| match error.kind {
            ErrorKind::NotFound => Error::new(
                ErrorKind::Timeout,
                cause!("not written: the ttl had passed before the write reached the store")
                    .hint("try again"),
            ),
            _ => error,
        })
    }
}

pub(crate) fn check_expiring_count(txn: &Txn) -> Result<()> {
    if txn.expiring().nth(MAX_EXPIRING_WRITES).is_some() {
        let message =
            cause!("a transaction may write at most {MAX_EXPIRING_WRITES} keys with a ttl").hint("split it");
        return Err(Error::new(ErrorKind::TooLarge, message));
    }
    Ok(())
}

fn missing_key_error(key: &[u8]) -> Error {
    let message = cause!("key {} does not exist, or has expired", printable(key)).hint("put it again");
    Error::new(ErrorKind::NotFound, message)
}
