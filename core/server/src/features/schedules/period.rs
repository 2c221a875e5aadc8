//! Plans the step that gives a change set a start and an end, which its approvals then cover.

use bytes::Bytes;
use cfgstore_notify::rfc3339;
use cfgstore_proto::cfgstore::v1::{self as pb, change_set_step::Kind};
use cfgstore_store::Command;
use prost::Message;
use tonic::Status;

use super::{DAY_MS, MAX_DAYS_AHEAD, check_caller, checked, store};
use crate::features::change_sets::forecast::{Forecast, left_by};
use crate::features::change_sets::view::View;
use crate::features::change_sets::{Plan, period, records, steps};

/// Makes the checks of the publication, except those of the approvals and the schemas, and leaves the view merged.
pub fn plan(
    view: &mut View<'_>,
    request: pb::SetPeriodRequest,
    max_bytes: usize,
    cluster_id: u64,
) -> Result<Plan, Status> {
    check_caller(view)?;
    view.check_writer()?;
    steps::check_open(&view.set)?;
    // Whoever chooses the times must not be one of their approvers.
    view.check_discarder().map_err(|_| {
            Status::permission_denied("cfgstore: only its author and root can give a change set an end, or let it merge; ask the author")
        })?;
    if view.set.amends != 0 {
        return Err(Status::failed_precondition(
            "cfgstore: an amendment starts when it is published; to change its end, discard it and amend again",
        ));
    }
    let new = request.period.unwrap_or_default();
    let schedule = schedule_of(new, request.grace_ms)?;
    if view.rules().iter().any(|rule| rule.requires_release) {
        return Err(Status::failed_precondition(
            "cfgstore: a rule requires a release of these keys, and a release can neither end nor merge; schedule a release instead",
        ));
    }
    view.differences = period::as_proposed(view);
    let entries = request.from_permanent.then(|| restate(view)).flatten();
    let proposed = view.differences.clone();
    // The publication stores the merged values beside the keys.
    if view.differences.iter().map(Message::encoded_len).sum::<usize>() > max_bytes {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: a change set that ends or merges has at most {max_bytes} bytes of old and new values; propose it in parts"
        )));
    }
    let is_new = view.set.period.replace(new) != Some(new) || entries.is_some();
    period::rebase(view);
    if let Some(it) = view.differences.iter().find(|it| it.conflict) {
        return Err(steps::conflict(
            &it.key,
            it.base_revision,
            "nothing was scheduled",
        ));
    }
    period::check_alone(view, &proposed, |other| period::is_during(new, other))?;
    let mut comment = format!("{}: publication", rfc3339(new.start_unix_ms));
    if new.end_unix_ms != 0 {
        comment += &format!(", until {}", rfc3339(new.end_unix_ms));
    }
    let approvals = view
        .set
        .steps
        .iter_mut()
        .filter(|it| is_new && it.kind() == Kind::Approved);
    if approvals
        .map(|it| std::mem::take(&mut it.user))
        .filter(|user| !user.is_empty())
        .count()
        > 0
    {
        comment += "; earlier approvals no longer count";
    }
    if is_new {
        view.set.schedule = None;
    }
    let mut plan = store(view, schedule, &comment, cluster_id)?;
    if let Some((entries, Command::Publish(publication))) = entries.zip(plan.command.as_mut()) {
        plan.cost_bytes += entries.len();
        publication
            .txn
            .success
            .push(records::write(records::entries_key(view.set.id), Some(entries)));
    }
    Ok(plan)
}

/// Restates a proposal against the values that its keys had without the change sets that were running then. Returns
/// its record, if that differs.
fn restate(view: &mut View<'_>) -> Option<Bytes> {
    let (forecast, proposed) = (Forecast::of(view.state), view.differences.clone());
    let proposed_at = view
        .state
        .get(&records::entries_key(view.set.id))?
        .create_revision();
    for running in forecast.sets().filter(|it| records::was_running(it, proposed_at)) {
        for (index, theirs) in forecast.common(&proposed, running.id) {
            view.differences[index].base = left_by(running, &theirs, &view.differences[index].base);
        }
    }
    (view.differences != proposed).then(|| records::encode_entries(&view.differences, &[]))
}

fn schedule_of(period: pb::Period, grace_ms: u64) -> Result<pb::Schedule, Status> {
    let mut schedule = checked(pb::Schedule {
        at_unix_ms: period.start_unix_ms,
        grace_ms,
        release: None,
    })?;
    if period.end_unix_ms != 0 {
        let length_ms = period.end_unix_ms.saturating_sub(period.start_unix_ms);
        if !(1..=(MAX_DAYS_AHEAD * DAY_MS) as i64).contains(&length_ms) {
            return Err(Status::invalid_argument(format!(
                "cfgstore: the end must come after the start, and at most {MAX_DAYS_AHEAD} days later"
            )));
        }
        // After an outage, the rest of a sale is still wanted.
        schedule.grace_ms = length_ms as u64 - 1;
    }
    Ok(schedule)
}
