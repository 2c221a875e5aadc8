//! The events that wake a sleeping [value watch](super::ValueWatch): its timer, the server's watch, and a request to
//! stop.
//!
//! All three are in one epoll set, so that an event loop needs only one descriptor.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result, Timer};
use cfgstore_os::{Epoll, EventFd};

use crate::sys::set_event;

/// The flag that stops a watch. Setting it neither locks nor allocates, so a signal handler may do it.
#[derive(Default)]
pub(super) struct StopFlag {
    is_set: AtomicBool,
    /// The descriptor of the event in the connected [`Wakeups`].
    event: AtomicI32,
    /// The id of the process that owns that event, or 0 before [`StopFlag::connect`].
    process: AtomicU32,
}

impl StopFlag {
    pub fn set(&self) {
        self.is_set.store(true, SeqCst);
        // A forked child must not wake its parent.
        if self.process.load(SeqCst) == std::process::id() {
            set_event(self.event.load(SeqCst));
        }
    }

    /// Makes [`StopFlag::set`] wake the threads that sleep on `wakeups`. Only the raw descriptor is stored, so
    /// `wakeups` must live as long as this flag.
    pub fn connect(&self, wakeups: &Wakeups) {
        self.event.store(wakeups.stopped.as_fd().as_raw_fd(), SeqCst);
        self.process.store(std::process::id(), SeqCst);
        if self.is_set() {
            wakeups.stopped.set(true);
        }
    }

    pub fn is_set(&self) -> bool {
        self.is_set.load(SeqCst)
    }
}

/// An epoll set of the timer, the event of [`StopFlag`] and the server's watch.
pub(super) struct Wakeups {
    set: Epoll,
    timer: Timer,
    stopped: EventFd,
}

impl Wakeups {
    /// Creates a set that is readable at once, so that an event loop fetches the first value.
    pub fn new() -> Result<Wakeups> {
        let build = || -> io::Result<Wakeups> {
            let set = Epoll::new()?;
            let timer = Timer::new()?;
            let stopped = EventFd::new()?;
            set.add(timer.as_fd())?;
            set.add(stopped.as_fd())?;
            timer.set(Some(Duration::ZERO));
            Ok(Wakeups { set, timer, stopped })
        };
        build().map_err(|error| {
            let message = format!("cannot set up a watch: {error}; check the limit on open files");
            Error::new(ErrorKind::Exhausted, message)
        })
    }

    pub fn fd(&self) -> RawFd {
        self.set.as_fd().as_raw_fd()
    }

    pub fn sleep(&self, limit: Duration) {
        cfgstore_os::wait_readable(self.set.as_fd(), limit);
    }

    pub fn set_timer(&self, after: Duration) {
        self.timer.set(Some(after));
    }

    pub fn add(&self, fd: BorrowedFd<'_>) -> io::Result<()> {
        self.set.add(fd)
    }

    pub fn remove(&self, fd: BorrowedFd<'_>) {
        self.set.remove(fd);
    }
}
