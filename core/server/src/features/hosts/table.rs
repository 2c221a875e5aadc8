//! The last report of each agent that this member knows.
//!
//! No user can replace the report of another. A nearly full table drops the reports that are older than an hour, and
//! a full one refuses or evicts hosts of the user with the most reports. `--wait` then fails for the keys that this user may
//! read: for 30 seconds after a refusal, and for up to an hour after an eviction. Without authentication, all hosts
//! count as one user's.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_host::host::pools::series::MAX_SERIES;
use cfgstore_host::host::report::{MAX_REPORT_BYTES, MAX_REPORTED_POOLS};
use cfgstore_proto::cfgstore::v1::{HostReport, KnownHost};
use cfgstore_releases::MAX_RELEASES;
use cfgstore_server_base::config::MAX_LABELS;
use prost::Message;
use tonic::Status;

pub(super) const MAX_HOSTS: usize = 10_000;
/// Longer texts are cut, which bounds the roster.
const MAX_NAME_BYTES: usize = 80;
const MAX_PATH_BYTES: usize = 256;
/// How long a report is kept.
const RETENTION: Duration = Duration::from_secs(24 * 3600);
/// No client waits for a host that has been silent for longer, so a full table drops it.
pub(super) const MAX_AWAITED_AGE: Duration = Duration::from_secs(3600);
/// A refused agent tries again within this time.
const OVERFLOW_PERIOD: Duration = Duration::from_secs(30);
/// Limits how often new agents cause a pass over the table.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct ReceivedReport {
    pub user: Option<String>,
    pub report: HostReport,
    pub received: Instant,
}

impl ReceivedReport {
    pub fn new(user: Option<String>, mut report: HostReport, received: Instant) -> ReceivedReport {
        for (text, max) in [
            (&mut report.name, MAX_NAME_BYTES),
            (&mut report.container_name, MAX_NAME_BYTES),
            (&mut report.version, MAX_NAME_BYTES),
            (&mut report.data_dir, MAX_PATH_BYTES),
        ] {
            while text.len() > max {
                text.pop();
            }
            text.shrink_to_fit();
        }
        if let Some(traffic) = &mut report.traffic {
            traffic.pools.truncate(MAX_SERIES);
            traffic.pools.shrink_to_fit();
        }
        ReceivedReport {
            user,
            report,
            received,
        }
    }

    /// Returns the parts of the report that have a small bound: no pools, traffic, links, readers, labels or releases.
    pub fn summary(&self) -> HostReport {
        HostReport {
            name: self.report.name.clone(),
            data_dir: self.report.data_dir.clone(),
            version: self.report.version.clone(),
            keyless_links: String::new(),
            overrides: Vec::new(),
            usage: None,
            container_name: String::new(),
            missing_role: String::new(),
            local_readers: None,
            pools: Vec::new(),
            traffic: None,
            labels: Vec::new(),
            releases: Vec::new(),
            ..self.report
        }
    }

    /// Adds the user and the age to `report`, which is a part of this entry's.
    pub fn to_wire(&self, report: HostReport, now: Instant) -> KnownHost {
        KnownHost {
            report: Some(report),
            user: self.user.clone().unwrap_or_default(),
            silent_ms: (now - self.received).as_millis() as u64,
            state: String::new(),
        }
    }
}

/// The reports of one user.
#[derive(Default)]
struct Share {
    by_instance: HashMap<u64, Arc<ReceivedReport>>,
    /// A report for which there was no room, and the time until which such a host counts as missing.
    missing: Option<(Arc<ReceivedReport>, Instant)>,
}

impl Share {
    fn note_missing(&mut self, entry: Arc<ReceivedReport>, period: Duration) {
        let until = entry.received + period;
        if self.missing_at(until).is_none() {
            self.missing = Some((entry, until));
        }
    }

    fn missing_at(&self, now: Instant) -> Option<Arc<ReceivedReport>> {
        let (entry, until) = self.missing.as_ref()?;
        (now < *until).then(|| entry.clone())
    }

    fn evict_oldest(&mut self) {
        if let Some(oldest) = self
            .by_instance
            .values()
            .min_by_key(|entry| entry.received)
            .cloned()
        {
            self.by_instance.remove(&oldest.report.instance);
            // A frozen host does not report again, and a client may wait for it this long.
            self.note_missing(oldest, MAX_AWAITED_AGE);
        }
    }
}

#[derive(Default)]
pub(super) struct Table {
    /// Users are separate, so that no user can replace the report of another.
    shares: HashMap<Option<String>, Share>,
    swept: Option<Instant>,
}

