//! `--wait` of `put` and `apply`.

use std::time::{Duration, Instant};

use cfgstore_client::fleet::{Fleet, Host};
use cfgstore_client::{Client, Range};
use serde_json::json;

use crate::arguments::Wait;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::hosts::{discover_hosts, escape_cell, host_state_at, to_json};

/// Bounds of the pause between two questions to the members.
const MIN_PAUSE: Duration = Duration::from_millis(10);
const MAX_PAUSE: Duration = Duration::from_millis(500);
/// A fleet that scales down can leave many hosts behind.
const MAX_WARNED_HOSTS: usize = 10;

/// Waits for the hosts that may read some keys.
pub struct Waiter {
    fleet: Fleet,
    timeout: Duration,
    lost_after: Duration,
}

/// Prints the revision of a write, and waits for it.
pub async fn report_written(
    revision: i64,
    waiter: Option<Waiter>,
    output: &mut Output,
) -> Result<(), Failure> {
    // A closed output ends the command successfully, so it must not skip the wait.
    let printed = output.written(revision);
    if let Some(waiter) = waiter {
        waiter.wait(revision, output).await?;
    }
    Ok(printed?)
}

impl Waiter {
    /// Returns `None` without `--wait`. Call it before the write, which must not happen if waiting is impossible.
    pub async fn prepare(client: &Client, keys: &Range, arguments: &Wait) -> Result<Option<Waiter>, Failure> {
        if !arguments.wait {
            return Ok(None);
        }
        let fleet = discover_hosts(client, keys).await;
        Ok(Some(Waiter {
            fleet: fleet
                .map_err(|failure| failure.explained("nothing is written, because --wait is not possible"))?,
            timeout: crate::time::seconds(arguments.wait_timeout),
            lost_after: Duration::from_secs(arguments.lost_after),
        }))
    }

    /// Succeeds only if no host can be missing and each live host has reported `revision` or a later one. If
    /// hosts are known, at least one must have done so.
    pub async fn wait(&self, revision: i64, output: &mut Output) -> Result<(), Failure> {
        let (began, mut pause) = (Instant::now(), MIN_PAUSE);
        loop {
            let mut survey = self.fleet.check(revision).await;
            survey.hosts.retain(|host| !host.is_finished);
            let behind = survey.hosts.iter().filter(|host| host.revision < revision);
            let (gone, live): (Vec<&Host>, Vec<&Host>) =
                behind.partition(|host| host.is_stopped || host.reported_ago > self.lost_after);
            let awaited = survey.hosts.len() - gone.len();
            let are_all_gone = awaited == 0 && !gone.is_empty();
            let is_confirmed = live.is_empty() && !are_all_gone && survey.gaps.is_empty();
            let left = self.timeout.saturating_sub(began.elapsed());
            if !is_confirmed && !left.is_zero() {
                tokio::time::sleep(pause.min(left)).await;
                pause = (pause * 2).min(MAX_PAUSE);
                continue;
            }
            let printed = if output.is_json() {
                let list = |hosts: &[&Host]| Vec::from_iter(hosts.iter().map(|host| to_json(host, revision)));
                output.json(&json!({
                    "revision": revision,
                    "confirmed": is_confirmed,
                    "complete": survey.gaps.is_empty(),
                    "current": awaited - live.len(),
                    "behind": list(&live),
                    "not_awaited": list(&gone),
                }))
            } else {
                warn_about(&gone, revision, output);
                Ok(())
            };
            let count = format!(
                "{} of {awaited} live hosts show revision {revision}",
                awaited - live.len()
            );
            if is_confirmed {
                if !output.is_json() {
                    output.warn(&count);
                }
                return printed.map_err(Failure::from);
            }
            let is_any_silent = live.iter().any(|host| host.is_silent());
            let reasons =
                Vec::from_iter(
                    live.iter()
                        .map(|host| describe(host, revision))
                        .chain(are_all_gone.then(|| "all known hosts are lost or stopped".to_owned()))
                        .chain(survey.gaps)
                        .chain(is_any_silent.then(|| {
                            "--wait waits for a silent host until --lost-after has passed. If it is gone, as a killed container is, run `cfgctl cluster remove NAME`, or add --lost-after 30s".to_owned()
                        })),
                );
            return Err(Failure::unconfirmed(format!(
                "the change is stored, but not confirmed everywhere: {count}\n  {}",
                reasons.join("\n  ")
            )));
        }
    }
}

fn warn_about(gone: &[&Host], revision: i64, output: &mut Output) {
    for host in gone.iter().take(MAX_WARNED_HOSTS) {
        output.warn(&format!("warning: not waiting for {}", describe(host, revision)));
    }
    if gone.len() > MAX_WARNED_HOSTS {
        let more = gone.len() - MAX_WARNED_HOSTS;
        output.warn(&format!(
            "warning: not waiting for {more} more hosts, which `cfgctl hosts` lists"
        ));
    }
}

fn describe(host: &Host, revision: i64) -> String {
    format!(
        "{} ({}) is {}: it reported revision {} {}s ago",
        escape_cell(&host.name),
        escape_cell(&host.data_dir),
        host_state_at(host, revision).name(),
        host.revision,
        host.reported_ago.as_secs()
    )
}
