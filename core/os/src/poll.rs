//! File descriptors through which a program's own event loop can wait for cfgstore: an epoll set and a flag.

use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::AtomicU32;
use std::time::Duration;

use rustix::event::{EventfdFlags, PollFd, PollFlags, Timespec, epoll, eventfd, poll};
use rustix::thread::futex;

/// A level-triggered epoll set. It is readable while any descriptor in it is readable.
pub struct Epoll(OwnedFd);

impl Epoll {
    /// Creates an empty set.
    pub fn new() -> io::Result<Epoll> {
        Ok(Epoll(epoll::create(epoll::CreateFlags::CLOEXEC)?))
    }

    /// Adds a descriptor.
    pub fn add(&self, fd: BorrowedFd<'_>) -> io::Result<()> {
        let interest = epoll::EventFlags::IN | epoll::EventFlags::RDHUP;
        // The event's data is unused, because callers only ask whether the whole set is readable.
        Ok(epoll::add(&self.0, fd, epoll::EventData::new_u64(0), interest)?)
    }

    /// Removes a descriptor if it is in the set.
    pub fn remove(&self, fd: BorrowedFd<'_>) {
        let _ = epoll::delete(&self.0, fd);
    }
}

impl AsFd for Epoll {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// A flag that is readable while set.
pub struct EventFd(OwnedFd);

impl EventFd {
    /// Creates a flag that is not set.
    pub fn new() -> io::Result<EventFd> {
        Ok(EventFd(eventfd(
            0,
            EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK,
        )?))
    }

    /// Sets or clears the flag. Both are idempotent.
    pub fn set(&self, on: bool) {
        // An eventfd is a counter: a write adds to it, and a read resets it. The only failure is EAGAIN, if the counter
        // is already 0 or at its maximum. The flag then has the wanted state anyway.
        if on {
            let _ = rustix::io::write(&self.0, &1_u64.to_ne_bytes());
        } else {
            let _ = rustix::io::read(&self.0, &mut [0_u8; 8]);
        }
    }
}

impl AsFd for EventFd {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

/// Returns whether reading would not block now: data, end of stream, or an error to be read.
pub fn is_readable(fd: BorrowedFd<'_>) -> bool {
    // A timeout of zero makes the call return at once, with the number of ready descriptors.
    poll(&mut [PollFd::new(&fd, PollFlags::IN)], Some(&Timespec::default())) == Ok(1)
}

/// Sleeps until a descriptor is readable, a signal handler has run on this thread, or the time is over.
pub fn wait_readable(fd: BorrowedFd<'_>, timeout: Duration) {
    // A limit that is too large for the kernel becomes `None`, which waits without a limit.
    let timeout = Timespec::try_from(timeout).ok();
    let _ = poll(&mut [PollFd::new(&fd, PollFlags::IN)], timeout.as_ref());
}

/// Sleeps while `word` is `seen`, until [`wake_all`] is called, a signal handler has run, or the time is over.
pub fn wait_while_equal(word: &AtomicU32, seen: u32, timeout: Duration) {
    let timeout = Timespec::try_from(timeout).ok();
    let _ = futex::wait(word, futex::Flags::PRIVATE, seen, timeout.as_ref());
}

/// Wakes this process's threads that wait on `word`. A signal handler may call this.
pub fn wake_all(word: &AtomicU32) {
    let _ = futex::wake(word, futex::Flags::PRIVATE, i32::MAX as u32);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_is_readable_while_one_of_its_flags_is_set() {
        let set = Epoll::new().unwrap();
        let flag = EventFd::new().unwrap();
        set.add(flag.as_fd()).unwrap();
        for on in [false, true, true, false, false, true] {
            flag.set(on);
            assert_eq!(is_readable(set.as_fd()), on);
        }
        set.remove(flag.as_fd());
        assert!(!is_readable(set.as_fd()));
    }
}
