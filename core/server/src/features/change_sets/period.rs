//! Checks a change set against those that are scheduled for the same keys.
//!
//! A change set is a proposal to change several keys, with one *difference* (an old and a new value) for each. One with
//! a *period* starts at a set time, may have an *end* that restores the earlier values, and is *merged* field by field
//! with what its keys hold by then. So is a scheduled publication. Any other fails if a key has changed. This module refuses the
//! overlaps that would leave a temporary value in place for good, and finds those that deserve a warning.
//!
//! Two kinds of change sets refer to another: a *revert* undoes one, and an *amendment* replaces a running temporary
//! one. Their fields `reverts` and `amends` have the other's id, or else 0.
//!
//! A `view` is the change set that is being checked, with the state of the store and the caller's rights.

use bytes::Bytes;
use cfgstore_promotion::{is_disabled_flag, would_lose_edit};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::KeyRange;
use tonic::Status;

use super::forecast::{
    Forecast, before_and_after, have_same_author, may_share_keys, shares_field, value_after,
};
use super::view::ChangeSetView;
use super::wording::{self, PeriodError};
use super::{records, seen};

const MAX_WARNINGS: usize = 10;

/// The consequence if both a change set and a scheduled other one go ahead.
pub enum Collision {
    /// Both merge, and set the same field.
    SameField(LaterOutcome),
    /// This change set goes first, and the other will fail.
    OtherFails,
    /// The other change set goes first, and this one will fail.
    ThisFails,
}

/// The fate of the later of two change sets that set the same field.
pub enum LaterOutcome {
    /// It replaces the value of the earlier one, which has the same author.
    Replaces,
    /// It fails, unless the earlier one still gets an end that comes in time.
    FailsUnlessEnded,
    Fails,
}

/// The fields that an end or a revert leaves alone, by reason.
#[derive(Default)]
pub struct KeptFields<'a> {
    /// Somebody has edited these fields since the publication.
    pub edited: Vec<KeptField<'a>>,
    /// The change set has added these variables, and others have come to refer to them.
    pub referred_to: Vec<KeptField<'a>>,
    /// The earlier values of these variables refer to deleted ones.
    pub with_broken_reference: Vec<KeptField<'a>>,
}

/// One field of a key's value.
pub struct KeptField<'a> {
    pub key: &'a Bytes,
    /// The empty path stands for the whole value.
    pub path: String,
}

/// Returns the other change sets that may have one of its keys.
fn sets_that_may_share_keys<'a>(view: &'a ChangeSetView<'_>) -> impl Iterator<Item = pb::ChangeSet> + 'a {
    records::newest_first(view.state).filter(|other| may_share_keys(&view.set, other))
}

/// Returns the differences of `other` for the keys that the view's change set has too, with their indexes in the view.
fn shared_differences(view: &ChangeSetView<'_>, other: &pb::ChangeSet) -> Vec<(usize, pb::Difference)> {
    Forecast::of(view.state).shared_differences(&view.differences, other.id)
}

/// Returns the differences as they were proposed. The view's own differences are merged with the present values, and so
/// no longer show a field that happens to have its new value already.
pub fn proposed_differences(view: &ChangeSetView<'_>) -> Vec<pb::Difference> {
    records::differences(view.state, view.set.id).unwrap_or_else(|| view.differences.clone())
}

/// Merges an open change set with the present values. Returns roughly how many bytes it has examined.
pub fn merge_with_current(view: &mut ChangeSetView<'_>) -> usize {
    Forecast::of(view.state).merge(&view.set, &mut view.differences)
}

/// Returns the changes that undo a published change set, and a note on the fields that keep a later value, if any do.
pub fn differences_to_undo(view: &ChangeSetView<'_>) -> (Vec<pb::Difference>, Option<String>) {
    let forecast = Forecast::of(view.state);
    let mut differences = Vec::new();
    let mut kept = KeptFields::default();

    for published in &view.differences {
        let key = &published.key;
        let undone = forecast.undo(&view.set, published);

        // The variables of an environment can refer to each other. A value that stays although nobody has edited it is
        // kept so that no such reference breaks.
        if undone.outcome == pb::timeline_step::Outcome::KeepsEdit && undone.conflicts.is_empty() {
            let whole_value = KeptField {
                key,
                path: String::new(),
            };
            if published.base.is_none() {
                kept.referred_to.push(whole_value);
            } else {
                kept.with_broken_reference.push(whole_value);
            }
        }
        kept.edited
            .extend(undone.conflicts.into_iter().map(|path| KeptField { key, path }));

        let difference = forecast.difference_to(key, undone.value);
        if difference.base != difference.proposed {
            differences.push(difference);
        }
    }
    (differences, wording::kept_fields_note(view.set.id, &kept))
}

