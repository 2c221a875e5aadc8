//! Plans the start, the advance, the pause and the withdrawal of a gradual release.
//!
//! A running release has two kinds of keys beside the record of its change set. Each *candidate* holds the new value of
//! a real key, and the release's own key says which requests get the candidates in the present step. After the last
//! step, the values move to the real keys. Each plan is one command, which only applies if the state that it has seen
//! still holds.
//!
//! The *judge* is the leader's task that advances or withdraws a release according to the hosts' counts of failed and
//! slow requests. A *rule of protection* says which approvals and what kind of release the keys below a prefix need.

use bytes::Bytes;
use cfgstore_common::namespace::RELEASE_PREFIX;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::{Candidate, MAX_RELEASES, RunningStep, Share, canary_key, release_key};
use cfgstore_server_base::errors;
use cfgstore_store::{Command, Compare, KeyRange, Publication, State as Store, Txn, TxnOp, prefix_range_end};
use pb::change_set::State;
use pb::change_set_step::Kind;
use prost::Message;
use tonic::Status;

use super::fleet::Fleet;
use super::plan::ReleasePlan;
use super::wording::ReleaseError;
use crate::context::PUT_COST_BYTES;
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, confidential, period, records, steps};
use crate::features::hold_records;

/// A release with this many recorded steps can no longer be paused, which bounds its record. It can still advance and
/// end.
const MAX_RECORDED_STEPS: usize = 100;

/// Returns the ids of the running releases.
pub fn running_release_ids(state: &Store) -> Vec<i64> {
    let end = prefix_range_end(RELEASE_PREFIX);
    let mut ids = Vec::new();
    state.each_key(KeyRange::new(RELEASE_PREFIX, &end), |record| {
        ids.extend(RunningStep::decode(record.value()).map(|step| step.id));
        std::ops::ControlFlow::Continue(())
    });
    ids
}

/// Plans the next step in the release of one change set.
pub struct ReleasePlanner<'a> {
    pub view: &'a ChangeSetView<'a>,
    /// The hosts' reports on the release.
    pub fleet: &'a Fleet,
    pub cluster_id: u64,
}

