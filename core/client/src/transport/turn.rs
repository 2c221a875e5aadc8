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

/// How often the call that has the turn shows that it is still polled.
const HEARTBEAT: Duration = Duration::from_millis(100);
/// After this long without a heartbeat, a waiting call takes the turn.
const PATIENCE: Duration = Duration::from_millis(500);

/// A mutex that passes to a waiter if its holder is no longer polled.
#[derive(Default)]
pub(super) struct Turn {
    /// A lock whose holder is no longer polled is replaced with a new one.
    lock: Mutex<Arc<tokio::sync::Mutex<()>>>,
    /// A counter that the holder keeps increasing while it is polled.
    heartbeats: AtomicUsize,
}

impl Turn {
    pub fn is_taken(&self) -> bool {
        self.lock.lock().ignore_poison().try_lock().is_err()
    }

    /// Runs `work` once it has the turn. Returns `None` if the deadline comes before the turn.
    pub async fn run<T>(&self, deadline: Instant, mut work: BoxFuture<'_, T>) -> Option<T> {
        let _guard = timeout_at(deadline, self.take()).await.ok()?;
        loop {
            // The timeout wakes this loop regularly, but only while somebody still polls the call.
            self.heartbeats.fetch_add(1, Ordering::Relaxed);
            if let Ok(output) = timeout(HEARTBEAT, &mut work).await {
                return Some(output);
            }
        }
    }

    /// Waits for the lock, and replaces it if its holder shows no heartbeat.
    async fn take(&self) -> OwnedMutexGuard<()> {
        loop {
            let awaited = self.lock.lock().ignore_poison().clone();
            let heartbeats = self.heartbeats.load(Ordering::Relaxed);
            if let Ok(turn) = timeout(PATIENCE, awaited.clone().lock_owned()).await {
                return turn;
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
        let turn = Turn::default();
        let deadline = || Instant::now() + Duration::from_secs(5);
        let mut holder = turn.run(deadline(), pending::<u8>().boxed()).boxed();
        let beside_polled = tokio::select! {
            biased;
            _ = &mut holder => unreachable!(),
            output = turn.run(deadline(), ready(1).boxed()) => output,
        };
        assert_eq!(beside_polled, None);
        assert_eq!(turn.run(deadline(), ready(2).boxed()).await, Some(2));
    }
}
