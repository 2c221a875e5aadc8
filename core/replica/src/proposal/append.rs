//! The leader's queue, which merges the batches of all members into log entries. The next entry collects
//! batches while earlier entries are in flight, so no timer is needed.
//!
//! Each entry costs every member a log frame, an fsync and a message, regardless of its number of commands.
//! Merging therefore keeps writes cheap when clients are spread over the members.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::Notify;

use crate::leadership::Leader;
use crate::proposal::MAX_IN_FLIGHT;
use crate::raft::codec;
use crate::raft::types::{Batch, CallbackResponder, CommittedLeaderId, Raft, TypeConfig};

/// Result of offering a batch to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Appended {
    /// The batch was not appended and never will be.
    Refused,
    /// The batch may have been appended. The log shows the outcome.
    Possibly,
}

type AppendCallback = Box<dyn FnOnce(Appended) + Send>;

struct Offer {
    leader: Leader,
    batch: Batch,
    on_result: AppendCallback,
}

#[derive(Default)]
struct Queue {
    /// Bounded, because each member has a limited number of batches in flight.
    offers: VecDeque<Offer>,
    in_flight: usize,
    /// Number of live [`Pause`] guards.
    pauses: usize,
}

/// The leader's queue of batches. Clones share the queue.
#[derive(Clone)]
pub(crate) struct Appender {
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Notify>,
    /// Size limit of an entry. Only a single batch may exceed it.
    entry_bytes: usize,
}

impl Appender {
    pub(crate) fn new(entry_bytes: usize) -> Self {
        Self {
            queue: Arc::default(),
            wake: Arc::default(),
            entry_bytes,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().ignore_poison()
    }

    /// Queues a batch, which is appended only if this member still leads the term of `leader`. The callback
    /// receives the result unless Raft stops first. Batches are appended in call order.
    pub(crate) fn offer(
        &self,
        leader: Leader,
        batch: Batch,
        on_result: impl FnOnce(Appended) + Send + 'static,
    ) {
        let mut queue = self.lock();
        queue.offers.push_back(Offer {
            leader,
            batch,
            on_result: Box::new(on_result),
        });
        let wake = queue.in_flight < MAX_IN_FLIGHT;
        drop(queue);
        if wake {
            self.wake.notify_one();
        }
    }

    /// Suspends appending until the guard is dropped.
    pub(crate) fn pause(&self) -> Pause {
        self.lock().pauses += 1;
        Pause(self.clone())
    }

    /// Takes the batches of the next entry, all of one term. Returns `None` if the queue is empty, paused or
    /// at its in-flight limit.
    fn take(&self) -> Option<(Leader, Vec<Batch>, Vec<AppendCallback>, InFlight)> {
        let mut queue = self.lock();
        if queue.in_flight >= MAX_IN_FLIGHT || queue.pauses > 0 {
            return None;
        }
        let leader = queue.offers.front()?.leader;
        let (mut batches, mut on_result, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(next) = queue.offers.front() {
            bytes += next.batch.0.encoded.len();
            if next.leader != leader || (bytes > self.entry_bytes && !batches.is_empty()) {
                break;
            }
            let Some(offer) = queue.offers.pop_front() else {
                break;
            };
            batches.push(offer.batch);
            on_result.push(offer.on_result);
        }
        queue.in_flight += 1;
        Some((leader, batches, on_result, InFlight(self.clone())))
    }

    /// Appends entries until Raft stops. An entry waits up to `limit` for a new leader to become writable.
    pub(crate) async fn run(self, raft: Raft, limit: Duration) {
        let mut last_leader = None;
        loop {
            while let Some((leader, batches, on_result, slot)) = self.take() {
                if last_leader.replace(leader) != Some(leader) {
                    // After a timeout, Raft refuses the entry.
                    let _ = tokio::time::timeout(limit, acknowledged(&raft, leader)).await;
                }
                let respond = move |result: ClientWriteResult<TypeConfig>| {
                    let appended = outcome(&result);
                    on_result.into_iter().for_each(|on_result| on_result(appended));
                    drop(slot);
                };
                let write = raft
                    .write(codec::merge(batches))
                    .with_leader(CommittedLeaderId {
                        term: leader.term,
                        node_id: leader.id,
                    })
                    .responder(CallbackResponder(Box::new(respond)));
                if write.await.is_err() {
                    return;
                }
            }
            self.wake.notified().await;
        }
    }
}

/// Waits until a majority has responded to this member as `leader`, or until it no longer leads that term. Raft
/// refuses earlier writes, and their senders would back off.
async fn acknowledged(raft: &Raft, leader: Leader) {
    let mut receiver = raft.metrics();
    loop {
        let is_waiting = {
            let metrics = receiver.borrow_watched();
            let leads = metrics.current_leader == Some(metrics.id) && metrics.current_term == leader.term;
            leads && metrics.last_quorum_acked.is_none()
        };
        if !is_waiting || receiver.changed().await.is_err() {
            return;
        }
    }
}

fn outcome(result: &ClientWriteResult<TypeConfig>) -> Appended {
    match result {
        // These errors occur before the entry is appended.
        Err(
            ClientWriteError::ForwardToLeader(_)
            | ClientWriteError::PreconditionFailed(_)
            | ClientWriteError::ChangeMembershipError(_),
        ) => Appended::Refused,
        Err(ClientWriteError::LogEntryDiscarded(_)) | Ok(_) => Appended::Possibly,
    }
}

/// Slot of an entry in flight. Dropping it lets the next entry start.
struct InFlight(Appender);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.lock().in_flight -= 1;
        self.0.wake.notify_one();
    }
}

