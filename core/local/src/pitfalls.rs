//! Warnings about calls that work as documented, but hardly ever as their caller expects.
//!
//! This file lists the mistakes, and `wording.rs` words them. PHP and Python log each kind once in a process.

mod wording;

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use cfgstore_common::quoted_key;

/// One bit for each [`Pitfall`] that this process has logged.
static LOGGED: AtomicU32 = AtomicU32::new(0);

/// A kind of mistake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pitfall {
    /// The program only tests or drops the object of a lock, which releases it.
    UnkeptLock,
    /// A coroutine waits for a lock with the blocking call, which stops its event loop.
    BlockedLoop,
}

/// The names, in the program's language, of the calls that a warning recommends instead.
pub struct SuggestedCalls {
    /// The way to hold a lock for a block.
    pub with_lock: &'static str,
}

impl Pitfall {
    /// Returns whether it is still worth looking for this mistake, because this process has not logged it yet.
    pub fn is_unlogged(self) -> bool {
        LOGGED.load(Relaxed) & self.bit() == 0
    }

    /// Returns the line for the log, unless this process has had one for this mistake. `name` is the call's argument.
    pub fn take_warning(self, name: &[u8], suggested: &SuggestedCalls) -> Option<String> {
        let is_first = LOGGED.fetch_or(self.bit(), Relaxed) & self.bit() == 0;
        is_first.then(|| self.warning(&quoted_key(name), suggested))
    }

    fn bit(self) -> u32 {
        1 << self as u32
    }
}
