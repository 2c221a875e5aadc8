//! The background work for Consul's sessions: keeps alive those that end with this host, and frees the keys that ended
//! sessions still hold.
//!
//! A session is a record on a lease, and disappears with it. But a lease can only delete keys, and a held key has to be
//! released, so a host must do that. Every host tries, with a conditional write, so only one succeeds. For the
//! session's *lock-delay*, a further record then keeps others from locking the key.
//!
//! The holder of a key is named in a second key, its *side record*. A *name* is a key as Consul's clients see it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use cfgstore_client::{Error, ErrorKind, StoreRevision, Txn};
use cfgstore_proto::etcdserverpb::RangeRequest;
use futures_util::future::join_all;
use tokio::time::sleep;

use super::Sessions;
use crate::kv::entry::{Holder, SideRecord};
use crate::kv::layout::Layout;
use crate::kv::snapshot::Snapshot;
use crate::response::ApiError;

/// Consul's limit.
const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);
/// A shorter lock-delay gets no record, because it would be over before the write. Clients ask for no delay with such a
/// tiny one.
const MIN_LOCK_DELAY: Duration = Duration::from_millis(2);
/// No lease is shorter.
const MIN_LEASE_TTL: Duration = Duration::from_secs(2);
/// The random head start that other hosts give to the session's own host, so that they do not all write.
const HEAD_START_MS: std::ops::Range<u64> = 100..600;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The pause between two rounds of [`Sessions::release_foreign_locks`].
const FOREIGN_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const MAX_CONCURRENT_CALLS: usize = 16;

fn unix_ms() -> u128 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |time| time.as_millis())
}

/// Returns whether the record of a lock-delay still applies. An empty record applies as long as it exists, which its
/// lease decides. Otherwise it holds the end of the delay, in Unix milliseconds.
pub(crate) fn is_lock_delayed(record: &[u8]) -> bool {
    let end_ms = std::str::from_utf8(record)
        .ok()
        .and_then(|text| text.parse().ok());
    end_ms.is_none_or(|end_ms| unix_ms() < end_ms)
}

impl Sessions {
    pub async fn run(&self) {
        tokio::join!(
            self.renew_own_leases(),
            self.release_abandoned_locks(),
            self.release_foreign_locks()
        );
    }

    /// Renews the leases of this host's sessions that have no TTL, so that they last as long as the host.
    async fn renew_own_leases(&self) {
        let mut session_table = self.watcher.session_table.subscribe();
        let client = self.discovery.leases();
        let interval = self.discovery.settings().host_ttl / 4;
        loop {
            let leases = session_table.borrow_and_update().leases_to_renew();
            if leases.is_empty() {
                let _ = session_table.changed().await;
                continue;
            }
            // Failed renewals are ignored. The next round repeats them, and after an outage the new leader gives each
            // lease its full TTL again.
            let round = async {
                for chunk in leases.chunks(MAX_CONCURRENT_CALLS) {
                    let mut renewals = Vec::new();
                    for lease in chunk {
                        renewals.push(client.lease_renew(*lease));
                    }
                    join_all(renewals).await;
                }
            };
            tokio::join!(round, sleep(interval));
        }
    }

    /// Frees the keys of the sessions whose end the host's watch reports.
    async fn release_abandoned_locks(&self) {
        let mut session_table = self.watcher.session_table.subscribe();
        let mut has_failed = false;
        let prefix = self.layout.prefix();
        loop {
            let mut abandoned = session_table
                .borrow_and_update()
                .abandoned_locks(&prefix)
                .own_prefix;
            if abandoned.is_empty() {
                let _ = session_table.changed().await;
                continue;
            }

            // Release the keys of this host's sessions at once. Then give the other hosts a moment to release theirs,
            // and release the keys that remain.
            let host = &self.discovery.settings().host;
            abandoned.retain(|(_, holder)| holder.node == *host);
            let mut outcome = self.release_all(abandoned).await;
            sleep(Duration::from_millis(rand::random_range(HEAD_START_MS))).await;
            let mut rest = session_table.borrow().abandoned_locks(&prefix).own_prefix;
            rest.retain(|(_, holder)| holder.node != *host);
            outcome = outcome.and(self.release_all(rest).await);

            if let Err(ApiError { text: error, .. }) = &outcome {
                if !has_failed {
                    tracing::warn!(%error, "a key of an ended Consul session cannot be released; retrying");
                }
                sleep(RETRY_DELAY).await;
            }
            has_failed = outcome.is_err();
        }
    }

    /// Regularly checks the holders whose sessions are below another `--consul-prefix`. This host's watch does not
    /// report their end, and the last host with that prefix may be gone.
    async fn release_foreign_locks(&self) {
        loop {
            sleep(FOREIGN_CHECK_INTERVAL).await;
            let foreign = self
                .watcher
                .session_table
                .borrow()
                .abandoned_locks(&self.layout.prefix())
                .other_prefixes;
            // The next round repeats whatever fails.
            let _ = self.release_all(foreign).await;
        }
    }

