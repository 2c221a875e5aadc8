//! Measures the round-trip time to other members.
//!
//! Raft's messages are not suitable for this, because their responses wait for the peer's disk.

use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1::ClusterRequest;
use cfgstore_proto::cfgstore::peer::v1::join_client::JoinClient;
use tokio::time::{Instant, timeout};

use crate::peer::link::Peers;

/// Sends each connected member a request that it serves from memory, every `interval`. Runs as a task.
pub(crate) async fn run(peers: Peers, interval: Duration, limit: Duration) {
    let mut ticks = tokio::time::interval(interval);
    loop {
        ticks.tick().await;
        for (channel, counters) in peers.connected() {
            let started = Instant::now();
            let mut client = JoinClient::new(channel);
            // Failures are ignored here, because Raft's calls detect them.
            if let Ok(Ok(_)) = timeout(limit, client.cluster(ClusterRequest {})).await {
                counters.round_trip.record(started.elapsed());
            }
        }
    }
}
