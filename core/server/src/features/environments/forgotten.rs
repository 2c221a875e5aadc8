//! Remembers the hosts and workers that `cfgctl env forget` has taken out of an environment's status.
//!
//! An entry names an event in a host's reports by that host's own clock, so all members agree on it. It never covers a
//! later event: a host counts again with its next report, and a worker once it leaves again.
//!
//! `/_cfgstore/env/forgotten/NAME` holds a [`Forgotten`] as JSON, with a version.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_link_values::RemarkKind;
use cfgstore_proto::cfgstore::v1::{HostReport, Remark};
use cfgstore_store::State;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;
/// The most entries of each kind. The oldest ones make room.
const MAX_ENTRIES: usize = 1_000;
/// A remark has its age in whole seconds, and a scan takes time, so two reports differ on the time of one event.
const EVENT_TIME_ERROR_MS: u64 = 2_000;

/// What the status of one environment disregards.
#[derive(Serialize, Deserialize)]
pub struct Forgotten {
    version: u32,
    hosts: Vec<LastReport>,
    workers: Vec<MissingWorkers>,
}

/// The last report of a host's server.
#[derive(Serialize, Deserialize)]
struct LastReport {
    instance: u64,
    uptime_ms: u64,
}

/// A host's workers with one name.
#[derive(Serialize, Deserialize)]
struct MissingWorkers {
    host: String,
    name: String,
    count: u32,
    /// When the last of them ended.
    ended_unix_ms: u64,
}

pub fn record_key(environment: &Name) -> Bytes {
    format!("/_cfgstore/env/forgotten/{environment}").into()
}

impl Default for Forgotten {
    fn default() -> Forgotten {
        Forgotten {
            version: VERSION,
            hosts: Vec::new(),
            workers: Vec::new(),
        }
    }
}

impl Forgotten {
    pub fn of(state: &State, environment: &Name) -> Forgotten {
        let record = state.get(&record_key(environment));
        let stored = record.and_then(|record| Forgotten::decode(record.value()));
        stored.unwrap_or_default()
    }

    /// A record of another version forgets nothing, so the status errs towards "outdated".
    fn decode(json: &[u8]) -> Option<Forgotten> {
        let forgotten: Forgotten = serde_json::from_slice(json).ok()?;
        (forgotten.version == VERSION).then_some(forgotten)
    }

    pub fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("strings and numbers are JSON")
            .into()
    }

    pub fn add_host(&mut self, report: &HostReport) {
        let last = LastReport {
            instance: report.instance,
            uptime_ms: report.uptime_ms,
        };
        self.hosts.insert(0, last);
        self.hosts.truncate(MAX_ENTRIES);
    }

    /// Returns whether the host was forgotten after this report.
    pub fn has_host(&self, report: &HostReport) -> bool {
        let is_covered =
            |last: &LastReport| last.instance == report.instance && report.uptime_ms <= last.uptime_ms;
        self.hosts.iter().any(is_covered)
    }

    /// Adds the missing workers that a `remark` of the `report` names.
    pub fn add_workers(&mut self, host: &str, report: &HostReport, remark: &Remark) {
        let workers = MissingWorkers {
            host: host.to_owned(),
            name: remark.name.clone(),
            count: remark.count,
            ended_unix_ms: event_unix_ms(report, remark),
        };
        self.workers.insert(0, workers);
        self.workers.truncate(MAX_ENTRIES);
    }

    /// Returns whether a `remark` of the `report` names only forgotten workers.
    pub fn has_workers(&self, host: &str, report: &HostReport, remark: &Remark) -> bool {
        let is_covered = |workers: &MissingWorkers| {
            workers.host == host
                && workers.name == remark.name
                && remark.count <= workers.count
                && event_unix_ms(report, remark) <= workers.ended_unix_ms.saturating_add(EVENT_TIME_ERROR_MS)
        };
        remark.kind() == RemarkKind::WorkerLeft && self.workers.iter().any(is_covered)
    }
}

fn event_unix_ms(report: &HostReport, remark: &Remark) -> u64 {
    let scan_age_ms = report.usage.as_ref().map_or(0, |usage| usage.age_ms);
    let scanned_unix_ms = report.time_unix_ms.saturating_sub(scan_age_ms);
    scanned_unix_ms.saturating_sub(u64::from(remark.age_secs) * 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Stores have such records, so this fixture never changes.
    const FIRST_FORMAT: &str = r#"{"version":1,"hosts":[{"instance":7,"uptime_ms":500}],"workers":[{"host":"web","name":"artisan","count":2,"ended_unix_ms":40000}]}"#;

    #[test]
    fn the_first_format_opens_and_covers_no_later_event() {
        let later = FIRST_FORMAT.replace(r#""version":1"#, r#""version":2"#);
        assert!(Forgotten::decode(later.as_bytes()).is_none());

        let forgotten = Forgotten::decode(FIRST_FORMAT.as_bytes()).unwrap();
        assert_eq!(forgotten.encode(), FIRST_FORMAT.as_bytes());
        for (instance, uptime_ms, expected) in [(7, 500, true), (7, 501, false), (8, 1, false)] {
            let report = HostReport {
                instance,
                uptime_ms,
                ..Default::default()
            };
            assert_eq!(forgotten.has_host(&report), expected, "{instance} {uptime_ms}");
        }

        let report = HostReport {
            time_unix_ms: 100_900,
            ..Default::default()
        };
        for (host, count, age_secs, expected) in [
            ("web", 2, 60, true),
            ("web", 1, 70, true),
            ("web", 3, 60, false),
            ("web", 2, 50, false),
            ("other", 2, 60, false),
        ] {
            let remark = Remark {
                kind: RemarkKind::WorkerLeft.into(),
                name: "artisan".into(),
                count,
                age_secs,
                ..Default::default()
            };
            assert_eq!(
                forgotten.has_workers(host, &report, &remark),
                expected,
                "{host} {count} {age_secs}"
            );
        }
    }
}
