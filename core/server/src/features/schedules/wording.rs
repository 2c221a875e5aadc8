//! The errors of scheduling, and the comments in which the leader records why a start or an end has not taken place.
//!
//! A change set, a proposal to change several keys, is published at its *start*. Its *end* restores the earlier values.
//! In the sentences, "it" is the change set.

use std::fmt;

use cfgstore_client::cause;
use cfgstore_server_base::errors::invalid;
use tonic::{Code, Status};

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
            ScheduleError::CallerUnderAccessRule => {
                cause!("cfgstore: scheduling needs a user with all its roles, not a local access rule")
                    .hint("log in as a user")
                    .into_status(Code::PermissionDenied)
            }
            ScheduleError::TooLargeToPublish => {
                cause!("cfgstore: this change set is too large to be published")
                    .hint("propose it in parts")
                    .into_status(Code::ResourceExhausted)
            }
            ScheduleError::ScheduledTooOften { max } => {
                cause!("cfgstore: a change set can be scheduled at most {max} times")
                    .hint("publish it, or propose a new one")
                    .into_status(Code::ResourceExhausted)
            }
            ScheduleError::TimeInPast { now_unix_ms } => invalid(
                cause!(
                    "that time has passed, because it is now {}",
                    cfgstore_notify::rfc3339(now_unix_ms)
                )
                .hint("check its date and its time zone"),
            ),
            ScheduleError::TimeTooFarAhead { max_days } => {
                invalid(cause!("the time is at most {max_days} days away").hint("check its year"))
            }
            ScheduleError::GraceOutOfRange => invalid("the grace must be between 1 s and 24 h"),
            ScheduleError::RuleRequiresRelease => cause!(
                "cfgstore: a rule requires a release of these keys, and a release can neither end nor merge"
            )
            .hint("schedule a release instead")
            .into_status(Code::FailedPrecondition),
            ScheduleError::TooLargeForPeriod { max_bytes } => cause!(
                "cfgstore: a change set that ends or merges has at most {max_bytes} bytes of old and new \
                 values"
            )
            .hint("propose it in parts")
            .into_status(Code::ResourceExhausted),
            ScheduleError::PeriodNeedsAuthorOrRoot => {
                cause!("cfgstore: only its author and root can give a change set an end, or let it merge")
                    .hint("ask the author")
                    .into_status(Code::PermissionDenied)
            }
            ScheduleError::PeriodOfAmendment => cause!("cfgstore: an amendment starts when it is published")
                .hint("to change its end, discard it and amend again")
                .into_status(Code::FailedPrecondition),
            ScheduleError::EndOutOfRange { max_days } => Status::invalid_argument(format!(
                "cfgstore: the end must come after the start, and at most {max_days} days later"
            )),
            ScheduleError::CancelEndNeedsRoot { id } => {
                cause!("cfgstore: the keys of change set {id} need approval, so only root can cancel its end")
                    .hint("propose the values again once it has ended")
                    .into_status(Code::PermissionDenied)
            }
            ScheduleError::NoEndToCancel { id } => Status::failed_precondition(format!(
                "cfgstore: change set {id} is not waiting for its end, so there is none to cancel"
            )),
        }
    }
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
