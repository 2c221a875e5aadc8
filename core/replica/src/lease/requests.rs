//! Lease renewals and TTL queries. Only the leader knows the deadlines, so queued requests are sent to it in
//! batches.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use crate::barrier::Barrier;
use crate::error::ReadError;
use crate::leadership::Leadership;
use crate::lease::lessor::Lessor;
use crate::peer::leader;
use crate::peer::link::Peers;
use crate::proposal::deliver::Deliver;
use crate::raft::state_machine::Published;
use crate::stats::Counters;

/// Maximum number of queued requests.
const MAX_WAITING: usize = 65_536;

/// Kind of a lease request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaseOperation {
    /// Renews leases. The result is the TTL in seconds, or 0 for an unknown lease.
    Renew,
    /// Queries leases. The result is the remaining seconds, or -1 for an unknown lease.
    Times,
}

struct LeaseRequest {
    operation: LeaseOperation,
    ids: Vec<i64>,
    reply: oneshot::Sender<Result<Vec<i64>, ReadError>>,
}

#[derive(Default)]
struct Queue {
    queued: Vec<LeaseRequest>,
    closed: bool,
}

/// The queue of lease requests. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LeaseRequests {
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Notify>,
}

/// Serves lease requests on the leader.
#[derive(Clone)]
pub(crate) struct LeaseService {
    pub(crate) barrier: Barrier,
    pub(crate) lessor: Lessor,
    pub(crate) published: Published,
    pub(crate) counters: Arc<Counters>,
}

/// Maximum number of attempts to serve one request.
const MAX_ATTEMPTS: usize = 3;

impl LeaseService {
    /// Serves a request, or fails if this member is not the leader.
    ///
    /// Leadership is confirmed after the leases are looked up and renewed, because this process may have been
    /// paused while another leader revoked them. Any leader elected after the confirmation gives the leases
    /// their full TTL, so the client keeps its lease for at least the time reported.
    pub(crate) async fn respond(
        &self,
        operation: LeaseOperation,
        ids: &[i64],
    ) -> Result<Vec<i64>, ReadError> {
        for _ in 0..MAX_ATTEMPTS {
            let leader = self.lessor.leader();
            let mut leases: Vec<_> = ids.iter().map(|id| self.look_up(operation, *id)).collect();
            self.confirm().await?;
            // Only now does the state contain every grant and revocation that was acknowledged before the
            // request. A revocation needs no new attempt, or a request for many leases might never finish.
            let mut has_new = false;
            for (id, lease) in ids.iter().zip(&mut leases) {
                if lease.is_none() {
                    has_new |= self.look_up(operation, *id).is_some();
                } else {
                    // The lease may be gone, or its id may have been granted again with a shorter TTL.
                    *lease = (*lease).min(self.lessor.ttl_secs(*id));
                }
            }
            if !has_new && leader.is_some() && self.lessor.leader() == leader {
                return Ok(self.finish(operation, leases));
            }
        }
        Err(ReadError::Unavailable {
            reason: "the leader or the leases changed repeatedly".to_owned(),
        })
    }

    /// Renews or queries a lease.
    fn look_up(&self, operation: LeaseOperation, id: i64) -> Option<i64> {
        match operation {
            LeaseOperation::Renew => self.lessor.renew(id),
            LeaseOperation::Times => self.lessor.remaining_secs(id),
        }
    }

    /// Waits until a majority has confirmed this member's leadership and the state has reached the read
    /// index.
    async fn confirm(&self) -> Result<(), ReadError> {
        let log_id = self
            .barrier
            .read_index()?
            .await
            .map_err(|_| ReadError::ShuttingDown)??;
        let mut applied = self.published.applied_index();
        applied
            .wait_for(|applied| *applied >= log_id.index)
            .await
            .map_err(|_| ReadError::ShuttingDown)?;
        Ok(())
    }

    fn finish(&self, operation: LeaseOperation, leases: Vec<Option<i64>>) -> Vec<i64> {
        let unknown = match operation {
            LeaseOperation::Renew => {
                let renewed = leases.iter().flatten().count() as u64;
                self.counters.leases_renewed.fetch_add(renewed, Relaxed);
                0
            }
            LeaseOperation::Times => -1,
        };
        leases.into_iter().map(|lease| lease.unwrap_or(unknown)).collect()
    }
}

