//! Plans a revert: a new change set that undoes a published one, and keeps what others have edited since.
//!
//! A change set is a reviewed proposal to change several keys. A *temporary* one has an *end*, at which the leader
//! restores the earlier values, and an *amendment* is a change set that has replaced a temporary one. A
//! [`ChangeSetView`] is a change set as one caller finds it.

use cfgstore_notify::one_line;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{Command, Intent, TxnOp};
use pb::change_set_step::Kind;
use tonic::Status;

use super::forecast::Forecast;
use super::proposal::{ChangeSetDraft, ProposalChecks};
use super::view::ChangeSetView;
use super::wording::{self, RevertError};
use super::{PlannedStep, period, records, steps};

/// Returns the revert of the view's change set as it would be stored, and a note on the fields that it leaves alone.
pub fn draft_revert(
    view: &ChangeSetView<'_>,
    comment: &str,
    checks: &impl ProposalChecks,
) -> Result<(ChangeSetDraft, Option<String>), Status> {
    let id = view.set.id;
    view.check_may_write()?;
    steps::check_comment(comment)?;
    check_revertible(view)?;

    let (differences, note_on_kept) = period::differences_to_undo(view);
    let note_on_kept = note_on_kept.map(|note| with_advice_to_wait(view, note));
    if differences.is_empty() {
        return Err(RevertError::NothingLeft { id, note_on_kept }.into());
    }

    let title = title_line("Revert", &view.set);
    let mut lines = vec![
        &title,
        comment.trim(),
        note_on_kept.as_deref().unwrap_or_default(),
    ];
    lines.retain(|line| !line.is_empty());
    let mut draft = ChangeSetDraft::new(
        checks,
        view.state,
        view.caller,
        &lines.join("\n"),
        differences,
        // A revert may delete the variables that the change set has added to an environment.
        Intent::Deleting,
    )?;
    draft.set.reverts = id;
    Ok((draft, note_on_kept))
}

/// Fails unless the view's change set is published, and can be undone.
fn check_revertible(view: &ChangeSetView<'_>) -> Result<(), Status> {
    let id = view.set.id;
    if view.set.state() != pb::change_set::State::Published {
        return Err(RevertError::NotPublished { id }.into());
    }

    // The view's change set may be a revert itself. If it has undone a temporary change, undoing it would bring those
    // values back without their end. For any other change set, `reverts` is 0, which finds nothing.
    if let Some(reverted) = records::get(view.state, view.set.reverts)
        && records::end_unix_ms(&reverted) != 0
    {
        return Err(RevertError::WouldMakeTemporaryPermanent {
            id,
            temporary_id: reverted.id,
        }
        .into());
    }

    let is_published_amendment =
        |other: &pb::ChangeSet| other.amends == id && other.state() == pb::change_set::State::Published;
    if let Some(amendment) = records::newest_first(view.state).find(is_published_amendment) {
        return Err(RevertError::ReplacedByAmendment {
            id,
            amendment_id: amendment.id,
        }
        .into());
    }

    // A redaction has replaced old values with placeholders, which must not be written to a key.
    for difference in &view.differences {
        for value in difference.base.iter().chain(&difference.proposed) {
            view.state
                .check_not_redacted(&difference.key, value)
                .map_err(errors::of_command)?;
        }
    }
    Ok(())
}

/// Appends to `note` the advice to revert again later, if a running temporary change has set the same fields.
fn with_advice_to_wait(view: &ChangeSetView<'_>, note: String) -> String {
    let forecast = Forecast::of(view.state);
    match forecast.find_overlapping(&view.set, &view.differences, |other| other.awaits_end) {
        Some(other_id) => wording::with_advice_to_wait(&note, other_id),
        None => note,
    }
}

/// Returns a line for a description that refers to another change set, such as `Revert change set 7: Raise the limit`.
pub fn title_line(action: &str, set: &pb::ChangeSet) -> String {
    let line = set.description.trim().lines().next().unwrap_or_default();
    format!("{action} change set {}: {}", set.id, one_line(line, 100))
}

/// Returns the view of a change set that is not stored yet, for the same caller and state as `original`.
pub fn view_of_draft<'a>(draft: &ChangeSetDraft, original: &ChangeSetView<'a>) -> ChangeSetView<'a> {
    ChangeSetView {
        set: draft.set.clone(),
        differences: draft.differences.clone(),
        ..*original
    }
}

/// Plans the revert of the view's change set.
pub fn plan_revert(
    view: &ChangeSetView<'_>,
    request: &pb::RevertChangeSetRequest,
    checks: &impl ProposalChecks,
) -> Result<PlannedStep, Status> {
    let (draft, _) = draft_revert(view, &request.comment, checks)?;
    publish_or_propose(draft, view, request.propose)
}

/// Plans one command that both stores and publishes a draft. The command only stores the draft for review if
/// `only_propose` is set, or if a rule of protection, which asks for reviews, covers one of its keys.
pub fn publish_or_propose(
    mut draft: ChangeSetDraft,
    original: &ChangeSetView<'_>,
    only_propose: bool,
) -> Result<PlannedStep, Status> {
    let view = view_of_draft(&draft, original);
    if only_propose || !view.rules().is_empty() {
        return Ok(draft.into_plan());
    }

    let mut plan = steps::plan_step(&view, Kind::Published, "")?;
    if view.set.period.is_some() {
        // The publication of a change set with a period stores the differences itself, so the draft must not.
        let entries_key = records::entries_key(view.set.id);
        let puts_entries = |operation: &TxnOp| matches!(operation, TxnOp::Put(put) if put.key == entries_key);
        draft.txn.success.retain(|operation| !puts_entries(operation));
    }
    // Join the writes that store the draft with those that publish it.
    if let Some(Command::Publish(publication)) = &mut plan.command {
        records::extend_txn(&mut publication.txn, draft.txn);
    }
    plan.cost_bytes += draft.cost_bytes;
    Ok(plan)
}
