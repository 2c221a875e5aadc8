//! How many connections may be open at once, and a reserve for those that ask how the process is.
//!
//! Monitoring is needed most when clients have taken every place. So whoever comes then is let in all the same, and says what he wants:
//! metrics and health are answered at once, anything else waits for a place.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Connections beyond the places, of those who have not said what they want and of those who ask for metrics and health.
const MAX_RESERVE: usize = 16;
/// Connections that wait for a place. Further ones are closed, or nobody could be asked what he wants.
const MAX_WAITING: usize = 32;
/// How long one waits. Some clients that wait have long given up, which nobody sees before their requests are read.
const MAX_WAIT: Duration = Duration::from_secs(5);
/// Connections of both kinds.
pub(crate) const MAX_EXTRA_CONNECTIONS: usize = MAX_RESERVE + MAX_WAITING;

/// The places of all sockets that share them.
#[derive(Debug)]
pub(crate) struct ConnectionSlots {
    clients: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
}

/// A connection's place.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<ConnectionSlots>,
    current: Mutex<Permit>,
}

#[derive(Debug)]
struct Permit {
    _permit: OwnedSemaphorePermit,
    is_client: bool,
}

impl ConnectionSlots {
    /// So many for clients, and the reserve.
    pub fn new(clients: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::with_reserve(clients, MAX_RESERVE)
    }

    /// For sockets on which nobody asks for metrics and health, or everybody does.
    pub fn without_reserve(clients: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::with_reserve(clients, 0)
    }

    fn with_reserve(clients: usize, reserve: usize) -> Arc<ConnectionSlots> {
        Arc::new(ConnectionSlots {
            clients: Arc::new(Semaphore::new(clients)),
            reserve: Arc::new(Semaphore::new(reserve)),
            waiting: Arc::new(Semaphore::new(MAX_WAITING)),
        })
    }

    /// Waits for a place for the next connection, in the reserve if clients have taken all others.
    pub async fn next(self: &Arc<ConnectionSlots>) -> Slot {
        let (permit, is_client) = tokio::select! {
            biased;
            permit = self.clients.clone().acquire_owned() => (permit, true),
            permit = self.reserve.clone().acquire_owned() => (permit, false),
        };
        Slot {
            slots: self.clone(),
            current: Mutex::new(Permit {
                _permit: permit.expect("nobody closes the semaphore"),
                is_client,
            }),
        }
    }
}

impl Slot {
    /// Whether it is none for a client.
    pub fn is_reserve(&self) -> bool {
        !self.current.lock().ignore_poison().is_client
    }

    /// Makes it a client's if one is free.
    pub fn try_upgrade(&self) {
        if self.is_reserve()
            && let Ok(permit) = self.slots.clients.clone().try_acquire_owned()
        {
            self.hold(permit, true);
        }
    }

    /// Makes it a client's, and waits for that. `false`: none became free, or so many wait already that this one can't.
    pub async fn wait_for_client_slot(&self) -> bool {
        if !self.is_reserve() {
            return true;
        }
        let Ok(waiting) = self.slots.waiting.clone().try_acquire_owned() else {
            return false;
        };
        // What it has in the reserve is the next one's.
        self.hold(waiting, false);
        let free = self.slots.clients.clone().acquire_owned();
        let Ok(permit) = tokio::time::timeout(MAX_WAIT, free).await else {
            return false;
        };
        self.hold(permit.expect("nobody closes the semaphore"), true);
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
    async fn who_waits_for_a_place_leaves_the_reserve_to_others() {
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
        // Nobody who wants anything else keeps these out.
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

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_ever() {
        let slots = ConnectionSlots::new(1);
        let _client = slots.next().await;
        // More than may wait at a time.
        for _ in 0..=MAX_WAITING {
            let slot = slots.next().await;
            assert!(!slot.wait_for_client_slot().await);
        }
    }
}
