//! The JSON form of a gradual release, which gives a change set to more readers in each step. The readers with the new
//! values are the canary, and their requests are compared with those of the stable rest.

use cfgstore_client::{ReleasePlan, ReleaseProgress, ReleaseStep, ReleaseVerdict, RequestCounts};
use serde_json::{Value, json};

use crate::time::utc;

pub fn plan_to_json(plan: &ReleasePlan) -> Value {
    json!({
        "steps": plan.steps,
        "every_ms": plan.wait_ms,
        "manual": plan.manual,
        "min_requests": plan.min_requests,
        "slow_ms": plan.slow_ms,
        "max_errors": plan.max_errors,
        "compare_responses": plan.compare_responses,
        "expected_difference": plan.expected_difference,
    })
}

pub fn progress_to_json(release: &ReleaseProgress) -> Value {
    let counts = |counts: Option<RequestCounts>| {
        let RequestCounts {
            requests,
            failed,
            slow,
        } = counts.unwrap_or_default();
        json!({ "requests": requests, "failed": failed, "slow": slow })
    };
    let step = |step: &ReleaseStep| {
        json!({
            "target": step.target,
            "time": utc(step.began_unix_ms),
            "time_unix_ms": step.began_unix_ms,
            "canary": counts(step.canary),
            "stable": counts(step.stable),
        })
    };

    let verdict = Some(release.verdict()).filter(|verdict| *verdict != ReleaseVerdict::None);
    json!({
        "plan": plan_to_json(&release.plan.clone().unwrap_or_default()),
        "step": release.steps.len(),
        "steps": Value::from_iter(release.steps.iter().map(step)),
        "paused": release.paused,
        "verdict": verdict.map(|verdict| verdict.as_str_name().to_lowercase()),
        "reason": release.reason,
        "evidence_of_failures": release.evidence_of_failures,
        "evidence_of_slowness": release.evidence_of_slowness,
        "hosts": release.hosts,
        "response_difference": release.response_difference,
    })
}
