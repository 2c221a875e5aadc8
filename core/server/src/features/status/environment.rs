//! Answers `cfgctl env status`: has every process on every host got the stored values of an environment's variables?
//!
//! Each host reports a fingerprint of the values that it has, and names the processes that still run with older ones. A
//! host is current only by its own recent report, so one that should have reported and has not is listed too. None of
//! this concerns the cluster's health.
//!
//! A *laggard* is the process or cause behind a finding. A *remark* is any other observation, such as a missing
//! worker. A *scan* is a host's periodic inspection of its processes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::Message;
use cfgstore_client::environment::Name;
use cfgstore_common::{join_abbreviated, prefix_range_end};
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{HOST_USER_PREFIX, now, pb};
use cfgstore_link_values::wording::{
    DISPLACED, LOST, describe_ended_container, describe_laggard, describe_remark, is_warning, state_of_host,
};
use cfgstore_link_values::{Cause, EnvironmentTag, Fingerprint, RemarkKind, ValuesId, new_laggard};
use cfgstore_os::Machine;
use cfgstore_server_base::errors;
use cfgstore_store::{KeyRange, State};
use futures_util::future::join_all;
use tonic::Status;

use super::probe;
use super::processes::{HostKey, Processes, REPORT_TIMEOUT, is_reporting};
use super::wording::{self, UnknownReason};
use crate::context::Context;
use crate::features::environments::exported;
use crate::features::environments::forgotten::Forgotten;
use crate::features::hosts::{Hosts, ReceivedReport, incompleteness_reason, may_read_any};
use crate::features::join::records::JoinRecords;

/// How long an ended container may still be restarted. Kubernetes waits for up to five minutes before it does so.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(360);
/// A host could report thousands of findings, and each becomes two sentences.
const MAX_FINDINGS_PER_HOST: usize = 20;

/// Handles the call. The caller needs the permission to write the environment's variables, even if they are read-only
/// for it. A caller who waits for its write of one variable needs only that permission, and then gets no details.
pub(super) async fn environment_status(
    ctx: &Arc<Context>,
    hosts: &Arc<Hosts>,
    request: Request<pb::EnvironmentStatusRequest>,
) -> Reply<pb::EnvironmentStatus> {
    let call = request.call();
    let request = request.into_inner();
    let name = parse_name(&request.environment)?;

    // The folder's own key holds the environment's declaration, so the variables begin just after it.
    let first_key = name.key("\0").into_bytes();
    let range_end = prefix_range_end(name.folder().as_bytes());
    let mut hides_details = false;
    let state = ctx
        .read(&call.caller, |access| {
            if request.only_is_held {
                return access.check_read(KeyRange::new(&first_key, &range_end));
            }
            let on_all = access.check_write_permission(KeyRange::new(&first_key, &range_end));
            hides_details = on_all.is_err() && request.written_key.starts_with(name.folder().as_bytes());
            if hides_details {
                access.check_write_permission(KeyRange::Single(&request.written_key))
            } else {
                on_all
            }
        })
        .await?;
    check_declared(&state, &name)?;

    let mut absent = Vec::new();
    if !request.only_is_held {
        absent = find_absent_members(ctx, &hosts.latest_reports(Instant::now())).await;
    }
    let worker_ctx = ctx.clone();
    let hosts = hosts.clone();
    let build_status = move || {
        let variables = state.variables(&name);
        let entries = variables.iter().map(|record| (record.key(), record.value()));
        let query = EnvironmentQuery {
            tag: EnvironmentTag::of(&name),
            stored: Fingerprint::of_entries(&name, entries),
            lost_after: Some(Duration::from_secs(request.lost_after_secs)).filter(|limit| !limit.is_zero()),
            keys: KeyRange::new(&first_key, &range_end),
            forgotten: Forgotten::of(&state, &name),
            state: &state,
            name,
        };
        let mut status = query.build_status(&worker_ctx, &hosts, absent);
        if hides_details {
            hide_details(&mut status, &query.name);
        }
        if request.only_is_held {
            let mut findings = status.hosts.iter().flat_map(|host| &host.findings);
            let is_held = findings.any(|finding| finding.cause == DISPLACED);
            status = pb::EnvironmentStatus {
                is_held,
                ..Default::default()
            };
        }
        let is_read = true;
        bounded(status, is_read)
    };
    ctx.short_work.run(build_status).await?
}

