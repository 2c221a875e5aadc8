//! Plans the steps that follow the proposal of a change set: its approval, rejection, discarding and publication.
//!
//! Nothing here writes. Each plan has one command, which only applies if the state that the plan has seen still holds.
//! Gradual releases (which try values on a part of the requests), schedules and kill switches (which turn a feature
//! flag off in an emergency) plan their own steps with the parts that are public here.
//!
//! A change set is a proposal to change several keys, with one *difference* for each: its old value (the *base*) and
//! its proposed one. A change set with a *period* is published at a set time, its *start*, is merged with what its keys
//! hold by then, and may have an *end* that restores them.

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_host::grpc::keys_text;
use cfgstore_notify::one_line;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::release_key;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, Compare, Consent, KeyRange, Publication, State as Store, Txn, TxnOp};
use pb::change_set::State;
use pb::change_set_step::Kind;
use prost::Message;
use tonic::Status;

use super::forecast::Forecast;
use super::seen::MAX_DIGESTS;
use super::view::ChangeSetView;
use super::wording::StepError;
use super::{PlannedStep, period, records, timeline};
use crate::context::{Context, PUT_COST_BYTES};
use crate::features::{applied_files, history, hold_records};

const MAX_COMMENT_BYTES: usize = 1_024;
/// The history quotes this much of a description or a reason, because its comments are lines of at most 1,024 bytes.
pub const EXCERPT_CHARS: usize = 240;
const MAX_APPROVERS: usize = 32;

/// Returns the record of a step that the caller takes now.
pub fn new_step(kind: Kind, caller: &Caller, comment: &str) -> pb::ChangeSetStep {
    pb::ChangeSetStep {
        kind: kind.into(),
        author: Some(history::author(caller)),
        time_unix_ms: now_unix_ms() as i64,
        comment: comment.to_owned(),
        user: caller.user.clone().unwrap_or_default(),
        seen: Vec::new(),
    }
}

/// Returns the error for a key that has changed since `base_revision`. `effect` says what has therefore not happened.
pub fn key_changed_error(key: &[u8], base_revision: i64, effect: &str) -> Status {
    errors::changed_since(
        base_revision,
        cause!(
            "{} was {} meanwhile",
            keys_text(KeyRange::Single(key)),
            if base_revision == 0 {
                "created"
            } else {
                "modified or deleted"
            }
        )
        .hint(format!("{effect}, compare the values and propose again")),
    )
}

/// Returns the operations that give the keys their proposed values.
pub fn write_ops(differences: &[pb::Difference]) -> Vec<TxnOp> {
    let write = |difference: &pb::Difference| {
        records::put_or_delete(difference.key.clone(), difference.proposed.clone())
    };
    differences.iter().map(write).collect()
}

/// Returns the operations that store the records of the files from which a change set comes. They belong to its
/// publication, so that the next `cfgctl apply` proposes the same changes again until then.
pub fn file_ops(view: &ChangeSetView<'_>) -> Vec<TxnOp> {
    let files = records::files(view.state, view.set.id);
    applied_files::write_ops(view.state, &files)
}

/// Returns the violations of the schemas that publishing would cause. The caller must be on a worker thread.
pub fn find_violations(ctx: &Context, state: &Store, differences: &[pb::Difference]) -> pb::Violations {
    let txn = Txn {
        success: write_ops(differences),
        ..Txn::default()
    };
    ctx.validator.violations(state, &Command::Txn(txn))
}

/// Fails if publishing would violate a schema. The caller must be on a worker thread.
pub fn check_schemas(ctx: &Context, view: &ChangeSetView<'_>) -> Result<(), Status> {
    let violations = find_violations(ctx, view.state, &view.differences);
    if violations.count > 0 {
        return Err(cfgstore_server_base::violations::violation_status(violations));
    }
    Ok(())
}

/// Returns the comment for a step that the leader takes by itself, in the form `EFFECT: CAUSE.`
pub fn comment_with_cause(effect: &str, cause: &Status) -> String {
    let cause = cause.message().trim_start_matches("cfgstore: ");
    format!("{effect}: {}.", one_line(cause, 200))
}

