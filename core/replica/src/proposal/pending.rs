//! Proposals that were sent to the leader and are not yet applied on this member.
//!
//! Their outcome is determined from the log alone, never from the state of a connection. Only the leader of a
//! term appends entries of that term, and terms never decrease in the log. The leader appends a proposal in
//! the term for which it was sent or refuses it, and appends the proposals of each member in sequence order.
//! Therefore:
//!
//! - When this member applies the entry of a proposal, the proposal is complete.
//! - When it applies an entry of a later term, or a later proposal of its own, earlier pending proposals will
//!   never be written. It is safe to propose them again.
//!
//! A snapshot does not show which proposals it contains. Proposals that are pending when a snapshot is
//! installed fail with an unknown outcome.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;

use crate::error::ProposeError;
use crate::proposal::deliver::Deliver;
use crate::proposal::queue::{InFlight, Proposal, Proposer};
use crate::raft::types::{BatchOrigin, BatchReply};

struct Sent {
    term: u64,
    proposal: Proposal,
    /// Released on drop.
    #[allow(dead_code)] // only held for its destructor
    slot: InFlight,
}

#[derive(Default)]
struct Table {
    /// The sequence number of the last proposal.
    sequence: u64,
    sent: BTreeMap<u64, Sent>,
    /// Term of the last entry applied.
    term: u64,
}

/// The table of pending proposals. Clones share it.
#[derive(Clone)]
pub(crate) struct Pending {
    table: Arc<Mutex<Table>>,
    member: u64,
    session: u64,
    proposer: Proposer,
    deliver: Deliver,
}

