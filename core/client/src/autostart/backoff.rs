//! A client starts the host's server, `cfgstored`, if none runs. This file delays the next start after a failed one, so
//! that a caller's retry loop does not spawn a process per iteration.
//!
//! The delay is 1, 2, 4 and then 8 seconds. At first it applies only to a client whose own start has failed. From the
//! third failure in a row, it applies to all clients of this process that have the same settings.

use std::collections::HashMap;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;

use crate::error::Error;
use crate::sys::ForkLocal;

const INITIAL_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(8);
/// A new client may have been created after the fault was repaired, so it tries at once unless this many starts in a
/// row have failed.
const SHARED_BACKOFF_THRESHOLD: u32 = 3;
/// A failure that is older than this no longer counts towards a series.
const FAILURE_EXPIRY: Duration = Duration::from_secs(60);

/// The failures of this process, by the hash of the settings. They outlive a client, because a program may create one
/// for each attempt. A forked child begins with an empty map.
static FAILURES: ForkLocal<Mutex<HashMap<u64, FailedStart>>> = ForkLocal::new();

/// The latest failure to start the server with one set of settings.
struct FailedStart {
    at: Instant,
    consecutive_failures: u32,
    error: Error,
}

/// One client's view of the failed starts with its settings.
#[derive(Debug)]
pub(super) struct Backoff {
    /// The hash of the settings.
    key: u64,
    /// Whether a start by this client has ever failed.
    has_failed: AtomicBool,
}

impl Backoff {
    /// Creates the backoff for one set of settings, which must include everything that can make a start fail.
    pub fn new(settings: impl Hash) -> Backoff {
        let mut hasher = DefaultHasher::new();
        settings.hash(&mut hasher);
        Backoff {
            key: hasher.finish(),
            has_failed: AtomicBool::new(false),
        }
    }

    /// Returns the error of the last start, if it is too early for the next one.
    pub fn check(&self, now: Instant) -> Result<(), Error> {
        let failures = lock_failures();
        let Some(last) = failures.get(&self.key) else {
            return Ok(());
        };
        let applies_to_this_client =
            self.has_failed.load(Ordering::Relaxed) || last.consecutive_failures >= SHARED_BACKOFF_THRESHOLD;
        if applies_to_this_client && now - last.at < delay_after(last.consecutive_failures) {
            return Err(last.error.clone());
        }
        Ok(())
    }

    /// Records a failed start, which lengthens the delay.
    pub fn record_failure(&self, now: Instant, error: Error) {
        self.has_failed.store(true, Ordering::Relaxed);
        let mut failures = lock_failures();
        failures.retain(|_, failure| now - failure.at < FAILURE_EXPIRY);
        let consecutive_failures = failures
            .get(&self.key)
            .map_or(0, |last| last.consecutive_failures)
            + 1;
        failures.insert(
            self.key,
            FailedStart {
                at: now,
                consecutive_failures,
                error,
            },
        );
    }

    pub fn record_success(&self) {
        lock_failures().remove(&self.key);
    }
}

fn lock_failures() -> MutexGuard<'static, HashMap<u64, FailedStart>> {
    let Ok(failures) = FAILURES.get_or_try_init(|| Ok::<_, Infallible>(Mutex::default()));
    failures.lock().ignore_poison()
}

/// Returns the delay after this many failures in a row. It doubles with each, up to [`MAX_DELAY`].
fn delay_after(consecutive_failures: u32) -> Duration {
    MAX_DELAY.min(INITIAL_DELAY * 2_u32.saturating_pow(consecutive_failures - 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_and_then_applies_to_new_clients() {
        let backoff = Backoff::new("settings");
        let mut now = Instant::now();
        for (delay_secs, delays_new_client) in [(1, false), (2, false), (4, true), (8, true), (8, true)] {
            backoff.record_failure(now, Error::invalid("no start"));
            now += Duration::from_secs(delay_secs);
            let too_early = now - Duration::from_millis(1);
            assert_eq!(backoff.check(too_early).unwrap_err().message, "no start");
            assert_eq!(
                Backoff::new("settings").check(too_early).is_err(),
                delays_new_client
            );
            Backoff::new("other settings").check(too_early).unwrap();
            backoff.check(now).unwrap();
        }
        backoff.record_success();
        backoff.record_failure(now, Error::invalid("no start"));
        backoff.check(now + INITIAL_DELAY).unwrap();
    }
}
