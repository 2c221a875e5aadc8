//! The values of keys over time: now, after a write or a publication, and after each pending start and end.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::paths::sealed;
use cfgstore_promotion::overlap;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Access, KeyRange, State};
use pb::timeline_step::{Kind, Outcome};
use prost::Message;

use super::forecast::Forecast;
use super::view::View;
use super::{period, records, seen};

/// These bound the work and the response. No approval covers the steps beyond them.
const MAX_STEPS: usize = 100;
const MAX_EXAMINED_BYTES: usize = 16 << 20;

#[derive(Default)]
pub struct Timelines {
    pub keys: Vec<pb::Timeline>,
    /// The digests of the results in them that still need an approval.
    pub unseen: Vec<Bytes>,
    /// Those that give a flag an audience which its proposal did not name, each with its change set.
    pub other_audiences: BTreeMap<Bytes, i64>,
}

impl Timelines {
    /// Leaves the outcomes out, because another reviewer's approval changes them.
    pub fn digest(&self) -> String {
        let steps = self
            .keys
            .iter()
            .flat_map(|it| it.steps.iter().map(|step| (&it.key, &step.value)));
        seen::digest(&[0], steps)
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect()
    }
}

struct Step {
    kind: Kind,
    at_unix_ms: i64,
    set: pb::ChangeSet,
    differences: Vec<pb::Difference>,
}

/// Returns a change set's start, if that is still to come, and its end.
fn steps_of(set: &pb::ChangeSet, differences: &[pb::Difference], start: Option<(Kind, i64)>) -> Vec<Step> {
    let end = Some((Kind::End, records::end_unix_ms(set))).filter(|it| it.1 != 0);
    let step = |(kind, at_unix_ms)| Step {
        kind,
        at_unix_ms,
        set: set.clone(),
        differences: differences.to_vec(),
    };
    start.into_iter().chain(end).map(step).collect()
}

/// A start is secret unless the caller may read all its keys. An end only restores what the history shows anyway.
fn pending(forecast: &Forecast<'_>, access: Access<'_>, prefix: &[u8]) -> Vec<Step> {
    let mut steps = Vec::new();
    let is_near = |it: &pb::ChangeSet| it.prefix.starts_with(prefix) || prefix.starts_with(&it.prefix);
    for set in forecast
        .sets()
        .filter(|it| records::is_scheduled(it) && is_near(it))
    {
        let mut differences = forecast.differences(set.id);
        differences.retain(|it| access.may_read(KeyRange::Single(&it.key)));
        if set.awaits_end || differences.len() as u64 == set.keys {
            let start = set.schedule.as_ref().map(|it| (Kind::Start, it.at_unix_ms));
            steps.extend(steps_of(set, &differences, start));
        }
    }
    steps
}

fn keys_of(steps: &[Step]) -> BTreeSet<Bytes> {
    steps
        .iter()
        .flat_map(|it| &it.differences)
        .map(|it| it.key.clone())
        .collect()
}

pub fn of_writes(state: &State, access: Access<'_>, request: &pb::TimelinesRequest) -> pb::TimelinesResponse {
    let (forecast, mut response) = (Forecast::of(state), pb::TimelinesResponse::default());
    let mut steps = pending(&forecast, access, &request.prefix);
    let mut keys = keys_of(&steps);
    if request.writes.is_empty() {
        keys.retain(|key| key.starts_with(&request.prefix));
        let is_sealed = |key: &&Bytes| {
            state
                .get(key)
                .is_some_and(|it| sealed::content(it.value()).is_some())
        };
        response.sealed_keys = keys.iter().filter(is_sealed).cloned().collect();
        response.keys = Vec::from_iter(keys);
        return response;
    }
    let writes = request.writes.iter().filter(|it| keys.remove(&it.key));
    let mut writes = Vec::from_iter(writes.map(|it| forecast.difference(&it.key, it.proposed.clone())));
    writes.sort_by(|one, other| one.key.cmp(&other.key));
    if !request.is_written {
        steps.extend(steps_of(
            &pb::ChangeSet::default(),
            &writes,
            Some((Kind::Write, 0)),
        ));
    }
    response.timelines = run(forecast, steps, &writes, None).keys;
    response
}

