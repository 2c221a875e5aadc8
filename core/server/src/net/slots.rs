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
pub(crate) const MAX_BEYOND: usize = MAX_RESERVE + MAX_WAITING;

/// The places of all sockets that share them.
#[derive(Debug)]
pub(crate) struct Places {
    clients: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    waiting: Arc<Semaphore>,
}

/// A connection's place.
#[derive(Debug)]
pub(crate) struct Place {
    places: Arc<Places>,
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    _permit: OwnedSemaphorePermit,
    is_client: bool,
}

impl Places {
    /// So many for clients, and the reserve.
    pub fn new(clients: usize) -> Arc<Places> {
        Places::with_reserve(clients, MAX_RESERVE)
    }

    /// For sockets on which nobody asks for metrics and health, or everybody does.
    pub fn without_reserve(clients: usize) -> Arc<Places> {
        Places::with_reserve(clients, 0)
    }

    fn with_reserve(clients: usize, reserve: usize) -> Arc<Places> {
        Arc::new(Places {
            clients: Arc::new(Semaphore::new(clients)),
            reserve: Arc::new(Semaphore::new(reserve)),
            waiting: Arc::new(Semaphore::new(MAX_WAITING)),
        })
    }

    /// Waits for a place for the next connection, in the reserve if clients have taken all others.
    pub async fn next(self: &Arc<Places>) -> Place {
        let (permit, is_client) = tokio::select! {
            biased;
            permit = self.clients.clone().acquire_owned() => (permit, true),
            permit = self.reserve.clone().acquire_owned() => (permit, false),
        };
        Place {
            places: self.clone(),
            held: Mutex::new(Held {
                _permit: permit.expect("nobody closes the semaphore"),
                is_client,
            }),
        }
    }
}

impl Place {
    /// Whether it is none for a client.
    pub fn is_reserve(&self) -> bool {
        !self.held.lock().ignore_poison().is_client
    }

    /// Makes it a client's if one is free.
    pub fn improve(&self) {
        if self.is_reserve()
            && let Ok(permit) = self.places.clients.clone().try_acquire_owned()
        {
            self.hold(permit, true);
        }
    }

    /// Makes it a client's, and waits for that. `false`: none became free, or so many wait already that this one can't.
    pub async fn become_clients(&self) -> bool {
        if !self.is_reserve() {
            return true;
        }
        let Ok(waiting) = self.places.waiting.clone().try_acquire_owned() else {
            return false;
        };
        // What it has in the reserve is the next one's.
        self.hold(waiting, false);
        let free = self.places.clients.clone().acquire_owned();
        let Ok(permit) = tokio::time::timeout(MAX_WAIT, free).await else {
            return false;
        };
        self.hold(permit.expect("nobody closes the semaphore"), true);
        true
    }

    fn hold(&self, permit: OwnedSemaphorePermit, is_client: bool) {
        let held = Held {
            _permit: permit,
            is_client,
        };
        *self.held.lock().ignore_poison() = held;
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn who_waits_for_a_place_leaves_the_reserve_to_others() {
        let places = Places::new(1);
        let client = places.next().await;
        assert!(!client.is_reserve());
        let mut waiting = Vec::new();
        for _ in 0..MAX_WAITING {
            let place = places.next().await;
            let mut wait = Box::pin(async move { (place.become_clients().await, place) });
            assert!((&mut wait).now_or_never().is_none());
            waiting.push(wait);
        }
        assert!(!places.next().await.become_clients().await, "too many wait");
        // Nobody who wants anything else keeps these out.
        let monitors: Vec<Place> = (0..MAX_RESERVE)
            .map(|_| places.next().now_or_never().expect("the reserve is free"))
            .collect();
        assert!(places.next().now_or_never().is_none());
        drop(client);
        let (became_clients, first) = waiting.remove(0).await;
        assert!(became_clients && !first.is_reserve());
        drop((waiting, first));
        monitors[0].improve();
        assert!(!monitors[0].is_reserve());
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_for_ever() {
        let places = Places::new(1);
        let _client = places.next().await;
        // More than may wait at a time.
        for _ in 0..=MAX_WAITING {
            let place = places.next().await;
            assert!(!place.become_clients().await);
        }
    }
}
