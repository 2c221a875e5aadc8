//! Detects forks and closes inherited sockets in the child.
//!
//! A child inherits its parent's sockets. If it kept them open, the server would not notice the parent's exit
//! and would keep its locks. If it used them, it would corrupt the parent's calls. Every socket is therefore
//! registered here. The fork handler only counts the fork and closes the child's copies.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Once;
use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

/// Number of forks that the handler has seen in this process and its ancestors.
static EPOCH: AtomicU32 = AtomicU32::new(0);

/// Registered sockets. Sockets that do not fit stay open in children until they exec or exit.
static SOCKETS: [AtomicI32; 1024] = [const { AtomicI32::new(NONE) }; 1024];

const NONE: i32 = -1;

/// Identifies a process. Both fields are needed: process ids are reused, and a raw `clone` bypasses the fork
/// handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    epoch: u32,
    process: u32,
}

impl Identity {
    pub fn current() -> Identity {
        Identity {
            epoch: EPOCH.load(Ordering::Relaxed),
            process: std::process::id(),
        }
    }
}

/// Runs in a child right after the fork. Async-signal-safe: atomics and close(2).
extern "C" fn after_fork_in_child() {
    EPOCH.fetch_add(1, Ordering::Relaxed);
    for slot in &SOCKETS {
        let fd = slot.swap(NONE, Ordering::Relaxed);
        if fd != NONE {
            cfgstore_os::close(fd);
        }
    }
}

fn watch_for_forks() {
    static ONCE: Once = Once::new();
    // If registration fails for lack of memory, forks are still detected by the process id.
    ONCE.call_once(|| drop(cfgstore_os::on_fork_in_child(after_fork_in_child)));
}

/// A socket's entry in `SOCKETS`. It does not own the socket, and must be dropped before the socket is
/// closed.
#[derive(Debug)]
pub(crate) struct Registration {
    slot: Option<usize>,
    owner: Identity,
}

impl Registration {
    pub fn new(fd: RawFd) -> Registration {
        watch_for_forks();
        let slot = SOCKETS.iter().position(|slot| {
            slot.compare_exchange(NONE, fd, Ordering::Relaxed, Ordering::Relaxed)
                .is_ok()
        });
        Registration {
            slot,
            owner: Identity::current(),
        }
    }

    /// Returns whether this process registered the descriptor, which means that it is still valid.
    fn is_own(&self) -> bool {
        self.owner == Identity::current()
    }

    fn remove(&mut self) {
        if let (true, Some(slot)) = (self.is_own(), self.slot.take()) {
            SOCKETS[slot].store(NONE, Ordering::Relaxed);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.remove();
    }
}

/// A duplicate descriptor of a connection's socket, or of a locked file, that a forked child does not keep.
#[derive(Debug)]
pub(crate) struct SocketFd {
    registration: Registration,
    /// Taken only by `drop`.
    fd: Option<OwnedFd>,
}

impl SocketFd {
    pub fn duplicate(socket: BorrowedFd<'_>) -> std::io::Result<SocketFd> {
        let fd = socket.try_clone_to_owned()?;
        Ok(SocketFd {
            registration: Registration::new(fd.as_raw_fd()),
            fd: Some(fd),
        })
    }

    /// Returns the descriptor, or `None` in a forked child, where it is closed.
    pub fn get(&self) -> Option<BorrowedFd<'_>> {
        self.fd
            .as_ref()
            .filter(|_| self.registration.is_own())
            .map(AsFd::as_fd)
    }

    /// Like [`SocketFd::get`] without its system call, for an owner that a forked child never uses.
    pub fn unchecked(&self) -> BorrowedFd<'_> {
        self.fd.as_ref().expect("only `drop` takes it").as_fd()
    }

    /// Returns whether the peer has closed the connection, which a runtime notices only when it next runs.
    pub fn is_hung_up(&self) -> bool {
        self.get().is_none_or(|fd| {
            let mut polled = [PollFd::new(&fd, PollFlags::RDHUP)];
            poll(&mut polled, Some(&Timespec::default())) != Ok(0)
        })
    }

    /// Shuts the connection down in both directions. Does nothing in a forked child.
    pub fn shut_down(&self) {
        if let Some(fd) = self.get() {
            // This affects all descriptors of the socket.
            let _ = rustix::net::shutdown(fd, rustix::net::Shutdown::Both);
        }
    }
}

impl Drop for SocketFd {
    fn drop(&mut self) {
        let fd = self.fd.take();
        if self.registration.is_own() {
            self.registration.remove();
        } else {
            // The fork handler closed the descriptor, and its number may have been reused.
            std::mem::forget(fd);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixStream;

    use super::*;

    fn is_registered(fd: RawFd) -> bool {
        SOCKETS.iter().any(|slot| slot.load(Ordering::Relaxed) == fd)
    }

    #[test]
    fn a_socket_is_registered_until_it_is_dropped() {
        let (socket, _peer) = UnixStream::pair().unwrap();
        let copy = SocketFd::duplicate(socket.as_fd()).unwrap();
        let fd = copy.get().unwrap().as_raw_fd();
        assert!(is_registered(fd));
        drop(copy);
        assert!(!is_registered(fd));
    }
}
