//! Plans the change set that undoes a published one.

use cfgstore_client::cause;
use cfgstore_notify::one_line;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Command, Intent, TxnOp};
use pb::change_set_step::Kind;
use tonic::{Code, Status};

use super::forecast::Forecast;
use super::proposal::{Checks, Draft};
use super::view::View;
use super::{Plan, period, records, steps};
use crate::errors;

/// Returns the new change set as it would be stored, and the sentence about the fields that it leaves alone.
pub fn draft(
    view: &View<'_>,
    comment: &str,
    checks: &impl Checks,
) -> Result<(Draft, Option<String>), Status> {
    let id = view.set.id;
    view.check_writer()?;
    steps::check_comment(comment)?;
    if view.set.state() != pb::change_set::State::Published {
        return Err(Status::failed_precondition(format!(
            "cfgstore: change set {id} was not published, so there is nothing to revert"
        )));
    }
    if let Some(temporary) =
        records::get(view.state, view.set.reverts).filter(|it| records::end_unix_ms(it) != 0)
    {
        return Err(Status::failed_precondition(format!(
            "cfgstore: reverting change set {id} would bring back change set {} without its end; propose those values again, and schedule them with an end",
            temporary.id
        )));
    }
    if let Some(later) =
        records::newest_first(view.state).find(|it| it.amends == id && it.state == view.set.state)
    {
        return Err(Status::failed_precondition(format!(
            "cfgstore: change set {} has replaced change set {id}; revert that one",
            later.id
        )));
    }
    for it in &view.differences {
        for value in it.base.iter().chain(&it.proposed) {
            view.state
                .check_not_redacted(&it.key, value)
                .map_err(errors::of_command)?;
        }
    }
    let (differences, kept) = period::undo(view);
    let kept = kept.map(|kept| {
        match Forecast::of(view.state).overlapping(&view.set, &view.differences, |other| other.awaits_end) {
            Some(other) => {
                format!("{kept} Change set {other} is only temporary, so revert again after its end.")
            }
            None => kept,
        }
    });
    if differences.is_empty() {
        let cause = kept
            .as_deref()
            .unwrap_or("The keys already have their earlier values.");
        return Err(
            cause!("cfgstore: nothing of change set {id} is left to revert. {cause}")
                .into_status(Code::FailedPrecondition),
        );
    }
    let title = title("Revert", &view.set);
    let lines = [&title, comment.trim(), kept.as_deref().unwrap_or_default()];
    let description = Vec::from_iter(lines.into_iter().filter(|line| !line.is_empty())).join("\n");
    let mut draft = Draft::new(
        checks,
        view.state,
        view.caller,
        &description,
        differences,
        Intent::Deleting,
    )?;
    draft.set.reverts = id;
    Ok((draft, kept))
}

/// Returns a line of a description that refers to another change set.
pub fn title(action: &str, set: &pb::ChangeSet) -> String {
    let line = set.description.trim().lines().next().unwrap_or_default();
    format!("{action} change set {}: {}", set.id, one_line(line, 100))
}

/// Returns the view of a change set that is not stored yet.
pub fn view_of<'a>(draft: &Draft, reverted: &View<'a>) -> View<'a> {
    View {
        set: draft.set.clone(),
        differences: draft.differences.clone(),
        ..*reverted
    }
}

pub fn plan(
    view: &View<'_>,
    request: &pb::RevertChangeSetRequest,
    checks: &impl Checks,
) -> Result<Plan, Status> {
    let (draft, _) = draft(view, &request.comment, checks)?;
    publish_or_propose(draft, view, request.propose)
}

/// Unless a rule covers a key or the caller asks for a proposal, one command stores and publishes the change set.
pub fn publish_or_propose(mut draft: Draft, view: &View<'_>, proposes: bool) -> Result<Plan, Status> {
    let new = view_of(&draft, view);
    if proposes || !new.rules().is_empty() {
        return Ok(draft.into_plan());
    }
    let mut plan = steps::plan(&new, Kind::Published, "")?;
    if new.set.period.is_some() {
        // Such a publication stores the differences itself.
        let entries = records::entries_key(new.set.id);
        draft
            .txn
            .success
            .retain(|it| !matches!(it, TxnOp::Put(put) if put.key == entries));
    }
    if let Some(Command::Publish(publication)) = &mut plan.command {
        publication.txn.compare.extend(draft.txn.compare);
        publication.txn.success.extend(draft.txn.success);
    }
    plan.cost_bytes += draft.cost_bytes;
    Ok(plan)
}
