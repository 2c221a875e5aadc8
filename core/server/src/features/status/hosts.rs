//! Decides the state of each application host for `cfgctl cluster status`, and finds the faults that any machine
//! reports.
//!
//! A host that has joined with a token has an identity in the store, so it is missed even if it has never reported.

use std::collections::BTreeMap;
use std::time::Instant;

use cfgstore_client::environment::{Name, check_name};
use cfgstore_client::seal::is_managed;
use cfgstore_common::join_abbreviated;
use cfgstore_join::{now, pb};
use cfgstore_store::State;
use cfgstore_vocabulary::{Finding, HostState, NodeState};

use super::processes::{HostKey, Processes, REPORT_TIMEOUT, is_reporting, ran_concurrently};
use super::wording::{HostFault, host_state_finding};
use crate::features::hosts::{Hosts, ReceivedReport};
use crate::features::join::records::{Identity, JoinRecords, JoinStage};

/// Limits the findings of one kind, where the hosts' reports could otherwise cause any number of them.
const MAX_FINDINGS_PER_KIND: usize = 10;
/// Limits how many links are taken from one report's list of links whose encryption keys the host lacks.
const MAX_KEYLESS_LINKS: usize = 16;

/// A host that the status lists. It has an identity, a report or both.
struct KnownHost<'a> {
    name: &'a String,
    identity: Option<&'a Identity>,
    /// Its last report.
    entry: Option<&'a ReceivedReport>,
}

/// Adds the hosts to the status, which must have the members already. Returns a finding for each state that needs
/// attention.
pub(super) fn add_host_statuses(
    records: &JoinRecords,
    host_reports: &Hosts,
    processes: &Processes,
    status: &mut pb::ClusterStatus,
) -> Vec<Finding> {
    let mut hosts = if status.has_tokens {
        joined_hosts(records, processes, &status.members)
    } else {
        reporting_hosts(processes)
    };
    hosts.sort_by_key(|host| host.name);

    let is_settled = host_reports.have_agents_had_time_to_report(Instant::now());
    let mut names_by_state = BTreeMap::<NodeState, Vec<String>>::new();
    for host in hosts {
        let state = host.state(processes, is_settled);
        // A host that may come and go gets a finding only if it runs and is behind.
        if state == NodeState::Behind || host.is_permanent() {
            names_by_state.entry(state).or_default().push(host.name.clone());
        }
        status.hosts.push(host.to_proto(state, processes));
    }

    let is_restored = !processes.ctx.member.state().ancestors().is_empty();
    names_by_state
        .into_iter()
        .filter_map(|(state, names)| host_state_finding(state, names, is_restored))
        .collect()
}

/// Returns each host that has joined with a token and is no member.
fn joined_hosts<'a>(
    records: &'a JoinRecords,
    processes: &'a Processes<'a>,
    members: &[pb::NodeStatus],
) -> Vec<KnownHost<'a>> {
    let is_member = |name: &str| members.iter().any(|member| member.name == name);
    let newest_report = |name| {
        let machines = processes.reports_of_node(name).iter().copied();
        machines.max_by_key(|entry| (is_reporting(entry), entry.received))
    };
    records
        .nodes()
        .filter(|(_, identity)| !is_member(&identity.name))
        .map(|(_, identity)| KnownHost {
            name: &identity.name,
            identity: Some(identity),
            entry: newest_report(&identity.name),
        })
        .collect()
}

/// Returns each machine that has reported. A cluster without tokens knows no others.
fn reporting_hosts<'a>(processes: &Processes<'a>) -> Vec<KnownHost<'a>> {
    let entries = processes.by_host.values().flatten().copied();
    entries
        .map(|entry| KnownHost {
            name: &entry.report.name,
            identity: None,
            entry: Some(entry),
        })
        .collect()
}

