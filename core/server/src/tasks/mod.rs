//! Background tasks that run as long as a member serves.
//!
//! [`compactor`] and [`disk_alarm`], like the tasks of features, run on every member but act only on the leader.
//! They decide by this member's clock and state, which are outdated if it was paused or disconnected. They therefore
//! propose each command with a [`Mandate`](cfgstore_replica::Mandate), so that it is appended in the term of
//! the decision or dropped.
//!
//! [`compaction_hashes`] and [`leader_loss`] maintain local information for the services. [`free_memory`] returns
//! unused memory to the system.

pub(crate) mod compaction_hashes;
pub(crate) mod compactor;
pub(crate) mod disk_alarm;
pub(crate) mod free_memory;
pub(crate) mod hash_kv;
pub(crate) mod leader_loss;

use tokio::task::JoinSet;

/// The running tasks of a member.
#[derive(Default)]
pub(crate) struct Tasks {
    aborted: JoinSet<()>,
    awaited: JoinSet<()>,
}

impl Tasks {
    /// Runs `task` until the member has served its last call.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.aborted.spawn(task);
    }

    /// Runs a task that ends by itself soon after the stop. The shutdown waits for it.
    pub fn spawn_awaited(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.awaited.spawn(task);
    }

    pub async fn finish(mut self) {
        while self.awaited.join_next().await.is_some() {}
    }
}
