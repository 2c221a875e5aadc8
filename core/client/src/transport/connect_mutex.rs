//! Lets one call connect at a time, so that concurrent calls share the new connection.
//!
//! The owner of a call may stop polling it without dropping it, as an agent does with its watch during an outage. With a
//! plain mutex, that call would keep all others from connecting, including the one that ends the outage.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use futures_util::future::BoxFuture;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout, timeout_at};

/// How often the call that holds the lock shows that it is still polled.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// After this long without a heartbeat, a waiting call takes the lock over.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(500);

/// A mutex that passes to a waiter if its holder is no longer polled.
#[derive(Default)]
pub(super) struct ConnectMutex {
    /// A lock whose holder is no longer polled is replaced with a new one.
    lock: Mutex<Arc<tokio::sync::Mutex<()>>>,
    /// A counter that the holder keeps increasing while it is polled.
    heartbeats: AtomicUsize,
}

impl ConnectMutex {
    pub fn is_locked(&self) -> bool {
        self.lock.lock().ignore_poison().try_lock().is_err()
    }

    /// Runs `work` under the lock. Returns `None` if the lock is not acquired by the deadline.
    pub async fn run<T>(&self, deadline: Instant, mut work: BoxFuture<'_, T>) -> Option<T> {
        let _guard = timeout_at(deadline, self.acquire()).await.ok()?;
        loop {
            // The timeout wakes this loop regularly, but only while somebody still polls the call.
            self.heartbeats.fetch_add(1, Ordering::Relaxed);
            if let Ok(output) = timeout(HEARTBEAT_INTERVAL, &mut work).await {
                return Some(output);
            }
        }
    }

    /// Waits for the lock, and replaces it if its holder shows no heartbeat.
    async fn acquire(&self) -> OwnedMutexGuard<()> {
        loop {
            let awaited = self.lock.lock().ignore_poison().clone();
            let heartbeats = self.heartbeats.load(Ordering::Relaxed);
            if let Ok(guard) = timeout(HEARTBEAT_TIMEOUT, awaited.clone().lock_owned()).await {
                return guard;
            }

            // Without a heartbeat in all that time, the holder is stuck. Only the first waiter to notice replaces the
            // lock.
            let mut current = self.lock.lock().ignore_poison();
            if Arc::ptr_eq(&current, &awaited) && self.heartbeats.load(Ordering::Relaxed) == heartbeats {
                *current = Arc::default();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_keeps_the_turn_only_while_it_is_polled() {
        let mutex = ConnectMutex::default();
        let deadline = || Instant::now() + Duration::from_secs(5);
        let mut holder = mutex.run(deadline(), pending::<u8>().boxed()).boxed();
        let beside_polled = tokio::select! {
            biased;
            _ = &mut holder => unreachable!(),
            output = mutex.run(deadline(), ready(1).boxed()) => output,
        };
        assert_eq!(beside_polled, None);
        assert_eq!(mutex.run(deadline(), ready(2).boxed()).await, Some(2));
    }
}
