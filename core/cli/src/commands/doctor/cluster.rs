//! The part of `cfgctl doctor` that reports a store's health, and whether a program can reach the store's members.
//!
//! The members are the cluster's servers. An agent is the server of an application host, which keeps a copy of the
//! members' keys. The *verdict* is the health of the whole cluster, as `cfgctl cluster status` shows it. A *closed*
//! cluster runs with --secure while authentication is off, and refuses clients until `cfgctl auth init`.

use std::time::Duration;

use cfgstore_client::health::{self, Finding, INIT_AUTH, NodeState, RENEW, Topic};
use cfgstore_client::{Address, Client, Error, ErrorCode, ErrorKind, Member, Options, Status};
use cfgstore_join::pb::ClusterStatus;
use tokio::task::JoinSet;

use super::finding::{Check, Level, Report};
use crate::joined::JoinedHost;
use crate::steps::health::find;

const START_MEMBERS: &str =
    "start the members that are down, and check the network between this host and them";
const SECURE: &str = "turn on TLS and users, and then restart each member with ETCD_SECURE=true; see \"Close an \
    existing cluster\" in docs/other/manual-cluster.md";

/// Examines a store with a program's options. Returns `None` if the store does not answer, and otherwise its cluster
/// id, which is 0 if the answers lack it.
pub async fn examine(program: &str, store: &str, mut options: Options, report: &mut Report) -> Option<u64> {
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
        if let Some((message, remedy)) = joined.disconnection().await {
            report.problem(Check::Cluster, message, &remedy);
            return None;
        }
        has_joined = true;
    }

    let login_remedy = login_remedy(&options);
    let StoreAnswer {
        client,
        status,
        verdict,
    } = match ask_store(options).await {
        Ok(answer) => answer,
        Err(error) => {
            let (check, remedy) = check_and_remedy(&error, login_remedy);
            let message = format!("{program} cannot use {store}: {}", error.cause_first());
            report.problem(check, message, remedy);
            return None;
        }
    };

    let known_findings = &verdict.findings;
    if status.leader_id != 0
        && known_findings
            .iter()
            .all(|finding| finding.topic != Topic::Leader.name())
    {
        let message = format!("{store} has a leader (revision {})", status.revision);
        report.ok(Check::Cluster, message);
    }
    for finding in known_findings {
        report_finding(store, finding.clone(), report);
    }

    if has_joined {
        // The programs of a joined host have no certificate for the members, and need none. So the members cannot be
        // asked one by one, and their states are taken from the verdict.
        for member in &verdict.members {
            if member.state == NodeState::Up.name() {
                report.ok(Check::Cluster, format!("member {} is up", member.name));
                report.version(&format!("member {}", member.name), &member.version);
            }
        }
    } else {
        examine_servers(&client, store, &status, known_findings, report).await;
    }
    Some(client.cluster_id())
}

struct StoreAnswer {
    client: Client,
    /// The status of the one server that has answered.
    status: Status,
    /// The verdict on the whole cluster.
    verdict: ClusterStatus,
}

/// Connects, and asks for one server's status and for the health of the whole cluster.
async fn ask_store(options: Options) -> Result<StoreAnswer, Error> {
    let client = Client::new(options)?;
    // `status` would retry a closed cluster's refusal until it times out, so a second call watches for that refusal.
    let status = tokio::select! {
        status = client.status() => status?,
        Some(error) = refusal_of_closed(client.options()) => return Err(error),
    };
    let verdict = find(&client).await?;
    Ok(StoreAnswer {
        client,
        status,
        verdict,
    })
}

/// Says what to do if the store refuses a program with these options.
fn login_remedy(options: &Options) -> &'static str {
    match (&options.credentials, &options.address) {
        (Some(_), _) => "check its user and password, and the roles of that user",
        (None, Address::Members(_)) => "give it a user and a password file, or a client certificate",
        (None, _) => "give it a rule with --local-access, whose roles must exist",
    }
}

/// Returns the section of the report for a failed call, and the advice.
fn check_and_remedy(error: &Error, login_remedy: &'static str) -> (Check, &'static str) {
    match error.kind {
        _ if error.code == Some(ErrorCode::CertificateExpired) => (Check::Certificates, RENEW),
        ErrorKind::Tls => (
            Check::Certificates,
            "check the authority, and the certificates of both sides",
        ),
        ErrorKind::Unauthenticated | ErrorKind::Denied => (Check::Permissions, login_remedy),
        _ if error.code == Some(ErrorCode::AuthDisabled) => (Check::Cluster, INIT_AUTH),
        ErrorKind::InvalidArgument => (Check::Cluster, "correct that setting"),
        _ => (Check::Cluster, START_MEMBERS),
    }
}

