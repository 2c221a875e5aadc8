//! The verdict on a store's health, and whether a program can reach its members.

use std::time::Duration;

use cfgstore_client::health::{self, Finding, INIT_AUTH, NodeState, RENEW, Topic};
use cfgstore_client::{Address, Client, Error, ErrorCode, ErrorKind, Member, Options, Status};
use tokio::task::JoinSet;

use super::finding::{Check, Level, Report};
use crate::joined::Joined;
use crate::steps::health::find;

const START_MEMBERS: &str =
    "start the members that are down, and check the network between this host and them";
const SECURE: &str = "turn on TLS and users, and then restart each member with ETCD_SECURE=true; see \"Close an \
    existing cluster\" in docs/manual-cluster.md";

/// Returns the id of the cluster if it answers, or 0 if the answers lack it.
pub async fn examine(program: &str, store: &str, mut options: Options, report: &mut Report) -> Option<u64> {
    options.autostart = false;
    if let Address::Agent(members) = options.address {
        options.address = Address::Members(members);
    }
    let mut has_joined = false;
    let login = match (&options.credentials, &options.address) {
        (Some(_), _) => "check its user and password, and the roles of that user",
        (None, Address::Members(_)) => "give it a user and a password file, or a client certificate",
        (None, _) => "give it a rule with --local-access, whose roles must exist",
    };
    if let Ok(client) = Client::new(options.clone())
        && let Some(joined) = Joined::of(&client).await
    {
        if let Some((message, remedy)) = joined.disconnection().await {
            report.problem(Check::Cluster, message, &remedy);
            return None;
        }
        has_joined = true;
    }
    let answer = async {
        let client = Client::new(options)?;
        let status = tokio::select! {
            status = client.status() => status?,
            Some(error) = refusal_of_closed(client.options()) => return Err(error),
        };
        Ok::<_, Error>((status, find(&client).await?, client))
    };
    let (status, verdict, client) = match answer.await {
        Ok(answer) => answer,
        Err(error) => {
            let (check, remedy) = match error.kind {
                _ if error.code == Some(ErrorCode::CertificateExpired) => (Check::Certificates, RENEW),
                ErrorKind::Tls => (
                    Check::Certificates,
                    "check the authority, and the certificates of both sides",
                ),
                ErrorKind::Unauthenticated | ErrorKind::Denied => (Check::Permissions, login),
                _ if error.code == Some(ErrorCode::AuthDisabled) => (Check::Cluster, INIT_AUTH),
                ErrorKind::InvalidArgument => (Check::Cluster, "correct that setting"),
                _ => (Check::Cluster, START_MEMBERS),
            };
            report.problem(
                check,
                format!("{program} cannot use {store}: {}", error.cause_first()),
                remedy,
            );
            return None;
        }
    };
    let known = &verdict.findings;
    if status.leader_id != 0 && known.iter().all(|it| it.topic != Topic::Leader.name()) {
        let message = format!("{store} has a leader (revision {})", status.revision);
        report.ok(Check::Cluster, message);
    }
    known.iter().for_each(|it| show(store, it.clone(), report));
    // The host's programs have no certificate for the members, and need none.
    if has_joined {
        for member in verdict
            .members
            .iter()
            .filter(|it| it.state == NodeState::Up.name())
        {
            report.ok(Check::Cluster, format!("member {} is up", member.name));
            report.version(&format!("member {}", member.name), &member.version);
        }
        return Some(client.cluster_id());
    }
    // The ports of a closed cluster would only repeat its warning.
    let is_closed = status
        .warnings
        .iter()
        .any(|it| it.code == Some(ErrorCode::AuthDisabled));
    match client.members().await {
        Ok(list) if !is_closed && (list.members.len() > 1 || status.agent.is_none()) => {
            examine_members(&client, list.members, known, report).await;
        }
        Ok(_) => report_warnings(store, &status, known, report),
        Err(error) => {
            report_warnings(store, &status, known, report);
            let message = format!("the members of {store} are unknown ({})", error.message);
            report.unexamined(
                Check::Cluster,
                message,
                "run `cfgctl endpoint status` with their addresses",
            );
        }
    }
    Some(client.cluster_id())
}

/// Finds out early that an agent's members wait for `auth init`. A client retries that error until its timeout.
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

async fn examine_members(client: &Client, members: Vec<Member>, known: &[Finding], report: &mut Report) {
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
                report_warnings(&name, &status, known, report);
                let lacks_flag = |page: &str| page.lines().any(|line| line == "cfgstore_secure 0");
                if metrics.as_deref().is_some_and(lacks_flag)
                    && member.client_urls.iter().any(|url| is_remote(url))
                {
                    let message =
                        format!("{name} runs without --secure, so it is open whenever authentication is off");
                    report.warning(Check::Cluster, message, SECURE);
                }
                // The status has only the version of etcd's API.
                match metrics.as_deref().and_then(version_in) {
                    Some(version) => report.version(&name, version),
                    None => report.unexamined(
                        Check::Versions,
                        format!("{name} does not show a version of cfgstore"),
                        "run `cfgstored --version` on its host, unless it is an etcd",
                    ),
                }
            }
            // A program that uses the host's socket needs no certificate and no password.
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
fn report_warnings(server: &str, status: &Status, known: &[Finding], report: &mut Report) {
    for warning in &status.warnings {
        let found = health::of_warning(warning.code, format!("{server}: {}", warning.message));
        let is_stall = |it: &Finding| it.topic == Topic::Stall.name();
        let repeats =
            |it: &Finding| it.message.contains(&warning.message) || is_stall(it) && is_stall(&found);
        if !known.iter().any(repeats) {
            show(server, found, report);
        }
    }
}

fn show(store: &str, finding: Finding, report: &mut Report) {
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
    let remedy = Some(&*finding.remedy).filter(|it| !it.is_empty());
    report.add(
        level,
        check,
        message,
        remedy.unwrap_or("see `cfgctl cluster status`"),
    );
}
