//! Decides whether a starting container waits a little longer for its cluster, before it falls back to a copy.
//!
//! A saved copy of the variables may have passwords that no longer work. So if a member of the cluster answers, the
//! container's agent gets more time to join.

use std::time::Duration;

use cfgstore_join::{Token, enroll};

use crate::stderr;

/// The longest wait. A cluster that answers may never admit the container, as after a restore that lacks its token.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// How long to wait for a member. An outage that drops packets or freezes the members delays a start by this much.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

pub struct ClusterWait {
    /// The container's join token. It is `None` if there is none, and once the members have been asked.
    token: Option<Token>,
    is_cluster_up: bool,
}

impl ClusterWait {
    pub fn new(token: Option<Token>) -> ClusterWait {
        ClusterWait {
            token,
            is_cluster_up: false,
        }
    }

    /// Returns whether to go on waiting. With a token, the first call asks the members, which may block. That call
    /// returns `true` whatever they answer, because the agent may have joined in the meantime.
    pub fn should_keep_waiting(&mut self, waited: Duration) -> bool {
        if waited >= MAX_WAIT {
            return false;
        }
        let Some(token) = self.token.take() else {
            return self.is_cluster_up;
        };

        self.is_cluster_up = is_cluster_writable(&token);
        if self.is_cluster_up {
            stderr::say("waiting: a member answers, so no copy is used yet");
        }
        true
    }
}

/// Returns whether a member answers, and has the leader that a join needs.
fn is_cluster_writable(token: &Token) -> bool {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return false;
    };
    let answer =
        runtime.block_on(async { tokio::time::timeout(DISCOVERY_TIMEOUT, enroll::discover(token)).await });

    // A pending DNS lookup must not delay the start.
    runtime.shutdown_background();
    matches!(answer, Ok(Ok(cluster)) if cluster.is_writable)
}
