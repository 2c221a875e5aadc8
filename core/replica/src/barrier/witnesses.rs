//! Collects the witnesses of a [`Claim`] on the leader.
//!
//! A voter becomes a witness by accepting an empty append request. A round asks only the voters that
//! completed the previous round, so it costs no more messages than a majority needs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;
use tokio::sync::{mpsc, watch};
use tokio::time::{Interval, MissedTickBehavior, sleep, timeout};

use crate::barrier::claim::Claim;
use crate::peer::convert;
use crate::peer::exchange::Exchange;
use crate::peer::link::{Peer, Peers};
use crate::raft::types::Vote;

/// How often all voters are asked while reads wait. This finds the fastest majority, and bounds the delay
/// when one of its members stalls.
const ASK_ALL_INTERVAL: Duration = Duration::from_millis(10);

/// The number of a round and the vote that it confirms.
type Round = (u64, Vote);

/// The leader's calls to the other voters.
pub(super) struct Witnesses {
    caller: Caller,
    /// The newest round for the task of each voter.
    voters: BTreeMap<u64, watch::Sender<Round>>,
    accepted: mpsc::Receiver<(u64, Round)>,
    rounds: u64,
    /// The witnesses of the newest round.
    witnesses: Vec<u64>,
    ask_all: Interval,
}

impl Witnesses {
    /// A call may take `limit`. After a failure, the voter is not called for `backoff`.
    pub(super) fn new(peers: Peers, limit: Duration, backoff: Duration) -> Self {
        let (sender, accepted) = mpsc::channel(16);
        let mut ask_all = tokio::time::interval(ASK_ALL_INTERVAL);
        ask_all.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Self {
            caller: Caller {
                peers,
                limit,
                backoff,
                accepted: sender,
            },
            voters: BTreeMap::new(),
            accepted,
            rounds: 0,
            witnesses: Vec::new(),
            ask_all,
        }
    }

    /// Waits until the claim holds for all reads that began before this call, which may be never.
    pub(super) async fn confirm(&mut self, claim: &Claim) {
        self.rounds += 1;
        let round = (self.rounds, claim.vote);
        let membership = claim.membership.membership();
        self.voters.retain(|id, _| membership.get_node(id).is_some());
        for voter in self.witnesses.drain(..).filter_map(|id| self.voters.get(&id)) {
            voter.send_replace(round);
        }
        while !claim.holds(&self.witnesses) {
            tokio::select! {
                biased;
                Some((id, accepted)) = self.accepted.recv() => {
                    if accepted == round {
                        self.witnesses.push(id);
                    }
                }
                _ = self.ask_all.tick() => self.ask_all(claim, round),
            }
        }
    }

    fn ask_all(&mut self, claim: &Claim, round: Round) {
        let (membership, peers) = (claim.membership.membership(), &self.caller.peers);
        for id in membership.voter_ids().filter(|id| *id != peers.own_id()) {
            let voter = self.voters.entry(id).or_insert_with(|| {
                let (sender, rounds) = watch::channel(round);
                let peer = peers.peer(id, membership.get_node(&id));
                tokio::spawn(self.caller.clone().run(peer, rounds));
                sender
            });
            voter.send_replace(round);
        }
    }
}

/// Calls one voter. A slow voter skips rounds, so no requests pile up for it.
#[derive(Clone)]
struct Caller {
    peers: Peers,
    limit: Duration,
    backoff: Duration,
    accepted: mpsc::Sender<(u64, Round)>,
}

impl Caller {
    async fn run(self, peer: Arc<Peer>, mut rounds: watch::Receiver<Round>) {
        let mut exchange = Exchange::new();
        let mut last_accepted = None;
        while rounds.changed().await.is_ok() {
            let round @ (_, vote) = *rounds.borrow_and_update();
            if last_accepted == Some(round) {
                continue;
            }
            let request = pb::AppendRequest {
                vote: Some(convert::from_vote(&vote)),
                ..pb::AppendRequest::default()
            };
            let open = |channel, requests| async move { RaftClient::new(channel).append(requests).await };
            let call = exchange.call(&self.peers, &peer, &peer.raft, request, open);
            if let Ok(Ok(response)) = timeout(self.limit, call).await
                && let Some(pb::append_response::Result::Done(_)) = response.result
            {
                last_accepted = Some(round);
                // The receiver is gone if the member is stopping.
                let _ = self.accepted.send((peer.id, round)).await;
            } else {
                // Raft's heartbeats report an outage or a newer term.
                sleep(self.backoff).await;
            }
        }
    }
}
