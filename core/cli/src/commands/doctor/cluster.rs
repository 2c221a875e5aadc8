//! The part of `cfgctl doctor` that reports a store's health, and whether a program can reach the store's members.
//!
//! A cluster that runs with --secure while authentication is off refuses all clients until `cfgctl auth init`.

use std::time::Duration;

use cfgstore_client::{Address, Client, Error, ErrorCode, ErrorKind, Member, Options, Status};
use cfgstore_join::pb::ClusterStatus;
use cfgstore_vocabulary::{Finding, Level, NodeState, Topic, codes};
use tokio::task::JoinSet;

use super::report::Report;
use super::wording::cluster::{ClusterFinding, classify_error, login_remedy};
use crate::joined::JoinedHost;
use crate::steps::health::best_available_status;

/// Examines a store with a program's options. Returns `None` if the store does not answer, and otherwise its cluster
/// id, which is 0 if the answers lack it.
pub async fn examine_cluster(
    program: &str,
    store: &str,
    mut options: Options,
    report: &mut Report,
) -> Option<u64> {
    // Doctor starts nothing. `Address::Agent` would need a local agent, so the members are asked directly.
    options.autostart = false;
    if let Address::Agent(members) = options.address {
        options.address = Address::Members(members);
    }

    // A host that has joined a cluster knows by itself whether it is cut off, and why.
    let mut has_joined = false;
    if let Ok(client) = Client::new(options.clone())
        && let Some(joined) = JoinedHost::of(&client).await
    {
        if let Some(problem) = joined.find_disconnection(Topic::Cluster).await {
            report.add(problem);
            return None;
        }
        has_joined = true;
    }

    let login_remedy = login_remedy(&options);
    let StoreStatus {
        client,
        status,
        cluster_status,
    } = match fetch_store_status(options).await {
        Ok(response) => response,
        Err(error) => {
            let (topic, remedy) = classify_error(&error, login_remedy);
            let message = format!("{program} cannot use {store}: {}", error.cause_first());
            report.add(topic.problem("store_unusable", message, remedy));
            return None;
        }
    };

    let known_findings = &Finding::all_in(&cluster_status);
    if status.leader_id != 0
        && known_findings
            .iter()
            .all(|finding| finding.topic != Topic::Leader)
    {
        let message = format!("{store} has a leader");
        let revision = format!("revision {}", status.revision);
        report.add(Topic::Cluster.ok("has_leader", message).with_detail(revision));
    }
    for finding in known_findings {
        report_finding(store, finding.clone(), report);
    }

    if has_joined {
        // The programs of a joined host have no certificate for the members, and need none. So the members cannot be
        // asked one by one, and their states are taken from the cluster's status.
        for member in &cluster_status.members {
            if member.state == NodeState::Up.name() {
                report.add(Topic::Cluster.ok("member_up", format!("member {} is up", member.name)));
                report.record_version(&format!("member {}", member.name), &member.version);
            }
        }
    } else {
        examine_servers(&client, store, &status, known_findings, report).await;
    }
    Some(client.cluster_id())
}

struct StoreStatus {
    client: Client,
    /// The status of the one server that has answered.
    status: Status,
    /// The health of the whole cluster, as `cfgctl cluster status` shows it.
    cluster_status: ClusterStatus,
}

/// Connects, and asks for one server's status and for the health of the whole cluster.
async fn fetch_store_status(options: Options) -> Result<StoreStatus, Error> {
    let client = Client::new(options)?;
    // `status` would retry the error `AuthDisabled` until it times out, so a second call watches for that error.
    let status = tokio::select! {
        status = client.status() => status?,
        Some(error) = poll_for_auth_disabled(client.options()) => return Err(error),
    };
    let cluster_status = best_available_status(&client).await?;
    Ok(StoreStatus {
        client,
        status,
        cluster_status,
    })
}

/// Reports on the store's servers, by asking each member, or else from the warnings in `status`. The `known_findings`
/// of the whole cluster are not repeated.
async fn examine_servers(
    client: &Client,
    store: &str,
    status: &Status,
    known_findings: &[Finding],
    report: &mut Report,
) {
    // Before `auth init` the members refuse clients, so asking each would only repeat that warning.
    let awaits_auth_init = status
        .warnings
        .iter()
        .any(|warning| warning.code == Some(ErrorCode::AuthDisabled));
    match client.members().await {
        // Ask each member, unless the cluster has only one member and the status came from this host's server.
        Ok(list) if !awaits_auth_init && (list.members.len() > 1 || status.agent.is_none()) => {
            examine_members(client, list.members, known_findings, report).await;
        }
        Ok(_) => report_warnings(store, status, known_findings, report),
        Err(error) => {
            report_warnings(store, status, known_findings, report);
            ClusterFinding::MembersUnknown { store, error }.add_to(report);
        }
    }
}

