//! Decides whether agents have had the time to report to this member.
//!
//! After a start, a long pause or a time without a leader, the member lacks new hosts, and the others appear
//! to be lost. A client would wait for none of them.

use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;

/// The time between two calls of [`Availability::note`].
pub(super) const INTERVAL: Duration = Duration::from_secs(1);
/// The time in which agents notice that their member is back and report again.
const SETTLING_TIME: Duration = REPORT_INTERVAL.saturating_mul(2);
/// A shorter interruption, such as an election, leaves the reports recent.
const MAX_GAP: Duration = REPORT_INTERVAL;

/// The start and the end of the latest period in which the member accepted reports.
#[derive(Default)]
pub(super) struct Availability(Option<(Instant, Instant)>);

impl Availability {
    /// Records that the member accepts reports.
    pub fn note(&mut self, now: Instant) {
        self.0 = Some((self.since(now).unwrap_or(now), now));
    }

    pub fn is_settled(&self, now: Instant) -> bool {
        self.since(now).is_some_and(|since| now - since >= SETTLING_TIME)
    }

    pub fn since(&self, now: Instant) -> Option<Instant> {
        let (first, last) = self.0?;
        (now - last <= MAX_GAP).then_some(first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agents_get_time_after_the_start_and_after_an_outage() {
        let (mut availability, start) = (Availability::default(), Instant::now());
        for began in [0, 600] {
            for seconds in [0, 4, 8, 10, 14] {
                let now = start + Duration::from_secs(began + seconds);
                assert_eq!(availability.is_settled(now), seconds >= 10, "{began} + {seconds}");
                availability.note(now);
            }
        }
    }
}
