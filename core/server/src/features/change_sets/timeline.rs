//! Previews the values of keys over time: now, after a write or a publication, and after each pending start and end.
//!
//! A change set is a reviewed proposal to change several keys. A scheduled one is published at its *start*, and a
//! temporary one is undone at its *end*. One with a *period* is merged field by field with what its keys hold at the
//! start. The *timeline* of a key lists the values that these steps will give it.
//!
//! Scheduled change sets may touch the same keys as the change that somebody is about to make or to approve. This
//! module plays all those steps through in a [`Forecast`], in the leader's order. It also collects the digests of the
//! merged values that the preview shows, which an approval then stores (see [`seen`]).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::paths::sealed;
use cfgstore_promotion::changes_overlap;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Access, KeyRange, State};
use data_encoding::HEXLOWER;
use pb::timeline_step::{Kind, Outcome};
use prost::Message;

use super::forecast::{Forecast, before_and_after};
use super::seen::UnseenResult;
use super::view::ChangeSetView;
use super::{period, records, seen};

/// These two limits bound the work and the response. No approval covers the steps beyond them.
const MAX_STEPS: usize = 100;
const MAX_EXAMINED_BYTES: usize = 16 << 20;

/// The timelines of some keys, with the digests that a reviewer's approval of them has to store. A *result* is the
/// merged value that a start gives to a key.
#[derive(Default)]
pub struct Timelines {
    pub keys: Vec<pb::Timeline>,
    /// The digests of the shown results that still need an approval.
    pub unseen: Vec<Bytes>,
    /// The digests of the results that turn a feature flag on for other users than its proposal named. Each has the id
    /// of the change set whose start has that result.
    pub other_audiences: BTreeMap<Bytes, i64>,
}

impl Timelines {
    /// Returns a digest of the shown values, with which a reviewer names what was on the screen. It leaves the outcomes
    /// out, because another reviewer's approval changes them.
    pub fn digest(&self) -> String {
        let steps = self
            .keys
            .iter()
            .flat_map(|timeline| timeline.steps.iter().map(|step| (&timeline.key, &step.value)));
        // No change set has the id 0, so this digest differs from those that approvals store.
        HEXLOWER.encode(&seen::digest(&[0], steps))
    }
}

/// A write, a start or an end that is still to come. A plain write has an empty change set, with the id 0.
struct PendingStep {
    kind: Kind,
    at_unix_ms: i64,
    set: pb::ChangeSet,
    differences: Vec<pb::Difference>,
}

impl PendingStep {
    fn new(kind: Kind, at_unix_ms: i64, set: &pb::ChangeSet, differences: &[pb::Difference]) -> PendingStep {
        PendingStep {
            kind,
            at_unix_ms,
            set: set.clone(),
            differences: differences.to_vec(),
        }
    }

    /// Returns the end of a change set, if it has one.
    fn end_of(set: &pb::ChangeSet, differences: &[pb::Difference]) -> Option<PendingStep> {
        match records::end_unix_ms(set) {
            0 => None,
            at_unix_ms => Some(PendingStep::new(Kind::End, at_unix_ms, set, differences)),
        }
    }
}

/// The value that a step gives to one key, and whether the step takes effect.
struct KeyResult {
    difference: pb::Difference,
    outcome: Outcome,
}

/// Returns the scheduled starts and ends that may touch keys below a prefix, with only the keys that the caller may
/// read.
///
/// A change set that has not started is left out unless the caller may read all its keys. The end of a running one is
/// included anyway, because it only restores values that the history of the readable keys shows.
fn pending_steps(forecast: &Forecast<'_>, access: Access<'_>, prefix: &[u8]) -> Vec<PendingStep> {
    let may_touch_prefix =
        |set: &pb::ChangeSet| set.prefix.starts_with(prefix) || prefix.starts_with(&set.prefix);
    let scheduled = forecast
        .change_sets()
        .filter(|set| records::is_scheduled(set) && may_touch_prefix(set));

    let mut steps = Vec::new();
    for set in scheduled {
        let mut differences = forecast.differences(set.id);
        differences.retain(|difference| access.may_read(KeyRange::Single(&difference.key)));
        let may_read_all = differences.len() as u64 == set.keys;
        if !set.awaits_end && !may_read_all {
            continue;
        }

        if let Some(schedule) = &set.schedule {
            steps.push(PendingStep::new(
                Kind::Start,
                schedule.at_unix_ms,
                set,
                &differences,
            ));
        }
        steps.extend(PendingStep::end_of(set, &differences));
    }
    steps
}