/// Dependencies and settings of [`LeaseRequests::run`].
pub(crate) struct LeaseTask {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    pub(crate) lease_service: LeaseService,
    pub(crate) deliver: Deliver,
    /// Timeout of a call to the leader.
    pub(crate) limit: Duration,
    /// How long to wait after a failure.
    pub(crate) backoff: Duration,
}

impl LeaseRequests {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().ignore_poison()
    }

    /// Queues a request. It waits while there is no leader.
    pub(crate) fn request(
        &self,
        operation: LeaseOperation,
        ids: Vec<i64>,
    ) -> Result<oneshot::Receiver<Result<Vec<i64>, ReadError>>, ReadError> {
        let (reply, receiver) = oneshot::channel();
        let mut queue = self.lock();
        if queue.closed {
            return Err(ReadError::ShuttingDown);
        }
        if queue.queued.len() >= MAX_WAITING {
            return Err(ReadError::TooManyRequests);
        }
        queue.queued.push(LeaseRequest {
            operation,
            ids,
            reply,
        });
        let first = queue.queued.len() == 1;
        drop(queue);
        if first {
            self.wake.notify_one();
        }
        Ok(receiver)
    }

    /// Rejects new requests and fails the queued ones.
    pub(crate) fn close(&self) {
        let queued = {
            let mut queue = self.lock();
            queue.closed = true;
            std::mem::take(&mut queue.queued)
        };
        for LeaseRequest { reply, .. } in queued {
            // The caller may have cancelled.
            let _ = reply.send(Err(ReadError::ShuttingDown));
        }
    }

    /// Sends queued requests to the leader until the task is dropped.
    pub(crate) async fn run(self, task: LeaseTask) {
        loop {
            let wake = self.wake.notified();
            let queued = std::mem::take(&mut self.lock().queued);
            if queued.is_empty() {
                wake.await;
                continue;
            }
            let (renewals, times): (Vec<_>, Vec<_>) = queued
                .into_iter()
                .partition(|queued| queued.operation == LeaseOperation::Renew);
            for (operation, queued) in [(LeaseOperation::Renew, renewals), (LeaseOperation::Times, times)] {
                if queued.is_empty() {
                    continue;
                }
                let ids: Vec<i64> = queued
                    .iter()
                    .flat_map(|queued| queued.ids.iter().copied())
                    .collect();
                let leader = task.leadership.newest();
                match task.request(operation, &ids).await {
                    Ok(responses) if responses.len() == ids.len() => {
                        task.deliver.run(move || distribute(queued, responses))
                    }
                    outcome => {
                        tracing::debug!(?outcome, "a lease request failed; retrying");
                        self.requeue(queued);
                        task.leadership.changed(leader, task.backoff).await;
                    }
                }
            }
        }
    }

    /// Returns requests to the front of the queue. Repeating a request is safe.
    fn requeue(&self, mut queued: Vec<LeaseRequest>) {
        queued.retain(|queued| !queued.reply.is_closed());
        let mut queue = self.lock();
        if queue.closed {
            return;
        }
        queued.append(&mut queue.queued);
        queue.queued = queued;
    }
}

fn distribute(queued: Vec<LeaseRequest>, responses: Vec<i64>) {
    let mut responses = responses.into_iter();
    for LeaseRequest { ids, reply, .. } in queued {
        let _ = reply.send(Ok(responses.by_ref().take(ids.len()).collect()));
    }
}