/// Removes the names of processes, files and variables, and keeps what a wait needs.
fn hide_details(status: &mut pb::EnvironmentStatus, name: &Name) {
    let mut findings = Vec::from_iter(&mut status.warnings);
    for host in &mut status.hosts {
        host.warnings.clear();
        host.requests.clear();
        findings.extend(&mut host.findings);
    }
    for finding in findings {
        wording::word_without_details(finding, name);
    }
}

pub(super) fn parse_name(environment: &str) -> Result<Name, Status> {
    environment
        .parse::<Name>()
        .map_err(|error| errors::invalid(Message::ending_in(&error, error.problem.hint())))
}

pub(super) fn check_declared(state: &State, name: &Name) -> Result<(), Status> {
    if state.has_environment(name) {
        return Ok(());
    }
    let is_restored = !state.ancestors().is_empty();
    Err(wording::unknown_environment_error(name, is_restored))
}

/// Names the members that have no report and are down.
///
/// A member without a report either keeps no mirror, and so serves no application, or has been down for so long that
/// its report is forgotten. Asking it tells which.
async fn find_absent_members(ctx: &Context, entries: &[Arc<ReceivedReport>]) -> Vec<String> {
    let is_report_of = |entry: &ReceivedReport, name: &str| {
        let readers = entry.report.local_readers.as_ref();
        entry.user.is_none()
            && (entry.report.name == name || readers.is_some_and(|readers| readers.member == name))
    };
    let members = ctx.member.members();
    let probes = members
        .iter()
        .filter(|member| member.id != ctx.member_id && !member.name.is_empty())
        .filter(|member| !entries.iter().any(|entry| is_report_of(entry, &member.name)))
        .map(|member| async move {
            match probe::fetch_remote_report(ctx, member.id).await {
                Some(_report) => None,
                None => Some(member.name.clone()),
            }
        });
    join_all(probes).await.into_iter().flatten().collect()
}

/// The environment that a call asks about.
struct EnvironmentQuery<'a> {
    name: Name,
    /// The hash of the name, by which reports refer to the environment.
    tag: EnvironmentTag,
    /// The hash of the values in the store.
    stored: Fingerprint,
    /// The keys of the variables.
    keys: KeyRange<'a>,
    state: &'a State,
    forgotten: Forgotten,
    /// A host that is silent for longer counts as lost, so that the caller stops waiting for it. `None` means that no
    /// host ever does.
    lost_after: Option<Duration>,
}

/// The facts about the environment in one host's last report.
struct HostFacts<'a> {
    entry: &'a ReceivedReport,
    /// The report's part about this environment. A host that does not use the environment has none.
    usage: Option<&'a pb::EnvironmentUsage>,
    /// The time since the report.
    silence: Duration,
    /// The age of the host's last scan of its processes when it reported. It is capped at [`REPORT_TIMEOUT`], and that
    /// value means that the scan is stuck.
    scan_age: Duration,
    is_reporting: bool,
    /// The host is a container whose worker has recently failed to start with the stored values.
    has_failed_worker: bool,
}

impl HostFacts<'_> {
    /// Returns whether the host's scan of its processes is too old to show anything.
    fn is_scan_stuck(&self) -> bool {
        self.scan_age == REPORT_TIMEOUT
    }

    /// Returns whether a recent and complete scan has shown that nothing on the host uses the environment.
    fn is_environment_unused(&self) -> bool {
        let is_complete = self.entry.report.usage.as_ref().is_some_and(|all| !all.is_cut);
        self.usage.is_none() && !self.has_failed_worker && !self.is_scan_stuck() && is_complete
    }
}

