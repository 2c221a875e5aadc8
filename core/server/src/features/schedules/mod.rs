//! Sets and removes the times at which the leader's [`task`] publishes a change set, starts its gradual release, or
//! ends it. A *change set* is a reviewed proposal to change several keys, and its *end* restores their earlier values.
//!
//! A plain *schedule* has one time, and a *grace*: how late the leader may still act, for example after an outage. A
//! [`period`] is a start at which the values are merged with later edits, and may also have an [`end`].
//!
//! The record of the change set holds the time, and in its field `scheduler` the caller with whose rights the leader
//! will act. Each *step*, which is any change of that record, compares the record's revision. So if a publication, a
//! cancellation and a new time race, only one takes effect, even across a change of the leader.

mod end;
mod period;
mod task;
#[cfg(test)]
mod tests;
mod wording;

use std::ops::RangeInclusive;
use std::sync::Arc;

use cfgstore_host::grpc::{Reply, Request};
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::codec::encode_command;
use cfgstore_store::{Caller, Command, Publication, State};
use pb::change_set_step::Kind;
use prost::Message;
use tonic::Status;

use self::wording::ScheduleError;
use super::change_sets::period::{merge_with_current, proposed_differences};
use super::change_sets::view::ChangeSetView;
use super::change_sets::{ChangeSets, PlannedStep, records, steps};
use super::releases::Releases;
use crate::context::{Context, PUT_COST_BYTES};
use crate::tasks::Tasks;

const DAY_MS: u64 = 24 * 3_600_000;
const MAX_DAYS_AHEAD: u64 = 366;
const GRACE_RANGE_MS: RangeInclusive<u64> = 1_000..=DAY_MS;
const DEFAULT_GRACE_MS: u64 = 15 * 60_000;
/// A change set can be scheduled at most this often, which bounds its record.
const MAX_TIMES_SCHEDULED: usize = 20;

pub(crate) struct Schedules {
    ctx: Arc<Context>,
    change_sets: Arc<ChangeSets>,
    releases: Arc<Releases>,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    change_sets: &Arc<ChangeSets>,
    releases: &Arc<Releases>,
    tasks: &mut Tasks,
) -> Arc<Schedules> {
    let schedules = Arc::new(Schedules {
        ctx: ctx.clone(),
        change_sets: change_sets.clone(),
        releases: releases.clone(),
    });
    tasks.lead(&schedules, task::Scheduler::new);
    schedules
}

/// The gRPC methods.
impl Schedules {
    /// Sets the time of a publication, or of the start of a release.
    pub async fn schedule(
        self: &Arc<Self>,
        request: Request<pb::ScheduleChangeSetRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let pb::ScheduleChangeSetRequest { id, schedule } = request.get_ref().clone();
        request.describe(|_| format!("change set {id}, step scheduled"));
        let caller = request.caller();
        let schedule = schedule.unwrap_or_default();

        let this = self.clone();
        let plan = move |state: &State, caller: &Caller| {
            this.plan_schedule(&ChangeSetView::find(state, caller, id)?, &schedule)
        };
        let stored = self.change_sets.commit_step(&caller, plan).await?;
        Ok(self.change_sets.respond_after_step(caller, stored).await)
    }

    /// Gives a change set a start at which it is merged with the keys' values, and perhaps an end.
    pub async fn set_period(
        self: &Arc<Self>,
        request: Request<pb::SetPeriodRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let args = *request.get_ref();
        let caller = request.caller();
        request.describe(|_| format!("change set {}, step scheduled", args.id));

        let ctx = self.ctx.clone();
        let plan = move |state: &State, caller: &Caller| {
            let mut view = ChangeSetView::find(state, caller, args.id)?;
            let plan =
                period::plan_set_period(&mut view, args, ctx.config.max_request_bytes, ctx.cluster_id())?;
            steps::check_schemas(&ctx, &view)?;
            Ok(plan)
        };
        let stored = self.change_sets.commit_step(&caller, plan).await?;
        Ok(self.change_sets.respond_after_step(caller, stored).await)
    }

