//! Linearizable reads. One leadership confirmation serves all reads that were queued during the previous
//! confirmation, both from local clients and from other members.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::Instant;

use crate::error::ReadError;
use crate::leadership::Leadership;
use crate::peer::convert;
use crate::peer::leader;
use crate::peer::link::Peers;
use crate::proposal::deliver::Deliver;
use crate::raft::state_machine::Published;
use crate::raft::types::{LogId, TypeConfig};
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
    pub(crate) fn enqueue(&self) -> Result<oneshot::Receiver<Result<(), ReadError>>, ReadError> {
        let (sender, receiver) = oneshot::channel();
        self.add(|waiting| waiting.waiters.push(sender))?;
        Ok(receiver)
    }

    /// Requests the read index: the entry that a state must have applied to contain every write acknowledged
    /// before this call. The request fails if this member is not the leader.
    pub(crate) fn read_index(&self) -> Result<oneshot::Receiver<Result<LogId, ReadError>>, ReadError> {
        let (sender, receiver) = oneshot::channel();
        self.add(|waiting| waiting.index_replies.push(sender))?;
        Ok(receiver)
    }

    fn add(&self, add: impl FnOnce(&mut Waiting)) -> Result<(), ReadError> {
        let mut waiting = self.lock();
        if waiting.closed {
            return Err(ReadError::ShuttingDown);
        }
        if waiting.waiters.len() + waiting.index_replies.len() >= MAX_WAITING {
            return Err(ReadError::TooManyRequests);
        }
        add(&mut waiting);
        let first = waiting.waiters.len() + waiting.index_replies.len() == 1;
        drop(waiting);
        if first {
            self.wake.notify_one();
        }
        Ok(())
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
    }

    /// Confirms reads until the task is dropped.
    pub(crate) async fn run(self, confirm: BarrierTask) {
        let rounds = Arc::new(Semaphore::new(MAX_ROUNDS));
        loop {
            let wake = self.wake.notified();
            let (waiters, index_replies) = {
                let mut waiting = self.lock();
                (
                    std::mem::take(&mut waiting.waiters),
                    std::mem::take(&mut waiting.index_replies),
                )
            };
            if waiters.is_empty() && index_replies.is_empty() {
                wake.await;
                continue;
            }
            let Ok(round) = rounds.clone().acquire_owned().await else {
                return;
            };
            let started = Instant::now();
            let leader = confirm.leadership.newest();
            let confirmed = confirm.index(index_replies).await;
            if started.elapsed() > SLOW {
                confirm.counters.read_indexes_slow.fetch_add(1, Relaxed);
            }
            let index = match confirmed {
                Ok(index) => index,
                Err(error) => {
                    tracing::debug!(%error, "confirming reads failed; retrying");
                    confirm.counters.read_indexes_failed.fetch_add(1, Relaxed);
                    self.requeue(waiters);
                    confirm.leadership.changed(leader, confirm.backoff).await;
                    continue;
                }
            };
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
    /// Obtains the read index and responds to the read index requests.
    async fn index(&self, index_replies: Vec<IndexReply>) -> Result<u64, ReadError> {
        match self.leadership.newest() {
            Some(leader) if leader.id != self.leadership.own_id() => {
                let error = ReadError::NoLeader {
                    leader_id: Some(leader.id),
                };
                respond(index_replies, &Err(error));
                self.leader_read_index(leader.id).await
            }
            // If no leader is known, the local Raft returns the matching error.
            Some(_) | None => {
                let linearizer = self
                    .leadership
                    .raft()
                    .get_read_linearizer(ReadPolicy::ReadIndex)
                    .await;
                let confirmed = linearizer
                    .map(|linearizer| *linearizer.read_log_id().log_id())
                    .map_err(read_error);
                respond(index_replies, &confirmed);
                confirmed.map(|log_id| log_id.index)
            }
        }
    }

    async fn leader_read_index(&self, leader: u64) -> Result<u64, ReadError> {
        let response = leader::read_index(&self.peers, leader, self.limit);
        let response = self.leadership.await_response(self.limit, response).await;
        let response = response.map_err(|status| ReadError::Unavailable {
            reason: status.message().to_owned(),
        })?;
        match response.index {
            Some(log_id) => Ok(convert::to_log_id(log_id).index),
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

fn read_error(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> ReadError {
    match error {
        RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => ReadError::NoLeader {
            leader_id: forward.leader_id,
        },
        RaftError::APIError(LinearizableReadError::QuorumNotEnough(error)) => ReadError::Unavailable {
            reason: error.to_string(),
        },
        RaftError::Fatal(fatal) => ReadError::Unavailable {
            reason: fatal.to_string(),
        },
    }
}