    /// Calls [`Sessions::release_if_ended`] for all keys, and returns the first failure.
    pub(super) async fn release_all(&self, held: Vec<(Bytes, Holder)>) -> Result<(), ApiError> {
        let mut outcome = Ok(());
        for chunk in held.chunks(MAX_CONCURRENT_CALLS) {
            let mut releases = Vec::new();
            for (name, holder) in chunk {
                releases.push(self.release_if_ended(name, holder));
            }
            for released in join_all(releases).await {
                outcome = outcome.and(released.map(drop));
            }
        }
        outcome
    }

    /// Releases the key `name` if its holder's session has ended. Returns false if the session lives, or may live.
    pub async fn release_if_ended(&self, name: &[u8], holder: &Holder) -> Result<bool, ApiError> {
        let id = &holder.session;
        // The session's record is below the prefix of the host that created it.
        let holder_layout = holder.prefix.as_deref().map(Layout::new);
        let key = holder_layout.as_ref().unwrap_or(&self.layout).session_key(id);
        let is_foreign = key != self.layout.session_key(id);
        super::call_with_timeout(async {
            let record = RangeRequest {
                key,
                ..RangeRequest::default()
            };
            match self.discovery.leases().range_as_is(record).await {
                Ok(found) if found.kvs.is_empty() => {}
                Ok(_) => return Ok(false),
                // This host may not read below the other prefix, so it leaves the key to the hosts that may.
                Err(error) if error.kind == ErrorKind::Denied && is_foreign => return Ok(false),
                Err(error) => return Err(error),
            }

            // Retry after each conflict, until the timeout of `call_with_timeout`.
            let mut may_delete = true;
            loop {
                match self.try_release(name, id, may_delete).await {
                    Err(error) if error.kind == ErrorKind::Conflict => {}
                    // The key has been protected against deletion, but must not stay locked, so it is only released.
                    Err(error) if error.kind == ErrorKind::Protected && may_delete => may_delete = false,
                    outcome => return outcome.map(|()| true),
                }
            }
        })
        .await
    }

    /// Makes one attempt to take a key from the session `id`. It fails with `Conflict` if the key changes meanwhile.
    async fn try_release(&self, name: &[u8], id: &str, may_delete: bool) -> Result<(), Error> {
        let client = self.discovery.client();
        let key = self.layout.key(name);
        let side_key = self.layout.side_record_key(name);

        // Read the key and its side record at one revision.
        let mut stored = Vec::new();
        let mut at = StoreRevision::default();
        for key in [key.clone(), side_key.clone()] {
            let request = RangeRequest {
                key,
                revision: at.revision,
                ..RangeRequest::default()
            };
            let response = client.range_as_is(request).await?;
            at = response.header.into();
            stored.extend(response.kvs);
        }
        let snapshot = Snapshot::new(&self.layout, at, stored);

        // Another host may have released it already.
        let Some(record) = snapshot.side_records.get(name) else {
            return Ok(());
        };
        let Some(holder) = SideRecord::decode(&record.value)
            .holder
            .filter(|holder| holder.session == id)
        else {
            return Ok(());
        };

        let guarded = Txn::new()
            .comment("the Consul session that held the key has ended")
            .if_revision(&key, snapshot.mod_revision(name))
            .if_revision(&side_key, record.mod_revision);
        let txn = match snapshot.entry(name).filter(|entry| entry.side.holder.is_some()) {
            // The key was deleted while it was held.
            None => guarded.delete(&side_key),
            Some(_) if holder.deletes && may_delete => self
                .add_lock_delay(guarded, name, &holder)
                .await?
                .delete(&key)
                .delete(&side_key),
            Some(mut entry) => {
                entry.side.holder = None;
                self.add_lock_delay(guarded, name, &holder)
                    .await?
                    .put(&side_key, entry.side.encode())
            }
        };
        self.watcher.record_own_write(client.txn(txn).await?.revision);
        Ok(())
    }

    /// Adds the record of the holder's lock-delay to a transaction.
    async fn add_lock_delay(&self, txn: Txn, name: &[u8], holder: &Holder) -> Result<Txn, Error> {
        let delay = Duration::from_millis(holder.lock_delay_ms).min(MAX_LOCK_DELAY);
        if delay < MIN_LOCK_DELAY {
            return Ok(txn);
        }
        let lease = self
            .discovery
            .client()
            .lease_grant(delay.max(MIN_LEASE_TTL))
            .await?;
        // Normally the record is empty, and the expiry of its lease ends the delay, which does not depend on any host's
        // clock. Only a delay below the shortest lease stores its end as a time.
        let end = (delay < MIN_LEASE_TTL).then(|| (unix_ms() + delay.as_millis()).to_string());
        Ok(txn.put_with_lease(self.layout.lock_delay_key(name), end.unwrap_or_default(), lease))
    }
}
