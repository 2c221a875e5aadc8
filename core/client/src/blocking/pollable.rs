//! A descriptor for event loops that is readable while a watch needs to be polled.

use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use cfgstore_os::{Epoll, EventFd};

use crate::error::{Error, ErrorKind, Result};
use crate::sys::Timer;
use crate::transport::connection::Connection;

/// An epoll set of three descriptors: the socket (data has arrived), a flag (decoded changes are queued) and
/// a timer (a reconnect or ping is due). All are level-triggered, so an event loop cannot miss a wake-up.
pub(super) struct Pollable {
    set: Epoll,
    pending: EventFd,
    timer: Timer,
    /// Cached state of `pending` and `timer`, to avoid redundant system calls.
    is_pending: bool,
    has_timer: bool,
    connection: Option<Connection>,
}

impl Pollable {
    pub fn new() -> Result<Pollable> {
        let build = || {
            let (set, pending, timer) = (Epoll::new()?, EventFd::new()?, Timer::new()?);
            set.add(pending.as_fd())?;
            set.add(timer.as_fd())?;
            Ok(Pollable {
                set,
                pending,
                timer,
                is_pending: false,
                has_timer: false,
                connection: None,
            })
        };
        build().map_err(no_descriptor)
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.set.as_fd()
    }

    pub fn set_pending(&mut self, pending: bool) {
        if std::mem::replace(&mut self.is_pending, pending) != pending {
            self.pending.set(pending);
        }
    }

    pub fn set_timer(&mut self, after: Option<Duration>) {
        if std::mem::replace(&mut self.has_timer, after.is_some()) || after.is_some() {
            self.timer.set(after);
        }
    }

    /// Returns whether an event loop would be woken now.
    pub fn is_readable(&self) -> bool {
        cfgstore_os::is_readable(self.set.as_fd())
    }

    /// Replaces the socket in the epoll set.
    pub fn set_connection(&mut self, connection: Option<&Connection>) {
        let unchanged = match (&self.connection, connection) {
            (Some(old), Some(new)) => old.is_same(new),
            (None, None) => true,
            _ => false,
        };
        if unchanged {
            return;
        }
        // Remove it explicitly: while a duplicate descriptor is open, it would keep waking the loop.
        if let Some(old) = self.connection.take().as_ref().and_then(|old| old.socket().get()) {
            self.set.remove(old);
        }
        if let Some(connection) = connection {
            let added = connection.socket().get().map(|socket| self.set.add(socket));
            if matches!(added, Some(Ok(()))) {
                self.connection = Some(connection.clone());
            }
        }
    }

    /// Shuts the socket down, so that the server notices immediately.
    pub fn shut_down(&self) {
        if let Some(connection) = &self.connection {
            connection.socket().shut_down();
        }
    }

    /// Returns whether the socket has unread data or has reached end of stream.
    pub fn socket_is_readable(&self) -> bool {
        let socket = self
            .connection
            .as_ref()
            .and_then(|connection| connection.socket().get());
        socket.is_some_and(cfgstore_os::is_readable)
    }
}

pub(super) fn no_descriptor(error: std::io::Error) -> Error {
    let message = cause!("cannot set up a watch: {error}").hint("check the limit on open files");
    Error::new(ErrorKind::Exhausted, message)
}
