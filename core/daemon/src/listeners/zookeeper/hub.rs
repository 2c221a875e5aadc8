//! The connections and watches of a member, and the dispatch of events to them.
//!
//! Reads use the state whose events were dispatched last, and wait while a dispatch is in progress. A client
//! therefore receives an event before any response that shows its change, every read after an event shows the
//! change, and a watch misses nothing after the read that registered it.
//!
//! The hub keeps that state alive only for requests that wait. Otherwise the applier frees it, which is cheaper
//! because it has just copied the same memory.

use std::collections::HashMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_host::net::budget::MemoryBudget;
use cfgstore_replica::Member;
use cfgstore_server::Config;
use cfgstore_server_base::workers::Workers;
use cfgstore_store::State;
use cfgstore_store::tree::{TreeEvent, TreeView};
use tokio::sync::Notify;
use tokio::task::yield_now;

use super::end::End;
use super::link::{Link, LinkId};
use super::sessions::Renewals;
use super::watches::Watches;
use super::{ITEMS_PER_YIELD, convert};

/// A state that exceeds its successor by this much is freed on another thread.
const LARGE_RELEASE_BYTES: u64 = 1 << 20;
/// Minimum time between two warnings about connections, which clients can cause at will.
const WARNING_INTERVAL: Duration = Duration::from_secs(5);

/// The connections of one member, with their watches.
pub(crate) struct Hub {
    table: Mutex<Table>,
    dispatched: Notify,
    /// Each request that waits for a view holds a clone.
    waiting: Arc<()>,
    last_warning: Mutex<Option<Instant>>,
    pub(super) renewals: Renewals,
    /// The memory for unsent output and the threads for large reads. The other protocols have their own, because
    /// one event can cause a read by every client.
    pub(super) response_budget: MemoryBudget,
    pub(super) workers: Workers,
}

struct Table {
    /// The state whose events are all queued. It is absent only during or shortly before a dispatch.
    state: Weak<State>,
    watches: Watches,
    links: HashMap<LinkId, Arc<Link>>,
}

/// The state from which reads are served. No event is dispatched while the view exists.
pub(super) struct View<'a> {
    pub state: Arc<State>,
    pub zxid: i64,
    table: MutexGuard<'a, Table>,
}

impl View<'_> {
    pub fn watches(&mut self) -> &mut Watches {
        &mut self.table.watches
    }
}

/// The numbers of connections and watches.
pub(crate) struct Summary {
    pub connections: usize,
    pub watches: usize,
    pub watched_paths: usize,
    pub watching_connections: usize,
}

/// The address of a connection, and its numbers of packets.
pub(crate) struct Client {
    pub address: String,
    pub received: u64,
    pub sent: u64,
}

impl Hub {
    pub fn new(config: &Config) -> Hub {
        Hub {
            table: Mutex::new(Table {
                state: Weak::new(),
                watches: Watches::new(config.max_watches),
                links: HashMap::new(),
            }),
            dispatched: Notify::new(),
            waiting: Arc::default(),
            last_warning: Mutex::new(None),
            renewals: Renewals::default(),
            response_budget: MemoryBudget::new(config.max_pending_response_bytes),
            workers: Workers::for_short_work(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().ignore_poison()
    }

    pub fn summary(&self) -> Summary {
        let table = self.lock();
        Summary {
            connections: table.links.len(),
            watches: table.watches.count(),
            watched_paths: table.watches.path_count(),
            watching_connections: table.watches.links().len(),
        }
    }

    pub fn clients(&self, limit: usize) -> Vec<Client> {
        let describe = |link: &Arc<Link>| Client {
            address: link.lock().identity.caller().address.clone().unwrap_or_default(),
            received: link.received.load(Relaxed),
            sent: link.sent.load(Relaxed),
        };
        self.lock().links.values().take(limit).map(describe).collect()
    }

    pub(super) fn links(&self) -> Vec<Arc<Link>> {
        self.lock().links.values().cloned().collect()
    }

    pub(super) fn add(&self, link: Arc<Link>) {
        self.lock().links.insert(link.id, link);
    }

    /// Ends a connection if this member serves it.
    pub(super) fn close(&self, id: LinkId, end: End) {
        if let Some(link) = self.lock().links.get(&id) {
            link.lock().close(end);
        }
    }

    /// Removes a connection and its watches.
    pub(super) async fn remove(&self, id: LinkId) {
        while self.lock().watches.remove_some(id, ITEMS_PER_YIELD) {
            yield_now().await;
        }
        self.lock().links.remove(&id);
    }

    pub(super) fn log_end(&self, address: Option<&str>, reason: &End) {
        let mut last = self.last_warning.lock().ignore_poison();
        if reason.needs_attention() && last.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(target: "cfgstore_server::zookeeper::hub", address, %reason, "a ZooKeeper connection was closed");
        } else {
            tracing::debug!(target: "cfgstore_server::zookeeper::hub", address, %reason, "a ZooKeeper connection ended");
        }
    }

    /// Returns the view if it has reached `min_zxid` and the newest users and roles that this member knows of.
    pub(super) fn try_view(&self, member: &Member, min_zxid: i64) -> Option<View<'_>> {
        let table = self.lock();
        let state = table.state.upgrade()?;
        let zxid = state.tree()?.zxid();
        let is_current = zxid >= min_zxid
            && Arc::ptr_eq(state.auth(), member.state().auth())
            && !member.is_outdated(state.auth());
        is_current.then_some(View { state, zxid, table })
    }

