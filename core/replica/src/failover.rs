//! Replaces a leader whose process has died, without waiting for the election timeout.
//!
//! 1. When a stream between a voter and the leader breaks, the voter connects to the leader's peer URLs. It
//!    continues only if all of them refuse. A host that is down or cut off is left to the election timeout.
//! 2. It polls the other voters. Each one agrees only if its own connections are refused too.
//! 3. If a majority agrees, the member with the highest [`Rank`] among them campaigns, so the vote is not
//!    split. It campaigns as in a leader transfer, because Raft ignores other candidates while the leader's
//!    last message is recent.
//!
//! The first two steps change nothing in Raft, so a false alarm has no lasting effect. The third is a regular
//! election, which is safe even if the leader is alive: reads and lease renewals are confirmed by a majority,
//! and nothing assumes a minimum time between two leaders.
//!
//! A poll is a pre-vote with the flag `leader_transfer`.

use std::collections::BTreeSet;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;
use futures_util::future::join_all;
use openraft::errors::Fatal;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::time::{sleep, timeout};

use crate::leadership::Leadership;
use crate::peer::convert;
use crate::peer::link::{Peer, Peers};
use crate::raft::types::{LogId, TypeConfig, Vote};

/// The pause after each attempt. A dying process may close its listener after its connections.
const PAUSES_MS: [u64; 6] = [5, 10, 20, 40, 80, 160];

/// The last log entry and the id of a member. All members with a lower rank can vote for it.
type Rank = (Option<LogId>, u64);

/// Starts early elections and responds to the polls of other members.
#[derive(Clone)]
pub(crate) struct Failover {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    /// Timeout of a connection to the leader and of a poll.
    pub(crate) limit: Duration,
}

/// Raft's state at one moment.
struct View {
    vote: Vote,
    last: Option<LogId>,
    /// The voters. A joint membership has two sets.
    configs: Vec<BTreeSet<u64>>,
}

impl Failover {
    /// Checks the leader after each [`Leadership::suspect`]. Runs as a task.
    pub(crate) async fn run(self) {
        loop {
            self.leadership.suspected().await;
            let suspect = self.leadership.newest();
            for pause_ms in PAUSES_MS {
                if self.leadership.newest() != suspect {
                    break;
                }
                if self.attempt().await.is_err() {
                    // Raft has stopped.
                    return;
                }
                sleep(Duration::from_millis(pause_ms)).await;
            }
        }
    }

    /// Responds to a poll. The response grants it if this member finds the same leader dead.
    pub(crate) async fn respond(
        &self,
        poll: VoteRequest<TypeConfig>,
    ) -> Result<VoteResponse<TypeConfig>, Fatal<TypeConfig>> {
        let (view, is_dead) = self.check_leader().await?;
        let candidate = poll.vote.leader_id;
        let agrees = is_dead && candidate.term == view.vote.leader_id.term + 1;
        if agrees && self.rank(&view) > (poll.last_log_id, candidate.member) {
            // The sender leaves the campaign to this member, which may not have had a stream that could break.
            self.leadership.suspect();
        }
        Ok(VoteResponse::new(view.vote, view.last, agrees))
    }

    /// Campaigns if a majority finds the leader dead and this member ranks highest in it.
    async fn attempt(&self) -> Result<(), Fatal<TypeConfig>> {
        let (view, is_dead) = self.check_leader().await?;
        if !is_dead || !self.wins_poll(&view).await {
            return Ok(());
        }
        tracing::info!(
            "leader {:016x} refuses connections from a majority; starting an election",
            view.vote.leader_id.member
        );
        // Raft ignores the request if this member has voted since the view was taken.
        let transfer = TransferLeaderRequest::new(view.vote, self.peers.own_id(), view.last);
        if let Err(error) = self.leadership.raft().handle_transfer_leader(transfer).await? {
            tracing::debug!(%error, "the early election did not start");
        }
        Ok(())
    }

    /// Returns Raft's state, and whether this member follows a leader that refuses connections.
    async fn check_leader(&self) -> Result<(View, bool), Fatal<TypeConfig>> {
        let mut dead_term = None;
        if let Some(leader) = self.leadership.newest()
            && leader.id != self.peers.own_id()
            && timeout(self.limit, self.peers.refuses_connections(leader.id)).await == Ok(true)
        {
            dead_term = Some(leader.term);
        }
        // The state is read last, so that it includes the leader's final entries.
        let view = self.leadership.raft().with_raft_state(|state| View {
            vote: *state.vote_ref(),
            last: state.log_ids.last().copied(),
            configs: state
                .membership_state
                .effective()
                .membership()
                .get_joint_config()
                .clone(),
        });
        let view = view.await?;
        let is_dead = dead_term == Some(view.vote.leader_id.term);
        Ok((view, is_dead))
    }

    fn rank(&self, view: &View) -> Rank {
        (view.last, self.peers.own_id())
    }

    async fn wins_poll(&self, view: &View) -> bool {
        let (own_id, leader) = (self.peers.own_id(), view.vote.leader_id);
        let mut others: BTreeSet<u64> = view.configs.iter().flatten().copied().collect();
        let is_voter = others.remove(&own_id);
        if !is_voter {
            return false;
        }
        others.remove(&leader.member);
        let responses = join_all(others.iter().map(|id| self.poll(*id, view))).await;
        let mut agreeing = BTreeSet::from([own_id]);
        for (id, response) in others.into_iter().zip(responses) {
            let Some(response) = response else { continue };
            let has_voted = response.vote.leader_id.term > leader.term;
            if has_voted || response.vote_granted && (response.last_log_id, id) > self.rank(view) {
                return false;
            }
            if response.vote_granted {
                agreeing.insert(id);
            }
        }
        let agrees = |voters: &BTreeSet<u64>| 2 * voters.intersection(&agreeing).count() > voters.len();
        view.configs.iter().all(agrees)
    }

    async fn poll(&self, id: u64, view: &View) -> Option<VoteResponse<TypeConfig>> {
        let vote = Vote::new(view.vote.leader_id.term + 1, self.peers.own_id());
        let mut poll = VoteRequest::new(vote, view.last);
        poll.leadership_transfer_from = Some(view.vote);
        pre_vote(&self.peers, &self.peers.peer(id, None), &poll, self.limit).await
    }
}

/// Sends a pre-vote outside Raft. Returns `None` if there is no response in time.
pub(crate) async fn pre_vote(
    peers: &Peers,
    peer: &Peer,
    request: &VoteRequest<TypeConfig>,
    limit: Duration,
) -> Option<VoteResponse<TypeConfig>> {
    let (channel, generation) = peers.channel(peer, &peer.raft).ok()?;
    let request = peers.request(peer, convert::from_vote_request(request, true));
    match timeout(limit, RaftClient::new(channel).vote(request))
        .await
        .ok()?
    {
        Ok(response) => convert::to_vote_response(response.get_ref()).ok(),
        Err(status) => {
            peers.failed(&peer.raft, generation, &status);
            None
        }
    }
}
