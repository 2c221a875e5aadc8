//! `cfgctl env status`.

use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::environment_status;
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_join::pb::{EnvironmentOnHost, EnvironmentStatus, EnvironmentStatusRequest, UsageFinding};
use cfgstore_link_usage::wording::{CURRENT, IGNORED_EDIT, LOST, state_of_host};
use cfgstore_links::Links;
use cfgstore_links::file::readable_links;
use serde_json::json;

use crate::arguments::Connection;
use crate::arguments::env::Status;
use crate::clients;
use crate::failure::{Failure, is_outage};
use crate::joined::Joined;
use crate::output::Output;
use crate::print::env::usage_json;
use crate::steps::hosts::cell;
use crate::time::seconds;
use cfgstore_local::Source;
use cfgstore_site::host_server::with_source;
use cfgstore_site::link::{Edit, HostServers, HostUsage, edits_of, environment_of, running};
use cfgstore_site::wording::{other_php, without_extension};

const PAUSE: Duration = Duration::from_millis(500);
/// A host reports on a change within this time.
const ARRIVAL_TIME: Duration = Duration::from_secs(5);
/// Somebody may have to act, so --wait says after this time what it waits for.
const QUIET_TIME: Duration = Duration::from_secs(10);
const UNSEEN: &str = "Not seen: exported copies, other programs that a script or a container has started, and PHP without the extension or an edit of .env by hand, unless you ask with sudo on its host.";
const UNSEEN_AFTER_RESTORE: &str = "This store comes from a backup. Not seen either: a host that has not reported since, unless it had joined with a token and the backup knew it, or a member that was running during the restore.";

