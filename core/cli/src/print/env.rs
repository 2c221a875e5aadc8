//! The output of the commands that move, link and explain a site.

pub mod clean;
pub mod explain;
pub mod links;
pub mod setup;

use cfgstore_join::pb::UsageFinding;
use serde_json::json;

/// Returns the JSON of a finding about a host or a process that may have old values.
pub fn usage_finding_json(finding: &UsageFinding) -> serde_json::Value {
    json!({
        "state": finding.state,
        "cause": finding.cause,
        "message": finding.message,
        "next_step": finding.next_step,
        "processes": finding.processes,
    })
}

fn to_strings(findings: &[impl ToString]) -> Vec<String> {
    findings.iter().map(ToString::to_string).collect()
}