impl Table {
    pub fn record(&mut self, entry: ReceivedReport) -> Result<(), Status> {
        let report = &entry.report;
        if report.pools.len() > MAX_REPORTED_POOLS || report.encoded_len() > MAX_REPORT_BYTES {
            return Err(Status::invalid_argument(format!(
                "cfgstore: the report of a host has at most {MAX_REPORTED_POOLS} pools and {MAX_REPORT_BYTES} bytes"
            )));
        }
        if report.labels.len() > MAX_LABELS || report.releases.len() > MAX_RELEASES {
            return Err(Status::invalid_argument(format!(
                "cfgstore: the report of a host has at most {MAX_LABELS} labels and {MAX_RELEASES} releases"
            )));
        }
        // Authentication may have been enabled or disabled since the agent's last report.
        let drop_older = |share: &mut Share| {
            if share
                .by_instance
                .get(&report.instance)
                .is_some_and(|known| known.report.uptime_ms < report.uptime_ms)
            {
                share.by_instance.remove(&report.instance);
            }
        };
        match entry.user {
            Some(_) => self.shares.get_mut(&None).into_iter().for_each(drop_older),
            None => self
                .shares
                .iter_mut()
                .filter_map(|(user, share)| user.is_some().then_some(share))
                .for_each(drop_older),
        }
        let own = self.shares.get(&entry.user);
        let has_room = match own.and_then(|share| share.by_instance.get(&report.instance)) {
            // The report was delayed on a stream that the agent has given up.
            Some(known) if known.report.uptime_ms > report.uptime_ms => return Ok(()),
            Some(_) => true,
            None => self.make_room(&entry),
        };
        let share = self.shares.entry(entry.user.clone()).or_default();
        if !has_room {
            share.note_missing(Arc::new(entry), OVERFLOW_PERIOD);
            return Err(Status::failed_precondition(format!(
                "cfgstore: a member keeps the reports of at most {MAX_HOSTS} hosts"
            )));
        }
        share.by_instance.insert(entry.report.instance, Arc::new(entry));
        Ok(())
    }

    /// Records a report from a roster, unless it is known. A report that circulates thus never becomes younger.
    pub fn record_copy(&mut self, entry: ReceivedReport) {
        let order = |entry: &ReceivedReport| (entry.report.uptime_ms, entry.report.stopped);
        let knows = |share: &Share| {
            let known = share.by_instance.get(&entry.report.instance);
            known.is_some_and(|known| order(known) >= order(&entry))
        };
        let is_known = match entry.user {
            Some(_) => [&entry.user, &None]
                .into_iter()
                .filter_map(|user| self.shares.get(user))
                .any(knows),
            None => self.shares.values().any(knows),
        };
        if !is_known {
            // A full table notes the host as missing.
            let _ = self.record(entry);
        }
    }

    fn len(&self) -> usize {
        self.shares.values().map(|share| share.by_instance.len()).sum()
    }

    /// A full table evicts from the user with the most reports, so that no user can lock out the others.
    fn make_room(&mut self, entry: &ReceivedReport) -> bool {
        self.sweep(entry.received);
        if self.len() < MAX_HOSTS {
            return true;
        }
        let own = self
            .shares
            .get(&entry.user)
            .map_or(0, |share| share.by_instance.len());
        match self
            .shares
            .values_mut()
            .max_by_key(|share| share.by_instance.len())
        {
            Some(largest) if largest.by_instance.len() > own + 1 => {
                largest.evict_oldest();
                true
            }
            _ => false,
        }
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept.is_some_and(|swept| now - swept < SWEEP_INTERVAL) {
            return;
        }
        self.swept = Some(now);
        // The margin is for the agents that start before the next sweep.
        let retention = if self.len() >= MAX_HOSTS * 9 / 10 {
            MAX_AWAITED_AGE
        } else {
            RETENTION
        };
        self.shares.retain(|_, share| {
            share
                .by_instance
                .retain(|_, entry| now - entry.received < retention);
            !share.by_instance.is_empty() || share.missing_at(now).is_some()
        });
    }

    /// Returns the last report of an agent.
    pub fn get(&self, user: &Option<String>, instance: u64) -> Option<&Arc<ReceivedReport>> {
        self.shares.get(user)?.by_instance.get(&instance)
    }

    pub fn entries(&self, now: Instant) -> Vec<Arc<ReceivedReport>> {
        self.shares
            .values()
            .flat_map(|share| share.by_instance.values())
            .filter(|entry| now - entry.received < RETENTION)
            .cloned()
            .collect()
    }

