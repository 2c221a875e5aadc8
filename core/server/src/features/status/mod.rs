//! Decides whether the cluster is healthy, and what its operator should do. It needs no leader.

mod address;
mod client_port;
mod environment;
mod hosts;
mod members;
pub(super) mod probe;
pub(super) mod processes;
mod reachable;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_client::health::{Finding, Level, Topic, conclude};
use cfgstore_common::IgnorePoison;
use cfgstore_join::{HOST_USER_PREFIX, now, pb};
use cfgstore_proto::ErrorCode::RecoveryKeyUnsaved;
use cfgstore_store::AlarmKind;
use futures_util::future::{join, join_all};
use tokio::sync::Notify;
use tonic::Response;

use super::hosts::Hosts;
use super::join::records::Records;
use crate::context::Context;
use crate::grpc::{Reply, Request};
use crate::host::mirror::Mirror;
use crate::metrics::{Collector, Samples, catalog};
use crate::tasks::Tasks;
use processes::Processes;

const DAY_SECS: u64 = 24 * 3_600;
const CA_WARNING_SECS: u64 = 180 * DAY_SECS;
const TOKEN_WARNING_SECS: u64 = 14 * DAY_SECS;
/// Limits the questions to other members that scrapes can cause.
const PROBE_PAUSE: Duration = Duration::from_secs(2);

type Answer = (Option<pb::MemberReport>, Option<client_port::Fault>);

pub(crate) struct StatusService {
    ctx: Arc<Context>,
    hosts: Arc<Hosts>,
    mirror: Mirror,
    /// The last answer of each other member. A scrape cannot wait for new ones, so it asks for the next scrape.
    answers: Mutex<HashMap<u64, Answer>>,
    scraped: Notify,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    hosts: &Arc<Hosts>,
    tasks: &mut Tasks,
) -> Arc<StatusService> {
    tasks.spawn(probe::respond(ctx.clone(), mirror.clone()));
    tasks.spawn(reachable::confirm(ctx.clone()));
    if let Some(address) = ctx.config.node.as_ref().and_then(|it| it.address.clone()) {
        tasks.spawn(address::watch(ctx.clone(), hosts.clone(), address));
    }
    let service = Arc::new(StatusService {
        ctx: ctx.clone(),
        hosts: hosts.clone(),
        mirror: mirror.clone(),
        answers: Mutex::default(),
        scraped: Notify::new(),
    });
    ctx.metrics.registry.register(&service);
    tasks.spawn(service.clone().follow_scrapes());
    service
}

impl StatusService {
    pub async fn status(
        self: &Arc<Self>,
        request: Request<pb::ClusterStatusRequest>,
    ) -> Reply<pb::ClusterStatus> {
        self.ctx.serializable_as_root(&request.caller()).await?;
        let (this, own) = (self.clone(), probe::own_report(&self.ctx, &self.mirror));
        self.ask_others().await;
        let judge = move || Response::new(this.judge(own));
        self.ctx.short_work.run(judge).await
    }

    pub async fn environment(
        &self,
        request: Request<pb::EnvironmentStatusRequest>,
    ) -> Reply<pb::EnvironmentStatus> {
        environment::status(&self.ctx, &self.hosts, request).await
    }

    pub async fn own_status(&self, request: Request<pb::ClusterStatusRequest>) -> Reply<pb::ClusterStatus> {
        let (ctx, entries) = (self.ctx.clone(), self.hosts.entries(Instant::now()));
        let user = request.caller().user.clone().unwrap_or_default();
        let judge = move || {
            let mut status = pb::ClusterStatus::default();
            let name = Some(user.strip_prefix(HOST_USER_PREFIX).unwrap_or_default());
            status.findings = hosts::faults(&ctx.member.state(), &Processes::new(&ctx, &entries), name);
            status.findings.extend(ctx.superseded_finding());
            Response::new(conclude(status))
        };
        self.ctx.short_work.run(judge).await
    }

    async fn follow_scrapes(self: Arc<Self>) {
        loop {
            self.scraped.notified().await;
            self.ask_others().await;
            tokio::time::sleep(PROBE_PAUSE).await;
        }
    }

    async fn ask_others(&self) {
        let (ctx, members) = (&*self.ctx, self.ctx.member.members());
        let others = Vec::from_iter(members.iter().filter(|it| it.id != ctx.member_id));
        let ask = |member| async move {
            match join(client_port::check(ctx, member), probe::ask_other(ctx, member.id)).await {
                (None, None) => (None, client_port::check_clock(ctx, member).await),
                (fault, report) => (report, fault),
            }
        };
        let answers = join_all(others.iter().copied().map(ask)).await;
        *self.answers.lock().ignore_poison() = others.iter().map(|it| it.id).zip(answers).collect();
    }

