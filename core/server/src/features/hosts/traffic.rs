//! Adds up the requests that hosts report. Each member does that for the whole cluster.
//!
//! The sums are only in memory, so a restart begins them again. A host assigns requests to steps by its own clock. Its
//! report covers 20 seconds, so a host that reaches no member for longer loses the requests before that. Pools after
//! the first 64, and those with names of over 128 bytes, are combined as `other`.
//!
//! A member shares the traffic of 4 MiB of reports, and beyond that the sums of the other members are too low. Any user
//! can report invented requests. `/v3/hosts/list` returns the sums as `traffic`, which ends at most 20 seconds ago.

use std::collections::HashMap;

use cfgstore_proto::cfgstore::v1 as pb;

use super::table::{Entry, MAX_HOSTS};
use crate::host::pools::series::{REPORTED_STEPS, STEP_SECS, Series};

const KEPT_STEPS: u64 = 30 * 60 / STEP_SECS;
/// A report that is further from the member's clock does not count.
const MAX_SKEW_STEPS: u64 = 60 / STEP_SECS;
/// A step arrives within this time: with the host's next report, and then with its member's next roster.
const MAX_DELAY_STEPS: u64 = 3;

/// The methods take the last step that has ended as `now`.
pub(super) struct Traffic {
    series: Series,
    /// The last step that was counted, by user and instance. Reports overlap, and arrive by several routes.
    counted: HashMap<(Option<String>, u64), u64>,
    first: u64,
    swept: u64,
}

impl Traffic {
    pub fn new(now: u64) -> Traffic {
        Traffic {
            series: Series::default(),
            counted: HashMap::new(),
            first: now,
            swept: now,
        }
    }

    pub fn record(&mut self, entry: &Entry, now: u64) {
        let Some(traffic) = &entry.report.traffic else {
            return;
        };
        self.sweep(now);
        let (host, last) = (
            (entry.user.clone(), entry.report.instance),
            traffic.end_unix_secs / STEP_SECS,
        );
        let has_room = self.counted.len() < MAX_HOSTS || self.counted.contains_key(&host);
        if !has_room || last.abs_diff(now) > MAX_SKEW_STEPS {
            return;
        }
        let counted = self.counted.entry(host).or_default();
        let new_steps = last.saturating_sub(*counted).min(REPORTED_STEPS);
        *counted = last.max(*counted);
        for pool in &traffic.pools {
            let counts = pool.requests.iter().rev().zip(pool.errors.iter().rev());
            for (age, (&requests, &errors)) in (0..new_steps).zip(counts) {
                self.series.add(&pool.name, last - age, [requests, errors]);
            }
        }
    }

    /// Omits the steps that a busy host has yet to report, which would look like a drop.
    pub fn sums(&mut self, now: u64) -> Option<pb::Traffic> {
        self.sweep(now);
        let awaited = self
            .counted
            .values()
            .copied()
            .filter(|last| last + MAX_DELAY_STEPS >= now);
        self.series.to_wire(self.first, awaited.fold(now, u64::min))
    }

    fn sweep(&mut self, now: u64) {
        if std::mem::replace(&mut self.swept, now) != now {
            self.first = self.first.clamp(now.saturating_sub(KEPT_STEPS - 1), now);
            self.series.retain(self.first, now + MAX_SKEW_STEPS);
            // The next report of a host with a slow clock still overlaps.
            self.counted
                .retain(|_, last| last.abs_diff(now) <= MAX_SKEW_STEPS + REPORTED_STEPS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::pools::series::MAX_SERIES;

    fn report(instance: u64, pool: &str, last: u64, requests: &[u32]) -> Entry {
        let pools = vec![pb::PoolTraffic {
            name: pool.to_owned(),
            requests: requests.to_vec(),
            errors: vec![0; requests.len()],
        }];
        let traffic = Some(pb::Traffic {
            end_unix_secs: last * STEP_SECS,
            pools,
        });
        Entry::new(
            None,
            pb::HostReport {
                instance,
                traffic,
                ..Default::default()
            },
            std::time::Instant::now(),
        )
    }

    #[test]
    fn each_step_of_a_host_counts_once_and_waits_for_late_hosts() {
        let mut traffic = Traffic::new(100);
        assert_eq!(traffic.sums(100), None);
        for entry in [
            report(1, "www", 101, &[1, 2]),
            report(1, "www", 103, &[1, 2, 3, 4]),
            report(1, "www", 102, &[1, 2, 3]),
            report(2, "www", 102, &[10, u32::MAX]),
            report(3, "wrong-clock", 200, &[1]),
        ] {
            traffic.record(&entry, 103);
        }
        let mut requests = |now| traffic.sums(now).unwrap().pools.pop().unwrap().requests;
        assert_eq!(requests(103), [1, 12, u32::MAX]);
        assert_eq!(requests(106), [1, 12, u32::MAX, 4]);
        assert_eq!(requests(102 + KEPT_STEPS).len() as u64, KEPT_STEPS);
        assert_eq!(traffic.sums(103 + KEPT_STEPS), None);
        assert!(traffic.counted.is_empty());
    }

    #[test]
    fn hosts_pools_and_names_are_bounded() {
        let mut traffic = Traffic::new(100);
        traffic.record(&report(0, &"x".repeat(129), 100, &[1]), 100);
        for instance in 1..=MAX_HOSTS as u64 {
            traffic.record(&report(instance, &instance.to_string(), 100, &[1]), 100);
        }
        let pools = traffic.sums(100).unwrap().pools;
        assert!(pools.len() <= MAX_SERIES && pools.iter().all(|pool| pool.name.len() < 129));
        assert_eq!(
            pools.iter().map(|pool| pool.requests[0] as usize).sum::<usize>(),
            MAX_HOSTS
        );
    }
}
