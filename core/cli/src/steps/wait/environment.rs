//! Waits until the processes that use an environment have its stored values.
//!
//! A host is *current* if it has no *finding*. A *transient* finding ends by itself, and any other needs a person. A
//! *lost* host has been silent for longer than `--lost-after`, and is not waited for.

use std::fmt;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::environment_status;
use cfgstore_client::{Client, Error};
use cfgstore_common::join_abbreviated;
use cfgstore_join::pb::{EnvironmentOnHost, EnvironmentStatus, EnvironmentStatusRequest, UsageFinding};
use cfgstore_link_values::wording::{CURRENT, LOST, WORKER_LEFT};
use serde_json::{Value, json};

use super::{Deadline, MAX_WARNINGS, last_release};
use crate::failure::is_outage;
use crate::output::Output;
use crate::steps::hosts::escape_cell;

/// After this time, a wait says what it waits for, because somebody may have to act.
const PROGRESS_DELAY: Duration = Duration::from_secs(10);

/// What a command waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Demand {
    /// Only a change that is just reaching the hosts, as in `env status`. The verdict is about everything.
    Arrival,
    /// The transient findings, as after a write. The verdict is about those alone.
    WhatFollows,
    /// All findings, as in `env status --wait`.
    Everything,
}

pub struct EnvironmentWait<'a> {
    pub client: &'a Client,
    pub name: &'a Name,
    /// A key that the caller has written, which lets it wait without the permission for all variables. It may be empty.
    pub written_key: &'a [u8],
    pub demand: Demand,
    /// With 0, no host is ever lost.
    pub lost_after_secs: u64,
}

/// The last status of a wait.
pub struct Verdict {
    pub status: EnvironmentStatus,
    /// It is `None` if the demand is met.
    pub obstacle: Option<Obstacle>,
}

/// Why a wait has not succeeded.
pub enum Obstacle {
    /// A list such as "web1 is outdated".
    Hosts {
        list: String,
    },
    /// The same list, if those hosts only lack workers.
    Workers {
        list: String,
    },
    /// The message of a finding that concerns no single host.
    Elsewhere {
        message: String,
    },
    UnknownHosts {
        reason: String,
    },
    NoHosts,
    ReportsTooOld,
}

/// A finding with its place.
pub struct Holdout {
    /// The host's title, or `None` if it concerns no single one.
    host: Option<String>,
    pub finding: UsageFinding,
}