/// Returns the bytes that the proposed values add to the store, for the quota.
pub fn cost_of_values(view: &ChangeSetView<'_>) -> usize {
    let cost = |difference: &pb::Difference| PUT_COST_BYTES + difference.encoded_len();
    view.differences.iter().map(cost).sum()
}

/// Returns the comment under which a publication appears in the history of its keys.
pub fn history_comment(set: &pb::ChangeSet) -> String {
    format!(
        "change set {}: {}",
        set.id,
        one_line(&set.description, EXCERPT_CHARS)
    )
}

pub fn check_comment(comment: &str) -> Result<(), Status> {
    if comment.len() > MAX_COMMENT_BYTES {
        return Err(Status::invalid_argument(format!(
            "cfgstore: a comment or reason has at most {MAX_COMMENT_BYTES} bytes"
        )));
    }
    Ok(())
}

/// Fails unless a change set is open, which means undecided and not being released.
pub fn check_open(set: &pb::ChangeSet) -> Result<(), Status> {
    let id = set.id;
    match set.state() {
        State::Open => Ok(()),
        State::Releasing => Err(StepError::BeingReleased { id }.into()),
        state => Err(StepError::AlreadyClosed { id, state }.into()),
    }
}

/// Fails for a change set with a period. `action` names what would ignore the period, for the message.
pub fn check_no_period(set: &pb::ChangeSet, action: &str) -> Result<(), Status> {
    match set.period {
        None => Ok(()),
        Some(_) => Err(StepError::WouldLosePeriod { id: set.id, action }.into()),
    }
}

/// Fails if a key of a scheduled change set has changed since the proposal, although the view has merged that edit.
pub fn check_not_merged(view: &ChangeSetView<'_>, effect_of_conflict: &str) -> Result<(), Status> {
    if !records::merges(&view.set) {
        return Ok(());
    }
    for difference in period::proposed_differences(view) {
        if ChangeSetView::has_changed(view.state, &difference) {
            return Err(key_changed_error(
                &difference.key,
                difference.base_revision,
                effect_of_conflict,
            ));
        }
    }
    Ok(())
}

/// Fails if a key has changed since the proposal, and otherwise returns the comparisons which require that none does.
pub fn check_bases(view: &ChangeSetView<'_>, effect_of_conflict: &str) -> Result<Vec<Compare>, Status> {
    let require_base = |difference: &pb::Difference| {
        if ChangeSetView::has_changed(view.state, difference) {
            return Err(key_changed_error(
                &difference.key,
                difference.base_revision,
                effect_of_conflict,
            ));
        }
        Ok(records::require_revision(
            difference.key.clone(),
            difference.base_revision,
        ))
    };
    view.differences.iter().map(require_base).collect()
}

/// Returns the change set `id` if it is a running temporary change, which an amendment can replace.
pub fn find_amendable(forecast: &Forecast<'_>, id: i64) -> Result<pb::ChangeSet, Status> {
    forecast
        .find_running(id)
        .cloned()
        .ok_or_else(|| StepError::NotAmendable { id }.into())
}

/// Returns the comment for the last step of a change set that the amendment `id` replaces.
pub fn replaced_by_comment(id: i64) -> String {
    format!("Change set {id} replaces it.")
}

/// Plans an approval of the times and values that the reviewer has seen.
///
/// A reviewer sees *timelines*, which preview the merged values, and sends their digest back. The approval stores a
/// digest of each merged value that it covers.
pub fn plan_approval(
    view: &ChangeSetView<'_>,
    review: &pb::ReviewChangeSetRequest,
) -> Result<PlannedStep, Status> {
    let id = view.set.id;
    let has_timelines_digest = !review.timelines_digest.is_empty() && !records::is_closed(&view.set);
    // The time 0 previews the publication at its scheduled time.
    let as_scheduled = 0;
    let will_merge = false;
    let timelines = timeline::preview_change_set(view, as_scheduled, will_merge);

    // Decide which merged values the approval covers:
    // - If the reviewer has sent the digest of the timelines, it covers all of them.
    // - Scripts send none, and their schedules must still run. Their approval covers all values
    //   except one that turns a feature flag on for other users than were proposed (another *audience*).
    // - Even such a value is covered if it belongs to this change set, the leader has reported that the start is held
    //   back, and the reviewer now approves a second time.
    let answers_held_start =
        |start_id: &i64| *start_id == id && records::was_start_delayed(&view.set) && view.has_approved(&[]);
    let is_covered = |digest: &&Bytes| {
        has_timelines_digest
            || timelines
                .other_audiences
                .get(*digest)
                .is_none_or(answers_held_start)
    };
    let covered: Vec<_> = timelines.unseen.iter().filter(is_covered).cloned().collect();
    let plan = plan_step_with_digests(view, Kind::Approved, &review.comment, &covered)?;

    // The reviewer must have seen the present period and timelines. The errors of `plan_step_with_digests` take
    // precedence.
    if view.set.period != review.period {
        return Err(StepError::PeriodChangedSinceReview { id }.into());
    }
    if has_timelines_digest && timelines.digest() != review.timelines_digest {
        return Err(StepError::TimelinesChangedSinceReview { id }.into());
    }
    Ok(plan)
}

