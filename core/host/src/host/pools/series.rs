//! Counts the requests and errors of PHP's pools of workers over time, for a host's reports and a member's sums of
//! them.
//!
//! Time is divided into *steps*. Step `n` ends at `n * STEP_SECS` of unix time, on every host.

use std::collections::BTreeMap;

use cfgstore_proto::cfgstore::v1::{PoolTraffic, Traffic};

use super::totals::OTHER;

/// The time that one step of a series covers.
pub const STEP_SECS: u64 = 5;
/// The number of steps in the report of a host.
pub const REPORTED_STEPS: u64 = 4;
/// The number of pools that are told apart. It includes [`OTHER`], which stands for further pools and those with long
/// names.
pub const MAX_SERIES: usize = super::MAX_POOLS + 1;
const MAX_NAME_BYTES: usize = 128;

/// Returns the last step that has ended.
pub fn last_completed_step() -> u64 {
    cfgstore_os::now_unix_ms() / 1000 / STEP_SECS
}

/// The counts of all pools. It holds only the steps with requests, so it is empty without PHP.
#[derive(Default)]
pub struct Series {
    /// The numbers of requests and of errors, by pool and step.
    pools: BTreeMap<String, BTreeMap<u64, [u32; 2]>>,
}

impl Series {
    /// Adds `counts`, which are the numbers of requests and of errors, to one step of a pool.
    pub fn add(&mut self, pool: &str, step: u64, counts: [u32; 2]) {
        if counts == [0, 0] {
            return;
        }
        // The last place is reserved for `OTHER`.
        let has_room = self.pools.len() + 1 < MAX_SERIES && pool.len() <= MAX_NAME_BYTES;
        let name = if has_room || self.pools.contains_key(pool) {
            pool
        } else {
            OTHER
        };
        let steps = self.pools.entry(name.to_owned()).or_default();
        for (sum, count) in steps.entry(step).or_default().iter_mut().zip(counts) {
            *sum = sum.saturating_add(count);
        }
    }

    /// Keeps only the steps from `first` to `last`. Later ones exist after the clock was set back.
    pub fn retain(&mut self, first: u64, last: u64) {
        self.pools.retain(|_, steps| {
            steps.retain(|step, _| (first..=last).contains(step));
            !steps.is_empty()
        });
    }

    /// Returns the steps from `first` to `last` of each pool, or `None` if there were no requests.
    pub fn to_wire(&self, first: u64, last: u64) -> Option<Traffic> {
        if self.pools.is_empty() {
            return None;
        }
        let pools = self.pools.iter().map(|(name, steps)| {
            let counts = (first..=last).map(|step| steps.get(&step).copied().unwrap_or_default());
            let (requests, errors) = counts.map(<(u32, u32)>::from).unzip();
            PoolTraffic {
                name: name.clone(),
                requests,
                errors,
            }
        });
        Some(Traffic {
            end_unix_secs: last * STEP_SECS,
            pools: pools.collect(),
        })
    }
}
