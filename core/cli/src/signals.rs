//! Signals that a command handles itself.

use cfgstore_process::Signal;
use libc::{SIGHUP, SIGINT, SIGTERM, c_int};

use crate::failure::Failure;
use crate::sys;

/// A listener for several signals. Once they have a handler, they no longer terminate the process.
#[derive(Default)]
pub struct Signals {
    numbers: Vec<c_int>,
    listeners: Vec<Signal>,
}

impl Signals {
    /// Listens for SIGHUP, SIGINT and SIGTERM.
    pub fn new() -> Result<Signals, Failure> {
        let mut signals = Signals::default();
        for number in [SIGHUP, SIGINT, SIGTERM] {
            signals.add(number)?;
        }
        Ok(signals)
    }

    /// Also listens for those of these signals that the process does not ignore. The others stay ignored, also for its
    /// children.
    pub fn add_unless_ignored(&mut self, numbers: &[c_int]) -> Result<(), Failure> {
        for &number in numbers {
            if !sys::is_ignored(number) {
                self.add(number)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, number: c_int) -> Result<(), Failure> {
        let listener = Signal::new(number)
            .map_err(|error| Failure::new(&format!("cannot watch for signals: {error}")))?;
        self.listeners.push(listener);
        self.numbers.push(number);
        Ok(())
    }

    /// Waits for a signal and returns its number. Canceling the call loses no signal.
    pub async fn next(&mut self) -> c_int {
        self.numbers[Signal::recv_any(&mut self.listeners).await]
    }
}
