//! Finds writes that interfere with a scheduled change set.
//!
//! A change set is a stored proposal, which may have a start and an end. A write in the meantime can make its start
//! fail, or outlast its end. The server predicts each key's values as a [`Timeline`], which this rule examines.

use bytes::Bytes;
use cfgstore_client::{Timeline, TimelineOutcome, TimelineStep, TimelineStepKind};
use cfgstore_promotion::is_disabled_flag;

use crate::facts::StoreBeforeWrite;

pub(crate) enum ScheduleFinding<'a> {
    /// The write makes a permanent copy of a value that a change set has set for a while.
    CopiesTemporaryValue { change_set: i64, key: &'a Bytes },
    /// A change set is going to start or end on the written key.
    NextStep {
        key: &'a Bytes,
        step: &'a TimelineStep,
        effect: StepEffect,
    },
    /// The values that the key will have. `is_already_written` says that the write has happened already, in which case
    /// the timeline begins with the value before it.
    ValuesOverTime {
        timeline: Timeline,
        is_already_written: bool,
    },
}

/// The consequence for the writer of a change set's next step, which is its start or its end.
pub(crate) enum StepEffect {
    /// The write turns a feature flag off, and the start turns it on again.
    TurnsFlagOn,
    /// The start is merged field by field, so it fails only if the write changes the same field.
    FailsOnSameField,
    /// The start is not merged, so any write makes it fail.
    FailsOnAnyWrite,
    /// The same, but the write turns a feature flag off, which nothing may hinder.
    FailsOnKillSwitch,
    /// The end restores the earlier value, except in the fields that have been edited since.
    RestoresUneditedFields,
}

/// Returns the findings for the temporary values and the timelines that the caller has put into `store_state`.
pub(crate) fn check(store_state: &StoreBeforeWrite) -> Vec<ScheduleFinding<'_>> {
    let mut findings = Vec::new();
    for (change_set, key) in &store_state.temporary {
        findings.push(ScheduleFinding::CopiesTemporaryValue {
            change_set: *change_set,
            key,
        });
    }

    for timeline @ Timeline { key, steps, .. } in &store_state.timelines {
        for step in steps {
            // One warning for each change set is enough.
            let first_of_change_set = steps.iter().find(|other| other.change_set == step.change_set);
            if first_of_change_set == Some(step)
                && let Some(effect) = step_effect(step, timeline)
            {
                findings.push(ScheduleFinding::NextStep { key, step, effect });
            }
        }

        // The step of the write itself has the id 0.
        if steps.iter().any(|step| step.change_set != 0) {
            findings.push(values_over_time(timeline.clone(), store_state));
        }
    }
    findings
}

/// Returns the finding with a timeline whose first step is the write, even if the write has happened already.
fn values_over_time(mut timeline: Timeline, store_state: &StoreBeforeWrite) -> ScheduleFinding<'static> {
    // After the write, the server's timeline has no step for it, and `now` is the written value. So "now: new" is
    // rewritten to "now: old, write: new".
    let is_already_written = timeline.steps[0].kind() != TimelineStepKind::Write;
    if is_already_written {
        let before_write = store_state.value(&timeline.key).cloned();
        let written = std::mem::replace(&mut timeline.now, before_write);
        let write = TimelineStep {
            value: written,
            ..TimelineStep::default()
        };
        timeline.steps.insert(0, write);
    }
    ScheduleFinding::ValuesOverTime {
        timeline,
        is_already_written,
    }
}

/// Returns the consequence of a step for the writer, or `None` for the step that is the write itself.
fn step_effect(step: &TimelineStep, timeline: &Timeline) -> Option<StepEffect> {
    // Find the written value. A planned write has a step with it. After the write, it is the present value.
    let write = timeline
        .steps
        .iter()
        .find(|other| other.kind() == TimelineStepKind::Write);
    let written = write.map_or(&timeline.now, |write| &write.value);
    let turns_flag_off = is_disabled_flag(&timeline.key, written);
    let turns_flag_on = turns_flag_off
        && step.value.is_some()
        && !is_disabled_flag(&timeline.key, &step.value)
        && step.outcome() != TimelineOutcome::Conflict;

    match step.kind() {
        TimelineStepKind::Write => None,
        TimelineStepKind::Start if step.merges && turns_flag_on => Some(StepEffect::TurnsFlagOn),
        TimelineStepKind::Start if step.merges => Some(StepEffect::FailsOnSameField),
        TimelineStepKind::Start if turns_flag_off => Some(StepEffect::FailsOnKillSwitch),
        TimelineStepKind::Start => Some(StepEffect::FailsOnAnyWrite),
        TimelineStepKind::End => Some(StepEffect::RestoresUneditedFields),
    }
}
