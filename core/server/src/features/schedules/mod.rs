//! The times at which the leader's [`task`] publishes a change set, starts its release, or ends it.
//!
//! The time and its caller are in the record of the change set. Every step compares the revision of that record, so
//! only one of a publication, a cancellation and a new time takes effect, whoever leads.

mod end;
mod period;
mod task;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::sync::Arc;

use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::codec::encode_command;
use cfgstore_store::{Caller, Command, Publication, State};
use pb::change_set_step::Kind;
use prost::Message;
use tonic::Status;

use super::change_sets::view::View;
use super::change_sets::{ChangeSets, Plan, records, steps};
use super::releases::Releases;
use crate::context::{Context, PUT_COST_BYTES};
use crate::grpc::{Reply, Request};
use crate::tasks::Tasks;

const DAY_MS: u64 = 24 * 3_600_000;
const MAX_DAYS_AHEAD: u64 = 366;
const GRACE_MS: RangeInclusive<u64> = 1_000..=DAY_MS;
const DEFAULT_GRACE_MS: u64 = 15 * 60_000;
/// Bounds the record of a change set.
const MAX_TIMES: usize = 20;

pub(crate) struct Schedules {
    ctx: Arc<Context>,
    change_sets: Arc<ChangeSets>,
    releases: Arc<Releases>,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    (change_sets, releases): (&Arc<ChangeSets>, &Arc<Releases>),
    tasks: &mut Tasks,
) -> Arc<Schedules> {
    let schedules = Arc::new(Schedules {
        ctx: ctx.clone(),
        change_sets: change_sets.clone(),
        releases: releases.clone(),
    });
    tasks.spawn(task::run(schedules.clone()));
    schedules
}

/// The gRPC methods.
impl Schedules {
    pub async fn schedule(
        self: &Arc<Self>,
        request: Request<pb::ScheduleChangeSetRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let (pb::ScheduleChangeSetRequest { id, schedule }, own) = (request.get_ref().clone(), self.clone());
        request.describe(|_| format!("change set {id}, step scheduled"));
        let (caller, schedule) = (request.caller(), schedule.unwrap_or_default());
        let plan =
            move |state: &State, caller: &Caller| own.set_time(&View::find(state, caller, id)?, &schedule);
        let stored = self.change_sets.run(&caller, plan).await?;
        Ok(self.change_sets.confirm(caller, stored).await)
    }

    pub async fn set_period(
        self: &Arc<Self>,
        request: Request<pb::SetPeriodRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let (asked, caller, own) = (*request.get_ref(), request.caller(), self.clone());
        request.describe(|_| format!("change set {}, step scheduled", asked.id));
        let plan = move |state: &State, caller: &Caller| {
            let (ctx, mut view) = (&own.ctx, View::find(state, caller, asked.id)?);
            let plan = period::plan(&mut view, asked, ctx.config.max_request_bytes, ctx.cluster_id())?;
            steps::check_schemas(ctx, &view).map(|()| plan)
        };
        let stored = self.change_sets.run(&caller, plan).await?;
        Ok(self.change_sets.confirm(caller, stored).await)
    }

    pub async fn unschedule(
        &self,
        request: Request<pb::UnscheduleChangeSetRequest>,
    ) -> Reply<pb::ChangeSetResponse> {
        let (pb::UnscheduleChangeSetRequest { id, comment, end }, caller) =
            (request.get_ref().clone(), request.caller());
        request.describe(|_| format!("change set {id}, step unscheduled"));
        let plan = move |state: &State, caller: &Caller| {
            let view = View::find(state, caller, id)?;
            view.check_stopper()?;
            steps::check_comment(&comment)?;
            if end {
                return end::cancel(&view, &comment);
            }
            // Whoever comes too late must learn that the change has gone ahead.
            steps::check_open(&view.set)?;
            Ok(remove_time(
                state,
                view.set,
                steps::step(Kind::Unscheduled, caller, &comment),
            ))
        };
        let stored = self.change_sets.run(&caller, plan).await?;
        Ok(self.change_sets.confirm(caller, stored).await)
    }
}

impl Schedules {
    /// Plans the step that `schedule` stands for, with all its checks. The caller must be on a worker.
    fn go_ahead(&self, view: &View<'_>, schedule: &pb::Schedule) -> Result<Plan, Status> {
        steps::check_open(&view.set)?;
        if schedule.release.is_some() {
            return self.releases.starter(view.set.id, &schedule.release)?(view.state, view.caller);
        }
        let plan = steps::plan(view, Kind::Published, "As scheduled.")?;
        self.check_size(view, &plan)?;
        steps::check_schemas(&self.ctx, view).map(|()| plan)
    }

