//! Gets the verdict on health that `cluster status`, `doctor` and `hosts` show.
//!
//! Normally a member gives it. Where none can or may, this module derives one from what is visible.

use std::time::Duration;

use cfgstore_client::{Client, ErrorKind, Result};
use cfgstore_common::printable;
use cfgstore_join::pb::{ClusterFinding, ClusterStatus, ClusterStatusRequest};
use cfgstore_os::Machine;
use cfgstore_vocabulary::{Finding, Topic, Warning, conclude};
use serde_json::{Value, json};

use crate::joined::{JoinedHost, RUN_STATUS_ON_MEMBER};

const CHECK_EACH_ENDPOINT: &str = "run `cfgctl endpoint health --cluster`";
/// The shortest timeout for a verdict. The member that gives it waits two seconds for the others.
const MIN_STATUS_TIMEOUT: Duration = Duration::from_secs(3);

/// Asks a member for its verdict, and for nothing else.
///
/// [`best_available_status`] also asks the local server for its agent status. That request has side effects on a
/// member: it starts a mirror (a copy of the keys in shared memory), and then counts as an application host.
pub async fn request_cluster_status(client: &Client) -> Result<ClusterStatus> {
    let mut options = client.options().clone();
    options.call_timeout = options.call_timeout.max(MIN_STATUS_TIMEOUT);
    Client::new(options)?
        .cluster_status(&ClusterStatusRequest {})
        .await
}

/// Returns the best verdict that is available. For etcd and for callers without permission, it rests on one
/// server's status and lists no members.
pub async fn best_available_status(client: &Client) -> Result<ClusterStatus> {
    let joined = JoinedHost::of(client).await;
    let mut findings = Vec::new();

    // A host that is cut off from its cluster cannot ask the members.
    if let Some(joined) = &joined
        && let Some(problem) = joined.find_disconnection(Topic::Host).await
    {
        findings.push(problem);
        return Ok(conclude(ClusterStatus::default(), findings));
    }

    // A verdict, or any other error, is final. These two errors lead to the partial verdict below.
    let (limitation, remedy) = match request_cluster_status(client).await {
        Err(error) if error.kind == ErrorKind::Denied => {
            ("only administrators see more", RUN_STATUS_ON_MEMBER)
        }
        Err(error) if error.kind == ErrorKind::Unsupported => {
            ("etcd reports no details", CHECK_EACH_ENDPOINT)
        }
        result => return result,
    };

    // The members have given no verdict, so judge the status of the one server that answers.
    let status = client.status().await?;
    if status.leader_id == 0 {
        findings.push(Topic::Leader.problem("no_leader", "there is no leader", "start the missing members"));
    }
    if let Some(agent) = status.agent.filter(|agent| agent.publish_failed) {
        findings.push(Topic::Mirror.problem("publish_failed", agent.last_error, "run `cfgctl doctor`"));
    }
    for alarm in &status.alarms {
        let message = format!(
            "the alarm {} of member {:x} stops writes",
            alarm.kind, alarm.member_id
        );
        findings.push(Topic::Alarm.problem("alarm", message, alarm.remedy()));
    }
    findings.extend(status.warnings.into_iter().map(Warning::into_finding));
    // The server of a host that has joined a cluster also reports findings about itself.
    if joined.is_some() {
        let own = client.own_status(&ClusterStatusRequest {}).await;
        findings.extend(Finding::all_in(&own.unwrap_or_default()));
    }
    findings.push(Topic::Member.advice("partial_status", limitation, remedy));
    Ok(conclude(ClusterStatus::default(), findings))
}

/// A finding is printed as it was sent, so that a level or a topic of a later version keeps its name.
pub fn to_text(finding: &ClusterFinding) -> String {
    let arrow = if finding.remedy.is_empty() { "" } else { "\n  -> " };
    let remedy = Machine::detect().adapt_hint(&finding.remedy);
    let remedy = printable(&remedy);
    let message = printable(&finding.message);
    format!("{}: {message}{arrow}{remedy}", finding.level)
}

pub fn to_json(finding: &ClusterFinding) -> Value {
    json!({"level": finding.level, "topic": finding.topic, "message": finding.message, "remedy": finding.remedy})
}
