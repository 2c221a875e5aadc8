//! Has all members refuse what makes the data larger while a majority has no room for it, and take it again once there is room.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_replica::Mandate;
use cfgstore_store::{Alarm, AlarmChange, AlarmKind, Command};

use crate::context::Context;
use crate::tasks::ticks;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Looks as long as the server lives, for the first time when the member has had time to find out whose disks are full. The leader
/// decides. What fails is tried again at the next look.
pub(crate) async fn watch(ctx: Arc<Context>) {
    let mut ticks = ticks(CHECK_INTERVAL);
    ticks.reset();
    let mut before = None;
    loop {
        ticks.tick().await;
        before = check(&ctx, before).await;
    }
}

/// What one look shows: the voters whose disks are full, and by which mandate this member leads. `None` where it does not lead.
type Observation = Option<(Mandate, Vec<u64>)>;

/// Looks once, and has the alarms follow if the look before, of the same mandate, showed the same: members may be making room for
/// themselves just now, and a new leader has not heard from all of them.
async fn check(ctx: &Context, before: Observation) -> Observation {
    let (mandate, full) = (ctx.member.mandate()?, ctx.member.full_voters());
    let seen = Some((mandate, full.clone()));
    if seen == before {
        set_alarms(ctx, mandate, &full).await;
    }
    seen
}

/// Raises the alarm of these members, and lowers that of all others, be they members still or not.
async fn set_alarms(ctx: &Context, mandate: Mandate, full: &[u64]) {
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
        match ctx.member.propose_as_leader(mandate, change).await {
            Ok(_) => tracing::warn!(member_id, raised, "the alarm of a full disk has changed"),
            Err(error) => {
                tracing::warn!(member_id, raised, %error, "the alarm of a full disk could not be changed")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Caller;

    use super::*;
    use crate::context::open;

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
    async fn the_alarm_of_a_full_disk_ends_by_itself_after_a_restart_too() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let kinds = [AlarmKind::DiskFull, AlarmKind::NoSpace];
        let own = kinds.map(|kind| (kind, ctx.member_id));
        // That of a member that was removed is among them.
        for (kind, member_id) in own.into_iter().chain([(AlarmKind::DiskFull, 7)]) {
            let alarm = Alarm { kind, member_id };
            let raise = Command::Alarm(AlarmChange { alarm, raised: true });
            ctx.propose(Caller::default(), raise).await.unwrap();
        }
        ctx.member.shutdown().await.unwrap();

        // There is room when the member starts again.
        let ctx = open(&dir).await;
        assert_eq!(ctx.member.state().alarms().len(), 3);
        let watching = tokio::spawn(watch(ctx.clone()));
        // The quota's alarm is for a person to lower.
        wait_for_alarms(&ctx, &[AlarmKind::NoSpace]).await;
        watching.abort();
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn the_first_look_of_a_term_never_decides() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        set_alarms(&ctx, ctx.member.mandate().unwrap(), &[7]).await;
        let of_last_term = check(&ctx, None).await;
        assert!(of_last_term.is_some());
        ctx.member.shutdown().await.unwrap();

        let ctx = open(&dir).await;
        let first = check(&ctx, of_last_term).await;
        assert_eq!(ctx.member.state().alarms().len(), 1);
        check(&ctx, first).await;
        assert!(ctx.member.state().alarms().is_empty());
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn exactly_those_that_are_named_have_the_alarm() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        for full in [&[7, 8][..], &[8, 9], &[]] {
            set_alarms(&ctx, ctx.member.mandate().unwrap(), full).await;
            let state = ctx.member.state();
            let raised: Vec<u64> = state.alarms().iter().map(|alarm| alarm.member_id).collect();
            assert_eq!(raised, full);
        }
        ctx.member.shutdown().await.unwrap();
    }
}
