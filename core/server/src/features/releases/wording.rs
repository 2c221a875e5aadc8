//! The errors of releases, and the sentences that the server appends to the judge's reason for the state of a release.
//! Each such sentence begins with a space.
//!
//! A gradual release gives new values to a part of the requests, in steps. The *judge* decides whether it may go on.

use cfgstore_client::{Message, cause};
use cfgstore_common::printable;
use cfgstore_releases::StepError;
use cfgstore_server_base::errors::invalid;
use tonic::{Code, Status};

use super::fleet::UnexpectedReach;
use super::plan::ReleasePlan;

/// Why the plan of a release is invalid.
pub enum PlanError {
    WaitTooLong,
    ZeroMinRequests,
    SlowLimitOutOfRange,
    MaxErrorsOutOfRange,
    NoBaseline,
    Steps { error: StepError },
}

impl From<PlanError> for Status {
    fn from(error: PlanError) -> Status {
        match error {
            PlanError::WaitTooLong => invalid("a step lasts at most 30 days"),
            PlanError::ZeroMinRequests => invalid(
                cause!("a step needs at least 1 request")
                    .hint("to continue without traffic, advance the release manually"),
            ),
            PlanError::SlowLimitOutOfRange => {
                invalid("the limit for slow requests must be between 1 ms and 1 h")
            }
            PlanError::MaxErrorsOutOfRange => {
                invalid("the maximum error rate must be from 0.0001% to 100%; as a number, 5% is 0.05")
            }
            PlanError::NoBaseline => invalid(
                cause!("comparing responses needs a baseline").hint("add a step such as 10% or users:10%"),
            ),
            PlanError::Steps { error } => invalid(Message::ending_in(&error, &error.hint())),
        }
    }
}

/// Why a release cannot start, advance or pause.
pub enum ReleaseError {
    TooManyRunning { max: usize },
    RuleRequiresComparison,
    RuleRequiresPartialFirstStep,
    StepNotReached { id: i64, current_step: usize, step: u32 },
    RestoredFromBackup,
    PausedTooOften,
    NotStarted { id: i64 },
    TooLarge,
}

impl From<ReleaseError> for Status {
    fn from(error: ReleaseError) -> Status {
        match error {
            ReleaseError::TooManyRunning { max } => cause!("cfgstore: at most {max} releases run at once")
                .hint("wait for one to end, or withdraw one")
                .into_status(Code::ResourceExhausted),
            ReleaseError::RuleRequiresComparison => cause!(
                "cfgstore: a rule requires a release of these keys to compare responses"
            )
            .hint(
                "start it with --compare-responses, or with --expect-difference REASON if they are meant to \
                 differ",
            )
            .into_status(Code::InvalidArgument),
            ReleaseError::RuleRequiresPartialFirstStep => Status::invalid_argument(
                "cfgstore: a rule requires a release of these keys, so its first step must be less than 100%",
            ),
            ReleaseError::StepNotReached {
                id,
                current_step,
                step,
            } => Status::failed_precondition(format!(
                "cfgstore: release {id} is at step {current_step}, and has not reached step {step}"
            )),
            ReleaseError::RestoredFromBackup => {
                cause!("cfgstore: the store was restored from a backup, so this release is being withdrawn")
                    .hint("propose it again")
                    .into_status(Code::FailedPrecondition)
            }
            ReleaseError::PausedTooOften => cause!("cfgstore: this release was paused too often")
                .hint("advance it, or withdraw it")
                .into_status(Code::ResourceExhausted),
            ReleaseError::NotStarted { id } => cause!("cfgstore: change set {id} has no release")
                .hint("start one first")
                .into_status(Code::FailedPrecondition),
            ReleaseError::TooLarge => cause!("cfgstore: this change set is too large for a release")
                .hint("publish it, or propose it in parts")
                .into_status(Code::ResourceExhausted),
        }
    }
}

/// Warns that a step reaches no host, or more hosts than its author expects.
pub fn unexpected_reach(reach: UnexpectedReach<'_>) -> String {
    match reach {
        UnexpectedReach::NoHostWithLabel(label) => format!(" No host has the label {label}."),
        UnexpectedReach::NoHostInShare => {
            " No live host is in this step's percentage of hosts; advance the release, or withdraw it."
                .to_owned()
        }
        UnexpectedReach::HostsShareName(name) => {
            let name = printable(name);
            format!(
                " Several hosts have the name {name}, so all of them get the change; give each its own name."
            )
        }
    }
}

/// Introduces the description of a difference between the responses of the two groups.
pub fn responses_differ(plan: &ReleasePlan) -> &'static str {
    if plan.expected_difference.is_empty() {
        " Warning: the responses differ, so check that the pages work. "
    } else {
        " The responses differ, as expected. "
    }
}
