//! The recent events of the tree. Records cannot replace them: a change of an ACL writes a record without an
//! event, and an implied node appears without a record.

use thiserror::Error;

use super::Acl;
use super::path::as_text;
use crate::key::Key;
use crate::map::Map;

/// A generation of events is full at this size.
const GENERATION_BYTES: usize = 4 << 20;
/// A revision that extends a generation beyond this number of events loses them all, so that the deletion of
/// a huge range needs bounded memory. A multi of ZooKeeper's default maximum size cannot reach the limit.
const MAX_GENERATION_EVENTS: usize = 250_000;
/// Size of an event without the path and the ACL that it keeps alive.
const EVENT_COST_BYTES: usize = 56;

/// The change that an event reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The node was created.
    Created,
    /// The node was deleted.
    Deleted,
    /// The data of the node was written.
    DataChanged,
    /// A child of the node was created or deleted.
    ChildrenChanged,
}

/// One change of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeEvent {
    /// The zxid of the change.
    pub zxid: i64,
    /// The change.
    pub kind: EventKind,
    pub(super) path: Key,
    /// The ACL of the node at the time of the event.
    pub(super) acl: Acl,
}

impl TreeEvent {
    /// Returns the path of the node.
    pub fn path(&self) -> &str {
        as_text(self.path.as_bytes())
    }
}

/// The reader has fallen too far behind, a revision was huge, or the state was loaded from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the events of the tree are no longer kept; clients must set their watches again")]
pub struct EventsLost;

#[derive(Clone, Default)]
struct Generation {
    /// The events by revision and number.
    events: Map<(i64, usize), TreeEvent>,
    size_bytes: usize,
    last_revision: i64,
}

/// Two generations of events. A generation is dropped as a whole, and no revision spans both.
#[derive(Clone, Default)]
pub(crate) struct EventLog {
    older: Generation,
    newer: Generation,
    /// All events after this revision are kept.
    complete_after: i64,
}

impl EventLog {
    pub fn starting_after(revision: i64) -> EventLog {
        EventLog {
            complete_after: revision,
            ..EventLog::default()
        }
    }

    pub fn push(&mut self, revision: i64, event: TreeEvent) {
        if revision <= self.complete_after {
            return;
        }
        let newer = &mut self.newer;
        if newer.size_bytes >= GENERATION_BYTES && revision != newer.last_revision {
            self.complete_after = self.complete_after.max(self.older.last_revision);
            self.older = std::mem::take(newer);
        }
        newer.last_revision = revision;
        newer.size_bytes += EVENT_COST_BYTES + event.path.as_bytes().len() + event.acl.size_bytes();
        newer.events.insert((revision, newer.events.len()), event);
        if newer.events.len() > MAX_GENERATION_EVENTS {
            *self = EventLog::starting_after(revision);
        }
    }

    /// Drops the generations up to `revision` that one huge revision has inflated. A quiet store would
    /// otherwise keep them for a long time.
    pub fn drop_oversized(&mut self, revision: i64) {
        for generation in [&mut self.older, &mut self.newer] {
            if generation.size_bytes > 2 * GENERATION_BYTES && generation.last_revision <= revision {
                self.complete_after = self.complete_after.max(generation.last_revision);
                *generation = Generation::default();
            }
        }
    }

    pub fn after(&self, revision: i64) -> Result<impl Iterator<Item = &TreeEvent> + Clone, EventsLost> {
        if revision < self.complete_after {
            return Err(EventsLost);
        }
        let from = (revision, usize::MAX);
        let events = self
            .older
            .events
            .range(from..)
            .chain(self.newer.events.range(from..));
        Ok(events.map(|(_, event)| event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_revision_is_reported_as_lost_and_keeps_no_events() {
        let event = TreeEvent {
            zxid: 0,
            kind: EventKind::Deleted,
            path: Key::copy_from(b"/a"),
            acl: Acl::OPEN,
        };
        let mut log = EventLog::starting_after(1);
        for _ in 0..MAX_GENERATION_EVENTS + 10 {
            log.push(2, event.clone());
        }
        log.push(3, event);
        assert!(log.after(1).is_err());
        assert_eq!((log.after(2).unwrap().count(), log.newer.events.len()), (1, 1));
    }
}
