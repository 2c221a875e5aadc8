//! `cfgctl env status`: says whether every host and process has the stored values of an environment. After a change of
//! a password, that tells whether the old one can be dropped.
//!
//! The cluster collects the reports of its hosts. This command adds what only it can see on its own host, and with
//! `--wait` asks again until all are current.
//!
//! A host is *current* if all of its processes have the stored values. A *finding* keeps it from being current, and a
//! *warning* does not. A *lost* host has been silent for longer than `--lost-after`, and is not waited for.

use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::environment_status;
use cfgstore_client::{Client, cause};
use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::{EnvironmentOnHost, EnvironmentStatus, EnvironmentStatusRequest, UsageFinding};
use cfgstore_link_values::wording::{CURRENT, IGNORED_EDIT, LOST, state_of_host};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{Link, Links};
use serde_json::{Value, json};

use super::wording::status::{
    NOT_CHECKED_AFTER_RESTORE_NOTE, NOT_CHECKED_NOTE, NotCurrent, with_status_hint,
};
use crate::arguments::Connection;
use crate::arguments::env::Status;
use crate::clients;
use crate::failure::{Failure, is_outage};
use crate::joined::JoinedHost;
use crate::output::Output;
use crate::print::env::usage_finding_json;
use crate::steps::hosts::escape_cell;
use crate::time::seconds;
use cfgstore_local::Source;
use cfgstore_site::host_server::with_host_copy;
use cfgstore_site::link::{
    HostServers, HostUsage, IneffectiveEdit, environment_of, find_ineffective_edits, find_running_commands,
    find_uncovered_target,
};
use cfgstore_site::wording::{describe_missing_extension, describe_uncovered_target, describe_unrelated_php};

/// The pause between two questions to the cluster.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A host reports on a change within this time.
const HOST_REPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time, --wait says which hosts it waits for, because somebody may have to act.
const PROGRESS_DELAY: Duration = Duration::from_secs(10);

