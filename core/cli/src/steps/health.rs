//! Gets the verdict on health that `cluster status`, `doctor` and `hosts` show.

use std::time::Duration;

use cfgstore_client::health::{Finding, Topic, conclude, of_warning};
use cfgstore_client::{Client, ErrorKind, Result};
use cfgstore_common::printable;
use cfgstore_join::pb::{ClusterStatus, ClusterStatusRequest};
use cfgstore_os::Machine;
use serde_json::{Value, json};

use crate::joined::{Joined, ON_A_MEMBER};

const ASK_EACH: &str = "run `cfgctl endpoint health --cluster`";
/// A member waits two seconds for the others.
const MIN_TIMEOUT: Duration = Duration::from_secs(3);

/// Unlike [`find`], it does not ask for the agent's status, which makes a member keep a mirror and count as a host.
pub async fn ask_members(client: &Client) -> Result<ClusterStatus> {
    let mut patient = client.options().clone();
    patient.call_timeout = patient.call_timeout.max(MIN_TIMEOUT);
    Client::new(patient)?
        .cluster_status(&ClusterStatusRequest {})
        .await
}

/// For etcd, older servers and callers without permission, the result rests on one server's status and has no members.
pub async fn find(client: &Client) -> Result<ClusterStatus> {
    let (mut partial, joined) = (ClusterStatus::default(), Joined::of(client).await);
    let findings = &mut partial.findings;
    if let Some(joined) = &joined
        && let Some((message, remedy)) = joined.disconnection().await
    {
        findings.push(Topic::Host.problem(message, &remedy));
        return Ok(partial);
    }
    let (limit, remedy) = match ask_members(client).await {
        Err(error) if error.kind == ErrorKind::Denied => ("only administrators see more", ON_A_MEMBER),
        Err(error) if error.kind == ErrorKind::Unsupported => {
            ("an older server reports no details", ASK_EACH)
        }
        result => return result,
    };
    let status = client.status().await?;
    if status.leader_id == 0 {
        findings.push(Topic::Leader.problem("there is no leader", "start the missing members"));
    }
    if let Some(agent) = status.agent.filter(|it| it.publish_failed) {
        findings.push(Topic::Mirror.problem(agent.last_error, "run `cfgctl doctor`"));
    }
    for it in &status.alarms {
        let message = format!("the alarm {} of member {:x} stops writes", it.kind, it.member_id);
        findings.push(Topic::Alarm.problem(message, it.remedy()));
    }
    for it in status.warnings {
        findings.push(of_warning(it.code, it.message));
    }
    if joined.is_some() {
        let own = client.own_status(&ClusterStatusRequest {}).await;
        findings.extend(own.unwrap_or_default().findings);
    }
    findings.push(Topic::Member.advice(limit, remedy));
    Ok(conclude(partial))
}

pub fn to_text(it: &Finding) -> String {
    let arrow = if it.remedy.is_empty() { "" } else { "\n  -> " };
    let remedy = Machine::this().fit(&it.remedy);
    let (message, remedy) = (printable(&it.message), printable(&remedy));
    format!("{}: {message}{arrow}{remedy}", it.level)
}

pub fn to_json(it: &Finding) -> Value {
    json!({"level": it.level, "topic": it.topic, "message": it.message, "remedy": it.remedy})
}
