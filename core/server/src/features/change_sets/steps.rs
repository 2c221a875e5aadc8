//! Plans the steps after a proposal. Each command requires the state that its plan has seen.

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_notify::one_line;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::release_key;
use cfgstore_store::{Caller, Command, Compare, Consent, KeyRange, Publication, State as Store, Txn, TxnOp};
use pb::change_set::State;
use pb::change_set_step::Kind;
use prost::Message;
use tonic::Status;

use super::forecast::Forecast;
use super::seen::MAX_DIGESTS;
use super::view::View;
use super::{Plan, period, records, timeline};
use crate::context::{Context, PUT_COST_BYTES};
use crate::features::history;
use crate::{auth, errors};

const MAX_COMMENT_BYTES: usize = 1_024;
/// A comment of the history is one line of at most 1,024 bytes.
pub const EXCERPT_CHARS: usize = 240;
const MAX_APPROVERS: usize = 32;

pub fn step(kind: Kind, caller: &Caller, comment: &str) -> pb::ChangeSetStep {
    pb::ChangeSetStep {
        kind: kind.into(),
        author: Some(history::author(caller)),
        time_unix_ms: now_unix_ms() as i64,
        comment: comment.to_owned(),
        user: caller.user.clone().unwrap_or_default(),
        seen: Vec::new(),
    }
}

pub fn conflict(key: &[u8], base_revision: i64, effect: &str) -> Status {
    errors::changed_since(
        base_revision,
        cause!(
            "{} was {} meanwhile",
            auth::keys_text(KeyRange::Single(key)),
            if base_revision == 0 {
                "created"
            } else {
                "modified or deleted"
            }
        )
        .hint(format!("{effect}, compare the values and propose again")),
    )
}

pub fn writes(differences: &[pb::Difference]) -> Vec<TxnOp> {
    let write =
        |difference: &pb::Difference| records::write(difference.key.clone(), difference.proposed.clone());
    differences.iter().map(write).collect()
}

/// Returns the violations of the schemas that publishing would cause. The caller must be on a worker.
pub fn violations(ctx: &Context, state: &Store, differences: &[pb::Difference]) -> pb::Violations {
    let txn = Txn {
        success: writes(differences),
        ..Txn::default()
    };
    ctx.validator.violations(state, &Command::Txn(txn))
}

/// Fails if publishing would violate a schema. The caller must be on a worker.
pub fn check_schemas(ctx: &Context, view: &View<'_>) -> Result<(), Status> {
    match violations(ctx, view.state, &view.differences) {
        found if found.count > 0 => Err(crate::violations::refusal(found)),
        _ => Ok(()),
    }
}

/// Returns the sentence with which the leader explains a step of its own.
pub fn because(effect: &str, cause: &Status) -> String {
    let cause = cause.message().trim_start_matches("cfgstore: ");
    format!("{effect}: {}.", one_line(cause, 200))
}

pub fn cost_of_values(view: &View<'_>) -> usize {
    let cost = |difference: &pb::Difference| PUT_COST_BYTES + difference.encoded_len();
    view.differences.iter().map(cost).sum()
}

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

pub fn check_open(set: &pb::ChangeSet) -> Result<(), Status> {
    let (id, state) = (set.id, set.state().as_str_name().to_lowercase());
    Err(Status::failed_precondition(match set.state() {
        State::Open => return Ok(()),
        State::Releasing => {
            format!("cfgstore: change set {id} is being released; advance or withdraw its release")
        }
        _ => format!("cfgstore: change set {id} was {state}; for a further change, propose a new one"),
    }))
}

/// Fails for a change set with a period, because `step` would ignore that.
pub fn check_no_period(set: &pb::ChangeSet, step: &str) -> Result<(), Status> {
    match set.period {
        None => Ok(()),
        Some(_) => Err(Status::failed_precondition(format!(
            "cfgstore: change set {} was scheduled with an end or to merge, which {step} would lose; schedule it that way again, or propose a new one",
            set.id
        ))),
    }
}

