//! Linearizable reads. One leadership confirmation serves all reads that were queued during the previous
//! confirmation, both from local clients and from other members. [`claim`] states when a read is confirmed.

pub(crate) mod claim;
mod witnesses;

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;

use crate::barrier::claim::Claim;
use crate::barrier::witnesses::Witnesses;
use crate::error::ReadError;
use crate::leadership::{Leader, Leadership};
use crate::peer::convert;
use crate::peer::leader::ReadIndexStream;
use crate::peer::link::Peers;
use crate::proposal::deliver::Deliver;
use crate::raft::state_machine::Published;
use crate::raft::types::LogId;
use crate::stats::Counters;

/// Maximum number of reads that wait for a confirmation.
const MAX_WAITING: usize = 65_536;
/// Maximum number of confirmed rounds that wait for the local state to catch up.
const MAX_ROUNDS: usize = 16;
/// A confirmation that takes longer is counted as slow.
const SLOW: Duration = Duration::from_secs(1);

type Waiter = oneshot::Sender<Result<(), ReadError>>;
pub(crate) type IndexReply = oneshot::Sender<Result<LogId, ReadError>>;

#[derive(Default)]
struct Waiting {
    /// Reads of this member's clients.
    waiters: Vec<Waiter>,
    /// Read index requests that this member must serve as the leader.
    index_replies: Vec<IndexReply>,
    closed: bool,
}

/// The queue of reads. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Barrier {
    waiting: Arc<Mutex<Waiting>>,
    wake: Arc<Notify>,
}

/// Starts a round when it is dropped, so that a runtime that stops cannot lose the signal.
struct StartRound(Arc<Notify>);

impl Drop for StartRound {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

/// Dependencies and settings of [`Barrier::run`].
pub(crate) struct BarrierTask {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    pub(crate) published: Published,
    pub(crate) deliver: Deliver,
    pub(crate) counters: Arc<Counters>,
    /// Timeout of a call to the leader.
    pub(crate) limit: Duration,
    /// How long to wait after a failure.
    pub(crate) backoff: Duration,
}

impl Barrier {
    fn lock(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().ignore_poison()
    }

    /// Queues a read. The receiver completes once the state contains every write that was acknowledged before
    /// this call. The read waits while there is no leader.
    pub(crate) fn enqueue(
        &self,
        callers: &Deliver,
    ) -> Result<oneshot::Receiver<Result<(), ReadError>>, ReadError> {
        let (sender, receiver) = oneshot::channel();
        let mut waiting = self.admit()?;
        waiting.waiters.push(sender);
        if waiting.waiters.len() == 1 {
            drop(waiting);
            // The callers' runtime first runs the tasks that are ready, so their reads join this round.
            let start = StartRound(self.wake.clone());
            callers.run(move || drop(start));
        }
        Ok(receiver)
    }

    /// Requests the read index: the entry that a state must have applied to contain every write acknowledged
    /// before this call. The request fails if this member is not the leader.
    pub(crate) fn read_index(&self) -> Result<oneshot::Receiver<Result<LogId, ReadError>>, ReadError> {
        let (sender, receiver) = oneshot::channel();
        self.admit()?.index_replies.push(sender);
        self.wake.notify_one();
        Ok(receiver)
    }

    /// Locks the queue if it accepts another request.
    fn admit(&self) -> Result<MutexGuard<'_, Waiting>, ReadError> {
        let waiting = self.lock();
        if waiting.closed {
            return Err(ReadError::ShuttingDown);
        }
        if waiting.waiters.len() + waiting.index_replies.len() >= MAX_WAITING {
            return Err(ReadError::TooManyRequests);
        }
        Ok(waiting)
    }

    /// Rejects new reads and fails the queued ones.
    pub(crate) fn close(&self) {
        let (waiters, index_replies) = {
            let mut waiting = self.lock();
            waiting.closed = true;
            (
                std::mem::take(&mut waiting.waiters),
                std::mem::take(&mut waiting.index_replies),
            )
        };
        respond(waiters, &Err(ReadError::ShuttingDown));
        respond(index_replies, &Err(ReadError::ShuttingDown));
    }

    /// Takes the queued read index requests, so that a test can respond to them.
    #[cfg(test)]
    pub(crate) fn take_index_replies(&self) -> Vec<IndexReply> {
        std::mem::take(&mut self.lock().index_replies)
    }

    /// Returns reads to the front of the queue for another attempt.
    fn requeue(&self, mut waiters: Vec<Waiter>) {
        waiters.retain(|waiter| !waiter.is_closed());
        let mut waiting = self.lock();
        if waiting.closed {
            drop(waiting);
            respond(waiters, &Err(ReadError::ShuttingDown));
            return;
        }
        waiters.append(&mut waiting.waiters);
        waiting.waiters = waiters;
        self.wake.notify_one();
    }

