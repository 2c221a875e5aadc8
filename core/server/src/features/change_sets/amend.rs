//! Plans the change set that replaces a running temporary one, with other values or another end.
//!
//! It has reviews of its own, so the record of the first keeps what was approved. Its publication ends the first
//! without restoring anything, and its own end restores the values from before both.

use std::collections::BTreeMap;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Command, Intent, Publication, Txn};
use pb::change_set_step::Kind;
use tonic::Status;

use super::forecast::Forecast;
use super::proposal::{Checks, Draft};
use super::view::View;
use super::{Plan, period, records, revert, steps};

const MAX_AHEAD_MS: i64 = 366 * 24 * 3_600_000;

pub fn plan(
    view: &View<'_>,
    request: &pb::AmendChangeSetRequest,
    checks: &impl Checks,
) -> Result<Plan, Status> {
    let (id, now, forecast) = (view.set.id, view.now_unix_ms, Forecast::of(view.state));
    view.check_writer()?;
    steps::running(&forecast, id)?;
    steps::check_comment(&request.comment)?;
    let old_end = records::end_unix_ms(&view.set);
    let end_unix_ms = Some(request.end_unix_ms).filter(|it| *it != 0).unwrap_or(old_end);
    if !(now + 1..=now + MAX_AHEAD_MS).contains(&end_unix_ms)
        || end_unix_ms == old_end && request.values_from == 0
    {
        return Err(Status::invalid_argument(
            "cfgstore: an amendment needs new values or a new end, and its end must be within the next 366 days",
        ));
    }
    let mut values = BTreeMap::from_iter(
        view.differences
            .iter()
            .map(|it| (it.key.clone(), forecast.get(&it.key).0)),
    );
    let mut lines = vec![
        revert::title("Amend", &view.set),
        request.comment.trim().to_owned(),
    ];
    let mut source = None;
    if request.values_from != 0 {
        let found = View::find(view.state, view.caller, request.values_from)?;
        found
            .check_writer()
            .and(found.check_discarder())
            .and(steps::check_open(&found.set))?;
        steps::bases(&found, "nothing was amended")?;
        values.extend(found.differences.into_iter().map(|it| (it.key, it.proposed)));
        lines.push(revert::title("Values of", &found.set));
        source = Some(found.set);
    }
    lines.retain(|line| !line.is_empty());
    let differences = values
        .into_iter()
        .map(|(key, value)| forecast.difference(&key, value))
        .collect();
    let mut draft = Draft::new(
        checks,
        view.state,
        view.caller,
        &lines.join("\n"),
        differences,
        Intent::Deleting,
    )?;
    let period = pb::Period {
        start_unix_ms: now,
        end_unix_ms,
    };
    (draft.set.amends, draft.set.period) = (id, Some(period));
    period::check_alone(&revert::view_of(&draft, view), &draft.differences, |other| {
        period::is_during(period, other)
    })?;
    if let Some(mut set) = source {
        set.set_state(pb::change_set::State::Discarded);
        (set.schedule, set.scheduler) = (None, None);
        set.steps.push(steps::step(
            Kind::Discarded,
            view.caller,
            &steps::replaced_by(draft.set.id),
        ));
        let Txn { compare, success, .. } = records::rewrite(set);
        draft.txn.compare.extend(compare);
        draft.txn.success.extend(success);
    }
    let mut plan = revert::publish_or_propose(draft, view, request.propose)?;
    plan.command = plan.command.map(|command| match command {
        Command::ServerTxn(txn) => Command::Publish(Publication {
            txn,
            amends: true,
            ..Publication::default()
        }),
        publication => publication,
    });
    Ok(plan)
}
