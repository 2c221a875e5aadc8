//! Plans an *amendment*: a new change set that replaces a running temporary one, with other values or another end.
//!
//! A change set is a reviewed proposal to change several keys. A *temporary* one has an *end*, the time at which the
//! leader restores the earlier values, and is *running* from its publication until then.
//!
//! The amendment has reviews of its own, so the record of the first change set keeps what was approved. Publishing the
//! amendment ends the first without restoring anything. The amendment's own end restores the values from before both.

use std::collections::BTreeMap;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::Intent;
use pb::change_set_step::Kind;
use tonic::Status;

use super::forecast::Forecast;
use super::proposal::{ChangeSetDraft, ProposalChecks};
use super::view::ChangeSetView;
use super::{PlannedStep, period, records, revert, steps};

/// The end of an amendment is at most 366 days from now.
const MAX_DURATION_MS: i64 = 366 * 24 * 3_600_000;

/// Plans the amendment of the change set in `view`. In the request, `values_from` is the id of an open change set that
/// supplies new values, and `end_unix_ms` is the new end. Each is 0 if it is not given.
pub fn plan_amendment(
    view: &ChangeSetView<'_>,
    request: &pb::AmendChangeSetRequest,
    checks: &impl ProposalChecks,
) -> Result<PlannedStep, Status> {
    let forecast = Forecast::of(view.state);
    view.check_may_write()?;
    steps::find_amendable(&forecast, view.set.id)?;
    steps::check_comment(&request.comment)?;
    let period = new_period(view, request)?;

    // The amendment keeps the present values, except where an open change set supplies new ones.
    let mut values: BTreeMap<_, _> = view
        .differences
        .iter()
        .map(|difference| (difference.key.clone(), forecast.version_of(&difference.key).value))
        .collect();
    let mut description = vec![
        revert::title_line("Amend", &view.set),
        request.comment.trim().to_owned(),
    ];
    let mut source_of_values = None;
    if request.values_from != 0 {
        let source = find_source(view, request.values_from)?;
        values.extend(
            source
                .differences
                .into_iter()
                .map(|difference| (difference.key, difference.proposed)),
        );
        description.push(revert::title_line("Values of", &source.set));
        source_of_values = Some(source.set);
    }
    description.retain(|line| !line.is_empty());

    // Draft the new change set, and check that no other scheduled one sets the same fields during its period.
    let differences = values
        .into_iter()
        .map(|(key, value)| forecast.difference_to(&key, value))
        .collect();
    let mut draft = ChangeSetDraft::new(
        checks,
        view.state,
        view.caller,
        &description.join("\n"),
        differences,
        // Unlike an ordinary proposal, an amendment may delete the variables of an environment.
        Intent::Deleting,
    )?;
    draft.set.amends = view.set.id;
    draft.set.period = Some(period);
    let is_concurrent = |other: &pb::ChangeSet| period::is_scheduled_during(period, other);
    period::check_no_overlap(
        &revert::view_of_draft(&draft, view),
        &draft.differences,
        is_concurrent,
    )?;
    if let Some(source) = source_of_values {
        discard_source(view, source, &mut draft);
    }

    // As with a revert, the amendment is published at once unless it needs approvals or `propose` is set.
    revert::publish_or_propose(draft, view, request.propose)
}

/// Returns the period of the amendment, which starts now. Without a new end, it keeps that of the amended change set.
fn new_period(view: &ChangeSetView<'_>, request: &pb::AmendChangeSetRequest) -> Result<pb::Period, Status> {
    let now = view.now_unix_ms;
    let old_end = records::end_unix_ms(&view.set);
    let end_unix_ms = if request.end_unix_ms == 0 {
        old_end
    } else {
        request.end_unix_ms
    };

    let is_in_range = (now + 1..=now + MAX_DURATION_MS).contains(&end_unix_ms);
    let changes_nothing = end_unix_ms == old_end && request.values_from == 0;
    if !is_in_range || changes_nothing {
        return Err(Status::invalid_argument(
            "cfgstore: an amendment needs new values or a new end, and its end must be within the next 366 days",
        ));
    }
    Ok(pb::Period {
        start_unix_ms: now,
        end_unix_ms,
    })
}

/// Finds the open change set that supplies the new values. The amendment discards it, so the caller needs that right.
fn find_source<'a>(view: &ChangeSetView<'a>, id: i64) -> Result<ChangeSetView<'a>, Status> {
    let source = ChangeSetView::find(view.state, view.caller, id)?;
    source.check_may_write()?;
    source.check_may_discard()?;
    steps::check_open(&source.set)?;
    steps::check_bases(&source, "nothing was amended")?;
    Ok(source)
}

/// Makes the command that stores the amendment also discard the change set whose values it takes.
fn discard_source(view: &ChangeSetView<'_>, mut source: pb::ChangeSet, amendment: &mut ChangeSetDraft) {
    source.set_state(pb::change_set::State::Discarded);
    // A discarded change set must not be published at its scheduled time.
    source.schedule = None;
    source.scheduler = None;
    let comment = steps::replaced_by_comment(amendment.set.id);
    source
        .steps
        .push(steps::new_step(Kind::Discarded, view.caller, &comment));
    records::extend_txn(&mut amendment.txn, records::update_txn(source));
}
