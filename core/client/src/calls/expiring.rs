//! Keys that expire. Each write of such a key grants a lease for that key alone, which nobody renews.

use std::time::Duration;

use cfgstore_common::key_lease_id;
use cfgstore_proto::etcdserverpb::TxnRequest;
use cfgstore_proto::etcdserverpb::request_op::Request;
use futures_util::future::join_all;

use crate::client::Client;
use crate::data::keyspace::printable;
use crate::data::kv::Range;
use crate::data::txn::{Txn, TxnOutcome};
use crate::error::{Error, ErrorKind, Result};
use crate::sys::random;
use crate::transport::call::Call;

/// The leases of a transaction are granted at the same time.
const MAX_EXPIRING_WRITES: usize = 128;

impl Client {
    /// Lets a key expire `ttl` from now, keeps its value, and returns the new revision. Fails with
    /// [`ErrorKind::NotFound`] if the key does not exist, or with [`ErrorKind::Conflict`] if `if_revision` does not
    /// match.
    pub async fn expire(&self, key: &[u8], ttl: Duration, if_revision: Option<i64>) -> Result<i64> {
        if if_revision == Some(0) {
            return Err(Error::invalid(
                "a key that does not exist cannot expire; put it with a ttl",
            ));
        }
        let txn = Txn::new().if_revision(key, if_revision.unwrap_or(Txn::MUST_EXIST));
        match self.commit("expire", key, txn.expire(key, ttl)).await {
            Err(error) if error.kind == ErrorKind::Conflict && if_revision.is_none() => Err(missing(key)),
            outcome => Ok(outcome?.revision),
        }
    }

    /// Returns the time until a key expires, or `None` if it does not. Fails with [`ErrorKind::NotFound`] if the key
    /// does not exist.
    pub async fn ttl(&self, key: &[u8]) -> Result<Option<Duration>> {
        let mut ended = 0;
        loop {
            let found = self.range(&Range::key(key).keys_only()).await?;
            let lease = match found.kvs.first().ok_or_else(|| missing(key))?.lease {
                0 => return Ok(None),
                lease if lease == ended => return Ok(Some(Duration::ZERO)),
                lease => lease,
            };
            match self.lease_time(lease, false).await? {
                Some(time) => return Ok(Some(time.remaining)),
                // The key has expired, or was written again.
                None => ended = lease,
            }
        }
    }

    /// Grants the leases of a transaction's expiring keys, and adds them to its request and to `leases`.
    pub(crate) async fn attach_leases(
        &self,
        call: Call<'_>,
        txn: &Txn,
        request: &mut TxnRequest,
        leases: &mut Vec<i64>,
    ) -> Result<()> {
        if txn.expiring().nth(MAX_EXPIRING_WRITES).is_some() {
            let message =
                format!("a transaction may write at most {MAX_EXPIRING_WRITES} keys with a ttl; split it");
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        // The first lease must not run out while the others are granted.
        let grants = txn
            .expiring()
            .map(async |(position, ttl)| (position, self.grant_key_lease(call, ttl).await));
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

    async fn grant_key_lease(&self, write: Call<'_>, ttl: Duration) -> Result<i64> {
        // Whatever becomes of the lease, the key is not written. So the grant is repeated like a read.
        let call = Call::read(write.name, write.about);
        loop {
            match self.grant_for(call, key_lease_id(random()?), ttl).await {
                Ok((id, _)) => return Ok(id),
                Err(error) if error.kind == ErrorKind::Conflict => {}
                Err(error) => return Err(error.naming_outage()),
            }
        }
    }

    /// Revokes the leases of a transaction that certainly has not used them. If that fails, they expire.
    pub(crate) async fn settle_leases(
        &self,
        leases: &[i64],
        outcome: Result<TxnOutcome>,
    ) -> Result<TxnOutcome> {
        match &outcome {
            Ok(_) => {}
            Err(error) if error.maybe_committed => {}
            // A store that does not respond would hold the caller for a second timeout.
            Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Timeout) => {}
            _ => drop(join_all(leases.iter().map(|&lease| self.lease_revoke(lease))).await),
        }
        outcome.map_err(|error| match error.kind {
            ErrorKind::NotFound => Error::new(
                ErrorKind::Timeout,
                "not written: the ttl had passed before the write reached the store; try again",
            ),
            _ => error,
        })
    }
}

fn missing(key: &[u8]) -> Error {
    let message = format!(
        "key {} does not exist, or has expired; put it again",
        printable(key)
    );
    Error::new(ErrorKind::NotFound, message)
}
