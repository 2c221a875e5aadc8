//! Plans the *end* of a temporary change set: a second publication, which restores the fields that the first has set. A
//! change set is a reviewed proposal to change several keys, and its *start* is its scheduled publication.
//!
//! The leader takes this step when its time has come. This module also plans the note that a start or an end is
//! delayed, and the cancellation of an end.

use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_server_base::errors;
use cfgstore_store::{
    Caller, Command, Consent, KeyRange, PROTECT_PREFIX, Protection, ProtectionError, Publication, State, Txn,
};
use prost::Message;
use tonic::Status;

use super::wording::{self, ScheduleError};
use crate::context::PUT_COST_BYTES;
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, period, records, steps};
use crate::features::hold_records;

/// At most this many delays in a row are noted, in case a start or an end stays blocked for changing reasons.
const MAX_REPORTED_DELAYS: usize = 10;

/// If `set` is a published revert, this returns the id of the change set that it has undone.
pub fn reverted_id(set: &pb::ChangeSet) -> Option<i64> {
    if set.reverts == 0 || set.state() != pb::change_set::State::Published {
        return None;
    }
    Some(set.reverts)
}

fn with_step(set: &pb::ChangeSet, step: pb::ChangeSetStep) -> pb::ChangeSet {
    let mut set = set.clone();
    set.steps.push(step);
    set
}

/// Plans the end as the leader, and replaces the view's differences with those that it writes.
pub fn plan_end(view: &mut ChangeSetView<'_>) -> Result<PlannedStep, Status> {
    let state = view.state;
    let (mut differences, note_on_kept) = period::differences_to_undo(view);
    let revert = records::newest_first(state).find(|other| reverted_id(other) == Some(view.set.id));
    let (kind, comment) = if let Some(revert) = revert {
        // The revert has restored the values, so the end only closes the record.
        differences.clear();
        (Kind::Ended, format!("Change set {} reverted it.", revert.id))
    } else if let Some(note) = note_on_kept {
        // Some fields keep a later edit, and the note names them.
        (Kind::Conflict, note)
    } else {
        (Kind::Ended, "The earlier values are restored.".to_owned())
    };
    view.differences = differences;
    check_rules(view).map_err(|error| errors::of_command(error.into()))?;

    let mut set = with_step(&view.set, steps::new_step(kind, view.caller, &comment));
    set.awaits_end = false;
    let mut txn = records::update_txn(set.clone());
    txn.compare
        .extend(steps::check_bases(view, "nothing was restored")?);
    // The store does not check the approvals of an end (see `end_command`). So no rule of protection may be set between
    // `check_rules` and the command.
    txn.compare
        .push(records::require_unwritten(PROTECT_PREFIX, state));
    txn.success.extend(steps::write_ops(&view.differences));
    txn.success
        .extend(hold_records::release_deleted(state, &view.differences));

    Ok(PlannedStep {
        cost_bytes: PUT_COST_BYTES + set.encoded_len() + steps::cost_of_values(view),
        comment: Some(format!("end of {}", steps::history_comment(&set))),
        command: Some(end_command(txn, view.consent())),
        set,
    })
}

/// Returns the command of an end. It is marked as an emergency, which makes the store skip its check of the approvals.
///
/// The end was approved together with the start. The store counts only present approvers, so without the mark, an
/// approver who has left since would block the end.
fn end_command(txn: Txn, mut consent: Consent) -> Command {
    consent.emergency = true;
    Command::Publish(Publication {
        txn,
        consent: Box::new(consent),
        ..Publication::default()
    })
}

/// Checks the rules of protection, which say what approvals a key needs, in place of the store.
///
/// Rules from before the start were satisfied then, so the approvals are checked again only for a key with a newer
/// rule. For any other key, only a running gradual release blocks the end, because it *freezes* its keys: nobody else
/// may write them.
fn check_rules(view: &ChangeSetView<'_>) -> Result<(), ProtectionError> {
    let state = view.state;
    let consent = view.consent();
    let is_newer_than_start = |rule: &Protection| {
        let stored = state.get(&Protection::key(&rule.prefix));
        stored.is_some_and(|record| record.mod_revision() > records::published_revision(&view.set))
    };

    for key in view.keys() {
        if state.protections_of(key).any(is_newer_than_start) {
            state.check_publishable(key, &consent)?;
        } else {
            state.check_not_frozen(KeyRange::Single(key))?;
        }
    }
    Ok(())
}

/// Plans the note on why the start or the end has to wait. It changes nothing if the last note says the same, or if
/// there are too many.
pub fn plan_delay_note(state: &State, set: pb::ChangeSet, leader: &Caller, reason: &str) -> PlannedStep {
    let comment = if set.awaits_end {
        wording::end_delayed(reason)
    } else {
        wording::start_delayed(reason)
    };

    // A delay is recorded as a step of the kind `Missed`.
    let mut recent_delays = set
        .steps
        .iter()
        .rev()
        .take_while(|step| step.kind() == Kind::Missed);
    let has_too_many = recent_delays.clone().count() >= MAX_REPORTED_DELAYS;
    let is_known = recent_delays.next().is_some_and(|last| last.comment == comment);
    if has_too_many || is_known {
        return PlannedStep::unchanged(set);
    }
    PlannedStep::ignoring_quota(
        state,
        with_step(&set, steps::new_step(Kind::Missed, leader, &comment)),
    )
}

/// Plans the cancellation of an end, which makes a running temporary change permanent.
pub fn plan_cancellation(view: &ChangeSetView<'_>, comment: &str) -> Result<PlannedStep, Status> {
    let id = view.set.id;
    view.check_may_write()?;
    if view.needs_approval() && !view.access.is_root() {
        return Err(ScheduleError::CancelEndNeedsRoot { id }.into());
    }
    if !view.set.awaits_end {
        return Err(ScheduleError::NoEndToCancel { id }.into());
    }

    let comment = format!("The end is cancelled, so the change stays. {comment}");
    let mut set = with_step(
        &view.set,
        steps::new_step(Kind::Unscheduled, view.caller, comment.trim_end()),
    );
    set.awaits_end = false;
    // The time 0 means that there is no end.
    set.period.get_or_insert_default().end_unix_ms = 0;
    Ok(PlannedStep::ignoring_quota(view.state, set))
}
