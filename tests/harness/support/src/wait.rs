//! Waiting for events.

use std::time::{Duration, Instant};

/// Time limit for an expected event. It is generous because only a failing test waits this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls `done` until it returns true.
///
/// # Panics
/// Panics after three times [`TIMEOUT`].
#[track_caller]
pub fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    wait_for(what, || done().then_some(()));
}

/// Like [`wait_until`], but waits for a value and returns it.
#[track_caller]
pub fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    // A condition may need many calls, or the transfer of a snapshot.
    let start = Instant::now();
    let bound = 3 * TIMEOUT;
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(start.elapsed() < bound, "waited {bound:?} for {what}");
        // Long waits poll less often, which leaves the CPU to the processes under test.
        std::thread::sleep((start.elapsed() / 10).clamp(Duration::from_millis(5), Duration::from_millis(20)));
    }
}