fn keys_of(steps: &[PendingStep]) -> BTreeSet<Bytes> {
    steps
        .iter()
        .flat_map(|step| &step.differences)
        .map(|difference| difference.key.clone())
        .collect()
}

/// Returns the timelines of those of a request's writes whose keys have a pending step. For a request without writes,
/// it only lists the keys below the prefix that have one.
pub fn preview_writes(
    state: &State,
    access: Access<'_>,
    request: &pb::TimelinesRequest,
) -> pb::TimelinesResponse {
    let forecast = Forecast::of(state);
    let mut steps = pending_steps(&forecast, access, &request.prefix);
    let mut scheduled_keys = keys_of(&steps);
    let mut response = pb::TimelinesResponse::default();

    if request.writes.is_empty() {
        scheduled_keys.retain(|key| key.starts_with(&request.prefix));
        let is_sealed = |key: &&Bytes| {
            state
                .get(key)
                .is_some_and(|record| sealed::content(record.value()).is_some())
        };
        response.sealed_keys = scheduled_keys.iter().filter(is_sealed).cloned().collect();
        response.keys = Vec::from_iter(scheduled_keys);
        return response;
    }

    // Removing each key from the set also drops a second write of it.
    let mut writes = Vec::new();
    for write in &request.writes {
        if scheduled_keys.remove(&write.key) {
            writes.push(forecast.difference_to(&write.key, write.proposed.clone()));
        }
    }
    writes.sort_by(|one, other| one.key.cmp(&other.key));

    // A write that has been made already is in the state, and needs no step. The time 0 puts a write before all steps.
    if !request.is_written {
        steps.push(PendingStep::new(
            Kind::Write,
            0,
            &pb::ChangeSet::default(),
            &writes,
        ));
    }
    // Nobody reviews a plain write.
    let reviewed = None;
    response.timelines = simulate(forecast, steps, &writes, reviewed).keys;
    response
}

/// Returns the timelines of a change set that is published at a time. With 0, that is as scheduled, or else now.
/// `will_merge` assumes a schedule that merges it with later edits.
pub fn preview_change_set(view: &ChangeSetView<'_>, at_unix_ms: i64, will_merge: bool) -> Timelines {
    let set = &view.set;
    let forecast = Forecast::of(view.state);
    let mut differences = period::proposed_differences(view);
    let is_undecided = !records::is_closed(set);

    // An undecided change set is assumed to be published at the given time, instead of as it is scheduled.
    // The empty prefix selects all keys.
    let mut steps = pending_steps(&forecast, view.access, b"");
    let mut own_steps: Vec<_> = steps.extract_if(.., |step| step.set.id == set.id).collect();
    if is_undecided {
        own_steps = vec![assumed_publication(view, &differences, at_unix_ms, will_merge)];
        own_steps.extend(PendingStep::end_of(set, &differences));
    }

    // A key needs a timeline only if more than this change set decides its values: another scheduled step, the running
    // change set that this one replaces (amends), or an edit that will be merged.
    let keys_of_others = keys_of(&steps);
    let is_pending_amendment = set.amends != 0 && !records::is_finished(set);
    let is_edited = |difference: &pb::Difference| {
        if is_undecided {
            records::merges(set) && forecast.has_changed(difference)
        } else {
            set.awaits_end && forecast.version_of(&difference.key).revision > records::published_revision(set)
        }
    };
    differences.retain(|difference| {
        keys_of_others.contains(&difference.key) || is_pending_amendment || is_edited(difference)
    });

    steps.extend(own_steps);
    let reviewed = if is_undecided { Some(set.id) } else { None };
    simulate(forecast, steps, &differences, reviewed)
}

