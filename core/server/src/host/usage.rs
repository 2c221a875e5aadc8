//! Which values the processes of this host have, for its reports and its metrics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::time::Instant;

use cfgstore_client::environment::Name;
use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::v1::{EnvironmentUsage, HostUsage};
use cfgstore_usage::wording::{CURRENT, OUTDATED, UNKNOWN, state_of};
use cfgstore_usage::{Cause, Laggard, laggard};
use prost::Message;

use crate::metrics::{Samples, catalog};

/// The limits for this part of a report.
const MAX_BYTES: usize = 3 << 10;
const MAX_LAGGARDS: usize = 16;

#[derive(Default)]
pub(crate) struct Usage {
    last: Mutex<Option<Found>>,
    /// The environments that pools have from `cfgstore.environment`.
    pub of_settings: Mutex<BTreeSet<Name>>,
    /// The digests of each environment's saved copies.
    pub saved: Mutex<BTreeMap<Name, BTreeSet<u64>>>,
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
        let mut report = bounded(environments.into_iter().map(|it| it.1).collect());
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

/// What the members should learn before the next regular report: each tag with its values and causes, but no count.
pub(crate) type Gist = Vec<(u32, u32, Vec<i32>)>;

pub(crate) fn gist(usage: &HostUsage) -> Gist {
    let of_environment =
        |it: &EnvironmentUsage| (it.tag, it.values, it.laggards.iter().map(|it| it.cause).collect());
    usage.environments.iter().map(of_environment).collect()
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
