//! Reads history for a watch that is behind.

use std::iter::Peekable;

use cfgstore_store::{Changes, CommandError, Record, State};

use super::event::SharedEvent;
use super::spec::Spec;

/// Maximum number of revisions with events in one response (as in etcd).
const MAX_REVISIONS: usize = 1_000;
/// Limits on the events and bytes (including previous values) in one response. A single revision may exceed
/// them.
const MAX_EVENTS: usize = 1_024;
const MAX_BYTES: usize = 256 << 10;
/// Maximum total size of previous values in one response. Further events omit them. Clients must handle that
/// anyway after a compaction, and could not receive a message of unbounded size.
const MAX_PREVIOUS_BYTES: usize = 64 << 20;
/// A response that grows beyond this size within one revision is built on a worker thread.
const LARGE_BYTES: usize = 1 << 20;
/// Maximum number of records scanned in one step.
const MAX_SCANNED: usize = 8_192;

/// Reads history for one watch in short steps, so that other tasks can run in between.
pub(super) struct Reader {
    next_revision: i64,
    /// Set while the reader is paused within a revision.
    walk: Option<Walk>,
}

/// The result of one step.
pub(super) enum Step {
    /// The events of complete revisions before `next_revision`, where the next step continues.
    Read {
        events: Vec<SharedEvent>,
        next_revision: i64,
    },
    /// The step paused within a revision.
    Unfinished,
    /// The response is very large. It must be read on a worker thread, and a new reader continues after it.
    Large(Box<LargeRead>),
    /// The next revision of the watch was compacted. History starts at `compact_revision`.
    Compacted { compact_revision: i64 },
}

/// The history for one very large response.
pub(super) struct LargeRead(Walk);

struct Walk {
    state: State,
    changes: Peekable<Changes>,
    /// The revision of the last scanned record.
    revision: i64,
    events: Vec<SharedEvent>,
    /// Number of revisions in `events`.
    revisions: usize,
    bytes: usize,
    previous_bytes: usize,
    /// A walk that was paused ends with its current revision, so that the other watches of the stream get a turn.
    was_paused: bool,
}

impl Reader {
    /// Creates a reader that starts at `next_revision`.
    pub fn new(next_revision: i64) -> Reader {
        Reader {
            next_revision,
            walk: None,
        }
    }

    /// Reads complete revisions until history ends or one response is full.
    pub fn step(&mut self, state: &State, spec: &Spec) -> Step {
        let mut walk = match self.walk.take() {
            Some(walk) => walk,
            None => match state.changes(self.next_revision) {
                Ok(changes) => Walk::new(changes),
                Err(CommandError::Compacted { compact_revision, .. }) => {
                    return Step::Compacted { compact_revision };
                }
                // changes() has no other error; stay where we are rather than lose an event.
                Err(_) => return self.end(Vec::new(), self.next_revision),
            },
        };
        for _ in 0..MAX_SCANNED {
            if let Some(next) = walk.next_revision()
                && (walk.is_full() || walk.was_paused)
            {
                return self.end(walk.events, next);
            }
            let Some(record) = walk.changes.next() else {
                let next = self.next_revision.max(walk.state.revision() + 1);
                return self.end(walk.events, next);
            };
            // Start again later, so that watches hold no events while they wait for a worker. The state that
            // `changes` keeps protects the revision from compaction.
            if walk.bytes > LARGE_BYTES
                && let Ok(changes) = walk.state.changes(self.next_revision)
            {
                return Step::Large(Box::new(LargeRead(Walk::new(changes))));
            }
            walk.visit(&record, spec);
        }
        match walk.next_revision() {
            Some(next) => self.end(walk.events, next),
            None => {
                walk.was_paused = true;
                self.walk = Some(walk);
                Step::Unfinished
            }
        }
    }

    /// Discards a paused step with its state. The next step begins where that one began.
    pub fn restart(&mut self) {
        self.walk = None;
    }

    fn end(&mut self, events: Vec<SharedEvent>, next_revision: i64) -> Step {
        self.next_revision = next_revision;
        Step::Read {
            events,
            next_revision,
        }
    }
}

impl LargeRead {
    /// Returns the events of the response, and the revision at which the watch continues.
    pub fn read(self, spec: &Spec) -> (Vec<SharedEvent>, i64) {
        let LargeRead(mut walk) = self;
        loop {
            if let Some(next) = walk.next_revision()
                && walk.is_full()
            {
                return (walk.events, next);
            }
            match walk.changes.next() {
                Some(record) => walk.visit(&record, spec),
                None => return (walk.events, walk.state.revision() + 1),
            }
        }
    }
}

impl Walk {
    fn new(changes: Changes) -> Walk {
        Walk {
            state: changes.state().clone(),
            changes: changes.peekable(),
            revision: 0,
            events: Vec::new(),
            revisions: 0,
            bytes: 0,
            previous_bytes: 0,
            was_paused: false,
        }
    }

    /// Returns the revision of the next record if that record starts a new revision.
    fn next_revision(&mut self) -> Option<i64> {
        let next = self.changes.peek()?.mod_revision();
        (next != self.revision).then_some(next)
    }

    fn is_full(&self) -> bool {
        self.revisions >= MAX_REVISIONS || self.events.len() >= MAX_EVENTS || self.bytes >= MAX_BYTES
    }

    fn visit(&mut self, record: &Record, spec: &Spec) {
        self.revision = record.mod_revision();
        if !spec.keys().contains(record.key()) || !spec.wants(&self.state, record) {
            return;
        }
        let with_previous = spec.prev_kv && self.previous_bytes < MAX_PREVIOUS_BYTES;
        let event = SharedEvent::new(&self.state, record, with_previous);
        self.previous_bytes += event.previous_bytes();
        self.bytes += event.cost_bytes();
        let is_first = self
            .events
            .last()
            .is_none_or(|last| last.revision() != self.revision);
        self.revisions += usize::from(is_first);
        self.events.push(event);
    }
}
