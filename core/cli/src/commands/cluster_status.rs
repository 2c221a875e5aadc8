//! `cfgctl cluster status` prints the verdict on a cluster's health, with its members and application hosts.
//!
//! A caller who may not see the details, as on an application host, gets a status with an empty list of members.

use std::process::ExitCode;

use cfgstore_client::Client;
use cfgstore_join::pb::{ClusterStatus, NodeStatus};
use cfgstore_vocabulary::{Finding, Level, NodeState, Topic};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Output;
use crate::steps::health;
use crate::time::utc;

const MAX_HOST_ROWS: usize = 8;

pub async fn run(client: &Client, output: &mut Output) -> Result<ExitCode, Failure> {
    let mut status = health::best_available_status(client).await?;

    // A deployment runs this on an application host, to learn whether that host can work. So a status without details
    // counts as healthy if its only problems concern backups and certificates.
    let is_backup_or_certificate =
        |finding: &Finding| matches!(finding.topic, Topic::Backup | Topic::Certificate);
    let findings = Finding::all_in(&status);
    let mut problems = findings.iter().filter(|finding| finding.level == Level::Problem);
    let lacks_details = status.members.is_empty();
    if lacks_details && problems.all(is_backup_or_certificate) {
        status.healthy = true;
    }

    let printed = if output.is_json() {
        output.json(&to_json(&status))
    } else {
        print_status(&status, output)
    };
    // An unhealthy cluster must fail the command even if printing has failed, because a closed standard output would
    // otherwise end it with success.
    if !status.healthy {
        return Ok(ExitCode::FAILURE);
    }
    Ok(printed.map(|()| ExitCode::SUCCESS)?)
}

/// Formats a Unix time. The time 0 stands for a missing one.
fn format_time(secs: u64) -> Option<String> {
    (secs > 0).then(|| utc((secs as i64).saturating_mul(1_000)))
}

/// Returns the hosts that are gone without signing off ("silent"), and that nobody expects back ("retired"). No finding
/// names them, because containers may come and go.
fn silent_host_names(status: &ClusterStatus) -> Vec<String> {
    status
        .hosts
        .iter()
        .filter(|host| host.silent && host.retired)
        .map(|host| host.name.clone())
        .collect()
}

fn to_json(status: &ClusterStatus) -> Value {
    let node = |node: &NodeStatus| {
        json!({
            "name": node.name, "role": node.role, "state": node.state, "lag": node.lag, "version": node.version,
            "certificate_expires": format_time(node.certificate_expires), "retired": node.retired,
        })
    };
    let is_complete = !status.members.is_empty();
    json!({
        "healthy": status.healthy,
        "complete": is_complete,
        "failures_tolerated": is_complete.then_some(status.failures_tolerated),
        "members": Vec::from_iter(status.members.iter().map(node)),
        "hosts": Vec::from_iter(status.hosts.iter().map(node)),
        "silent_hosts": is_complete.then(|| silent_host_names(status).len()),
        "ca_expires": format_time(status.ca_expires),
        "last_backup": format_time(status.last_backup),
        "findings": Vec::from_iter(status.findings.iter().map(health::to_json)),
    })
}

fn print_status(status: &ClusterStatus, output: &mut Output) -> std::io::Result<()> {
    let verdict = if status.healthy { "Healthy" } else { "Unhealthy" };
    if !status.members.is_empty() {
        let tolerated = status.failures_tolerated;
        output.line(&format!("{verdict}. Failures tolerated now: {tolerated}\n"))?;
        print_details(status, output)?;
    } else if status.healthy {
        output.line("Connected, and the cluster has a leader.")?;
    } else {
        output.line("Unhealthy.")?;
    }
    for finding in &status.findings {
        output.line(&format!("\n{}", health::to_text(finding)))?;
    }
    Ok(())
}

fn print_details(status: &ClusterStatus, output: &mut Output) -> std::io::Result<()> {
    // The table has room for only a few hosts. Those in the worst state come first, and retired ones last.
    let mut hosts = Vec::from_iter(&status.hosts);
    if hosts.len() > MAX_HOST_ROWS {
        hosts.retain(|host| !host.retired);
    }
    let expected = hosts.iter().filter(|host| !host.retired).count();
    let up = hosts
        .iter()
        .filter(|host| host.state == NodeState::Up.name())
        .count();
    hosts.sort_by_cached_key(|host| (host.retired, std::cmp::Reverse(NodeState::of(&host.state))));
    hosts.truncate(MAX_HOST_ROWS);

    let time_or_dash = |secs| format_time(secs).unwrap_or("-".to_owned());
    let rows = status.members.iter().chain(hosts).map(|node| {
        let lag = node.lag.to_string();
        // A node without a version has not reported, so its lag is unknown.
        let lag = if node.version.is_empty() { "-" } else { &lag };
        let expires = time_or_dash(node.certificate_expires);
        [node.name.as_str(), &node.role, &node.state, lag, &expires].map(str::to_owned)
    });
    let titles = ["NAME", "ROLE", "STATE", "LAG", "CERTIFICATE EXPIRES"].map(str::to_owned);
    output.table("", [titles].into_iter().chain(rows))?;
    if status.hosts.len() > MAX_HOST_ROWS {
        output.line("… and more hosts, which --json lists")?;
    }

    output.line(&format!("\nhosts up     {up} of {expected}"))?;
    let silent = silent_host_names(status);
    if !silent.is_empty() {
        output.line(&format!("hosts silent {}, killed or cut off with old values: {}. `cfgctl cluster remove NAME` forgets one that is gone", silent.len(), cfgstore_common::join_abbreviated(silent)))?;
    }
    output.line(&format!("CA expires   {}", time_or_dash(status.ca_expires)))?;
    output.line(&format!("last backup  {}", time_or_dash(status.last_backup)))
}