/// Plans a rejection, a discarding or a publication. An approval goes through [`plan_approval`].
pub fn plan_step(view: &ChangeSetView<'_>, kind: Kind, comment: &str) -> Result<PlannedStep, Status> {
    plan_step_with_digests(view, kind, comment, &[])
}

/// Plans a step of any kind. If it is an approval, it covers the merged values with the digests `seen`.
fn plan_step_with_digests(
    view: &ChangeSetView<'_>,
    kind: Kind,
    comment: &str,
    seen: &[Bytes],
) -> Result<PlannedStep, Status> {
    let next_state = authorize_step(view, kind)?;
    check_comment(comment)?;
    let is_emergency = kind == Kind::Emergency;
    if is_emergency && comment.trim().is_empty() {
        return Err(StepError::EmergencyWithoutReason.into());
    }

    let set = &view.set;
    let mut plan = PlannedStep {
        set: set.clone(),
        command: None,
        cost_bytes: PUT_COST_BYTES + set.encoded_len(),
        comment: None,
    };
    let is_repeated = match kind {
        Kind::Approved => view.has_approved(seen),
        _ => set.state() == next_state,
    };
    if is_repeated {
        return Ok(plan);
    }
    check_open(set)?;
    if kind == Kind::Approved && view.consent().approvers.len() >= MAX_APPROVERS {
        return Err(StepError::TooManyApprovals { max: MAX_APPROVERS }.into());
    }

    // Record the step.
    plan.set.set_state(next_state);
    // A change set from an older version begins to record digests if it still needs approvals.
    plan.set.records_seen |= !records::is_approved(view.state, set, &view.differences);
    if next_state != State::Open {
        plan.set.schedule = None;
        plan.set.scheduler = None;
    }
    // The schedule ends with a publication, so the period has to show from then on that the values were merged.
    let merge_period = records::merge_period(set);
    if next_state == State::Published && set.period.is_none() {
        plan.set.period = merge_period.map(|period| pb::Period {
            start_unix_ms: period.start_unix_ms.min(view.now_unix_ms),
            ..period
        });
    }
    plan.set.awaits_end = next_state == State::Published && records::end_unix_ms(set) != 0;
    let step = pb::ChangeSetStep {
        seen: seen.to_vec(),
        ..new_step(kind, view.caller, comment)
    };
    append_step(&mut plan.set, step);
    let mut txn = records::update_txn(plan.set.clone());

    // Build the command that stores the record, and for a publication also the values.
    let command = match next_state {
        State::Published => {
            if let Some(period) = merge_period {
                plan.cost_bytes += add_start_writes(view, period, is_emergency, &mut txn)?;
            }
            plan.cost_bytes += cost_of_values(view);
            plan.comment = Some(if is_emergency {
                format!(
                    "change set {}, emergency: {}",
                    set.id,
                    one_line(comment, EXCERPT_CHARS)
                )
            } else {
                history_comment(set)
            });
            publication_command(view, txn, is_emergency)?
        }
        State::Open => Command::ServerTxn(txn),
        // A rejection and a discarding must also work in a full store.
        _ => {
            plan.cost_bytes = 0;
            command_ignoring_quota(view.state, txn)
        }
    };
    plan.command = Some(command);
    Ok(plan)
}