    /// Waits until [`try_view`](Hub::try_view) succeeds.
    pub(super) async fn view(&self, member: &Member, min_zxid: i64) -> View<'_> {
        let _waiting = self.waiting.clone();
        loop {
            let dispatched = self.dispatched.notified();
            if let Some(view) = self.try_view(member, min_zxid) {
                return view;
            }
            dispatched.await;
        }
    }

    /// Follows the member's state until the task is aborted.
    pub(super) async fn dispatch(&self, member: &Member) {
        let mut applied = member.applied_index();
        let mut revision = None;
        let mut kept: Option<Arc<State>> = None;
        loop {
            let state = member.state();
            self.lock().state = Weak::new();
            let outcome = match (revision.replace(state.revision()), state.tree()) {
                (Some(previous), Some(tree)) => self.dispatch_after(previous, tree).await,
                _ => Dispatch::AtOnce,
            };
            self.lock().state = Arc::downgrade(&state);
            // After a snapshot or a compaction, this may be the last reference to much memory.
            if let Some(previous) = kept.take()
                && (outcome == Dispatch::Lost
                    || previous.size_bytes() > state.size_bytes() + LARGE_RELEASE_BYTES)
            {
                tokio::task::spawn_blocking(move || drop(previous));
            }
            // A waiting request could starve if each state were freed before its turn. A long dispatch may have
            // outlasted all other references.
            kept = (Arc::strong_count(&self.waiting) > 1 || outcome != Dispatch::AtOnce).then_some(state);
            self.dispatched.notify_waiters();
            if outcome == Dispatch::InSlices {
                // The waiting reads get their turn before the next dispatch begins.
                yield_now().await;
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    async fn dispatch_after(&self, revision: i64, tree: TreeView<'_>) -> Dispatch {
        let Ok(mut events) = tree.events_after(revision) else {
            // The clients reconnect, and `setWatches` finds what they missed.
            let table = self.lock();
            for id in table.watches.links() {
                table.links[id].lock().close(End::EventsLost);
            }
            return Dispatch::Lost;
        };
        let mut outcome = Dispatch::AtOnce;
        while self.lock().dispatch_slice(tree, &mut events) {
            outcome = Dispatch::InSlices;
            yield_now().await;
        }
        outcome
    }
}

/// How the events between two states were dispatched.
#[derive(PartialEq, Eq)]
enum Dispatch {
    AtOnce,
    InSlices,
    Lost,
}

impl Table {
    /// Dispatches some of the events, and returns whether more may remain.
    fn dispatch_slice<'e>(
        &mut self,
        tree: TreeView<'_>,
        events: impl Iterator<Item = &'e TreeEvent>,
    ) -> bool {
        if self.watches.links().next().is_none() {
            return false;
        }
        let mut work = 0;
        for event in events {
            let watching = self.watches.trigger(convert::event(event));
            for id in &watching {
                self.links[id].lock().offer(tree, event);
            }
            work += 1 + watching.len();
            if work >= ITEMS_PER_YIELD {
                return true;
            }
        }
        false
    }
}
