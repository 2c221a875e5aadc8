//! Background tasks that run as long as a member serves.
//!
//! [`compactor`], [`disk_alarm`], [`notify`] and [`reaper`] run on every member but act only on the leader. They
//! decide by this member's clock and state, which are outdated if it was paused or disconnected. They therefore
//! propose each command with a [`Mandate`](cfgstore_replica::Mandate), so that it is appended in the term of
//! the decision or dropped.
//!
//! [`compaction_hashes`] and [`leader_loss`] maintain local information for the services. [`enable_tree`]
//! prepares the store for ZooKeeper's clients. [`free_memory`] returns unused memory to the system.

pub(crate) mod compaction_hashes;
pub(crate) mod compactor;
pub(crate) mod disk_alarm;
pub(crate) mod enable_tree;
pub(crate) mod free_memory;
pub(crate) mod leader_loss;
pub(crate) mod notify;
pub(crate) mod reaper;

use std::time::Duration;

use tokio::time::{Interval, MissedTickBehavior};

/// Returns a timer that ticks immediately and then once per `period`, without a burst after a delay.
pub(crate) fn ticks(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