/// Returns the timelines of a change set that is published at a time. With 0, that is as scheduled, or else now.
pub fn of_change_set(view: &View<'_>, at_unix_ms: i64) -> Timelines {
    let (set, forecast, mut own) = (&view.set, Forecast::of(view.state), period::as_proposed(view));
    let mut steps = pending(&forecast, view.access, b"");
    let mut own_steps = Vec::from_iter(steps.extract_if(.., |it| it.set.id == set.id));
    let is_undecided = !records::is_closed(set);
    if is_undecided {
        let scheduled = set
            .schedule
            .as_ref()
            .map(|it| it.at_unix_ms)
            .or(set.period.map(|it| it.start_unix_ms));
        let time = Some(at_unix_ms)
            .filter(|it| *it != 0)
            .or(scheduled)
            .filter(|it| *it > view.now_unix_ms);
        own_steps = steps_of(
            set,
            &own,
            Some(time.map_or((Kind::Write, 0), |it| (Kind::Start, it))),
        );
    }
    let shared = keys_of(&steps);
    let is_edited = |it: &pb::Difference| match is_undecided {
        true => set.period.is_some() && forecast.has_changed(it),
        false => set.awaits_end && forecast.get(&it.key).1 > records::published_revision(set),
    };
    own.retain(|it| {
        shared.contains(&it.key) || set.amends != 0 && !records::is_finished(set) || is_edited(it)
    });
    steps.extend(own_steps);
    run(forecast, steps, &own, is_undecided.then_some(set.id))
}

/// Takes the steps in the leader's order, and assumes that the change set `reviewed` gets its approvals.
fn run(
    mut forecast: Forecast<'_>,
    mut steps: Vec<Step>,
    shown: &[pb::Difference],
    reviewed: Option<i64>,
) -> Timelines {
    let begin = |key: &Bytes| pb::Timeline {
        key: key.clone(),
        now: forecast.get(key).0,
        ..pb::Timeline::default()
    };
    let mut lines = BTreeMap::from_iter(shown.iter().map(|it| (&it.key, begin(&it.key))));
    steps.sort_by_key(|it| (it.at_unix_ms, it.kind != Kind::End, it.set.id));
    // A start fails as a whole, so the earlier steps of its other keys matter too.
    let (mut wanted, mut relevant) = (BTreeSet::from_iter(lines.keys().copied()), Vec::new());
    for step in steps.iter().rev() {
        if step.differences.iter().any(|it| wanted.contains(&it.key)) {
            wanted.extend(step.differences.iter().map(|it| &it.key));
            relevant.push(step);
        }
    }
    let (mut unseen, mut examined) = (Vec::new(), 0);
    let mut other_audiences = BTreeMap::new();
    for (taken, step) in relevant.into_iter().rev().enumerate() {
        let size = |it: &pb::Difference| it.encoded_len() + forecast.get(&it.key).0.map_or(0, |it| it.len());
        examined += step.differences.iter().map(size).sum::<usize>();
        if taken == MAX_STEPS || taken > 0 && examined > MAX_EXAMINED_BYTES {
            lines.values_mut().for_each(|it| it.is_cut = true);
            break;
        }
        let results = if step.kind == Kind::End {
            end(&mut forecast, step.set.id)
        } else {
            let mut merged = step.differences.clone();
            examined += forecast.merge(&step.set, &mut merged);
            let (outcome, mut lacking) = outcome_of_start(&forecast, step, &merged);
            let is_own = reviewed == Some(step.set.id);
            let ids = &seen::context(&forecast, &step.set, &merged);
            let mut flags = Vec::new();
            for (result, original) in merged.iter().zip(&step.differences) {
                if lacking.binary_search_by(|it| it.0.cmp(&result.key)).is_ok()
                    && seen::has_other_audience(result, original)
                {
                    flags.push(seen::digest(ids, [(&result.key, &result.proposed)]));
                }
            }
            if !flags.is_empty() {
                flags.push(seen::of_results(ids, &merged));
            }
            other_audiences.extend(flags.into_iter().map(|it| (it, step.set.id)));
            if is_own && !lacking.is_empty() {
                unseen.insert(0, seen::of_results(ids, &merged));
            }
            let in_sight = lacking.extract_if(.., |it| {
                reviewed.is_some() && !is_own && lines.contains_key(&it.0)
            });
            unseen.extend(in_sight.map(|it| it.1));
            if outcome == Outcome::Conflict {
                merged
                    .iter_mut()
                    .for_each(|it| it.proposed = forecast.get(&it.key).0);
            } else if is_own || outcome != Outcome::NeedsApproval && lacking.is_empty() {
                mark_edits(&forecast, step, &mut lines);
                forecast.publish(&step.set, &merged);
            }
            merged.into_iter().map(|it| (it, outcome)).collect()
        };
        for (result, outcome) in results {
            if let Some(line) = lines.get_mut(&result.key) {
                line.steps.push(pb::TimelineStep {
                    kind: step.kind.into(),
                    change_set: step.set.id,
                    at_unix_ms: step.at_unix_ms,
                    merges: step.set.period.is_some(),
                    outcome: outcome.into(),
                    value: result.proposed,
                });
            }
        }
    }
    unseen.truncate(seen::MAX_DIGESTS);
    Timelines {
        keys: lines.into_values().collect(),
        unseen,
        other_audiences,
    }
}

