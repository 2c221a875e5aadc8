//! Limits the number of open connections, with a reserve for monitoring.
//!
//! Monitoring matters most when all client slots are in use. New connections are then accepted into a reserve
//! slot. Requests for metrics and health checks are served immediately, and all other requests wait for a
//! client slot.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::net::per_user::{Counted, UserLimits};

/// Number of reserve slots, for monitoring and for connections that have not sent a request yet.
const MAX_RESERVE: usize = 16;
/// Maximum number of connections waiting for a client slot. Further ones are closed to keep the reserve
/// available.
const MAX_WAITING: usize = 32;
/// Maximum wait for a client slot. The server cannot see that a waiting client has left until it reads the
/// request.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Limits the handshake and the headers in reserve slots, which are scarce.
const TIMEOUT_IN_RESERVE: Duration = Duration::from_secs(3);
/// Maximum number of connections in addition to the client slots.
pub(crate) const MAX_EXTRA_CONNECTIONS: usize = MAX_RESERVE + MAX_WAITING;

/// A pool of connection slots, which several sockets can share.
#[derive(Debug)]
pub struct ConnectionSlots {
    clients: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
    users: UserLimits,
}

/// The slot of one connection, freed on drop.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<ConnectionSlots>,
    current: Mutex<Permit>,
    user: Option<Counted>,
}

#[derive(Debug)]
struct Permit {
    _permit: OwnedSemaphorePermit,
    is_client: bool,
}

impl ConnectionSlots {
    /// Creates a pool with `clients` slots and a reserve.
    pub(crate) fn new(clients: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::with_reserve(clients, MAX_RESERVE)
    }

    /// Creates a pool for sockets that serve either no monitoring requests or nothing else.
    pub(crate) fn without_reserve(clients: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::with_reserve(clients, 0)
    }

    fn with_reserve(clients: usize, reserve: usize) -> Arc<ConnectionSlots> {
        Arc::new(ConnectionSlots {
            clients: Arc::new(Semaphore::new(clients)),
            reserve: Arc::new(Semaphore::new(reserve)),
            waiting: Arc::new(Semaphore::new(MAX_WAITING)),
            users: UserLimits::default(),
        })
    }

    /// Waits for a free slot, preferring a client slot to a reserve slot.
    pub async fn next(self: &Arc<ConnectionSlots>) -> Slot {
        let (permit, is_client) = tokio::select! {
            biased;
            permit = self.clients.clone().acquire_owned() => (permit, true),
            permit = self.reserve.clone().acquire_owned() => (permit, false),
        };
        Slot {
            slots: self.clone(),
            user: None,
            current: Mutex::new(Permit {
                _permit: permit.expect("the semaphore is never closed"),
                is_client,
            }),
        }
    }
}

impl Slot {
    /// Counts the slot for a unix user. Returns `false` if that user has reached its limit.
    pub(crate) fn assign_to(&mut self, uid: u32) -> bool {
        self.user = self
            .slots
            .users
            .admit(uid, self.slots.clients.available_permits());
        self.user.is_some()
    }

    /// Returns whether the connection has no client slot yet.
    pub(crate) fn is_reserve(&self) -> bool {
        !self.current.lock().ignore_poison().is_client
    }

    /// Shortens a timeout if this is a reserve slot.
    pub fn limit_time(&self, time: Duration) -> Duration {
        if self.is_reserve() {
            time.min(TIMEOUT_IN_RESERVE)
        } else {
            time
        }
    }

    /// Switches to a client slot if one is free.
    pub(crate) fn try_upgrade(&self) {
        if self.is_reserve()
            && let Ok(permit) = self.slots.clients.clone().try_acquire_owned()
        {
            self.hold(permit, true);
        }
    }

    /// Waits for a client slot. Returns `false` on timeout or if too many connections are already waiting.
    pub async fn wait_for_client_slot(&self) -> bool {
        if !self.is_reserve() {
            return true;
        }
        let Ok(waiting) = self.slots.waiting.clone().try_acquire_owned() else {
            return false;
        };
        // Free the reserve slot for the next connection.
        self.hold(waiting, false);
        let free = self.slots.clients.clone().acquire_owned();
        let Ok(permit) = tokio::time::timeout(MAX_WAIT, free).await else {
            return false;
        };
        self.hold(permit.expect("the semaphore is never closed"), true);
        true
    }

    fn hold(&self, permit: OwnedSemaphorePermit, is_client: bool) {
        let current = Permit {
            _permit: permit,
            is_client,
        };
        *self.current.lock().ignore_poison() = current;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn waiting_connections_free_their_reserve_slots() {
        let slots = ConnectionSlots::new(1);
        let client = slots.next().await;
        assert!(!client.is_reserve());
        let mut waiting = Vec::new();
        for _ in 0..MAX_WAITING {
            let slot = slots.next().await;
            let mut wait = Box::pin(async move { (slot.wait_for_client_slot().await, slot) });
            assert!((&mut wait).now_or_never().is_none());
            waiting.push(wait);
        }
        assert!(!slots.next().await.wait_for_client_slot().await, "too many wait");
        // Waiting clients do not block monitoring.
        let monitors: Vec<Slot> = (0..MAX_RESERVE)
            .map(|_| slots.next().now_or_never().expect("the reserve is free"))
            .collect();
        assert!(slots.next().now_or_never().is_none());
        drop(client);
        let (upgraded, first) = waiting.remove(0).await;
        assert!(upgraded && !first.is_reserve());
        drop((waiting, first));
        monitors[0].try_upgrade();
        assert!(!monitors[0].is_reserve());
    }

    #[test]
    fn each_unix_user_leaves_slots_for_the_others() {
        let slots = ConnectionSlots::new(16);
        let take_all = |uid| {
            let free = std::iter::from_fn(|| slots.next().now_or_never());
            Vec::from_iter(free.map_while(|mut slot| slot.assign_to(uid).then_some(slot)))
        };
        // The second round shows that closed connections no longer count.
        for _ in 0..2 {
            assert_eq!([1, 1, 2, 3].map(take_all).map(|held| held.len()), [8, 0, 4, 2]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_for_a_slot_times_out() {
        let slots = ConnectionSlots::new(1);
        let _client = slots.next().await;
        // Use more connections than may wait at the same time.
        for _ in 0..=MAX_WAITING {
            let slot = slots.next().await;
            assert!(!slot.wait_for_client_slot().await);
        }
    }
}
