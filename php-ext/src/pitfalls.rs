//! Logs the calls of a script that hardly ever do what their caller expects, such as a lock that is not kept.
//!
//! [`cfgstore_local::pitfalls`] lists and words these mistakes. The lines go straight to PHP's error log, because a
//! framework would turn a warning into an exception.

use cfgstore_local::pitfalls::{Pitfall, SuggestedCalls};

use crate::engine::{self, sys};
use crate::failure::Result;

/// PHP's names for the remedies that the warnings recommend.
const SUGGESTED_CALLS: SuggestedCalls = SuggestedCalls {
    with_lock: "a variable for the object, or withLock() in place of lock()",
};

/// Writes a line to PHP's error log, once for each process and mistake.
fn log(pitfall: Pitfall, name: &[u8]) -> Result {
    match pitfall.take_warning(name, &SUGGESTED_CALLS) {
        Some(line) => engine::error_log(format!("cfgstore: {line}")),
        None => Ok(()),
    }
}

/// Logs if the script only tests or drops the lock that the running call returns.
pub fn warn_if_lock_is_dropped(name: &[u8]) -> Result {
    if sys::cfg_drops_result() {
        log(Pitfall::UnkeptLock, name)?;
    }
    Ok(())
}
