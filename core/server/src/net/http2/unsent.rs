//! Tracks the large data that waits in the send queues of a connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::net::time_to_read;

/// Completes when `h2` has written or discarded some data.
pub(super) type Freed = oneshot::Receiver<Infallible>;

/// The unsent data of one connection.
pub(super) struct Unsent {
    bytes: Arc<AtomicUsize>,
    idle_timeout: Duration,
}

struct Tracked {
    data: Bytes,
    unsent_bytes: Arc<AtomicUsize>,
    _alive: oneshot::Sender<Infallible>,
}

impl Unsent {
    /// `idle_timeout` is the time for which the client may read nothing.
    pub fn new(idle_timeout: Duration) -> Unsent {
        Unsent {
            bytes: Arc::default(),
            idle_timeout,
        }
    }

    /// Counts data until the returned copy is dropped.
    pub fn track(&self, data: Bytes) -> (Bytes, Freed) {
        self.bytes.fetch_add(data.len(), Relaxed);
        let (_alive, freed) = oneshot::channel();
        let unsent_bytes = self.bytes.clone();
        (
            Bytes::from_owner(Tracked {
                data,
                unsent_bytes,
                _alive,
            }),
            freed,
        )
    }

    /// Waits until data is freed, or returns `false` if the client is too slow. The streams share the connection,
    /// so the time allows for the data of all of them.
    pub async fn leaves_in_time(&self, mut freed: Freed) -> bool {
        let started = Instant::now();
        loop {
            let deadline = started + time_to_read(self.bytes.load(Relaxed), self.idle_timeout);
            if Instant::now() >= deadline {
                return false;
            }
            if timeout_at(deadline, &mut freed).await.is_ok() {
                return true;
            }
        }
    }
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for Tracked {
    fn drop(&mut self) {
        self.unsent_bytes.fetch_sub(self.data.len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_has_more_time_behind_later_ones() {
        let (unsent, started) = (Unsent::new(Duration::from_secs(30)), Instant::now());
        let (_first, freed) = unsent.track(vec![0; 1 << 10].into());
        let later = async { unsent.track(vec![0; 10 << 20].into()) };
        let (in_time, (later, freed)) = tokio::join!(biased; unsent.leaves_in_time(freed), later);
        assert_eq!((in_time, started.elapsed().as_secs()), (false, 70));
        drop(later);
        assert!(unsent.leaves_in_time(freed).await);
        assert_eq!(unsent.bytes.load(Relaxed), 1 << 10);
    }
}
