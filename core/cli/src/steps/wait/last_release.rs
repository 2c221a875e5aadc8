//! Gives the status from a member of version 0.6.0 today's meaning, so that a rolling upgrade changes no verdict.
//!
//! Such a member only warns of some outdated things, and does not say which findings end by themselves. Its sentences
//! tell that, and they no longer change.

use cfgstore_join::pb::{EnvironmentOnHost, EnvironmentStatus, UsageFinding};
use cfgstore_link_values::wording::{DISPLACED, OUTDATED};

/// Leaves the status from a later member as it is.
pub fn translate(status: &mut EnvironmentStatus) {
    if status.marks_transient {
        return;
    }

    // A container without a volume returns from a restart with its host name, but as another host.
    let mut ended = std::mem::take(&mut status.ended);
    ended.retain(|gone| status.hosts.iter().all(|host| host.container != gone.container));
    status.hosts.append(&mut ended);
    status.hosts.sort_by(|one, other| one.name.cmp(&other.name));

    for host in &mut status.hosts {
        promote_warnings(host);
        for finding in &mut host.findings {
            finding.is_transient = is_transient(finding);
        }
    }
    for finding in &mut status.warnings {
        finding.state = OUTDATED.into();
    }
}

/// Makes findings of a host's warnings. Only a host that has displaced values on its disk serves the stored ones.
fn promote_warnings(host: &mut EnvironmentOnHost) {
    for mut warning in std::mem::take(&mut host.warnings) {
        if warning.cause == DISPLACED {
            host.warnings.push(warning);
        } else {
            warning.state = OUTDATED.into();
            host.state = OUTDATED.into();
            host.findings.push(warning);
        }
    }
}

fn is_transient(finding: &UsageFinding) -> bool {
    match finding.cause.as_str() {
        "arriving" | "starting" | "unsaved" | "old_host" => true,
        "old_values" => finding.next_step.starts_with("wait"),
        "worker_left" => finding.next_step.starts_with("ask again"),
        "silent" => ["silent for", "since the restore"]
            .iter()
            .any(|words| finding.message.contains(words)),
        _ => false,
    }
}