/// Guard that suspends appending.
pub(crate) struct Pause(Appender);

impl Drop for Pause {
    fn drop(&mut self) {
        self.0.lock().pauses -= 1;
        self.0.wake.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::codec::BatchBuilder;
    use crate::raft::types::BatchOrigin;

    const LEADER: Leader = Leader { term: 3, id: 1 };

    fn offer(appender: &Appender, leader: Leader, sequence: u64) -> usize {
        let origin = BatchOrigin {
            member: 1,
            session: 1,
            sequence,
        };
        let batch = BatchBuilder::new().finish(0, origin);
        let size_bytes = batch.0.encoded.len();
        appender.offer(leader, batch, |_| {});
        size_bytes
    }

    /// Returns the term, the batch sequence numbers and the slot of the next entry.
    fn take(appender: &Appender) -> Option<(u64, Vec<u64>, InFlight)> {
        let (leader, batches, _, slot) = appender.take()?;
        let sequence = |batch: &Batch| batch.0.origin.sequence;
        Some((leader.term, batches.iter().map(sequence).collect(), slot))
    }

    #[test]
    fn batches_offered_while_entries_are_in_flight_are_merged() {
        let appender = Appender::new(1 << 20);
        assert!(take(&appender).is_none());
        offer(&appender, LEADER, 0);
        let (_, first, first_slot) = take(&appender).unwrap();
        offer(&appender, LEADER, 1);
        let (_, second, _second_slot) = take(&appender).unwrap();
        assert_eq!((first, second), (vec![0], vec![1]));
        for sequence in 2..7 {
            offer(&appender, LEADER, sequence);
        }
        assert!(take(&appender).is_none(), "two entries are in flight");
        drop(first_slot);
        let (_, third, _third_slot) = take(&appender).unwrap();
        assert_eq!(third, [2, 3, 4, 5, 6]);
    }

    #[test]
    fn batches_of_another_term_go_into_another_entry() {
        let appender = Appender::new(1 << 20);
        let next = Leader { term: 4, ..LEADER };
        for (sequence, leader) in [LEADER, LEADER, next, LEADER].into_iter().enumerate() {
            offer(&appender, leader, sequence as u64);
        }
        let entries: Vec<_> = (0..3)
            .map(|_| take(&appender).unwrap())
            .map(|(term, sequences, _)| (term, sequences))
            .collect();
        assert_eq!(entries, [(3, vec![0, 1]), (4, vec![2]), (3, vec![3])]);
    }

    #[test]
    fn an_entry_stays_below_its_limit_unless_one_batch_alone_is_larger() {
        let size_bytes = offer(&Appender::new(0), LEADER, 0);
        for (limit_bytes, expected) in [(0, vec![0]), (2 * size_bytes + 1, vec![0, 1])] {
            let appender = Appender::new(limit_bytes);
            for sequence in 0..3 {
                offer(&appender, LEADER, sequence);
            }
            assert_eq!(take(&appender).unwrap().1, expected);
        }
    }
}
