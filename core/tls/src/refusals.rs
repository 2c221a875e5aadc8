//! Logs failed handshakes without letting a client fill the log.

use std::collections::HashSet;
use std::fmt::Arguments;
use std::io;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_secs(10);
const MAX_LINES_PER_PERIOD: usize = 16;

/// Logs each combination of host and reason once in a period.
#[derive(Debug, Default)]
pub(crate) struct RefusalLog {
    period_start: Option<Instant>,
    logged: HashSet<String>,
    /// Number of failures since the last line.
    suppressed: u64,
}

impl RefusalLog {
    pub fn record(&mut self, message: Arguments<'_>, host: &str, error: &io::Error) {
        // Load balancers check a port by connecting and closing.
        if matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
        ) {
            return;
        }
        if let Some(suppressed) = self.admit(format!("{host} {error}"), Instant::now()) {
            tracing::warn!(host, error = error.to_string(), suppressed, "{message}");
        }
    }

    /// Returns the number of suppressed failures if this one is to be logged.
    fn admit(&mut self, key: String, now: Instant) -> Option<u64> {
        if self.period_start.is_none_or(|start| now - start >= PERIOD) {
            self.period_start = Some(now);
            self.logged.clear();
        }
        if self.logged.len() < MAX_LINES_PER_PERIOD && self.logged.insert(key) {
            return Some(std::mem::take(&mut self.suppressed));
        }
        self.suppressed += 1;
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_instead_of_logged() {
        let (mut log, now) = (RefusalLog::default(), Instant::now());
        let lines = (0..1_000).filter_map(|n| log.admit(n.to_string(), now)).count();
        assert_eq!(lines, MAX_LINES_PER_PERIOD);
        assert_eq!(
            log.admit("0".to_owned(), now + PERIOD),
            Some(1_000 - lines as u64)
        );
        assert_eq!(log.admit("0".to_owned(), now + PERIOD), None);
    }
}
