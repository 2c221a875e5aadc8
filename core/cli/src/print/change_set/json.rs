//! Change sets as JSON.

use cfgstore_client::{
    ChangeSet, Period, ProposedChange, Requirement, Review, Schedule, Timeline, Violation,
};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::print::author::JsonAuthor;
use crate::print::difference::JsonDifference;
use crate::print::rules::rule_json;
use crate::print::secrets::{is_sealed, masked};
use crate::time::utc;
use crate::value::to_json;

#[derive(Serialize)]
pub struct Summary<'a> {
    id: i64,
    state: String,
    description: &'a str,
    author: JsonAuthor<'a>,
    time: String,
    time_unix_ms: i64,
    revision: i64,
    keys: u64,
    prefix: String,
    conflicts: u64,
    reviews: Vec<Value>,
    requirements: Vec<Value>,
    release: Option<Value>,
    schedule: Option<Value>,
    period: Option<Value>,
    awaits_end: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    amends: Option<i64>,
}

#[derive(Serialize)]
pub struct Details<'a> {
    #[serde(flatten)]
    summary: Summary<'a>,
    changes: Vec<Change>,
    violations: Vec<Value>,
    violation_count: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    as_proposed: Vec<Change>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    timelines: Vec<Values>,
    #[serde(skip_serializing_if = "str::is_empty")]
    timelines_digest: &'a str,
}

#[derive(Serialize)]
struct Values {
    key: String,
    now: Option<Box<RawValue>>,
    steps: Vec<Step>,
    is_cut: bool,
}

#[derive(Serialize)]
struct Step {
    kind: String,
    change_set: i64,
    time: Option<String>,
    outcome: String,
    value: Option<Box<RawValue>>,
}

fn values(timeline: &Timeline) -> Values {
    let mut versions = timeline.steps.iter().map(|it| &it.value);
    let sealed = versions
        .find(|it| it.as_deref().is_some_and(is_sealed))
        .unwrap_or(&timeline.now);
    let json = |value| masked([value, sealed])[0].as_ref().map(|it| to_json(it).0);
    let steps = timeline.steps.iter().map(|it| Step {
        kind: it.kind().as_str_name().to_lowercase(),
        change_set: it.change_set,
        time: (it.at_unix_ms != 0).then(|| utc(it.at_unix_ms)),
        outcome: it.outcome().as_str_name().to_lowercase(),
        value: json(&it.value),
    });
    Values {
        key: String::from_utf8_lossy(&timeline.key).into_owned(),
        now: json(&timeline.now),
        steps: steps.collect(),
        is_cut: timeline.is_cut,
    }
}

#[derive(Serialize)]
struct Change {
    #[serde(flatten)]
    difference: JsonDifference,
    conflict: bool,
    current: Option<Box<RawValue>>,
}

impl Summary<'_> {
    pub fn of(set: &ChangeSet) -> Summary<'_> {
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
                "release": schedule.release.as_ref().map(super::release_json::plan),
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
        Summary {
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
            release: set.release.as_ref().map(super::release_json::of),
            schedule: set.schedule.as_ref().map(schedule),
            period: set.period.map(period),
            awaits_end: set.awaits_end,
            amends: Some(set.amends).filter(|id| *id != 0),
        }
    }
}

impl Details<'_> {
    pub fn of(set: &ChangeSet, warnings: Vec<String>) -> Details<'_> {
        let change = |proposed: &ProposedChange| {
            let [current, ..] = masked([&proposed.current, &proposed.change.before, &proposed.change.after]);
            Change {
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
        Details {
            summary: Summary::of(set),
            changes: set.differences.iter().map(change).collect(),
            violations: set.violations.list.iter().map(violation).collect(),
            violation_count: set.violations.count,
            warnings,
            as_proposed: set.as_proposed.iter().map(change).collect(),
            timelines: set.timelines.iter().map(values).collect(),
            timelines_digest: &set.timelines_digest,
        }
    }
}
