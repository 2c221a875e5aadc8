//! Sorts the reports of `cfgstored` processes by host, and decides the state of each process.
//!
//! A member keeps the last report of each process for a while, so one host may have several. An older one can be from
//! before a restart, and is then *replaced*. It can also be from another machine with the same identity, such as a
//! copied virtual machine, and is then kept so that the status can warn.
//!
//! A report's `instance` is a random number for its process. Its `machine` is a hash of the boot id and the data
//! directory's inode, or 0 if unknown. It stays the same when the process restarts, but differs on a copied machine.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_join::HOST_USER_PREFIX;
use cfgstore_vocabulary::HostState;

use crate::context::Context;
use crate::features::hosts::ReceivedReport;

/// A report is overdue after two intervals of reports, and one more in which another member passes it on.
pub(super) const REPORT_TIMEOUT: Duration = REPORT_INTERVAL.saturating_mul(3);
/// Two processes must have overlapped by more than this to count as running together.
const MIN_OVERLAP_MS: u64 = 1_000;

/// Identifies a host across restarts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct HostKey<'a> {
    pub name: &'a str,
    /// This is `None` for a host that has joined with a token, whose name is unique.
    pub manual: Option<ManualHost<'a>>,
}

/// Tells apart hosts that were set up by hand, and have the same name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct ManualHost<'a> {
    data_dir: &'a str,
    pub user: Option<&'a str>,
}

