//! Keeps the result of the last [scan](super::usage_scan), which finds out whether this host's processes have the
//! stored values of each environment's variables.
//!
//! The result goes into the host's metrics, and into its reports to the members, from which `cfgctl env status`
//! answers. An *environment* is one application's set of variables. A *laggard* is a process that has older values, or
//! another reason why the stored values are not in use. A *remark* is an observation that does not affect the host's
//! state. A report has little room, so both lists may be truncated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_common::{IgnorePoison, join_abbreviated};
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_link_values::wording::{CURRENT, OUTDATED, UNKNOWN, is_warning, state_of};
use cfgstore_link_values::{Cause, Laggard, Remark, RemarkKind, new_laggard};
use cfgstore_proto::cfgstore::v1::{EnvironmentUsage, HostUsage};
use prost::Message;

use crate::metrics::{Samples, catalog};

/// The most bytes that the scan's result may take in a host's report.
const MAX_REPORT_BYTES: usize = 3 << 10;
/// The most laggards that a report names for one environment.
const MAX_LAGGARDS: usize = 16;
/// The most warnings that a report has for one environment. The same limit applies to the other remarks.
const MAX_REMARKS: usize = 8;

/// The last scan's result, and facts that other threads supply for the next scan.
#[derive(Default)]
pub(crate) struct Usage {
    last_scan: Mutex<Option<LastScan>>,
    /// The environments that PHP pools select with the setting `cfgstore.environment`, instead of through a linked
    /// directory.
    pub pool_environments: Mutex<BTreeSet<Name>>,
    /// The digests of each environment's saved copies, which are the files from which sites start without the server.
    pub saved_digests: Mutex<BTreeMap<Name, BTreeSet<u64>>>,
    /// The values that a restore from a backup has replaced, for each environment in which the store still lacks some.
    pub displaced: Mutex<BTreeMap<Name, Arc<DiskCopy>>>,
}

/// The findings of a scan, before they are cut to the size of a report.
pub(crate) struct ScanResult {
    pub environments: Vec<ScannedEnvironment>,
    /// Whether the scan has seen all processes and environments.
    pub is_complete: bool,
}

pub(crate) struct ScannedEnvironment {
    /// A process records only a hash of the name, so the host may not know it.
    pub name: Option<Name>,
    pub usage: EnvironmentUsage,
}

struct LastScan {
    began: Instant,
    report: HostUsage,
    counts: Vec<ProcessCount>,
}

/// A sample of the metric: the number of an environment's processes in one state.
struct ProcessCount {
    environment: Name,
    state: &'static str,
    processes: u64,
}

impl Usage {
    /// Returns the result of the last scan. This does no I/O.
    pub fn report(&self) -> Option<HostUsage> {
        let last_scan = self.last_scan.lock().ignore_poison();
        last_scan.as_ref().map(|scan| HostUsage {
            age_ms: scan.began.elapsed().as_millis() as u64,
            ..scan.report.clone()
        })
    }

    /// Returns a remark that names the variables whose values a restore has taken from the store, if there are any.
    pub fn restore_remark(&self, name: &Name) -> Option<Remark> {
        let displaced = self.displaced.lock().ignore_poison().get(name)?.clone();
        let remaining_ms = displaced.until_unix_ms.saturating_sub(cfgstore_os::now_unix_ms());
        Some(Remark {
            kind: RemarkKind::Displaced.into(),
            name: join_abbreviated(displaced.missing.iter().cloned()),
            detail: displaced.revision.to_string(),
            remaining_secs: (remaining_ms / 1_000).try_into().unwrap_or(u32::MAX),
            ..Remark::default()
        })
    }

    pub fn collect(&self, samples: &mut Samples) {
        let last_scan = self.last_scan.lock().ignore_poison();
        for count in last_scan.iter().flat_map(|scan| &scan.counts) {
            let labels = [count.environment.as_str(), count.state];
            samples.add(&catalog::LINKED_PROCESSES, &labels, count.processes);
        }
    }

    /// Stores the result of a scan, and returns whether its [`UsageSummary`] differs from that of the previous scan.
    pub fn store_scan(&self, began: Instant, scan: ScanResult) -> bool {
        let counts = count_processes(&scan.environments);

        // The remarks get only the room that everything else leaves.
        let mut environments = Vec::new();
        let mut remarks = Vec::new();
        for ScannedEnvironment { mut usage, .. } in scan.environments {
            remarks.push(std::mem::take(&mut usage.remarks));
            environments.push(usage);
        }
        let mut report = truncate_report(environments);
        add_remarks(&mut report, &remarks);
        report.is_cut |= !scan.is_complete;

        let new_summary = summarize_usage(&report);
        let former = self.last_scan.lock().ignore_poison().replace(LastScan {
            began,
            report,
            counts,
        });
        former.is_none_or(|former| summarize_usage(&former.report) != new_summary)
    }
}

