//! The delivery state machine of one rule, which decides when to send, retry or abandon a message.
//!
//! It does no I/O. The caller supplies the time and performs the action that [`Schedule::step`] returns, one at
//! a time: scanning the change log, sending a message, or recording progress in the cluster.

use std::time::Duration;

use cfgstore_vocabulary::release_0_6::HISTORY_LOST;

use crate::failure::Failure;

/// Settings for retries and for recording progress.
#[derive(Clone, Debug)]
pub struct Policy {
    /// The delay after the first failure. It doubles with each further failure.
    pub first_delay: Duration,
    /// The maximum delay.
    pub max_delay: Duration,
    /// The longest `Retry-After` that is honoured.
    pub max_retry_after: Duration,
    /// A message that has been failing for this long is abandoned at its next failure.
    pub give_up_after: Duration,
    /// A message is abandoned after this many permanent failures.
    pub max_refusals: u32,
    /// Interval for recording progress while messages are delivered continuously.
    pub record_every: Duration,
    /// Interval for recording progress while no change matches the rule.
    pub record_skipped_every: Duration,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            first_delay: Duration::from_secs(1),
            max_delay: Duration::from_secs(300),
            max_retry_after: Duration::from_secs(3600),
            give_up_after: Duration::from_secs(24 * 3600),
            max_refusals: 5,
            record_every: Duration::from_millis(100),
            record_skipped_every: Duration::from_secs(10),
        }
    }
}

/// The caller's next action. Times refer to the caller's monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Scan the change log after this revision for matching changes, then call [`Schedule::found`].
    Scan {
        /// The revision.
        after: i64,
    },
    /// Send the message of this revision, which was found last, and call [`Schedule::sent`].
    Send {
        /// The revision.
        revision: i64,
    },
    /// Record the progress in the cluster, then call [`Schedule::recorded`] or [`Schedule::not_recorded`].
    Record(Progress),
    /// Wait before calling [`Schedule::step`] again.
    Wait {
        /// The end of the wait. If `None`, only new changes end it.
        until: Option<Duration>,
        /// Whether new changes also end the wait. Call [`Schedule::changed`] when they do.
        or_changes: bool,
    },
}

/// The result of scanning the change log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// This is the first revision with matching changes.
    Message {
        /// The revision.
        revision: i64,
    },
    /// No change matches, up to and including this revision.
    Nothing {
        /// The revision.
        through: i64,
        /// Whether the scan reached the current revision.
        is_newest: bool,
    },
    /// Some changes were pruned before delivery. The scan is repeated for the remaining ones.
    Lost {
        /// The first affected revision.
        from: i64,
        /// The last affected revision.
        to: i64,
    },
}

/// The delivery progress of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// All matching changes up to this revision are delivered or have become dead letters.
    pub done_through: i64,
    /// New dead letters since progress was last recorded.
    pub dead_letters: Vec<DeadLetter>,
}

/// An abandoned delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// The first undelivered revision.
    pub from_revision: i64,
    /// The last undelivered revision.
    pub to_revision: i64,
    /// The reason for abandoning the delivery.
    pub reason: String,
}

/// The delivery state of one rule. Messages are sent in order, one at a time.
#[derive(Clone, Debug)]
pub struct Schedule {
    policy: Policy,
    /// See [`Progress::done_through`].
    done_through: i64,
    /// The value of `done_through` that is recorded in the cluster.
    recorded_through: i64,
    dead_letters: Vec<DeadLetter>,
    /// Whether a message was delivered since progress was last recorded.
    is_unrecorded: bool,
    /// The time at which progress was last recorded.
    recorded_at: Duration,
    /// The earliest time to retry after recording failed.
    record_not_before: Duration,
    /// Whether the scan has reached the current revision.
    is_at_newest: bool,
    pending: Option<Pending>,
    last_error: Option<String>,
}

/// A message that awaits delivery.
#[derive(Clone, Debug)]
struct Pending {
    revision: i64,
    attempts: u32,
    refusals: u32,
    first_failed_at: Option<Duration>,
    not_before: Duration,
}

/// The delay after a failure to record progress.
const RECORD_RETRY: Duration = Duration::from_secs(1);

impl Schedule {
    /// Resumes from the progress that is recorded in the cluster.
    pub fn new(policy: Policy, done_through: i64, now: Duration) -> Schedule {
        Schedule {
            policy,
            done_through,
            recorded_through: done_through,
            dead_letters: Vec::new(),
            is_unrecorded: false,
            recorded_at: now,
            record_not_before: now,
            is_at_newest: false,
            pending: None,
            last_error: None,
        }
    }

