//! How a member learns at once that it was removed. The others stop calling it with its removal, which so never becomes part of its
//! state; and by itself it would ask only once it has missed the leader (`membership::silence`).

use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::raft_client::RaftClient;

use crate::leadership::Leadership;
use crate::peer::leader;
use crate::peer::link::Peers;
use crate::raft::state_machine::Published;

/// Tells a member that this one, as the leader, has removed it. In vain if it can't be reached within `limit`.
pub(crate) fn tell(peers: &Peers, id: u64, limit: Duration) {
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
            outcome => tracing::debug!(?outcome, "a member that was removed does not know it yet"),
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