impl EnvironmentWait<'_> {
    /// Asks the cluster until the demand is met, or until the deadline. `amend` adds to each status what only the
    /// command can see.
    pub async fn run(
        &self,
        deadline: &mut Deadline,
        output: &mut Output,
        mut amend: impl AsyncFnMut(&mut EnvironmentStatus),
    ) -> Result<Verdict, Error> {
        let request = EnvironmentStatusRequest {
            only_is_held: false,
            environment: self.name.to_string(),
            lost_after_secs: self.lost_after_secs,
            written_key: self.written_key.to_vec().into(),
        };
        let began = Instant::now();
        let mut has_printed_progress = output.is_json();
        loop {
            let waited = began.elapsed();
            let mut status = match environment_status(self.client, &request).await {
                Ok(status) => status,
                Err(error) => {
                    if self.demand != Demand::Arrival && is_outage(&error) && deadline.pause().await {
                        continue;
                    }
                    return Err(error);
                }
            };
            last_release::translate(&mut status);
            amend(&mut status).await;

            let obstacle = self.find_obstacle(&status, waited);
            let keeps_waiting = match self.demand {
                Demand::Arrival => status.is_arriving,
                Demand::WhatFollows | Demand::Everything => obstacle.is_some(),
            };
            if !keeps_waiting || !deadline.pause().await {
                return Ok(Verdict { status, obstacle });
            }

            if waited > PROGRESS_DELAY && !has_printed_progress {
                let awaited = holdouts(&status)
                    .into_iter()
                    .filter(|holdout| self.counts(&holdout.finding));
                for holdout in awaited.take(MAX_WARNINGS) {
                    output.warn(&format!("waiting for {holdout}"));
                    has_printed_progress = true;
                }
            }
        }
    }

    fn counts(&self, finding: &UsageFinding) -> bool {
        self.demand != Demand::WhatFollows || finding.is_transient
    }

    /// Judges a status that was requested after the wait had lasted for `waited`.
    fn find_obstacle(&self, status: &EnvironmentStatus, waited: Duration) -> Option<Obstacle> {
        let hosts = Vec::from_iter(status.hosts.iter().filter(|host| host.state != LOST));
        let lagging = hosts
            .iter()
            .filter(|host| host.state != CURRENT && host.findings.iter().any(|finding| self.counts(finding)));
        let list = join_abbreviated(lagging.map(|host| format!("{} is {}", host_title(host), host.state)));
        if !list.is_empty() {
            let findings = hosts.iter().flat_map(|host| &host.findings);
            let mut counted = findings.filter(|finding| self.counts(finding));
            return Some(if counted.all(|finding| finding.cause == WORKER_LEFT) {
                Obstacle::Workers { list }
            } else {
                Obstacle::Hosts { list }
            });
        }
        if let Some(finding) = status.warnings.iter().find(|finding| self.counts(finding)) {
            let message = finding.message.clone();
            return Some(Obstacle::Elsewhere { message });
        }
        if !status.incomplete.is_empty() {
            let reason = status.incomplete.clone();
            return Some(Obstacle::UnknownHosts { reason });
        }
        // An environment is written before its first site is linked.
        if hosts.is_empty() && self.demand != Demand::WhatFollows {
            return Some(Obstacle::NoHosts);
        }

        // A report from before the wait could miss a link, an override or a process that is just a little younger.
        let is_stale = Duration::from_millis(status.age_ms) > waited;
        if self.demand != Demand::Arrival && (is_stale || status.is_arriving) {
            return Some(Obstacle::ReportsTooOld);
        }
        None
    }
}

/// Returns all findings, except those of lost hosts.
pub fn holdouts(status: &EnvironmentStatus) -> Vec<Holdout> {
    let mut all = Vec::new();
    for host in status.hosts.iter().filter(|host| host.state != LOST) {
        all.extend(host.findings.iter().map(|finding| Holdout {
            host: Some(host_title(host)),
            finding: finding.clone(),
        }));
    }
    all.extend(status.warnings.iter().map(|finding| Holdout {
        host: None,
        finding: finding.clone(),
    }));
    all
}

/// Returns a host's name for the output. A new container may reuse the identity that an earlier one has left in its
/// volume, and so its name. The title then has both names, as in `a1b2 (container c3d4)`.
pub fn host_title(host: &EnvironmentOnHost) -> String {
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

impl Holdout {
    pub fn to_json(&self) -> Value {
        json!({
            "host": self.host,
            "cause": self.finding.cause,
            "message": self.finding.message,
            "next_step": self.finding.next_step,
        })
    }
}

impl fmt::Display for Holdout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = self.host.as_deref().unwrap_or("an export");
        write!(f, "{place}: {}; {}", self.finding.message, self.finding.next_step)
    }
}

impl Obstacle {
    /// Returns the whole sentence about an environment.
    pub fn explain(&self, name: &Name) -> String {
        match self {
            Obstacle::Workers { .. } => format!("not all workers of {name} are working: {self}"),
            _ => format!("old values of {name} may still be in use: {self}"),
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::Hosts { list } | Obstacle::Workers { list } => f.write_str(list),
            Obstacle::Elsewhere { message } => f.write_str(message),
            Obstacle::UnknownHosts { reason } => {
                write!(f, "the member may not know all hosts, because {reason}")
            }
            Obstacle::NoHosts => {
                f.write_str("no running host links it, so its application has its values from elsewhere")
            }
            Obstacle::ReportsTooOld => f.write_str("some hosts have not reported since this command began"),
        }
    }
}
