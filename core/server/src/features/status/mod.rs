//! Decides whether the cluster is healthy, and what its operator should do.
//!
//! `cfgctl cluster status`, the console and the health metric all show the findings that are collected here.
//!
//! Any member can answer, also without a leader: it asks the other members about themselves, and has the last report of
//! each host.

mod address;
mod client_port;
mod environment;
mod forget;
mod hosts;
mod members;
pub(super) mod probe;
pub(super) mod processes;
mod reachable;
mod wording;
mod writers;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_join::{HOST_USER_PREFIX, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_server_base::metrics::{Collector, Samples, catalog};
use cfgstore_store::State;
use cfgstore_vocabulary::{Finding, Level, Topic, conclude};
use futures_util::future::{join, join_all};
use tokio::sync::Notify;
use tonic::Response;

use super::hosts::Hosts;
use super::join::records::{JoinRecords, TokenRecord};
use crate::context::Context;
use crate::tasks::Tasks;
use members::{ProbeResult, ProbedMember};
use processes::Processes;
use wording::{ClusterFault, TokenExpiry};

const DAY_SECS: u64 = 24 * 3_600;
const CA_WARNING_SECS: u64 = 180 * DAY_SECS;
const TOKEN_WARNING_SECS: u64 = 14 * DAY_SECS;
/// Limits the probes of other members that scrapes of the metrics can cause.
const MIN_PROBE_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) struct StatusService {
    ctx: Arc<Context>,
    hosts: Arc<Hosts>,
    mirror: Mirror,
    /// The last probe of each other member. A scrape of the metrics cannot wait for new probes, so it uses these, and
    /// has them renewed for the next scrape.
    probe_results: Mutex<HashMap<u64, ProbeResult>>,
    /// Signals a scrape of the metrics.
    scraped: Notify,
}

pub(super) fn start(
    ctx: &Arc<Context>,
    mirror: &Mirror,
    hosts: &Arc<Hosts>,
    tasks: &mut Tasks,
) -> Arc<StatusService> {
    tasks.spawn(probe::answer_probes(ctx.clone(), mirror.clone()));
    tasks.spawn(reachable::detect_reachability(ctx.clone()));
    if let Some(address) = ctx.config.node.as_ref().and_then(|node| node.address.clone()) {
        tasks.spawn(address::monitor_address(ctx.clone(), hosts.clone(), address));
    }
    let service = Arc::new(StatusService {
        ctx: ctx.clone(),
        hosts: hosts.clone(),
        mirror: mirror.clone(),
        probe_results: Mutex::default(),
        scraped: Notify::new(),
    });
    ctx.metrics.registry.register(&service);
    tasks.spawn(service.clone().probe_after_scrapes());
    service
}

impl StatusService {
    pub async fn status(
        self: &Arc<Self>,
        request: Request<pb::ClusterStatusRequest>,
    ) -> Reply<pb::ClusterStatus> {
        self.ctx.serializable_as_root(&request.caller()).await?;
        let this = self.clone();
        let own_report = probe::own_report(&self.ctx, &self.mirror);
        self.probe_other_members().await;
        let build_status = move || Response::new(this.build_status(own_report));
        self.ctx.short_work.run(build_status).await
    }

    pub async fn environment(
        &self,
        request: Request<pb::EnvironmentStatusRequest>,
    ) -> Reply<pb::EnvironmentStatus> {
        environment::environment_status(&self.ctx, &self.hosts, request).await
    }

    pub async fn forget(&self, request: Request<pb::ForgetRequest>) -> Reply<pb::ForgetResponse> {
        forget::forget(&self.ctx, &self.hosts, request).await
    }

    /// Tells a joined host, which may not see the whole status, about its own faults.
    pub async fn own_status(&self, request: Request<pb::ClusterStatusRequest>) -> Reply<pb::ClusterStatus> {
        let ctx = self.ctx.clone();
        let entries = self.hosts.latest_reports(Instant::now());
        let user = request.caller().user.clone().unwrap_or_default();
        let build_status = move || {
            // Any other caller gets the empty name, which matches no host.
            let name = Some(user.strip_prefix(HOST_USER_PREFIX).unwrap_or_default());
            let mut findings =
                hosts::find_host_faults(&ctx.member.state(), &Processes::new(&ctx, &entries), name);
            findings.extend(ctx.superseded_finding());
            Response::new(conclude(pb::ClusterStatus::default(), findings))
        };
        self.ctx.short_work.run(build_status).await
    }

