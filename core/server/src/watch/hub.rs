//! Hands new events to the watches that are up to date.

use std::collections::HashMap;
use std::iter::Peekable;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_proto::mvccpb::Event;
use cfgstore_store::{Changes, KeyRange, Record, State};
use tokio::sync::oneshot;

use super::backlog::{MAX_STREAM_BYTES, WaitingBytes, event_bytes};
use super::index::Index;
use super::interest::{Interest, Touched};
use super::queue::{Item, MAX_QUEUED_EVENTS, Queue};
use super::spec::{self, Spec};

/// Records looked at, and events gathered from them, before the hub lets other tasks run.
const SLICE_WORK: usize = 4_096;
/// Bytes gathered before they are sent, at the end of a revision: bounds a response of many small revisions.
const SEND_BYTES: usize = 256 << 10;

/// Hands new events to the watches that are up to date, and wakes who waits for a key's deletion.
#[derive(Debug, Clone)]
pub(crate) struct Hub {
    inner: Arc<Mutex<Inner>>,
    /// Of all watches.
    waiting: Arc<WaitingBytes>,
}

#[derive(Debug)]
struct Inner {
    /// Everything up to this revision has been handed out.
    dispatched: i64,
    /// What comes after it, when others have their turn before all of that is handed out.
    walk: Option<Walk>,
    /// What compactions have forgotten that was not handed out: the states before them, oldest first.
    uncompacted: Vec<State>,
    last_id: u64,
    index: Index,
    synced: HashMap<u64, Synced>,
    interested: HashMap<u64, Interested>,
    deletions: HashMap<Bytes, HashMap<u64, oneshot::Sender<()>>>,
    /// Watches, synced or not.
    watches: usize,
    max_watches: usize,
    /// Events handed to watches so far.
    events: u64,
    /// Ids of the watches that the present event matches; kept for its memory.
    matched: Vec<u64>,
}

/// A walk through a stretch of history. It may pause in the middle of a revision, which may have any number of records.
struct Walk {
    state: State,
    changes: Peekable<Changes>,
    /// Of the last record that was looked at.
    revision: i64,
    /// Watches that have gathered events since something was sent, and the bytes of these.
    touched: Vec<u64>,
    bytes: usize,
}

impl std::fmt::Debug for Walk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Walk")
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

/// A watch that is up to date.
#[derive(Debug)]
struct Synced {
    spec: Arc<Spec>,
    watch_id: i64,
    /// Older events are not for this watch.
    min_revision: i64,
    queue: Arc<Queue>,
    /// Its events that were not sent yet, and their bytes.
    gathered: Vec<Event>,
    gathered_bytes: usize,
}

/// A range whose changes somebody looks for himself.
#[derive(Debug)]
struct Interested {
    key: Bytes,
    range_end: Bytes,
    touched: Arc<Touched>,
}

/// What a hub has.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counts {
    /// Watches, those that are behind among them.
    pub watches: usize,
    /// Watches that are served from history until they have caught up.
    pub behind: usize,
    /// Events handed to watches that were up to date.
    pub events: u64,
}

impl Hub {
    /// A hub that has handed out everything up to `revision`.
    pub fn new(revision: i64, max_watches: usize) -> Hub {
        let inner = Inner {
            dispatched: revision,
            walk: None,
            uncompacted: Vec::new(),
            last_id: 0,
            index: Index::default(),
            synced: HashMap::new(),
            interested: HashMap::new(),
            deletions: HashMap::new(),
            watches: 0,
            max_watches,
            events: 0,
            matched: Vec::new(),
        };
        Hub {
            inner: Arc::new(Mutex::new(inner)),
            waiting: Arc::default(),
        }
    }

    /// The events that wait on streams of this hub.
    pub(super) fn waiting(&self) -> &Arc<WaitingBytes> {
        &self.waiting
    }

    /// Counts one more watch, unless there are as many as allowed: that number is the error.
    pub(super) fn admit(&self) -> Result<Admission, usize> {
        let mut inner = self.inner.lock().ignore_poison();
        if inner.watches >= inner.max_watches {
            return Err(inner.max_watches);
        }
        inner.watches += 1;
        inner.last_id += 1;
        Ok(Admission {
            id: inner.last_id,
            hub: self.clone(),
        })
    }

    /// Tells of changes in a range that are made after this call, unless there are as many watches as allowed: that number is the
    /// error.
    pub fn interest(&self, key: &[u8], range_end: &[u8]) -> Result<Interest, usize> {
        let admission = self.admit()?;
        let touched = Arc::<Touched>::default();
        let interested = Interested {
            key: Bytes::copy_from_slice(key),
            range_end: Bytes::copy_from_slice(range_end),
            touched: touched.clone(),
        };
        let mut inner = self.inner.lock().ignore_poison();
        inner.index.insert(KeyRange::new(key, range_end), admission.id);
        inner.interested.insert(admission.id, interested);
        drop(inner);
        Ok(Interest::new(touched, admission))
    }