impl ReleasePlanner<'_> {
    /// Plans the start, which writes the candidates and begins the first step. Repeating it changes nothing.
    pub fn start(&self, plan: &ReleasePlan) -> Result<PlannedStep, Status> {
        let view = self.view;
        let is_same_plan = |release: &pb::ReleaseProgress| release.plan == Some(plan.to_wire());
        if view.set.state() == State::Releasing && view.set.release.as_ref().is_some_and(is_same_plan) {
            return Ok(self.unchanged());
        }
        let compare = self.check_start(plan)?;

        let mut release = pb::ReleaseProgress {
            plan: Some(plan.to_wire()),
            ..pb::ReleaseProgress::default()
        };
        let put_candidate = |difference: &pb::Difference| {
            let candidate = Candidate {
                release: view.set.id,
                value: difference.proposed.as_deref(),
            };
            records::put_or_delete(
                canary_key(&difference.key).into(),
                Some(candidate.encode().into()),
            )
        };
        let mut writes: Vec<_> = view.differences.iter().map(put_candidate).collect();
        writes.push(self.begin_step(&mut release, plan));

        let mut comment = plan.to_wire().steps.join(", ");
        if !plan.expected_difference.is_empty() {
            comment += &format!("; different responses are expected: {}", plan.expected_difference);
        }
        let mut planned = self.plan_step(Kind::Released, &comment, release, compare, writes);
        planned.cost_bytes += steps::cost_of_values(view);
        Ok(planned)
    }

    /// Checks that the release may start. Returns the comparisons that make the command fail if the keys, the roles or
    /// the running releases have changed since.
    fn check_start(&self, plan: &ReleasePlan) -> Result<Vec<Compare>, Status> {
        let view = self.view;
        steps::check_open(&view.set)?;
        steps::check_no_period(&view.set, "a release")?;
        steps::check_not_merged(view, "nothing was released")?;
        period::check_releasable(view)?;
        self.check_rules(plan)?;

        // A release freezes its keys, so that nobody else writes them while it runs.
        let consent = view.consent();
        for key in view.keys() {
            view.state
                .check_freezable(key, &consent)
                .map_err(errors::of_command)?;
        }
        let mut compare = steps::check_bases(view, "nothing was released")?;
        if running_release_ids(view.state).len() >= MAX_RELEASES {
            return Err(ReleaseError::TooManyRunning { max: MAX_RELEASES }.into());
        }
        compare.push(confidential::check_candidate_exposure(
            view.state,
            &view.differences,
        )?);

        // The count of the running releases only holds if none starts in between.
        compare.push(records::require_unwritten(RELEASE_PREFIX, view.state));
        Ok(compare)
    }

    /// Checks the rules of protection, which a release must satisfy from its start to its end.
    pub fn check_rules(&self, plan: &ReleasePlan) -> Result<(), Status> {
        let view = self.view;
        let consent = view.consent();
        let rules = || view.keys().flat_map(|key| view.state.protections_of(key));

        let ignores_responses = !plan.limits.compares_responses && plan.expected_difference.is_empty();
        if ignores_responses && rules().any(|rule| rule.compares_responses) {
            return Err(ReleaseError::RuleRequiresComparison.into());
        }
        if rules().any(|rule| rule.requires_release) && plan.steps[0].share() == Some(Share::ALL) {
            return Err(ReleaseError::RuleRequiresPartialFirstStep.into());
        }
        view.keys()
            .try_for_each(|key| view.state.check_approved(key, &consent))
            .map_err(|error| errors::of_command(error.into()))
    }

    /// Plans the end of the step with the number `step`, counted from 1, where 0 means the running step. The next step
    /// follows, or after the last one the publication. `reason` is the judge's explanation, and is empty if a person
    /// advances the release.
    pub fn advance(&self, step: u32, reason: &str) -> Result<PlannedStep, Status> {
        let view = self.view;
        let current_step = self.current_step_number();
        // A repeated call changes nothing.
        let has_step_ended =
            view.set.state() == State::Releasing && (1..current_step).contains(&(step as usize));
        let has_release_ended = view.set.state() == State::Published && current_step > 0;
        if has_step_ended || has_release_ended {
            return Ok(self.unchanged());
        }

        let (mut release, plan) = self.observe_progress()?;
        if step as usize > current_step {
            return Err(ReleaseError::StepNotReached {
                id: view.set.id,
                current_step,
                step,
            }
            .into());
        }
        // A restore must not bring the candidates back.
        if !self.began_in_this_store() {
            return Err(ReleaseError::RestoredFromBackup.into());
        }
        self.check_rules(&plan)?;

        release.paused = false;
        if current_step < plan.steps.len() {
            let next = self.begin_step(&mut release, &plan);
            return Ok(self.plan_step(Kind::Advanced, reason, release, Vec::new(), vec![next]));
        }
        self.publish(release, reason)
    }

    /// Plans the publication, which deletes the release's keys and writes the values to the real ones.
    fn publish(&self, mut release: pb::ReleaseProgress, reason: &str) -> Result<PlannedStep, Status> {
        let view = self.view;
        let compare = steps::check_bases(view, "nothing was published")?;
        let shown_reason = if reason.is_empty() {
            "It was published by hand."
        } else {
            reason
        };
        release.reason = shown_reason.to_owned();

        let writes = self
            .delete_release_keys()
            .chain(steps::write_ops(&view.differences))
            .chain(steps::file_ops(view))
            .chain(hold_records::release_deleted(view.state, &view.differences))
            .collect();
        let mut planned = self.plan_step(Kind::Published, reason, release, compare, writes);
        planned.cost_bytes += steps::cost_of_values(view);
        planned.comment = Some(steps::history_comment(&view.set));
        Ok(planned)
    }

    /// Plans a pause or its end. The judge does not advance a paused release, but can still withdraw it.
    pub fn pause(&self, is_paused: bool) -> Result<PlannedStep, Status> {
        let mut release = self.stored_progress()?;
        if release.paused == is_paused {
            return Ok(self.unchanged());
        }
        if is_paused && self.view.set.steps.len() >= MAX_RECORDED_STEPS {
            return Err(ReleaseError::PausedTooOften.into());
        }

        release.paused = is_paused;
        let kind = if is_paused { Kind::Paused } else { Kind::Resumed };
        Ok(self.plan_step(kind, "", release, Vec::new(), Vec::new()))
    }

    /// Plans the withdrawal, which deletes the release's keys and leaves the real ones as they are.
    pub fn withdraw(&self, reason: &str) -> Result<PlannedStep, Status> {
        steps::check_comment(reason)?;
        if self.view.set.state() == State::Withdrawn {
            return Ok(self.unchanged());
        }

        let (mut release, _) = self.observe_progress()?;
        let shown_reason = if reason.is_empty() {
            "It was withdrawn by hand."
        } else {
            reason
        };
        release.reason = shown_reason.to_owned();
        release.paused = false;
        Ok(self.plan_step(
            Kind::Withdrawn,
            reason,
            release,
            Vec::new(),
            self.delete_release_keys().collect(),
        ))
    }

    /// Returns the number of the running step, counted from 1, or 0 before the start.
    pub fn current_step_number(&self) -> usize {
        self.view
            .set
            .release
            .as_ref()
            .map_or(0, |release| release.steps.len())
    }

    /// Returns whether this cluster has begun the running step. It has not if the step comes from a backup.
    pub fn began_in_this_store(&self) -> bool {
        let stored = self.view.state.get(&release_key(self.view.set.id));
        let step = stored.and_then(|record| RunningStep::decode(record.value()));
        step.is_some_and(|step| step.cluster_id == self.cluster_id)
    }

    /// Returns the release as it is stored. Fails unless it runs.
    fn stored_progress(&self) -> Result<pb::ReleaseProgress, Status> {
        let set = &self.view.set;
        if set.state() == State::Releasing
            && let Some(release) = &set.release
        {
            return Ok(release.clone());
        }
        // A closed change set gets the error of `check_open`, and an open one simply has no release yet.
        steps::check_open(set)?;
        Err(ReleaseError::NotStarted { id: set.id }.into())
    }

    /// Returns the running release with its present counts.
    fn observe_progress(&self) -> Result<(pb::ReleaseProgress, ReleasePlan), Status> {
        let mut release = self.stored_progress()?;
        let plan = ReleasePlan::from_wire(&release.plan)?;
        let observations = self.fleet.observe(self.view.set.id, &mut release, &plan);
        self.fleet.record_verdict(&mut release, &observations, &plan);
        // `record_verdict` has filled in the statistical evidence, which is stored with the counts. Its verdict and
        // reason hold only for the moment, so they are cleared. The verdict 0 means none.
        release.verdict = 0;
        release.reason.clear();
        Ok((release, plan))
    }

    /// Adds the next step of the plan to `release`, and returns the put that tells the hosts of it.
    fn begin_step(&self, release: &mut pb::ReleaseProgress, plan: &ReleasePlan) -> TxnOp {
        let id = self.view.set.id;
        let target = plan.steps[release.steps.len()].clone();
        release.hosts = 0;
        release.steps.push(pb::ReleaseStep {
            target: target.to_string(),
            began_unix_ms: now_unix_ms() as i64,
            stable: Some(pb::RequestCounts::default()),
            canary: Some(pb::RequestCounts::default()),
        });

        let running = RunningStep {
            id,
            cluster_id: self.cluster_id,
            step: release.steps.len() as u32,
            cutoff: self.fleet.cutoff(id, &target),
            target,
            slow_ms: plan.limits.slow.as_millis() as u64,
        };
        records::put_or_delete(release_key(id).into(), Some(running.encode().into()))
    }

    /// Returns the deletions of the candidates and of the release's own key.
    fn delete_release_keys(&self) -> impl Iterator<Item = TxnOp> {
        let keys = self
            .view
            .keys()
            .map(canary_key)
            .chain([release_key(self.view.set.id)]);
        keys.map(|key| records::put_or_delete(Bytes::from(key), None))
    }

    fn unchanged(&self) -> PlannedStep {
        PlannedStep::unchanged(self.view.set.clone())
    }

    /// Returns the plan that records an event of the kind `kind` in the change set, with the new state of `release`.
    /// The command also has the conditions `compare`, and the writes `success`.
    fn plan_step(
        &self,
        kind: Kind,
        comment: &str,
        release: pb::ReleaseProgress,
        mut compare: Vec<Compare>,
        mut success: Vec<TxnOp>,
    ) -> PlannedStep {
        let mut set = self.view.set.clone();
        compare.push(records::require_revision(
            records::state_key(set.id),
            set.revision,
        ));
        set.release = Some(release);
        // A scheduled start has either come, or is obsolete now.
        set.schedule = None;
        set.scheduler = None;
        set.steps.push(steps::new_step(kind, self.view.caller, comment));
        set.set_state(match kind {
            Kind::Published => State::Published,
            Kind::Withdrawn => State::Withdrawn,
            _ => State::Releasing,
        });
        success.push(records::put_state(set.clone()));

        let consent = self.view.consent();
        let txn = Txn {
            compare,
            success,
            failure: Vec::new(),
        };
        PlannedStep {
            cost_bytes: PUT_COST_BYTES + set.encoded_len(),
            set,
            command: Some(Command::Release(Publication {
                txn,
                consent: Box::new(consent),
                ..Publication::default()
            })),
            comment: None,
        }
    }
}
