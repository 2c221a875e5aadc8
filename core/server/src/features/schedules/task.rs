//! The leader's task, which takes the step that is due, or records why it cannot.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_releases::{Moment, SetTime};
use cfgstore_replica::Mandate;
use cfgstore_store::{AlarmKind, Caller, FeatureLevel, KeyRange, State};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{Schedules, end, from_wire, remove_time};
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::change_sets::view::View;
use crate::features::change_sets::{Plan, records, steps, turn};
use crate::workers::Workers;

/// It adds to the scheduled time.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a start or an end was refused.
const RETRY: Duration = Duration::from_secs(3);
const LATE: &str = "The cluster could not publish it within the grace period, for example during an outage. Schedule it again.";
const OVER: &str = "The cluster was unavailable from its start to its end, so it never started.";
const HELD: &str = "It was held back until its time ran out, so it never started. Schedule it again.";
const RESTORED: &str =
    "The store was restored from a backup. Check that the change is still wanted, and schedule it again.";
const NO_USER: &str =
    "It was scheduled without a user, and authentication is enabled now. Schedule it again.";
const NO_CALLER: &str =
    "Whoever scheduled it has lost the user, the password or the permission to read the keys.";
/// The details would take parts of the values to every notification rule.
const INVALID: &str = "A schema refuses a value. The change set shows which one.";
const INVALID_END: &str = "A schema refuses a value. An attempt to revert the change set shows which one.";
const FULL: &str = "The store is full.";
const REFUSED: &str = "It cannot go ahead";

/// A step that waits. At the same time, an end comes before a start, so that one sale can follow another directly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Due {
    pub at_unix_ms: i64,
    pub is_start: bool,
    pub id: i64,
    /// Whether the leader acts without waiting for the time.
    pub is_void: bool,
}

pub(super) async fn run(schedules: Arc<Schedules>) {
    // Clients must not be able to delay a change by keeping the usual workers busy.
    let (ctx, worker) = (&schedules.ctx, Workers::new(1));
    let (mut listed_revision, mut waiting) = (0, Vec::new());
    let (mut warned_about, mut delayed) = (None, HashMap::<(i64, bool), Instant>::new());
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(mandate) = ctx.member.mandate().filter(|_| ctx.successor().is_none()) else {
            continue;
        };
        let (state, cluster_id) = (ctx.member.state(), ctx.cluster_id());
        // A corrupt store could not even record that a time was missed.
        if state.feature_level() < FeatureLevel::Schedules || state.has_alarm(AlarmKind::Corrupt) {
            continue;
        }
        let revision = records::last_revision(&state);
        if revision == listed_revision {
            drop(state);
        } else if let Ok(listed) = worker.run_when_free(move || list(&state, cluster_id)).await {
            (listed_revision, waiting) = (revision, listed);
        }
        let now = now_unix_ms() as i64;
        delayed.retain(|_, since| since.elapsed() < RETRY);
        for &Due { id, is_start, .. } in waiting.iter().filter(|due| due.is_void || due.at_unix_ms <= now) {
            let is_settled = match is_start {
                _ if delayed.contains_key(&(id, is_start)) => continue,
                true => start(&schedules, &worker, mandate, id).await,
                false => finish(&schedules, &worker, mandate, id).await,
            };
            let result = is_settled.map(|it| delayed.extend((!it).then(|| ((id, is_start), Instant::now()))));
            let Err(status) = result else {
                continue;
            };
            if warned_about.replace(id) != Some(id) {
                let reason = status.message();
                tracing::warn!(
                    change_set = id,
                    reason,
                    "a scheduled step did not take effect; retrying"
                );
            }
            // The later ones keep their order.
            break;
        }
    }
}

fn time_of(set: &pb::ChangeSet) -> Option<SetTime> {
    let (schedule, scheduler) = set.schedule.as_ref().zip(set.scheduler.as_ref())?;
    Some(SetTime {
        at_unix_ms: schedule.at_unix_ms,
        grace_ms: schedule.grace_ms,
        cluster_id: scheduler.cluster_id,
    })
}

