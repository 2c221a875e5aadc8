//! Dispatches new events to synced watches.

use std::collections::HashMap;
use std::iter::Peekable;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_host::net::caller::WaitingBytes;
use cfgstore_store::{Changes, KeyRange, Record, State};
use foldhash::fast::FixedState;
use tokio::sync::{oneshot, watch};

use super::backlog::MAX_STREAM_BYTES;
use super::event::SharedEvent;
use super::index::Index;
use super::interest::{Interest, Touched};
use super::queue::{Item, MAX_QUEUED_EVENTS, Queue};
use super::spec::Spec;

/// Number of scanned records plus collected events after which the hub yields to other tasks.
const SLICE_WORK: usize = 4_096;
/// Size of collected events at which they are sent at the next revision boundary. It bounds responses with
/// many small revisions.
const SEND_BYTES: usize = 256 << 10;
/// Number of revisions after which quiet watches are told how far they have come.
const MILESTONE_REVISIONS: i64 = 1_000;

/// Dispatches new events to synced watches, and wakes tasks that wait for the deletion of a key.
#[derive(Debug, Clone)]
pub(crate) struct Hub {
    inner: Arc<Mutex<Inner>>,
    /// The size of the queued events of all watches.
    waiting: Arc<WaitingBytes>,
}

#[derive(Debug)]
struct Inner {
    /// All events up to this revision have been dispatched.
    dispatched: i64,
    /// The revision at which streams were last asked to report progress. It stays ahead of the compacted revisions, so
    /// that a client whose keys do not change can resume its watch.
    milestone: watch::Sender<i64>,
    /// The revision of the latest compaction, until a milestone has followed it.
    compacted: Option<i64>,
    /// Set while nothing needs events. `dispatched` is then outdated.
    parked: Option<Parked>,
    /// The scan in progress, while the hub has yielded.
    walk: Option<Walk>,
    /// States from before compactions that removed undispatched events, oldest first.
    uncompacted: Vec<State>,
    last_id: u64,
    index: Index,
    /// Clients do not choose these ids, so a fast hash function is safe.
    synced: HashMap<u64, Synced, FixedState>,
    interested: HashMap<u64, Interested>,
    deletions: HashMap<Bytes, HashMap<u64, oneshot::Sender<()>>>,
    /// Number of watches, including those that are behind.
    watches: usize,
    max_watches: usize,
    /// Total number of dispatched events.
    events: u64,
    /// A reusable buffer for the ids of the watches that match the current event.
    matched: Vec<u64>,
}

/// What a parked hub needs in order to resume.
#[derive(Debug)]
struct Parked {
    applied: watch::Receiver<i64>,
    /// Dropping this wakes the hub's task.
    _resume: oneshot::Sender<()>,
}

/// A scan of new history. It can pause within a revision, because a revision can have any number of records.
struct Walk {
    state: State,
    changes: Peekable<Changes>,
    /// The revision of the last scanned record.
    revision: i64,
    /// The watches that have unsent events. `bytes` is the size of these events, each counted once.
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
    /// Events before this revision are skipped.
    min_revision: i64,
    queue: Arc<Queue>,
    /// Events that were collected but not sent yet.
    gathered: Vec<SharedEvent>,
    gathered_bytes: usize,
}

/// The hub's side of an [`Interest`].
#[derive(Debug)]
struct Interested {
    key: Bytes,
    range_end: Bytes,
    touched: Arc<Touched>,
}

/// Statistics of a hub.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counts {
    /// Number of watches, including those that are behind.
    pub watches: usize,
    /// Number of watches that are catching up from history.
    pub behind: usize,
    /// Total number of events dispatched to synced watches.
    pub events: u64,
}

