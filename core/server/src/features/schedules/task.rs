//! The leader's task, which takes the step that is due, or records why it cannot.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_releases::{Moment, SetTime};
use cfgstore_replica::Mandate;
use cfgstore_store::{AlarmKind, Caller, FeatureLevel, State};
use tonic::{Code, Status};

use super::{Schedules, from_wire, remove_time};
use crate::features::change_sets::view::View;
use crate::features::change_sets::{Plan, records, steps, turn};
use crate::workers::Workers;

/// It adds to the set time.
const INTERVAL: Duration = Duration::from_millis(500);
const LATE: &str =
    "The cluster could not take the step within the grace, as during an outage. Set a new time.";
const RESTORED: &str =
    "The store was restored from a backup. Check that the change is still wanted, and set a new time.";
const NO_USER: &str = "The time was set without a user, and authentication is enabled now. Set a new time.";
const NO_CALLER: &str =
    "Whoever set the time has lost the user, the password or the permission to read the keys.";
/// The details would take parts of the values to every notification rule.
const INVALID: &str = "A schema refuses a value. The change set shows which one.";
const FULL: &str = "The store is full. Make room, and set a new time.";

pub(super) async fn run(schedules: Arc<Schedules>) {
    // Clients must not be able to delay a change by keeping the usual workers busy.
    let (ctx, worker) = (&schedules.ctx, Workers::new(1));
    let (mut listed_revision, mut waiting) = (0, Vec::new());
    let mut warned_about = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(mandate) = ctx.member.mandate() else {
            continue;
        };
        let state = ctx.member.state();
        // A corrupt store could not even record that a time was missed.
        if state.feature_level() < FeatureLevel::Schedules || state.has_alarm(AlarmKind::Corrupt) {
            continue;
        }
        let revision = records::last_revision(&state);
        if revision == listed_revision {
            drop(state);
        } else if let Ok(listed) = worker.run_when_free(move || list(&state)).await {
            (listed_revision, waiting) = (revision, listed);
        }
        let now = now_unix_ms() as i64;
        let has_come = |(_, time): &&(i64, SetTime)| time.moment(ctx.cluster_id(), now) != Moment::Early;
        for &(id, _) in waiting.iter().filter(has_come) {
            let Err(status) = act(&schedules, &worker, mandate, id).await else {
                continue;
            };
            if warned_about.replace(id) != Some(id) {
                let reason = status.message();
                tracing::warn!(
                    change_set = id,
                    reason,
                    "a step at a set time did not take effect; retrying"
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

/// Returns the ids with their times, in the order in which they are due.
fn list(state: &State) -> Vec<(i64, SetTime)> {
    let waiting = records::newest_first(state).filter_map(|set| Some((set.id, time_of(&set)?)));
    let mut waiting = Vec::from_iter(waiting);
    waiting.sort_by_key(|(id, time)| (time.at_unix_ms, *id));
    waiting
}

/// An error leaves the time in place, because the step may have been taken, and may succeed in the next attempt.
async fn act(schedules: &Arc<Schedules>, worker: &Workers, mandate: Mandate, id: i64) -> Result<(), Status> {
    let ctx = &schedules.ctx;
    // A leader without a majority must not append a step that would take effect after the outage.
    ctx.linearizable().await?;
    let step = async {
        let (own, state) = (schedules.clone(), ctx.member.state());
        let Some(set) = records::get(&state, id) else {
            return Ok(None);
        };
        let caller = from_wire(set.scheduler.clone().unwrap_or_default());
        let planner = caller.clone();
        let planned = match time_of(&set).map(|time| time.moment(ctx.cluster_id(), now_unix_ms() as i64)) {
            None | Some(Moment::Early) => return Ok(None),
            Some(Moment::Late) => Err(LATE.to_owned()),
            Some(Moment::Restored) => Err(RESTORED.to_owned()),
            Some(Moment::Due) => {
                worker
                    .run_when_free(move || plan(&own, &state, &planner, id))
                    .await?
            }
        };
        let reason = match planned {
            Err(reason) => reason,
            Ok(plan) if plan.check_quota(ctx).await.is_err() || !ctx.member.state().alarms().is_empty() => {
                FULL.to_owned()
            }
            Ok(plan) => match plan.enact(ctx, mandate, caller).await {
                Err(status) if matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition) => {
                    steps::because("It cannot go ahead", &status)
                }
                result => return result,
            },
        };
        let leader = Caller {
            client: Some("scheduler".to_owned()),
            ..Caller::internal()
        };
        let missed = remove_time(
            &ctx.member.state(),
            set,
            steps::step(Kind::Missed, &leader, &reason),
        );
        missed.enact(ctx, mandate, leader).await
    };
    // The start of a release must not overlap with a change of a role.
    if let Some(step) = turn::take(ctx, Box::pin(step)).await? {
        let kind = step.kind().as_str_name().to_lowercase();
        tracing::info!(
            change_set = id,
            step = kind,
            comment = step.comment,
            "a set time has come"
        );
    }
    Ok(())
}

/// Returns the step, or the reason against it.
fn plan(schedules: &Schedules, state: &State, caller: &Caller, id: i64) -> Result<Plan, String> {
    let view =
        View::find(state, caller, id).map_err(|_| caller.user.as_ref().map_or(NO_USER, |_| NO_CALLER))?;
    steps::check_schemas(&schedules.ctx, &view).map_err(|_| INVALID)?;
    let planned = schedules.go_ahead(&view, &view.set.schedule.clone().unwrap_or_default());
    planned.map_err(|status| steps::because("It cannot go ahead", &status))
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
}