/// Returns the step that publishes an undecided change set: a start if its time is still to come, and else a write now.
fn assumed_publication(
    view: &ChangeSetView<'_>,
    differences: &[pb::Difference],
    requested_unix_ms: i64,
    will_merge: bool,
) -> PendingStep {
    let set = &view.set;
    let time = if requested_unix_ms != 0 {
        Some(requested_unix_ms)
    } else if let Some(schedule) = &set.schedule {
        Some(schedule.at_unix_ms)
    } else {
        set.period.map(|period| period.start_unix_ms)
    };

    match time {
        Some(at_unix_ms) if at_unix_ms > view.now_unix_ms => {
            let mut start = PendingStep::new(Kind::Start, at_unix_ms, set, differences);
            if will_merge {
                start.set.schedule = Some(pb::Schedule {
                    at_unix_ms,
                    ..Default::default()
                });
            }
            start
        }
        _ => PendingStep::new(Kind::Write, 0, set, differences),
    }
}

/// Takes the steps in the leader's order, and returns the timelines of the keys in `shown`. It assumes that the change
/// set `reviewed` gets its approvals.
fn simulate(
    forecast: Forecast<'_>,
    mut steps: Vec<PendingStep>,
    shown: &[pb::Difference],
    reviewed: Option<i64>,
) -> Timelines {
    // At the same time, an end comes before a start.
    steps.sort_by_key(|step| (step.at_unix_ms, step.kind != Kind::End, step.set.id));

    let mut simulation = Simulation::new(forecast, shown, reviewed);
    for (taken, step) in relevant_steps(&steps, shown).into_iter().enumerate() {
        simulation.count_examined_bytes(step);
        // The first step is always shown, however large it is.
        if taken == MAX_STEPS || (taken > 0 && simulation.examined_bytes > MAX_EXAMINED_BYTES) {
            simulation.mark_truncated();
            break;
        }

        let results = match step.kind {
            Kind::End => simulation.simulate_end(step.set.id),
            Kind::Start | Kind::Write => simulation.simulate_start(step),
        };
        simulation.append_results(step, results);
    }
    simulation.into_timelines()
}

/// Returns the steps on which the keys in `shown` depend, in their order. A start fails as a whole, so the earlier
/// steps of its other keys matter too.
fn relevant_steps<'a>(steps: &'a [PendingStep], shown: &[pb::Difference]) -> Vec<&'a PendingStep> {
    let mut relevant_keys: BTreeSet<_> = shown.iter().map(|difference| &difference.key).collect();
    let mut relevant = Vec::new();
    // Going backwards, each relevant step makes all its keys relevant for the steps before it.
    for step in steps.iter().rev() {
        let keys = step.differences.iter().map(|difference| &difference.key);
        if keys.clone().any(|key| relevant_keys.contains(key)) {
            relevant_keys.extend(keys);
            relevant.push(step);
        }
    }
    relevant.reverse();
    relevant
}

/// The state of [`simulate`] between two steps.
struct Simulation<'a> {
    forecast: Forecast<'a>,
    /// The change set that a reviewer is looking at, if any.
    reviewed: Option<i64>,
    /// The timeline of each shown key.
    timelines: BTreeMap<&'a Bytes, pb::Timeline>,
    /// See [`Timelines::unseen`].
    unseen: Vec<Bytes>,
    /// See [`Timelines::other_audiences`].
    other_audiences: BTreeMap<Bytes, i64>,
    /// The work so far, which `MAX_EXAMINED_BYTES` limits.
    examined_bytes: usize,
}