/// Returns the comparisons which require that no key has changed since the proposal.
pub fn bases(view: &View<'_>, effect_of_conflict: &str) -> Result<Vec<Compare>, Status> {
    let base = |difference: &pb::Difference| match View::has_changed(view.state, difference) {
        true => Err(conflict(
            &difference.key,
            difference.base_revision,
            effect_of_conflict,
        )),
        false => Ok(records::unchanged(
            difference.key.clone(),
            difference.base_revision,
        )),
    };
    view.differences.iter().map(base).collect()
}

pub fn running(forecast: &Forecast<'_>, id: i64) -> Result<pb::ChangeSet, Status> {
    forecast.running(id).cloned().ok_or_else(|| Status::failed_precondition(format!(
        "cfgstore: change set {id} is not a running temporary change, so it cannot be amended; propose the values, and schedule them with an end"
    )))
}

pub fn replaced_by(id: i64) -> String {
    format!("Change set {id} replaces it.")
}

/// Plans an approval of the times and values that the reviewer has seen.
pub fn approve(view: &View<'_>, review: &pb::ReviewChangeSetRequest) -> Result<Plan, Status> {
    let is_compared = !review.timelines_digest.is_empty() && !records::is_closed(&view.set);
    let timelines = timeline::of_change_set(view, 0);
    // Released clients and scripts send no digest, and their schedules must still run. But only a reviewer who names
    // the values, or who answers the report of a held start, can approve another audience of a flag.
    let is_answer = |id: &i64| *id == view.set.id && records::was_held(&view.set) && view.has_approved(&[]);
    let is_covered = |it: &&Bytes| is_compared || timelines.other_audiences.get(*it).is_none_or(is_answer);
    let results = &Vec::from_iter(timelines.unseen.iter().filter(is_covered).cloned());
    let (plan, id) = (
        plan_with(view, Kind::Approved, &review.comment, results)?,
        view.set.id,
    );
    if view.set.period != review.period {
        return Err(Status::failed_precondition(format!(
            "cfgstore: the start or end of change set {id} is not the one that you saw; review it again, in the console or with a current cfgctl"
        )));
    }
    if is_compared && timelines.digest() != review.timelines_digest {
        return Err(Status::failed_precondition(format!(
            "cfgstore: the values over time of change set {id} are not those that you saw; review it again"
        )));
    }
    Ok(plan)
}

pub fn plan(view: &View<'_>, kind: Kind, comment: &str) -> Result<Plan, Status> {
    plan_with(view, kind, comment, &[])
}

