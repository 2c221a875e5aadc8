//! The time that a wait has left.

use std::time::{Duration, Instant};

/// Bounds of the pause between two questions to the members.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Paces the questions of one command until its timeout.
pub struct Deadline {
    began: Instant,
    timeout: Duration,
    pause: Duration,
}

impl Deadline {
    pub fn after(timeout: Duration) -> Deadline {
        Deadline {
            began: Instant::now(),
            timeout,
            pause: MIN_PAUSE,
        }
    }

    /// Pauses before the next question, or returns `false` if no time is left for one.
    pub async fn pause(&mut self) -> bool {
        let left = self.timeout.saturating_sub(self.began.elapsed());
        if left.is_zero() {
            return false;
        }
        tokio::time::sleep(self.pause.min(left)).await;
        self.pause = (self.pause * 2).min(MAX_PAUSE);
        true
    }
}
