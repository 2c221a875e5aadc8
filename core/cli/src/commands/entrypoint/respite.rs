//! Decides whether a starting container waits a little longer for its cluster, before it falls back to a copy.
//!
//! The passwords in a copy may have been dropped since. So if a member answers at all, the container's agent gets more
//! time to join.

use std::time::Duration;

use cfgstore_join::{Token, enroll};

use crate::stderr;

/// A cluster that answers may still never admit the container, as after a restore that lacks its token.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// An outage that drops packets or freezes the members delays a start by this much.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

pub struct Respite {
    /// `None` once the members have been asked.
    token: Option<Token>,
    is_cluster_up: bool,
}

impl Respite {
    pub fn new(token: Option<Token>) -> Respite {
        Respite {
            token,
            is_cluster_up: false,
        }
    }

    /// Returns whether to go on waiting. With a token, the first call asks the members. It says yes whatever they
    /// answer, because the agent may have joined while that took place.
    pub fn is_granted(&mut self, waited: Duration) -> bool {
        if waited >= MAX_WAIT {
            return false;
        }
        let Some(token) = self.token.take() else {
            return self.is_cluster_up;
        };

        self.is_cluster_up = could_join(&token);
        if self.is_cluster_up {
            stderr::say("waiting: a member answers, so no copy is used yet");
        }
        true
    }
}

fn could_join(token: &Token) -> bool {
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return false;
    };
    let answer =
        runtime.block_on(async { tokio::time::timeout(ANSWER_TIMEOUT, enroll::discover(token)).await });

    // A pending DNS lookup must not delay the start.
    runtime.shutdown_background();
    matches!(answer, Ok(Ok(cluster)) if cluster.is_writable)
}
