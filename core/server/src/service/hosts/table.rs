//! The last report of each agent that has reported to this member.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_proto::cfgstore::v1::HostReport;
use prost::Message;
use tonic::Status;

use crate::host::report::{MAX_REPORT_BYTES, MAX_REPORTED_POOLS};

const MAX_HOSTS: usize = 10_000;
/// How long a report is kept.
const RETENTION: Duration = Duration::from_secs(24 * 3600);
const RETENTION_WHEN_FULL: Duration = Duration::from_secs(3600);
/// A refused agent tries again within this time.
const OVERFLOW_PERIOD: Duration = Duration::from_secs(30);
/// Limits how often new agents cause a pass over the table.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Entry {
    pub user: Option<String>,
    pub report: HostReport,
    pub received: Instant,
}

#[derive(Default)]
pub(super) struct Table {
    /// The key includes the user, so that no user can replace the report of another.
    entries: HashMap<(Option<String>, u64), Arc<Entry>>,
    swept: Option<Instant>,
    overflowed: Option<Instant>,
}

impl Table {
    pub fn record(&mut self, entry: Entry) -> Result<(), Status> {
        let report = &entry.report;
        if report.pools.len() > MAX_REPORTED_POOLS || report.encoded_len() > MAX_REPORT_BYTES {
            return Err(Status::invalid_argument(format!(
                "cfgstore: the report of a host has at most {MAX_REPORTED_POOLS} pools and {MAX_REPORT_BYTES} bytes"
            )));
        }
        let key = (entry.user.clone(), report.instance);
        match self.entries.get(&key) {
            // The report was delayed on a stream that the agent has given up.
            Some(known) if known.report.uptime_ms > report.uptime_ms => return Ok(()),
            Some(_) => {}
            None => {
                // The agent may have reported before authentication was enabled.
                self.entries.remove(&(None, report.instance));
                self.make_room(entry.received)?;
            }
        }
        self.entries.insert(key, Arc::new(entry));
        Ok(())
    }

    /// Never evicts a recent report, because a client would then not wait for its host.
    fn make_room(&mut self, now: Instant) -> Result<(), Status> {
        if self.swept.is_none_or(|swept| now - swept >= SWEEP_INTERVAL) {
            self.swept = Some(now);
            let retention = if self.entries.len() < MAX_HOSTS {
                RETENTION
            } else {
                RETENTION_WHEN_FULL
            };
            self.entries.retain(|_, entry| now - entry.received < retention);
        }
        if self.entries.len() < MAX_HOSTS {
            return Ok(());
        }
        self.overflowed = Some(now);
        Err(Status::failed_precondition(format!(
            "cfgstore: a member keeps the reports of at most {MAX_HOSTS} hosts"
        )))
    }

    pub fn entries(&self, now: Instant) -> Vec<Arc<Entry>> {
        self.entries
            .values()
            .filter(|entry| now - entry.received < RETENTION)
            .cloned()
            .collect()
    }

    /// Returns whether a running agent may be missing for lack of room.
    pub fn has_overflowed(&self, now: Instant) -> bool {
        self.overflowed.is_some_and(|at| now - at < OVERFLOW_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(user: &str, instance: u64, uptime_ms: u64, received: Instant) -> Entry {
        Entry {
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
    fn a_full_table_refuses_new_hosts_and_says_so() {
        let (mut table, now) = (Table::default(), Instant::now());
        for instance in 0..MAX_HOSTS as u64 {
            table.record(entry("a", instance, 0, now)).unwrap();
        }
        table.record(entry("a", 0, 1, now)).unwrap();
        assert!(!table.has_overflowed(now));
        table.record(entry("b", 0, 0, now)).unwrap_err();
        assert!(table.has_overflowed(now));
        let later = now + RETENTION_WHEN_FULL;
        table.record(entry("b", 0, 0, later)).unwrap();
        assert!(!table.has_overflowed(later));
    }

    #[test]
    fn a_report_is_bounded() {
        let [mut long, mut many] = [1, 2].map(|instance| entry("a", instance, 0, Instant::now()));
        long.report.name = "x".repeat(MAX_REPORT_BYTES);
        many.report.pools = vec![Default::default(); MAX_REPORTED_POOLS + 1];
        for entry in [long, many] {
            Table::default().record(entry).unwrap_err();
        }
    }
}