    fn check_size(&self, view: &View<'_>, plan: &Plan) -> Result<(), Status> {
        let mut encoded = Vec::new();
        if let Some(command) = &plan.command {
            encode_command(view.caller, command, &mut encoded);
        }
        if encoded.len() > self.ctx.config.member_config().max_request_bytes {
            return Err(Status::resource_exhausted(
                "cfgstore: this change set is too large to be published; propose it in parts",
            ));
        }
        Ok(())
    }

    fn set_time(&self, view: &View<'_>, schedule: &pb::Schedule) -> Result<Plan, Status> {
        check_caller(view)?;
        steps::check_open(&view.set)?;
        steps::check_no_period(&view.set, "this schedule")?;
        // The planned release has every default, so the stored plan keeps its meaning.
        let release = self.go_ahead(view, schedule)?.set.release;
        let schedule = checked(pb::Schedule {
            release: release.and_then(|release| release.plan),
            ..*schedule
        })?;
        let action = if schedule.release.is_some() {
            "release"
        } else {
            "publication"
        };
        let comment = format!("{}: {action}", cfgstore_notify::rfc3339(schedule.at_unix_ms));
        store(view, schedule, &comment, self.ctx.cluster_id())
    }
}

fn store(view: &View<'_>, schedule: pb::Schedule, comment: &str, cluster_id: u64) -> Result<Plan, Status> {
    let scheduler = to_wire(view.caller, view.state, cluster_id);
    // A repeated call comes from another port.
    let identity = |scheduler: &pb::Scheduler| pb::Scheduler {
        address: None,
        ..scheduler.clone()
    };
    let mut set = view.set.clone();
    if set.schedule.as_ref() == Some(&schedule)
        && set.scheduler.as_ref().map(identity) == Some(identity(&scheduler))
    {
        return Ok(Plan::unchanged(set));
    }
    let times = set.steps.iter().filter(|step| step.kind() == Kind::Scheduled);
    if times.count() >= MAX_TIMES {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: a change set can be scheduled at most {MAX_TIMES} times; publish it, or propose a new one"
        )));
    }
    set.steps.push(steps::step(Kind::Scheduled, view.caller, comment));
    let compares_responses = schedule
        .release
        .as_ref()
        .is_some_and(|plan| plan.compare_responses);
    (set.schedule, set.scheduler) = (Some(schedule), Some(scheduler));
    Ok(Plan {
        cost_bytes: PUT_COST_BYTES + set.encoded_len(),
        command: Some(Command::Publish(Publication {
            txn: records::rewrite(set.clone()),
            sets_time: true,
            compares_responses,
            sets_period: set.period.is_some(),
            ..Publication::default()
        })),
        ..Plan::unchanged(set)
    })
}

/// The leader could not tell later whether the host still has a local access rule.
fn check_caller(view: &View<'_>) -> Result<(), Status> {
    match view.caller.roles {
        None => Ok(()),
        Some(_) => Err(Status::permission_denied(
            "cfgstore: scheduling needs a user with all its roles, not a local access rule; log in as a user",
        )),
    }
}

fn checked(mut schedule: pb::Schedule) -> Result<pb::Schedule, Status> {
    if schedule.grace_ms == 0 {
        schedule.grace_ms = DEFAULT_GRACE_MS;
    }
    let now = now_unix_ms() as i64;
    let problem = match () {
        () if schedule.at_unix_ms <= now => format!(
            "that time has passed, because it is now {}; check its date and its time zone",
            cfgstore_notify::rfc3339(now)
        ),
        () if schedule.at_unix_ms.abs_diff(now) > MAX_DAYS_AHEAD * DAY_MS => {
            format!("the time is at most {MAX_DAYS_AHEAD} days away; check its year")
        }
        () if !GRACE_MS.contains(&schedule.grace_ms) => "the grace must be between 1 s and 24 h".to_owned(),
        () => return Ok(schedule),
    };
    Err(Status::invalid_argument(format!("cfgstore: {problem}")))
}

/// This also works in a full store.
fn remove_time(state: &State, mut set: pb::ChangeSet, step: pb::ChangeSetStep) -> Plan {
    if set.schedule.take().is_none() {
        return Plan::unchanged(set);
    }
    set.scheduler = None;
    set.steps.push(step);
    Plan::even_if_full(state, set)
}

fn to_wire(caller: &Caller, state: &State, cluster_id: u64) -> pb::Scheduler {
    let caller = caller.clone();
    pb::Scheduler {
        user: caller.user,
        local_user: caller.local_user,
        client: caller.client,
        address: caller.address,
        internal: caller.internal,
        // The store exempts the revision 0, which a caller with a certificate has.
        auth_revision: state.auth().revision().max(1),
        cluster_id,
    }
}

fn from_wire(scheduler: pb::Scheduler) -> Caller {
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
