//! The hosts that read a cluster, and the revision that each one shows.
//!
//! An agent reports to one member at a time, which shares the report with a delay. A [`Fleet`] therefore asks
//! every member and merges the results, but needs only a majority. The socket of a host that has joined gives no
//! access to the other members, so there one member asks them.

mod merge;
mod report;

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::hosts_client::HostsClient;
use cfgstore_vocabulary::HostState;
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Instant, timeout};

use crate::calls::cluster::Member;
use crate::client::Client;
use crate::data::kv::Range;
use crate::error::Result;
use crate::settings::address::Address;
use crate::settings::options::Options;
use crate::transport::call::{Call, send};
pub use report::{REPORT_INTERVAL, ReportStream};

/// How long a check at least waits for a further member once a majority has responded.
const CHECK_GRACE: Duration = Duration::from_millis(250);
/// A list waits longer, because only the member of a host is sure to know its pools.
const LIST_GRACE: Duration = Duration::from_secs(2);

/// The last report of an agent, or of a member that keeps a mirror. Only `user` is verified.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Host {
    /// The host name.
    pub name: String,
    /// The data directory, which distinguishes several agents of one machine.
    pub data_dir: String,
    /// The agent's user. Empty for a member, and without authentication.
    pub user: String,
    /// Version of cfgstore.
    pub version: String,
    /// The revision that all mirrors of the host have reached, or 0 without data of this store.
    pub revision: i64,
    /// Time since the mirror was last known to be current.
    pub confirmed_ago: Duration,
    /// Time since the report arrived.
    pub reported_ago: Duration,
    /// Whether the agent has announced its shutdown.
    pub is_stopped: bool,
    /// Whether it has stopped with its container, so that no program reads old values there.
    pub is_finished: bool,
    /// The name of each PHP pool, and the revision that it uses.
    pub pools: Vec<(String, i64)>,
    /// The labels by which a release can select the host, each as `NAME=VALUE`.
    pub labels: Vec<String>,
    /// A member's verdict. Only [`Fleet::list`] has it.
    pub state: Option<HostState>,
    instance: u64,
    uptime: Duration,
}

impl Host {
    /// Returns whether a report is overdue.
    pub fn is_silent(&self) -> bool {
        self.reported_ago > 2 * REPORT_INTERVAL
    }

    /// Reads an entry of a member's list.
    pub fn from_wire(known: pb::KnownHost, cluster_id: u64) -> Host {
        let report = known.report.unwrap_or_default();
        let of_this_store = |revision| {
            if report.cluster_id == cluster_id {
                revision
            } else {
                0
            }
        };
        let pools = report.pools.into_iter();
        Host {
            name: report.name,
            data_dir: report.data_dir,
            user: known.user,
            version: report.version,
            revision: of_this_store(report.revision),
            confirmed_ago: Duration::from_millis(known.silent_ms.saturating_add(report.mirror_age_ms)),
            reported_ago: Duration::from_millis(known.silent_ms),
            is_stopped: report.stopped,
            is_finished: report.stopped && report.container != 0,
            pools: pools
                .map(|pool| (pool.name, of_this_store(pool.revision)))
                .collect(),
            labels: report.labels,
            state: HostState::of(&known.state),
            instance: report.instance,
            uptime: Duration::from_millis(report.uptime_ms),
        }
    }
}

/// What the members know together.
#[derive(Debug, Clone, Default)]
pub struct Survey {
    /// The hosts, sorted by name and data directory.
    pub hosts: Vec<Host>,
    /// The machines that have not reported since a restore, and may still serve their last values. Only
    /// [`Fleet::check`] has them.
    pub unheard: Vec<Host>,
    /// One explanation for each member whose hosts may be missing.
    pub gaps: Vec<String>,
}

/// Connections to all members of a cluster, for questions about the hosts that may read some keys.
pub struct Fleet {
    cluster_id: u64,
    members: Vec<(Member, Result<Client>)>,
    request: pb::CheckHostsRequest,
    is_relayed: bool,
}

impl Fleet {
    /// Finds the members of the cluster. If there are several, it uses their advertised client URLs.
    ///
    /// # Errors
    /// [`Unsupported`](crate::ErrorKind::Unsupported) if the server is etcd, and
    /// [`Denied`](crate::ErrorKind::Denied) unless the client may write all `keys`.
    pub async fn discover(client: &Client, keys: &Range) -> Result<Fleet> {
        let span = keys.span(client.keyspace())?;
        let request = pb::CheckHostsRequest {
            key: span.key,
            range_end: span.range_end,
            revision: 0,
            with_states: false,
        };
        let first = check(client, request.clone()).await?;
        let is_relayed =
            first.relays && matches!(client.options().address, Address::Embedded | Address::Unix(_));
        let mut members = client.members().await?.members;
        // A member that has never started has no hosts.
        members.retain(|member| !member.name.is_empty() && (!is_relayed || member.id == first.member_id));
        let is_single = members.len() == 1;
        let members = members.into_iter().map(|member| {
            let client = if is_single {
                Ok(client.clone())
            } else {
                connect(client.options(), &member)
            };
            (member, client)
        });
        Ok(Fleet {
            cluster_id: first.cluster_id,
            is_relayed,
            members: members.collect(),
            request,
        })
    }

