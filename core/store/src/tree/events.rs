//! The recent events of the tree. Records cannot replace them: a change of an ACL writes a record without an
//! event, and an implied node appears without a record.

use std::ops::Bound;

use thiserror::Error;

use super::Acl;
use super::path::as_text;
use crate::key::Key;
use crate::map::Map;

/// Events are kept at least until the later ones have this size.
const KEPT_BYTES: usize = 4 << 20;
/// A generation of events is full at this size. A small one is cheap to append to and to free.
const GENERATION_BYTES: usize = 16 << 10;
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

/// The events in generations. A generation is dropped as a whole, and no revision spans two.
#[derive(Clone, Default)]
pub(crate) struct EventLog {
    /// The full generations by their last revision, and their total size.
    full: Map<i64, Generation>,
    full_bytes: usize,
    newest: Generation,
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
        if self.newest.size_bytes >= GENERATION_BYTES && revision != self.newest.last_revision {
            self.start_generation();
        }
        let newest = &mut self.newest;
        newest.last_revision = revision;
        newest.size_bytes += EVENT_COST_BYTES + event.path.as_bytes().len() + event.acl.size_bytes();
        newest.events.push((revision, newest.events.len()), event);
        if newest.events.len() > MAX_GENERATION_EVENTS {
            *self = EventLog::starting_after(revision);
        }
    }

    fn start_generation(&mut self) {
        let full = std::mem::take(&mut self.newest);
        self.full_bytes += full.size_bytes;
        self.full.insert(full.last_revision, full);
        // The largest generation does not count. Otherwise one large revision would displace the events just
        // before it, which may not be delivered yet.
        self.drop_while(|log| log.full_bytes - log.largest_bytes() >= KEPT_BYTES);
    }

    fn largest_bytes(&self) -> usize {
        self.full
            .iter()
            .map(|(_, generation)| generation.size_bytes)
            .max()
            .unwrap_or(0)
    }

    /// Drops the oldest full generation while the log meets a condition.
    fn drop_while(&mut self, condition: impl Fn(&EventLog) -> bool) {
        while let Some((&revision, oldest)) = self.full.iter().next()
            && condition(self)
        {
            self.full_bytes -= oldest.size_bytes;
            self.full.remove(&revision);
            self.complete_after = revision;
        }
    }

    /// Drops the generations up to `revision` that one huge revision has inflated. A quiet store would
    /// otherwise keep them for a long time.
    pub fn drop_oversized(&mut self, revision: i64) {
        let is_due = |generation: &Generation| {
            generation.size_bytes > 2 * KEPT_BYTES && generation.last_revision <= revision
        };
        if is_due(&self.newest) {
            *self = EventLog::starting_after(self.newest.last_revision);
        }
        self.drop_while(|log| log.full.iter().any(|(_, generation)| is_due(generation)));
    }

    pub fn after(&self, revision: i64) -> Result<impl Iterator<Item = &TreeEvent> + Clone, EventsLost> {
        if revision < self.complete_after {
            return Err(EventsLost);
        }
        let full = self.full.range((Bound::Excluded(revision), Bound::Unbounded));
        let generations = full.map(|(_, generation)| generation).chain([&self.newest]);
        let events =
            generations.flat_map(move |generation| generation.events.range((revision, usize::MAX)..));
        Ok(events.map(|(_, event)| event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(zxid: i64) -> TreeEvent {
        TreeEvent {
            zxid,
            kind: EventKind::Deleted,
            path: Key::copy_from(b"/a"),
            acl: Acl::OPEN,
        }
    }

    #[test]
    fn the_log_keeps_its_size_and_little_more() {
        let revisions_in = |bytes: usize| (bytes / (3 * (EVENT_COST_BYTES + 2))) as i64;
        let (mut log, last) = (EventLog::starting_after(0), revisions_in(KEPT_BYTES * 3 / 2));
        let thrice_after = |revision: i64| (revision + 1..=last).flat_map(|revision| [revision; 3]);
        thrice_after(0).for_each(|revision| log.push(revision, event(revision)));
        let recent = last - revisions_in(2 * GENERATION_BYTES)..=last;
        for revision in recent.chain([last - revisions_in(KEPT_BYTES), log.complete_after]) {
            let zxids = log.after(revision).unwrap().map(|event| event.zxid);
            assert!(zxids.eq(thrice_after(revision)), "after {revision}");
        }
        assert!(
            log.after(last - revisions_in(KEPT_BYTES + 3 * GENERATION_BYTES))
                .is_err()
        );
    }

    #[test]
    fn a_large_revision_leaves_the_events_around_it() {
        let mut log = EventLog::starting_after(0);
        let push = |log: &mut EventLog, revision: i64, bytes: usize| {
            (0..bytes / EVENT_COST_BYTES).for_each(|_| log.push(revision, event(revision)));
        };
        push(&mut log, 1, GENERATION_BYTES);
        push(&mut log, 2, 2 * KEPT_BYTES);
        (3..=5).for_each(|revision| push(&mut log, revision, GENERATION_BYTES));
        log.drop_oversized(1);
        assert_eq!(log.complete_after, 0);

        let mut compacted = log.clone();
        compacted.drop_oversized(5);
        assert_eq!(compacted.complete_after, 2);

        push(&mut log, 6, 2 * KEPT_BYTES);
        push(&mut log, 7, GENERATION_BYTES);
        assert_eq!(log.complete_after, 2);
    }

    #[test]
    fn a_huge_revision_is_reported_as_lost_and_keeps_no_events() {
        let mut log = EventLog::starting_after(1);
        for _ in 0..MAX_GENERATION_EVENTS + 10 {
            log.push(2, event(2));
        }
        log.push(3, event(3));
        assert!(log.after(1).is_err());
        assert_eq!((log.after(2).unwrap().count(), log.newest.events.len()), (1, 1));
    }
}