    /// Takes over a watch that has had, or does not want, everything before `min_revision`. `false`, if
    /// events after that have been handed out already: then it has to catch up first.
    pub(super) fn sync(
        &self,
        id: &Admission,
        spec: &Arc<Spec>,
        watch_id: i64,
        min_revision: i64,
        queue: &Arc<Queue>,
    ) -> bool {
        let mut inner = self.inner.lock().ignore_poison();
        let begun = inner.walk.as_ref().map_or(0, |walk| walk.revision);
        if min_revision <= inner.dispatched.max(begun) {
            return false;
        }
        inner.index.insert(spec.keys(), id.id);
        let synced = Synced {
            spec: spec.clone(),
            watch_id,
            min_revision,
            queue: queue.clone(),
            gathered: Vec::new(),
            gathered_bytes: 0,
        };
        inner.synced.insert(id.id, synced);
        true
    }

    /// Whether the watch is up to date at the revision handed out so far, and wants to hear of that revision.
    /// Answers that revision.
    pub(super) fn progress(&self, id: &Admission) -> Option<i64> {
        let inner = self.inner.lock().ignore_poison();
        let synced = inner.synced.get(&id.id)?;
        // A watch from a future revision hears of nothing before it.
        let from = synced.spec.start_revision.max(synced.min_revision - 1);
        (inner.dispatched >= from).then_some(inner.dispatched)
    }

    /// The revision up to which all events were handed to the watches that keep up.
    pub fn dispatched(&self) -> i64 {
        self.inner.lock().ignore_poison().dispatched
    }

    /// Resolves when `key` is deleted after this call.
    pub fn deletion(&self, key: &Bytes) -> Deletion {
        let mut inner = self.inner.lock().ignore_poison();
        inner.last_id += 1;
        let id = inner.last_id;
        let (deleted, waiting) = oneshot::channel();
        let key = Bytes::copy_from_slice(key);
        inner
            .deletions
            .entry(key.clone())
            .or_default()
            .insert(id, deleted);
        Deletion {
            hub: self.clone(),
            key,
            id,
            waiting,
        }
    }

    /// What there is at this moment.
    pub fn counts(&self) -> Counts {
        let inner = self.inner.lock().ignore_poison();
        Counts {
            watches: inner.watches,
            behind: inner.watches - inner.synced.len() - inner.interested.len(),
            events: inner.events,
        }
    }

    /// Takes note of the state before a compaction to `revision`: watches that keep up get what it forgets all the same.
    pub fn compacting(&self, before: &State, revision: i64) {
        let mut inner = self.inner.lock().ignore_poison();
        // Else nothing is forgotten that was not handed out.
        if revision > inner.dispatched + 1 {
            inner.uncompacted.push(before.clone());
        }
    }

    /// Hands out the events up to `state`, or some thousand of them: `true` says that there are more.
    pub fn dispatch(&self, state: &State) -> bool {
        self.inner.lock().ignore_poison().dispatch(state)
    }
}

impl Inner {
    fn dispatch(&mut self, state: &State) -> bool {
        let Some(mut walk) = self.walk.take().or_else(|| self.begin(state)) else {
            return false;
        };
        let mut work = 0;
        while let Some(next) = walk.changes.peek().map(Record::mod_revision) {
            let is_paused = work >= SLICE_WORK;
            if next != walk.revision && (is_paused || walk.bytes >= SEND_BYTES) {
                let done = walk.revision;
                self.send(&mut walk, done);
            }
            if is_paused {
                self.walk = Some(walk);
                return true;
            }
            if let Some(record) = walk.changes.next() {
                walk.revision = next;
                work += 1 + self.gather(&mut walk, &record);
            }
        }
        let end = walk.state.revision();
        self.send(&mut walk, end);
        // The walk may have begun in an older state.
        state.revision() > self.dispatched
    }

    /// Begins to hand out what is new in `state`; `None` if nothing has to be handed out.
    fn begin(&mut self, state: &State) -> Option<Walk> {
        if state.revision() <= self.dispatched {
            return None;
        }
        if self.synced.is_empty() && self.interested.is_empty() && self.deletions.is_empty() {
            self.reached(state.revision());
            return None;
        }
        let from = self.dispatched + 1;
        // The newest that has all of it. What comes after that is handed out next.
        let mut states = std::iter::once(state).chain(self.uncompacted.iter().rev());
        let Some(changes) = states.find_map(|state| state.changes(from).ok()) else {
            // Compacted in the snapshot that another member has sent. Each watch finds that out by itself.
            let ids: Vec<u64> = self.synced.keys().copied().collect();
            ids.into_iter().for_each(|id| self.fall_behind(id, from));
            self.interested.values().for_each(|one| one.touched.touch(from));
            self.deletions.clear();
            self.reached(state.revision());
            return None;
        };
        Some(Walk {
            state: changes.state().clone(),
            changes: changes.peekable(),
            revision: self.dispatched,
            touched: Vec::new(),
            bytes: 0,
        })
    }

