//! The recent events of the tree. Records cannot replace them: a change of an ACL writes a record without an
//! event, and an implied node appears without a record.

use thiserror::Error;

use super::Acl;
use super::path::as_text;
use crate::key::Key;
use crate::map::Map;

/// An event is kept at least until the later ones have this size.
const GENERATION_BYTES: usize = 4 << 20;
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

/// The reader has fallen too far behind, or the state was loaded from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the events of the tree are no longer kept; clients must set their watches again")]
pub struct EventsLost;

/// Events by revision and number.
type Generation = Map<(i64, usize), TreeEvent>;

/// Two generations of events. The older one is dropped as a whole, and no revision spans both.
#[derive(Clone, Default)]
pub(super) struct EventLog {
    older: Generation,
    newer: Generation,
    newer_bytes: usize,
    last_revision: i64,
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
        if self.newer_bytes >= GENERATION_BYTES && revision != self.last_revision {
            if let Some((&(dropped, _), _)) = self.older.iter().next_back() {
                self.complete_after = dropped;
            }
            self.older = std::mem::take(&mut self.newer);
            self.newer_bytes = 0;
        }
        self.last_revision = revision;
        self.newer_bytes += EVENT_COST_BYTES + event.path.as_bytes().len() + event.acl.size_bytes();
        self.newer.insert((revision, self.newer.len()), event);
    }

    pub fn after(&self, revision: i64) -> Result<impl Iterator<Item = &TreeEvent> + Clone, EventsLost> {
        if revision < self.complete_after {
            return Err(EventsLost);
        }
        let from = (revision, usize::MAX);
        let events = self.older.range(from..).chain(self.newer.range(from..));
        Ok(events.map(|(_, event)| event))
    }
}