impl Pending {
    /// `session` is a random number that differs for each start of the member.
    pub(crate) fn new(member: u64, session: u64, proposer: Proposer, deliver: Deliver) -> Self {
        Self {
            table: Arc::default(),
            member,
            session,
            proposer,
            deliver,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().ignore_poison()
    }

    /// Allocates the origin of the next batch.
    pub(crate) fn next_origin(&self) -> BatchOrigin {
        let mut table = self.lock();
        table.sequence += 1;
        BatchOrigin {
            member: self.member,
            session: self.session,
            sequence: table.sequence,
        }
    }

    /// Assigns a sequence number to a proposal and tracks it. The caller must send the returned batch to the
    /// leader of `term` immediately.
    pub(crate) fn send(&self, term: u64, proposal: Proposal, in_flight: InFlight) -> (u64, Bytes) {
        let origin = self.next_origin();
        let (proposal, batch) = proposal.close(self.proposer.clock.unix_ms(), origin);
        let sent = Sent {
            term,
            proposal,
            slot: in_flight,
        };
        self.lock().sent.insert(origin.sequence, sent);
        (origin.sequence, batch)
    }

    /// Returns whether this member proposed a batch since its start.
    pub(crate) fn is_own(&self, origin: BatchOrigin) -> bool {
        origin.member == self.member && origin.session == self.session
    }

    /// Returns whether a proposal of this term is pending.
    pub(crate) fn is_open(&self, term: u64) -> bool {
        self.lock().sent.values().any(|sent| sent.term == term)
    }

    /// Returns whether the proposal with this sequence number is pending.
    pub(crate) fn has(&self, sequence: u64) -> bool {
        self.lock().sent.contains_key(&sequence)
    }

    /// Requeues a proposal that the leader refused.
    pub(crate) fn refused(&self, sequence: u64) {
        let sent = self.lock().sent.remove(&sequence);
        self.requeue(sent.into_iter().collect());
    }

    /// Fails a proposal that the leader refused permanently. Nothing was written.
    pub(crate) fn failed(&self, sequence: u64, error: ProposeError) {
        if let Some(sent) = self.lock().sent.remove(&sequence) {
            self.deliver.run(move || sent.proposal.respond(Err(error)));
        }
    }

    /// Completes or requeues proposals after a batch, or an entry without batches, was applied and published.
    pub(crate) fn applied(&self, term: u64, origin: Option<BatchOrigin>, reply: BatchReply) {
        let own = origin.filter(|origin| self.is_own(*origin));
        let mut table = self.lock();
        let new_term = std::mem::replace(&mut table.term, term) != term;
        if own.is_none() && !new_term {
            return;
        }
        let done = own.and_then(|own| table.sent.remove(&own.sequence));
        let overtaken =
            |sequence: u64, sent: &Sent| sent.term < term || own.is_some_and(|own| sequence < own.sequence);
        let lost: Vec<u64> = table
            .sent
            .iter()
            .filter(|(sequence, sent)| overtaken(**sequence, sent))
            .map(|(sequence, _)| *sequence)
            .collect();
        let lost: Vec<Sent> = lost
            .iter()
            .filter_map(|sequence| table.sent.remove(sequence))
            .collect();
        drop(table);
        if let Some(sent) = done {
            self.deliver.run(move || sent.proposal.respond(Ok((reply, term))));
        }
        self.requeue(lost);
    }

    /// Fails all pending proposals, because the installed snapshot may or may not contain them.
    pub(crate) fn snapshot_installed(&self, term: u64) {
        let sent = {
            let mut table = self.lock();
            table.term = term;
            std::mem::take(&mut table.sent)
        };
        let error = ProposeError::Unavailable {
            reason:
                "the member lagged behind and received a snapshot, which may or may not contain the write"
                    .to_owned(),
        };
        for sent in sent.into_values() {
            let error = error.clone();
            self.deliver.run(move || sent.proposal.respond(Err(error)));
        }
    }

    fn requeue(&self, lost: Vec<Sent>) {
        if lost.is_empty() {
            return;
        }
        // The slots are released last. Otherwise the queue would briefly appear to be drained.
        let (proposals, slots): (Vec<_>, Vec<_>) =
            lost.into_iter().map(|sent| (sent.proposal, sent.slot)).unzip();
        self.proposer.requeue(proposals);
        drop(slots);
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Command, CommandError, Put};
    use tokio::sync::oneshot;

    use super::*;
    use crate::clock::Clock;
    use crate::member::Applied;
    use crate::proposal::queue::{Origin, QueueLimits};
    use crate::raft::codec::{BATCH_HEADER_BYTES, decode_batch};

    const MEMBER: u64 = 7;
    const SESSION: u64 = 70;

    type Response = oneshot::Receiver<Result<Vec<Applied>, ProposeError>>;

    fn table() -> (Proposer, Pending) {
        let proposer = Proposer::new(
            QueueLimits {
                request_bytes: 1000,
                batch_commands: 1,
                batch_bytes: 1000,
                queued_commands: 10,
                queued_bytes: 10_000,
            },
            Clock::default(),
            Deliver::to_this_runtime(),
        );
        let pending = Pending::new(MEMBER, SESSION, proposer.clone(), Deliver::to_this_runtime());
        (proposer, pending)
    }

    /// Proposes a put and sends it in `term`. Returns its sequence number, batch and response receiver.
    fn send(proposer: &Proposer, pending: &Pending, term: u64, key: &str) -> (u64, Bytes, Response) {
        let command = Command::Put(Put {
            key: key.to_owned().into(),
            ..Put::default()
        });
        let response = proposer
            .enqueue(&Caller::default(), &[command], Origin::Client)
            .unwrap();
        let (proposal, slot) = proposer.take().unwrap();
        let (sequence, batch) = pending.send(term, proposal, slot);
        (sequence, batch, response)
    }

    fn reply() -> BatchReply {
        BatchReply {
            outcomes: vec![(Err(CommandError::EmptyKey), 5)],
            applying: None,
        }
    }

    fn own(sequence: u64) -> Option<BatchOrigin> {
        Some(BatchOrigin {
            member: MEMBER,
            session: SESSION,
            sequence,
        })
    }

    #[tokio::test]
    async fn an_overtaken_proposal_is_requeued_with_a_new_sequence_number() {
        let (proposer, pending) = table();
        let (_, lost, lost_response) = send(&proposer, &pending, 3, "lost");
        let (second, _, second_response) = send(&proposer, &pending, 3, "second");
        assert!(proposer.take().is_none(), "two batches are in flight");
        pending.applied(3, own(second), reply());
        let applied = second_response.await.unwrap().unwrap().remove(0);
        assert_eq!((applied.revision, applied.term), (5, 3));
        let (proposal, slot) = proposer.take().unwrap();
        let (third, again) = pending.send(3, proposal, slot);
        assert!(third > second);
        assert_eq!(Some(decode_batch(again.clone()).unwrap().0.origin), own(third));
        assert_eq!(again[BATCH_HEADER_BYTES..], lost[BATCH_HEADER_BYTES..]);
        pending.applied(3, own(third), reply());
        assert_eq!(lost_response.await.unwrap().unwrap()[0].revision, 5);
    }

    #[tokio::test]
    async fn an_entry_of_a_later_term_requeues_all_pending_proposals() {
        let (proposer, pending) = table();
        let (_, first, _first_response) = send(&proposer, &pending, 3, "first");
        let (_, second, _second_response) = send(&proposer, &pending, 3, "second");
        pending.applied(3, None, BatchReply::default());
        assert!(pending.is_open(3), "an entry of the same term proves nothing");
        pending.applied(4, None, BatchReply::default());
        assert!(!pending.is_open(3));
        // The proposals keep their order.
        for lost in [first, second] {
            let (proposal, slot) = proposer.take().unwrap();
            let (_, again) = pending.send(4, proposal, slot);
            assert_eq!(again[BATCH_HEADER_BYTES..], lost[BATCH_HEADER_BYTES..]);
        }
    }

    #[tokio::test]
    async fn batches_of_other_members_and_sessions_are_ignored() {
        let (proposer, pending) = table();
        let (sequence, _, mut response) = send(&proposer, &pending, 3, "k");
        for (member, session) in [(MEMBER, SESSION + 1), (MEMBER + 1, SESSION)] {
            for sequence in [sequence, sequence + 1] {
                let origin = BatchOrigin {
                    member,
                    session,
                    sequence,
                };
                pending.applied(3, Some(origin), reply());
            }
        }
        assert!(pending.is_open(3));
        assert!(response.try_recv().is_err());
    }

    #[tokio::test]
    async fn a_snapshot_leaves_the_outcome_unknown() {
        let (proposer, pending) = table();
        let (_, _, response) = send(&proposer, &pending, 3, "k");
        pending.snapshot_installed(4);
        assert!(response.await.unwrap().unwrap_err().maybe_committed());
        assert!(proposer.take().is_none(), "the batch is not proposed again");
    }

    #[tokio::test]
    async fn a_cancelled_proposal_is_not_requeued() {
        let (proposer, pending) = table();
        let (sequence, _, response) = send(&proposer, &pending, 3, "k");
        drop(response);
        pending.refused(sequence);
        assert!(proposer.take().is_none());
        proposer.drained().await;
    }
}
