//! A descriptor that is readable while the watch's own descriptor is readable or changes are queued.

use std::cell::Cell;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};

use cfgstore_client::{Error, ErrorKind};
use cfgstore_os::{Epoll, EventFd};

/// An epoll set of two level-triggered descriptors.
pub struct Readiness {
    set: Epoll,
    pending: EventFd,
    watched: RawFd,
    process: u32,
    /// The current state of `pending`.
    is_pending: Cell<bool>,
}

impl Readiness {
    /// Creates the set. `watched` must outlive it.
    pub fn new(watched: BorrowedFd<'_>) -> Result<Readiness, Error> {
        let build = || -> io::Result<Readiness> {
            let (set, pending) = (Epoll::new()?, EventFd::new()?);
            set.add(watched)?;
            set.add(pending.as_fd())?;
            Ok(Readiness {
                set,
                pending,
                watched: watched.as_raw_fd(),
                process: std::process::id(),
                is_pending: Cell::new(false),
            })
        };
        build().map_err(|error| {
            Error::new(
                ErrorKind::Exhausted,
                format!("cannot set up a watch: {error}; check the limit on open files"),
            )
        })
    }

    /// Returns whether this process created the set for `watched`.
    pub fn watches(&self, watched: BorrowedFd<'_>) -> bool {
        self.watched == watched.as_raw_fd() && self.is_own()
    }

    /// Returns whether this process created the set, and did not inherit it through a fork.
    pub fn is_own(&self) -> bool {
        self.process == std::process::id()
    }

    /// Sets whether changes are queued.
    pub fn set_pending(&self, pending: bool) {
        if self.is_pending.replace(pending) != pending {
            self.pending.set(pending);
        }
    }
}

impl AsRawFd for Readiness {
    fn as_raw_fd(&self) -> RawFd {
        self.set.as_fd().as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    fn is_readable(fd: RawFd) -> bool {
        let mut poll = libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: one valid entry.
        unsafe { libc::poll(&raw mut poll, 1, 0) == 1 }
    }

    #[test]
    fn is_readable_while_either_input_is_ready() {
        let (watched, mut peer) = UnixStream::pair().unwrap();
        let readiness = Readiness::new(watched.as_fd()).unwrap();
        let fd = readiness.as_raw_fd();
        assert!(!is_readable(fd));
        readiness.set_pending(true);
        readiness.set_pending(true);
        assert!(is_readable(fd));
        readiness.set_pending(false);
        assert!(!is_readable(fd));
        io::Write::write_all(&mut peer, b"x").unwrap();
        assert!(is_readable(fd));
    }
}
