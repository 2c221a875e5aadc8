//! Wakes streams that read history themselves when a key in their range changes. Unrelated writes cost them
//! nothing.

use std::sync::Arc;
use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use tokio::sync::Notify;

use super::hub::Admission;

/// The signal from the hub to an [`Interest`].
#[derive(Debug, Default)]
pub(super) struct Touched {
    /// The first changed revision that was not consumed yet, or 0.
    first: AtomicI64,
    wake: Notify,
}

impl Touched {
    pub fn touch(&self, revision: i64) {
        let is_first = self.first.compare_exchange(0, revision, Relaxed, Relaxed).is_ok();
        if is_first {
            self.wake.notify_one();
        }
    }
}

/// A subscription to changes in a key range. It counts towards the watch limit.
#[derive(Debug)]
pub(crate) struct Interest {
    touched: Arc<Touched>,
    /// Dropping this unsubscribes.
    _admission: Admission,
}

impl Interest {
    pub(super) fn new(touched: Arc<Touched>, admission: Admission) -> Interest {
        Interest {
            touched,
            _admission: admission,
        }
    }

    /// Waits for a change and returns the revision of the earliest one since the last call.
    pub async fn changed(&self) -> i64 {
        loop {
            match self.touched.first.swap(0, Relaxed) {
                0 => self.touched.wake.notified().await,
                revision => return revision,
            }
        }
    }
}