/// Appends a step to a change set. A user's further approval takes the place of the earlier one, and inherits its
/// digests.
fn append_step(set: &mut pb::ChangeSet, mut step: pb::ChangeSetStep) {
    if step.kind() == Kind::Approved {
        let mut approvals = set
            .steps
            .iter_mut()
            .filter(|earlier| earlier.kind() == Kind::Approved);
        if let Some(earlier) = approvals.find(|earlier| earlier.user == step.user) {
            // An approval without a user stays in the record, but no longer counts.
            earlier.user.clear();
            step.seen.append(&mut earlier.seen);
            step.seen.truncate(MAX_DIGESTS);
        }
    }
    set.steps.push(step);
}

/// Checks the start of a change set with a period, and adds what that start writes besides the values to `txn`. Returns
/// the size of the differences that it stores.
fn add_start_writes(
    view: &ChangeSetView<'_>,
    period: pb::Period,
    is_emergency: bool,
    txn: &mut Txn,
) -> Result<usize, Status> {
    let set = &view.set;
    let forecast = Forecast::of(view.state);

    // An amendment ends the change set that it replaces.
    if set.amends != 0 {
        let mut amended = find_amendable(&forecast, set.amends)?;
        amended.awaits_end = false;
        amended
            .steps
            .push(new_step(Kind::Ended, view.caller, &replaced_by_comment(set.id)));
        records::extend_txn(txn, records::update_txn(amended));
    }
    period::check_start(view, period, is_emergency)?;

    // Store the merged differences. The end and a revert must restore the values that this start replaces, which may
    // differ from those that the author saw. For an amendment, they restore the values from before the amended change.
    let entries = records::encode_entries(
        &forecast.rebase_without(set.amends, &view.differences),
        &period::proposed_differences(view),
        Vec::new(),
    );
    let entries_bytes = entries.len();
    txn.success.push(records::put_or_delete(
        records::entries_key(set.id),
        Some(entries),
    ));
    Ok(entries_bytes)
}

/// Returns a command that writes a change set's state even if the store is full.
///
/// A full store raises an alarm, and then refuses puts. The only exception that servers of every version know is the
/// withdrawal of a gradual release. So during an alarm, the command is disguised as such a withdrawal.
pub fn command_ignoring_quota(state: &Store, mut txn: Txn) -> Command {
    if state.alarms().is_empty() {
        return Command::ServerTxn(txn);
    }
    // A withdrawal deletes the key of its release. No release has the id 0, so this deletes nothing.
    txn.success
        .push(records::put_or_delete(release_key(0).into(), None));
    Command::Release(Publication {
        txn,
        ..Publication::default()
    })
}

/// Checks that the caller may take a step, and returns the state after it.
fn authorize_step(view: &ChangeSetView<'_>, kind: Kind) -> Result<State, Status> {
    let (allowed, next) = match kind {
        Kind::Approved => (view.check_may_approve(), State::Open),
        Kind::Rejected => (view.check_may_reject(), State::Rejected),
        Kind::Discarded => (view.check_may_discard(), State::Discarded),
        Kind::Published => (view.check_may_write(), State::Published),
        Kind::Emergency => (view.check_may_skip_approvals(), State::Published),
        _ => {
            return Err(StepError::MissingVerdict.into());
        }
    };
    allowed.map(|()| next)
}

/// Returns the command that writes the proposed values together with `txn`. The store checks the bases and the
/// approvals again when it applies the command.
fn publication_command(view: &ChangeSetView<'_>, mut txn: Txn, emergency: bool) -> Result<Command, Status> {
    txn.compare.extend(check_bases(view, "nothing was published")?);
    let consent = Consent {
        emergency,
        ..view.consent()
    };
    let approved = view
        .keys()
        .try_for_each(|key| view.state.check_publishable(key, &consent));
    approved.map_err(|error| errors::of_command(error.into()))?;

    let written = Forecast::of(view.state).differences_to_write(&view.set, &view.differences);
    txn.success.extend(write_ops(&written));
    txn.success.extend(file_ops(view));
    txn.success
        .extend(hold_records::release_deleted(view.state, &written));
    Ok(Command::Publish(Publication {
        txn,
        consent: Box::new(consent),
        ..Publication::default()
    }))
}
