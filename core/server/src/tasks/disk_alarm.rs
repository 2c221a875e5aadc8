//! Raises the `DiskFull` alarm while the voters that have free disk space are not a majority.
//!
//! The alarm makes all members reject writes that add data, and it is cleared automatically when space is
//! available again. A full disk on a member that the majority does not need does not stop the cluster.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Caller, Command};

use super::{LeaderTask, Term};
use crate::context::Context;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks the disks periodically. A failed update is retried at the next check.
pub(crate) struct DiskAlarm {
    ctx: Arc<Context>,
    has_waited: bool,
    /// The voters whose disks were full at the last check.
    last_full: Option<Vec<u64>>,
}

impl DiskAlarm {
    pub fn new(ctx: Arc<Context>) -> DiskAlarm {
        DiskAlarm {
            ctx,
            has_waited: false,
            last_full: None,
        }
    }

    /// Updates the alarms if two consecutive checks agree. One check is not enough: members may be freeing space, and a
    /// new leader has not received every member's state yet.
    async fn check(&mut self) {
        let full = self.ctx.member.full_voters();
        if self.last_full.as_ref() == Some(&full) {
            set_alarms(&self.ctx, &full).await;
        }
        self.last_full = Some(full);
    }
}

impl LeaderTask for DiskAlarm {
    fn interval(&self) -> Duration {
        CHECK_INTERVAL
    }

    async fn run_round(&mut self, _: &Term) {
        // The first check is delayed, so that members can report the state of their disks.
        if self.has_waited {
            self.check().await;
        }
        self.has_waited = true;
    }
}

/// Raises the alarm for the members in `full` and clears it for all others, including removed members.
async fn set_alarms(ctx: &Context, full: &[u64]) {
    let state = ctx.member.state();
    let alarms = state.alarms().iter();
    let raised: Vec<u64> = alarms
        .filter(|alarm| alarm.kind == AlarmKind::DiskFull)
        .map(|alarm| alarm.member_id)
        .collect();
    drop(state);
    let to_raise = full.iter().filter(|id| !raised.contains(id));
    let to_lower = raised.iter().filter(|id| !full.contains(id));
    for (&member_id, raised) in to_raise
        .map(|id| (id, true))
        .chain(to_lower.map(|id| (id, false)))
    {
        let alarm = Alarm {
            kind: AlarmKind::DiskFull,
            member_id,
        };
        let change = Command::Alarm(AlarmChange { alarm, raised });
        match ctx.propose_unchecked(&Caller::internal(), change).await {
            Ok(_) => tracing::warn!(member_id, raised, "the disk-full alarm has changed"),
            Err(error) => {
                tracing::warn!(member_id, raised, %error, "the disk-full alarm could not be changed")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::open;
    use crate::tasks::Tasks;

    /// Waits until exactly these kinds of alarm are raised.
    async fn wait_for_alarms(ctx: &Context, expected: &[AlarmKind]) {
        let kinds = || -> Vec<AlarmKind> {
            ctx.member
                .state()
                .alarms()
                .iter()
                .map(|alarm| alarm.kind)
                .collect()
        };
        let reached = async {
            while kinds() != expected {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let waited = tokio::time::timeout(Duration::from_secs(60), reached).await;
        assert!(waited.is_ok(), "{:?} instead of {expected:?}", kinds());
    }

    #[tokio::test]
    async fn the_disk_alarm_is_cleared_automatically_after_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let kinds = [AlarmKind::DiskFull, AlarmKind::NoSpace];
        let own = kinds.map(|kind| (kind, ctx.member_id));
        // Member 7 stands for a removed member.
        for (kind, member_id) in own.into_iter().chain([(AlarmKind::DiskFull, 7)]) {
            let alarm = Alarm { kind, member_id };
            let raise = Command::Alarm(AlarmChange { alarm, raised: true });
            ctx.propose(Caller::default(), raise).await.unwrap();
        }
        ctx.member.shutdown().await.unwrap();

        // The disk has free space when the member restarts.
        let ctx = open(&dir).await;
        assert_eq!(ctx.member.state().alarms().len(), 3);
        let mut tasks = Tasks::new(ctx.member.clone());
        tasks.lead(&ctx, DiskAlarm::new);
        // Only an operator clears the quota alarm.
        wait_for_alarms(&ctx, &[AlarmKind::NoSpace]).await;
        drop(tasks);
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn the_first_check_of_a_term_changes_no_alarm() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        set_alarms(&ctx, &[7]).await;
        let mut of_last_term = DiskAlarm::new(ctx.clone());
        of_last_term.check().await;
        assert!(of_last_term.last_full.is_some());
        ctx.member.shutdown().await.unwrap();

        let ctx = open(&dir).await;
        let mut task = DiskAlarm::new(ctx.clone());
        task.check().await;
        assert_eq!(ctx.member.state().alarms().len(), 1);
        task.check().await;
        assert!(ctx.member.state().alarms().is_empty());
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn exactly_the_listed_members_have_the_alarm() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        for full in [&[7, 8][..], &[8, 9], &[]] {
            set_alarms(&ctx, full).await;
            let state = ctx.member.state();
            let raised: Vec<u64> = state.alarms().iter().map(|alarm| alarm.member_id).collect();
            assert_eq!(raised, full);
        }
        ctx.member.shutdown().await.unwrap();
    }
}
