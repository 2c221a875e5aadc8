//! A timer that other event loops can wait on, and the runtime's wait for any descriptor.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd};
use std::ptr;
use std::time::Duration;

use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::check;

/// Waits until a descriptor is ready. The runtime knows it only for that time.
pub(crate) async fn ready(fd: BorrowedFd<'_>, interest: Interest) -> io::Result<()> {
    // SAFETY: the borrow keeps the descriptor open for as long as it is registered.
    let registered = unsafe { AsyncFd::register_with_interest(fd, interest) }?;
    registered.ready(interest).await.map(drop)
}

/// A descriptor that becomes readable after a delay.
pub struct Timer(OwnedFd);

impl Timer {
    /// Creates a timer that is not armed.
    pub fn new() -> io::Result<Timer> {
        let flags = libc::TFD_CLOEXEC | libc::TFD_NONBLOCK;
        // SAFETY: the call takes no pointers, and hands over a new descriptor if it succeeds.
        unsafe {
            check(libc::timerfd_create(libc::CLOCK_MONOTONIC, flags))
                .map(|fd| Timer(OwnedFd::from_raw_fd(fd)))
        }
    }

    /// Restarts the timer, or disarms it if `after` is `None`. An expired timer stays readable until the next
    /// call.
    pub fn set(&self, after: Option<Duration>) {
        // A zero value would disarm the timer.
        let after = after.map_or(Duration::ZERO, |after| after.max(Duration::from_nanos(1)));
        let spec = libc::itimerspec {
            it_interval: libc::timespec {
                tv_sec: 0,
                tv_nsec: 0,
            },
            it_value: libc::timespec {
                tv_sec: after.as_secs().min(i32::MAX as u64) as i64,
                tv_nsec: after.subsec_nanos() as libc::c_long,
            },
        };
        // SAFETY: the descriptor is open, `spec` is readable and valid, the old value is not asked for.
        unsafe { libc::timerfd_settime(self.0.as_raw_fd(), 0, &spec, ptr::null_mut()) };
    }
}

impl AsFd for Timer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}
