//! The tokio runtime of a server, and its timers.

use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::time::{Interval, MissedTickBehavior};

const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Maximum number of threads for blocking work, which never exit. [`workers`](crate::workers) limits how many
/// of them client requests can occupy.
const MAX_BLOCKING_THREADS: usize = 80;

/// Creates a single-threaded runtime. With two threads, each call would cost a third more CPU time.
///
/// The runtime starts one thread for blocking work immediately and never stops such threads. If the host
/// later runs out of threads, blocking work is only delayed. Without any such thread, tokio would panic.
///
/// # Errors
/// Fails if no thread or file descriptor is available.
pub fn runtime() -> io::Result<Runtime> {
    // Check that a thread can be started, because `spawn_blocking` would panic otherwise.
    let tried = std::thread::Builder::new().spawn(|| ())?.join();
    tried.map_err(|_| io::Error::other("the probe thread panicked"))?;
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_keep_alive(FOREVER)
        .build()?;
    drop(runtime.spawn_blocking(|| ()));
    Ok(runtime)
}

/// Returns a timer that ticks immediately and then once per `period`, without a burst after a delay.
pub fn ticks(period: Duration) -> Interval {
    let mut ticks = tokio::time::interval(period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}
