//! The proposal queue, which collects commands into batches.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Instant;

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_store::{Caller, Command};
use tokio::sync::{Notify, oneshot};

use crate::clock::Clock;
use crate::error::ProposeError;
use crate::leadership::Leader;
use crate::member::Applied;
use crate::proposal::MAX_IN_FLIGHT;
use crate::proposal::deliver::Deliver;
use crate::raft::codec::{self, BatchBuilder};
use crate::raft::types::{BatchOrigin, BatchReply};

/// Receives the outcome of a proposal. A dropped sender means that the outcome is unknown.
pub(crate) type Response = oneshot::Receiver<Result<Vec<Applied>, ProposeError>>;

/// The response channel for the adjacent commands of one caller.
struct Reply {
    commands: usize,
    sender: oneshot::Sender<Result<Vec<Applied>, ProposeError>>,
}

/// Limits of the queue, from the settings.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueueLimits {
    pub(crate) request_bytes: usize,
    pub(crate) batch_commands: usize,
    pub(crate) batch_bytes: usize,
    pub(crate) queued_commands: usize,
    pub(crate) queued_bytes: usize,
}

/// A batch of commands with their response channels.
pub(crate) struct Proposal {
    content: Content,
    origin: Origin,
    replies: Vec<Reply>,
    commands: usize,
    /// Arrival time of the first command.
    since: Instant,
}

enum Content {
    Collecting(BatchBuilder),
    /// The batch has been sent at least once and accepts no more commands.
    Closed(Bytes),
}

impl Proposal {
    fn new(origin: Origin) -> Self {
        Self {
            content: Content::Collecting(BatchBuilder::new()),
            origin,
            replies: Vec::new(),
            commands: 0,
            since: Instant::now(),
        }
    }

    fn size_bytes(&self) -> usize {
        match &self.content {
            Content::Collecting(builder) => builder.size_bytes(),
            Content::Closed(batch) => batch.len(),
        }
    }

    /// Closes the batch. A batch that was sent before gets a new timestamp and origin.
    pub(crate) fn close(mut self, time_unix_ms: i64, origin: BatchOrigin) -> (Proposal, Bytes) {
        let batch = match self.content {
            Content::Collecting(builder) => builder.finish(time_unix_ms, origin),
            Content::Closed(batch) => codec::rename(&batch, time_unix_ms, origin),
        };
        self.content = Content::Closed(batch.clone());
        (self, batch)
    }

    /// Returns whether the proposal may be sent to this leader.
    pub(crate) fn is_valid_under(&self, leader: Leader) -> bool {
        match self.origin {
            Origin::Client => true,
            Origin::Leader(by) => by == leader,
        }
    }

    /// Returns whether any caller still waits for a response.
    pub(crate) fn is_awaited(&self) -> bool {
        self.replies.iter().any(|reply| !reply.sender.is_closed())
    }

    /// Returns the number of commands.
    pub(crate) fn len(&self) -> usize {
        self.commands
    }

    /// Sends each caller its results, unless it has cancelled.
    pub(crate) fn respond(self, result: Result<(BatchReply, u64), ProposeError>) {
        match result {
            Ok((BatchReply { outcomes, applying }, term)) => {
                let mut results = outcomes.into_iter().map(|(result, revision)| Applied {
                    result,
                    revision,
                    term,
                    applying: applying.clone(),
                });
                for reply in self.replies {
                    let _ = reply
                        .sender
                        .send(Ok(results.by_ref().take(reply.commands).collect()));
                }
            }
            Err(error) => {
                for reply in self.replies {
                    let _ = reply.sender.send(Err(error.clone()));
                }
            }
        }
    }
}

#[derive(Default)]
struct Queue {
    /// Queued batches. Only the last one accepts more commands.
    proposals: VecDeque<Proposal>,
    commands: usize,
    bytes: usize,
    in_flight: usize,
    /// Whether new commands are rejected.
    closed: bool,
}