    /// Removes the time of an open change set, or cancels the end of a running one.
    pub async fn unschedule(
        &self,
        request: Request<pb::UnscheduleChangeSetRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let pb::UnscheduleChangeSetRequest { id, comment, end } = request.get_ref().clone();
        let caller = request.caller();
        request.describe(|_| format!("change set {id}, step unscheduled"));

        let plan = move |state: &State, caller: &Caller| {
            let view = ChangeSetView::find(state, caller, id)?;
            view.check_may_stop()?;
            steps::check_comment(&comment)?;
            if end {
                return end::plan_cancellation(&view, &comment);
            }
            // This fails if the change set has been published already, so that the caller learns that it came too late.
            steps::check_open(&view.set)?;
            Ok(plan_unschedule(
                state,
                view.set,
                steps::new_step(Kind::Unscheduled, caller, &comment),
            ))
        };
        let stored = self.change_sets.commit_step(&caller, plan).await?;
        Ok(self.change_sets.respond_after_step(caller, stored).await)
    }
}

impl Schedules {
    /// Plans the step that `schedule` stands for as if its time had come, with all checks. This is costly, so it must
    /// run on a worker thread.
    fn plan_scheduled_step(
        &self,
        view: &ChangeSetView<'_>,
        schedule: &pb::Schedule,
    ) -> Result<PlannedStep, Status> {
        steps::check_open(&view.set)?;
        if schedule.release.is_some() {
            let plan_start = self.releases.prepare_start(view.set.id, &schedule.release)?;
            return plan_start(view.state, view.caller);
        }

        let plan = steps::plan_step(view, Kind::Published, "As scheduled.")?;
        self.check_size(view, &plan)?;
        steps::check_schemas(&self.ctx, view)?;
        Ok(plan)
    }

    /// Fails if the command of a plan does not fit into the log.
    fn check_size(&self, view: &ChangeSetView<'_>, plan: &PlannedStep) -> Result<(), Status> {
        let mut encoded = Vec::new();
        if let Some(command) = &plan.command {
            encode_command(view.caller, command, &mut encoded);
        }
        if encoded.len() > self.ctx.config.member_config().max_request_bytes {
            return Err(ScheduleError::TooLargeToPublish.into());
        }
        Ok(())
    }

    /// Plans the step that stores a schedule. It fails unless the scheduled step could be taken now.
    fn plan_schedule(
        &self,
        view: &ChangeSetView<'_>,
        schedule: &pb::Schedule,
    ) -> Result<PlannedStep, Status> {
        check_not_under_access_rule(view)?;
        steps::check_open(&view.set)?;
        steps::check_no_period(&view.set, "this schedule")?;

        // Plan the scheduled step as a dry run, to check it. If it starts a release, the result has the release's plan
        // with every default filled in. That plan is stored, so that it keeps its meaning if a default changes.
        let mut as_scheduled = ChangeSetView::find(view.state, view.caller, view.set.id)?;
        as_scheduled.set.schedule = Some(schedule.clone());
        as_scheduled.differences = proposed_differences(view);
        merge_with_current(&mut as_scheduled);
        let release = self.plan_scheduled_step(&as_scheduled, schedule)?.set.release;
        let schedule = validate_schedule(pb::Schedule {
            release: release.and_then(|release| release.plan),
            ..*schedule
        })?;

        let action = if schedule.release.is_some() {
            "release"
        } else {
            "publication"
        };
        let comment = format!("{}: {action}", cfgstore_notify::rfc3339(schedule.at_unix_ms));
        plan_storing_schedule(view, schedule, &comment, self.ctx.cluster_id())
    }
}

