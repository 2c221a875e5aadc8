//! Decides whether the cluster is healthy, and what its operator should do. It needs no leader.

mod hosts;
mod members;
pub(super) mod probe;

use std::sync::Arc;

use cfgstore_join::{now, pb};
use cfgstore_store::AlarmKind;
use futures_util::future::join_all;
use tonic::Response;

use super::hosts::Hosts;
use super::join::records::Records;
use crate::context::Context;
use crate::grpc::{Reply, Request};
use crate::host::mirror::Mirror;
use crate::tasks::Tasks;

const PROBLEM: &str = "problem";
const WARNING: &str = "warning";
const ADVICE: &str = "advice";
const CA_WARNING_SECS: u64 = 180 * 24 * 3_600;

pub(crate) struct StatusService {
    ctx: Arc<Context>,
    hosts: Arc<Hosts>,
    mirror: Mirror,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    hosts: &Arc<Hosts>,
    tasks: &mut Tasks,
) -> StatusService {
    tasks.spawn(probe::respond(ctx.clone(), mirror.clone()));
    let (ctx, hosts, mirror) = (ctx.clone(), hosts.clone(), mirror.clone());
    StatusService { ctx, hosts, mirror }
}

fn finding(level: &str, message: impl Into<String>, remedy: &str) -> pb::ClusterFinding {
    pb::ClusterFinding {
        level: level.to_owned(),
        message: message.into(),
        remedy: remedy.to_owned(),
    }
}

impl StatusService {
    pub async fn status(&self, request: Request<pb::ClusterStatusRequest>) -> Reply<pb::ClusterStatus> {
        let (ctx, known) = (self.ctx.clone(), self.hosts.clone());
        let state = ctx.serializable_as_root(&request.caller()).await?;
        let members = ctx.member.members();
        let reports = join_all(members.iter().map(|it| probe::ask(&ctx, &self.mirror, it.id))).await;
        let judge = move || {
            let mut status = pb::ClusterStatus {
                has_tokens: ctx.config.node.is_some(),
                ..Default::default()
            };
            // A cluster that is set up by hand may have the records of a restored snapshot.
            let records = ctx.config.node.as_ref().map(|_| Records::of(&state));
            let records = records.unwrap_or_default();
            members::judge(&ctx, &records, members.iter().zip(reports).collect(), &mut status);
            hosts::judge(&ctx, &records, &known, &mut status);
            for alarm in state.alarms() {
                let is_corrupt = alarm.kind == AlarmKind::Corrupt;
                let (member_id, kind) = (alarm.member_id, if is_corrupt { "CORRUPT" } else { "NOSPACE" });
                let member = members.iter().find(|it| it.id == member_id);
                let name = member.map_or(format!("{member_id:x}"), |it| it.name.clone());
                let message = format!("the alarm {kind} of member {name} stops writes");
                let remedy = cfgstore_client::Alarm { member_id, kind }.remedy();
                status.findings.push(finding(PROBLEM, message, remedy));
            }
            status.findings.extend(judge_ca(&records, &status));
            status.findings.extend(judge_tokens(&records));
            status.findings.extend(
                ctx.secrets
                    .unsaved_warning(&state)
                    .map(|it| finding(WARNING, it, "")),
            );
            let rank = |it: &pb::ClusterFinding| (it.level != PROBLEM, it.level != WARNING);
            status.findings.sort_by_key(rank);
            status.healthy = status.findings.iter().all(|it| it.level != PROBLEM);
            Response::new(status)
        };
        self.ctx.short_work.run(judge).await
    }
}

fn judge_ca(records: &Records, status: &pb::ClusterStatus) -> Option<pb::ClusterFinding> {
    let awaited = records.awaited_members().join(", ");
    if !awaited.is_empty() {
        let message = format!("the old CA is still trusted, because its rotation waits for {awaited}");
        let remedy = "start each, or run `cfgctl cluster remove NAME`";
        return Some(finding(WARNING, message, remedy));
    }
    (status.has_tokens && status.ca_expires < now() + CA_WARNING_SECS)
        .then(|| finding(WARNING, "the CA expires soon", "run `cfgctl cluster rotate-ca`"))
}

/// A token leads only to the members that existed when it was created.
fn judge_tokens(records: &Records) -> Option<pb::ClusterFinding> {
    let members = records
        .nodes()
        .filter_map(|it| Some(it.1.address.as_ref()?.endpoint()));
    let members = Vec::from_iter(members);
    let outdated = records.tokens.iter().filter(|(_, it)| {
        let known = members.iter().filter(|at| it.endpoints.contains(at)).count();
        it.max_uses.is_none() && it.check_usable().is_ok() && known <= members.len() / 2
    });
    let ids = Vec::from_iter(outdated.map(|it| it.0.as_str())).join(", ");
    let message = format!("these reusable tokens have the addresses of too few of today's members: {ids}");
    let remedy = "replace each with `cfgctl token create`, and then revoke it";
    (!ids.is_empty()).then(|| finding(WARNING, message, remedy))
}