/// Fails if another change set for which `is_concurrent` holds sets one of the `proposed` fields.
///
/// An overlap could make a temporary value permanent. Suppose that A changes 1 to 2, and B then changes 2 to 3. A's end
/// keeps the 3 as a later edit, and B's end restores A's temporary 2 for good.
pub fn check_no_overlap(
    view: &ChangeSetView<'_>,
    proposed: &[pb::Difference],
    is_concurrent: impl Fn(&pb::ChangeSet) -> bool,
) -> Result<(), Status> {
    match Forecast::of(view.state).find_overlapping(&view.set, proposed, is_concurrent) {
        None => Ok(()),
        Some(other_id) => Err(PeriodError::Overlap { other_id }.into()),
    }
}

/// Returns whether another change set is scheduled to start during a period, or to run at its start.
pub fn is_scheduled_during(period: pb::Period, other: &pb::ChangeSet) -> bool {
    let starts_in = |inner: pb::Period, outer: pb::Period| {
        (outer.start_unix_ms..outer.end_unix_ms).contains(&inner.start_unix_ms)
    };
    records::is_scheduled(other)
        && records::merge_period(other)
            .is_some_and(|theirs| starts_in(theirs, period) || starts_in(period, theirs))
}

/// Fails if the view's change set has a key of a running temporary change, and so must not get a gradual release, which
/// tries its values on a part of the requests. A release freezes its keys. An end restores all its keys together, so
/// the release could block that end for good, even for its other, protected keys.
pub fn check_releasable(view: &ChangeSetView<'_>) -> Result<(), Status> {
    let would_be_blocked = |other: &pb::ChangeSet| {
        other.awaits_end && other.id != view.set.reverts && !shared_differences(view, other).is_empty()
    };
    match sets_that_may_share_keys(view).find(would_be_blocked) {
        None => Ok(()),
        Some(other) => Err(PeriodError::ReleaseWouldBlockEnd {
            other_id: other.id,
            end_unix_ms: records::end_unix_ms(&other),
        }
        .into()),
    }
}

/// Returns whether the merge has produced a value that too few reviewers have seen.
pub fn has_unseen_result(view: &ChangeSetView<'_>) -> bool {
    seen::check_results_seen(view).is_err()
}

/// Checks that a change set that merges may be published now.
pub fn check_start(view: &ChangeSetView<'_>, period: pb::Period, emergency: bool) -> Result<(), Status> {
    let id = view.set.id;
    let now = view.now_unix_ms;
    // The time 0 means that the period has no end.
    let has_end_passed = (1..=now).contains(&period.end_unix_ms);
    if has_end_passed {
        return Err(PeriodError::EndPassed { id }.into());
    }
    // Reviewers have approved the period too, so the change must not start earlier. An amendment starts whenever it is
    // published, and an emergency publication needs no approvals.
    let is_time_approved = view.set.period.is_some() && view.needs_approval();
    if now < period.start_unix_ms && is_time_approved && !emergency && view.set.amends == 0 {
        return Err(PeriodError::BeforeApprovedStart {
            id,
            start_unix_ms: period.start_unix_ms,
        }
        .into());
    }

    // No running temporary change may have set the same field. An amendment has not been through scheduling, so it is
    // also checked against the starts that are scheduled during its period.
    check_no_overlap(view, &proposed_differences(view), |other| {
        other.awaits_end || (view.set.amends != 0 && is_scheduled_during(period, other))
    })?;

    // Reviewers must have seen the merged values. Missing approvals have an error of their own, so only an approved
    // change set is checked for that.
    if !emergency && records::is_approved(view.state, &view.set, &view.differences) {
        seen::check_results_seen(view)?;
    }
    Ok(())
}

