//! The result of a [scan](super::usage_scan), which finds out whether this host's processes have the stored values of
//! each environment's variables.
//!
//! The result goes into the host's metrics, and into its reports to the members, from which `cfgctl env status`
//! answers. A *laggard* is a process that has older values, or another reason why the stored values are not in use. A
//! *remark* is any other observation, such as a missing worker. A report has little room, so both lists may be
//! truncated.

use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_link_values::wording::{CURRENT, OUTDATED, UNKNOWN, is_warning, state_of};
use cfgstore_link_values::{Cause, Laggard, Remark, new_laggard, resolves_automatically};
use cfgstore_proto::cfgstore::v1::{EnvironmentUsage, HostUsage};
use cfgstore_server_base::metrics::{Samples, catalog};
use prost::Message;

/// The most bytes that the scan's result may take in a host's report.
const MAX_REPORT_BYTES: usize = 3 << 10;
/// The most laggards that a report names for one environment.
const MAX_LAGGARDS: usize = 16;
/// The most warnings that a report has for one environment. The same limit applies to the other remarks.
const MAX_REMARKS: usize = 8;

/// A scan's result, cut to the size of a report.
pub struct Usage {
    began: Instant,
    report: HostUsage,
    counts: Vec<ProcessCount>,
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

/// A sample of the metric: the number of an environment's processes in one state.
struct ProcessCount {
    environment: Name,
    state: &'static str,
    processes: u64,
}

impl Usage {
    pub(crate) fn new(began: Instant, scan: ScanResult) -> Usage {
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
        Usage {
            began,
            report,
            counts,
        }
    }

    /// Returns the result for the members, with its present age.
    pub fn report(&self) -> HostUsage {
        HostUsage {
            age_ms: self.began.elapsed().as_millis() as u64,
            ..self.report.clone()
        }
    }

    /// Returns the result without what changes all the time.
    pub fn summary(&self) -> UsageSummary {
        summarize_usage(&self.report)
    }

    /// Adds the number of processes for each environment and state.
    pub fn collect(&self, samples: &mut Samples) {
        for count in &self.counts {
            let labels = [count.environment.as_str(), count.state];
            samples.add(&catalog::LINKED_PROCESSES, &labels, count.processes);
        }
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
pub type UsageSummary = Vec<EnvironmentSummary>;

/// One environment's part of a [`UsageSummary`].
#[derive(PartialEq)]
pub struct EnvironmentSummary {
    /// The hash of the environment's name.
    tag: u32,
    /// The hash of its values on this host.
    values: u32,
    /// The cause of each laggard, followed by the kind of each remark. The kinds are negated to tell them apart.
    causes_and_kinds: Vec<i32>,
}

/// Reduces a report to its [`UsageSummary`].
pub fn summarize_usage(usage: &HostUsage) -> UsageSummary {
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

/// Fills the room that the report has left, with the warnings first. `remarks` has a list for each environment. An
/// environment whose warnings do not all fit gets a laggard instead, so that it does not look current.
fn add_remarks(report: &mut HostUsage, remarks: &[Vec<Remark>]) {
    // In protobuf, an item needs a tag and a length, and the length of its environment may need another byte.
    const FRAME_BYTES: usize = 4;
    let with_warnings = remarks.iter().filter(|own| own.iter().any(is_warning)).count();
    let mut room = MAX_REPORT_BYTES.saturating_sub(report.encoded_len() + with_warnings * FRAME_BYTES);

    for wants_warnings in [true, false] {
        for (usage, own_remarks) in report.environments.iter_mut().zip(remarks) {
            let wanted = own_remarks
                .iter()
                .filter(|remark| is_warning(remark) == wants_warnings);
            for (index, remark) in wanted.enumerate() {
                let bytes = remark.encoded_len() + FRAME_BYTES;
                if index < MAX_REMARKS && bytes <= room {
                    room -= bytes;
                    usage.remarks.push(remark.clone());
                } else if wants_warnings && usage.laggards.is_empty() {
                    usage.laggards.push(new_laggard(Cause::Other, ""));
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
            let dropped = laggards.split_off(kept);
            laggards.push(Laggard {
                count: dropped.iter().map(|laggard| laggard.count).sum(),
                has_transient: dropped.iter().any(resolves_automatically),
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
    fn an_environment_whose_warning_has_no_room_does_not_look_current() {
        let left = Remark {
            kind: cfgstore_link_values::RemarkKind::WorkerLeft.into(),
            name: "x".repeat(100),
            ..Remark::default()
        };
        let mut report = truncate_report(vec![EnvironmentUsage::default(); 100]);
        add_remarks(&mut report, &vec![vec![left]; 100]);
        assert!(report.encoded_len() <= MAX_REPORT_BYTES);
        assert!(report.environments[99].remarks.is_empty());
        for usage in report.environments {
            assert_eq!(usage.remarks.len() + usage.laggards.len(), 1);
        }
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
