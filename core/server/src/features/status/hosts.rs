//! The state of each application host, and the faults that any machine reports.

use std::collections::BTreeMap;
use std::time::Instant;

use cfgstore_client::health::{Finding, HostState, Level, NodeState, Topic};
use cfgstore_client::seal::is_managed;
use cfgstore_common::listed;
use cfgstore_join::{now, pb};
use cfgstore_store::State;

use super::processes::{OVERDUE, Processes, is_reporting, overlap};
use crate::features::hosts::{Entry, Hosts};
use crate::features::join::records::{Identity, Records, Stage};

pub(super) fn judge(records: &Records, known: &Hosts, processes: &Processes, status: &mut pb::ClusterStatus) {
    let mut hosts: Vec<(&String, Option<&Identity>, Option<&Entry>)> = if status.has_tokens {
        let newest = |name| {
            processes
                .of_node(name)
                .iter()
                .copied()
                .max_by_key(|it| (is_reporting(it), it.received))
        };
        let is_member = |name: &str| status.members.iter().any(|it| it.name == name);
        let others = records.nodes().map(|it| it.1).filter(|it| !is_member(&it.name));
        Vec::from_iter(others.map(|it| (&it.name, Some(it), newest(&it.name))))
    } else {
        let all = processes.by_host.values().flatten();
        Vec::from_iter(all.map(|it| (&it.report.name, None, Some(*it))))
    };
    hosts.sort_by_key(|it| it.0);
    let (is_settled, mut by_state) = (
        known.is_settled(Instant::now()),
        BTreeMap::<_, Vec<String>>::new(),
    );
    for (name, identity, entry) in hosts {
        let is_new = entry.is_some_and(|it| it.report.uptime_ms / 1_000 < OVERDUE.as_secs());
        let state = match entry.map(|it| processes.state(it)) {
            _ if identity.is_some_and(|it| it.stage == Stage::Joining) => NodeState::Joining,
            Some(HostState::Stopped) => NodeState::Gone,
            Some(HostState::Current | HostState::Updating) => NodeState::Up,
            _ if !is_settled => NodeState::Unknown,
            Some(HostState::Behind) if is_new => NodeState::Unknown,
            Some(HostState::Behind) => NodeState::Behind,
            None if identity.is_some_and(|it| now() < it.seen + OVERDUE.as_secs()) => NodeState::Unknown,
            _ => NodeState::Gone,
        };
        // Hosts that the cluster forgets by itself may come and go.
        let is_permanent = identity.is_some_and(|it| it.forget_after_secs.is_none());
        if state == NodeState::Behind || is_permanent {
            by_state.entry(state).or_default().push(name.clone());
        }
        let may_leave = identity.map_or(entry.is_some_and(|it| it.report.stopped), |_| !is_permanent);
        // A host that is up has received the writes since its last report too.
        let lagging = entry.filter(|_| state != NodeState::Up);
        status.hosts.push(pb::NodeStatus {
            name: name.clone(),
            role: "host".to_owned(),
            state: state.name(),
            lag: lagging.and_then(|it| processes.lag(it)).unwrap_or(0),
            certificate_expires: identity.map_or(0, |it| it.certificate_expires),
            version: entry.map(|it| it.report.version.clone()).unwrap_or_default(),
            retired: state == NodeState::Gone && may_leave,
        });
    }
    for (state, names) in by_state {
        let (what, count) = (state.name(), names.len());
        let (message, name) = match &names[..] {
            [name] => (format!("host {name} is {what}"), &**name),
            _ => (
                format!("{count} hosts are {what}: {}", listed(names.clone())),
                "NAME",
            ),
        };
        let remove = format!("or remove it with `cfgctl cluster remove {name}`");
        let (level, remedy) = match state {
            NodeState::Behind => (Level::Problem, "run `cfgctl doctor` there".to_owned()),
            NodeState::Gone => (
                Level::Problem,
                format!("restart its cfgstored and run `cfgctl doctor` there, {remove}"),
            ),
            NodeState::Joining => (Level::Warning, format!("repeat `cfgctl join` there, {remove}")),
            _ => continue,
        };
        status.findings.push(Topic::Host.finding(level, message, &remedy));
    }
}

/// Finds copied machines and unreadable secrets, on all hosts and members or `only` on one.
pub(super) fn faults(state: &State, processes: &Processes, only: Option<&str>) -> Vec<Finding> {
    const RENAME: &str = "run `cfgctl token create host` on a member, and `cfgctl join TOKEN --name NEW` on the copy. \
        If only one machine is left and should keep the name, restart its cfgstored";
    const KEYRING: &str =
        "run `sudo cfgctl doctor` there, which names the programs that lack a keyring or a grant";
    let (mut names, mut keyless) = (BTreeMap::<_, Vec<String>>::new(), BTreeMap::<_, Vec<_>>::new());
    let hosts = processes.by_host.iter();
    for (&(name, manual), machines) in hosts.filter(|it| only.is_none_or(|name| *it.0 == (name, None))) {
        let mut note = |topic, what, remedy| {
            names
                .entry((topic, what, remedy))
                .or_default()
                .push(name.to_owned())
        };
        let running = Vec::from_iter(machines.iter().filter(|it| is_reporting(it)));
        if manual.is_none() && machines.windows(2).any(|it| overlap(it[1], it[0])) {
            match running.len() {
                0 => {}
                1 => note(
                    Topic::Clone,
                    "a machine is gone, but a clone of it still reports as",
                    RENAME,
                ),
                _ => note(Topic::Clone, "cloned machines share the identity of", RENAME),
            }
        }
        let Some(Entry { report, .. }) = running.first().map(|it| **it) else {
            continue;
        };
        if report.fails_to_decrypt {
            note(
                Topic::Secrets,
                "PHP has failed to decrypt a sealed value in the last minute on",
                KEYRING,
            );
        }
        let grantee = match manual {
            None => format!(" --host {name}"),
            Some((_, user)) => user.map(|it| format!(" --agent {it}")).unwrap_or_default(),
        };
        for environment in report.keyless_links.split_whitespace().take(16) {
            keyless
                .entry(environment)
                .or_default()
                .push((name, grantee.clone()));
        }
    }
    let found = names.into_iter();
    let found = found
        .map(|((topic, what, remedy), names)| topic.warning(format!("{what} {}", listed(names)), remedy));
    let ungranted = state.environments().filter_map(|environment| {
        let hosts = keyless.get(environment.as_str())?;
        state
            .variables(environment)
            .iter()
            .find(|it| is_managed(it.value()))?;
        let names = listed(hosts.iter().map(|it| it.0.to_owned()));
        let options = String::from_iter(hosts.iter().take(10).map(|it| &*it.1));
        let message = format!("{environment} is linked without the keys of its secrets on {names}");
        let remedy = format!(
            "if they should be readable there, run `cfgctl env grant {environment}{options}` on a member"
        );
        Some(Topic::Secrets.warning(message, &remedy))
    });
    found.chain(ungranted).collect()
}