    /// Probes the other members again after each scrape of the metrics.
    async fn probe_after_scrapes(self: Arc<Self>) {
        loop {
            self.scraped.notified().await;
            self.probe_other_members().await;
            tokio::time::sleep(MIN_PROBE_INTERVAL).await;
        }
    }

    /// Probes all other members at once, and caches the results.
    async fn probe_other_members(&self) {
        let ctx = &*self.ctx;
        let members = ctx.member.members();
        let others = Vec::from_iter(members.iter().filter(|member| member.id != ctx.member_id));
        let probe_results = join_all(others.iter().map(|member| probe_member(ctx, member))).await;
        let ids = others.iter().map(|member| member.id);
        *self.probe_results.lock().ignore_poison() = ids.zip(probe_results).collect();
    }

    /// Pairs each member with the result of its last probe.
    fn attach_probe_results<'a>(
        &self,
        members: &'a [MemberInfo],
        own_report: pb::MemberReport,
    ) -> Vec<ProbedMember<'a>> {
        let mut probe_results = self.probe_results.lock().ignore_poison().clone();
        // A member that has not been asked yet counts as healthy. It needs a version for that, because a report without
        // one means that the member did not answer.
        let not_yet_probed = ProbeResult {
            report: Some(pb::MemberReport {
                version: own_report.version.clone(),
                ..Default::default()
            }),
            port_fault: None,
        };
        let own_result = ProbeResult {
            report: Some(own_report),
            port_fault: None,
        };
        probe_results.insert(self.ctx.member_id, own_result);

        let attach_result = |info: &'a MemberInfo| ProbedMember {
            info,
            probe: probe_results
                .remove(&info.id)
                .unwrap_or_else(|| not_yet_probed.clone()),
        };
        members.iter().map(attach_result).collect()
    }

    /// Builds the whole status from the cached probes and reports. It makes no request.
    fn build_status(&self, own_report: pb::MemberReport) -> pb::ClusterStatus {
        let ctx = &*self.ctx;
        let entries = self.hosts.latest_reports(Instant::now());
        let state = ctx.member.state();
        let members = ctx.member.members();
        let probed_members = self.attach_probe_results(&members, own_report);
        let has_tokens = ctx.config.node.is_some();
        // A cluster that is set up by hand may have the records of a restored snapshot. They do not count.
        let records = if has_tokens {
            JoinRecords::of(&state)
        } else {
            JoinRecords::default()
        };
        let processes = Processes::new(ctx, &entries);

        let mut status = pb::ClusterStatus {
            has_tokens,
            ..Default::default()
        };
        let mut findings =
            members::add_member_statuses(ctx, &records, &processes, probed_members, &mut status);
        findings.extend(hosts::add_host_statuses(
            &records,
            &self.hosts,
            &processes,
            &mut status,
        ));
        let all_hosts = None;
        findings.extend(hosts::find_host_faults(&state, &processes, all_hosts));

        let mut faults = alarm_faults(&state, &members);
        faults.extend(ca_fault(&records, &status));
        faults.extend(outdated_tokens_fault(&records));
        faults.extend(writers::find_unasked_writers(state.auth(), &records));
        faults.extend(
            records
                .tokens
                .iter()
                .filter_map(|(id, token)| expiring_token_fault(id, token)),
        );
        findings.extend(faults.into_iter().map(ClusterFault::into_finding));

        if let Some(warning) = ctx.secrets.unsaved_recovery_key_warning(&state) {
            findings.push(probe::finding_with_remedy(warning, ""));
        }
        findings.extend(ctx.unsealed_backups_finding(&state));
        if let Some(message) = ctx.secrets.unfinished_rotation_warning(&state) {
            findings.push(Topic::Secrets.warning("unfinished_rotation", message, "see docs/env/secrets.md"));
        }

        // If a restore has replaced this cluster, or the store still waits for one or for its data, show only that finding. The
        // others would advise repairs of a store that is about to be given up.
        if let Some(finding) = ctx.superseded_finding().or_else(|| ctx.membership_finding()) {
            findings = vec![finding];
        }
        conclude(status, findings)
    }
}