impl KnownHost<'_> {
    /// Returns whether the host is expected to stay. Those that the cluster forgets by itself may come and go.
    fn is_permanent(&self) -> bool {
        self.identity
            .is_some_and(|identity| identity.forget_after_secs.is_none())
    }

    /// `have_agents_had_time_to_report` says whether all hosts have had the time to report to this member.
    fn state(&self, processes: &Processes, is_settled: bool) -> NodeState {
        if self
            .identity
            .is_some_and(|identity| identity.stage == JoinStage::Joining)
        {
            return NodeState::Joining;
        }

        let has_just_started = self
            .entry
            .is_some_and(|entry| entry.report.uptime_ms / 1_000 < REPORT_TIMEOUT.as_secs());
        let was_just_seen = || {
            self.identity
                .is_some_and(|identity| now() < identity.seen + REPORT_TIMEOUT.as_secs())
        };
        // A host counts as behind or gone only if it has had a fair chance. Its state is unknown while this member has
        // not listened for long enough, or the host has only just started or been seen.
        match self.entry.map(|entry| processes.state(entry)) {
            Some(HostState::Stopped) => NodeState::Gone,
            Some(HostState::Current | HostState::Updating) => NodeState::Up,
            _ if !is_settled => NodeState::Unknown,
            Some(HostState::Behind) if has_just_started => NodeState::Unknown,
            Some(HostState::Behind) => NodeState::Behind,
            None if was_just_seen() => NodeState::Unknown,
            _ => NodeState::Gone,
        }
    }

    fn to_proto(&self, state: NodeState, processes: &Processes) -> pb::NodeStatus {
        // A host that is gone is `retired`, and so no fault, if it is ephemeral. Without join tokens, that holds if it
        // has announced its stop.
        let may_leave = match self.identity {
            Some(_) => !self.is_permanent(),
            None => self.entry.is_some_and(|entry| entry.report.stopped),
        };
        // A host that is up has also received the writes since its last report, so it has no lag.
        let lag = match self.entry {
            Some(entry) if state != NodeState::Up => processes.lag(entry).unwrap_or(0),
            _ => 0,
        };
        pb::NodeStatus {
            name: self.name.clone(),
            role: "host".to_owned(),
            state: state.name(),
            lag,
            certificate_expires: self.identity.map_or(0, |identity| identity.certificate_expires),
            version: self
                .entry
                .map(|entry| entry.report.version.clone())
                .unwrap_or_default(),
            retired: state == NodeState::Gone && may_leave,
            silent: state == NodeState::Gone && self.entry.is_some_and(|entry| !entry.report.stopped),
        }
    }
}

/// Finds cloned machines, full disks, overrides, useless access rules and links, and unreadable secrets. With
/// `only_host`, it looks at the joined host of that name. With `None`, it looks at all hosts and members.
pub(super) fn find_host_faults(
    state: &State,
    processes: &Processes,
    only_host: Option<&str>,
) -> Vec<Finding> {
    let mut faulty = FaultyHosts::default();
    for (&host, machines) in &processes.by_host {
        if only_host.is_none_or(|name| host == HostKey::joined(name)) {
            faulty.record_faults(host, machines);
        }
    }
    faulty.into_findings(state, processes)
}

/// The hosts that have each fault.
#[derive(Default)]
struct FaultyHosts<'a> {
    /// Several machines report under the host's identity.
    cloned: Vec<HostKey<'a>>,
    /// Several machines did so, and only one is left.
    masked_by_clone: Vec<HostKey<'a>>,
    failing_to_decrypt: Vec<HostKey<'a>>,
    unable_to_save: Vec<HostKey<'a>>,
    /// Each host comes with its report, which names the role.
    lacking_role: Vec<(HostKey<'a>, &'a ReceivedReport)>,
    /// These are grouped by the environment and the list of overridden variables.
    overriding: BTreeMap<(Name, String), Vec<HostKey<'a>>>,
    /// These are grouped by an environment that they have linked, and whose keys they lack.
    keyless: BTreeMap<Name, Vec<HostKey<'a>>>,
}

