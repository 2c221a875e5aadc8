//! The PHP side of a gradual release, which gives a change set to a growing share of requests: the arguments of
//! `ChangeSet::release()`, and the data classes that describe its progress.
//!
//! Each *step* of a release compares two groups of requests: the *canary* group reads the new values, and the *stable*
//! group the old ones. The *verdict* says whether the step has passed, has failed, or is still waiting.

use std::time::Duration;

use cfgstore_client::{self as client, ReleasePlan, ReleaseProgress};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::php_enum;
use ext_php_rs::types::Zval;

use crate::api::lock::duration;
use crate::engine::arguments::List;
use crate::engine::class::{data_class, register_enum};
use crate::engine::convert::{ToPhp, Type, plain};
use crate::engine::zval;
use crate::failure::{Result, invalid};

#[php_enum]
#[php(name = "Cfgstore\\ReleaseVerdict")]
#[derive(Clone, Copy)]
pub enum ReleaseVerdict {
    #[php(value = "ended")]
    Ended,
    #[php(value = "waiting for traffic")]
    WaitingForTraffic,
    #[php(value = "waiting for time")]
    WaitingForTime,
    #[php(value = "waiting for hosts")]
    WaitingForHosts,
    #[php(value = "passed")]
    Passed,
    #[php(value = "failed")]
    Failed,
}

impl ToPhp for client::ReleaseVerdict {
    const TYPE: Type = Type::class(ReleaseVerdict::CLASS_NAME);

    fn to_php(&self) -> Zval {
        plain(match self {
            Self::None => ReleaseVerdict::Ended,
            Self::WaitingForTraffic => ReleaseVerdict::WaitingForTraffic,
            Self::WaitingForTime => ReleaseVerdict::WaitingForTime,
            Self::WaitingForHosts => ReleaseVerdict::WaitingForHosts,
            Self::Passed => ReleaseVerdict::Passed,
            Self::Failed => ReleaseVerdict::Failed,
        })
    }
}

data_class! {
    /// The progress of a release.
    pub struct Release {
        plan: Vec<String>,
        step: u64,
        steps: Vec<ReleaseStep>,
        paused: bool,
        verdict: client::ReleaseVerdict,
        reason: String,
        hosts: u64,
    }
}

data_class! {
    /// A step that has begun.
    pub struct ReleaseStep {
        target: String,
        time: f64,
        stable: RequestCounts,
        canary: RequestCounts,
    }
}

data_class! {
    /// The requests of one group in one step.
    pub struct RequestCounts {
        requests: u64,
        failed: u64,
        slow: u64,
    }
}

pub fn register() -> ext_php_rs::error::Result<()> {
    register_enum::<ReleaseVerdict>()?;
    RequestCounts::register()?;
    ReleaseStep::register()?;
    Release::register()
}

/// The arguments of `ChangeSet::release()`. The server checks their limits, and uses its default for each that is
/// `None`.
pub struct ReleaseArguments<'a> {
    pub steps: List<'a>,
    pub wait_secs: Option<f64>,
    pub is_manual: bool,
    pub min_requests: Option<i64>,
    pub slow_secs: Option<f64>,
    pub max_errors: Option<f64>,
    pub compares_responses: bool,
    pub expected_difference: &'a str,
}

impl ReleaseArguments<'_> {
    pub fn into_plan(self) -> Result<ReleasePlan> {
        let step = |value: &Zval| match zval::as_string(value.dereference()) {
            Some(text) => Ok(String::from_utf8_lossy(zval::bytes(text)).into_owned()),
            None => Err(invalid(format!(
                "steps has a value of type {}; expected strings such as \"10%\"",
                zval::type_name(value)
            ))),
        };
        let millis = |name, seconds: Option<f64>| {
            let duration = seconds.map(|seconds| duration(name, seconds)).transpose()?;
            let rounded_ms = |duration: Duration| (duration + Duration::from_micros(500)).as_millis() as u64;
            Result::Ok(duration.map(rounded_ms))
        };
        let count = |count: i64| {
            u64::try_from(count).map_err(|_| invalid(format!("minRequests is {count}; expected at least 1")))
        };

        Ok(ReleasePlan {
            steps: self.steps.values().map(step).collect::<Result<_>>()?,
            wait_ms: millis("wait", self.wait_secs)?,
            manual: self.is_manual,
            min_requests: self.min_requests.map(count).transpose()?,
            slow_ms: millis("slow", self.slow_secs)?,
            max_errors: self.max_errors,
            compare_responses: self.compares_responses,
            expected_difference: self.expected_difference.to_owned(),
        })
    }
}

impl From<ReleaseProgress> for Release {
    fn from(progress: ReleaseProgress) -> Release {
        Release {
            verdict: progress.verdict(),
            plan: progress.plan.unwrap_or_default().steps,
            step: progress.steps.len() as u64,
            steps: Vec::from_iter(progress.steps.into_iter().map(ReleaseStep::from)),
            paused: progress.paused,
            reason: progress.reason,
            hosts: progress.hosts.into(),
        }
    }
}

impl From<client::ReleaseStep> for ReleaseStep {
    fn from(step: client::ReleaseStep) -> ReleaseStep {
        let [stable, canary] = [step.stable, step.canary].map(|counts| {
            let client::RequestCounts {
                requests,
                failed,
                slow,
            } = counts.unwrap_or_default();
            RequestCounts {
                requests,
                failed,
                slow,
            }
        });
        ReleaseStep {
            target: step.target,
            time: step.began_unix_ms as f64 / 1000.0,
            stable,
            canary,
        }
    }
}