    /// Returns the error of the last attempt, if it failed.
    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref()
    }

    /// Returns the next action.
    pub fn step(&self, now: Duration) -> Step {
        if self.must_record(now) {
            if now < self.record_not_before {
                return Step::Wait {
                    until: Some(self.record_not_before),
                    or_changes: false,
                };
            }
            return Step::Record(Progress {
                done_through: self.done_through,
                dead_letters: self.dead_letters.clone(),
            });
        }
        match &self.pending {
            Some(pending) if now < pending.not_before => Step::Wait {
                until: Some(pending.not_before),
                or_changes: false,
            },
            Some(pending) => Step::Send {
                revision: pending.revision,
            },
            None if self.is_at_newest => {
                let skipped = self.done_through > self.recorded_through;
                Step::Wait {
                    until: skipped.then(|| self.recorded_at + self.policy.record_skipped_every),
                    or_changes: true,
                }
            }
            None => Step::Scan {
                after: self.done_through,
            },
        }
    }

    fn must_record(&self, now: Duration) -> bool {
        let since = now.saturating_sub(self.recorded_at);
        let pauses = match &self.pending {
            Some(pending) => now < pending.not_before,
            None => self.is_at_newest,
        };
        !self.dead_letters.is_empty()
            || self.is_unrecorded && (pauses || since >= self.policy.record_every)
            || self.done_through > self.recorded_through && since >= self.policy.record_skipped_every
    }

    /// Reports that there may be new changes.
    pub fn changed(&mut self) {
        self.is_at_newest = false;
    }

    /// Reports the result of [`Step::Scan`].
    pub fn found(&mut self, found: Found, now: Duration) {
        match found {
            Found::Message { revision } => {
                assert!(revision > self.done_through, "changes are delivered in order");
                self.pending = Some(Pending {
                    revision,
                    attempts: 0,
                    refusals: 0,
                    first_failed_at: None,
                    not_before: now,
                });
            }
            Found::Nothing { through, is_newest } => {
                self.done_through = self.done_through.max(through);
                self.is_at_newest = is_newest;
            }
            Found::Lost { from, to } => self.add_dead_letter(from, to, HISTORY_LOST.to_owned()),
        }
    }

    /// Reports the result of [`Step::Send`]. `random` is in [0, 1) and adds jitter to the retry delay.
    pub fn sent(&mut self, outcome: Result<(), Failure>, now: Duration, random: f64) {
        let pending = self.pending.as_mut().expect("a message is pending");
        let failure = match outcome {
            Ok(()) => {
                self.done_through = pending.revision;
                self.is_unrecorded = true;
                self.pending = None;
                self.last_error = None;
                return;
            }
            Err(failure) => failure,
        };
        pending.attempts += 1;
        pending.refusals += u32::from(failure.permanent);
        let failing_for = now.saturating_sub(*pending.first_failed_at.get_or_insert(now));
        self.last_error = Some(failure.reason.clone());
        if pending.refusals >= self.policy.max_refusals || failing_for >= self.policy.give_up_after {
            let (revision, attempts) = (pending.revision, pending.attempts);
            let reason = format!("abandoned after {attempts} attempts: {}", failure.reason);
            self.add_dead_letter(revision, revision, reason);
            self.done_through = revision;
            self.pending = None;
            return;
        }
        let doublings = (pending.attempts - 1).min(20);
        let delay = (self.policy.first_delay * (1 << doublings)).min(self.policy.max_delay);
        let asked_for = failure
            .retry_after
            .unwrap_or_default()
            .min(self.policy.max_retry_after);
        pending.not_before = now + delay.mul_f64(0.5 + 0.5 * random.clamp(0.0, 1.0)).max(asked_for);
    }

    /// Reports that `progress` was recorded in the cluster.
    pub fn recorded(&mut self, progress: &Progress, now: Duration) {
        self.recorded_through = progress.done_through;
        self.recorded_at = now;
        self.dead_letters.drain(..progress.dead_letters.len());
        self.is_unrecorded = false;
    }

    /// Reports that recording the progress failed.
    pub fn not_recorded(&mut self, now: Duration) {
        self.record_not_before = now + RECORD_RETRY;
    }

    fn add_dead_letter(&mut self, from_revision: i64, to_revision: i64, reason: String) {
        self.dead_letters.push(DeadLetter {
            from_revision,
            to_revision,
            reason,
        });
    }
}
