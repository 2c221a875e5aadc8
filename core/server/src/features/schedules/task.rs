//! The leader's task that starts and ends scheduled change sets when their time has come.
//!
//! A change set is a reviewed proposal to change several keys. Its *start* publishes it, or begins its gradual release,
//! with the rights of the caller who has set the time. The start may be late by its *grace*. One with a *period* is
//! merged with the keys' present values, and may have an *end* that restores the earlier ones.
//!
//! If a step cannot be taken, the task records why in the change set. A start is then either retried or taken off the
//! schedule. An end is always retried, however late it becomes, because the temporary values must not stay.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_releases::{ScheduleVerdict, ScheduledTime};
use cfgstore_server_base::workers::Workers;
use cfgstore_store::{AlarmKind, Caller, KeyRange, State};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{Schedules, caller_from_wire, end, plan_unschedule};
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, period, proposal_lock, records, steps};
use crate::tasks::{LeaderTask, Term};

/// The time between two checks of the clock. A step can be this much later than scheduled.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long a refused start or end waits for its next attempt.
const RETRY_DELAY: Duration = Duration::from_secs(3);

/// Why a start or an end has not taken place. [`wording`](super::wording) has the sentences.
pub(super) enum BlockedReason {
    /// The start is later than its grace allows.
    GraceExpired,
    /// The time of the end has come before the start was taken.
    EndPassed,
    /// The start has waited for an approval or for a release until it was too late.
    DelayedTooLong,
    /// The time comes from a backup.
    Restored,
    /// It was scheduled without a user, and authentication has been enabled since.
    ScheduledWithoutUser,
    /// Whoever scheduled it has lost the user, the password or the permission to read the keys.
    UserLostAccess,
    StartViolatesSchema,
    EndViolatesSchema,
    StoreFull,
    /// Any other check has failed.
    Refused(Status),
}

/// The result of proposing a step.
enum ProposeOutcome {
    /// The step has been taken, or with `None`, another step has come first.
    Proposed(Option<pb::ChangeSetStep>),
    Blocked(BlockedReason),
}

/// Whether the task has to come back to a step.
enum StepStatus {
    Done,
    /// The step is tried again after [`RETRY_DELAY`].
    RetryLater,
}

/// The leader's decision about a start whose time has come.
struct StartDecision {
    planned: Result<PlannedStep, BlockedReason>,
    /// Whether the start stays scheduled, and is retried, if it is blocked.
    may_retry: bool,
}

impl StartDecision {
    fn give_up(blocked: BlockedReason) -> StartDecision {
        StartDecision {
            planned: Err(blocked),
            may_retry: false,
        }
    }
}

/// A start or an end that waits for its time. The fields give the order: at the same time, an end comes before a start,
/// so that one sale can follow another directly.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScheduledStep {
    pub at_unix_ms: i64,
    pub is_start: bool,
    pub id: i64,
    /// Whether the time has lost its meaning, so that the leader acts at once. That holds for a start from a backup,
    /// and for the end of a reverted change set.
    pub is_due_at_once: bool,
}

/// Takes the steps that are due.
pub(super) struct Scheduler {
    schedules: Arc<Schedules>,
    /// The task has its own worker, so that clients cannot delay a change by keeping the usual ones busy.
    worker: Workers,
    pending: Vec<ScheduledStep>,
    /// The revision of the newest step of any change set, when `pending` was listed.
    cached_revision: i64,
    /// When each step, given by its id and `is_start`, was last delayed.
    delayed_at: HashMap<(i64, bool), Instant>,
    last_warned_id: Option<i64>,
}

impl Scheduler {
    pub fn new(schedules: Arc<Schedules>) -> Scheduler {
        Scheduler {
            schedules,
            worker: Workers::new(1),
            pending: Vec::new(),
            cached_revision: 0,
            delayed_at: HashMap::new(),
            last_warned_id: None,
        }
    }
}