/// The health metric has the level of the worst finding about each topic.
impl Collector for StatusService {
    fn collect(&self, samples: &mut Samples) {
        self.scraped.notify_one();
        let findings = Finding::all_in(&self.build_status(probe::own_report(&self.ctx, &self.mirror)));
        for topic in Topic::ALL.iter().filter(|topic| !topic.is_only_for_doctor()) {
            let about_topic = findings.iter().filter(|finding| finding.topic == *topic);
            let value: u64 = match about_topic.map(|finding| finding.level).max() {
                Some(Level::Problem) => 2,
                Some(Level::Warning) => 1,
                _ => 0,
            };
            samples.add(&catalog::HEALTH, &[&topic.name()], value);
        }
    }
}

async fn probe_member(ctx: &Context, member: &MemberInfo) -> ProbeResult {
    let (mut port_fault, report) = join(
        client_port::check_client_port(ctx, member),
        probe::fetch_remote_report(ctx, member.id),
    )
    .await;
    // If the member is silent although its port is open, a wrong clock may be the cause.
    if port_fault.is_none() && report.is_none() {
        port_fault = client_port::check_clock(ctx, member).await;
    }
    ProbeResult { report, port_fault }
}

fn alarm_faults<'a>(state: &State, members: &[MemberInfo]) -> Vec<ClusterFault<'a>> {
    let mut faults = Vec::new();
    for alarm in state.alarms() {
        let member_id = alarm.member_id;
        let name = match members.iter().find(|member| member.id == member_id) {
            Some(member) => member.name.clone(),
            None => format!("{member_id:x}"),
        };
        faults.push(ClusterFault::Alarm {
            kind: alarm.kind,
            member_id,
            name,
        });
    }
    faults
}

/// Reports a rotation of the CA that still waits for some members, or else a CA that expires soon.
fn ca_fault<'a>(records: &JoinRecords, status: &pb::ClusterStatus) -> Option<ClusterFault<'a>> {
    let awaited = records.members_on_old_ca().join(", ");
    if !awaited.is_empty() {
        return Some(ClusterFault::RotationWaits { awaited });
    }
    if status.has_tokens && status.ca_expires < now() + CA_WARNING_SECS {
        return Some(ClusterFault::CaExpiresSoon);
    }
    None
}

/// Finds the reusable join tokens that no longer name a majority of the members. A token contains the addresses of the
/// members at the time of its creation. A token is reusable if its `max_uses` is `None`.
fn outdated_tokens_fault(records: &JoinRecords) -> Option<ClusterFault<'_>> {
    let addresses = records.nodes().filter_map(|(_, node)| node.address.as_ref());
    let endpoints = Vec::from_iter(addresses.map(|address| address.endpoint()));
    let is_outdated = |token: &TokenRecord| {
        let known = endpoints
            .iter()
            .filter(|endpoint| token.endpoints.contains(endpoint))
            .count();
        token.max_uses.is_none() && token.is_usable() && known <= endpoints.len() / 2
    };

    let outdated = records.tokens.iter().filter(|(_, token)| is_outdated(token));
    let ids = Vec::from_iter(outdated.map(|(id, _)| id.as_str())).join(", ");
    if ids.is_empty() {
        return None;
    }
    Some(ClusterFault::OutdatedTokens { ids })
}

/// Warns of the end of a reusable token, because new machines and CI jobs fail once their token has expired.
fn expiring_token_fault<'a>(id: &'a str, token: &TokenRecord) -> Option<ClusterFault<'a>> {
    if token.max_uses.is_some() {
        return None;
    }
    let was_used = token.uses > 0;
    let expiry = match token.expires.saturating_sub(now()) {
        // An expired token matters only if it was in use. One with much time left needs no warning yet.
        0 if was_used => TokenExpiry::Expired,
        0 | TOKEN_WARNING_SECS.. => return None,
        1..=DAY_SECS => TokenExpiry::WithinOneDay,
        secs => TokenExpiry::WithinDays(secs.div_ceil(DAY_SECS)),
    };
    Some(ClusterFault::ExpiringToken {
        id,
        kind: token.kind,
        expiry,
        was_used,
    })
}
