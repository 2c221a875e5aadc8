//! A descriptor through which a thread or an event loop waits for [value watches](super::ValueWatch).

use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Result, Timer, cause};
use cfgstore_os::{Epoll, EventFd};

/// An epoll set of a flag and the connection that all value watches share. That of a single watch also has a timer.
pub(super) struct Wakeups {
    set: Epoll,
    flag: EventFd,
    timer: Option<Timer>,
}

impl Wakeups {
    pub fn new() -> Result<Wakeups> {
        let build = || -> io::Result<Wakeups> {
            let (set, flag) = (Epoll::new()?, EventFd::new()?);
            set.add(flag.as_fd())?;
            Ok(Wakeups {
                set,
                flag,
                timer: None,
            })
        };
        build().map_err(no_descriptor)
    }

    pub fn with_timer(mut self) -> Result<Wakeups> {
        let timer = self.timer.insert(Timer::new().map_err(no_descriptor)?);
        self.set.add(timer.as_fd()).map_err(no_descriptor)?;
        Ok(self)
    }

    pub fn fd(&self) -> RawFd {
        self.set.as_fd().as_raw_fd()
    }

    pub fn sleep(&self, limit: Duration) {
        cfgstore_os::wait_readable(self.set.as_fd(), limit);
    }

    /// A signal handler may call this.
    pub fn set_flag(&self, is_set: bool) {
        self.flag.set(is_set);
    }

    pub fn set_timer(&self, after: Duration) {
        if let Some(timer) = &self.timer {
            timer.set(Some(after));
        }
    }

    pub fn add(&self, connection: BorrowedFd<'_>) -> Result<()> {
        self.set.add(connection).map_err(no_descriptor)
    }

    pub fn remove(&self, connection: BorrowedFd<'_>) {
        self.set.remove(connection);
    }
}

fn no_descriptor(error: io::Error) -> Error {
    let message = cause!("cannot set up a watch: {error}").hint("check the limit on open files");
    Error::new(ErrorKind::Exhausted, message)
}
