//! Adds up the PHP requests that hosts report for each pool of workers. Each member does that for the whole cluster.
//!
//! A *pool* is a group of PHP-FPM workers. Time is divided into *steps* of [`STEP_SECS`], and a host assigns requests
//! to steps by its own clock. Each report covers the last 20 seconds, so older requests are lost if a host reaches no
//! member for longer. Pools after the first 64, and those with names of over 128 bytes, are combined as `other`. The
//! sums are only in memory, so a restart clears them.
//!
//! A member passes the reports on to the other members in its [roster](super::roster), but includes the traffic of only
//! the first 4 MiB of reports. Beyond that, the other members' sums are too low. The numbers are not verified, so any
//! user can report invented requests. `/v3/hosts/list` returns the sums as `traffic`, whose newest step is at most 20
//! seconds old.

use std::collections::HashMap;

use cfgstore_host::host::pools::series::{REPORTED_STEPS, STEP_SECS, Series};
use cfgstore_proto::cfgstore::v1 as pb;

use super::table::{MAX_HOSTS, ReceivedReport};

/// The number of steps in half an hour.
const KEPT_STEPS: u64 = 30 * 60 / STEP_SECS;
/// A report is ignored if its time differs from the member's clock by more steps than this.
const MAX_SKEW_STEPS: u64 = 60 / STEP_SECS;
/// A step arrives within this time: with the host's next report, and then with its member's next roster.
const MAX_DELAY_STEPS: u64 = 3;

/// The sums of the last half hour. In all methods, `now` is the last step that has ended.
pub(super) struct ClusterTraffic {
    series: Series,
    /// The last step that was counted for each host, by its user and the id of its process. This prevents counting a
    /// step twice, because reports overlap, and arrive both directly and through other members.
    last_counted_steps: HashMap<(Option<String>, u64), u64>,
    /// The oldest step that is kept.
    first_step: u64,
    /// The step in which old data was last removed.
    last_cleanup_step: u64,
}

impl ClusterTraffic {
    pub fn new(now: u64) -> ClusterTraffic {
        ClusterTraffic {
            series: Series::default(),
            last_counted_steps: HashMap::new(),
            first_step: now,
            last_cleanup_step: now,
        }
    }

    /// Adds those steps of a host's report that have not been counted yet.
    pub fn record(&mut self, entry: &ReceivedReport, now: u64) {
        let Some(traffic) = &entry.report.traffic else {
            return;
        };
        self.remove_expired(now);

        let host = (entry.user.clone(), entry.report.instance);
        let last_reported = traffic.end_unix_secs / STEP_SECS;
        let has_room =
            self.last_counted_steps.len() < MAX_HOSTS || self.last_counted_steps.contains_key(&host);
        if !has_room || last_reported.abs_diff(now) > MAX_SKEW_STEPS {
            return;
        }

        // For example, if step 100 was counted and this report ends with step 102, only its last two steps are new.
        let last_counted = self.last_counted_steps.entry(host).or_default();
        let new_steps = last_reported.saturating_sub(*last_counted).min(REPORTED_STEPS);
        *last_counted = last_reported.max(*last_counted);
        for pool in &traffic.pools {
            let newest_first = pool.requests.iter().rev().zip(pool.errors.iter().rev());
            for (age, (&requests, &errors)) in (0..new_steps).zip(newest_first) {
                self.series
                    .add(&pool.name, last_reported - age, [requests, errors]);
            }
        }
    }

    /// Returns the sums. It omits the newest steps if a busy host has yet to report them, because incomplete sums would
    /// look like a drop in traffic.
    pub fn totals(&mut self, now: u64) -> Option<pb::Traffic> {
        self.remove_expired(now);
        // A host is busy if it has reported requests within the last few steps. The sums end with the slowest such
        // host.
        let busy_hosts_last_steps = self
            .last_counted_steps
            .values()
            .copied()
            .filter(|last| last + MAX_DELAY_STEPS >= now);
        let last_complete = busy_hosts_last_steps.fold(now, u64::min);
        self.series.to_wire(self.first_step, last_complete)
    }

    /// Forgets old steps and hosts, once in each step.
    fn remove_expired(&mut self, now: u64) {
        if self.last_cleanup_step == now {
            return;
        }
        self.last_cleanup_step = now;
        // The upper bound matters if the clock was set back.
        self.first_step = self.first_step.clamp(now.saturating_sub(KEPT_STEPS - 1), now);
        self.series.retain(self.first_step, now + MAX_SKEW_STEPS);
        // Remember a host for `REPORTED_STEPS` longer than its reports are accepted. If its clock is slow, its next
        // report can still overlap with steps that were counted.
        self.last_counted_steps
            .retain(|_, last| last.abs_diff(now) <= MAX_SKEW_STEPS + REPORTED_STEPS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use cfgstore_host::host::pools::series::MAX_SERIES;

    fn report(instance: u64, pool: &str, last: u64, requests: &[u32]) -> ReceivedReport {
        let pools = vec![pb::PoolTraffic {
            name: pool.to_owned(),
            requests: requests.to_vec(),
            errors: vec![0; requests.len()],
        }];
        let traffic = Some(pb::Traffic {
            end_unix_secs: last * STEP_SECS,
            pools,
        });
        ReceivedReport::new(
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
        let mut traffic = ClusterTraffic::new(100);
        assert_eq!(traffic.totals(100), None);
        for entry in [
            report(1, "www", 101, &[1, 2]),
            report(1, "www", 103, &[1, 2, 3, 4]),
            report(1, "www", 102, &[1, 2, 3]),
            report(2, "www", 102, &[10, u32::MAX]),
            report(3, "wrong-clock", 200, &[1]),
        ] {
            traffic.record(&entry, 103);
        }
        let mut requests = |now| traffic.totals(now).unwrap().pools.pop().unwrap().requests;
        assert_eq!(requests(103), [1, 12, u32::MAX]);
        assert_eq!(requests(106), [1, 12, u32::MAX, 4]);
        assert_eq!(requests(102 + KEPT_STEPS).len() as u64, KEPT_STEPS);
        assert_eq!(traffic.totals(103 + KEPT_STEPS), None);
        assert!(traffic.last_counted_steps.is_empty());
    }

    #[test]
    fn hosts_pools_and_names_are_bounded() {
        let mut traffic = ClusterTraffic::new(100);
        traffic.record(&report(0, &"x".repeat(129), 100, &[1]), 100);
        for instance in 1..=MAX_HOSTS as u64 {
            traffic.record(&report(instance, &instance.to_string(), 100, &[1]), 100);
        }
        let pools = traffic.totals(100).unwrap().pools;
        assert!(pools.len() <= MAX_SERIES && pools.iter().all(|pool| pool.name.len() < 129));
        assert_eq!(
            pools.iter().map(|pool| pool.requests[0] as usize).sum::<usize>(),
            MAX_HOSTS
        );
    }
}