/// Describes the collisions with scheduled change sets and with kill switches, if the view's change set is published at
/// `at_unix_ms`. `merges` says whether it will be merged then.
pub fn collision_warnings(view: &ChangeSetView<'_>, at_unix_ms: i64, merges: bool) -> Vec<String> {
    let proposed = proposed_differences(view);
    let collisions = sets_that_may_share_keys(view)
        .filter(|other| records::is_scheduled(other) && other.id != view.set.amends)
        .filter_map(|other| {
            let collision = find_collision(view, &proposed, at_unix_ms, merges, &other)?;
            Some(wording::collision_warning(other.id, collision))
        });

    let forecast = Forecast::of(view.state);
    let revived_flags = view
        .differences
        .iter()
        .filter(|difference| revives_killed_flag(&forecast, difference))
        .map(|difference| wording::revived_flag_warning(&difference.key));

    collisions.chain(revived_flags).take(MAX_WARNINGS).collect()
}

/// Returns whether a difference turns on a feature flag that a kill switch, an emergency write, has turned off.
fn revives_killed_flag(forecast: &Forecast<'_>, difference: &pb::Difference) -> bool {
    let key = &difference.key;
    is_disabled_flag(key, &difference.base)
        && difference.proposed.is_some()
        && !is_disabled_flag(key, &difference.proposed)
        // The ids begin at 1, so this finds a kill switch of any age.
        && forecast.is_killed_since(key, 0)
}

/// Returns how a publication at `at_unix_ms` collides with the next step of the scheduled change set `other`. Returns
/// `None` if there is no collision to report. `merges` says whether the view's change set
/// [merges](records::merges).
fn find_collision(
    view: &ChangeSetView<'_>,
    proposed: &[pb::Difference],
    at_unix_ms: i64,
    merges: bool,
    other: &pb::ChangeSet,
) -> Option<Collision> {
    let common = shared_differences(view, other);
    if common.is_empty() {
        return None;
    }
    // The caller must not learn of a change set unless it may read all its keys.
    let is_hidden = |difference: &pb::Difference| !view.access.may_read(KeyRange::Single(&difference.key));
    if records::differences(view.state, other.id)?.iter().any(is_hidden) {
        return None;
    }

    let other_at_unix_ms = match &other.schedule {
        Some(schedule) => schedule.at_unix_ms,
        None => records::end_unix_ms(other),
    };
    // A time that has passed means now. Of two steps at the same time, the lower id goes first.
    let this_goes_first =
        at_unix_ms <= view.now_unix_ms || (at_unix_ms, view.set.id) < (other_at_unix_ms, other.id);
    let other_merges = records::merges(other);
    let second_merges = if this_goes_first { other_merges } else { merges };

    // An end keeps the edits that come before it, and a merge does not mind changes of other fields.
    if this_goes_first && other.awaits_end {
        return None;
    }
    if second_merges && !shares_field(proposed, &common) {
        return None;
    }
    // Unless both merge, the second one fails on the write of the first.
    if !(merges && other_merges) {
        return Some(if this_goes_first {
            Collision::OtherFails
        } else {
            Collision::ThisFails
        });
    }

    // Both change sets merge, and set the same field.
    let first = if this_goes_first { &view.set } else { other };
    let first_is_permanent = records::end_unix_ms(first) == 0;
    let second_loses_edit = common.iter().any(|(index, theirs)| {
        let mine = &proposed[*index];
        let [earlier, later] = if this_goes_first {
            [mine, theirs]
        } else {
            [theirs, mine]
        };
        let left_by_first = value_after(first, earlier, &later.base);
        would_lose_edit(&later.key, before_and_after(later), &left_by_first)
    });
    // If the first change is temporary, and the second can be merged with the value that its end leaves, both succeed.
    if !second_loses_edit && !first_is_permanent {
        return None;
    }

    let outcome = if !second_loses_edit && have_same_author([other, &view.set]) {
        LaterOutcome::Replaces
    } else if first_is_permanent && this_goes_first {
        LaterOutcome::FailsUnlessEnded
    } else {
        LaterOutcome::Fails
    };
    Some(Collision::SameField(outcome))
}
