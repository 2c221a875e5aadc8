//! Writes of a key for which a change is scheduled.

use cfgstore_client::{Timeline, TimelineStep, TimelineStepKind};
use chrono::{DateTime, SecondsFormat};

use crate::facts::Facts;
use crate::warning::{Kind, Warning, shown};

pub(crate) fn check(facts: &Facts) -> Vec<Warning> {
    let timelines = facts.timelines.iter();
    timelines
        .flat_map(|timeline| timeline.steps.iter().filter_map(|step| warning(timeline, step)))
        .collect()
}

fn warning(Timeline { key, .. }: &Timeline, step: &TimelineStep) -> Option<Warning> {
    let (kind, verb, effect) = match step.kind() {
        TimelineStepKind::Write => return None,
        TimelineStepKind::Start if step.merges => {
            (Kind::Scheduled, "change", "it fails if you change the same field")
        }
        TimelineStepKind::Start => (
            Kind::BreaksSchedule,
            "change",
            "any write of that key makes it fail",
        ),
        TimelineStepKind::End => (
            Kind::Scheduled,
            "restore",
            "your value stays if you change the same field",
        ),
    };
    let time = DateTime::from_timestamp_millis(step.at_unix_ms)?.to_rfc3339_opts(SecondsFormat::Secs, true);
    let (id, name) = (step.change_set, shown(key));
    Some(Warning::new(
        kind,
        key,
        format!("change set {id} is scheduled to {verb} {name} at {time}; {effect}"),
    ))
}
