//! The leader's queue, which merges the batches of all members into log entries. The next entry collects
//! batches while earlier entries are in flight.
//!
//! Each entry costs every member a log frame, an fsync and a message, regardless of its number of commands.
//! Merging therefore keeps writes cheap when clients are spread over the members.
//!
//! A second entry in flight shortens the wait of a few clients, but it halves the entries of many. An entry of
//! many commands therefore holds back the next one until it is complete. The hold is short and does not apply
//! to bulk data, so a slow network or disk still carries two entries at a time.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::leadership::Leader;
use crate::proposal::{MANY_COMMANDS, MAX_IN_FLIGHT};
use crate::raft::codec;
use crate::raft::types::{Batch, CallbackResponder, CommittedLeaderId, Raft, TypeConfig};

/// How long after its start an entry with [`MANY_COMMANDS`] holds back the next one at most.
const HOLD: Duration = Duration::from_millis(5);
/// Batches of this total size are never held back, because their bytes cost more than their entry.
const BULK_BYTES: usize = 128 << 10;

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
    /// The end of [`HOLD`], if the newest entry has [`MANY_COMMANDS`] and is in flight.
    hold_until: Option<Instant>,
}

impl Queue {
    /// Returns the time until which the queued batches wait for more, although there is a free slot.
    fn held_until(&self) -> Option<Instant> {
        let until = self.hold_until?;
        let bytes: usize = self.offers.iter().map(|offer| offer.batch.0.encoded.len()).sum();
        ((1..BULK_BYTES).contains(&bytes) && Instant::now() < until).then_some(until)
    }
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

    /// Takes the batches of the next entry, all of one term. Returns `None` if the queue is empty, paused,
    /// held back or at its in-flight limit.
    fn take(&self) -> Option<(Leader, Vec<Batch>, Vec<AppendCallback>, InFlight)> {
        let mut queue = self.lock();
        if queue.in_flight >= MAX_IN_FLIGHT || queue.pauses > 0 || queue.held_until().is_some() {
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
        let commands: usize = batches.iter().map(|batch| batch.0.summary.commands).sum();
        queue.hold_until = (commands >= MANY_COMMANDS).then(|| Instant::now() + HOLD);
        queue.in_flight += 1;
        Some((leader, batches, on_result, InFlight(self.clone())))
    }

    /// Appends entries until Raft stops. An entry waits up to `limit` for a new leader to become writable.
    pub(crate) async fn run(self, raft: Raft, limit: Duration) {
        let mut last_leader = None;
        loop {
            // The hold is read first. If it ends just after `take` has failed, the wait below ends too.
            let held_until = self.lock().held_until();
            if let Some((leader, batches, on_result, slot)) = self.take() {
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
            } else if let Some(until) = held_until {
                let _ = timeout_at(until, self.wake.notified()).await;
            } else {
                self.wake.notified().await;
            }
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
        let mut queue = self.0.lock();
        queue.in_flight -= 1;
        if queue.in_flight == 0 {
            queue.hold_until = None;
        }
        let wake = !queue.offers.is_empty();
        drop(queue);
        if wake {
            self.0.wake.notify_one();
        }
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
    use cfgstore_store::{Caller, Command, Put};

    use super::*;
    use crate::raft::codec::BatchBuilder;
    use crate::raft::types::BatchOrigin;

    const LEADER: Leader = Leader { term: 3, id: 1 };

    fn offer(appender: &Appender, leader: Leader, sequence: u64) -> usize {
        offer_puts(appender, leader, sequence, 0)
    }

    fn offer_puts(appender: &Appender, leader: Leader, sequence: u64, puts: usize) -> usize {
        let origin = BatchOrigin {
            member: 1,
            session: 1,
            sequence,
        };
        let mut builder = BatchBuilder::new();
        let commands = vec![Command::Put(Put::default()); puts];
        builder.push(&Caller::default(), &commands, usize::MAX).unwrap();
        let batch = codec::decode_batch(builder.finish(0, origin)).unwrap();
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

    #[tokio::test(start_paused = true)]
    async fn an_entry_of_many_commands_holds_back_the_next_one_briefly() {
        let held = || {
            let appender = Appender::new(1 << 20);
            offer_puts(&appender, LEADER, 0, MANY_COMMANDS);
            let (_, _, slot) = take(&appender).unwrap();
            offer(&appender, LEADER, 1);
            assert!(take(&appender).is_none());
            (appender, slot)
        };
        let (appender, slot) = held();
        drop(slot);
        assert!(take(&appender).is_some(), "the entry is complete");

        let (appender, _slot) = held();
        tokio::time::advance(HOLD).await;
        assert!(take(&appender).is_some(), "the network or the disk is slow");

        let (appender, _slot) = held();
        assert!(offer_puts(&appender, LEADER, 2, 10_000) > BULK_BYTES);
        assert_eq!(take(&appender).unwrap().1, [1, 2]);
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
