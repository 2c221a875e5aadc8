//! The end of a published change set: a second publication, which restores the fields that the first has set.

use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_store::{
    Caller, Command, Compare, CompareResult, CompareTarget, Consent, KeyRange, PROTECT_PREFIX, Protection,
    ProtectionError, Publication, State, Txn, prefix_range_end,
};
use prost::Message;
use tonic::Status;

use crate::context::PUT_COST_BYTES;
use crate::errors;
use crate::features::change_sets::view::View;
use crate::features::change_sets::{Plan, period, records, steps};

/// Bounds the record of a change set whose start or end stays blocked for changing reasons.
const MAX_REPORTED_DELAYS: usize = 10;

/// Returns the change set that a published one has reverted.
pub fn reverted_by(set: &pb::ChangeSet) -> Option<i64> {
    (set.reverts != 0 && set.state() == pb::change_set::State::Published).then_some(set.reverts)
}

fn with_step(set: &pb::ChangeSet, step: pb::ChangeSetStep) -> pb::ChangeSet {
    let mut set = set.clone();
    set.steps.push(step);
    set
}

/// Plans the end as the leader, and replaces the view's differences with those that it writes.
pub fn plan(view: &mut View<'_>) -> Result<Plan, Status> {
    let (state, id) = (view.state, view.set.id);
    let (differences, kept) = period::undo(view);
    let revert = records::newest_first(state).find(|other| reverted_by(other) == Some(id));
    let (kind, comment, differences) = match (revert, kept) {
        (Some(revert), _) => (
            Kind::Ended,
            format!("Change set {} reverted it.", revert.id),
            Vec::new(),
        ),
        (None, Some(kept)) => (Kind::Conflict, kept, differences),
        (None, None) => (
            Kind::Ended,
            "The earlier values are restored.".to_owned(),
            differences,
        ),
    };
    view.differences = differences;
    check_rules(view).map_err(|error| errors::of_command(error.into()))?;
    let mut set = with_step(&view.set, steps::step(kind, view.caller, &comment));
    set.awaits_end = false;
    let mut txn = records::rewrite(set.clone());
    txn.compare.extend(steps::bases(view, "nothing was restored")?);
    // The store leaves the rules to `check_rules`, so none may be set in between.
    txn.compare.push(Compare {
        key: PROTECT_PREFIX.into(),
        range_end: prefix_range_end(PROTECT_PREFIX),
        result: CompareResult::Less,
        target: CompareTarget::Mod(state.revision() + 1),
    });
    txn.success.extend(steps::writes(&view.differences));
    Ok(Plan {
        cost_bytes: PUT_COST_BYTES + set.encoded_len() + steps::cost_of_values(view),
        comment: Some(format!("end of {}", steps::history_comment(&set))),
        command: Some(publication(txn, view.consent())),
        set,
    })
}

/// The end was approved with the start, so it must not depend on an approver who has left since. The store would count
/// only present approvers, unless root overrides the rules.
fn publication(txn: Txn, mut consent: Consent) -> Command {
    consent.emergency = true;
    Command::Publish(Publication {
        txn,
        consent: Box::new(consent),
        ..Publication::default()
    })
}

/// Only a rule that was set after the start can refuse the end.
fn check_rules(view: &View<'_>) -> Result<(), ProtectionError> {
    let (state, consent) = (view.state, view.consent());
    let is_new = |rule: &Protection| {
        let stored = state.get(&Protection::key(&rule.prefix));
        stored.is_some_and(|it| it.mod_revision() > records::published_revision(&view.set))
    };
    view.keys()
        .try_for_each(|key| match state.protections_of(key).any(is_new) {
            true => state.check_publishable(key, &consent),
            false => state.check_not_frozen(KeyRange::Single(key)),
        })
}

/// Records why the start or the end has to wait, unless that is known already.
pub fn delay(state: &State, set: pb::ChangeSet, leader: &Caller, reason: &str) -> Plan {
    let comment = match set.awaits_end {
        true => format!("The end is delayed, and follows as soon as possible. {reason}"),
        false => format!("The start is held back, and follows as soon as possible. {reason}"),
    };
    let reported = set
        .steps
        .iter()
        .rev()
        .take_while(|step| step.kind() == Kind::Missed);
    if reported.clone().count() >= MAX_REPORTED_DELAYS || reported.take(1).any(|step| step.comment == comment)
    {
        return Plan::unchanged(set);
    }
    Plan::even_if_full(
        state,
        with_step(&set, steps::step(Kind::Missed, leader, &comment)),
    )
}

/// Makes a running change permanent.
pub fn cancel(view: &View<'_>, comment: &str) -> Result<Plan, Status> {
    let id = view.set.id;
    view.check_writer()?;
    if view.needs_approval() && !view.access.is_root() {
        return Err(Status::permission_denied(format!(
            "cfgstore: the keys of change set {id} need approval, so only root can cancel its end; propose the values again once it has ended"
        )));
    }
    if !view.set.awaits_end {
        return Err(Status::failed_precondition(format!(
            "cfgstore: change set {id} is not waiting for its end, so there is none to cancel"
        )));
    }
    let comment = format!("The end is cancelled, so the change stays. {comment}");
    let mut set = with_step(
        &view.set,
        steps::step(Kind::Unscheduled, view.caller, comment.trim_end()),
    );
    set.awaits_end = false;
    set.period.get_or_insert_default().end_unix_ms = 0;
    Ok(Plan::even_if_full(view.state, set))
}