/// How far the stored values have got on one host.
enum Progress<'a> {
    Unknown(UnknownReason<'a>),
    /// The host itself lacks the values, or has not scanned its processes yet.
    Arriving,
    /// The host's report does not show which values its processes have.
    UnseenProcesses,
    /// The host has listed its processes, of which some may still have older values.
    Scanned(&'a pb::EnvironmentUsage),
}

impl EnvironmentQuery<'_> {
    /// Returns whether a host with this user may read any of the variables.
    fn may_read(&self, user: Option<String>) -> bool {
        may_read_any(self.state, user, self.keys)
    }

    /// Builds the response. `absent` names the members that have no report.
    fn build_status(&self, ctx: &Context, hosts: &Hosts, mut absent: Vec<String>) -> pb::EnvironmentStatus {
        let began = Instant::now();
        let entries = hosts.latest_reports(began);
        let processes = Processes::new(ctx, &entries);
        let has_overflowed = hosts
            .overflowed_reports(began)
            .iter()
            .any(|entry| self.may_read(entry.user.clone()));
        let mut status = pb::EnvironmentStatus {
            incomplete: incompleteness_reason(has_overflowed, hosts.have_agents_had_time_to_report(began))
                .into(),
            is_restored: !self.state.ancestors().is_empty(),
            marks_transient: true,
            warnings: self.outdated_copy_finding().into_iter().collect(),
            ..Default::default()
        };

        // A container without a volume returns from a restart with its host name, but as another host.
        let running = entries.iter().filter(|entry| is_reporting(entry));
        let running_containers = BTreeSet::from_iter(running.map(|entry| &entry.report.container_name));
        for (host, machines) in &processes.by_host {
            for entry in machines {
                let report = &entry.report;
                let has_returned = report.stopped
                    && report.left_worker != 0
                    && running_containers.contains(&report.container_name);
                if !has_returned {
                    self.add_host(host, entry, &mut status);
                }
            }
        }

        let records = JoinRecords::of(self.state);
        absent.extend(self.find_absent_hosts(ctx, &records, &processes));
        for name in BTreeSet::from_iter(absent) {
            let reason = if records.unheard.contains_key(&name) {
                UnknownReason::NoReportSinceRestore { name: &name }
            } else {
                UnknownReason::NoReport
            };
            let findings = vec![reason.into_finding(Machine::Host, /* has_joined */ true)];
            // A host without a report has been silent for as long as this member has accepted reports.
            let state = self.host_state_name(&findings, hosts.time_accepting_reports(began));
            status.hosts.push(pb::EnvironmentOnHost {
                name,
                state,
                findings,
                ..Default::default()
            });
        }

        status.hosts.sort_by(|one, other| one.name.cmp(&other.name));
        status
    }

    /// Names the application hosts that may use the environment, but have no report.
    fn find_absent_hosts(&self, ctx: &Context, records: &JoinRecords, processes: &Processes) -> Vec<String> {
        let members = ctx.member.members();
        let is_unreported_host = |name: &str| {
            processes.reports_of_node(name).is_empty() && members.iter().all(|member| member.name != name)
        };

        let mut absent = Vec::new();
        for (_, node) in records.nodes() {
            // A permanent host is always expected. An ephemeral one, such as a container, is expected only if it was
            // seen recently: after its end, its identity stays in the store for longer than its report is kept.
            let may_run = node.forget_after_secs.is_none() || now() < node.seen + REPORT_TIMEOUT.as_secs();
            if may_run
                && is_unreported_host(&node.name)
                && self.may_read(Some(format!("{HOST_USER_PREFIX}{}", node.name)))
            {
                absent.push(node.name.clone());
            }
        }
        // `unheard` has the hosts from before a restore that have not reported since. They may still serve old values.
        for (name, record) in &records.unheard {
            if record.may_serve(self.name.as_str()) && is_unreported_host(name) {
                absent.push(name.clone());
            }
        }
        absent
    }

    /// Returns a finding if secrets have changed since the last `cfgctl env export --outage-copy`.
    fn outdated_copy_finding(&self) -> Option<pb::UsageFinding> {
        let secrets = join_abbreviated(exported::outdated_secrets(self.state, &self.name));
        if secrets.is_empty() {
            return None;
        }
        Some(wording::outdated_copy_finding(&self.name, &secrets))
    }

    /// Returns the name of a host's state. A host that has been silent beyond the caller's limit is lost.
    fn host_state_name(&self, findings: &[pb::UsageFinding], silence: Duration) -> String {
        if self.lost_after.is_some_and(|limit| silence > limit) {
            return LOST.into();
        }
        state_of_host(findings).into()
    }

    /// Adds a host that has reported, unless the environment does not concern it.
    fn add_host(&self, host: &HostKey<'_>, entry: &ReceivedReport, status: &mut pb::EnvironmentStatus) {
        let report = &entry.report;
        let facts = self.extract_facts(entry);
        if self.forgotten.has_host(report) || (facts.usage.is_none() && !self.may_read(entry.user.clone())) {
            return;
        }
        // A container's programs end before its agent, so a container that has stopped has no old values.
        let is_container = report.container != 0;
        if report.stopped && is_container && !facts.has_failed_worker {
            status.hosts.extend(self.ended_container(host.name, entry));
            return;
        }

        // The answer is as old as the oldest scan on which it rests.
        let is_fresh = facts.is_reporting && !facts.is_scan_stuck();
        if is_fresh {
            let age = facts.silence + facts.scan_age;
            status.age_ms = status.age_ms.max(age.as_millis() as u64);
        }
        if facts.is_environment_unused() {
            return;
        }

        let machine = if is_container {
            Machine::Container
        } else {
            Machine::Host
        };
        let progress = self.host_progress(&facts);
        let current = match progress {
            Progress::Scanned(usage) => usage.current,
            _ => 0,
        };
        let mut findings = self.progress_findings(progress, machine, host.manual.is_none());
        let arriving = self.host_finding(Cause::Arriving).cause;
        let unsaved = self.host_finding(Cause::Unsaved).cause;
        status.is_arriving |= findings.iter().any(|finding| finding.cause == arriving);
        for finding in &mut findings {
            // The advice differs between a host and a container.
            finding.next_step = machine.adapt_hint(&finding.next_step);
            if !facts.is_reporting && (facts.has_failed_worker || host.manual.is_some()) {
                wording::advise_forgetting(finding, &self.name, wording::Gone::Host, host.name);
            }
            if report.cannot_save && finding.cause == unsaved {
                finding.is_transient = false;
            }
        }

        let mut listed = pb::EnvironmentOnHost {
            name: host.name.into(),
            data_dir: report.data_dir.clone(),
            container: report.container_name.clone(),
            current,
            findings,
            ..Default::default()
        };
        if let Some(usage) = facts.usage
            && is_fresh
        {
            self.add_remarks(&mut listed, report, &usage.remarks, machine);
        }
        let silence = if facts.is_reporting {
            Duration::ZERO
        } else {
            facts.silence
        };
        listed.state = self.host_state_name(&listed.findings, silence);
        status.hosts.push(listed);
    }

    fn extract_facts<'e>(&self, entry: &'e ReceivedReport) -> HostFacts<'e> {
        let silence = entry.received.elapsed();
        let all_usage = entry.report.usage.as_ref();
        let stored_values = ValuesId {
            tag: self.tag,
            fingerprint: self.stored,
        };
        HostFacts {
            entry,
            usage: all_usage.and_then(|all| {
                all.environments
                    .iter()
                    .find(|usage| EnvironmentTag(usage.tag) == self.tag)
            }),
            silence,
            scan_age: Duration::from_millis(all_usage.map_or(0, |all| all.age_ms)).min(REPORT_TIMEOUT),
            is_reporting: is_reporting(entry),
            // `failed_worker` packs the environment's tag and the fingerprint of the values that the worker had into
            // one number, as `pack` does.
            has_failed_worker: entry.report.failed_worker == stored_values.pack()
                && silence < MAX_RESTART_DELAY,
        }
    }

    fn host_progress<'e>(&self, facts: &HostFacts<'e>) -> Progress<'e> {
        let report = &facts.entry.report;
        let secs = facts.silence.as_secs();
        if facts.has_failed_worker {
            return Progress::Unknown(UnknownReason::WorkerFailed { secs_ago: secs });
        }
        if report.stopped {
            return Progress::Unknown(UnknownReason::Stopped { secs_ago: secs });
        }
        if !facts.is_reporting {
            return Progress::Unknown(UnknownReason::Silent { secs });
        }
        // A host that has just started sends neither `usage` nor `local_readers`. It then lacks only `usage`, until its
        // first scan.
        if report.usage.is_none() && report.local_readers.is_none() {
            return Progress::Unknown(UnknownReason::Unreported);
        }
        if report.usage.is_none() {
            return Progress::Arriving;
        }

        let Some(usage) = facts.usage else {
            return Progress::UnseenProcesses;
        };
        if facts.is_scan_stuck() {
            return Progress::UnseenProcesses;
        }
        // The fingerprint is 0 if the host could not read the values. Its laggards then say why.
        let has_other_values = usage.values != 0 && Fingerprint(usage.values) != self.stored;
        if has_other_values && !cfgstore_link_values::is_holding(usage) {
            return Progress::Arriving;
        }
        Progress::Scanned(usage)
    }

    fn progress_findings(
        &self,
        progress: Progress<'_>,
        machine: Machine,
        has_joined: bool,
    ) -> Vec<pb::UsageFinding> {
        match progress {
            Progress::Unknown(reason) => vec![reason.into_finding(machine, has_joined)],
            Progress::Arriving => vec![self.host_finding(Cause::Arriving)],
            Progress::UnseenProcesses => vec![self.host_finding(Cause::UnseenProcesses)],
            Progress::Scanned(usage) => {
                let laggards = usage.laggards.iter().take(MAX_FINDINGS_PER_HOST);
                laggards
                    .map(|laggard| describe_laggard(&self.name, laggard))
                    .collect()
            }
        }
    }

    /// Returns the finding about a cause that concerns a whole host, and no single process.
    fn host_finding(&self, cause: Cause) -> pb::UsageFinding {
        describe_laggard(&self.name, &new_laggard(cause, ""))
    }

    /// Puts the remarks of a host's report into words, and sorts them by their effect on its state.
    fn add_remarks(
        &self,
        host: &mut pb::EnvironmentOnHost,
        report: &pb::HostReport,
        remarks: &[pb::Remark],
        machine: Machine,
    ) {
        for remark in remarks.iter().take(MAX_FINDINGS_PER_HOST) {
            if self.forgotten.has_workers(&host.name, report, remark) {
                continue;
            }
            let Some(mut finding) = describe_remark(&self.name, remark) else {
                continue;
            };
            finding.next_step = machine.adapt_hint(&finding.next_step);
            if remark.kind() == RemarkKind::WorkerLeft && !finding.is_transient {
                wording::advise_forgetting(&mut finding, &self.name, wording::Gone::Workers, &host.name);
            }

            if !finding.state.is_empty() {
                host.findings.push(finding);
            } else if is_warning(remark) {
                host.warnings.push(finding);
            } else {
                host.requests.push(finding);
            }
        }
    }

    /// Lists a container that has recently ended, because its worker failed, or exited in order to restart with new
    /// values.
    ///
    /// The container may stay down: Docker or Kubernetes keeps its restart delay even after the values are corrected,
    /// and may not restart the container at all.
    fn ended_container(&self, name: &str, entry: &ReceivedReport) -> Option<pb::EnvironmentOnHost> {
        let report = &entry.report;
        let silence = entry.received.elapsed();
        let belongs_to_environment = |values| ValuesId::unpack(values).tag == self.tag;
        let has_failed = belongs_to_environment(report.failed_worker);
        let has_left = belongs_to_environment(report.left_worker);
        if silence >= MAX_RESTART_DELAY || !(has_failed || has_left) {
            return None;
        }

        let mut finding = describe_ended_container(has_failed, silence);
        wording::advise_forgetting(&mut finding, &self.name, wording::Gone::Host, name);
        let findings = vec![finding];
        Some(pb::EnvironmentOnHost {
            name: name.into(),
            data_dir: report.data_dir.clone(),
            container: report.container_name.clone(),
            state: self.host_state_name(&findings, silence),
            findings,
            ..Default::default()
        })
    }
}
