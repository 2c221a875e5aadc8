//! Lets a task skip the futures that have not woken it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::task::{Wake, Waker};

use futures_util::task::AtomicWaker;

/// A waker for futures that are rarely ready. It records the wake-up and passes it on to the task.
#[derive(Debug, Default)]
pub(super) struct WakeFlag {
    /// Whether the futures were polled since their last wake-up.
    is_polled: AtomicBool,
    task: AtomicWaker,
}

impl WakeFlag {
    /// Sets the task to wake. The task calls this before [`take`](WakeFlag::take) whenever it is polled.
    pub fn register(&self, task: &Waker) {
        self.task.register(task);
    }

    /// Returns the waker with which to poll the futures, or `None` if they are still pending.
    pub fn take(self: &Arc<Self>) -> Option<Waker> {
        (!self.is_polled.swap(true, SeqCst)).then(|| self.clone().into())
    }

    /// Requests another poll, because a future that was ready has not registered the waker.
    pub fn raise(&self) {
        self.is_polled.store(false, SeqCst);
    }
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.raise();
        self.task.wake();
    }
}
