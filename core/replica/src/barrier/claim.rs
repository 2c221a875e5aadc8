//! The rule by which a read index is confirmed (Raft dissertation, 6.4). It involves no clock.
//!
//! After a read has begun, the leader of term T notes its commit index and its newest membership: a [`Claim`].
//! A *witness* is a member whose term was still T at some moment after the read had begun. The claim holds
//! if the witnesses are a majority of each set of voters in that membership.
//!
//! Proof: the commit index covers all writes of terms up to T, because the leader has committed an entry of
//! T. Suppose that a later term had a leader before the read began, and take the lowest such term. Its
//! leader has every entry that was committed in T, and a membership is appended only after the previous one
//! is committed. It was therefore elected under the claim's membership or the one before it. Majorities of
//! these two intersect, so a witness had voted in the later term. That is impossible, because terms never
//! decrease.
//!
//! The order of the claim and its witnesses does not matter. A follower is thus a witness for its own reads,
//! which in a cluster of three is all that the leader needs.
//!
//! openraft's own confirmation is not used. It calls every member for each round, and it can credit a delayed
//! response to an empty append request that was sent after the read began.

use std::sync::Arc;

use openraft::{RaftState, ServerState};
use tokio::sync::oneshot;

use crate::error::ReadError;
use crate::raft::types::{LogId, Raft, StoredMembership, TypeConfig, Vote};

/// A leader's read index, which is not confirmed yet.
pub(crate) struct Claim {
    pub(crate) vote: Vote,
    pub(crate) committed: LogId,
    pub(crate) membership: Arc<StoredMembership>,
}

impl Claim {
    /// Returns `None` unless this member leads and has committed an entry of its term.
    pub(crate) async fn make(raft: &Raft) -> Result<Option<Claim>, ReadError> {
        inspect(raft, |state| {
            let (vote, committed) = (*state.vote_ref(), *state.local_committed()?);
            let leads = state.server_state == ServerState::Leader;
            (leads && committed.leader_id.term == vote.leader_id.term).then(|| Claim {
                vote,
                committed,
                membership: state.membership_state.effective().clone(),
            })
        })
        .await
    }

    /// Returns whether the leader and these other witnesses confirm the claim.
    pub(crate) fn holds(&self, witnesses: &[u64]) -> bool {
        let is_witness = |id: &&u64| **id == self.vote.leader_id.member || witnesses.contains(id);
        let mut configs = self.membership.membership().get_joint_config().iter();
        configs.all(|voters| 2 * voters.iter().filter(is_witness).count() > voters.len())
    }

    /// Returns whether the claim holds with one other member, which was in `term`.
    pub(crate) fn holds_with(&self, member: u64, term: u64) -> bool {
        term == self.vote.leader_id.term && self.holds(&[member])
    }
}

/// Returns this member's term as a witness.
pub(super) async fn current_term(raft: &Raft) -> Result<u64, ReadError> {
    inspect(raft, |state| state.vote_ref().leader_id.term).await
}

/// Reads Raft's state. Its metrics are not sufficient, because they can lag behind the messages that it has
/// sent. Unlike `Raft::with_raft_state`, this logs no error when the caller cancels.
async fn inspect<T: Send + 'static>(
    raft: &Raft,
    read: fn(&RaftState<TypeConfig>) -> T,
) -> Result<T, ReadError> {
    let (sender, receiver) = oneshot::channel();
    let sent = raft.external_request(move |state| drop(sender.send(read(state))));
    sent.await.map_err(|_| ReadError::ShuttingDown)?;
    receiver.await.map_err(|_| ReadError::ShuttingDown)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::{CommittedLeaderId, Membership};

    /// Member 1 leads term 7, and member 9 is a learner.
    fn claim(configs: &[&[u64]]) -> Claim {
        let configs = configs.iter().map(|voters| voters.iter().copied().collect());
        let membership = Membership::new_with_defaults(configs.collect(), [9]);
        Claim {
            vote: Vote::new_committed(7, 1),
            committed: LogId::new(CommittedLeaderId { term: 7, node_id: 1 }, 20),
            membership: Arc::new(StoredMembership::new(None, membership)),
        }
    }

    #[test]
    fn a_follower_confirms_its_own_reads_only_as_a_voter_of_the_same_term() {
        let three = claim(&[&[1, 2, 3]]);
        assert!(three.holds_with(2, 7));
        for (member, term) in [(2, 8), (2, 0), (9, 7), (1, 7)] {
            assert!(!three.holds_with(member, term), "{member} in term {term}");
        }
        assert!(!claim(&[&[1, 2, 3, 4]]).holds_with(2, 7));
    }

    #[test]
    fn each_set_of_voters_needs_a_majority() {
        assert!(claim(&[&[1]]).holds(&[]));
        let joint = claim(&[&[1, 2, 3], &[1, 2, 3, 4]]);
        assert!(!joint.holds(&[2, 2, 9]) && joint.holds(&[2, 4]));
        let without_leader = claim(&[&[2, 3]]);
        assert!(!without_leader.holds(&[2]) && without_leader.holds(&[2, 3]));
    }
}