impl Queue {
    fn taken(&mut self, proposal: &Proposal) {
        self.commands -= proposal.len();
        self.bytes = if self.proposals.is_empty() {
            0
        } else {
            self.bytes.saturating_sub(proposal.size_bytes())
        };
    }
}

/// The queue of proposals. Clones share it.
#[derive(Clone)]
pub(crate) struct Proposer {
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Notify>,
    /// Wakes [`Proposer::drained`] when a batch completes.
    idle: Arc<Notify>,
    limits: QueueLimits,
    deliver: Deliver,
    /// Provides batch timestamps. The leader overwrites the timestamps of other members.
    pub(crate) clock: Clock,
}

/// The source of a command, which determines when it may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A client. The command is retried with each new leader while the client waits.
    Client,
    /// This member as the leader of a term. The command is invalid in any other term (see
    /// [`crate::leadership`]). It is accepted even when clients have filled the queue.
    Leader(Leader),
}

impl Proposer {
    pub(crate) fn new(limits: QueueLimits, clock: Clock, deliver: Deliver) -> Self {
        Self {
            queue: Arc::default(),
            wake: Arc::default(),
            idle: Arc::default(),
            limits,
            deliver,
            clock,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().ignore_poison()
    }

    /// Queues commands in one batch. A batch is never split, so they keep their order and are written together
    /// or not at all.
    pub(crate) fn enqueue(
        &self,
        caller: &Caller,
        added: &[Command],
        origin: Origin,
    ) -> Result<Response, ProposeError> {
        let mut queue = self.lock();
        if queue.closed {
            return Err(ProposeError::ShuttingDown);
        }
        let full = queue.commands >= self.limits.queued_commands || queue.bytes >= self.limits.queued_bytes;
        if full && origin == Origin::Client {
            return Err(ProposeError::TooManyRequests);
        }
        let has_capacity = |proposal: &Proposal| {
            matches!(proposal.content, Content::Collecting(_))
                && proposal.origin == origin
                && proposal.len() < self.limits.batch_commands
                && proposal.size_bytes() < self.limits.batch_bytes
        };
        if !queue.proposals.back().is_some_and(has_capacity) {
            queue.proposals.push_back(Proposal::new(origin));
        }
        let Some(Proposal {
            content: Content::Collecting(builder),
            replies,
            commands,
            ..
        }) = queue.proposals.back_mut()
        else {
            unreachable!("an open proposal was pushed above")
        };
        let size = match builder.push(caller, added, self.limits.request_bytes) {
            Ok(size) => size,
            Err(size_bytes) => {
                if replies.is_empty() {
                    queue.proposals.pop_back();
                }
                return Err(ProposeError::TooLarge {
                    size_bytes,
                    limit_bytes: self.limits.request_bytes,
                });
            }
        };
        let (count, is_first) = (added.len(), replies.is_empty());
        let (sender, receiver) = oneshot::channel();
        replies.push(Reply {
            commands: count,
            sender,
        });
        *commands += count;
        queue.commands += count;
        queue.bytes += size;
        // Without a free slot, the end of a batch in flight causes the wake-up.
        let wake = is_first && queue.in_flight < MAX_IN_FLIGHT;
        drop(queue);
        if wake {
            self.wake_for(origin);
        }
        Ok(receiver)
    }

    /// Announces a new batch to Raft's thread. A client's announcement passes through the callers' runtime, so
    /// the tasks that are ready there usually run first. Otherwise one command would use up a slot, and the requests
    /// that arrived with it would have to wait.
    fn wake_for(&self, origin: Origin) {
        match origin {
            Origin::Client => {
                let wake = self.wake.clone();
                self.deliver.run(move || wake.notify_one());
            }
            Origin::Leader(_) => self.wake.notify_one(),
        }
    }

    /// Rejects new commands.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.wake.notify_one();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.lock().closed
    }

    /// Waits until no proposal is queued or in flight.
    pub(crate) async fn drained(&self) {
        loop {
            let idle = self.idle.notified();
            {
                let queue = self.lock();
                if queue.proposals.is_empty() && queue.in_flight == 0 {
                    return;
                }
            }
            idle.await;
        }
    }