    /// Returns all hosts with their pools, regardless of the keys. Requires the root role.
    pub async fn list(&self) -> Survey {
        self.survey(LIST_GRACE, |client| async move {
            send!(
                client,
                Call::read("host list", b""),
                HostsClient,
                list,
                pb::ListHostsRequest {}
            )
            .await
        })
        .await
    }

    /// Returns the hosts that may read any of the keys, without their pools. Those that are behind `revision`
    /// are asked to report as soon as they reach it, which a later call then shows.
    pub async fn check(&self, revision: i64) -> Survey {
        self.survey(CHECK_GRACE, |client| async move {
            check(
                &client,
                pb::CheckHostsRequest {
                    revision,
                    ..self.request.clone()
                },
            )
            .await
        })
        .await
    }

    async fn survey<F>(&self, grace: Duration, ask: impl Fn(Client) -> F) -> Survey
    where
        F: Future<Output = Result<pb::HostsResponse>>,
    {
        let ask = &ask;
        let calls = self
            .members
            .iter()
            .map(|(member, client)| async move { (member, async { ask(client.clone()?).await }.await) });
        let (mut calls, began) = (FuturesUnordered::from_iter(calls), Instant::now());
        let voters = self
            .members
            .iter()
            .filter(|(member, _)| !member.is_learner)
            .count();
        let mut needed = voters / 2 + 1;
        let (mut hosts, mut gaps, mut absent) = (Vec::new(), Vec::new(), Vec::new());
        let mut unheard = BTreeMap::new();
        loop {
            let limit = if needed == 0 {
                grace.max(began.elapsed())
            } else {
                Duration::MAX
            };
            let Ok(Some((member, response))) = timeout(limit, calls.next()).await else {
                break;
            };
            let gap = |reason: &str| format!("hosts of member {} may be missing: {reason}", member.name);
            match response {
                Ok(response)
                    if response.cluster_id == self.cluster_id
                        && (self.is_relayed || response.member_id == member.id) =>
                {
                    hosts.extend(
                        response
                            .hosts
                            .into_iter()
                            .map(|host| Host::from_wire(host, self.cluster_id)),
                    );
                    for known in response.unheard {
                        let host = Host::from_wire(known, self.cluster_id);
                        unheard.insert(host.name.clone(), host);
                    }
                    gaps.extend((!response.incomplete.is_empty()).then(|| gap(&response.incomplete)));
                    needed = needed.saturating_sub(usize::from(!member.is_learner));
                }
                Ok(_) => absent.push(gap("another member responds at its client URL")),
                // Such a member serves hosts of which no other member learns.
                Err(error) if error.code == Some(ErrorCode::VersionTooOld) => gaps.push(gap(&error.message)),
                Err(error) => absent.push(gap(&error.message)),
            }
        }
        if needed > 0 {
            gaps.append(&mut absent);
        }
        if self.members.is_empty() {
            gaps.push("no member has finished starting".to_owned());
        }
        // A machine may have just reported to another member.
        for host in &hosts {
            unheard.remove(&host.name);
        }
        Survey {
            hosts: merge::newest(hosts),
            unheard: unheard.into_values().collect(),
            gaps,
        }
    }
}

/// Returns the hosts that use an environment, and what there lacks its stored values. One member knows them all.
pub async fn environment_status(
    client: &Client,
    request: &pb::EnvironmentStatusRequest,
) -> Result<pb::EnvironmentStatus> {
    send!(
        client,
        Call::read("environment status", b""),
        HostsClient,
        environment,
        request.clone()
    )
    .await
}

/// Makes the status of an environment disregard an exported copy, a host or a host's workers.
pub async fn forget(client: &Client, request: pb::ForgetRequest) -> Result<()> {
    send!(
        client,
        Call::write("forgetting", b""),
        HostsClient,
        forget,
        request
    )
    .await?;
    Ok(())
}

async fn check(client: &Client, request: pb::CheckHostsRequest) -> Result<pb::HostsResponse> {
    send!(client, Call::read("host check", b""), HostsClient, check, request).await
}

fn connect(options: &Options, member: &Member) -> Result<Client> {
    Client::new(Options {
        address: Address::parse_with(member.client_url(options)?, &options.tls)?,
        autostart: false,
        ..options.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_of_another_store_does_not_count() {
        let known = pb::KnownHost {
            report: Some(pb::HostReport {
                cluster_id: 1,
                revision: 9,
                ..Default::default()
            }),
            ..Default::default()
        };
        assert_eq!(Host::from_wire(known.clone(), 1).revision, 9);
        assert_eq!(Host::from_wire(known, 2).revision, 0);
    }
}
