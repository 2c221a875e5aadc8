//! The warning that a program's log gets for each [`Pitfall`], a call that hardly ever does what its caller expects.

use super::{Pitfall, SuggestedCalls};

impl Pitfall {
    /// `name` is the call's argument, already quoted.
    pub(super) fn warning(self, name: &str, suggested: &SuggestedCalls) -> String {
        let SuggestedCalls { with_lock } = suggested;
        match self {
            Pitfall::UnkeptLock => format!(
                "the lock {name} protects nothing, because the program does not keep its object, and so releases it \
                 at once; use {with_lock}"
            ),
            Pitfall::BlockedLoop => format!(
                "waiting for the lock {name} blocks the event loop, so a task that holds it cannot release it; use \
                 `async with await config.aio.lock(…)`"
            ),
        }
    }
}
