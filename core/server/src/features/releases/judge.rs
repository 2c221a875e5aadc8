//! The leader's task that watches each running gradual release, and advances or withdraws it.
//!
//! A release proceeds in *steps*. Each gives the new values (the *candidates*) to a share of the requests, the *canary*
//! group, which is compared with the *stable* one. This task, the *judge*, polls the hosts' counts several times a
//! second, and applies the rules of `cfgstore_releases::judge` to them. Its state between two polls stays in memory,
//! and only its decisions enter the Raft log.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_releases::Group;
use cfgstore_releases::judge::{Counts, FAILURE_RATE_WINDOW, Observations, Tally, Verdict};
use cfgstore_server_base::workers::Workers;
use cfgstore_store::{Caller, State};
use tonic::{Code, Status};

use super::Releases;
use super::fleet::Fleet;
use super::plan::ReleasePlan;
use super::steps::{ReleasePlanner, running_release_ids};
use crate::features::change_sets::steps::{check_schemas, comment_with_cause};
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, confidential};
use crate::tasks::{LeaderTask, Term};

/// The time between two polls while a release runs. It adds to the time until a withdrawal.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(100);
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(500);
const RESTORED_REASON: &str = "The store was restored from a backup.";

/// The judge's state for a running step, which it keeps between two polls.
struct StepTracker {
    /// The number of the step, from 1. It is 0 before the first poll.
    step: usize,
    /// Samples of the step's total counts, one for each poll, oldest first. The limit on the failure rate applies to
    /// the last `FAILURE_RATE_WINDOW`, so the samples reach back just beyond that period, and the newest minus the
    /// oldest gives its counts. The first sample is all zeros, so a new leader at first takes the whole step for
    /// recent.
    samples: VecDeque<(Instant, Tally)>,
    /// The healthiest counts that the stable group has had during the step.
    best_stable: Counts,
    stall: Option<Stall>,
    /// The time at which the step first had both its minimum duration and its minimum number of requests. Every host
    /// must report after that time before the step can pass.
    ready_since: Option<Instant>,
    /// The last revision of the users and roles for which it was checked that no role can read a candidate without the
    /// right to read its key.
    checked_auth_revision: u64,
    /// Whether a decision has failed, which is logged only once.
    has_warned: bool,
}

/// A time during which canary requests are overdue (slow and still running), and none ends.
struct Stall {
    since: Instant,
    /// The number of ended canary requests when the stall began. Any other number ends the stall.
    ended_requests: u64,
}

impl StepTracker {
    fn new(step: usize, now: Instant) -> StepTracker {
        StepTracker {
            step,
            samples: VecDeque::from([(now, Tally::default())]),
            best_stable: Counts::default(),
            stall: None,
            ready_since: None,
            checked_auth_revision: 0,
            has_warned: false,
        }
    }

    /// Updates the present stall, and returns for how long it has lasted.
    fn track_stall(&mut self, is_overdue: bool, ended_requests: u64, now: Instant) -> Duration {
        if !is_overdue {
            self.stall = None;
            return Duration::ZERO;
        }
        self.stall.take_if(|stall| stall.ended_requests != ended_requests);
        let stall = self.stall.get_or_insert(Stall {
            since: now,
            ended_requests,
        });
        now - stall.since
    }

    /// Notes the present sum of a step's counts, and returns how much of it is from the last `FAILURE_RATE_WINDOW`.
    fn add_sample(&mut self, step: usize, sum: Tally, now: Instant) -> Tally {
        if step != self.step {
            *self = StepTracker::new(step, now);
        }
        self.best_stable = self.best_stable.healthier(sum.stable);

        self.samples.push_back((now, sum));
        while let Some((second_oldest_at, _)) = self.samples.get(1)
            && now - *second_oldest_at >= FAILURE_RATE_WINDOW
        {
            self.samples.pop_front();
        }
        let (_, before_period) = self.samples[0];
        sum.since(before_period)
    }

    /// Records the observations of this poll, and fills in those that need earlier polls: `recent`, `best_stable`,
    /// `stalled` and perhaps `missing`.
    fn add_history(&mut self, observations: &mut Observations, fleet: &Fleet, plan: &ReleasePlan) {
        let canary_requests = observations
            .steps
            .last()
            .map_or(0, |(_, sum)| sum.canary.requests);
        let is_canary_overdue = observations.overdue[Group::Canary as usize] > 0;
        observations.recent = self.add_sample(
            observations.steps.len(),
            observations.tally_for_failure_limit(),
            fleet.now,
        );
        observations.best_stable = self.best_stable;
        observations.stalled = self.track_stall(is_canary_overdue, canary_requests, fleet.now);

        if observations.elapsed >= plan.limits.wait && canary_requests >= plan.limits.min_requests {
            let ready_for = fleet.now - *self.ready_since.get_or_insert(fleet.now);
            if observations.missing.is_none() {
                observations.missing = fleet.find_missing_reporter(observations, ready_for);
            }
        }
    }
}

/// Looks at the running releases again and again.
pub(super) struct Judge {
    releases: Arc<Releases>,
    /// The judge has its own worker, so that clients cannot delay a withdrawal by keeping the usual ones busy.
    worker: Workers,
    /// The tracker of each running release, by its id.
    trackers: HashMap<i64, StepTracker>,
}

impl Judge {
    pub fn new(releases: Arc<Releases>) -> Judge {
        Judge {
            releases,
            worker: Workers::new(1),
            trackers: HashMap::new(),
        }
    }
}

impl LeaderTask for Judge {
    fn interval(&self) -> Duration {
        if self.trackers.is_empty() {
            IDLE_POLL_INTERVAL
        } else {
            BUSY_POLL_INTERVAL
        }
    }