impl<'a> Simulation<'a> {
    fn new(forecast: Forecast<'a>, shown: &'a [pb::Difference], reviewed: Option<i64>) -> Simulation<'a> {
        let new_timeline = |key: &Bytes| pb::Timeline {
            key: key.clone(),
            now: forecast.version_of(key).value,
            ..pb::Timeline::default()
        };
        let timelines = shown
            .iter()
            .map(|difference| (&difference.key, new_timeline(&difference.key)))
            .collect();
        Simulation {
            forecast,
            reviewed,
            timelines,
            unseen: Vec::new(),
            other_audiences: BTreeMap::new(),
            examined_bytes: 0,
        }
    }

    fn count_examined_bytes(&mut self, step: &PendingStep) {
        for difference in &step.differences {
            let current = self.forecast.version_of(&difference.key).value;
            self.examined_bytes += difference.encoded_len() + current.map_or(0, |value| value.len());
        }
    }

    /// Marks all timelines as incomplete, because a limit was reached.
    fn mark_truncated(&mut self) {
        for timeline in self.timelines.values_mut() {
            timeline.is_cut = true;
        }
    }

    /// Takes a start or a write. The forecast only assumes its values if it can go ahead.
    fn simulate_start(&mut self, step: &PendingStep) -> Vec<KeyResult> {
        let mut merged = step.differences.clone();
        self.examined_bytes += self.forecast.merge(&step.set, &mut merged);
        let (outcome, mut unseen) = outcome_of_start(&self.forecast, step, &merged);
        let ids = seen::ids_for_digests(&self.forecast, &step.set, &merged);
        self.record_other_audiences(step, &ids, &merged, &unseen);

        // The reviewer's approval covers all results of the reviewed change set, and the shown results of the others.
        let is_reviewed = self.reviewed == Some(step.set.id);
        if is_reviewed {
            if !unseen.is_empty() {
                // This digest goes first, so that it survives the truncation to `MAX_DIGESTS`.
                self.unseen.insert(0, seen::digest_of_all(&ids, &merged));
            }
        } else if self.reviewed.is_some() {
            let shown = unseen.extract_if(.., |result| self.timelines.contains_key(&result.key));
            self.unseen.extend(shown.map(|result| result.digest));
        }

        // The reviewed change set is assumed to get its approvals. Another goes ahead only if it is approved already,
        // and this reviewer's approval covers all its unseen results, which were removed from `unseen` above.
        let will_be_approved = is_reviewed || (outcome != Outcome::NeedsApproval && unseen.is_empty());
        if outcome == Outcome::Conflict {
            // The step fails, so each key keeps its value.
            for difference in &mut merged {
                difference.proposed = self.forecast.version_of(&difference.key).value;
            }
        } else if will_be_approved {
            if step.kind == Kind::Write {
                self.mark_edits_of_temporary_fields(step);
            }
            self.forecast.assume_publication(&step.set, &merged);
        }
        merged
            .into_iter()
            .map(|difference| KeyResult { difference, outcome })
            .collect()
    }

    /// Fills in `other_audiences`. For each unseen result that turns a flag on for other users than were proposed, it
    /// adds both digests that can approve the result: its own, and that of the whole start.
    fn record_other_audiences(
        &mut self,
        step: &PendingStep,
        ids: &[i64],
        merged: &[pb::Difference],
        unseen: &[UnseenResult],
    ) {
        let mut has_other_audience = false;
        for (result, original) in merged.iter().zip(&step.differences) {
            let is_unseen = unseen
                .binary_search_by(|unseen| unseen.key.cmp(&result.key))
                .is_ok();
            if is_unseen && seen::changes_flag_audience(result, original) {
                self.other_audiences
                    .insert(seen::digest_of_one(ids, result), step.set.id);
                has_other_audience = true;
            }
        }
        if has_other_audience {
            self.other_audiences
                .insert(seen::digest_of_all(ids, merged), step.set.id);
        }
    }

    /// Notes in a key's timeline if a write changes a field that a running temporary change set has set.
    fn mark_edits_of_temporary_fields(&mut self, write: &PendingStep) {
        let keeps_running =
            |set: &&pb::ChangeSet| set.awaits_end && ![write.set.amends, write.set.reverts].contains(&set.id);
        for running in self.forecast.change_sets().filter(keeps_running) {
            for (index, theirs) in self.forecast.shared_differences(&write.differences, running.id) {
                let changes = [&write.differences[index], &theirs].map(before_and_after);
                if changes_overlap(&theirs.key, changes)
                    && let Some(timeline) = self.timelines.get_mut(&theirs.key)
                {
                    timeline.edits_temporary = running.id;
                }
            }
        }
    }

    /// Takes the end of a change set. It has no results if the change set is not running by then.
    fn simulate_end(&mut self, id: i64) -> Vec<KeyResult> {
        let forecast = &mut self.forecast;
        let mut results = Vec::new();
        if let Some(set) = forecast.find_running(id) {
            for published in forecast.differences(id) {
                let undone = forecast.undo(set, &published);
                results.push(KeyResult {
                    difference: forecast.difference_to(&published.key, undone.value),
                    outcome: undone.outcome,
                });
            }
        }

        let differences = results.iter().map(|result| &result.difference);
        forecast.assume_write(differences.filter(|difference| difference.base != difference.proposed));
        forecast.assume_end(id);
        results
    }

    /// Appends the results of a step to the timelines of the shown keys.
    fn append_results(&mut self, step: &PendingStep, results: Vec<KeyResult>) {
        for KeyResult { difference, outcome } in results {
            if let Some(timeline) = self.timelines.get_mut(&difference.key) {
                timeline.steps.push(pb::TimelineStep {
                    kind: step.kind.into(),
                    change_set: step.set.id,
                    at_unix_ms: step.at_unix_ms,
                    merges: records::merges(&step.set),
                    outcome: outcome.into(),
                    value: difference.proposed,
                });
            }
        }
    }

    fn into_timelines(mut self) -> Timelines {
        self.unseen.truncate(seen::MAX_DIGESTS);
        Timelines {
            keys: self.timelines.into_values().collect(),
            unseen: self.unseen,
            other_audiences: self.other_audiences,
        }
    }
}

