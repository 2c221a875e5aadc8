//! The state of each application host.

use std::collections::BTreeMap;
use std::time::Instant;

use cfgstore_join::{now, pb};

use super::{PROBLEM, WARNING, finding};
use crate::context::Context;
use crate::features::hosts::{Entry, Hosts};
use crate::features::join::records::{Identity, Records, Stage};

/// Two intervals of reports, and one in which another member passes a report on.
const OVERDUE_SECS: u64 = 15;

pub(super) fn judge(ctx: &Context, records: &Records, known: &Hosts, status: &mut pb::ClusterStatus) {
    let (mut entries, is_settled) = (known.entries(Instant::now()), known.is_settled(Instant::now()));
    // In the maps, a host's newest report replaces those from before its restarts.
    entries.sort_by_key(|it| it.received);
    let entries = entries.iter().map(|it| &**it);
    let mut hosts: Vec<(&String, Option<&Identity>, Option<&Entry>)> = if status.has_tokens {
        let by_user = BTreeMap::from_iter(entries.map(|it| (it.user.clone(), it)));
        let is_member = |name: &str| status.members.iter().any(|it| it.name == name);
        let others = records.nodes().map(|it| it.1).filter(|it| !is_member(&it.name));
        Vec::from_iter(others.map(|it| (&it.name, Some(it), by_user.get(&Some(it.user())).copied())))
    } else {
        let newest = BTreeMap::from_iter(entries.map(|it| ((&it.report.name, &it.report.data_dir), it)));
        Vec::from_iter(newest.into_values().map(|it| (&it.report.name, None, Some(it))))
    };
    hosts.sort_by_key(|it| it.0);
    let (revision, mut by_state) = (ctx.member.state().revision(), BTreeMap::<_, Vec<&str>>::new());
    for (name, identity, entry) in hosts {
        let report = entry.map(|it| &it.report);
        let of_this_store = report.filter(|it| it.cluster_id == ctx.cluster_id());
        let shown = of_this_store.map_or(0, |it| it.revision);
        let is_recent = entry.is_some_and(|it| it.received.elapsed().as_secs() < OVERDUE_SECS);
        let state = match report {
            _ if identity.is_some_and(|it| it.stage == Stage::Joining) => "joining",
            Some(it) if it.stopped => "gone",
            Some(it) if is_recent && shown > 0 && it.mirror_age_ms / 1_000 < OVERDUE_SECS => "up",
            _ if !is_settled => "unknown",
            Some(it) if is_recent && it.uptime_ms / 1_000 < OVERDUE_SECS => "unknown",
            Some(_) if is_recent => "behind",
            None if identity.is_some_and(|it| now() < it.seen + OVERDUE_SECS) => "unknown",
            _ => "gone",
        };
        // Hosts that the cluster forgets by itself may come and go.
        if state == "behind" || identity.is_some_and(|it| it.forget_after_secs.is_none()) {
            by_state.entry(state).or_default().push(name);
        }
        status.hosts.push(pb::NodeStatus {
            name: name.clone(),
            role: "host".to_owned(),
            state: state.to_owned(),
            lag: if shown > 0 { (revision - shown).max(0) } else { 0 },
            certificate_expires: identity.map_or(0, |it| it.certificate_expires),
            version: report.map(|it| it.version.clone()).unwrap_or_default(),
        });
    }
    for (state, names) in by_state {
        let (message, name) = match names[..] {
            [name] => (format!("host {name} is {state}"), name),
            _ => (format!("{} hosts are {state}", names.len()), "NAME"),
        };
        let remove = format!("or remove it with `cfgctl cluster remove {name}`");
        let (level, remedy) = match state {
            "behind" => (PROBLEM, "run `cfgctl doctor` there".to_owned()),
            "gone" => (PROBLEM, format!("run `cfgctl doctor` there, {remove}")),
            "joining" => (WARNING, format!("repeat `cfgctl join` there, {remove}")),
            _ => continue,
        };
        status.findings.push(finding(level, message, &remedy));
    }
}
