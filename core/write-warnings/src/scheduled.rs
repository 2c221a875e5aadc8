//! Writes of a key for which a change is scheduled, and copies of temporary values.

use cfgstore_client::seal::Keyring;
use cfgstore_client::{Timeline, TimelineOutcome, TimelineStep, TimelineStepKind};
use cfgstore_promotion::is_off;

use crate::facts::Facts;
use crate::timeline::{lines, utc};
use crate::warning::{Kind, Warning, shown};

pub(crate) fn check(facts: &Facts, keyring: Option<&Keyring>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (id, key) in &facts.temporary {
        let cause = format!(
            "this copies {} as change set {id} has set it for a while, and the copy has no end",
            shown(key)
        );
        warnings.push(Warning::new(Kind::Scheduled, key, cause));
    }
    for timeline @ Timeline { steps, .. } in &facts.timelines {
        // One sentence for each change set is enough.
        let is_next =
            |step: &&TimelineStep| steps.iter().find(|it| it.change_set == step.change_set) == Some(step);
        warnings.extend(
            steps
                .iter()
                .filter(is_next)
                .filter_map(|step| warning(timeline, step)),
        );
        if !timeline.lacks_values && steps.iter().any(|it| it.change_set != 0) {
            warnings.push(values(timeline.clone(), facts, keyring));
        }
    }
    warnings
}

fn values(mut timeline: Timeline, facts: &Facts, keyring: Option<&Keyring>) -> Warning {
    let mut first_label = "now";
    // The write has been made already.
    if timeline.steps[0].kind() != TimelineStepKind::Write {
        let value = std::mem::replace(&mut timeline.now, facts.value(&timeline.key).cloned());
        timeline.steps.insert(
            0,
            TimelineStep {
                value,
                ..TimelineStep::default()
            },
        );
        first_label = "before";
    }
    Warning {
        kind: Kind::ValuesOverTime,
        cause: lines(&timeline, None, first_label, keyring, false).join("\n"),
        key: timeline.key,
        hint: None,
    }
}

fn warning(Timeline { key, now, steps, .. }: &Timeline, step: &TimelineStep) -> Option<Warning> {
    let written = steps
        .iter()
        .find(|it| it.kind() == TimelineStepKind::Write)
        .map_or(now, |it| &it.value);
    let turns_on = is_off(key, written)
        && step.value.is_some()
        && !is_off(key, &step.value)
        && step.outcome() != TimelineOutcome::Conflict;
    let (kind, verb, effect) = match step.kind() {
        TimelineStepKind::Write => return None,
        TimelineStepKind::Start if step.merges && turns_on => (
            Kind::Scheduled,
            "change",
            "the flag is then on again, unless you unschedule it",
        ),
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
    let (id, name, time) = (step.change_set, shown(key), utc(step.at_unix_ms));
    let warning = Warning::new(
        kind,
        key,
        format!("change set {id} is scheduled to {verb} {name} at {time}; {effect}"),
    );
    Some(match step.outcome() {
        TimelineOutcome::KeepsEdit => warning.with_hint(format!(
            "if yours is to end too, restore the temporary value and amend change set {id}"
        )),
        _ => warning,
    })
}
