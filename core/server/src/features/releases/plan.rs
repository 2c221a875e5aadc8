//! The plan of a gradual release: which requests get the new values in each step, and what a step needs in order to
//! pass.
//!
//! This checks the plan of a request, and fills in its defaults.

use std::time::Duration;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::judge::Limits;
use cfgstore_releases::{DEFAULT_STEPS, Share, Target, parse_steps};
use tonic::Status;

use super::wording::PlanError;
use crate::features::change_sets::steps::check_comment;

const MAX_WAIT_MS: u64 = 30 * 24 * 3_600_000;
const MAX_SLOW_MS: u64 = 3_600_000;

const DEFAULT_WAIT_MS: u64 = 300_000;
const DEFAULT_SLOW_MS: u64 = 1_000;
const DEFAULT_MIN_REQUESTS: u64 = 100;
const DEFAULT_MAX_ERRORS: f64 = 0.05;

/// A valid plan in which every setting has a value.
pub struct ReleasePlan {
    /// Who gets the new values in each step, such as 1%, 10%, 50% and 100% of the requests.
    pub steps: Vec<Target>,
    /// The conditions under which a step passes, or the release is withdrawn.
    pub limits: Limits,
    /// Whether a step that has passed waits for a person to advance the release.
    pub is_manual: bool,
    /// The author's reason why the HTTP responses are meant to differ with the new values, or empty if they are not.
    pub expected_difference: String,
}

impl ReleasePlan {
    /// Checks a requested or stored plan. Without one, everything has its default.
    pub fn from_wire(plan: &Option<pb::ReleasePlan>) -> Result<ReleasePlan, Status> {
        let empty = pb::ReleasePlan::default();
        let plan = plan.as_ref().unwrap_or(&empty);
        let steps = if plan.steps.is_empty() {
            parse_steps(&DEFAULT_STEPS)
        } else {
            parse_steps(&plan.steps)
        };
        let steps = steps.map_err(|error| PlanError::Steps { error })?;
        check_comment(&plan.expected_difference)?;

        let expected_difference = plan.expected_difference.trim().to_owned();
        // If a difference is expected, it must not withdraw the release.
        let compares_responses = plan.compare_responses && expected_difference.is_empty();
        let wait_ms = plan.wait_ms.unwrap_or(DEFAULT_WAIT_MS);
        let slow_ms = plan.slow_ms.unwrap_or(DEFAULT_SLOW_MS);
        let min_requests = plan.min_requests.unwrap_or(DEFAULT_MIN_REQUESTS);
        let max_errors = plan.max_errors.unwrap_or(DEFAULT_MAX_ERRORS);

        if wait_ms > MAX_WAIT_MS {
            return Err(PlanError::WaitTooLong.into());
        }
        if min_requests == 0 {
            return Err(PlanError::ZeroMinRequests.into());
        }
        if !(1..=MAX_SLOW_MS).contains(&slow_ms) {
            return Err(PlanError::SlowLimitOutOfRange.into());
        }
        if !(1e-6..=1.0).contains(&max_errors) {
            return Err(PlanError::MaxErrorsOutOfRange.into());
        }
        // Responses can only be compared in a step that leaves a random part of the requests without the new values.
        let has_baseline = steps.iter().any(|step| step.random_share().is_some());
        if compares_responses && !has_baseline {
            return Err(PlanError::NoBaseline.into());
        }

        Ok(ReleasePlan {
            steps,
            limits: Limits {
                wait: Duration::from_millis(wait_ms),
                min_requests,
                // A `Share` is in millionths.
                max_errors: Share((max_errors * f64::from(Share::ALL.0)).round() as u32),
                slow: Duration::from_millis(slow_ms),
                compares_responses,
            },
            is_manual: plan.manual,
            expected_difference,
        })
    }

    /// Returns the plan as it is stored. Every field is set, so that a stored plan keeps its meaning if a default
    /// changes.
    pub fn to_wire(&self) -> pb::ReleasePlan {
        pb::ReleasePlan {
            steps: self.steps.iter().map(Target::to_string).collect(),
            wait_ms: Some(self.limits.wait.as_millis() as u64),
            manual: self.is_manual,
            min_requests: Some(self.limits.min_requests),
            slow_ms: Some(self.limits.slow.as_millis() as u64),
            max_errors: Some(self.limits.max_errors.fraction()),
            compare_responses: self.limits.compares_responses,
            expected_difference: self.expected_difference.clone(),
        }
    }
}
