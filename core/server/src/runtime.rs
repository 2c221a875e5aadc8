//! The runtime that a process serves on.

use std::io;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// For ever.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 24 * 3600);

/// Threads for work that blocks. What clients cause of it is bounded by [`workers`](crate::workers); this bounds all of it, as
/// threads are never given back.
const MAX_BLOCKING_THREADS: usize = 64;

/// A runtime of one thread for everything but disk and mirror: with two, each call costs a third more.
///
/// Besides, it has a thread for work that blocks from the start on, and gives none back. So when the host has no more threads to give, such
/// work takes longer, and goes on: tokio panics where there is no thread at all.
///
/// # Errors
/// When there is no thread, or no file descriptor, to be had.
pub fn runtime() -> io::Result<Runtime> {
    // Tells by an error what would be a panic below.
    let tried = std::thread::Builder::new().spawn(|| ())?.join();
    tried.map_err(|_| io::Error::other("a thread that does nothing has failed"))?;
    let runtime = Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(MAX_BLOCKING_THREADS)
        .thread_keep_alive(FOREVER)
        .build()?;
    drop(runtime.spawn_blocking(|| ()));
    Ok(runtime)
}
