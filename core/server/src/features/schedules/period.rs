//! Plans the step that gives an open change set a *period*: a start, and perhaps an end that restores the earlier
//! values.
//!
//! A change set is a reviewed proposal to change several keys, with one *difference* for each: its old value (the
//! *base*) and its proposed one. Approvals cover the period, so a new one voids them. A change set with a period is
//! merged field by field with what its keys hold at the start, and so survives edits of other fields in the meantime.

use bytes::Bytes;
use cfgstore_notify::rfc3339;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_store::Command;
use prost::Message;
use tonic::Status;

use super::wording::ScheduleError;
use super::{DAY_MS, MAX_DAYS_AHEAD, check_not_under_access_rule, plan_storing_schedule, validate_schedule};
use crate::features::change_sets::forecast::{Forecast, value_after};
use crate::features::change_sets::view::ChangeSetView;
use crate::features::change_sets::{PlannedStep, period, records, steps};

/// Plans the step that sets a period. It makes the checks of the publication, except those of the approvals and the
/// schemas. Afterwards, the view has the period and the merged differences.
pub fn plan_set_period(
    view: &mut ChangeSetView<'_>,
    request: pb::SetPeriodRequest,
    max_bytes: usize,
    cluster_id: u64,
) -> Result<PlannedStep, Status> {
    check_may_set_period(view)?;
    let new_period = request.period.unwrap_or_default();
    let schedule = validate_period(new_period, request.grace_ms)?;
    if view.rules().iter().any(|rule| rule.requires_release) {
        return Err(ScheduleError::RuleRequiresRelease.into());
    }

    // Start again from the proposal, because the view may be merged for an earlier period.
    view.differences = period::proposed_differences(view);
    // A merge applies only the fields that differ from the base. Suppose that a temporary change had set a field to 2
    // when this change set proposed 2: the field would be left out, and return to its old value at the other's end.
    // With `from_permanent`, the bases become the values without temporary changes, so that the field is set. These
    // differences are stored below.
    let rebased_entries = if request.from_permanent {
        rebase_without_temporary_changes(view)
    } else {
        None
    };
    let proposed = view.differences.clone();
    // The publication stores the merged values beside the keys, so the values must fit into its command twice.
    if view.differences.iter().map(Message::encoded_len).sum::<usize>() > max_bytes {
        return Err(ScheduleError::TooLargeForPeriod { max_bytes }.into());
    }

    // Check that the change set could start in the new period.
    let old_period = view.set.period.replace(new_period);
    period::merge_with_current(view);
    if let Some(conflicting) = view.differences.iter().find(|difference| difference.conflict) {
        return Err(steps::key_changed_error(
            &conflicting.key,
            conflicting.base_revision,
            "nothing was scheduled",
        ));
    }
    period::check_no_overlap(view, &proposed, |other| {
        period::is_scheduled_during(new_period, other)
    })?;

    let mut comment = format!("{}: publication", rfc3339(new_period.start_unix_ms));
    if new_period.end_unix_ms != 0 {
        comment += &format!(", until {}", rfc3339(new_period.end_unix_ms));
    }
    let is_changed = old_period != Some(new_period) || rebased_entries.is_some();
    if is_changed {
        if void_approvals(&mut view.set) {
            comment += "; earlier approvals no longer count";
        }
        // `plan_storing_schedule` does nothing if the schedule is unchanged, as it can be with the same start. Clearing
        // it forces the write.
        view.set.schedule = None;
    }

    let mut plan = plan_storing_schedule(view, schedule, &comment, cluster_id)?;
    if let Some(entries) = rebased_entries
        && let Some(Command::Publish(publication)) = &mut plan.command
    {
        plan.cost_bytes += entries.len();
        let put_entries = records::put_or_delete(records::entries_key(view.set.id), Some(entries));
        publication.txn.success.push(put_entries);
    }
    Ok(plan)
}

/// Fails unless the change set is open, is no amendment (the replacement of a running one), and the caller is its
/// author or root.
fn check_may_set_period(view: &ChangeSetView<'_>) -> Result<(), Status> {
    check_not_under_access_rule(view)?;
    view.check_may_write()?;
    steps::check_open(&view.set)?;

    // Whoever chooses the times must not also approve them. So only the author and root may, who are exactly those that
    // may discard it.
    if view.check_may_discard().is_err() {
        return Err(ScheduleError::PeriodNeedsAuthorOrRoot.into());
    }
    if view.set.amends != 0 {
        return Err(ScheduleError::PeriodOfAmendment.into());
    }
    Ok(())
}

/// Voids all approvals by clearing their `user`, without which they stay in the record but do not count. Returns
/// whether any counted until now.
fn void_approvals(set: &mut pb::ChangeSet) -> bool {
    let mut has_voided = false;
    for step in &mut set.steps {
        if step.kind() == Kind::Approved && !step.user.is_empty() {
            step.user.clear();
            has_voided = true;
        }
    }
    has_voided
}

/// Replaces the bases of a proposal by the values that its keys would have had without the temporary changes that were
/// running then. Returns the encoded differences for the store, or `None` if they are unchanged.
fn rebase_without_temporary_changes(view: &mut ChangeSetView<'_>) -> Option<Bytes> {
    let forecast = Forecast::of(view.state);
    let proposed = view.differences.clone();
    let entries = view.state.get(&records::entries_key(view.set.id))?;
    let proposed_at = entries.create_revision();

    for running in forecast
        .change_sets()
        .filter(|set| records::was_running(set, proposed_at))
    {
        for (index, theirs) in forecast.shared_differences(&proposed, running.id) {
            view.differences[index].base = value_after(running, &theirs, &view.differences[index].base);
        }
    }

    if view.differences == proposed {
        return None;
    }
    let files = records::files(view.state, view.set.id);
    Some(records::encode_entries(&view.differences, &[], files))
}

/// Checks a period, and returns the schedule of its start.
fn validate_period(period: pb::Period, grace_ms: u64) -> Result<pb::Schedule, Status> {
    let mut schedule = validate_schedule(pb::Schedule {
        at_unix_ms: period.start_unix_ms,
        grace_ms,
        release: None,
    })?;
    if period.end_unix_ms != 0 {
        let length_ms = period.end_unix_ms.saturating_sub(period.start_unix_ms);
        if !(1..=(MAX_DAYS_AHEAD * DAY_MS) as i64).contains(&length_ms) {
            return Err(ScheduleError::EndOutOfRange {
                max_days: MAX_DAYS_AHEAD,
            }
            .into());
        }
        // The grace is the time by which the start may be late. After an outage, the rest of a temporary change such as
        // a sale is still wanted, so the start may be late until just before the end.
        schedule.grace_ms = length_ms as u64 - 1;
    }
    Ok(schedule)
}