/// Also returns the results that reviewers have not seen.
fn outcome_of_start(
    forecast: &Forecast<'_>,
    step: &Step,
    merged: &[pb::Difference],
) -> (Outcome, Vec<(Bytes, Bytes)>) {
    let (state, set) = (forecast.state, &step.set);
    if set.id == 0 {
        return (Outcome::Applies, Vec::new());
    }
    if merged.iter().any(|it| forecast.has_changed(it))
        || set.amends != 0 && forecast.running(set.amends).is_none()
        || set.period.is_some()
            && forecast
                .overlapping(set, &step.differences, |it| it.awaits_end)
                .is_some()
    {
        return (Outcome::Conflict, Vec::new());
    }
    let unseen = seen::unseen(forecast, set, merged);
    let is_frozen = |it: &pb::Difference| state.check_not_frozen(KeyRange::Single(&it.key)).is_err();
    let outcome = match () {
        () if !records::is_approved(state, set, merged) => Outcome::NeedsApproval,
        () if !unseen.is_empty() => Outcome::HeldBack,
        () if set.release.is_none() && merged.iter().any(is_frozen) => Outcome::Waits,
        () => Outcome::Applies,
    };
    (outcome, unseen)
}

fn end(forecast: &mut Forecast<'_>, id: i64) -> Vec<(pb::Difference, Outcome)> {
    let mut results = Vec::new();
    if let Some(set) = forecast.running(id) {
        for published in forecast.differences(id) {
            let (undone, outcome) = forecast.undo(set, &published);
            results.push((forecast.difference(&published.key, undone.value), outcome));
        }
    }
    forecast.write(results.iter().map(|it| &it.0).filter(|it| it.base != it.proposed));
    forecast.close(id);
    results
}

/// Notes where a write changes a field that a running change set has set.
fn mark_edits(forecast: &Forecast<'_>, step: &Step, lines: &mut BTreeMap<&Bytes, pb::Timeline>) {
    let is_edited = |it: &&pb::ChangeSet| {
        step.kind == Kind::Write && it.awaits_end && ![step.set.amends, step.set.reverts].contains(&it.id)
    };
    for running in forecast.sets().filter(is_edited) {
        for (index, theirs) in forecast.common(&step.differences, running.id) {
            let changes = [&step.differences[index], &theirs].map(|it| [&it.base, &it.proposed]);
            if let Some(line) = lines
                .get_mut(&theirs.key)
                .filter(|_| overlap(&theirs.key, changes))
            {
                line.edits_temporary = running.id;
            }
        }
    }
}