/// Polls the status with a short timeout, and returns the error if it is `AuthDisabled`.
/// Returns `None` once the store answers.
async fn poll_for_auth_disabled(options: &Options) -> Option<Error> {
    let call_timeout = Duration::from_secs(1);
    let client = Client::new(Options {
        call_timeout,
        ..options.clone()
    })
    .ok()?;
    loop {
        tokio::time::sleep(call_timeout).await;
        let error = client.status().await.err()?;
        if error.code == Some(ErrorCode::AuthDisabled) {
            return Some(error);
        }
    }
}

/// Asks all members at once for their status and metrics, and reports them in the order of their names.
async fn examine_members(
    client: &Client,
    members: Vec<Member>,
    known_findings: &[Finding],
    report: &mut Report,
) {
    let mut calls = JoinSet::new();
    for member in members {
        let mut options = client.options().clone();
        calls.spawn(async move {
            let response = async {
                options.address = Address::parse_with(member.client_url(&options)?, &options.tls)?;
                let client = Client::new(options)?;
                Ok::<_, Error>((client.status().await?, client.metrics().await.ok()))
            };
            let response = response.await;
            (member, response)
        });
    }
    let mut responses = calls.join_all().await;
    responses.sort_by_key(|(member, _)| member.name.clone());

    for (member, response) in responses {
        let name = match member.name.as_str() {
            "" => format!("member {:x}", member.id),
            name => format!("member {name}"),
        };
        match response {
            Ok((status, metrics)) => {
                report.add(
                    Topic::Cluster.ok("member_answers", format!("{name} answers at {}", status.endpoint)),
                );
                report_warnings(&name, &status, known_findings, report);
                report_version(&name, metrics.as_deref(), report);
            }
            // A member has refused the certificate or the login, but the program does not connect to the members
            // itself. That is no problem: a program that uses the host's socket needs no credentials for them.
            Err(error)
                if matches!(
                    error.kind,
                    ErrorKind::Tls | ErrorKind::Unauthenticated | ErrorKind::Denied
                ) && !matches!(client.options().address, Address::Members(_)) =>
            {
                ClusterFinding::MemberRefusesClient { name: &name, error }.add_to(report);
            }
            Err(error) => ClusterFinding::MemberUnreachable {
                name: &name,
                member_id: member.id,
                error,
            }
            .add_to(report),
        }
    }
}

/// Reports the version in a member's metrics. Its status has only the version of etcd's API.
fn report_version(name: &str, metrics: Option<&str>, report: &mut Report) {
    match metrics.and_then(parse_version) {
        Some(version) => report.record_version(name, version),
        None => ClusterFinding::VersionUnknown { name }.add_to(report),
    }
}

fn parse_version(metrics: &str) -> Option<&str> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with("cfgstore_build_info{"))?;
    line.split_once("cfgstore_version=\"")?.1.split('"').next()
}

/// Adds the warnings that `known_findings` lacks, such as those about the certificate of a client.
fn report_warnings(server: &str, status: &Status, known_findings: &[Finding], report: &mut Report) {
    for warning in &status.warnings {
        let mut new_finding = warning.clone().into_finding();
        new_finding.message = format!("{server}: {}", warning.message);
        let is_stall = |finding: &Finding| finding.topic == Topic::Stall;
        let repeats = |finding: &Finding| {
            finding.message.contains(&warning.message) || (is_stall(finding) && is_stall(&new_finding))
        };
        if !known_findings.iter().any(repeats) {
            report_finding(server, new_finding, report);
        }
    }
}

/// Adds a finding of the cluster to the report, unless it is mere advice.
fn report_finding(store: &str, mut finding: Finding, report: &mut Report) {
    // Unsealed backups raise no alert, but must not pass doctor.
    match finding.code.as_str() {
        codes::UNSEALED_BACKUPS => finding.level = Level::Problem,
        codes::NO_MASTER_KEY => finding.level = Level::Warning,
        _ => {}
    }
    if finding.level < Level::Warning {
        return;
    }
    // A right that a new installation would not give leaves the cluster healthy, but must not pass doctor.
    if finding.topic == Topic::Rights {
        finding.level = Level::Problem;
    }
    if finding.topic == Topic::Leader {
        finding.message = format!("{store} has no leader, so writes fail");
    }
    if finding.remedy.is_empty() {
        finding.remedy = "see `cfgctl cluster status`".to_owned();
    }
    report.add(finding);
}