impl LeaderTask for Scheduler {
    fn interval(&self) -> Duration {
        POLL_INTERVAL
    }

    async fn run_round(&mut self, _: &Term) {
        let ctx = &self.schedules.ctx;
        // A restored cluster has replaced this one.
        if ctx.successor().is_some() {
            return;
        }
        let state = ctx.member.state();
        let cluster_id = ctx.cluster_id();
        // A corrupt store could not even record that a time was missed.
        if state.has_alarm(AlarmKind::Corrupt) {
            return;
        }

        // The change sets are only decoded again if one of them has changed. Either way, `state` is released before the
        // steps are taken.
        let revision = records::last_revision(&state);
        if revision == self.cached_revision {
            drop(state);
        } else if let Ok(fresh) = self
            .worker
            .run_when_free(move || list_pending_steps(&state, cluster_id))
            .await
        {
            self.cached_revision = revision;
            self.pending = fresh;
        }

        let now = now_unix_ms() as i64;
        self.delayed_at.retain(|_, since| since.elapsed() < RETRY_DELAY);
        let due = self
            .pending
            .iter()
            .filter(|step| step.is_due_at_once || step.at_unix_ms <= now);
        for &ScheduledStep { id, is_start, .. } in due {
            if self.delayed_at.contains_key(&(id, is_start)) {
                continue;
            }
            let result = if is_start {
                run_start(&self.schedules, &self.worker, id).await
            } else {
                run_end(&self.schedules, &self.worker, id).await
            };

            match result {
                Ok(StepStatus::Done) => {}
                Ok(StepStatus::RetryLater) => {
                    self.delayed_at.insert((id, is_start), Instant::now());
                }
                Err(status) => {
                    // A failure that repeats is logged only once.
                    let is_new_failure = self.last_warned_id != Some(id);
                    self.last_warned_id = Some(id);
                    if is_new_failure {
                        let reason = status.message();
                        tracing::warn!(
                            change_set = id,
                            reason,
                            "a scheduled step did not take effect; retrying"
                        );
                    }
                    // The later steps must not overtake this one, so they wait for the next round too.
                    break;
                }
            }
        }
    }
}

/// Returns the time of a change set's start, if it has one.
fn start_time_of(set: &pb::ChangeSet) -> Option<ScheduledTime> {
    let (schedule, scheduler) = set.schedule.as_ref().zip(set.scheduler.as_ref())?;
    Some(ScheduledTime {
        at_unix_ms: schedule.at_unix_ms,
        grace_ms: schedule.grace_ms,
        cluster_id: scheduler.cluster_id,
    })
}

/// Returns the steps in the order in which they are due. An end is also due in a restored store, because the backup
/// has the values that it undoes.
pub(super) fn list_pending_steps(state: &State, cluster_id: u64) -> Vec<ScheduledStep> {
    let mut pending = Vec::new();
    let mut reverted = HashSet::new();
    // A revert is newer than the change set that it undoes, so it is seen first.
    for set in records::newest_first(state) {
        reverted.extend(end::reverted_id(&set));
        let (at_unix_ms, is_due_at_once) = match start_time_of(&set) {
            Some(time) => (time.at_unix_ms, time.cluster_id != cluster_id),
            None if set.awaits_end => (records::end_unix_ms(&set), reverted.contains(&set.id)),
            None => continue,
        };
        pending.push(ScheduledStep {
            at_unix_ms,
            is_start: !set.awaits_end,
            id: set.id,
            is_due_at_once,
        });
    }
    pending.sort();
    pending
}

/// Returns the caller under whose name the leader's own steps are recorded.
fn leader_caller() -> Caller {
    Caller {
        client: Some("scheduler".to_owned()),
        ..Caller::internal()
    }
}

