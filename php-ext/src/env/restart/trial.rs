//! Tells whether a successor has failed on its new values. It then stays, and tries again.
//!
//! Without the restart, the worker would have run on with its old values. And if it ended now, nothing might start it
//! when somebody takes a mistyped value back.

use std::ffi::c_int;
use std::time::Duration;

use cfgstore_link_values::notes::EARLY_EXIT_WINDOW;
use serde::{Deserialize, Serialize};

use super::loops::{self, Loop};
use super::origin::StandardStreams;
use super::progress::Progress;
use super::{Handover, schedule, signals};
use crate::env::succession::CLEAN_EXIT_CODES;
use crate::read::now_ms;

/// The length of the trial if the worker never comes up. A connection to a wrong address may take minutes to time out.
const LONGEST_START: Duration = Duration::from_secs(600);
const LONGEST_PAUSE_SECS: u64 = 60;

/// What a worker that has failed tells its next attempt.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Retry {
    /// The id of its slot in the host's status.
    pub seat: u64,
    /// The number of attempts that have failed with the present values.
    pub failures: u32,
}

/// The first minute of a successor.
pub struct Trial {
    process: u32,
    started_ms: u64,
    /// The signals that the application handled before the restart.
    handled_signals: Vec<c_int>,
    /// The progress at the loop's last sign of life. The loop is gone by the time its failure is known.
    progress: Progress,
    /// `None` in the first attempt.
    pub retry: Option<Retry>,
    has_come_up: bool,
    /// Whether Laravel's loop is quitting before any of its limits, as it does with status 0 after a lost connection.
    is_giving_up: bool,
    streams: Option<StandardStreams>,
}

impl Trial {
    pub(super) fn begin(handover: &Handover) -> Trial {
        signals::watch_stops();
        Trial {
            process: handover.process,
            started_ms: now_ms(),
            handled_signals: handover.blocked_signals.clone(),
            progress: handover.progress.clone(),
            retry: handover.retry,
            has_come_up: false,
            is_giving_up: false,
            streams: None,
        }
    }

    /// Runs at each sign of life from the loop. Returns false once the trial is over.
    pub(super) fn on_loop(
        &mut self,
        worker_loop: Loop,
        has_come_up: bool,
        is_quitting: bool,
        progress: &Progress,
    ) -> bool {
        self.has_come_up = has_come_up;
        // The supervisors of Horizon's master would outlive its crash, and the next attempt would double them.
        if worker_loop == Loop::HorizonMaster || self.is_over() {
            return false;
        }
        self.progress = progress.for_successor();
        self.is_giving_up = is_quitting && !loops::has_done_max_jobs() && !self.progress.is_told_to_end();
        true
    }

    fn is_over(&self) -> bool {
        let length = if self.has_come_up {
            EARLY_EXIT_WINDOW
        } else {
            LONGEST_START
        };
        Duration::from_millis(now_ms() - self.started_ms) >= length
    }

    pub(super) fn save_streams(&mut self) {
        self.streams = Some(StandardStreams::save());
    }

    /// Returns whether a command that ends with this `status` has failed, and has no other reason to end.
    pub(super) fn has_failed(&self, status: c_int) -> bool {
        let is_failure = !CLEAN_EXIT_CODES.contains(&status) || (status == 0 && self.is_giving_up);
        // A job may have forked.
        is_failure
            && self.process == std::process::id()
            && !self.is_over()
            && !signals::has_seen_stop()
            && !self.progress.is_past_time_limit()
    }

    /// Prepares the pause after a failure, and returns its length. From now on, a stop ends the process at once.
    pub fn begin_pause(&self) -> Duration {
        if let Some(streams) = &self.streams {
            streams.restore();
        }
        signals::begin_pause(&self.kept_signals());
        Duration::from_secs(2_u64.saturating_pow(self.failures()).min(LONGEST_PAUSE_SECS))
    }

    /// Waits until the `pause` is over or the variables have changed, and schedules the next attempt. It schedules none
    /// if the worker reaches its time limit first.
    pub fn try_again(self, pause: Duration, seat: u64, mut has_changed: impl FnMut() -> bool) {
        let end_ms = now_ms() + pause.as_millis() as u64;
        let mut failures = self.failures();
        while now_ms() < end_ms {
            std::thread::sleep(Duration::from_millis(200));
            if self.progress.is_past_time_limit() {
                return;
            }
            if has_changed() {
                failures = 0;
                break;
            }
        }

        let blocked_signals = self.kept_signals();
        signals::block(&blocked_signals);
        let handover = Handover {
            process: self.process,
            blocked_signals,
            progress: self.progress,
            retry: Some(Retry { seat, failures }),
        };
        schedule(&handover, self.streams.unwrap_or_else(StandardStreams::save));
    }

    /// Counts this attempt too.
    fn failures(&self) -> u32 {
        self.retry.map_or(0, |retry| retry.failures).saturating_add(1)
    }

    fn kept_signals(&self) -> Vec<c_int> {
        signals::with_stops(&self.handled_signals)
    }
}