pub async fn run(connection: &Connection, arguments: &Status, output: &mut Output) -> Result<(), Failure> {
    let (name, client, began) = (
        &arguments.environment,
        clients::connect(connection)?,
        Instant::now(),
    );
    let request = EnvironmentStatusRequest {
        environment: name.to_string(),
        lost_after_secs: arguments.lost_after.unwrap_or(0),
    };
    let limit = if arguments.wait {
        seconds(arguments.wait_timeout)
    } else {
        ARRIVAL_TIME
    };
    let (mut has_told, mut local) = (output.is_json(), OfOwnHost::default());
    let mut examined: Option<Instant> = None;
    loop {
        if examined.is_none_or(|it| it.elapsed() > ARRIVAL_TIME) {
            local = examine_host(connection, name)?;
            examined = Some(Instant::now());
        }
        let waited = began.elapsed();
        let mut status = match environment_status(&client, &request).await {
            Err(error) if arguments.wait && is_outage(&error) && began.elapsed() < limit => {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            other => other.map_err(explain)?,
        };
        add_to_own_host(&client, &mut status, &local).await;
        // An older report could be from before a link or an override.
        let is_stale = arguments.wait && Duration::from_millis(status.age_ms) > waited;
        let obstacle = obstacle(&status)
            .or_else(|| is_stale.then(|| "some hosts have not reported since this command began".into()));
        let goes_on = if arguments.wait {
            obstacle.is_some()
        } else {
            status.is_arriving
        };
        if !goes_on || waited >= limit {
            // A closed output ends the command successfully, so it must not hide the verdict.
            let printed = print(name, &status, obstacle.is_none(), output);
            return obstacle.map_or(printed, |why| {
                Err(Failure::unconfirmed(cause!(
                    "old values of {name} may still be in use: {why}"
                )))
            });
        }
        if waited > QUIET_TIME && !has_told {
            for host in status
                .hosts
                .iter()
                .filter(|it| it.state != LOST && !it.findings.is_empty())
                .take(10)
            {
                has_told = true;
                for it in &host.findings {
                    output.warn(&format!(
                        "waiting for {}: {}; {}",
                        title(host),
                        it.message,
                        it.next_step
                    ));
                }
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn explain(error: Error) -> Error {
    match error.kind {
        ErrorKind::Unsupported => error.with_hint("this host's server and all members need cfgstore 0.5"),
        ErrorKind::Denied => error.with_hint(
            "ask as somebody who may change the environment; `cfgctl env links` shows this host's processes",
        ),
        _ if is_outage(&error) => {
            error.with_hint("`sudo cfgctl env links` shows this host's processes without the store")
        }
        _ => error,
    }
}

/// What the server of this host cannot see.
#[derive(Default)]
struct OfOwnHost {
    findings: Vec<UsageFinding>,
    warnings: Vec<UsageFinding>,
    /// Whether all dotenv files were compared, which makes the server's word on their edits needless.
    has_compared_files: bool,
}

fn examine_host(connection: &Connection, name: &Name) -> Result<OfOwnHost, Failure> {
    let all = Links::new(readable_links());
    let own = Vec::from_iter(
        all.lines()
            .iter()
            .filter(|it| environment_of(it).as_ref() == Some(name)),
    );
    let mut found = OfOwnHost::default();
    if own.is_empty() {
        return Ok(found);
    }

    let options = clients::options(connection, false)?;
    let servers = HostServers::find(Some(&options), seconds(connection.timeout));
    let read = |source: &mut Source| source.environment(name).ok()?.0.resolve(|_, _| None).ok();
    let variables = with_source(options.clone(), read).flatten();
    found.has_compared_files = variables.is_some();

    for link in own {
        let serving = servers.serving(link);
        let obstacles = serving.obstacles.iter();
        found
            .findings
            .extend(obstacles.map(|obstacle| without_extension(&link.directory, obstacle)));
        let others = serving.ruled_out.union(&serving.of_other_kinds);
        found
            .warnings
            .extend(others.map(|obstacle| other_php(&link.directory, obstacle)));

        for edit in variables.iter().flat_map(|variables| edits_of(link, variables)) {
            found.has_compared_files &= !matches!(edit, Edit::NotCompared { .. });
            let warning = edit.describe(name.as_str());
            if !found.warnings.contains(&warning) {
                found.warnings.push(warning);
            }
        }
    }
    if let Some(usage) = HostUsage::find(&options, &running(&all)) {
        found.findings.extend(usage.unreported(name));
    }
    Ok(found)
}

async fn add_to_own_host(client: &Client, status: &mut EnvironmentStatus, own: &OfOwnHost) {
    if own.findings.is_empty() && own.warnings.is_empty() && !own.has_compared_files {
        return;
    }
    let name = match Joined::of(client).await.and_then(|it| it.folder.node().ok()) {
        Some(node) => node.name,
        None => std::fs::read_to_string("/proc/sys/kernel/hostname")
            .unwrap_or_default()
            .trim()
            .to_owned(),
    };
    if !own.findings.is_empty() && status.hosts.iter().all(|it| it.name != name) {
        status.hosts.push(EnvironmentOnHost {
            name: name.clone(),
            ..Default::default()
        });
    }
    for host in status.hosts.iter_mut().filter(|it| it.name == name) {
        if !own.findings.is_empty() {
            host.findings.extend_from_slice(&own.findings);
            host.state = state_of_host(&host.findings).into();
        }
        if own.has_compared_files {
            host.warnings.retain(|warning| warning.cause != IGNORED_EDIT);
        }
        host.warnings.extend_from_slice(&own.warnings);
    }
}

/// A container that has taken over an identity in its volume has the name of an earlier one.
fn title(host: &EnvironmentOnHost) -> String {
    if host.name.starts_with(&host.container) {
        cell(&host.name)
    } else {
        format!("{} (container {})", cell(&host.name), cell(&host.container))
    }
}

/// Says why an old password must stay.
fn obstacle(status: &EnvironmentStatus) -> Option<String> {
    let counted = Vec::from_iter(status.hosts.iter().filter(|it| it.state != LOST));
    let others = counted.iter().filter(|it| it.state != CURRENT);
    let others = listed(others.map(|it| format!("{} is {}", title(it), it.state)));
    if !others.is_empty() {
        Some(others)
    } else if !status.incomplete.is_empty() {
        Some(format!(
            "the member may not know all hosts, because {}",
            status.incomplete
        ))
    } else if counted.is_empty() {
        Some("no running host links it, so its application has its values from elsewhere".into())
    } else {
        None
    }
}

/// Returns the warnings that concern no running host.
fn general_warnings(status: &EnvironmentStatus) -> Vec<UsageFinding> {
    let mut warnings = status.warnings.clone();
    for container in &status.ended {
        warnings.extend(container.warnings.iter().map(|warning| UsageFinding {
            message: format!("{} has ended: {}", title(container), warning.message),
            ..warning.clone()
        }));
    }
    warnings
}

fn print(
    name: &Name,
    status: &EnvironmentStatus,
    is_current: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let warnings = general_warnings(status);
    if output.is_json() {
        let host = |it: &EnvironmentOnHost| {
            let [findings, warnings, requests] = [&it.findings, &it.warnings, &it.requests]
                .map(|list| Vec::from_iter(list.iter().map(usage_json)));
            json!({"name": it.name, "container": it.container, "data_dir": it.data_dir, "state": it.state, "current_processes": it.current, "findings": findings, "warnings": warnings, "requests": requests})
        };
        let hosts = Vec::from_iter(status.hosts.iter().map(host));
        let warnings = Vec::from_iter(warnings.iter().map(usage_json));
        return Ok(output.json(&json!({"environment": name.as_str(), "current": is_current, "complete": status.incomplete.is_empty(), "hosts": hosts, "warnings": warnings}))?);
    }
    let mut rows = Vec::new();
    for host in &status.hosts {
        let mut lines = Vec::from_iter(
            host.findings
                .iter()
                .flat_map(|it| [it.message.clone(), format!("  next: {}", it.next_step)]),
        );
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

        let mut title = title(host);
        if status.hosts.iter().filter(|it| it.name == host.name).count() > 1 {
            title = format!("{title} ({})", cell(&host.data_dir));
        }
        let mut state = host.state.clone();
        rows.extend(
            lines
                .into_iter()
                .map(|it| [std::mem::take(&mut title), std::mem::take(&mut state), it]),
        );
    }
    output.table("", rows)?;
    for warning in &warnings {
        output.line(&format!(
            "warning: {}\n  next: {}",
            warning.message, warning.next_step
        ))?;
    }
    if is_current {
        let but = if status.hosts.iter().any(|it| it.state == LOST) {
            " but the lost ones"
        } else {
            ""
        };
        output.line(&format!(
            "Every host{but} has the stored values of {name}.\n{UNSEEN}"
        ))?;
        if status.is_restored {
            output.line(UNSEEN_AFTER_RESTORE)?;
        }
    }
    Ok(())
}
