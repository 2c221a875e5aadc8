//! The state of each application host, and the faults that any machine reports.

use std::collections::BTreeMap;
use std::time::Instant;

use cfgstore_client::environment::{Name, check_name};
use cfgstore_client::health::{Finding, HostState, NodeState, Topic};
use cfgstore_client::seal::is_managed;
use cfgstore_common::listed;
use cfgstore_join::{now, pb};
use cfgstore_store::State;

use super::processes::{OVERDUE, Processes, is_reporting, overlap};
use crate::features::hosts::{Entry, Hosts};
use crate::features::join::records::{Identity, Records, Stage};

const FOLLOW: &str = "If it has missed a restore to other addresses, instead run `cfgctl token create` here and \
                      `cfgctl join TOKEN --keep-rights` there";
const RESTART: &str = "restart cfgstored and run `cfgctl doctor`";
const RENAME: &str = "run `cfgctl token create host` with the rights that it needs on a member, and `cfgctl join TOKEN \
    --name NEW` on the copy. If only one machine is left and should keep the name, restart its cfgstored";
const FREE: &str = "free space on that disk, or read the log there. Until then, a restart may end locks, and a reboot \
    during an outage may bring back old values";
const KEYRING: &str =
    "run `sudo cfgctl doctor` there, which names the programs that lack a keyring or a grant";

pub(super) fn judge(records: &Records, known: &Hosts, processes: &Processes, status: &mut pb::ClusterStatus) {
    let mut hosts: Vec<(&String, Option<&Identity>, Option<&Entry>)> = if status.has_tokens {
        let recency = |it: &&Entry| (is_reporting(it), it.received);
        let newest = |name| processes.of_node(name).iter().copied().max_by_key(recency);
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
            silent: state == NodeState::Gone && entry.is_some_and(|it| !it.report.stopped),
        });
    }
    for (state, names) in by_state {
        let (what, count, names) = (state.name(), names.len(), listed(names));
        let (message, name) = match count {
            1 => (format!("host {names} is {what}"), &*names),
            _ => (format!("{count} hosts are {what}: {names}"), "NAME"),
        };
        let or_remove = |first| format!("{first} there, or remove it with `cfgctl cluster remove {name}`");
        status.findings.push(match state {
            NodeState::Behind => Topic::Host.problem(message, "run `cfgctl doctor` there"),
            NodeState::Gone if !processes.ctx.member.state().ancestors().is_empty() => {
                Topic::Host.problem(message, &format!("{}. {FOLLOW}", or_remove(RESTART)))
            }
            NodeState::Gone => Topic::Host.problem(message, &or_remove(RESTART)),
            NodeState::Joining => Topic::Host.warning(message, &or_remove("repeat `cfgctl join`")),
            _ => continue,
        });
    }
}

