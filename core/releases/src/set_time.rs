//! Decides when a proposed change that is scheduled for a set time goes ahead.
//!
//! The cluster may be down at that time, or be restored from a backup later. The leader then has to choose between
//! making the change late and giving it up. The simulation uses the same rule.

/// The time of a publication, or of the start of a release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScheduledTime {
    /// Milliseconds since 1970, by the leader's clock.
    pub at_unix_ms: i64,
    /// How much later it may still happen.
    pub grace_ms: u64,
    /// The store in which the time was set. A store that is restored from a backup gets another id.
    pub cluster_id: u64,
}

/// The leader's decision about a [`ScheduledTime`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScheduleVerdict {
    /// It waits.
    Early,
    /// It goes ahead.
    Due,
    /// It gives up, because nobody expects the change any more.
    Late,
    /// It gives up, because the change may have been published, or called off, after the backup.
    Restored,
}

impl ScheduledTime {
    /// Returns the present decision of the leader of the store `cluster_id`.
    pub fn verdict_at(&self, cluster_id: u64, now_unix_ms: i64) -> ScheduleVerdict {
        if cluster_id != self.cluster_id {
            ScheduleVerdict::Restored
        } else if now_unix_ms < self.at_unix_ms {
            ScheduleVerdict::Early
        } else if now_unix_ms.abs_diff(self.at_unix_ms) <= self.grace_ms {
            ScheduleVerdict::Due
        } else {
            ScheduleVerdict::Late
        }
    }
}