    fn judge(&self, own: pb::MemberReport) -> pb::ClusterStatus {
        let (ctx, entries) = (&*self.ctx, self.hosts.entries(Instant::now()));
        let (state, members) = (ctx.member.state(), ctx.member.members());
        let mut answers = self.answers.lock().ignore_poison().clone();
        // Nothing is known against a member that has not been asked yet.
        let unasked = pb::MemberReport {
            version: own.version.clone(),
            ..Default::default()
        };
        answers.insert(ctx.member_id, (Some(own), None));
        let reports = members.iter().map(|it| {
            let (report, port) = answers.remove(&it.id).unwrap_or((Some(unasked.clone()), None));
            (it, report, port)
        });
        let mut status = pb::ClusterStatus {
            has_tokens: ctx.config.node.is_some(),
            ..Default::default()
        };
        // A cluster that is set up by hand may have the records of a restored snapshot.
        let records = ctx.config.node.as_ref().map(|_| Records::of(&state));
        let (records, processes) = (records.unwrap_or_default(), Processes::new(ctx, &entries));
        members::judge(ctx, &records, &processes, reports.collect(), &mut status);
        hosts::judge(&records, &self.hosts, &processes, &mut status);
        status.findings.extend(hosts::faults(&state, &processes, None));
        for alarm in state.alarms() {
            let is_corrupt = alarm.kind == AlarmKind::Corrupt;
            let (member_id, kind) = (alarm.member_id, if is_corrupt { "CORRUPT" } else { "NOSPACE" });
            let member = members.iter().find(|it| it.id == member_id);
            let name = member.map_or(format!("{member_id:x}"), |it| it.name.clone());
            let message = format!("the alarm {kind} of member {name} stops writes");
            let remedy = cfgstore_client::Alarm { member_id, kind }.remedy();
            status.findings.push(Topic::Alarm.problem(message, remedy));
        }
        status.findings.extend(judge_ca(&records, &status));
        status.findings.extend(judge_tokens(&records));
        status.findings.extend(expiring_tokens(&records));
        let unsaved = ctx.secrets.unsaved_warning(&state);
        status
            .findings
            .extend(unsaved.map(|it| probe::finding(RecoveryKeyUnsaved, it, "")));
        let rotation = ctx.secrets.rotation_warning(&state);
        status
            .findings
            .extend(rotation.map(|it| Topic::Secrets.warning(it, "see docs/secrets.md")));
        // The other findings would advise repairs of a cluster that is about to be given up.
        if let Some(finding) = ctx.superseded_finding().or_else(|| ctx.membership_finding()) {
            status.findings = vec![finding];
        }
        conclude(status)
    }
}

impl Collector for StatusService {
    fn collect(&self, samples: &mut Samples) {
        self.scraped.notify_one();
        let findings = self.judge(probe::own_report(&self.ctx, &self.mirror)).findings;
        for topic in Topic::ALL {
            let is_about = |it: &&Finding| Topic::of(&it.topic).unwrap_or(Topic::Member) == *topic;
            let worst = findings.iter().find(is_about);
            let level = worst.and_then(|it| Level::of(&it.level)).unwrap_or(Level::Advice);
            samples.add(&catalog::HEALTH, &[&topic.name()], level as u64);
        }
    }
}

/// New machines and CI jobs fail once their reusable token has expired.
fn expiring_tokens(records: &Records) -> impl Iterator<Item = Finding> {
    records.tokens.iter().filter_map(|(id, it)| {
        let when = match it.expires.saturating_sub(now()) {
            _ if it.max_uses.is_some() => return None,
            0 if it.uses > 0 => "has expired".to_owned(),
            0 | TOKEN_WARNING_SECS.. => return None,
            1..=DAY_SECS => "expires within a day".to_owned(),
            secs => format!("expires within {} days", secs.div_ceil(DAY_SECS)),
        };
        let level = if it.uses > 0 {
            Level::Warning
        } else {
            Level::Advice
        };
        let message = format!("the reusable {} token {id} {when}", it.kind.name());
        let remedy = format!(
            "run `cfgctl token extend {id} --ttl 365d`, or `cfgctl token revoke {id}` if nothing needs it"
        );
        Some(Topic::Token.finding(level, message, &remedy))
    })
}

fn judge_ca(records: &Records, status: &pb::ClusterStatus) -> Option<Finding> {
    let awaited = records.awaited_members().join(", ");
    if !awaited.is_empty() {
        let message = format!("the old CA is still trusted, because its rotation waits for {awaited}");
        let remedy = "start each, or run `cfgctl cluster remove NAME`";
        return Some(Topic::Certificate.warning(message, remedy));
    }
    (status.has_tokens && status.ca_expires < now() + CA_WARNING_SECS)
        .then(|| Topic::Certificate.warning("the CA expires soon", "run `cfgctl cluster rotate-ca`"))
}

/// A token leads only to the members that existed when it was created.
fn judge_tokens(records: &Records) -> Option<Finding> {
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
    (!ids.is_empty()).then(|| Topic::Token.warning(message, remedy))
}