/// Returns the plan that stores a schedule, and the caller who has set it. Repeating it changes nothing.
fn plan_storing_schedule(
    view: &ChangeSetView<'_>,
    schedule: pb::Schedule,
    comment: &str,
    cluster_id: u64,
) -> Result<PlannedStep, Status> {
    let scheduler = caller_to_wire(view.caller, view.state, cluster_id);
    let mut set = view.set.clone();

    // A repeated call comes from another port, so the addresses are not compared.
    let without_address = |scheduler: &pb::Scheduler| pb::Scheduler {
        address: None,
        ..scheduler.clone()
    };
    let is_same_scheduler = set.scheduler.as_ref().map(without_address) == Some(without_address(&scheduler));
    if set.schedule.as_ref() == Some(&schedule) && is_same_scheduler {
        return Ok(PlannedStep::unchanged(set));
    }
    let times = set.steps.iter().filter(|step| step.kind() == Kind::Scheduled);
    if times.count() >= MAX_TIMES_SCHEDULED {
        return Err(ScheduleError::ScheduledTooOften {
            max: MAX_TIMES_SCHEDULED,
        }
        .into());
    }

    set.steps
        .push(steps::new_step(Kind::Scheduled, view.caller, comment));
    set.schedule = Some(schedule);
    set.scheduler = Some(scheduler);
    Ok(PlannedStep {
        cost_bytes: PUT_COST_BYTES + set.encoded_len(),
        command: Some(Command::Publish(Publication {
            txn: records::update_txn(set.clone()),
            ..Publication::default()
        })),
        ..PlannedStep::unchanged(set)
    })
}

/// Refuses a local process that has its rights from an access rule of its host. The leader could not tell later whether
/// the host still has that rule.
fn check_not_under_access_rule(view: &ChangeSetView<'_>) -> Result<(), Status> {
    if view.caller.roles.is_some() {
        return Err(ScheduleError::CallerUnderAccessRule.into());
    }
    Ok(())
}

/// Checks the time and the grace of a schedule, and returns it with the default grace if it has none.
fn validate_schedule(mut schedule: pb::Schedule) -> Result<pb::Schedule, Status> {
    if schedule.grace_ms == 0 {
        schedule.grace_ms = DEFAULT_GRACE_MS;
    }

    let now = now_unix_ms() as i64;
    if schedule.at_unix_ms <= now {
        return Err(ScheduleError::TimeInPast { now_unix_ms: now }.into());
    }
    if schedule.at_unix_ms.abs_diff(now) > MAX_DAYS_AHEAD * DAY_MS {
        return Err(ScheduleError::TimeTooFarAhead {
            max_days: MAX_DAYS_AHEAD,
        }
        .into());
    }
    if !GRACE_RANGE_MS.contains(&schedule.grace_ms) {
        return Err(ScheduleError::GraceOutOfRange.into());
    }
    Ok(schedule)
}

/// Returns the plan that removes the time of a change set, and records `step`. It also works in a full store.
fn plan_unschedule(state: &State, mut set: pb::ChangeSet, step: pb::ChangeSetStep) -> PlannedStep {
    if set.schedule.take().is_none() {
        return PlannedStep::unchanged(set);
    }
    set.scheduler = None;
    set.steps.push(step);
    PlannedStep::ignoring_quota(state, set)
}

/// Returns a caller as the record of a change set keeps it.
fn caller_to_wire(caller: &Caller, state: &State, cluster_id: u64) -> pb::Scheduler {
    let caller = caller.clone();
    pb::Scheduler {
        user: caller.user,
        local_user: caller.local_user,
        client: caller.client,
        address: caller.address,
        internal: caller.internal,
        // This revision of the users and roles makes the schedule fail if the user is created anew or gets a new
        // password. The store skips that check for the revision 0, so 0 is never stored.
        auth_revision: state.auth().revision().max(1),
        cluster_id,
    }
}

/// The inverse of [`caller_to_wire`].
fn caller_from_wire(scheduler: pb::Scheduler) -> Caller {
    Caller {
        user: scheduler.user,
        local_user: scheduler.local_user,
        client: scheduler.client,
        address: scheduler.address,
        internal: scheduler.internal,
        auth_revision: scheduler.auth_revision,
        ..Caller::default()
    }
}
