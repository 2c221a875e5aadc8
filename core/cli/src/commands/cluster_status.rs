//! `cfgctl cluster status`.

use std::process::ExitCode;

use cfgstore_client::Client;
use cfgstore_client::health::{Finding, Level, NodeState, Topic};
use cfgstore_join::pb::{ClusterStatus, NodeStatus};
use serde_json::{Value, json};

use crate::failure::Failure;
use crate::output::Output;
use crate::steps::health;
use crate::time::utc;

const MAX_HOST_ROWS: usize = 8;

pub async fn run(client: &Client, output: &mut Output) -> Result<ExitCode, Failure> {
    let mut status = health::find(client).await?;
    // Deployments ask on application hosts whether those can work, and a member's upkeep has never failed them.
    let is_upkeep = |it: &Finding| matches!(Topic::of(&it.topic), Some(Topic::Backup | Topic::Certificate));
    let mut problems = status
        .findings
        .iter()
        .filter(|it| it.level == Level::Problem.name());
    status.healthy |= status.members.is_empty() && problems.all(is_upkeep);
    let printed = match output.is_json() {
        true => output.json(&to_json(&status)),
        false => print(&status, output),
    };
    // A closed output would count as a success.
    if !status.healthy {
        return Ok(ExitCode::FAILURE);
    }
    Ok(printed.map(|()| ExitCode::SUCCESS)?)
}

fn time(secs: u64) -> Option<String> {
    (secs > 0).then(|| utc((secs as i64).saturating_mul(1_000)))
}

/// Returns those that no finding names, because containers may come and go.
fn silent_hosts(status: &ClusterStatus) -> Vec<String> {
    status
        .hosts
        .iter()
        .filter(|it| it.silent && it.retired)
        .map(|it| it.name.clone())
        .collect()
}

fn to_json(status: &ClusterStatus) -> Value {
    let node = |it: &NodeStatus| {
        json!({
            "name": it.name, "role": it.role, "state": it.state, "lag": it.lag, "version": it.version,
            "certificate_expires": time(it.certificate_expires), "retired": it.retired,
        })
    };
    let is_complete = !status.members.is_empty();
    json!({
        "healthy": status.healthy,
        "complete": is_complete,
        "failures_tolerated": is_complete.then_some(status.failures_tolerated),
        "members": Vec::from_iter(status.members.iter().map(node)),
        "hosts": Vec::from_iter(status.hosts.iter().map(node)),
        "silent_hosts": is_complete.then(|| silent_hosts(status).len()),
        "ca_expires": time(status.ca_expires),
        "last_backup": time(status.last_backup),
        "findings": Vec::from_iter(status.findings.iter().map(health::to_json)),
    })
}

fn print(status: &ClusterStatus, output: &mut Output) -> std::io::Result<()> {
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
    for it in &status.findings {
        output.line(&format!("\n{}", health::to_text(it)))?;
    }
    Ok(())
}

fn print_details(status: &ClusterStatus, output: &mut Output) -> std::io::Result<()> {
    let mut hosts = Vec::from_iter(&status.hosts);
    hosts.retain(|it| !it.retired || status.hosts.len() <= MAX_HOST_ROWS);
    let expected = hosts.iter().filter(|it| !it.retired).count();
    hosts.sort_by_cached_key(|it| (it.retired, std::cmp::Reverse(NodeState::of(&it.state))));
    let up = hosts.iter().filter(|it| it.state == NodeState::Up.name()).count();
    hosts.truncate(MAX_HOST_ROWS);
    let when = |secs| time(secs).unwrap_or("-".to_owned());
    let rows = status.members.iter().chain(hosts).map(|it| {
        let (lag, expires) = (it.lag.to_string(), when(it.certificate_expires));
        let lag = if it.version.is_empty() { "-" } else { &lag };
        [it.name.as_str(), &it.role, &it.state, lag, &expires].map(str::to_owned)
    });
    let titles = ["NAME", "ROLE", "STATE", "LAG", "CERTIFICATE EXPIRES"].map(str::to_owned);
    output.table("", [titles].into_iter().chain(rows))?;
    if status.hosts.len() > MAX_HOST_ROWS {
        output.line("… and more hosts, which --json lists")?;
    }
    output.line(&format!("\nhosts up     {up} of {expected}"))?;
    let silent = silent_hosts(status);
    if !silent.is_empty() {
        output.line(&format!("hosts silent {}, killed or cut off with old values: {}. `cfgctl cluster remove NAME` forgets one that is gone", silent.len(), cfgstore_common::listed(silent)))?;
    }
    output.line(&format!("CA expires   {}", when(status.ca_expires)))?;
    output.line(&format!("last backup  {}", when(status.last_backup)))
}
