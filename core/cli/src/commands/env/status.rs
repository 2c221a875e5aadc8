//! `cfgctl env status`: says whether every host and process has the stored values of an environment. After a change of
//! a password, that tells whether the old one can be dropped.
//!
//! The cluster collects the reports of its hosts. This command adds what only it can see on its own host, and with
//! `--wait` asks again until all are current.
//!
//! A host is *current* if all of its processes have the stored values. A *finding* keeps it from being current. A
//! host's *warning* does not, and is never about a value that is known to be wrong.

use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, Options, cause};
use cfgstore_join::pb::{EnvironmentOnHost, EnvironmentStatus, UsageFinding};
use cfgstore_link_values::wording::{EDITED, IGNORED_EDIT, LOST, OUTDATED, state_of_host};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{Link, Links};
use serde_json::{Value, json};

use super::wording::status::{NOT_CHECKED_AFTER_RESTORE_NOTE, NOT_CHECKED_NOTE, with_status_hint};
use crate::arguments::Connection;
use crate::arguments::env::Status;
use crate::clients;
use crate::failure::Failure;
use crate::joined::JoinedHost;
use crate::output::Output;
use crate::print::env::usage_finding_json;
use crate::steps::hosts::escape_cell;
use crate::steps::wait::Deadline;
use crate::steps::wait::environment::{Demand, EnvironmentWait, host_title};
use crate::time::seconds;
use cfgstore_local::Source;
use cfgstore_site::clean::find_hand_edits;
use cfgstore_site::host_server::with_host_copy;
use cfgstore_site::link::{
    HostServers, HostUsage, IneffectiveEdit, environment_of, find_ineffective_edits, find_running_commands,
    find_uncovered_target,
};
use cfgstore_site::wording::{describe_missing_extension, describe_uncovered_target, describe_unrelated_php};

/// A host reports on a change within this time.
pub(super) const HOST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);

/// Polls the cluster until there is a verdict, and prints it. The command fails unless every host is current.
pub async fn run(connection: &Connection, arguments: &Status, output: &mut Output) -> Result<(), Failure> {
    let name = &arguments.environment;
    let client = clients::connect(connection)?;
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;

    // Even without --wait, a change that is just reaching the hosts gets the time to arrive.
    let (demand, timeout) = if arguments.wait {
        (Demand::Everything, seconds(arguments.wait_timeout))
    } else {
        (Demand::Arrival, HOST_REPORT_TIMEOUT)
    };
    let wait = EnvironmentWait {
        client: &client,
        name,
        written_key: &[],
        demand,
        lost_after_secs: arguments.lost_after.unwrap_or(0),
    };

    let examine = || examine_local_host(&client, &options, seconds(connection.timeout), name);
    let mut local = examine().await;
    let mut examined_at = Instant::now();
    let add_local_findings = async |status: &mut EnvironmentStatus| {
        // This host is examined less often than the cluster is asked.
        if arguments.wait && examined_at.elapsed() > HOST_REPORT_TIMEOUT {
            local = examine().await;
            examined_at = Instant::now();
        }
        merge_local_findings(&client, status, &local).await;
    };
    let mut deadline = Deadline::after(timeout);
    let verdict = wait
        .run(&mut deadline, output, add_local_findings)
        .await
        .map_err(with_status_hint)?;

    // cfgctl treats a closed pipe as success, so an error of printing is returned only if the verdict is good.
    let printed = print_status(name, &verdict.status, verdict.obstacle.is_none(), output);
    match verdict.obstacle {
        Some(obstacle) => {
            let reason = obstacle.explain(name);
            Err(Failure::unconfirmed(cause!("{reason}")))
        }
        None => printed,
    }
}

/// The findings of this command on its own host, which the host's server cannot see.
#[derive(Default)]
struct LocalFindings {
    /// These keep the host from being current.
    findings: Vec<UsageFinding>,
    warnings: Vec<UsageFinding>,
}

/// Looks for PHP without the extension, for edited dotenv files, and for processes that have not reported their values.
async fn examine_local_host(
    client: &Client,
    options: &Options,
    timeout: Duration,
    name: &Name,
) -> LocalFindings {
    // A link gives an environment to the PHP scripts in a directory. A host without a link to this environment has
    // nothing to examine.
    let all = Links::new(read_links_or_empty());
    let is_of_environment = |link: &&Link| environment_of(link).as_ref() == Some(name);
    let own = Vec::from_iter(all.lines().iter().filter(is_of_environment));
    let mut local = LocalFindings::default();
    if own.is_empty() {
        return local;
    }

    let servers = HostServers::find(Some(options), timeout);
    let read = |source: &mut Source| {
        let (variables, copy) = source.environment(name).ok()?;
        let editable = copy.editable(&variables);
        Some((variables.resolve(|_, _| None).ok()?, editable))
    };
    let variables = with_host_copy(options.clone(), read).flatten();

    for link in own {
        if let Some(symlink) = find_uncovered_target(link, &all) {
            local.findings.push(describe_uncovered_target(&symlink));
        }

        let serving = servers.servers_for_link(link);
        let obstacles = serving.obstacles.iter();
        local
            .findings
            .extend(obstacles.map(|obstacle| describe_missing_extension(&link.directory, obstacle)));
        // A PHP without the extension that probably does not run this site gets only a warning.
        let others = serving.ruled_out.union(&serving.of_other_kinds);
        local
            .warnings
            .extend(others.map(|obstacle| describe_unrelated_php(&link.directory, obstacle)));

        for edit in variables
            .iter()
            .flat_map(|(variables, editable)| find_ineffective_edits(link, variables, editable))
        {
            let finding = describe_edit(client, name, link, edit).await;
            let list = if finding.state.is_empty() {
                &mut local.warnings
            } else {
                &mut local.findings
            };
            if !list.contains(&finding) {
                list.push(finding);
            }
        }
    }

    if let Some(usage) = HostUsage::find(options, &find_running_commands(&all)) {
        local.findings.extend(usage.unreported_findings(name));
    }
    local
}