    /// Returns one report of each user whose running agents may be missing for lack of room.
    pub fn missing(&self, now: Instant) -> Vec<Arc<ReceivedReport>> {
        self.shares
            .values()
            .filter_map(|share| share.missing_at(now))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(user: &str, instance: u64, uptime_ms: u64, received: Instant) -> ReceivedReport {
        ReceivedReport {
            user: Some(user.to_owned()),
            report: HostReport {
                instance,
                uptime_ms,
                ..Default::default()
            },
            received,
        }
    }

    #[test]
    fn only_a_newer_report_of_the_same_user_replaces_one() {
        let (mut table, now) = (Table::default(), Instant::now());
        for (user, uptime_ms) in [("a", 1), ("a", 3), ("a", 2), ("b", 9)] {
            table.record(entry(user, 1, uptime_ms, now)).unwrap();
        }
        let mut kept = Vec::from_iter(table.entries(now).iter().map(|entry| entry.report.uptime_ms));
        kept.sort_unstable();
        assert_eq!(kept, [3, 9]);
        assert!(table.entries(now + RETENTION).is_empty());
    }

    #[test]
    fn a_full_table_limits_only_its_largest_user_and_says_so() {
        let (mut table, now) = (Table::default(), Instant::now());
        for instance in 0..MAX_HOSTS as u64 {
            table.record(entry("a", instance, 0, now)).unwrap();
        }
        table.record(entry("a", 0, 1, now)).unwrap();
        assert!(table.missing(now).is_empty());
        table.record(entry("a", u64::MAX, 0, now)).unwrap_err();
        assert_eq!(table.missing(now).len(), 1);
        assert!(table.missing(now + OVERFLOW_PERIOD).is_empty());

        table.record(entry("b", 0, 0, now)).unwrap();
        table.record(entry("a", u64::MAX, 0, now)).unwrap_err();
        assert_eq!(table.entries(now).len(), MAX_HOSTS);
        let missing = table.missing(now + OVERFLOW_PERIOD);
        assert_eq!((missing.len(), missing[0].user.as_deref()), (1, Some("a")));

        let later = now + MAX_AWAITED_AGE;
        table.record(entry("a", u64::MAX, 0, later)).unwrap();
        assert!(table.missing(later).is_empty());
    }

    #[test]
    fn old_reports_do_not_keep_out_jobs_that_start_together() {
        let (mut table, now) = (Table::default(), Instant::now());
        for instance in 1..MAX_HOSTS as u64 {
            table.record(entry("a", instance, 0, now)).unwrap();
        }
        let later = now + MAX_AWAITED_AGE;
        for job in ["b", "c"] {
            table.record(entry(job, 0, 0, later)).unwrap();
        }
        assert_eq!(table.entries(later).len(), 2);
    }

    #[test]
    fn a_copy_neither_renews_a_report_nor_revives_one_from_before_a_login() {
        let (mut table, now) = (Table::default(), Instant::now());
        let later = now + Duration::from_secs(1);
        let received =
            |table: &Table| Vec::from_iter(table.entries(later).iter().map(|entry| entry.received));
        table.record(entry("a", 1, 5, now)).unwrap();
        table.record_copy(entry("a", 1, 5, later));
        table.record_copy(ReceivedReport {
            user: None,
            ..entry("", 1, 4, later)
        });
        assert_eq!(received(&table), [now]);
        table.record_copy(entry("a", 1, 6, later));
        assert_eq!(received(&table), [later]);
    }

    #[test]
    fn an_agent_keeps_one_report_when_authentication_is_switched() {
        let (mut table, now) = (Table::default(), Instant::now());
        for (uptime_ms, user) in [(1, Some("a")), (2, None), (3, Some("a"))] {
            table
                .record(ReceivedReport {
                    user: user.map(str::to_owned),
                    ..entry("", 1, uptime_ms, now)
                })
                .unwrap();
            table.record_copy(entry("a", 1, 1, now));
            assert_eq!(
                Vec::from_iter(table.entries(now).iter().map(|entry| entry.report.uptime_ms)),
                [uptime_ms]
            );
        }
    }

    #[test]
    fn a_report_is_bounded() {
        let [mut long, mut many, mut labelled, mut busy] =
            [1, 2, 3, 4].map(|instance| entry("a", instance, 0, Instant::now()));
        long.report.name = "x".repeat(MAX_REPORT_BYTES);
        many.report.pools = vec![Default::default(); MAX_REPORTED_POOLS + 1];
        labelled.report.labels = vec![String::new(); MAX_LABELS + 1];
        busy.report.releases = vec![Default::default(); MAX_RELEASES + 1];
        for entry in [long, many, labelled, busy] {
            Table::default().record(entry).unwrap_err();
        }
    }
}
