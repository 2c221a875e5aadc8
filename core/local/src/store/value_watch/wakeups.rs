//! The one descriptor on which a value watch sleeps, and the flag that stops it.

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result, Timer};
use cfgstore_os::{Epoll, Event};

use crate::sys::set_event;

/// A flag that a signal handler may set, because that takes no lock and no memory.
#[derive(Default)]
pub(super) struct Stop {
    is_set: AtomicBool,
    /// The event of the newest [`Wakeups`], and the process that it belongs to.
    event: AtomicI32,
    process: AtomicU32,
}

impl Stop {
    pub fn set(&self) {
        self.is_set.store(true, SeqCst);
        // A forked child must not wake its parent.
        if self.process.load(SeqCst) == std::process::id() {
            set_event(self.event.load(SeqCst));
        }
    }

    pub fn is_set(&self) -> bool {
        self.is_set.load(SeqCst)
    }
}

/// An epoll set of the timer, the event of [`Stop`] and the server's watch.
pub(super) struct Wakeups {
    /// `None` only during `drop`.
    descriptors: Option<Descriptors>,
    process: u32,
}

struct Descriptors {
    set: Epoll,
    timer: Timer,
    stopped: Event,
}

impl Descriptors {
    fn new() -> io::Result<Descriptors> {
        let (set, timer, stopped) = (Epoll::new()?, Timer::new()?, Event::new()?);
        set.add(timer.as_fd())?;
        set.add(stopped.as_fd())?;
        Ok(Descriptors { set, timer, stopped })
    }
}

impl Wakeups {
    /// Creates a set that is readable at once, so that an event loop fetches the first value.
    pub fn new(stop: &Stop) -> Result<Wakeups> {
        let descriptors = Descriptors::new().map_err(|error| {
            let message = format!("cannot set up a watch: {error}; check the limit on open files");
            Error::new(ErrorKind::Exhausted, message)
        })?;
        descriptors.timer.set(Some(Duration::ZERO));

        let process = std::process::id();
        stop.event.store(descriptors.stopped.as_fd().as_raw_fd(), SeqCst);
        stop.process.store(process, SeqCst);
        if stop.is_set() {
            descriptors.stopped.set(true);
        }

        Ok(Wakeups {
            descriptors: Some(descriptors),
            process,
        })
    }

    fn descriptors(&self) -> &Descriptors {
        self.descriptors.as_ref().expect("only `drop` takes them")
    }

    /// Returns whether this process created the set, and did not inherit it through a fork.
    pub fn is_own(&self) -> bool {
        self.process == std::process::id()
    }

    pub fn fd(&self) -> RawFd {
        self.descriptors().set.as_fd().as_raw_fd()
    }

    pub fn sleep(&self, limit: Duration) {
        cfgstore_os::wait_readable(self.descriptors().set.as_fd(), limit);
    }

    pub fn set_timer(&self, after: Duration) {
        self.descriptors().timer.set(Some(after));
    }

    pub fn add(&self, fd: BorrowedFd<'_>) -> io::Result<()> {
        self.descriptors().set.add(fd)
    }

    pub fn remove(&self, fd: BorrowedFd<'_>) {
        self.descriptors().set.remove(fd);
    }
}

impl Drop for Wakeups {
    fn drop(&mut self) {
        // A forked child may have closed the inherited descriptors, and used their numbers again.
        if !self.is_own() {
            std::mem::forget(self.descriptors.take());
        }
    }
}
