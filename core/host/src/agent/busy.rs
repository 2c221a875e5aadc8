//! Moves an agent that writes often to the cluster's leader.
//!
//! An agent forwards the calls of its host's processes to one member. If that is a follower, each write takes a detour
//! through it to the leader and back.
//!
//! The watch that feeds the mirror moves along. A write also waits for the mirror, and a follower learns of a commit
//! later. The open watches of local processes stay, because a watch of a quiet key could not resume after a compaction.
//!
//! Agents that seldom write stay at their endpoints, and so do all agents once the leader serves many watches.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::Client;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// An agent is busy if it gets this many writes and locks within [`BUSY_WINDOW`].
const BUSY_WRITE_COUNT: usize = 16;
const BUSY_WINDOW: Duration = Duration::from_secs(1);
/// The time between two attempts to move. The agent learns of a new leader no sooner than this.
const MOVE_INTERVAL: Duration = Duration::from_secs(3);
/// This pause is long, because a firewall may keep this host from the leader for good.
const RETRY_DELAY: Duration = Duration::from_secs(60);

/// Runs until it is aborted. `writes` signals each write and lock of a local process.
pub(super) async fn move_to_leader_when_busy(client: Client, writes: Arc<Notify>) {
    loop {
        wait_until_busy(&writes).await;
        match client.move_to_leader().await {
            Ok(has_moved) => {
                if has_moved {
                    tracing::info!("this agent writes often, so it now uses the cluster's leader");
                }
                sleep(MOVE_INTERVAL).await;
            }
            Err(error) => {
                tracing::debug!(%error, "the agent does not move to the leader");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Waits until [`BUSY_WRITE_COUNT`] writes have arrived within one [`BUSY_WINDOW`].
async fn wait_until_busy(writes: &Notify) {
    loop {
        writes.notified().await;
        let further_writes = async {
            for _ in 1..BUSY_WRITE_COUNT {
                writes.notified().await;
            }
        };
        if timeout(BUSY_WINDOW, further_writes).await.is_ok() {
            return;
        }
    }
}