    /// Waits until [`Proposer::take`] may succeed.
    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    /// Takes the next batch, unless the in-flight limit is reached.
    pub(crate) fn take(&self) -> Option<(Proposal, InFlight)> {
        let mut queue = self.lock();
        if queue.in_flight >= MAX_IN_FLIGHT {
            return None;
        }
        let proposal = queue.proposals.pop_front()?;
        queue.taken(&proposal);
        queue.in_flight += 1;
        Some((proposal, InFlight(self.clone())))
    }

    /// Returns unwritten proposals to the front of the queue in their original order. Drops proposals whose
    /// callers have all cancelled.
    pub(crate) fn requeue(&self, proposals: Vec<Proposal>) {
        let mut queue = self.lock();
        for proposal in proposals.into_iter().rev().filter(Proposal::is_awaited) {
            queue.commands += proposal.len();
            queue.bytes += proposal.size_bytes();
            queue.proposals.push_front(proposal);
        }
        drop(queue);
        self.wake.notify_one();
    }

    /// Returns the arrival time of the oldest queued command.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.lock().proposals.front().map(|proposal| proposal.since)
    }

    /// Removes and returns the proposals that arrived at or before `limit`.
    pub(crate) fn expired(&self, limit: Instant) -> Vec<Proposal> {
        let mut queue = self.lock();
        let mut expired = Vec::new();
        while queue
            .proposals
            .front()
            .is_some_and(|proposal| proposal.since <= limit)
            && let Some(proposal) = queue.proposals.pop_front()
        {
            queue.taken(&proposal);
            expired.push(proposal);
        }
        drop(queue);
        self.idle.notify_waiters();
        expired
    }

    /// Closes the queue and fails all queued proposals. None of them was written.
    pub(crate) fn fail_queued(&self) {
        let proposals = {
            let mut queue = self.lock();
            queue.closed = true;
            queue.commands = 0;
            queue.bytes = 0;
            std::mem::take(&mut queue.proposals)
        };
        for proposal in proposals {
            proposal.respond(Err(ProposeError::ShuttingDown));
        }
        self.idle.notify_waiters();
    }
}

/// Slot of a batch in flight. Dropping it lets the next batch start.
pub(crate) struct InFlight(Proposer);

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut queue = self.0.lock();
        queue.in_flight -= 1;
        let is_empty = queue.proposals.is_empty();
        drop(queue);
        if is_empty {
            self.0.idle.notify_waiters();
        } else {
            self.0.wake.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Put;
    use futures_util::FutureExt;

    use super::*;

    fn proposer() -> Proposer {
        let limits = QueueLimits {
            request_bytes: 1 << 20,
            batch_commands: 100,
            batch_bytes: 1 << 20,
            queued_commands: 100,
            queued_bytes: 1 << 20,
        };
        Proposer::new(limits, Clock::default(), Deliver::to_this_runtime())
    }

    fn enqueue(proposer: &Proposer, origin: Origin) {
        let put = [Command::Put(Put::default())];
        proposer.enqueue(&Caller::default(), &put, origin).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_is_announced_after_the_clients_that_are_ready_have_joined_it() {
        let proposer = proposer();
        // The task of `Deliver` starts to wait.
        tokio::task::yield_now().await;
        let clients = [(); 3].map(|()| {
            let proposer = proposer.clone();
            tokio::spawn(async move {
                enqueue(&proposer, Origin::Client);
                proposer.woken().now_or_never()
            })
        });
        for client in clients {
            assert_eq!(client.await.unwrap(), None);
        }
        let woken = tokio::time::timeout(std::time::Duration::from_secs(1), proposer.woken());
        woken.await.unwrap();
        assert_eq!(proposer.take().unwrap().0.len(), 3);
    }

    #[tokio::test]
    async fn the_leaders_own_commands_do_not_wait_for_the_callers_runtime() {
        let proposer = proposer();
        enqueue(&proposer, Origin::Leader(Leader { term: 1, id: 1 }));
        assert!(proposer.woken().now_or_never().is_some());
    }
}