    /// Confirms reads until the task is dropped.
    pub(crate) async fn run(self, confirm: BarrierTask) {
        let rounds = Arc::new(Semaphore::new(MAX_ROUNDS));
        let mut witnesses = Witnesses::new(confirm.peers.clone(), confirm.limit, confirm.backoff);
        let mut stream = None;
        loop {
            self.wake.notified().await;
            let (waiters, index_replies) = {
                let mut waiting = self.lock();
                (
                    std::mem::take(&mut waiting.waiters),
                    std::mem::take(&mut waiting.index_replies),
                )
            };
            if waiters.is_empty() && index_replies.is_empty() {
                continue;
            }
            let Ok(round) = rounds.clone().acquire_owned().await else {
                return;
            };
            let started = Instant::now();
            let leader = confirm.leadership.newest();
            let confirmed = match leader {
                Some(leader) if leader.id == confirm.leadership.own_id() => {
                    let confirmed = confirm.own_index(leader, &mut witnesses).await;
                    respond(index_replies, &confirmed);
                    confirmed
                }
                Some(leader) => {
                    respond(index_replies, &Err(no_leader(Some(leader))));
                    confirm.leader_index(leader, &mut stream).await
                }
                None => {
                    respond(index_replies, &Err(no_leader(None)));
                    Err(no_leader(None))
                }
            };
            if started.elapsed() > SLOW {
                confirm.counters.read_indexes_slow.fetch_add(1, Relaxed);
            }
            let index = match confirmed {
                Ok(log_id) => log_id.index,
                Err(error) => {
                    tracing::debug!(%error, "confirming reads failed; retrying");
                    confirm.counters.read_indexes_failed.fetch_add(1, Relaxed);
                    self.requeue(waiters);
                    confirm.leadership.changed(leader, confirm.backoff).await;
                    continue;
                }
            };
            if waiters.is_empty() {
                continue;
            }
            let mut applied = confirm.published.applied_index();
            if *applied.borrow() >= index {
                confirm.deliver.run(move || respond(waiters, &Ok(())));
                continue;
            }
            let deliver = confirm.deliver.clone();
            tokio::spawn(async move {
                // The wait fails only if the state machine has stopped. The reads are then dropped.
                if applied.wait_for(|applied| *applied >= index).await.is_ok() {
                    deliver.run(move || respond(waiters, &Ok(())));
                }
                drop(round);
            });
        }
    }
}

impl BarrierTask {
    /// Confirms the read index while this member is `leader`.
    async fn own_index(&self, leader: Leader, witnesses: &mut Witnesses) -> Result<LogId, ReadError> {
        // A request to a witness also acts as a heartbeat.
        if self.leadership.has_resigned(leader.term) {
            return Err(no_leader(None));
        }
        let raft = self.leadership.raft();
        let confirmed = async {
            let mut progress = raft.metrics();
            loop {
                let committed = progress.borrow_watched().local_committed;
                if let Some(claim) = Claim::make(raft).await? {
                    witnesses.confirm(&claim).await;
                    return Ok(claim.committed);
                }
                // The first entry of the term is not committed yet.
                while progress.borrow_watched().local_committed == committed {
                    progress.changed().await.map_err(|_| ReadError::ShuttingDown)?;
                }
            }
        };
        // A follower receives the error before its own call times out.
        let limit = self.limit / 2;
        tokio::select! {
            biased;
            confirmed = confirmed => return confirmed,
            () = self.leadership.changed(Some(leader), limit) => {}
        }
        match self.leadership.newest() {
            newest if newest == Some(leader) => Err(ReadError::Unavailable {
                reason: format!("no majority confirmed the leader within {limit:?}"),
            }),
            newest => Err(no_leader(newest)),
        }
    }

    /// Requests the read index from another member.
    async fn leader_index(
        &self,
        leader: Leader,
        stream: &mut Option<ReadIndexStream>,
    ) -> Result<LogId, ReadError> {
        let term = claim::current_term(self.leadership.raft()).await?;
        if self.leadership.newest() != Some(leader) {
            return Err(no_leader(self.leadership.newest()));
        }
        stream.take_if(|stream| stream.leader != leader);
        let stream = stream.get_or_insert_with(|| ReadIndexStream::new(leader));
        let response = stream.call(&self.peers, pb::ReadIndexRequest { term });
        let response = self.leadership.await_response(self.limit, response).await;
        let response = response.map_err(|status| ReadError::Unavailable {
            reason: status.message().to_owned(),
        })?;
        match response.index {
            Some(log_id) => Ok(convert::to_log_id(log_id)),
            None => Err(ReadError::NoLeader {
                leader_id: (response.leader != 0).then_some(response.leader),
            }),
        }
    }
}

fn respond<T: Clone>(waiters: Vec<oneshot::Sender<Result<T, ReadError>>>, result: &Result<T, ReadError>) {
    for waiter in waiters {
        // The reader may have cancelled.
        let _ = waiter.send(result.clone());
    }
}

fn no_leader(newest: Option<Leader>) -> ReadError {
    ReadError::NoLeader {
        leader_id: newest.map(|leader| leader.id),
    }
}