impl LeaseTask {
    async fn request(&self, operation: LeaseOperation, ids: &[i64]) -> Result<Vec<i64>, ReadError> {
        let leader = self.leadership.newest().map(|leader| leader.id);
        let Some(leader) = leader.filter(|leader| *leader != self.leadership.own_id()) else {
            return self.lease_service.respond(operation, ids).await;
        };
        let ids = ids.to_vec();
        let response = match operation {
            LeaseOperation::Renew => {
                let send =
                    |mut client: leader::Client, request| async move { client.renew_leases(request).await };
                let request = pb::RenewLeasesRequest { ids };
                let response = leader::call(&self.peers, leader, self.limit, request, send);
                let response = self.leadership.await_response(self.limit, response).await;
                response.map(|response| response.ttl_secs)
            }
            LeaseOperation::Times => {
                let send =
                    |mut client: leader::Client, request| async move { client.lease_times(request).await };
                let request = pb::LeaseTimesRequest { ids };
                let response = leader::call(&self.peers, leader, self.limit, request, send);
                let response = self.leadership.await_response(self.limit, response).await;
                response.map(|response| response.remaining_secs)
            }
        };
        response.map_err(|status: Status| ReadError::Unavailable {
            reason: status.message().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Store;

    use super::*;
    use crate::leadership::Leader;
    use crate::position::Position;
    use crate::raft::types::from_wal_id;
    use crate::wal::format::LogId;

    const OWN: Leader = Leader { term: 3, id: 1 };

    /// Creates a leader with lease 7. The test confirms its leadership.
    fn lease_service() -> LeaseService {
        let lessor = Lessor::new(OWN.id);
        lessor.follow(OWN, || Store::new().state());
        lessor.granted(7, 10);
        LeaseService {
            barrier: Barrier::default(),
            lessor,
            published: Published::new(Position::initial(Store::new().state())),
            counters: Arc::default(),
        }
    }

    async fn confirm(lease_service: &LeaseService) {
        let nothing = LogId {
            term: 3,
            leader: 1,
            index: 0,
        };
        loop {
            let index_replies = lease_service.barrier.take_index_replies();
            if !index_replies.is_empty() {
                index_replies
                    .into_iter()
                    .for_each(|index_reply| drop(index_reply.send(Ok(from_wal_id(nothing)))));
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_renewed_before_leadership_is_confirmed() {
        let lease_service = lease_service();
        tokio::time::advance(Duration::from_secs(6)).await;
        let response = tokio::spawn({
            let lease_service = lease_service.clone();
            async move { lease_service.respond(LeaseOperation::Renew, &[7]).await }
        });
        // The response waits for the confirmation, but the lease is already renewed.
        tokio::task::yield_now().await;
        assert_eq!(lease_service.lessor.remaining_secs(7), Some(10));
        confirm(&lease_service).await;
        assert_eq!(response.await.unwrap(), Ok(vec![10]));
    }

    /// Another member has already applied the revocation and acknowledged it to its client.
    #[tokio::test(start_paused = true)]
    async fn a_lease_revoked_during_the_request_is_reported_as_unknown() {
        for operation in [LeaseOperation::Renew, LeaseOperation::Times] {
            let lease_service = lease_service();
            let response = tokio::spawn({
                let lease_service = lease_service.clone();
                async move { lease_service.respond(operation, &[7]).await }
            });
            tokio::task::yield_now().await;
            lease_service.lessor.revoked(7);
            let confirming = async {
                loop {
                    confirm(&lease_service).await;
                }
            };
            let response = tokio::select! {
                response = response => response.unwrap(),
                () = confirming => unreachable!("the loop never returns"),
            };
            let unknown = if operation == LeaseOperation::Renew { 0 } else { -1 };
            assert_eq!(response, Ok(vec![unknown]));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_revocation_does_not_delay_the_renewal_of_other_leases() {
        let lease_service = lease_service();
        lease_service.lessor.granted(8, 20);
        let revoking = async {
            tokio::task::yield_now().await;
            lease_service.lessor.revoked(7);
            confirm(&lease_service).await;
        };
        let renewing = lease_service.respond(LeaseOperation::Renew, &[7, 8, 9]);
        let (response, ()) = tokio::join!(tokio::time::timeout(Duration::from_secs(1), renewing), revoking);
        assert_eq!(response, Ok(Ok(vec![0, 20, 0])));
    }

    #[tokio::test(start_paused = true)]
    async fn a_renewal_does_not_promise_the_ttl_of_an_earlier_lease_with_the_same_id() {
        let lease_service = lease_service();
        let replacing = async {
            tokio::task::yield_now().await;
            lease_service.lessor.revoked(7);
            lease_service.lessor.granted(7, 2);
            confirm(&lease_service).await;
        };
        let (response, ()) = tokio::join!(lease_service.respond(LeaseOperation::Renew, &[7]), replacing);
        assert_eq!(response, Ok(vec![2]));
    }

    /// While the process was paused, another leader revoked the lease. Then this member was elected again.
    #[tokio::test(start_paused = true)]
    async fn a_renewal_from_an_earlier_term_is_not_acknowledged() {
        let lease_service = lease_service();
        let response = tokio::spawn({
            let lease_service = lease_service.clone();
            async move { lease_service.respond(LeaseOperation::Renew, &[7]).await }
        });
        tokio::task::yield_now().await;
        let again = Leader { term: 5, ..OWN };
        lease_service.lessor.follow(again, || Store::new().state());
        confirm(&lease_service).await;
        confirm(&lease_service).await;
        assert_eq!(response.await.unwrap(), Ok(vec![0]));
    }
}