/// Lines that the link outranks are only a warning, unless somebody has edited them, and so expects an effect.
async fn describe_edit(client: &Client, name: &Name, link: &Link, edit: IneffectiveEdit) -> UsageFinding {
    let IneffectiveEdit::Ignored { file, names } = &edit else {
        return edit.describe(name);
    };
    let names = find_hand_edits(client, name, link, file, names).await;
    if names.is_empty() {
        return edit.describe(name);
    }
    let file = file.clone();
    UsageFinding {
        state: OUTDATED.into(),
        ..IneffectiveEdit::Ignored { file, names }.describe(name)
    }
}

/// Merges this command's own findings into the cluster's entry for this host.
async fn merge_local_findings(client: &Client, status: &mut EnvironmentStatus, local: &LocalFindings) {
    if local.findings.is_empty() && local.warnings.is_empty() {
        return;
    }

    let name = local_host_name(client).await;
    if !local.findings.is_empty() && status.hosts.iter().all(|host| host.name != name) {
        status.hosts.push(EnvironmentOnHost {
            name: name.clone(),
            ..Default::default()
        });
    }

    for host in status.hosts.iter_mut().filter(|host| host.name == name) {
        // An edit that the host has reported needs no second mention.
        let has_edit = host
            .findings
            .iter()
            .any(|finding| [EDITED, IGNORED_EDIT].contains(&&*finding.cause));
        let is_new = |found: &&UsageFinding| !has_edit || found.cause != IGNORED_EDIT;
        if !local.findings.is_empty() {
            host.findings.retain(|finding| !local.findings.contains(finding));
            host.findings
                .extend(local.findings.iter().filter(is_new).cloned());
            host.state = state_of_host(&host.findings).into();
        }
        host.warnings
            .extend(local.warnings.iter().filter(is_new).cloned());
    }
}

/// Returns the name with which this host has joined its cluster, or else its hostname.
async fn local_host_name(client: &Client) -> String {
    if let Some(node) = JoinedHost::of(client)
        .await
        .and_then(|joined| joined.folder.node().ok())
    {
        return node.name;
    }
    let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    hostname.trim().to_owned()
}

fn print_status(
    name: &Name,
    status: &EnvironmentStatus,
    is_current: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    if output.is_json() {
        return Ok(output.json(&json!({
            "environment": name.as_str(),
            "current": is_current,
            "complete": status.incomplete.is_empty(),
            "hosts": Value::from_iter(status.hosts.iter().map(host_json)),
            "warnings": findings_json(&status.warnings),
        }))?);
    }

    output.table("", host_rows(&status.hosts))?;
    for finding in &status.warnings {
        output.line(&format!(
            "outdated: {}\n  next: {}",
            finding.message, finding.next_step
        ))?;
    }

    if is_current {
        let has_lost_hosts = status.hosts.iter().any(|host| host.state == LOST);
        let but = if has_lost_hosts { " but the lost ones" } else { "" };
        output.line(&format!(
            "Every host{but} has the stored values of {name}.\n{NOT_CHECKED_NOTE}"
        ))?;
        if status.is_restored {
            output.line(NOT_CHECKED_AFTER_RESTORE_NOTE)?;
        }
    }
    Ok(())
}

fn host_json(host: &EnvironmentOnHost) -> Value {
    json!({
        "name": host.name,
        "container": host.container,
        "data_dir": host.data_dir,
        "state": host.state,
        "current_processes": host.current,
        "findings": findings_json(&host.findings),
        "warnings": findings_json(&host.warnings),
        "requests": findings_json(&host.requests),
    })
}

fn findings_json(findings: &[UsageFinding]) -> Value {
    findings.iter().map(usage_finding_json).collect()
}

fn host_rows(hosts: &[EnvironmentOnHost]) -> Vec<[String; 3]> {
    let mut rows = Vec::new();
    for host in hosts {
        let mut title = host_title(host);
        let shares_name = hosts.iter().filter(|other| other.name == host.name).count() > 1;
        if shares_name {
            title = format!("{title} ({})", escape_cell(&host.data_dir));
        }

        // Only the first line of a host has its title and its state.
        let mut state = host.state.clone();
        for line in host_lines(host) {
            rows.push([std::mem::take(&mut title), std::mem::take(&mut state), line]);
        }
    }
    rows
}

/// Returns the lines about one host: its findings, or without any the kinds of processes that are current, and then its
/// warnings.
fn host_lines(host: &EnvironmentOnHost) -> Vec<String> {
    let mut lines = Vec::new();
    for finding in &host.findings {
        lines.push(finding.message.clone());
        lines.push(format!("  next: {}", finding.next_step));
    }
    if lines.is_empty() {
        lines.push(match host.current {
            0 => "requests".into(),
            1 => "requests, and 1 worker or command".into(),
            count => format!("requests, and {count} workers or commands"),
        });
    }

    lines.extend(host.requests.iter().map(|request| request.message.clone()));
    for warning in &host.warnings {
        lines.push(format!("warning: {}", warning.message));
        lines.push(format!("  next: {}", warning.next_step));
    }
    lines
}