/// Polls the cluster until there is a verdict, and prints it. The command fails unless every host is current.
pub async fn run(connection: &Connection, arguments: &Status, output: &mut Output) -> Result<(), Failure> {
    let name = &arguments.environment;
    let client = clients::connect(connection)?;
    let started_at = Instant::now();
    let request = EnvironmentStatusRequest {
        environment: name.to_string(),
        lost_after_secs: arguments.lost_after.unwrap_or(0),
    };
    // Even without --wait, a change that is just reaching the hosts gets the time to arrive.
    let timeout = if arguments.wait {
        seconds(arguments.wait_timeout)
    } else {
        HOST_REPORT_TIMEOUT
    };

    let mut should_print_progress = !output.is_json();
    let mut local_findings = LocalFindings::default();
    let mut examined_at: Option<Instant> = None;
    loop {
        // This host is examined less often than the cluster is asked.
        if examined_at.is_none_or(|time| time.elapsed() > HOST_REPORT_TIMEOUT) {
            local_findings = examine_local_host(connection, name)?;
            examined_at = Some(Instant::now());
        }

        let waited = started_at.elapsed();
        let mut status = match environment_status(&client, &request).await {
            Err(error) if arguments.wait && is_outage(&error) && started_at.elapsed() < timeout => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            other => other.map_err(with_status_hint)?,
        };
        merge_local_findings(&client, &mut status, &local_findings).await;

        // With --wait, the hosts' reports must be newer than this command. An older report could miss a link or an
        // override that the user has made just before.
        let is_stale = arguments.wait && Duration::from_millis(status.age_ms) > waited;
        let mut not_current = reason_not_current(&status);
        if not_current.is_none() && is_stale {
            not_current = Some(NotCurrent::ReportsTooOld);
        }

        let keeps_waiting = if arguments.wait {
            not_current.is_some()
        } else {
            status.is_arriving
        };
        if !keeps_waiting || waited >= timeout {
            // cfgctl treats a closed pipe as success, so an error of printing is returned only if the verdict is good.
            let printed = print_status(name, &status, not_current.is_none(), output);
            return match not_current {
                Some(reason) => Err(Failure::unconfirmed(cause!(
                    "old values of {name} may still be in use: {reason}"
                ))),
                None => printed,
            };
        }

        if waited > PROGRESS_DELAY && should_print_progress {
            let has_printed = print_awaited_hosts(&status, output);
            should_print_progress = !has_printed;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Says what the first ten hosts with findings are waiting for, and returns whether there is such a host.
fn print_awaited_hosts(status: &EnvironmentStatus, output: &mut Output) -> bool {
    let is_awaited = |host: &&EnvironmentOnHost| host.state != LOST && !host.findings.is_empty();
    let awaited = Vec::from_iter(status.hosts.iter().filter(is_awaited).take(10));

    for host in &awaited {
        for finding in &host.findings {
            output.warn(&format!(
                "waiting for {}: {}; {}",
                host_title(host),
                finding.message,
                finding.next_step
            ));
        }
    }
    !awaited.is_empty()
}

/// The findings of this command on its own host, which the host's server cannot see.
#[derive(Default)]
struct LocalFindings {
    /// These keep the host from being current.
    findings: Vec<UsageFinding>,
    warnings: Vec<UsageFinding>,
    /// Whether all dotenv files were compared with the store. The server's warnings about their edits are then needless.
    has_compared_files: bool,
}

/// Looks for PHP without the extension, for edited dotenv files, and for processes that have not reported their values.
fn examine_local_host(connection: &Connection, name: &Name) -> Result<LocalFindings, Failure> {
    // A link gives an environment to the PHP scripts in a directory. A host without a link to this environment has
    // nothing to examine.
    let all = Links::new(read_links_or_empty());
    let is_of_environment = |link: &&Link| environment_of(link).as_ref() == Some(name);
    let own = Vec::from_iter(all.lines().iter().filter(is_of_environment));
    let mut local = LocalFindings::default();
    if own.is_empty() {
        return Ok(local);
    }

    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    let servers = HostServers::find(Some(&options), seconds(connection.timeout));
    let read = |source: &mut Source| {
        let (variables, _) = source.environment(name).ok()?;
        variables.resolve(|_, _| None).ok()
    };
    let variables = with_host_copy(options.clone(), read).flatten();
    local.has_compared_files = variables.is_some();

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
            .flat_map(|variables| find_ineffective_edits(link, variables))
        {
            local.has_compared_files &= !matches!(edit, IneffectiveEdit::NotCompared { .. });
            let warning = edit.describe(name.as_str());
            if !local.warnings.contains(&warning) {
                local.warnings.push(warning);
            }
        }
    }

    if let Some(usage) = HostUsage::find(&options, &find_running_commands(&all)) {
        local.findings.extend(usage.unreported_findings(name));
    }
    Ok(local)
}

/// Merges this command's own findings into the cluster's entry for this host.
async fn merge_local_findings(client: &Client, status: &mut EnvironmentStatus, local: &LocalFindings) {
    if local.findings.is_empty() && local.warnings.is_empty() && !local.has_compared_files {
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
        if !local.findings.is_empty() {
            host.findings.extend_from_slice(&local.findings);
            host.state = state_of_host(&host.findings).into();
        }
        if local.has_compared_files {
            host.warnings.retain(|warning| warning.cause != IGNORED_EDIT);
        }
        host.warnings.extend_from_slice(&local.warnings);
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

/// Returns a host's name for the output. A new container may reuse the identity that an earlier one has left in its
/// volume, and so its name. The title then has both names, as in `a1b2 (container c3d4)`.
fn host_title(host: &EnvironmentOnHost) -> String {
    // An ordinary host takes this branch too, because its `container` is empty.
    if host.name.starts_with(&host.container) {
        escape_cell(&host.name)
    } else {
        format!(
            "{} (container {})",
            escape_cell(&host.name),
            escape_cell(&host.container)
        )
    }
}

/// Says why an old password must stay valid, or returns `None` if all hosts that are not lost are current.
fn reason_not_current(status: &EnvironmentStatus) -> Option<NotCurrent<'_>> {
    let counted = Vec::from_iter(status.hosts.iter().filter(|host| host.state != LOST));
    let not_current = counted.iter().filter(|host| host.state != CURRENT);
    let not_current =
        join_abbreviated(not_current.map(|host| format!("{} is {}", host_title(host), host.state)));

    if !not_current.is_empty() {
        Some(NotCurrent::Hosts { list: not_current })
    } else if !status.incomplete.is_empty() {
        Some(NotCurrent::UnknownHosts {
            reason: &status.incomplete,
        })
    } else if counted.is_empty() {
        Some(NotCurrent::NoHosts)
    } else {
        None
    }
}

/// Returns the warnings that concern no running host.
fn general_warnings(status: &EnvironmentStatus) -> Vec<UsageFinding> {
    let mut warnings = status.warnings.clone();
    for container in &status.ended {
        warnings.extend(container.warnings.iter().map(|warning| UsageFinding {
            message: format!("{} has ended: {}", host_title(container), warning.message),
            ..warning.clone()
        }));
    }
    warnings
}

fn print_status(
    name: &Name,
    status: &EnvironmentStatus,
    is_current: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let warnings = general_warnings(status);
    if output.is_json() {
        return Ok(output.json(&json!({
            "environment": name.as_str(),
            "current": is_current,
            "complete": status.incomplete.is_empty(),
            "hosts": Value::from_iter(status.hosts.iter().map(host_json)),
            "warnings": findings_json(&warnings),
        }))?);
    }

    output.table("", host_rows(&status.hosts))?;
    for warning in &warnings {
        output.line(&format!(
            "warning: {}\n  next: {}",
            warning.message, warning.next_step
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