/// Proposes a planned step, unless the store is full. An error means that it is unknown what has come of it.
async fn try_propose(
    ctx: &Context,
    caller: Caller,
    planned: Result<PlannedStep, BlockedReason>,
) -> Result<ProposeOutcome, Status> {
    let plan = match planned {
        Ok(plan) => plan,
        Err(blocked) => return Ok(ProposeOutcome::Blocked(blocked)),
    };
    let has_alarm = !ctx.member.state().alarms().is_empty();
    if has_alarm || plan.check_quota(ctx).await.is_err() {
        return Ok(ProposeOutcome::Blocked(BlockedReason::StoreFull));
    }

    match plan.propose_decision(ctx, caller).await {
        Ok(step) => Ok(ProposeOutcome::Proposed(step)),
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::FailedPrecondition) => {
            Ok(ProposeOutcome::Blocked(BlockedReason::Refused(status)))
        }
        Err(status) => Err(status),
    }
}

fn log_step(id: i64, step: Option<pb::ChangeSetStep>) {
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

/// Takes the start of a change set. An error leaves its time in place, because the step may have been taken, and may
/// succeed in the next attempt.
async fn run_start(schedules: &Arc<Schedules>, worker: &Workers, id: i64) -> Result<StepStatus, Status> {
    let ctx = &schedules.ctx;
    // A leader without a majority must not append a step that would take effect after the outage.
    ctx.linearizable().await?;

    // The start of a release checks which roles may read its values, so it takes turns with changes of roles. A
    // change set with a period never has a release, and needs no lock.
    let start = Box::pin(start_or_report(schedules, worker, id));
    let has_period = records::get(&ctx.member.state(), id).is_some_and(|set| set.period.is_some());
    if has_period {
        start.await
    } else {
        proposal_lock::with_lock(ctx, start).await
    }
}

/// Starts a change set with the rights of the caller who has scheduled it, or records why that is not possible.
async fn start_or_report(
    schedules: &Arc<Schedules>,
    worker: &Workers,
    id: i64,
) -> Result<StepStatus, Status> {
    let ctx = &schedules.ctx;
    let state = ctx.member.state();
    let Some(set) = records::get(&state, id) else {
        return Ok(StepStatus::Done);
    };
    let Some(time) = start_time_of(&set) else {
        return Ok(StepStatus::Done);
    };
    let scheduled_by = caller_from_wire(set.scheduler.clone().unwrap_or_default());

    let decision = match time.verdict_at(ctx.cluster_id(), now_unix_ms() as i64) {
        ScheduleVerdict::Early => return Ok(StepStatus::Done),
        ScheduleVerdict::Late if records::was_start_delayed(&set) => {
            StartDecision::give_up(BlockedReason::DelayedTooLong)
        }
        ScheduleVerdict::Late if records::end_unix_ms(&set) != 0 => {
            StartDecision::give_up(BlockedReason::EndPassed)
        }
        ScheduleVerdict::Late => StartDecision::give_up(BlockedReason::GraceExpired),
        ScheduleVerdict::Restored => StartDecision::give_up(BlockedReason::Restored),
        ScheduleVerdict::Due => {
            let schedules = schedules.clone();
            let scheduled_by = scheduled_by.clone();
            worker
                .run_when_free(move || decide_start(&schedules, &state, &scheduled_by, id))
                .await?
        }
    };
    let reason = match try_propose(ctx, scheduled_by, decision.planned).await? {
        ProposeOutcome::Proposed(step) => {
            log_step(id, step);
            return Ok(StepStatus::Done);
        }
        ProposeOutcome::Blocked(blocked) => blocked.to_string(),
    };

    // The start is blocked, so it is either held back for a retry, or is taken off the schedule.
    let (report, status) = if decision.may_retry {
        (
            end::plan_delay_note(&ctx.member.state(), set, &leader_caller(), &reason),
            StepStatus::RetryLater,
        )
    } else {
        let missed = steps::new_step(Kind::Missed, &leader_caller(), &reason);
        (
            plan_unschedule(&ctx.member.state(), set, missed),
            StepStatus::Done,
        )
    };
    log_step(id, report.propose_decision(ctx, leader_caller()).await?);
    Ok(status)
}

/// Plans a start that is due, with all its checks. This must run on a worker thread.
fn decide_start(schedules: &Schedules, state: &State, scheduled_by: &Caller, id: i64) -> StartDecision {
    let Ok(view) = ChangeSetView::find(state, scheduled_by, id) else {
        return StartDecision::give_up(match scheduled_by.user {
            Some(_) => BlockedReason::UserLostAccess,
            None => BlockedReason::ScheduledWithoutUser,
        });
    };
    if steps::check_schemas(&schedules.ctx, &view).is_err() {
        return StartDecision::give_up(BlockedReason::StartViolatesSchema);
    }

    let schedule = view.set.schedule.clone().unwrap_or_default();
    StartDecision {
        planned: schedules
            .plan_scheduled_step(&view, &schedule)
            .map_err(BlockedReason::Refused),
        may_retry: may_retry_start(&view),
    }
}

/// Returns whether a refused start keeps its time, because an approval or the end of a release can still let it pass.
pub(super) fn may_retry_start(view: &ChangeSetView<'_>) -> bool {
    if view.check_may_write().is_err() {
        return false;
    }
    // A change set with a period waits for anything but a conflict. Any other waits only for a release that has frozen
    // one of its keys, or for the review of a merged value.
    if view.set.period.is_some() {
        return !view.differences.iter().any(|difference| difference.conflict);
    }
    let is_frozen = |key| view.state.check_not_frozen(KeyRange::Single(key)).is_err();
    let lacks_review = records::merges(&view.set)
        && records::is_approved(view.state, &view.set, &view.differences)
        && !view.differences.iter().any(|difference| difference.conflict)
        && period::has_unseen_result(view);
    lacks_review || view.keys().any(is_frozen)
}

/// Takes the end of a change set, or records why it has to wait. It is only done once the record says that it has
/// ended.
async fn run_end(schedules: &Arc<Schedules>, worker: &Workers, id: i64) -> Result<StepStatus, Status> {
    let ctx = &schedules.ctx;
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        ctx.linearizable().await?;
        let state = ctx.member.state();
        let Some(set) = records::get(&state, id).filter(|set| set.awaits_end) else {
            return Ok(StepStatus::Done);
        };

        let schedules = schedules.clone();
        let planned = worker
            .run_when_free(move || plan_checked_end(&schedules, &state, id))
            .await?;
        match try_propose(ctx, leader_caller(), planned).await? {
            // The next round of the loop finds out whether the end has taken effect, and otherwise plans it again.
            ProposeOutcome::Proposed(step) => log_step(id, step),
            ProposeOutcome::Blocked(blocked) => {
                let delay =
                    end::plan_delay_note(&ctx.member.state(), set, &leader_caller(), &blocked.to_string());
                log_step(id, delay.propose_decision(ctx, leader_caller()).await?);
                break;
            }
        }
    }
    Ok(StepStatus::RetryLater)
}

/// Plans an end with the leader's own rights, and with all its checks. This must run on a worker thread.
fn plan_checked_end(schedules: &Schedules, state: &State, id: i64) -> Result<PlannedStep, BlockedReason> {
    let caller = leader_caller();
    let mut view = ChangeSetView::find(state, &caller, id).map_err(BlockedReason::Refused)?;
    let plan = end::plan_end(&mut view).map_err(BlockedReason::Refused)?;
    schedules
        .check_size(&view, &plan)
        .map_err(BlockedReason::Refused)?;
    steps::check_schemas(&schedules.ctx, &view).map_err(|_| BlockedReason::EndViolatesSchema)?;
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
        let time = ScheduledTime {
            at_unix_ms: 7,
            grace_ms: 9,
            cluster_id: 3,
        };
        assert_eq!(start_time_of(&set), Some(time));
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
        assert_eq!(caller_from_wire(set.scheduler.unwrap()), caller);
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
