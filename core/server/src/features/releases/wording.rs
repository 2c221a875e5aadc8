//! The sentences that the server appends to the judge's reason for the state of a release. Each begins with a space.
//!
//! A gradual release gives new values to a part of the requests, in steps. The *judge* decides whether it may go on.

use cfgstore_common::printable;

use super::fleet::UnexpectedReach;
use super::plan::ReleasePlan;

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
