//! A name serves one kind of lock at a time.
//!
//! Each kind has its own keys, so the holders of two kinds would not exclude each other. A caller therefore first joins
//! its own queue, and then looks for an older caller in the queues of the other kinds. Of two callers, the later one
//! always sees the earlier one, and is refused. For an exclusive lock, the member does that in its memory.

use std::time::Duration;

use cfgstore_common::namespace::LOCK_PREFIX;

use super::SEPARATOR;
use crate::message::Message;

/// The kind of a lock. A caller is refused while its name is in use as a lock of another kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockKind {
    /// See [`Client::lock`](crate::Client::lock).
    Exclusive,
    /// See [`Client::read_lock`](crate::Client::read_lock).
    ReadWrite,
    /// See [`Client::semaphore`](crate::Client::semaphore).
    Semaphore,
}

impl LockKind {
    /// The time that a refused caller has to leave its queue, before it counts against those behind it.
    pub const TIME_TO_LEAVE: Duration = Duration::from_secs(2);

    /// Returns the other kinds and their queues, given the full name of an exclusive lock. A name that no other kind
    /// can have gives none.
    pub fn rivals_of_exclusive(name: &[u8]) -> Vec<(LockKind, Vec<u8>)> {
        if !name.starts_with(LOCK_PREFIX) || name.windows(SEPARATOR.len()).any(|part| part == SEPARATOR) {
            return Vec::new();
        }
        let rivals = [LockKind::ReadWrite, LockKind::Semaphore];
        rivals.map(|kind| (kind, kind.queue(name))).into()
    }

    /// Returns the message for a caller that is refused because its name is in use as this kind.
    pub fn in_use_message(self) -> Message {
        let kind = match self {
            LockKind::Exclusive => "lock",
            LockKind::ReadWrite => "reader-writer lock",
            LockKind::Semaphore => "semaphore",
        };
        cause!("the name is in use as a {kind}")
            .hint("use one kind of lock for a name, or choose another name")
    }

    /// Returns the name of the queue in which all callers of this kind have an entry.
    pub(crate) fn queue(self, name: &[u8]) -> Vec<u8> {
        let suffix: &[u8] = match self {
            LockKind::Exclusive => b"",
            LockKind::ReadWrite => b"##rwlock/participants",
            LockKind::Semaphore => b"##semaphore/participants",
        };
        [name, suffix].concat()
    }
}