/// Finds copied machines, full disks, overrides, useless access rules and links, and unreadable secrets, on all hosts and members or `only` on one.
pub(super) fn faults(state: &State, processes: &Processes, only: Option<&str>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let hosts = processes
        .by_host
        .iter()
        .filter(|it| only.is_none_or(|name| *it.0 == (name, None)));
    let [mut cloned, mut hidden, mut failing, mut full] = [const { Vec::new() }; 4];
    let mut lacking = Vec::new();
    let mut overridden = BTreeMap::<_, Vec<_>>::new();
    let mut keyless = BTreeMap::<_, Vec<_>>::new();
    for (&(name, manual), machines) in hosts {
        let mut running = machines.iter().filter(|it| is_reporting(it));
        let Some(entry) = running.next() else { continue };
        if manual.is_none() && machines.windows(2).any(|it| overlap(it[1], it[0])) {
            let names = running.next().map_or(&mut hidden, |_| &mut cloned);
            names.push(name.to_owned());
        }
        failing.extend(entry.report.fails_to_decrypt.then(|| name.to_owned()));
        full.extend(entry.report.cannot_save.then(|| name.to_owned()));
        lacking.extend((!entry.report.missing_role.is_empty()).then_some((name, entry)));
        for pb::HostOverride { environment, names } in &entry.report.overrides {
            if let Ok(environment) = environment.parse::<Name>() {
                let names = listed(
                    names
                        .iter()
                        .filter(|it| check_name(it.as_bytes()).is_ok())
                        .cloned(),
                );
                overridden
                    .entry((environment, names))
                    .or_default()
                    .push(name.to_owned());
            }
        }
        let option = match manual {
            None => format!(" --host {name}"),
            Some((_, user)) => user.map(|it| format!(" --agent {it}")).unwrap_or_default(),
        };
        let links = entry.report.keyless_links.split_whitespace().take(16);
        for link in links.filter_map(|it| it.parse::<Name>().ok()) {
            keyless.entry(link).or_default().push((name, option.clone()));
        }
    }
    let mut warn = |topic: Topic, what: &str, names: Vec<String>, remedy: &str| {
        let message = (!names.is_empty()).then(|| format!("{what} {}", listed(names)));
        findings.extend(message.map(|it| topic.warning(it, remedy)));
    };
    let what = "cloned machines share the identity of";
    warn(Topic::Clone, what, cloned, RENAME);
    let what = "a machine is gone, but a clone of it still reports as";
    warn(Topic::Clone, what, hidden, RENAME);
    let what = "PHP has failed to decrypt a sealed value in the last minute on";
    warn(Topic::Secrets, what, failing, KEYRING);
    let what = "the data directory is full or not writable on";
    warn(Topic::Host, what, full, FREE);
    for ((environment, names), hosts) in overridden.into_iter().take(10) {
        let names = if names.is_empty() { "variables" } else { &names };
        let remedy = format!(
            "once the store has the right values, run `sudo cfgctl env override {environment} --remove --when-current` there"
        );
        warn(
            Topic::Host,
            &format!("an override outranks the stored {names} of {environment} on"),
            hosts,
            &remedy,
        );
    }
    for (name, Entry { report, user, .. }) in lacking.into_iter().take(10) {
        // The host has chosen this text, so the command names the role only if it is a plain word.
        let role = &report.missing_role;
        let is_plain = role
            .bytes()
            .all(|it| it.is_ascii_alphanumeric() || b"-_.:/".contains(&it));
        let word = if is_plain { role } else { "ROLE" };
        let command = match user.as_ref().filter(|_| state.auth().role(role).is_some()) {
            Some(user) => format!("`cfgctl user grant-role {user} {word}`"),
            None => format!("`cfgctl role add {word}`"),
        };
        let what = format!("an access rule grants nothing without the role {role:?} on");
        let remedy = format!("if that rule is intended, run {command} on a member");
        warn(Topic::Host, &what, vec![name.to_owned()], &remedy);
    }
    for name in state.environments() {
        if let Some(hosts) = keyless.remove(name)
            && state.variables(name).iter().any(|it| is_managed(it.value()))
        {
            let options = String::from_iter(hosts.iter().take(10).map(|it| &*it.1));
            let what = format!("{name} is linked without the keys of its secrets on");
            let remedy =
                format!("if that link is intended, run `cfgctl env grant {name}{options}` on a member");
            let hosts = hosts.iter().map(|it| it.0.to_owned()).collect();
            warn(Topic::Secrets, &what, hosts, &remedy);
        }
    }
    // A member that lags may not know a new environment yet.
    if processes.ctx.member.is_current() {
        for (name, hosts) in keyless.into_iter().take(10) {
            let hosts = listed(hosts.iter().map(|it| it.0.to_owned()));
            let message = format!("the environment {name} does not exist, but is linked on {hosts}");
            let remedy = format!(
                "if its site still works, run `sudo cfgctl env export {name} --host-copy -o last.env` there, and `cfgctl env import {name} last.env` on a member. Otherwise import its directory, or run `cfgctl env unlink DIR` there"
            );
            findings.push(Topic::Host.problem(message, &remedy));
        }
    }
    findings
}
