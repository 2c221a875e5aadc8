//! Lets a member find out that it was removed.
//!
//! The leader stops replicating to a removed member, so the removal may never reach that member's state. The
//! member learns of it when a peer refuses one of its calls. A voter makes such calls when it campaigns.
//! Learners never campaign, and neither does a member whose log already contains its removal. A member
//! therefore probes its peers when it receives a removal notice, and whenever it has no contact with a
//! leader.

use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;

use crate::leadership::Leadership;
use crate::peer::leader;
use crate::peer::link::Peers;
use crate::raft::state_machine::Published;

/// Sends a removal notice in the background. The notice is lost if the member is unreachable for `limit`.
pub(crate) fn notify(peers: &Peers, id: u64, limit: Duration) {
    let peers = peers.clone();
    tokio::spawn(async move {
        let peer = peers.peer(id, None);
        let Ok((channel, _)) = peers.channel(&peer, &peer.raft) else {
            return;
        };
        let mut client = RaftClient::new(channel);
        let request = peers.request(&peer, pb::RemovedRequest {});
        match tokio::time::timeout(limit, client.removed(request)).await {
            Ok(Ok(_)) => {}
            outcome => tracing::debug!(?outcome, "cannot notify a removed member"),
        }
    });
}

/// Verifies a removal notice in the background. The notice alone proves nothing, because it may be stale.
pub(crate) fn confirm(peers: &Peers, from: u64, limit: Duration) {
    let peers = peers.clone();
    tokio::spawn(async move { probe(&peers, from, limit).await });
}

/// Probes the other members in turn while there is no contact with a leader. Runs as a task.
pub(crate) async fn probe_while_leaderless(
    peers: Peers,
    leadership: Leadership,
    published: Published,
    interval: Duration,
) {
    loop {
        tokio::time::sleep(interval).await;
        if leadership.present().is_some() {
            continue;
        }
        let membership = published.position().membership;
        let others = membership.membership().nodes().map(|(id, _)| *id);
        for id in others.filter(|id| *id != peers.own_id()) {
            probe(&peers, id, interval).await;
        }
    }
}

/// Makes a harmless call to another member. Only a refusal matters, and [`Peers`] reports it.
async fn probe(peers: &Peers, id: u64, limit: Duration) {
    let _ = leader::read_index(peers, id, limit).await;
}