impl<'a> HostKey<'a> {
    pub fn joined(name: &'a str) -> HostKey<'a> {
        HostKey { name, manual: None }
    }

    fn of(ctx: &Context, entry: &'a ReceivedReport) -> HostKey<'a> {
        let report = &entry.report;
        let user = entry.user.as_deref();
        // A member reports without a user. The user of a joined host contains its name.
        let joined_name = match user {
            Some(user) => user.strip_prefix(HOST_USER_PREFIX),
            None => Some(&*report.name),
        };
        match joined_name {
            Some(name) if ctx.config.node.is_some() => HostKey::joined(name),
            _ => HostKey {
                name: &report.name,
                manual: Some(ManualHost {
                    data_dir: &report.data_dir,
                    user,
                }),
            },
        }
    }
}

/// The processes that have reported to this member.
pub(crate) struct Processes<'a> {
    pub(super) ctx: &'a Context,
    /// For each host, the last process of each of its machines, the youngest first.
    pub(super) by_host: BTreeMap<HostKey<'a>, Vec<&'a ReceivedReport>>,
    /// The processes that a later one has replaced, each by its user and its `instance`.
    replaced: HashSet<(&'a Option<String>, u64)>,
}

/// Returns the time since a process started.
fn age_ms(entry: &ReceivedReport, now: Instant) -> u64 {
    let silent_ms = (now - entry.received).as_millis() as u64;
    silent_ms.saturating_add(entry.report.uptime_ms)
}

/// Returns whether two processes ran at the same time, which holds if `old` has reported after `new` started. Both the
/// member's clock and the hosts' clocks must show that. By the member's clock alone, a delayed report would make a
/// reboot look like a second machine.
pub(super) fn ran_concurrently(old: &ReceivedReport, new: &ReceivedReport) -> bool {
    let now = Instant::now();
    let old_silence_ms = (now - old.received).as_millis() as u64;
    let by_member_clock = old_silence_ms + MIN_OVERLAP_MS < age_ms(new, now);

    let old_reported = old.report.time_unix_ms;
    let new_started = new.report.time_unix_ms.saturating_sub(new.report.uptime_ms);
    // A time of 0 is unknown, and leaves the decision to the member's clock.
    let by_host_clock = old_reported == 0 || old_reported > new_started;
    by_member_clock && by_host_clock
}

/// Returns whether a process has reported recently, and has not signed off.
pub(super) fn is_reporting(entry: &ReceivedReport) -> bool {
    !entry.report.stopped && entry.received.elapsed() < REPORT_TIMEOUT
}

impl<'a> Processes<'a> {
    /// Goes through the reports once, from the youngest process to the oldest. A user can invent thousands of reports,
    /// so they are not compared in pairs.
    pub fn new(ctx: &'a Context, entries: &'a [Arc<ReceivedReport>]) -> Processes<'a> {
        let mut entries = Vec::from_iter(entries);
        let now = Instant::now();
        entries.sort_by_key(|entry| age_ms(entry, now));

        let mut by_host = BTreeMap::<HostKey, Vec<&ReceivedReport>>::new();
        let mut replaced = HashSet::new();
        let mut seen_machines = HashSet::new();
        let mut seen_hosts_on_machines = HashSet::new();
        for entry in entries {
            let report = &entry.report;
            let host = HostKey::of(ctx, entry);

            // A younger process on the same machine replaces this one, under one of two conditions:
            // - This process has signed off, and did not run in a container. The younger one may then have any
            //   identity, as after a join. Containers are excluded, because successive ones get the same device and
            //   inode numbers, but are different hosts.
            // - The younger one is of the same host. Otherwise, a user could hide a dead host by reporting its
            //   `machine`.
            let has_younger_on_machine = if report.stopped && report.container == 0 {
                seen_machines.contains(&report.machine)
            } else {
                seen_hosts_on_machines.contains(&(report.machine, host))
            };
            seen_machines.insert(report.machine);
            seen_hosts_on_machines.insert((report.machine, host));
            let has_restarted = has_younger_on_machine && report.machine != 0;

            // A silent process that never ran beside the host's youngest one is also replaced, as after a reboot.
            let younger = by_host.entry(host).or_default();
            let ended_before_youngest = !is_reporting(entry)
                && younger
                    .first()
                    .is_some_and(|youngest| !ran_concurrently(entry, youngest));
            if has_restarted || ended_before_youngest {
                replaced.insert((&entry.user, report.instance));
                continue;
            }

            // Drop a younger process that has signed off while this one kept reporting. That was a copy of the machine,
            // which has been shut down again and needs no warning.
            let has_left = |copy: &mut &ReceivedReport| copy.report.stopped && copy.received < entry.received;
            while let Some(copy) = younger.pop_if(has_left) {
                replaced.insert((&copy.user, copy.report.instance));
            }
            younger.push(entry);
        }
        Processes {
            ctx,
            by_host,
            replaced,
        }
    }

    /// Returns the last report of each machine that claims to be the joined member or host `name`, the youngest first.
    pub fn reports_of_node(&self, name: &'a str) -> &[&'a ReceivedReport] {
        self.by_host
            .get(&HostKey::joined(name))
            .map_or(&[], Vec::as_slice)
    }

    /// Returns whether a member reports that its machine has lost its address.
    pub(super) fn has_moved(&self, name: &'a str) -> bool {
        let mut machines = self.reports_of_node(name).iter();
        machines.any(|entry| is_reporting(entry) && entry.report.has_moved)
    }

    /// Returns the number of revisions by which a report is behind, or `None` if the host has no data of this store.
    pub(super) fn lag(&self, ReceivedReport { report, .. }: &ReceivedReport) -> Option<i64> {
        let has_data = report.cluster_id == self.ctx.cluster_id() && report.revision > 0;
        if !has_data {
            return None;
        }
        Some((self.ctx.member.state().revision() - report.revision).max(0))
    }

    pub fn state(&self, entry: &ReceivedReport) -> HostState {
        if self.replaced.contains(&(&entry.user, entry.report.instance)) {
            return HostState::Replaced;
        }
        if entry.report.stopped {
            return HostState::Stopped;
        }
        if !is_reporting(entry) {
            return HostState::Silent;
        }
        if Duration::from_millis(entry.report.mirror_age_ms) >= REPORT_TIMEOUT {
            return HostState::Behind;
        }
        match self.lag(entry) {
            None => HostState::Behind,
            Some(0) => HostState::Current,
            Some(_) => HostState::Updating,
        }
    }
}
