//! `cfgctl hosts`.

use std::time::Duration;

use cfgstore_client::fleet::Host;
use cfgstore_client::{Client, Range};
use cfgstore_vocabulary::{HostState, Level};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::failure::Failure;
use crate::output::Output;
use crate::steps::health;
use crate::steps::hosts::{discover_hosts, escape_cell, host_state_at, to_json};

/// How long hosts get to report the current revision, so that healthy ones do not appear to be behind.
const REFRESH_TIME: Duration = Duration::from_secs(1);

pub async fn run(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let fleet = discover_hosts(client, &Range::prefix("")).await?;
    let revision = client.range(&Range::key("\0").keys_only()).await?.revision;
    let refresh = async {
        while fleet
            .check(revision)
            .await
            .hosts
            .iter()
            .any(|host| host_state_at(host, revision) == HostState::Behind)
        {
            sleep(REFRESH_TIME / 10).await;
        }
    };
    let (_, status) = tokio::join!(
        timeout(REFRESH_TIME, refresh),
        health::request_cluster_status(client)
    );
    let mut findings = status.unwrap_or_default().findings;
    findings.retain(|it| Level::of(&it.level) > Some(Level::Advice));
    let mut survey = fleet.list().await;
    survey.hosts.retain(|it| it.state != Some(HostState::Replaced));
    let found = Vec::from_iter(findings.iter().map(health::to_json));
    let hosts = Vec::from_iter(survey.hosts.iter().map(|host| to_json(host, revision)));
    survey.hosts.retain(|it| !it.is_finished);
    let rest = match hosts.len() - survey.hosts.len() {
        0 => String::new(),
        count => format!("\n\nStopped containers, which --json lists: {count}"),
    };
    output.print(
        table(&survey.hosts, revision) + &rest,
        json!({ "revision": revision, "complete": survey.gaps.is_empty(), "hosts": hosts, "findings": found }),
    )?;
    if !output.is_json() {
        findings.iter().for_each(|it| output.warn(&health::to_text(it)));
    }
    if survey.gaps.is_empty() {
        return Ok(());
    }
    Err(Failure::unreachable(survey.gaps.join("; ")))
}

fn table(hosts: &[Host], revision: i64) -> String {
    let mut rows = vec![
        [
            "HOST",
            "POOL",
            "REVISION",
            "CONFIRMED",
            "STATE",
            "USER",
            "DIRECTORY",
            "LABELS",
        ]
        .map(escape_cell),
    ];
    for host in hosts {
        let confirmed = format!("{}s ago", host.confirmed_ago.as_secs());
        let (name, shown, state) = (
            host.name.as_str(),
            host.revision.to_string(),
            host_state_at(host, revision).name(),
        );
        let labels = host.labels.join(",");
        rows.push(
            [
                name,
                "",
                &shown,
                &confirmed,
                &state,
                &host.user,
                &host.data_dir,
                &labels,
            ]
            .map(escape_cell),
        );
        for (pool, used) in &host.pools {
            rows.push([name, pool, &used.to_string(), &confirmed, "", "", "", ""].map(escape_cell));
        }
    }
    let width = |column: usize| {
        rows.iter()
            .map(|row| row[column].chars().count())
            .max()
            .unwrap_or(0)
    };
    let has_labels = hosts.iter().any(|host| !host.labels.is_empty());
    let columns = rows[0].len() - usize::from(!has_labels);
    let widths = Vec::from_iter((0..columns).map(width));
    let lines = rows.iter().map(|row| {
        let cells = row
            .iter()
            .zip(&widths)
            .map(|(cell, &width)| format!("{cell:width$}"));
        Vec::from_iter(cells).join("  ").trim_end().to_owned()
    });
    Vec::from_iter(lines).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pools_follow_their_host_and_names_are_escaped() {
        let mut host = Host::default();
        (host.name, host.revision) = ("web".to_owned(), 7);
        host.pools.push(("a\nb".to_owned(), 6));
        assert_eq!(
            table(&[host], 8),
            "HOST  POOL  REVISION  CONFIRMED  STATE   USER  DIRECTORY\n\
             web   -     7         0s ago     behind  -     -\n\
             web   a\\nb  6         0s ago     -       -     -"
        );
    }
}
