//! Shows the two things that can refuse a write: a rule that protects a prefix, and the violation of a schema.
//!
//! A rule demands a change set (a stored proposal), and perhaps approvals and a gradual release of it.

use cfgstore_client::{ProtectionRule, Violation};
use cfgstore_common::printable;
use serde_json::{Value, json};

use crate::prefixes::prefix_of_rule;

/// Says in one line what a write below the rule's prefix needs.
pub fn rule_line(rule: &ProtectionRule) -> String {
    let prefix = prefix_of_rule(&rule.prefix, rule.is_subtree);
    let role = &rule.role;
    // The first phrase completes "/shop/ needs …, but no approval". The second follows the number of approvals.
    let (without_approvals, after_approvals) = if !rule.require_release {
        ("a change set", "")
    } else if rule.compare_responses {
        (
            "a release that compares responses",
            ", and a release that compares responses",
        )
    } else {
        ("a release", ", and a release")
    };

    let demand = match rule.approvals {
        0 => format!("{prefix} needs {without_approvals}, but no approval"),
        1 => format!("{prefix} needs 1 approval by the role {role:?}{after_approvals}"),
        count => format!("{prefix} needs {count} approvals by the role {role:?}{after_approvals}"),
    };
    match &rule.kill_switch_role {
        Some(role) => format!("{demand}; the role {role:?} may turn flags off at once"),
        None => demand,
    }
}

pub fn rule_json(rule: &ProtectionRule) -> Value {
    let mut json = json!({
        "prefix": String::from_utf8_lossy(&rule.prefix),
        "approvals": rule.approvals,
        "role": rule.role,
        "require_release": rule.require_release,
        "compare_responses": rule.compare_responses,
    });
    if let Some(role) = &rule.kill_switch_role {
        json["kill_switch_role"] = role.as_str().into();
    }
    json
}

pub fn violation_line(violation: &Violation) -> String {
    let subject = match violation.path.as_str() {
        "" => "the value",
        path => path,
    };
    let line = format!(
        "{subject} {} (schema of {} at {:?})",
        violation.message, violation.pattern, violation.schema_path
    );
    printable(&line).into_owned()
}