    async fn run_round(&mut self, _: &Term) {
        let Judge {
            releases,
            worker,
            trackers,
        } = self;
        let ids = running_release_ids(&releases.ctx.member.state());
        trackers.retain(|id, _| ids.contains(id));

        for &id in &ids {
            // The tracker moves to the worker, and comes back with the decision.
            let evaluate = {
                let releases = releases.clone();
                let mut tracker = trackers
                    .remove(&id)
                    .unwrap_or_else(|| StepTracker::new(0, Instant::now()));
                move || {
                    let decision =
                        evaluate_release(&releases, &releases.ctx.member.state(), id, &mut tracker);
                    (decision, tracker)
                }
            };
            // The worker is gone when the server stops.
            let Ok((decision, mut tracker)) = worker.run_when_free(evaluate).await else {
                return;
            };

            let result = match decision {
                Ok(Some(plan)) => propose_decision(releases, plan).await,
                Ok(None) => Ok(()),
                Err(status) => Err(status),
            };
            if let Err(status) = result
                && !tracker.has_warned
            {
                tracker.has_warned = true;
                tracing::warn!(
                    release = id,
                    reason = status.message(),
                    "the canary analysis could not apply its decision; retrying"
                );
            }
            trackers.insert(id, tracker);
        }
    }
}

/// Returns the caller under whose name the judge's steps are recorded.
fn judge_caller() -> Caller {
    Caller {
        client: Some("judge".to_owned()),
        ..Caller::internal()
    }
}

/// Evaluates one release, and returns the step to take, or `None` if it should go on as it is.
fn evaluate_release(
    releases: &Releases,
    state: &State,
    id: i64,
    tracker: &mut StepTracker,
) -> Result<Option<PlannedStep>, Status> {
    let caller = judge_caller();
    let view = ChangeSetView::find(state, &caller, id)?;
    let fleet = Fleet::of(&releases.hosts, &view, releases.ctx.cluster_id());
    let planner = ReleasePlanner {
        view: &view,
        fleet: &fleet,
        cluster_id: releases.ctx.cluster_id(),
    };
    let withdraw = |reason: &str| planner.withdraw(reason).map(Some);

    if !planner.began_in_this_store() {
        return withdraw(RESTORED_REASON);
    }
    let mut release = view.set.release.clone().unwrap_or_default();
    let plan = ReleasePlan::from_wire(&release.plan)?;
    // A rule of protection may have been tightened, or an approver may have lost the role. A running release cannot get
    // further approvals, so waiting would only serve the unapproved values for longer.
    if let Err(status) = planner.check_rules(&plan) {
        return withdraw(&comment_with_cause("It no longer satisfies a rule", &status));
    }

    let mut observations = fleet.observe(id, &mut release, &plan);
    tracker.add_history(&mut observations, &fleet, &plan);

    // No role may read a candidate unless it may read the real key. A change of a role is refused if it breaks that
    // rule, but one at a stalled member of 0.6.0 can slip through.
    if tracker.checked_auth_revision != state.auth().revision() {
        if let Err(status) = confidential::check_candidate_exposure(state, &view.differences) {
            return withdraw(&comment_with_cause("It cannot continue", &status));
        }
        tracker.checked_auth_revision = state.auth().revision();
    }

    match fleet.record_verdict(&mut release, &observations, &plan) {
        Verdict::Failed => withdraw(&release.reason),
        // A manual or paused release is held, and waits for a person.
        Verdict::Passed if !observations.is_held => {
            let is_last_step = observations.steps.len() == plan.steps.len();
            advance_or_withdraw(releases, &planner, is_last_step, &release.reason).map(Some)
        }
        _ => Ok(None),
    }
}

/// Plans what follows a step that has passed: the next step, or after the last one the publication. If that is refused
/// for good, it plans the withdrawal instead.
fn advance_or_withdraw(
    releases: &Releases,
    planner: &ReleasePlanner<'_>,
    is_last_step: bool,
    reason: &str,
) -> Result<PlannedStep, Status> {
    let advance = || {
        if is_last_step {
            check_schemas(&releases.ctx, planner.view)?;
        }
        let running_step = 0;
        planner.advance(running_step, reason)
    };
    match advance() {
        // Retrying would not help with these errors. One example is a schema that was bound to the keys just as the
        // release began.
        Err(status) if matches!(status.code(), Code::FailedPrecondition | Code::InvalidArgument) => {
            planner.withdraw(&comment_with_cause("It passed, but cannot be published", &status))
        }
        planned => planned,
    }
}

/// Proposes a decision, and logs and counts it if it has taken effect.
async fn propose_decision(releases: &Releases, plan: PlannedStep) -> Result<(), Status> {
    plan.check_quota(&releases.ctx).await?;
    let release = plan.set.id;
    if let Some(step) = plan.propose_decision(&releases.ctx, judge_caller()).await? {
        let decision = step.kind().as_str_name().to_lowercase();
        tracing::info!(
            release,
            decision,
            reason = step.comment,
            "the canary analysis has made a decision"
        );
        releases.count_decision(step.kind());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_failure_limit_sees_one_minute_of_one_step() {
        let start = Instant::now();
        let mut tracker = StepTracker::new(0, start);
        let mut add = |step, secs, failed| {
            let canary = Counts {
                failed,
                ..Counts::default()
            };
            let sum = Tally {
                canary,
                ..Tally::default()
            };
            tracker
                .add_sample(step, sum, start + Duration::from_secs(secs))
                .canary
                .failed
        };
        assert_eq!([add(1, 0, 5), add(1, 30, 8), add(1, 59, 9)], [5, 8, 9]);
        assert_eq!([add(1, 60, 10), add(1, 90, 10), add(1, 200, 3)], [5, 2, 0]);
        assert_eq!(add(2, 201, 4), 4);
    }
}
