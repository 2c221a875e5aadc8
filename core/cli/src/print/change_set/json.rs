//! The JSON form of a change set (a stored proposal to change several keys), which scripts read with --json.
//!
//! If one version of a key is sealed, that is, encrypted, the plaintext of its other versions is hidden.

use cfgstore_client::{
    ChangeSet, Period, ProposedChange, Requirement, Review, Schedule, Timeline, Violation,
};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::print::author::JsonAuthor;
use crate::print::difference::JsonDifference;
use crate::print::rules::rule_json;
use crate::print::secrets::{is_sealed, mask_versions};
use crate::time::utc;
use crate::value::to_json;

/// A change set without its values, as in a listing.
#[derive(Serialize)]
pub struct ChangeSetSummary<'a> {
    id: i64,
    state: String,
    description: &'a str,
    author: JsonAuthor<'a>,
    time: String,
    time_unix_ms: i64,
    revision: i64,
    /// The number of keys.
    keys: u64,
    /// The longest prefix that the keys share.
    prefix: String,
    /// The number of keys that have changed since the proposal.
    conflicts: u64,
    /// The events since the proposal, such as approvals.
    reviews: Vec<Value>,
    /// The protection rules that cover the keys, each with its approvers so far.
    requirements: Vec<Value>,
    /// The progress of a gradual release, once one has started.
    release: Option<Value>,
    /// The planned time of publication.
    schedule: Option<Value>,
    /// The start, and the end at which the old values return, as the approvals cover them.
    period: Option<Value>,
    /// Whether it is published, and its end is still to come.
    awaits_end: bool,
    /// The id of the temporary change set that this one replaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    amends: Option<i64>,
}

/// A change set with its values and all findings about them.
#[derive(Serialize)]
pub struct ChangeSetDetails<'a> {
    #[serde(flatten)]
    summary: ChangeSetSummary<'a>,
    changes: Vec<JsonChange>,
    violations: Vec<Value>,
    violation_count: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    /// The original proposal, for the keys whose published change differs because it was merged with other edits.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    as_proposed: Vec<JsonChange>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    timelines: Vec<JsonTimeline>,
    /// Identifies the values in `timelines`, so that a reviewer can approve exactly those.
    #[serde(skip_serializing_if = "str::is_empty")]
    timelines_digest: &'a str,
}

/// A key's value now, and after each scheduled start or end of a change set.
#[derive(Serialize)]
struct JsonTimeline {
    key: String,
    now: Option<Box<RawValue>>,
    steps: Vec<JsonTimelineStep>,
    /// Whether later steps are left out.
    is_cut: bool,
}

#[derive(Serialize)]
struct JsonTimelineStep {
    kind: String,
    change_set: i64,
    time: Option<String>,
    outcome: String,
    value: Option<Box<RawValue>>,
}

fn timeline_json(timeline: &Timeline) -> JsonTimeline {
    // If any version of the key is sealed, all of its plaintexts must be hidden. `mask_versions` does that only among
    // the values that it gets together. So each value is passed along with a sealed version from the steps, or else
    // with the present value, which may be sealed too.
    let mut versions = timeline.steps.iter().map(|step| &step.value);
    let sealed_version = versions
        .find(|version| version.as_deref().is_some_and(is_sealed))
        .unwrap_or(&timeline.now);
    let masked_json = |value| {
        let [shown, _] = mask_versions([value, sealed_version]);
        shown.map(|shown| to_json(&shown).0)
    };

    let steps = timeline.steps.iter().map(|step| JsonTimelineStep {
        kind: step.kind().as_str_name().to_lowercase(),
        change_set: step.change_set,
        time: (step.at_unix_ms != 0).then(|| utc(step.at_unix_ms)),
        outcome: step.outcome().as_str_name().to_lowercase(),
        value: masked_json(&step.value),
    });
    JsonTimeline {
        key: String::from_utf8_lossy(&timeline.key).into_owned(),
        now: masked_json(&timeline.now),
        steps: steps.collect(),
        is_cut: timeline.is_cut,
    }
}

/// The proposed change of one key. It is in conflict if the key has changed since the proposal.
#[derive(Serialize)]
struct JsonChange {
    #[serde(flatten)]
    difference: JsonDifference,
    conflict: bool,
    current: Option<Box<RawValue>>,
}

impl ChangeSetSummary<'_> {
    pub fn of(set: &ChangeSet) -> ChangeSetSummary<'_> {
        let review = |review: &Review| {
            json!({
                "kind": review.kind.name(),
                "author": JsonAuthor::from(&review.author),
                "time": utc(review.time_unix_ms),
                "time_unix_ms": review.time_unix_ms,
                "comment": review.comment,
            })
        };
        let requirement = |requirement: &Requirement| {
            let mut json = rule_json(&requirement.rule);
            json["approved_by"] = json!(requirement.approved_by);
            json
        };
        let schedule = |schedule: &Schedule| {
            json!({
                "time": utc(schedule.at_unix_ms),
                "time_unix_ms": schedule.at_unix_ms,
                "grace_ms": schedule.grace_ms,
                "release": schedule.release.as_ref().map(super::release_json::plan_to_json),
            })
        };
        let period = |period: Period| {
            let end_unix_ms = Some(period.end_unix_ms).filter(|end| *end != 0);
            json!({
                "start": utc(period.start_unix_ms),
                "start_unix_ms": period.start_unix_ms,
                "end": end_unix_ms.map(utc),
                "end_unix_ms": end_unix_ms,
            })
        };

        ChangeSetSummary {
            id: set.id,
            state: super::state_name(set),
            description: &set.description,
            author: (&set.author).into(),
            time: utc(set.time_unix_ms),
            time_unix_ms: set.time_unix_ms,
            revision: set.revision,
            keys: set.keys,
            prefix: String::from_utf8_lossy(&set.prefix).into_owned(),
            conflicts: set.conflicts,
            reviews: set.reviews.iter().map(review).collect(),
            requirements: set.requirements.iter().map(requirement).collect(),
            release: set.release.as_ref().map(super::release_json::progress_to_json),
            schedule: set.schedule.as_ref().map(schedule),
            period: set.period.map(period),
            awaits_end: set.awaits_end,
            amends: Some(set.amends).filter(|id| *id != 0),
        }
    }
}

impl ChangeSetDetails<'_> {
    pub fn of(set: &ChangeSet, warnings: Vec<String>) -> ChangeSetDetails<'_> {
        let change = |proposed: &ProposedChange| {
            let [current, ..] =
                mask_versions([&proposed.current, &proposed.change.before, &proposed.change.after]);
            JsonChange {
                difference: JsonDifference::of(&proposed.change),
                conflict: proposed.conflict,
                current: current.map(|value| to_json(&value).0),
            }
        };
        let violation = |violation: &Violation| {
            json!({
                "key": String::from_utf8_lossy(&violation.key),
                "path": violation.path,
                "message": violation.message,
            })
        };

        ChangeSetDetails {
            summary: ChangeSetSummary::of(set),
            changes: set.differences.iter().map(change).collect(),
            violations: set.violations.list.iter().map(violation).collect(),
            violation_count: set.violations.count,
            warnings,
            as_proposed: set.as_proposed.iter().map(change).collect(),
            timelines: set.timelines.iter().map(timeline_json).collect(),
            timelines_digest: &set.timelines_digest,
        }
    }
}
