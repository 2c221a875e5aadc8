//! Turns writes of the server's own keys into the events that a notification rule reports.
//!
//! A *notification rule* reports the changes in a range of keys. It can also select the events of change sets, and
//! changes of protection.
//!
//! Both are stored in the server's own keys: each *step* of a change set, such as an approval, rewrites its record, and
//! each protected prefix has a key. So the notifier finds these events in the store's log of changes, like the changes
//! of ordinary keys. Below, `rule` is always the notification rule.

use std::ops::ControlFlow;

use cfgstore_notify::{Event, EventKind, Message, Rule};
use cfgstore_proto::cfgstore::v1::change_set_step::Kind as Step;
use cfgstore_store::{KeyRange, LoggedChange, PROTECT_PREFIX, Record, State, prefix_range_end};

use crate::context::Context;
use crate::features::change_sets::records;
use crate::features::invitations;

/// The kinds of events with their numbers in the API's `Notification.kinds`. A step of a change set has the number of
/// its own kind. A change of protection is no such step, and has a number of its own.
pub(super) const KINDS: [(EventKind, i32); 17] = [
    (EventKind::Proposed, Step::Proposed as i32),
    (EventKind::Approved, Step::Approved as i32),
    (EventKind::Rejected, Step::Rejected as i32),
    (EventKind::Published, Step::Published as i32),
    (EventKind::Discarded, Step::Discarded as i32),
    (EventKind::Emergency, Step::Emergency as i32),
    (EventKind::Protection, 8),
    (EventKind::Released, Step::Released as i32),
    (EventKind::Advanced, Step::Advanced as i32),
    (EventKind::Paused, Step::Paused as i32),
    (EventKind::Resumed, Step::Resumed as i32),
    (EventKind::Withdrawn, Step::Withdrawn as i32),
    (EventKind::Scheduled, Step::Scheduled as i32),
    (EventKind::Unscheduled, Step::Unscheduled as i32),
    (EventKind::Missed, Step::Missed as i32),
    (EventKind::Ended, Step::Ended as i32),
    (EventKind::Conflict, Step::Conflict as i32),
];

pub(super) fn kind_from_number(number: i32) -> Option<EventKind> {
    let (kind, _) = KINDS.iter().find(|(_, kind_number)| *kind_number == number)?;
    Some(*kind)
}

/// Returns the event behind `record`, which is a write of one of the server's own keys, if it concerns a key of the
/// rule.
pub(super) fn event_for_record(state: &State, rule: &Rule, record: &Record) -> Option<Event> {
    match record.key().strip_prefix(PROTECT_PREFIX) {
        Some(prefix) => protection_event(rule, prefix, record),
        None => change_set_event(state, rule, record),
    }
}

/// Returns the event for a write that sets or removes the protection of `prefix`.
fn protection_event(rule: &Rule, prefix: &[u8], record: &Record) -> Option<Event> {
    if !overlaps(rule, prefix) {
        return None;
    }
    let description = if record.is_tombstone() {
        b"removed"
    } else {
        record.value()
    };
    Some(Event {
        kind: EventKind::Protection,
        change_set: None,
        url: None,
        prefix: lossy_string(prefix),
        description: lossy_string(description),
        comment: String::new(),
    })
}

/// Returns the event for the last step in the record of a change set, if it concerns a key of the rule.
fn change_set_event(state: &State, rule: &Rule, record: &Record) -> Option<Event> {
    let mut set = records::decode(record).filter(|set| overlaps(rule, &set.prefix))?;
    let step = set.steps.pop()?;
    let kind = kind_from_number(step.kind)?;
    // A rule that selects some kinds of events is given the other kinds too. It does not report those, but needs them
    // to notice a gap in the log of changes.
    let selects_events = !rule.events.is_empty();
    if !rule.reports(kind) && !selects_events {
        return None;
    }

    // The rule must cover one of the change set's keys. That is certain if it covers all of `set.prefix`, their common
    // prefix. Otherwise the keys are checked one by one. If their list has been erased, the overlap with the prefix is
    // taken as enough.
    let covers_all = set.prefix.starts_with(&rule.key) && rule.range_end == prefix_range_end(&rule.key);
    if !covers_all && let Some(differences) = records::differences(state, set.id) {
        let keys = KeyRange::new(&rule.key, &rule.range_end);
        if !differences
            .iter()
            .any(|difference| keys.contains(&difference.key))
        {
            return None;
        }
    }

    Some(Event {
        kind,
        change_set: Some(set.id),
        url: None,
        prefix: lossy_string(&set.prefix),
        description: set.description,
        comment: step.comment,
    })
}

/// Returns whether a key below `prefix` can be one of the rule's keys.
fn overlaps(rule: &Rule, prefix: &[u8]) -> bool {
    KeyRange::new(&rule.key, &rule.range_end).overlaps_prefix(prefix)
}

fn lossy_string(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Returns the message with a link to its change set, if it has one and the console's address is known.
pub(super) fn with_console_link(ctx: &Context, message: &Message) -> Option<Message> {
    let id = message.event.as_ref()?.change_set?;
    // A member that does not serve the console learns its address from the newest invitation.
    let invited = invitations::records::newest_first(&ctx.member.state(), ctx.cluster_id());
    let console = invitations::console_url(ctx, &invited)?;
    let mut linked = message.clone();
    linked.event.as_mut()?.url = Some(format!("{}/#/changes?id={id}", console.trim_end_matches('/')));
    Some(linked)
}

/// Returns whether a change rewrote a change set without a step, as when an approval is voided.
pub(super) fn adds_no_step(state: &State, change: &LoggedChange) -> bool {
    let steps = |change: &LoggedChange| Some(records::decode(&change.record)?.steps.len());
    let before = state.change_before(change).and_then(steps);
    before.is_some() && before == steps(change)
}

/// Finds the events after the revision `after` that the rule would have reported, but that the log of changes no longer
/// has. Returns their revisions, which the server's keys still show.
pub(super) fn find_missed_revisions(state: &State, rule: &Rule, after: i64) -> Vec<i64> {
    let mut revisions = Vec::new();
    for prefix in [records::PREFIX.as_bytes(), PROTECT_PREFIX] {
        state.each_key(KeyRange::new(prefix, &prefix_range_end(prefix)), |record| {
            if record.mod_revision() > after
                && state.last_change(record.key()).is_none()
                && event_for_record(state, rule, record).is_some_and(|event| rule.reports(event.kind))
            {
                revisions.push(record.mod_revision());
            }
            ControlFlow::Continue(())
        });
    }
    revisions
}