/// An approval covers the results with the digests `seen`.
fn plan_with(view: &View<'_>, kind: Kind, comment: &str, seen: &[Bytes]) -> Result<Plan, Status> {
    let next = check_caller(view, kind)?;
    check_comment(comment)?;
    if kind == Kind::Emergency && comment.trim().is_empty() {
        return Err(Status::invalid_argument("cfgstore: an emergency needs a reason"));
    }
    let (set, id) = (&view.set, view.set.id);
    let mut plan = Plan {
        set: set.clone(),
        command: None,
        cost_bytes: PUT_COST_BYTES + set.encoded_len(),
        comment: None,
    };
    let is_repeated = match kind {
        Kind::Approved => view.has_approved(seen),
        _ => set.state() == next,
    };
    if is_repeated {
        return Ok(plan);
    }
    check_open(set)?;
    if kind == Kind::Approved && view.consent().approvers.len() >= MAX_APPROVERS {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: a change set takes at most {MAX_APPROVERS} approvals; publish it, or propose a new one"
        )));
    }
    plan.set.set_state(next);
    plan.set.records_seen |= !records::is_approved(view.state, set, &view.differences);
    if next != State::Open {
        (plan.set.schedule, plan.set.scheduler) = (None, None);
    }
    plan.set.awaits_end = next == State::Published && records::end_unix_ms(set) != 0;
    let mut step = pb::ChangeSetStep {
        seen: seen.to_vec(),
        ..step(kind, view.caller, comment)
    };
    // A further approval takes the place of the user's earlier one.
    let is_earlier =
        |it: &&mut pb::ChangeSetStep| [kind, it.kind()] == [Kind::Approved; 2] && it.user == step.user;
    if let Some(earlier) = plan.set.steps.iter_mut().find(is_earlier) {
        earlier.user.clear();
        step.seen.append(&mut earlier.seen);
        step.seen.truncate(MAX_DIGESTS);
    }
    plan.set.steps.push(step);
    let mut txn = records::rewrite(plan.set.clone());
    if let Some(period) = set.period.filter(|_| next == State::Published) {
        let forecast = Forecast::of(view.state);
        if set.amends != 0 {
            let mut amended = running(&forecast, set.amends)?;
            amended.awaits_end = false;
            amended
                .steps
                .push(self::step(Kind::Ended, view.caller, &replaced_by(id)));
            let Txn { compare, success, .. } = records::rewrite(amended);
            txn.compare.extend(compare);
            txn.success.extend(success);
        }
        period::check_start(view, period, kind == Kind::Emergency)?;
        // The end and a revert restore what the publication replaces, which may differ from what the author saw.
        let entries = records::encode_entries(
            &forecast.without(set.amends, &view.differences),
            &period::as_proposed(view),
        );
        plan.cost_bytes += entries.len();
        txn.success
            .push(records::write(records::entries_key(id), Some(entries)));
    }
    plan.command = Some(if next == State::Published {
        plan.cost_bytes += cost_of_values(view);
        plan.comment = Some(match kind {
            Kind::Emergency => format!("change set {id}, emergency: {}", one_line(comment, EXCERPT_CHARS)),
            _ => history_comment(set),
        });
        publication(view, txn, kind == Kind::Emergency)?
    } else if next == State::Open {
        Command::ServerTxn(txn)
    } else {
        plan.cost_bytes = 0;
        even_if_full(view.state, txn)
    });
    Ok(plan)
}

/// Returns a command for a write of a change set's state that must work in a full store. During an alarm, it has the form
/// of a withdrawal, which is the only put that members of every version then apply.
pub fn even_if_full(state: &Store, mut txn: Txn) -> Command {
    if state.alarms().is_empty() {
        return Command::ServerTxn(txn);
    }
    // No release has the id 0, so this deletes nothing.
    txn.success.push(records::write(release_key(0).into(), None));
    Command::Release(Publication {
        txn,
        ..Publication::default()
    })
}

/// Checks that the caller may take a step, and returns the state after it.
fn check_caller(view: &View<'_>, kind: Kind) -> Result<State, Status> {
    let (allowed, next) = match kind {
        Kind::Approved => (view.check_approver(), State::Open),
        Kind::Rejected => (view.check_rejecter(), State::Rejected),
        Kind::Discarded => (view.check_discarder(), State::Discarded),
        Kind::Published => (view.check_writer(), State::Published),
        Kind::Emergency => (view.check_emergency(), State::Published),
        _ => {
            return Err(Status::invalid_argument(
                "cfgstore: a review needs the verdict APPROVE or REJECT",
            ));
        }
    };
    allowed.map(|()| next)
}

/// The store checks the bases and approvals again when it applies the command.
fn publication(view: &View<'_>, mut txn: Txn, emergency: bool) -> Result<Command, Status> {
    txn.compare.extend(bases(view, "nothing was published")?);
    let consent = Consent {
        emergency,
        ..view.consent()
    };
    let approved = view
        .keys()
        .try_for_each(|key| view.state.check_publishable(key, &consent));
    approved.map_err(|error| errors::of_command(error.into()))?;
    txn.success.extend(writes(
        &Forecast::of(view.state).to_write(&view.set, &view.differences),
    ));
    Ok(Command::Publish(Publication {
        txn,
        consent: Box::new(consent),
        amends: view.set.amends != 0,
        ..Publication::default()
    }))
}
