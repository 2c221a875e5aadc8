//! Limits how much an HTTP/2 connection reads in one *round*, before the server handles what has arrived.
//!
//! The crate `h2` reads until the socket is empty, and only then hands over the new streams. After a pause of the
//! server, the socket can hold any number of cancelled calls and small frames. With this limit, they wait in the socket
//! instead of in the server's memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll};

/// A round stops reading when it has read this much.
pub(super) const MAX_BYTES_PER_ROUND: usize = 64 << 10;

/// The number of bytes that a connection has read in its current round. Clones share it.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReadLimiter(Arc<AtomicUsize>);

impl ReadLimiter {
    pub(super) fn start_round(&self) {
        self.0.store(0, Relaxed);
    }

    /// Returns `Ready` if the round may read more. Otherwise it returns `Pending`, so that `h2` takes the socket for
    /// empty, and wakes the task at once for the next round.
    pub fn poll_may_read(&self, cx: &Context<'_>) -> Poll<()> {
        if self.0.load(Relaxed) < MAX_BYTES_PER_ROUND {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Adds bytes that were read to the current round.
    pub fn record_read(&self, bytes: usize) {
        self.0.fetch_add(bytes, Relaxed);
    }
}
