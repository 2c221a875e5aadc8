//! Takes a lock with the call `Locks/Take`, which only the members of a cfgstore cluster offer, and etcd does not.
//!
//! A lock's queue is the keys below its name, and the oldest of them holds the lock. In one commit, the member (a
//! server) grants a lease and adds such an entry for the caller. The call is a stream. Its first response says whether
//! the lock is acquired, refused or queued for, and a queued caller gets a second response when its turn comes.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::locks_client::LocksClient;
use cfgstore_proto::cfgstore::v1::take_response::State;
use cfgstore_proto::cfgstore::v1::{TakeRequest, TakeResponse};
use cfgstore_proto::etcdserverpb::LeaseRevokeRequest;
use cfgstore_proto::etcdserverpb::lease_client::LeaseClient;
use cfgstore_vocabulary::StoreRevision;
use tokio::time::{Instant, sleep, timeout_at};
use tonic::{Code, Response, Status, Streaming};

use super::lease::{LeaseHold, RETRY_DELAY, create_revision, ended_during_wait};
use super::refusal::read_holder;
use super::revocation::revoke_later;
use super::{Hold, LockOptions, LockOutcome, LockRefusal, Taken};
use crate::client::Client;
use crate::data::txn::ttl_secs;
use crate::error::{ErrorKind, Result};
use crate::settings::options::LONGEST_WAIT;
use crate::sys::random;
use crate::transport::call::{Call, on};
use crate::transport::connection::Connection;
use crate::transport::refusal::{Effect, Failure};

/// Stands for the absence of a lease. No lease has this id.
const NO_LEASE: i64 = 0;

/// Takes the lock with the full name `key`. `name` is for messages, and `holder` is the value that describes the
/// caller.
///
/// Fails with [`Unsupported`](ErrorKind::Unsupported) at etcd.
pub(super) async fn take_lock(
    client: &Client,
    name: &str,
    key: &Bytes,
    holder: &Bytes,
    options: &LockOptions,
) -> Result<LockOutcome<Taken>> {
    // The deadline is set at the first wait, and stays the same if the caller has to join the queue again.
    let mut wait_deadline = None;
    loop {
        let (hold, mut call) = match join_queue(client, name, key, holder, options).await? {
            Ok(joined) => joined,
            Err(refusal) => return Ok(Err(refusal)),
        };

        if call.latest.state() == State::Queued {
            let deadline = *wait_deadline.get_or_insert(Instant::now() + options.wait.min(LONGEST_WAIT));
            match timeout_at(deadline, wait_in_queue(client, key, &hold, &mut call)).await {
                Ok(true) => {}
                // The place in the queue is lost, so the caller joins again with another lease. If the failure lasts,
                // that call reports it.
                Ok(false) => continue,
                Err(_) => return Ok(Err(Box::pin(leave_queue(client, key, &hold)).await)),
            }
        }

        if call.latest.state() != State::Acquired || hold.lost().is_some() {
            return Err(ended_during_wait(name));
        }
        return Ok(Ok(Taken {
            hold: Hold::Lease(hold),
            granted_at: Some(call.store_revision()),
            key: call.latest.key,
            token: call.latest.token,
        }));
    }
}

/// Leaves the queue, and meanwhile reads who holds the lock. That may have changed during the wait.
async fn leave_queue(client: &Client, name: &Bytes, hold: &LeaseHold) -> LockRefusal {
    // A release that fails goes on in the background.
    let (_, holders) = tokio::join!(hold.release(), read_holder(client, name, hold.lease()));
    LockRefusal {
        holders: Some(holders),
    }
}

/// Waits for the last response, at another member if this one fails. Returns `false` if the place in the queue is lost.
async fn wait_in_queue(client: &Client, name: &Bytes, hold: &LeaseHold, call: &mut TakeStream) -> bool {
    while call.latest.state() == State::Queued {
        match next_response(&mut call.responses).await {
            Ok(response) => call.latest = response,
            Err(status) => {
                if Failure::of(&status).broken {
                    client.connections().abandon(&call.connection);
                }
                *call = loop {
                    sleep(RETRY_DELAY).await;
                    // The loop goes on only after a temporary failure, and while the lease is alive.
                    match resume_waiting(client, name, hold.lease(), call.latest.clone()).await {
                        _ if hold.lost().is_some() => return false,
                        Ok(Some(resumed)) => break resumed,
                        Err(error) if error.kind != ErrorKind::Exhausted && error.retryable() => {}
                        _ => return false,
                    }
                };
            }
        }
    }
    true
}

/// Continues to wait with a new call, after the stream that said `queued` has broken. The new call takes over the queue
/// entry, so that the old call can no longer remove it. Returns `None` if the entry is gone.
async fn resume_waiting(
    client: &Client,
    name: &Bytes,
    lease: i64,
    queued: TakeResponse,
) -> Result<Option<TakeStream>> {
    // This read also waits for the end of an election, which could leave the outcome of the write unknown.
    let (created, read_at) = create_revision(client, &queued.key).await?;
    // An entry with another create revision, or in another store, is not the one that this caller has made.
    if created != Some(queued.token) || read_at.cluster_id != queued.header.unwrap_or_default().cluster_id {
        return Ok(None);
    }
    let request = TakeRequest {
        name: name.clone(),
        lease,
        ttl_secs: queued.ttl_secs,
        wait: true,
        // The entry keeps its value.
        holder: Bytes::new(),
    };
    // This is sent as a write, so it is not repeated after an unknown outcome. The lost request could still arrive at
    // any later time, take the entry over, and remove it while this caller holds the lock.
    let attempt = |connection| TakeStream::open(connection, request.clone());
    client.call(Call::write("lock", b""), attempt).await.map(Some)
}

