//! Gives the cluster time to report that authentication was enabled while this member was away.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_replica::Member;
use tokio::time::Instant;

/// The wait is bounded, because a store without users must serve serializable reads without a quorum.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// The time between the start of a member and the first call from a leader, after which
/// [`Member::is_outdated`] is informed.
pub(crate) struct Startup {
    deadline: Instant,
    is_over: AtomicBool,
}

impl Startup {
    pub fn new(member: &Member) -> Startup {
        Startup {
            deadline: Instant::now() + MAX_WAIT,
            is_over: (member.has_leader() || member.state().auth().is_enabled()).into(),
        }
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Relaxed)
    }

    pub async fn wait(&self, member: &Member) {
        if !self.is_over() && !member.has_leader() {
            let _ = tokio::time::timeout_at(self.deadline, member.ready()).await;
        }
        self.is_over.store(true, Relaxed);
    }
}