/// Returns the steps in the order in which they are due. An end is also due in a restored store, because the backup
/// has the values that it undoes.
pub(super) fn list(state: &State, cluster_id: u64) -> Vec<Due> {
    let (mut waiting, mut reverted) = (Vec::new(), HashSet::new());
    // A revert is newer than the change set that it undoes.
    for set in records::newest_first(state) {
        reverted.extend(end::reverted_by(&set));
        let (at_unix_ms, is_void) = match time_of(&set) {
            Some(time) => (time.at_unix_ms, time.cluster_id != cluster_id),
            None if set.awaits_end => (records::end_unix_ms(&set), reverted.contains(&set.id)),
            None => continue,
        };
        waiting.push(Due {
            at_unix_ms,
            is_start: !set.awaits_end,
            id: set.id,
            is_void,
        });
    }
    waiting.sort();
    waiting
}

fn leader() -> Caller {
    Caller {
        client: Some("scheduler".to_owned()),
        ..Caller::internal()
    }
}

/// Proposes a step. The inner error is the reason against it.
async fn attempt(
    ctx: &Context,
    mandate: Mandate,
    caller: Caller,
    planned: Result<Plan, String>,
) -> Result<Result<Option<pb::ChangeSetStep>, String>, Status> {
    Ok(match planned {
        Err(reason) => Err(reason),
        Ok(plan) if !ctx.member.state().alarms().is_empty() || plan.check_quota(ctx).await.is_err() => {
            Err(FULL.to_owned())
        }
        Ok(plan) => match plan.enact(ctx, mandate, caller).await {
            Err(status) if matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition) => {
                Err(steps::because(REFUSED, &status))
            }
            result => Ok(result?),
        },
    })
}

fn log(id: i64, step: Option<pb::ChangeSetStep>) {
    if let Some(step) = step {
        let kind = step.kind().as_str_name().to_lowercase();
        tracing::info!(
            change_set = id,
            step = kind,
            comment = step.comment,
            "a scheduled time has come"
        );
    }
}

/// Returns false if the start is held back. An error leaves the time in place too, because the step may have been taken,
/// and may succeed in the next attempt.
async fn start(
    schedules: &Arc<Schedules>,
    worker: &Workers,
    mandate: Mandate,
    id: i64,
) -> Result<bool, Status> {
    let ctx = &schedules.ctx;
    // A leader without a majority must not append a step that would take effect after the outage.
    ctx.linearizable().await?;
    let step = Box::pin(async {
        let (own, state) = (schedules.clone(), ctx.member.state());
        let Some(set) = records::get(&state, id) else {
            return Ok(true);
        };
        let caller = from_wire(set.scheduler.clone().unwrap_or_default());
        let planner = caller.clone();
        let give_up = |reason: &str| (Err(reason.to_owned()), false);
        let (planned, waits) =
            match time_of(&set).map(|time| time.moment(ctx.cluster_id(), now_unix_ms() as i64)) {
                None | Some(Moment::Early) => return Ok(true),
                Some(Moment::Late) if records::was_held(&set) => give_up(HELD),
                Some(Moment::Late) if records::end_unix_ms(&set) != 0 => give_up(OVER),
                Some(Moment::Late) => give_up(LATE),
                Some(Moment::Restored) => give_up(RESTORED),
                Some(Moment::Due) => {
                    let plan = move || match View::find(&state, &planner, id) {
                        Ok(view) if steps::check_schemas(&own.ctx, &view).is_err() => give_up(INVALID),
                        Ok(view) => (plan_start(&own, &view), may_wait(&view)),
                        Err(_) => give_up(planner.user.as_ref().map_or(NO_USER, |_| NO_CALLER)),
                    };
                    worker.run_when_free(plan).await?
                }
            };
        let reason = match attempt(ctx, mandate, caller, planned).await? {
            Ok(step) => {
                log(id, step);
                return Ok(true);
            }
            Err(reason) => reason,
        };
        let missed = match waits {
            true => end::delay(&ctx.member.state(), set, &leader(), &reason),
            false => remove_time(
                &ctx.member.state(),
                set,
                steps::step(Kind::Missed, &leader(), &reason),
            ),
        };
        log(id, missed.enact(ctx, mandate, leader()).await?);
        Ok(!waits)
    });
    // The start of a release must not overlap with a change of a role. A change set with a period never has one.
    match records::get(&ctx.member.state(), id).and_then(|set| set.period) {
        Some(_) => step.await,
        None => turn::take(ctx, step).await,
    }
}