/// A call that a member has answered.
struct TakeStream {
    connection: Connection,
    sent_at: Instant,
    /// The last response that has arrived on the stream.
    latest: TakeResponse,
    responses: Streaming<TakeResponse>,
}

impl TakeStream {
    async fn open(
        connection: Connection,
        request: TakeRequest,
    ) -> std::result::Result<Response<Self>, Status> {
        let mut locks = on!(LocksClient, connection.clone());
        let sent_at = Instant::now();
        let mut responses = locks.take(request).await?.into_inner();
        Ok(Response::new(TakeStream {
            connection,
            sent_at,
            latest: next_response(&mut responses).await?,
            responses,
        }))
    }

    /// Returns the store and the revision of the latest response.
    fn store_revision(&self) -> StoreRevision {
        StoreRevision::from(self.latest.header)
    }
}

/// Joins the queue and starts renewing the lease.
async fn join_queue(
    client: &Client,
    name: &str,
    key: &Bytes,
    holder: &Bytes,
    options: &LockOptions,
) -> Result<LockOutcome<(LeaseHold, TakeStream)>> {
    client.connections().test_shared(client.deadline()).await?;
    let lease_guard = LeaseGuard {
        client,
        lease: AtomicI64::new(NO_LEASE),
    };
    // Each attempt has a new lease id, counted up from a random start. A range of high ids is reserved for the leases
    // of expiring keys, and the shift keeps these ids below that range, even after many attempts.
    let next_lease = AtomicI64::new((random()? >> 2).cast_signed() + 1);
    let attempt = |connection| {
        let request = TakeRequest {
            name: key.clone(),
            lease: next_lease.fetch_add(1, Relaxed),
            ttl_secs: ttl_secs(options.ttl),
            wait: !options.wait.is_zero(),
            holder: holder.clone(),
        };
        lease_guard.attempt(connection, request)
    };

    // Each attempt first revokes the lease of the previous one, so the call is safe to repeat, like a read.
    let call = client.call(Call::read("lock", b""), attempt).await?;
    // A refused caller has no lease to revoke.
    if call.latest.state() == State::Refused {
        lease_guard.lease.store(NO_LEASE, Relaxed);
        return Ok(Err(LockRefusal::from_response(call.latest.holders)));
    }

    let lease = lease_guard.lease.load(Relaxed);
    let ttl = Duration::from_secs(call.latest.ttl_secs.unsigned_abs());
    let mut since = call.sent_at;
    if since.elapsed() > ttl / 3 {
        // A slow commit has used up much of the lease's time, so the lease is renewed before the caller relies on it.
        since = Instant::now();
        client
            .lease_renew(lease)
            .await?
            .ok_or_else(|| ended_during_wait(name))?;
    }

    // From here on, `hold` is responsible for the lease.
    lease_guard.lease.store(NO_LEASE, Relaxed);
    let hold = LeaseHold::renewing(client, lease, since, ttl, Some(call.store_revision().cluster_id));
    Ok(Ok((hold, call)))
}

/// A guard that revokes the lease of an unfinished attempt to join the queue, as when the call fails or is cancelled.
/// Such a lease may have an entry in the queue although nobody renews it.
struct LeaseGuard<'a> {
    client: &'a Client,
    /// The lease of the latest attempt, or [`NO_LEASE`] if there is nothing to revoke.
    lease: AtomicI64,
}

impl LeaseGuard<'_> {
    /// Revokes the lease of the previous attempt, and sends the request.
    async fn attempt(
        &self,
        connection: Connection,
        request: TakeRequest,
    ) -> std::result::Result<Response<TakeStream>, Status> {
        let id = self.lease.load(Relaxed);
        if id != NO_LEASE {
            // The previous attempt's entry would make the lock look held.
            let mut leases = on!(LeaseClient, connection.clone());
            match leases.lease_revoke(LeaseRevokeRequest { id }).await {
                Err(status) if status.code() != Code::NotFound => return Err(status),
                _ => {}
            }
        }

        self.lease.store(request.lease, Relaxed);
        TakeStream::open(connection, request).await.inspect_err(|status| {
            // A request that has certainly had no effect has granted no lease.
            if Failure::of(status).effect != Effect::Unknown {
                self.lease.store(NO_LEASE, Relaxed);
            }
        })
    }
}

impl Drop for LeaseGuard<'_> {
    fn drop(&mut self) {
        match *self.lease.get_mut() {
            NO_LEASE => {}
            lease => revoke_later(self.client, lease),
        }
    }
}

async fn next_response(responses: &mut Streaming<TakeResponse>) -> std::result::Result<TakeResponse, Status> {
    let response = responses.message().await?;
    response.ok_or_else(|| Status::unavailable("the stream ended"))
}
