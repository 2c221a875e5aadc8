//! Termination signals.

use cfgstore_process::TerminationSignals;

use crate::failure::Failure;

/// A listener for SIGHUP, SIGINT and SIGTERM.
pub struct Signals(TerminationSignals);

impl Signals {
    /// Installs the handlers. These signals then no longer terminate the process.
    pub fn new() -> Result<Signals, Failure> {
        let signals = TerminationSignals::new().map(Signals);
        signals.map_err(|error| Failure::new(&format!("cannot watch for signals: {error}")))
    }

    /// Waits for a signal and returns its number.
    pub async fn next(&mut self) -> libc::c_int {
        self.0.next().await.number
    }
}