/// Returns whether a start or a write can go ahead, and those of its results that reviewers have not seen.
fn outcome_of_start(
    forecast: &Forecast<'_>,
    step: &PendingStep,
    merged: &[pb::Difference],
) -> (Outcome, Vec<UnseenResult>) {
    let state = forecast.state;
    let set = &step.set;
    let is_plain_write = set.id == 0;
    if is_plain_write {
        return (Outcome::Applies, Vec::new());
    }
    if has_conflict(forecast, step, merged) {
        return (Outcome::Conflict, Vec::new());
    }

    let unseen = seen::find_unseen_results(forecast, set, merged);
    // A running gradual release, which tries new values on a part of the requests, freezes its keys. Other change sets
    // wait for it, but the released one (with `set.release`) does not.
    let is_frozen =
        |difference: &pb::Difference| state.check_not_frozen(KeyRange::Single(&difference.key)).is_err();
    let outcome = if !records::is_approved(state, set, merged) {
        Outcome::NeedsApproval
    } else if !unseen.is_empty() {
        Outcome::HeldBack
    } else if set.release.is_none() && merged.iter().any(is_frozen) {
        Outcome::Waits
    } else {
        Outcome::Applies
    };
    (outcome, unseen)
}

/// Returns whether the start of a change set fails, whatever its reviewers do.
fn has_conflict(forecast: &Forecast<'_>, step: &PendingStep, merged: &[pb::Difference]) -> bool {
    let set = &step.set;
    // A key that could not be merged still has its old base.
    if merged.iter().any(|difference| forecast.has_changed(difference)) {
        return true;
    }
    // An amendment needs a running change set to replace.
    if set.amends != 0 && forecast.find_running(set.amends).is_none() {
        return true;
    }
    // A change set that merges must not set a field that a running one has set.
    records::merges(set)
        && forecast
            .find_overlapping(set, &step.differences, |other| other.awaits_end)
            .is_some()
}