/// Returns whether a refused start keeps its time, because an approval or the end of a release can still let it pass.
pub(super) fn may_wait(view: &View<'_>) -> bool {
    let is_frozen = |key| view.state.check_not_frozen(KeyRange::Single(key)).is_err();
    view.check_writer().is_ok()
        && match view.set.period {
            Some(_) => !view.differences.iter().any(|it| it.conflict),
            None => view.keys().any(is_frozen),
        }
}

/// Returns whether the change set has ended. Otherwise its end stays pending, however late it becomes.
async fn finish(
    schedules: &Arc<Schedules>,
    worker: &Workers,
    mandate: Mandate,
    id: i64,
) -> Result<bool, Status> {
    let ctx = &schedules.ctx;
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        ctx.linearizable().await?;
        let (own, state) = (schedules.clone(), ctx.member.state());
        let Some(set) = records::get(&state, id).filter(|set| set.awaits_end) else {
            return Ok(true);
        };
        let planned = worker.run_when_free(move || plan_end(&own, &state, id)).await?;
        match attempt(ctx, mandate, leader(), planned).await? {
            Ok(step) => log(id, step),
            Err(reason) => {
                let delay = end::delay(&ctx.member.state(), set, &leader(), &reason);
                log(id, delay.enact(ctx, mandate, leader()).await?);
                break;
            }
        }
    }
    Ok(false)
}

/// Returns the step, or the reason against it.
fn plan_start(schedules: &Schedules, view: &View<'_>) -> Result<Plan, String> {
    let planned = schedules.go_ahead(view, &view.set.schedule.clone().unwrap_or_default());
    planned.map_err(|status| steps::because(REFUSED, &status))
}

fn plan_end(schedules: &Schedules, state: &State, id: i64) -> Result<Plan, String> {
    let (caller, refused) = (leader(), |status: Status| steps::because(REFUSED, &status));
    let mut view = View::find(state, &caller, id).map_err(refused)?;
    let plan = end::plan(&mut view).map_err(refused)?;
    schedules.check_size(&view, &plan).map_err(refused)?;
    steps::check_schemas(&schedules.ctx, &view).map_err(|_| INVALID_END)?;
    Ok(plan)
}

#[cfg(test)]
mod tests {
    use prost::Message;

    use super::*;

    /// The fixtures of `tests/compat` cannot hold a time that is still to come.
    #[test]
    fn a_stored_time_keeps_its_meaning() {
        let schedule = b"\x92\x01\x06\x08\x07\x10\x09\x1a\x00";
        let scheduler = b"\x9a\x01\x12\x0a\x01u\x12\x01l\x1a\x01c\x22\x01a\x30\x01\x38\x05\x40\x03";
        let set = pb::ChangeSet::decode(&[&schedule[..], scheduler].concat()[..]).unwrap();
        let time = SetTime {
            at_unix_ms: 7,
            grace_ms: 9,
            cluster_id: 3,
        };
        assert_eq!(time_of(&set), Some(time));
        assert!(set.schedule.unwrap().release.is_some());
        let caller = Caller {
            user: Some("u".into()),
            local_user: Some("l".into()),
            client: Some("c".into()),
            address: Some("a".into()),
            internal: true,
            auth_revision: 5,
            ..Caller::default()
        };
        assert_eq!(from_wire(set.scheduler.unwrap()), caller);
    }

    #[test]
    fn a_stored_end_keeps_its_meaning() {
        let stored = b"\xa2\x01\x04\x08\x07\x10\x09\xa8\x01\x01\xb8\x01\x05";
        let set = pb::ChangeSet::decode(&stored[..]).unwrap();
        assert!(set.awaits_end);
        assert_eq!(set.period.unwrap().start_unix_ms, 7);
        assert_eq!(
            (records::end_unix_ms(&set), records::published_revision(&set)),
            (9, 5)
        );
    }
}
