//! The part of a connection that the background tasks reach: its events, its renewals and its end.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Mutex, MutexGuard};
use std::task::Waker;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_server::zookeeper::Identity;
use cfgstore_server_base::errors::ClosedReason;
use cfgstore_store::State;
use cfgstore_store::tree::{TreeEvent, TreeView};
use cfgstore_zookeeper::WatchEvent;

use super::ZooKeeper;
use super::charge::Charge;
use super::convert;
use super::end::End;
use super::sessions::Liveness;

/// Maximum size of the events that wait for one client.
const MAX_EVENT_BYTES: usize = 16 << 20;

/// A random number that identifies a connection in the cluster. The store knows it as the session's owner.
pub(super) type LinkId = u64;

/// A connection that has a session.
pub(super) struct Link {
    pub id: LinkId,
    pub session_id: i64,
    pub timeout: Duration,
    /// A copy of [`Identity::closed_reason`], which needs no lock.
    pub closed_reason: Option<ClosedReason>,
    /// The numbers of packets.
    pub received: AtomicU64,
    pub sent: AtomicU64,
    /// Asks the next inspection to wake the connection, which is cheaper than a timer for each wait.
    pub wants_wake: AtomicBool,
    shared: Mutex<Shared>,
}

/// The mutable part of a [`Link`].
pub(super) struct Shared {
    pub identity: Identity,
    pub liveness: Liveness,
    /// Whether the client has asked to close its session, and awaits the response.
    pub is_closing: bool,
    /// Encoded events that are not in the connection's output yet.
    events: Vec<u8>,
    event_count: u64,
    event_charge: Charge,
    end: Option<End>,
    waker: Waker,
}

impl Link {
    pub fn new(zk: &ZooKeeper, session_id: i64, timeout_ms: u32, identity: Identity) -> Link {
        Link {
            id: rand::random(),
            session_id,
            timeout: Duration::from_millis(timeout_ms.into()),
            closed_reason: identity.closed_reason(),
            received: AtomicU64::new(0),
            sent: AtomicU64::new(0),
            wants_wake: AtomicBool::new(false),
            shared: Mutex::new(Shared {
                identity,
                liveness: Liveness::new(),
                is_closing: false,
                events: Vec::new(),
                event_count: 0,
                event_charge: Charge::new(&zk.hub.response_budget),
                end: None,
                waker: Waker::noop().clone(),
            }),
        }
    }

    /// Locks the link. A caller that also locks the hub or the renewals must lock those first.
    pub fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().ignore_poison()
    }

    /// Returns whether the session exists and belongs to this connection.
    pub fn owns_session(&self, state: &State) -> bool {
        let owner = state
            .tree()
            .and_then(|tree| Some(tree.session(self.session_id)?.owner));
        owner == Some(self.id)
    }

    pub fn count_sent(&self, zk: &ZooKeeper, packets: u64) {
        self.sent.fetch_add(packets, Relaxed);
        zk.traffic.sent.fetch_add(packets, Relaxed);
    }
}

impl Shared {
    /// Ends the connection. It sends nothing after this call, not even responses that are ready.
    pub fn close(&mut self, end: End) {
        if !(self.is_closing && matches!(end, End::SessionLost)) {
            self.end.get_or_insert(end);
            self.wake();
        }
    }

    /// Fails if the connection must end. Otherwise `waker` learns of the next change.
    pub fn subscribe(&mut self, waker: &Waker) -> Result<(), End> {
        self.waker.clone_from(waker);
        self.end.clone().map_or(Ok(()), Err)
    }

    pub fn wake(&self) {
        self.waker.wake_by_ref();
    }

    /// Queues an event if the client may read its node.
    pub fn offer(&mut self, tree: TreeView<'_>, event: &TreeEvent) {
        let reader = tree.reader(self.identity.caller(), self.identity.ids());
        if reader.is_ok_and(|reader| reader.may_see(event)) {
            self.push(convert::event(event), event.zxid);
        }
    }

    /// Queues an event, or ends the connection if too many are waiting.
    pub fn push(&mut self, event: WatchEvent<'_>, zxid: i64) {
        if self.end.is_some() {
            return;
        }
        if self.events.is_empty() {
            self.wake();
        }
        event.encode(zxid, &mut self.events);
        self.event_count += 1;
        if self.events.len() > MAX_EVENT_BYTES || self.event_charge.set(self.events.len()).is_err() {
            self.close(End::EventsLost);
            self.take_events();
        }
    }

    /// Removes the queued events, and returns their bytes and their number.
    pub fn take_events(&mut self) -> Option<(Vec<u8>, u64)> {
        if self.events.is_empty() {
            return None;
        }
        self.event_charge.release();
        Some((
            std::mem::take(&mut self.events),
            std::mem::take(&mut self.event_count),
        ))
    }
}