impl<'a> FaultyHosts<'a> {
    /// Notes the faults of one host. `machines` has a report of each machine that claims to be it, the youngest first.
    fn record_faults(&mut self, host: HostKey<'a>, machines: &[&'a ReceivedReport]) {
        let mut running = machines.iter().copied().filter(|entry| is_reporting(entry));
        let Some(entry) = running.next() else { return };
        let report = &entry.report;

        let ran_together = |pair: &[&ReceivedReport]| ran_concurrently(pair[1], pair[0]);
        // Only a host that has joined with a token has a unique identity that a clone could share. Two of its processes
        // that ran at the same time must be on two machines, whereas after a restart they run one after the other.
        let has_joined = host.manual.is_none();
        if has_joined && machines.windows(2).any(ran_together) {
            if running.next().is_some() {
                self.cloned.push(host);
            } else {
                self.masked_by_clone.push(host);
            }
        }
        if report.fails_to_decrypt {
            self.failing_to_decrypt.push(host);
        }
        if report.cannot_save {
            self.unable_to_save.push(host);
        }
        if !report.missing_role.is_empty() {
            self.lacking_role.push((host, entry));
        }

        // The following names come from the host's report and are untrusted, so invalid ones are skipped.
        for pb::HostOverride { environment, names } in &report.overrides {
            if let Ok(environment) = environment.parse::<Name>() {
                let valid_names = names.iter().filter(|name| check_name(name.as_bytes()).is_ok());
                let group = (environment, join_abbreviated(valid_names.cloned()));
                self.overriding.entry(group).or_default().push(host);
            }
        }
        for link in report.keyless_links.split_whitespace().take(MAX_KEYLESS_LINKS) {
            if let Ok(environment) = link.parse::<Name>() {
                self.keyless.entry(environment).or_default().push(host);
            }
        }
    }

    fn into_findings(mut self, state: &State, processes: &Processes) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (fault, hosts) in [
            (HostFault::Cloned, self.cloned),
            (HostFault::MaskedByClone, self.masked_by_clone),
            (HostFault::FailsToDecrypt, self.failing_to_decrypt),
            (HostFault::CannotSave, self.unable_to_save),
        ] {
            if !hosts.is_empty() {
                findings.push(fault.into_finding(&hosts));
            }
        }

        for ((environment, names), hosts) in self.overriding.into_iter().take(MAX_FINDINGS_PER_KIND) {
            findings.push(HostFault::Overridden { environment, names }.into_finding(&hosts));
        }
        for (host, entry) in self.lacking_role.into_iter().take(MAX_FINDINGS_PER_KIND) {
            let role = &entry.report.missing_role;
            let role_exists = state.auth().role(role).is_some();
            // If the role exists, the host's user merely lacks it, and the remedy is a grant. `None` means that the
            // role must be created.
            let grant_to = if role_exists { entry.user.as_deref() } else { None };
            findings.push(HostFault::MissingRole { role, grant_to }.into_finding(&[host]));
        }

        // A link needs keys only if its environment has secrets.
        for environment in state.environments() {
            if let Some(hosts) = self.keyless.remove(environment)
                && state
                    .variables(environment)
                    .iter()
                    .any(|record| is_managed(record.value()))
            {
                findings.push(HostFault::LinkWithoutKeys { environment }.into_finding(&hosts));
            }
        }
        // The loop above has removed all existing environments, so the remaining links name none. Report them only if
        // this member is current, because one that lags may not know a new environment yet.
        if processes.ctx.member.is_current() {
            for (environment, hosts) in self.keyless.into_iter().take(MAX_FINDINGS_PER_KIND) {
                findings.push(HostFault::LinkToMissingEnvironment { environment }.into_finding(&hosts));
            }
        }
        findings
    }
}
