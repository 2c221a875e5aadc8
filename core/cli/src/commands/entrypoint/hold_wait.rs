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
    /// When the cluster was last asked.
    last_check: Option<Instant>,
    /// Whether a check has found a hold.
    is_held: bool,
}

impl HoldWait {
    /// Returns whether to wait for somebody to choose the variables. Fails instead once the start `has_timed_out`.
    pub fn should_wait(&mut self, reader: &VariableReader, has_timed_out: bool) -> Result<bool, Failure> {
        let Some(environment) = &reader.name else {
            return Ok(false);
        };
        if !has_timed_out && self.last_check.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(true);
        }
        let answer = reader.is_held_only_elsewhere(environment);
        self.last_check = Some(Instant::now());
        match answer {
            Ok(false) => return Ok(false),
            // A check that fails, as during an election, is repeated. If none succeeds, the cluster has an outage, during
            // which a container starts with the values that it has.
            Err(_) if !self.is_held => return Ok(!has_timed_out),
            Ok(true) | Err(_) => {}
        }
        if has_timed_out {
            return Err(StartError::HeldElsewhere { environment }.into());
        }
        if !std::mem::replace(&mut self.is_held, true) {
            Notice::WaitsForChoice { environment }.log();
        }
        Ok(true)
    }
}
