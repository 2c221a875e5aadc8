//! Keeps a container from starting with a restored backup's variables while other hosts hold on to newer ones.
//!
//! A container without a volume has nothing to hold. It would get a password that no longer works, and a rollout would
//! replace the last containers that have the right one.

use std::time::{Duration, Instant};

use super::reader::VariableReader;
use super::wording::{Notice, StartError};
use crate::failure::Failure;

/// Each check makes a member go through the reports of all hosts.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct HoldWait {
    /// When a check has last made the container wait.
    last_refusal: Option<Instant>,
}

impl HoldWait {
    /// Returns whether to wait for somebody to choose the variables. Fails instead once the start `has_timed_out`.
    pub fn should_wait(&mut self, reader: &VariableReader, has_timed_out: bool) -> Result<bool, Failure> {
        let Some(environment) = &reader.name else {
            return Ok(false);
        };
        if !has_timed_out && self.last_refusal.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(true);
        }
        // A check that fails, as during an election, neither begins the wait nor ends it.
        let is_held = reader.is_held_only_elsewhere(environment);
        if !is_held.unwrap_or(self.last_refusal.is_some()) {
            return Ok(false);
        }
        if has_timed_out {
            return Err(StartError::HeldElsewhere { environment }.into());
        }
        if self.last_refusal.replace(Instant::now()).is_none() {
            Notice::WaitsForChoice { environment }.log();
        }
        Ok(true)
    }
}
