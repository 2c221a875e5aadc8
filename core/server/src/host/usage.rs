//! Which values the processes of this host have, for its reports and its metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_common::{IgnorePoison, listed};
use cfgstore_link_fallback::Displaced;
use cfgstore_link_usage::wording::{CURRENT, OUTDATED, UNKNOWN, is_warning, state_of};
use cfgstore_link_usage::{Cause, Laggard, Remark, RemarkKind, laggard};
use cfgstore_proto::cfgstore::v1::{EnvironmentUsage, HostUsage};
use prost::Message;

use crate::metrics::{Samples, catalog};

/// The limits for this part of a report.
const MAX_BYTES: usize = 3 << 10;
const MAX_LAGGARDS: usize = 16;
const MAX_REMARKS: usize = 8;

#[derive(Default)]
pub(crate) struct Usage {
    last: Mutex<Option<Found>>,
    /// The environments that pools have from `cfgstore.environment`.
    pub of_settings: Mutex<BTreeSet<Name>>,
    /// The digests of each environment's saved copies.
    pub saved: Mutex<BTreeMap<Name, BTreeSet<u64>>>,
    /// The values from before a restore, of which the store lacks some.
    pub displaced: Mutex<BTreeMap<Name, Arc<Displaced>>>,
}

struct Found {
    began: Instant,
    report: HostUsage,
    /// The number of processes of an environment in a state.
    counts: Vec<(Name, &'static str, u64)>,
}

impl Usage {
    /// Returns the result of the last scan. This does no I/O.
    pub fn report(&self) -> Option<HostUsage> {
        let last = self.last.lock().ignore_poison();
        last.as_ref().map(|it| HostUsage {
            age_ms: it.began.elapsed().as_millis() as u64,
            ..it.report.clone()
        })
    }

    /// Says which values of an environment the store lacks since a restore.
    pub fn remark_on_restore(&self, name: &Name) -> Option<Remark> {
        let displaced = self.displaced.lock().ignore_poison().get(name)?.clone();
        let remaining_ms = displaced.until_unix_ms.saturating_sub(cfgstore_os::now_unix_ms());
        Some(Remark {
            kind: RemarkKind::Displaced.into(),
            name: listed(displaced.missing.iter().cloned()),
            detail: displaced.copy.revision.to_string(),
            remaining_secs: (remaining_ms / 1_000).try_into().unwrap_or(u32::MAX),
            ..Remark::default()
        })
    }

    pub fn collect(&self, samples: &mut Samples) {
        for (name, state, count) in self.last.lock().ignore_poison().iter().flat_map(|it| &it.counts) {
            samples.add(&catalog::LINKED_PROCESSES, &[name.as_str(), state], *count);
        }
    }