fn count_processes(environments: &[ScannedEnvironment]) -> Vec<ProcessCount> {
    let mut counts = Vec::new();
    for ScannedEnvironment { name, usage } in environments {
        let Some(name) = name else { continue };
        let mut add = |state, processes| {
            counts.push(ProcessCount {
                environment: name.clone(),
                state,
                processes,
            })
        };
        add(CURRENT, usage.current.into());
        for state in [OUTDATED, UNKNOWN] {
            let in_state = usage
                .laggards
                .iter()
                .filter(|laggard| state_of(laggard.cause()) == state);
            add(state, in_state.map(|laggard| u64::from(laggard.count)).sum());
        }
    }
    counts
}

/// A summary of a report, for detecting changes that the members should learn of before the next regular report. It
/// omits the counts of processes, which change all the time.
pub(crate) type UsageSummary = Vec<EnvironmentSummary>;

#[derive(PartialEq)]
pub(crate) struct EnvironmentSummary {
    /// The hash of the environment's name.
    tag: u32,
    /// The hash of its values on this host.
    values: u32,
    /// The cause of each laggard, followed by the kind of each remark. The kinds are negated to tell them apart.
    causes_and_kinds: Vec<i32>,
}

pub(crate) fn summarize_usage(usage: &HostUsage) -> UsageSummary {
    let summarize_environment = |environment: &EnvironmentUsage| {
        let causes = environment.laggards.iter().map(|laggard| laggard.cause);
        let kinds = environment.remarks.iter().map(|remark| -remark.kind);
        EnvironmentSummary {
            tag: environment.tag,
            values: environment.values,
            causes_and_kinds: causes.chain(kinds).collect(),
        }
    };
    usage.environments.iter().map(summarize_environment).collect()
}

/// Fills the room that the report has left, with the warnings first. `remarks` has a list for each environment.
fn add_remarks(report: &mut HostUsage, remarks: &[Vec<Remark>]) {
    // In protobuf, a remark needs a tag and a length, and the length of its environment may need another byte.
    const FRAME_BYTES: usize = 4;
    let mut room = MAX_REPORT_BYTES.saturating_sub(report.encoded_len());

    for wants_warnings in [true, false] {
        for (usage, own_remarks) in report.environments.iter_mut().zip(remarks) {
            let wanted = own_remarks
                .iter()
                .filter(|remark| is_warning(remark) == wants_warnings);
            for remark in wanted.take(MAX_REMARKS) {
                if let Some(rest) = room.checked_sub(remark.encoded_len() + FRAME_BYTES) {
                    room = rest;
                    usage.remarks.push(remark.clone());
                }
            }
        }
    }
}

/// Cuts a report to [`MAX_REPORT_BYTES`] without making any environment look current. It first replaces more and more
/// laggards with their number. If that is not enough, it drops environments, and marks the report as cut.
fn truncate_report(environments: Vec<EnvironmentUsage>) -> HostUsage {
    let mut usage = HostUsage {
        environments,
        ..HostUsage::default()
    };
    // Each round keeps one laggard fewer, and merges the rest into one entry with the cause `Other`.
    for kept in (0..=MAX_LAGGARDS).rev() {
        for EnvironmentUsage { laggards, .. } in &mut usage.environments {
            if laggards.len() <= kept {
                continue;
            }
            let count = laggards.drain(kept..).map(|dropped| dropped.count).sum();
            laggards.push(Laggard {
                count,
                ..new_laggard(Cause::Other, "")
            });
        }
        if usage.encoded_len() <= MAX_REPORT_BYTES {
            return usage;
        }
    }

    usage.is_cut = true;
    while usage.encoded_len() > MAX_REPORT_BYTES {
        usage.environments.pop();
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remarks_take_only_the_remaining_room_and_warnings_come_first() {
        let of_kind = |kind: cfgstore_link_values::RemarkKind| Remark {
            kind: kind.into(),
            name: "x".repeat(100),
            ..Remark::default()
        };
        let served = of_kind(cfgstore_link_values::RemarkKind::Served);
        let left = of_kind(cfgstore_link_values::RemarkKind::WorkerLeft);
        let mut remarks = vec![vec![served]; 100];
        remarks[99].push(left.clone());

        let mut report = truncate_report(vec![EnvironmentUsage::default(); 100]);
        add_remarks(&mut report, &remarks);
        assert!(report.encoded_len() <= MAX_REPORT_BYTES);
        assert_eq!(report.environments[0].remarks, remarks[0]);
        assert_eq!(report.environments[99].remarks, [left]);
    }

    #[test]
    fn a_report_keeps_its_counts_or_says_that_it_is_cut() {
        let one = Laggard {
            count: 1,
            ..new_laggard(Cause::OldValues, &"x".repeat(500))
        };
        let environment = EnvironmentUsage {
            tag: 1,
            values: 1,
            current: 1,
            laggards: vec![one; 40],
            remarks: Vec::new(),
        };
        for (environments, is_cut) in [(1, false), (20, false), (150, false), (256, true)] {
            let usage = truncate_report(vec![environment.clone(); environments]);
            assert!(usage.encoded_len() <= MAX_REPORT_BYTES);
            assert_eq!(
                (usage.is_cut, usage.environments.len() < environments),
                (is_cut, is_cut)
            );
            for kept in usage.environments {
                assert_eq!(kept.laggards.iter().map(|laggard| laggard.count).sum::<u32>(), 40);
            }
        }
    }
}
