//! A watch that runs only while it is called.

use std::os::fd::BorrowedFd;
use std::task::Poll;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::time::{Instant, timeout_at};

use crate::blocking::driver::{new_runtime, run_woken, settle};
use crate::blocking::pollable::Pollable;
use crate::calls::watch::{ChangeBatch, Watch};
use crate::error::Result;
use crate::settings::options::LONGEST_WAIT;
use crate::sys::on_spare_stack;

/// Each watch has its own runtime. With a shared one, another call could drain the watch's socket, and an
/// event loop waiting on that socket would miss the data.
pub(super) struct OnCallWatch {
    /// Declared before `runtime`, so that the connection is dropped first.
    watch: Watch,
    pollable: Pollable,
    runtime: Runtime,
    /// The last run finished all pending work, so the descriptor signals any new work.
    is_settled: bool,
}

impl OnCallWatch {
    pub fn new(watch: Watch) -> Result<OnCallWatch> {
        let mut this = OnCallWatch {
            watch,
            pollable: Pollable::new()?,
            runtime: new_runtime()?,
            is_settled: false,
        };
        this.update();
        Ok(this)
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.pollable.fd()
    }

    pub fn position(&self) -> i64 {
        self.watch.position()
    }

    pub fn position_cluster_id(&self) -> u64 {
        self.watch.position_cluster_id()
    }

    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        let timeout = timeout.unwrap_or(LONGEST_WAIT).min(LONGEST_WAIT);
        if !self.watch.has_result() {
            if timeout.is_zero() && self.has_nothing_to_do() {
                return Ok(None);
            }
            on_spare_stack(|| self.drive(timeout));
        }
        let taken = self.watch.take();
        self.update();
        taken.transpose()
    }

    /// Checks for work with one system call instead of running the runtime. This is valid only for an open
    /// watch: while it connects, the descriptor only signals the retry timer.
    fn has_nothing_to_do(&self) -> bool {
        self.is_settled && self.watch.is_open() && !self.watch.has_requests() && !self.pollable.is_readable()
    }

    /// Runs until a result is available or the timeout expires, then finishes all work that does not block.
    fn drive(&mut self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        let OnCallWatch {
            watch,
            pollable,
            runtime,
            is_settled,
        } = self;
        *is_settled = runtime.block_on(async {
            let is_settled = settle_watch(watch, pollable).await;
            if watch.has_result() || timeout.is_zero() {
                return is_settled;
            }
            let arrived = std::future::poll_fn(|cx| {
                watch.fill(cx);
                if watch.has_result() {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            });
            // A timeout is not an error.
            let _ = timeout_at(deadline, arrived).await;
            settle_watch(watch, pollable).await
        });
    }

    fn update(&mut self) {
        self.pollable.set_connection(self.watch.connection());
        self.pollable.set_pending(self.watch.needs_wakeup());
        self.pollable.set_timer(self.watch.next_poll_after());
    }
}

/// Drains the socket and decodes its data, because data left in internal buffers would not wake an event
/// loop. Returns false if it stopped early because the watch is full.
async fn settle_watch(watch: &mut Watch, pollable: &mut Pollable) -> bool {
    settle().await;
    loop {
        let progressed = std::future::poll_fn(|cx| Poll::Ready(watch.fill(cx))).await;
        pollable.set_connection(watch.connection());
        if watch.is_full() {
            // The pending flag stays set, so the event loop calls again for the rest.
            return false;
        }
        if progressed {
            // Let the connection send its replies, such as window updates.
            run_woken().await;
        } else if pollable.socket_is_readable() {
            settle().await;
        } else {
            return true;
        }
    }
}

impl Drop for OnCallWatch {
    fn drop(&mut self) {
        self.pollable.shut_down();
    }
}
