//! Stops the load threads of a test.

use std::sync::atomic::{AtomicBool, Ordering};

/// Sets a stop flag on drop, so that a panicking test does not wait forever for its scoped threads.
#[derive(Debug)]
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}