impl Hub {
    /// Creates a hub that dispatches the events after `revision`.
    pub fn new(revision: i64, max_watches: usize) -> Hub {
        let inner = Inner {
            dispatched: revision,
            milestone: watch::Sender::new(revision),
            compacted: None,
            parked: None,
            walk: None,
            uncompacted: Vec::new(),
            last_id: 0,
            index: Index::default(),
            synced: HashMap::default(),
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

    /// Waits until there may be events to dispatch. Returns `false` if `applied` was closed.
    ///
    /// While nothing needs events, the hub parks, so that writes do not wake the serving thread.
    pub async fn wait(&self, applied: &mut watch::Receiver<i64>) -> bool {
        let Some(resumed) = self.park_if_idle(applied) else {
            return applied.changed().await.is_ok();
        };
        let _ = resumed.await;
        true
    }

    fn park_if_idle(&self, applied: &watch::Receiver<i64>) -> Option<oneshot::Receiver<()>> {
        let mut inner = self.inner.lock().ignore_poison();
        let holds_states = inner.walk.is_some() || !inner.uncompacted.is_empty();
        if inner.watches > 0 || !inner.deletions.is_empty() || holds_states {
            return None;
        }
        let (resume, resumed) = oneshot::channel();
        inner.parked = Some(Parked {
            applied: applied.clone(),
            _resume: resume,
        });
        Some(resumed)
    }

    /// Locks the hub, and resumes it if it is parked. It skips only revisions that are already published, so
    /// a state that the caller reads afterwards contains them.
    fn resume(&self) -> MutexGuard<'_, Inner> {
        let mut inner = self.inner.lock().ignore_poison();
        if let Some(parked) = inner.parked.take() {
            inner.dispatched = inner.dispatched.max(*parked.applied.borrow());
        }
        inner
    }

    /// Returns the member-wide counter of queued event bytes.
    pub(super) fn waiting(&self) -> &Arc<WaitingBytes> {
        &self.waiting
    }

    /// Registers a watch. If the watch limit is reached, returns the limit as the error.
    pub(super) fn admit(&self) -> Result<Admission, usize> {
        let mut inner = self.resume();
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

    /// Subscribes to future changes in a range. If the watch limit is reached, returns the limit as the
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

    /// Starts dispatching to a watch from `min_revision`. Returns `false` if the hub has already started on
    /// that revision, in which case the watch must catch up first.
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

    /// Returns the revision for a progress notification, or `None` if the watch is behind or starts at a
    /// later revision.
    pub(super) fn progress(&self, id: &Admission) -> Option<i64> {
        let inner = self.inner.lock().ignore_poison();
        let synced = inner.synced.get(&id.id)?;
        // A watch that starts in the future must not receive an earlier revision.
        let from = synced.spec.start_revision.max(synced.min_revision - 1);
        (inner.dispatched >= from).then_some(inner.dispatched)
    }

    /// Returns the revision up to which all events were dispatched to synced watches.
    pub fn dispatched(&self) -> i64 {
        self.resume().dispatched
    }

    /// Resolves when `key` is deleted after this call.
    pub fn deletion(&self, key: &Bytes) -> Deletion {
        let mut inner = self.resume();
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

    pub fn counts(&self) -> Counts {
        let inner = self.inner.lock().ignore_poison();
        Counts {
            watches: inner.watches,
            behind: inner.watches - inner.synced.len() - inner.interested.len(),
            events: inner.events,
        }
    }

    /// Keeps the state before a compaction to `revision`, so that synced watches still receive the compacted
    /// events.
    pub fn compacting(&self, before: &State, revision: i64) {
        let mut inner = self.resume();
        // Otherwise the compaction removes only dispatched events.
        if revision > inner.dispatched + 1 {
            inner.uncompacted.push(before.clone());
        }
        inner.compacted = Some(revision);
        inner.mark_milestone_if_due();
    }

    /// Returns a receiver that changes whenever streams should report progress.
    pub(super) fn milestones(&self) -> watch::Receiver<i64> {
        self.inner.lock().ignore_poison().milestone.subscribe()
    }

    /// Dispatches events up to `state`, at most a few thousand per call. Returns `true` if more remain.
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

    /// Starts a scan of the new events in `state`. Returns `None` if there is nothing to dispatch.
    fn begin(&mut self, state: &State) -> Option<Walk> {
        if state.revision() <= self.dispatched {
            return None;
        }
        if self.synced.is_empty() && self.interested.is_empty() && self.deletions.is_empty() {
            self.reached(state.revision());
            return None;
        }
        let from = self.dispatched + 1;
        // Use the newest state that still has revision `from`. The next scan covers any later events.
        let mut states = std::iter::once(state).chain(self.uncompacted.iter().rev());
        let Some(changes) = states.find_map(|state| state.changes(from).ok()) else {
            // A snapshot from another member skipped these events. Each watch detects the compaction when it
            // catches up.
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

    /// Adds the record's event to all matching watches and returns their number.
    fn gather(&mut self, walk: &mut Walk, record: &Record) -> usize {
        if record.is_tombstone()
            && let Some(waiting) = self.deletions.remove(record.key())
        {
            // Sending fails only if the receiver has stopped waiting.
            waiting.into_values().for_each(|deleted| {
                let _ = deleted.send(());
            });
        }
        let mut matched = std::mem::take(&mut self.matched);
        matched.clear();
        self.index.watching(record.key(), |id| matched.push(id));
        // Each form of the event is built once. Cloning it only increments a reference count.
        let (mut plain, mut with_prev) = (None, None);
        let mut count = 0;
        for id in &matched {
            let Some(synced) = self.synced.get_mut(id) else {
                if let Some(interested) = self.interested.get(id) {
                    interested.touched.touch(record.mod_revision());
                }
                continue;
            };
            if record.mod_revision() < synced.min_revision || !synced.spec.wants(&walk.state, record) {
                continue;
            }
            let made = if synced.spec.prev_kv {
                &mut with_prev
            } else {
                &mut plain
            };
            let (event, bytes) = made.get_or_insert_with(|| {
                let event = SharedEvent::new(&walk.state, record, synced.spec.prev_kv);
                let bytes = event.cost_bytes();
                walk.bytes += bytes;
                (event, bytes)
            });
            if synced.gathered.is_empty() {
                walk.touched.push(*id);
            }
            synced.gathered.push(event.clone());
            synced.gathered_bytes += *bytes;
            count += 1;
            // The events already exceed the capacity of any queue, so stop collecting them.
            if synced.gathered.len() > MAX_QUEUED_EVENTS || synced.gathered_bytes > MAX_STREAM_BYTES {
                let first = synced.gathered.first().map_or(0, SharedEvent::revision);
                self.fall_behind(*id, first);
            }
        }
        self.matched = matched;
        self.events += count as u64;
        count
    }

    /// Queues the collected events, which are complete up to `revision`.
    fn send(&mut self, walk: &mut Walk, revision: i64) {
        walk.bytes = 0;
        for id in walk.touched.drain(..) {
            let Some(synced) = self.synced.get_mut(&id) else {
                continue;
            };
            let events = std::mem::take(&mut synced.gathered);
            let bytes = std::mem::take(&mut synced.gathered_bytes);
            // The id is listed twice, because the watch fell behind and caught up again.
            let Some(first) = events.first().map(SharedEvent::revision) else {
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

    /// Records that all events up to `revision` were dispatched.
    fn reached(&mut self, revision: i64) {
        self.dispatched = revision;
        self.uncompacted.retain(|before| before.revision() > revision);
        self.mark_milestone_if_due();
    }

    fn mark_milestone_if_due(&mut self) {
        let last = *self.milestone.borrow();
        let dispatched = self.dispatched;
        // With large values, few revisions are kept. So the next compaction could pass a milestone that this one spares.
        let follows_compaction = self.compacted.take_if(|it| *it <= dispatched).is_some();
        if (follows_compaction && dispatched > last) || dispatched >= last + MILESTONE_REVISIONS {
            self.milestone.send_replace(dispatched);
        }
    }

    /// Returns the watch to its stream, which serves it from history starting at `next_revision`.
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

/// The registration of one watch. Dropping it removes the watch from the hub.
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
        // An error means that history was compacted and the hub may have missed the deletion. The caller
        // checks the key again.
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