/// Reports on the store's servers, by asking each member, or else from the warnings in `status`. The `known_findings`
/// of the verdict are not repeated.
async fn examine_servers(
    client: &Client,
    store: &str,
    status: &Status,
    known_findings: &[Finding],
    report: &mut Report,
) {
    // A closed cluster refuses clients until `auth init`, so its ports would only repeat that warning.
    let is_closed = status
        .warnings
        .iter()
        .any(|warning| warning.code == Some(ErrorCode::AuthDisabled));
    match client.members().await {
        // Ask each member, unless the cluster has only one member and the status came from this host's server.
        Ok(list) if !is_closed && (list.members.len() > 1 || status.agent.is_none()) => {
            examine_members(client, list.members, known_findings, report).await;
        }
        Ok(_) => report_warnings(store, status, known_findings, report),
        Err(error) => {
            report_warnings(store, status, known_findings, report);
            let message = format!("the members of {store} are unknown ({})", error.message);
            report.unexamined(
                Check::Cluster,
                message,
                "run `cfgctl endpoint status` with their addresses",
            );
        }
    }
}

/// Polls the status with a short timeout, and returns the error if the cluster is closed. The ordinary call would retry
/// that error until its own timeout. Returns `None` once the store answers.
async fn refusal_of_closed(options: &Options) -> Option<Error> {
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
            let answer = async {
                options.address = Address::parse_with(member.client_url(&options)?, &options.tls)?;
                let client = Client::new(options)?;
                Ok::<_, Error>((client.status().await?, client.metrics().await.ok()))
            };
            let answer = answer.await;
            (member, answer)
        });
    }
    let mut answers = calls.join_all().await;
    answers.sort_by_key(|(member, _)| member.name.clone());

    for (member, answer) in answers {
        let name = match member.name.as_str() {
            "" => format!("member {:x}", member.id),
            name => format!("member {name}"),
        };
        match answer {
            Ok((status, metrics)) => {
                report.ok(Check::Cluster, format!("{name} answers at {}", status.endpoint));
                report_warnings(&name, &status, known_findings, report);
                if metrics.as_deref().is_some_and(lacks_secure_flag)
                    && member.client_urls.iter().any(|url| is_remote(url))
                {
                    let message =
                        format!("{name} runs without --secure, so it is open whenever authentication is off");
                    report.warning(Check::Cluster, message, SECURE);
                }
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
                let remedy = "run `cfgctl doctor` with --endpoints and the options for TLS and the login";
                report.unexamined(
                    Check::Cluster,
                    format!("{name} refuses this client ({})", error.message),
                    remedy,
                );
            }
            Err(error) => report.warning(
                Check::Cluster,
                format!("{name} does not answer ({})", error.message),
                &format!(
                    "start or repair it, or remove it with `cfgctl member remove {:x}`",
                    member.id
                ),
            ),
        }
    }
}

/// Reports the version in a member's metrics. Its status has only the version of etcd's API.
fn report_version(name: &str, metrics: Option<&str>, report: &mut Report) {
    match metrics.and_then(version_in) {
        Some(version) => report.version(name, version),
        None => report.unexamined(
            Check::Versions,
            format!("{name} does not show a version of cfgstore"),
            "run `cfgstored --version` on its host, unless it is an etcd",
        ),
    }
}

fn lacks_secure_flag(metrics: &str) -> bool {
    metrics.lines().any(|line| line == "cfgstore_secure 0")
}

/// Returns whether other hosts can use a URL.
fn is_remote(url: &str) -> bool {
    let own = ["://127.", "://[::1]:", "://localhost:"];
    url.starts_with("http") && !own.iter().any(|host| url.contains(host))
}

fn version_in(metrics: &str) -> Option<&str> {
    let line = metrics
        .lines()
        .find(|line| line.starts_with("cfgstore_build_info{"))?;
    line.split_once("cfgstore_version=\"")?.1.split('"').next()
}

/// Adds the warnings that the verdict lacks, such as those about the certificate of a client.
fn report_warnings(server: &str, status: &Status, known_findings: &[Finding], report: &mut Report) {
    for warning in &status.warnings {
        let found = health::of_warning(warning.code, format!("{server}: {}", warning.message));
        let is_stall = |finding: &Finding| finding.topic == Topic::Stall.name();
        let repeats = |finding: &Finding| {
            finding.message.contains(&warning.message) || (is_stall(finding) && is_stall(&found))
        };
        if !known_findings.iter().any(repeats) {
            report_finding(server, found, report);
        }
    }
}

/// Adds a finding of the cluster to the report, unless it is mere advice.
fn report_finding(store: &str, finding: Finding, report: &mut Report) {
    let level = match health::Level::of(&finding.level) {
        Some(health::Level::Problem) => Level::Problem,
        Some(health::Level::Warning) => Level::Warning,
        _ => return,
    };
    let (check, message) = match Topic::of(&finding.topic) {
        Some(Topic::Certificate) => (Check::Certificates, finding.message),
        Some(Topic::Mirror) => (Check::Mirror, finding.message),
        Some(Topic::Leader) => (Check::Cluster, format!("{store} has no leader, so writes fail")),
        _ => (Check::Cluster, finding.message),
    };
    let remedy = Some(&*finding.remedy).filter(|remedy| !remedy.is_empty());
    report.add(
        level,
        check,
        message,
        remedy.unwrap_or("see `cfgctl cluster status`"),
    );
}
