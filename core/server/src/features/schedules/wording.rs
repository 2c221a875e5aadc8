//! The errors of scheduling, and the comments in which the leader records why a start or an end has not taken place.
//!
//! A change set, a proposal to change several keys, is published at its *start*. Its *end* restores the earlier values.
//! In the sentences, "it" is the change set.

use std::fmt;

use tonic::Status;

use super::task::BlockedReason;
use crate::features::change_sets::steps::comment_with_cause;

/// Why a schedule or a period cannot be set, or an end cannot be cancelled.
pub enum ScheduleError {
    CallerUnderAccessRule,
    TooLargeToPublish,
    ScheduledTooOften { max: usize },
    TimeInPast { now_unix_ms: i64 },
    TimeTooFarAhead { max_days: u64 },
    GraceOutOfRange,
    RuleRequiresRelease,
    TooLargeForPeriod { max_bytes: usize },
    PeriodNeedsAuthorOrRoot,
    PeriodOfAmendment,
    EndOutOfRange { max_days: u64 },
    CancelEndNeedsRoot { id: i64 },
    NoEndToCancel { id: i64 },
}

impl From<ScheduleError> for Status {
    fn from(error: ScheduleError) -> Status {
        match error {
            ScheduleError::CallerUnderAccessRule => Status::permission_denied(
                "cfgstore: scheduling needs a user with all its roles, not a local access rule; log in as a user",
            ),
            ScheduleError::TooLargeToPublish => Status::resource_exhausted(
                "cfgstore: this change set is too large to be published; propose it in parts",
            ),
            ScheduleError::ScheduledTooOften { max } => Status::resource_exhausted(format!(
                "cfgstore: a change set can be scheduled at most {max} times; publish it, or propose a new one"
            )),
            ScheduleError::TimeInPast { now_unix_ms } => invalid(&format!(
                "that time has passed, because it is now {}; check its date and its time zone",
                cfgstore_notify::rfc3339(now_unix_ms)
            )),
            ScheduleError::TimeTooFarAhead { max_days } => invalid(&format!(
                "the time is at most {max_days} days away; check its year"
            )),
            ScheduleError::GraceOutOfRange => invalid("the grace must be between 1 s and 24 h"),
            ScheduleError::RuleRequiresRelease => Status::failed_precondition(
                "cfgstore: a rule requires a release of these keys, and a release can neither end nor merge; schedule a release instead",
            ),
            ScheduleError::TooLargeForPeriod { max_bytes } => Status::resource_exhausted(format!(
                "cfgstore: a change set that ends or merges has at most {max_bytes} bytes of old and new values; propose it in parts"
            )),
            ScheduleError::PeriodNeedsAuthorOrRoot => Status::permission_denied(
                "cfgstore: only its author and root can give a change set an end, or let it merge; ask the author",
            ),
            ScheduleError::PeriodOfAmendment => Status::failed_precondition(
                "cfgstore: an amendment starts when it is published; to change its end, discard it and amend again",
            ),
            ScheduleError::EndOutOfRange { max_days } => Status::invalid_argument(format!(
                "cfgstore: the end must come after the start, and at most {max_days} days later"
            )),
            ScheduleError::CancelEndNeedsRoot { id } => Status::permission_denied(format!(
                "cfgstore: the keys of change set {id} need approval, so only root can cancel its end; propose the values again once it has ended"
            )),
            ScheduleError::NoEndToCancel { id } => Status::failed_precondition(format!(
                "cfgstore: change set {id} is not waiting for its end, so there is none to cancel"
            )),
        }
    }
}

fn invalid(problem: &str) -> Status {
    Status::invalid_argument(format!("cfgstore: {problem}"))
}

pub fn start_delayed(reason: &str) -> String {
    format!("The start is held back, and follows as soon as possible. {reason}")
}

pub fn end_delayed(reason: &str) -> String {
    format!("The end is delayed, and follows as soon as possible. {reason}")
}

impl fmt::Display for BlockedReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sentences = match self {
            BlockedReason::GraceExpired => {
                "The cluster could not publish it within the grace period, for example during an outage. Schedule it again."
            }
            BlockedReason::EndPassed => {
                "The cluster was unavailable from its start to its end, so it never started."
            }
            BlockedReason::DelayedTooLong => {
                "It was held back until its time ran out, so it never started. Schedule it again."
            }
            BlockedReason::Restored => {
                "The store was restored from a backup. Check that the change is still wanted, and schedule it again."
            }
            BlockedReason::ScheduledWithoutUser => {
                "It was scheduled without a user, and authentication is enabled now. Schedule it again."
            }
            BlockedReason::UserLostAccess => {
                "Whoever scheduled it has lost the user, the password or the permission to read the keys."
            }
            // The details of a violation would take parts of the values to every notification rule.
            BlockedReason::StartViolatesSchema => "A schema refuses a value. The change set shows which one.",
            BlockedReason::EndViolatesSchema => {
                "A schema refuses a value. An attempt to revert the change set shows which one."
            }
            BlockedReason::StoreFull => "The store is full.",
            BlockedReason::Refused(status) => &comment_with_cause("It cannot go ahead", status),
        };
        formatter.write_str(sentences)
    }
}