    /// Takes the result of a scan, and returns whether its [`Gist`] is new.
    pub fn replace(
        &self,
        began: Instant,
        environments: Vec<(Option<Name>, EnvironmentUsage)>,
        is_complete: bool,
    ) -> bool {
        let mut counts = Vec::new();
        for (name, usage) in environments
            .iter()
            .filter_map(|(name, it)| Some((name.as_ref()?, it)))
        {
            counts.push((name.clone(), CURRENT, usage.current.into()));
            for state in [OUTDATED, UNKNOWN] {
                let own = usage.laggards.iter().filter(|it| state_of(it.cause()) == state);
                counts.push((name.clone(), state, own.map(|it| u64::from(it.count)).sum()));
            }
        }
        let mut environments = Vec::from_iter(environments.into_iter().map(|it| it.1));
        let remarks = Vec::from_iter(
            environments
                .iter_mut()
                .map(|usage| std::mem::take(&mut usage.remarks)),
        );
        let mut report = bounded(environments);
        add_remarks(&mut report, &remarks);
        report.is_cut |= !is_complete;
        let news = gist(&report);
        let former = self.last.lock().ignore_poison().replace(Found {
            began,
            report,
            counts,
        });
        former.is_none_or(|it| gist(&it.report) != news)
    }
}

/// What the members should learn before the next regular report: each tag with its values, its causes
/// and the negated kinds of its remarks, but no count.
pub(crate) type Gist = Vec<(u32, u32, Vec<i32>)>;

pub(crate) fn gist(usage: &HostUsage) -> Gist {
    let of_environment = |it: &EnvironmentUsage| {
        let kinds = it.remarks.iter().map(|remark| -remark.kind);
        (
            it.tag,
            it.values,
            it.laggards.iter().map(|it| it.cause).chain(kinds).collect(),
        )
    };
    usage.environments.iter().map(of_environment).collect()
}

/// Fills the room that the report has left, with the warnings first. `remarks` has a list for each environment.
fn add_remarks(report: &mut HostUsage, remarks: &[Vec<Remark>]) {
    // A remark needs a tag and a length, and may lengthen the length of its environment.
    const FRAME_BYTES: usize = 4;
    let mut room = MAX_BYTES.saturating_sub(report.encoded_len());

    for wants_warnings in [true, false] {
        for (usage, own) in report.environments.iter_mut().zip(remarks) {
            let wanted = own.iter().filter(|remark| is_warning(remark) == wants_warnings);
            for remark in wanted.take(MAX_REMARKS) {
                if let Some(rest) = room.checked_sub(remark.encoded_len() + FRAME_BYTES) {
                    room = rest;
                    usage.remarks.push(remark.clone());
                }
            }
        }
    }
}

/// Drops laggards first, and then environments. Neither makes one look current.
fn bounded(environments: Vec<EnvironmentUsage>) -> HostUsage {
    let mut usage = HostUsage {
        environments,
        ..HostUsage::default()
    };
    for kept in (0..=MAX_LAGGARDS).rev() {
        for EnvironmentUsage { laggards, .. } in usage
            .environments
            .iter_mut()
            .filter(|it| it.laggards.len() > kept)
        {
            let count = laggards.drain(kept..).map(|it| it.count).sum();
            laggards.push(Laggard {
                count,
                ..laggard(Cause::Other, "")
            });
        }
        if usage.encoded_len() <= MAX_BYTES {
            return usage;
        }
    }
    usage.is_cut = true;
    while usage.encoded_len() > MAX_BYTES {
        usage.environments.pop();
    }
    usage
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn remarks_take_only_the_remaining_room_and_warnings_come_first() {
        let of_kind = |kind: cfgstore_link_usage::RemarkKind| Remark {
            kind: kind.into(),
            name: "x".repeat(100),
            ..Remark::default()
        };
        let served = of_kind(cfgstore_link_usage::RemarkKind::Served);
        let left = of_kind(cfgstore_link_usage::RemarkKind::WorkerLeft);
        let mut remarks = vec![vec![served]; 100];
        remarks[99].push(left.clone());

        let mut report = bounded(vec![EnvironmentUsage::default(); 100]);
        add_remarks(&mut report, &remarks);
        assert!(report.encoded_len() <= MAX_BYTES);
        assert_eq!(report.environments[0].remarks, remarks[0]);
        assert_eq!(report.environments[99].remarks, [left]);
    }

    #[test]
    fn a_report_keeps_its_counts_or_says_that_it_is_cut() {
        let one = Laggard {
            count: 1,
            ..laggard(Cause::OldValues, &"x".repeat(500))
        };
        let environment = EnvironmentUsage {
            tag: 1,
            values: 1,
            current: 1,
            laggards: vec![one; 40],
            remarks: Vec::new(),
        };
        for (environments, is_cut) in [(1, false), (20, false), (150, false), (256, true)] {
            let usage = bounded(vec![environment.clone(); environments]);
            assert!(usage.encoded_len() <= MAX_BYTES);
            assert_eq!(
                (usage.is_cut, usage.environments.len() < environments),
                (is_cut, is_cut)
            );
            for kept in usage.environments {
                assert_eq!(kept.laggards.iter().map(|it| it.count).sum::<u32>(), 40);
            }
        }
    }
}
