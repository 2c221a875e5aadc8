//! Lets a program's signal handlers run while a blocking call waits.
//!
//! A blocking call leaves its runtime several times a second and invokes a callback, in which PHP runs its
//! handlers. A handler may use the same client, so it must never have to wait for a resource that the
//! interrupted call holds.

use std::cell::Cell;
use std::time::Duration;

use crate::error::{Error, ErrorKind, Result};

/// Interval at which a waiting call invokes the callback.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

type Callback = fn() -> bool;

thread_local! {
    static CALLBACK: Cell<Option<Callback>> = const { Cell::new(None) };
    /// Number of calls on this thread that are paused while the callback runs.
    static INTERRUPTED: Cell<usize> = const { Cell::new(0) };
}

/// Runs `body`. Blocking calls inside it invoke `should_continue` several times a second while they wait, and
/// fail with [`ErrorKind::Canceled`] if it returns false.
///
/// `should_continue` runs on this thread, outside any runtime. It may make other calls, even on the same
/// client. It may also fork, in which case the waiting call fails in the child.
pub fn interruptible<T>(should_continue: fn() -> bool, body: impl FnOnce() -> T) -> T {
    struct Restore(Option<Callback>);
    impl Drop for Restore {
        fn drop(&mut self) {
            CALLBACK.set(self.0);
        }
    }
    let _restore = Restore(CALLBACK.replace(Some(should_continue)));
    body()
}

/// Returns whether calls of this thread can be interrupted now.
pub(crate) fn is_possible() -> bool {
    CALLBACK.get().is_some()
}

/// Returns whether another call on this thread is paused. Waiting for a resource that it holds would
/// deadlock.
pub(crate) fn has_interrupted() -> bool {
    INTERRUPTED.get() > 0
}

/// Invokes the callback of [`interruptible`]. Use this in waits outside client calls.
///
/// # Errors
/// Returns [`ErrorKind::Canceled`] if the callback returns false.
pub fn check_interrupt() -> Result<()> {
    struct ResumeGuard;
    impl Drop for ResumeGuard {
        fn drop(&mut self) {
            INTERRUPTED.set(INTERRUPTED.get() - 1);
        }
    }
    let Some(should_continue) = CALLBACK.get() else {
        return Ok(());
    };
    INTERRUPTED.set(INTERRUPTED.get() + 1);
    let _interrupted = ResumeGuard;
    if should_continue() {
        Ok(())
    } else {
        Err(canceled("a signal handler interrupted it"))
    }
}

/// Creates the error for a canceled call. The outcome of a canceled write is unknown.
pub(crate) fn canceled(why: &str) -> Error {
    Error::new(ErrorKind::Canceled, format!("the call was canceled: {why}")).with_unknown_effect()
}
