//! Bounds the large data that waits in the send queues of connections.
//!
//! `h2` queues data for as long as the client does not read. A response that has ended must leave within a time
//! limit. A stream that continues, such as a watch, may pause for any time, unless the connections of its endpoint
//! together hold too much.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_server_base::config::HostConfig;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::net::time_to_read;

/// While the connections hold too much, data may wait for `1 / GRACE_SHARE` of the idle timeout.
const GRACE_SHARE: u32 = 6;
/// No new data is accepted while the connections hold this multiple of their limit.
const OVERLOAD_FACTOR: usize = 4;

/// Resolves to `true` when `h2` has written or discarded some data, or to `false` if its stream must be reset.
pub(crate) type Leaving<'a> = BoxFuture<'a, bool>;

/// The size of the unsent data of several connections.
#[derive(Debug, Default)]
pub(crate) struct UnsentBytes(AtomicUsize);

/// The unsent data of one connection.
pub(crate) struct Unsent {
    counters: Arc<Counters>,
    max_total_bytes: usize,
    idle_timeout: Duration,
}

struct Counters {
    connection: AtomicUsize,
    total: Arc<UnsentBytes>,
}

struct Tracked {
    data: Bytes,
    counters: Arc<Counters>,
    _alive: oneshot::Sender<Infallible>,
}

impl Unsent {
    pub fn new(total: Arc<UnsentBytes>, config: &HostConfig) -> Unsent {
        let connection = AtomicUsize::new(0);
        Unsent {
            counters: Arc::new(Counters { connection, total }),
            max_total_bytes: config.max_pending_response_bytes,
            idle_timeout: config.unread_response_timeout,
        }
    }

    fn total_bytes(&self) -> usize {
        self.counters.total.0.load(Relaxed)
    }

    /// Returns whether data arrives faster than stalled streams are reset, or is read only very slowly.
    pub fn is_overloaded(&self) -> bool {
        self.total_bytes() / OVERLOAD_FACTOR > self.max_total_bytes
    }

    /// Counts data until the returned copy is dropped.
    pub fn track(&self, data: Bytes) -> (Bytes, Leaving<'_>) {
        let counters = self.counters.clone();
        counters.connection.fetch_add(data.len(), Relaxed);
        counters.total.0.fetch_add(data.len(), Relaxed);
        let (_alive, mut freed) = oneshot::channel();
        let leaving = async move {
            while timeout(self.idle_timeout / GRACE_SHARE, &mut freed)
                .await
                .is_err()
            {
                if self.total_bytes() > self.max_total_bytes {
                    return false;
                }
            }
            true
        };
        let tracked = Tracked {
            data,
            counters,
            _alive,
        };
        (Bytes::from_owner(tracked), Box::pin(leaving))
    }

    /// Adds the time limit of a response that has ended. The streams share the connection, so the time allows for
    /// the data of all of them.
    pub async fn leaves_in_time(&self, mut leaving: Leaving<'_>) -> bool {
        let started = Instant::now();
        loop {
            let deadline = started + time_to_read(self.counters.connection.load(Relaxed), self.idle_timeout);
            if Instant::now() >= deadline {
                return false;
            }
            if let Ok(has_left) = timeout_at(deadline, &mut leaving).await {
                return has_left;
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
        self.counters.connection.fetch_sub(self.data.len(), Relaxed);
        self.counters.total.0.fetch_sub(self.data.len(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_has_more_time_behind_later_ones() {
        let (unsent, started) = (Unsent::new(Arc::default(), &HostConfig::new("")), Instant::now());
        let (_first, freed) = unsent.track(vec![0; 1 << 10].into());
        let later = async { unsent.track(vec![0; 10 << 20].into()) };
        let (in_time, (later, freed)) = tokio::join!(biased; unsent.leaves_in_time(freed), later);
        assert_eq!((in_time, started.elapsed().as_secs()), (false, 70));
        drop(later);
        assert!(unsent.leaves_in_time(freed).await);
        assert_eq!(unsent.counters.connection.load(Relaxed), 1 << 10);
    }

    #[tokio::test(start_paused = true)]
    async fn data_may_wait_until_all_connections_together_hold_too_much() {
        let (total, mut config) = (Arc::<UnsentBytes>::default(), HostConfig::new(""));
        config.max_pending_response_bytes = 100;
        let [paused, other] = [(); 2].map(|()| Unsent::new(total.clone(), &config));
        let (_data, mut leaving) = paused.track(vec![0; 60].into());
        assert!(timeout(Duration::from_secs(3_600), &mut leaving).await.is_err());
        let (more, more_leaving) = other.track(vec![0; 60].into());
        assert!(!leaving.await);
        drop(more);
        assert!(more_leaving.await);
        assert_eq!(total.0.load(Relaxed), 60);
    }
}