    /// Gives the event to the watches that want it, and says how many those are.
    fn gather(&mut self, walk: &mut Walk, record: &Record) -> usize {
        if record.is_tombstone()
            && let Some(waiting) = self.deletions.remove(record.key())
        {
            // Who no longer waits needs no word.
            waiting.into_values().for_each(|deleted| {
                let _ = deleted.send(());
            });
        }
        let mut matched = std::mem::take(&mut self.matched);
        matched.clear();
        self.index.watching(record.key(), |id| matched.push(id));
        // Made once, shared by all watches: a clone is three counts.
        let (mut plain, mut with_prev) = (None, None);
        let mut count = 0;
        for id in &matched {
            let Some(synced) = self.synced.get_mut(id) else {
                if let Some(interested) = self.interested.get(id) {
                    interested.touched.touch(record.mod_revision());
                }
                continue;
            };
            if record.mod_revision() < synced.min_revision || !synced.spec.wants(record) {
                continue;
            }
            let made = if synced.spec.prev_kv {
                &mut with_prev
            } else {
                &mut plain
            };
            let (event, bytes) = made.get_or_insert_with(|| {
                let event = spec::event(&walk.state, record, synced.spec.prev_kv);
                let bytes = event_bytes(&event);
                (event, bytes)
            });
            if synced.gathered.is_empty() {
                walk.touched.push(*id);
            }
            synced.gathered.push(event.clone());
            synced.gathered_bytes += *bytes;
            walk.bytes += *bytes;
            count += 1;
            // No queue has room for that, however long the revision goes on.
            if synced.gathered.len() > MAX_QUEUED_EVENTS || synced.gathered_bytes > MAX_STREAM_BYTES {
                let first = synced.gathered.first().map_or(0, spec::revision);
                self.fall_behind(*id, first);
            }
        }
        self.matched = matched;
        self.events += count as u64;
        count
    }

    /// Sends what was gathered, which is everything up to `revision`.
    fn send(&mut self, walk: &mut Walk, revision: i64) {
        walk.bytes = 0;
        for id in walk.touched.drain(..) {
            let Some(synced) = self.synced.get_mut(&id) else {
                continue;
            };
            let events = std::mem::take(&mut synced.gathered);
            let bytes = std::mem::take(&mut synced.gathered_bytes);
            // Named twice: it has fallen behind since, and caught up again.
            let Some(first) = events.first().map(spec::revision) else {
                continue;
            };
            let item = Item::Events {
                watch_id: synced.watch_id,
                hub_id: id,
                revision,
                events,
            };
            if !synced.queue.push_events(item, bytes) {
                self.fall_behind(id, first);
            }
        }
        self.reached(revision);
    }

    /// Everything up to `revision` has been handed out.
    fn reached(&mut self, revision: i64) {
        self.dispatched = revision;
        self.uncompacted.retain(|before| before.revision() > revision);
    }

    /// Leaves the watch to its stream, which goes on with it at `next_revision`.
    fn fall_behind(&mut self, id: u64, next_revision: i64) {
        if let Some(synced) = self.remove_synced(id) {
            let next_revision = next_revision.max(synced.min_revision);
            synced.queue.push(Item::Behind {
                watch_id: synced.watch_id,
                hub_id: id,
                next_revision,
            });
        }
    }

    fn remove_synced(&mut self, id: u64) -> Option<Synced> {
        let synced = self.synced.remove(&id)?;
        self.index.remove(synced.spec.keys(), id);
        Some(synced)
    }
}

/// One watch's right to be there, and its name in the hub. The hub forgets the watch when this is dropped.
#[derive(Debug)]
pub(super) struct Admission {
    id: u64,
    hub: Hub,
}

impl Admission {
    pub fn id(&self) -> u64 {
        self.id
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut inner = self.hub.inner.lock().ignore_poison();
        inner.watches -= 1;
        inner.remove_synced(self.id);
        if let Some(interested) = inner.interested.remove(&self.id) {
            let keys = KeyRange::new(&interested.key, &interested.range_end);
            inner.index.remove(keys, self.id);
        }
    }
}

/// Waits for the deletion of a key.
#[derive(Debug)]
pub(crate) struct Deletion {
    hub: Hub,
    key: Bytes,
    id: u64,
    waiting: oneshot::Receiver<()>,
}

impl Future for Deletion {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        // An error says that the hub could not tell (the history was compacted): look again.
        Pin::new(&mut self.waiting).poll(cx).map(|_| ())
    }
}

impl Drop for Deletion {
    fn drop(&mut self) {
        let mut inner = self.hub.inner.lock().ignore_poison();
        if let Some(waiting) = inner.deletions.get_mut(&self.key) {
            waiting.remove(&self.id);
            if waiting.is_empty() {
                inner.deletions.remove(&self.key);
            }
        }
    }
}
