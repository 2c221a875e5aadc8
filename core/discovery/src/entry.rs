//! One instance of a service that is registered on this host, with the results of its health checks. It does no I/O.
//!
//! Each check has a last result, and a state that is published to the store. A failure is published at once. The
//! recoveries of an instance that keeps flapping are delayed, which bounds the writes that it causes.

use std::time::Duration;

use cfgstore_client::services::{
    Check, CheckState, Health, Instance, MAINTENANCE_CHECK, Registration, key_of,
};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::{Settings, is_wildcard};

/// The number of recoveries in quick succession that are published without delay. After that, the instance counts as
/// flapping.
const MAX_UNDELAYED_RECOVERIES: u32 = 5;

/// The part of an instance that is saved, and survives a restart of the server.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(expecting = "struct Record")]
pub(crate) struct InstanceRecord {
    pub registration: Registration,
    /// The name of the file in `--services-dir` that defines it, or `None` if a client has registered it.
    pub file: Option<String>,
    /// The reason, if the instance has been taken out of service.
    pub maintenance: Option<String>,
    /// The published state of each check.
    pub states: Vec<Health>,
    /// The name of the host on which the instance was registered, if the registration gives that host's address
    /// explicitly. If the data directory is copied to another machine, the name no longer matches, and the copy does
    /// not publish the original's address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_of_host: Option<String>,
}

impl InstanceRecord {
    /// Returns whether the instance belongs to another machine, from whose image this one was made.
    pub fn is_of_other_host(&self, settings: &Settings) -> bool {
        self.address_of_host
            .as_ref()
            .is_some_and(|host| *host != settings.host)
            && self.registration.address != settings.address
    }
}

pub(crate) struct LocalInstance {
    pub record: InstanceRecord,
    /// The last result of each check.
    results: Vec<LastResult>,
    /// The state of the rate limit on recoveries, a leaky bucket. Each published recovery moves this time ahead by one
    /// interval. Once it is too far in the future, further recoveries wait.
    recoveries_until: Instant,
}

#[derive(Clone)]
struct LastResult {
    status: Health,
    output: String,
    /// The time of the result, from which a TTL counts.
    at: Instant,
    /// Since when it has this status, or since the last registration.
    since: Instant,
    /// Whether the result comes from before a restart.
    is_from_before_restart: bool,
}

impl LocalInstance {
    /// Starts an instance from a new or saved record. A check without a saved state gets the initial status of its
    /// definition, which is critical by default.
    pub fn new(mut record: InstanceRecord, now: Instant) -> LocalInstance {
        let checks = &record.registration.checks;
        let is_from_before_restart = !record.states.is_empty();
        let initial = checks
            .iter()
            .map(|check| check.status.unwrap_or(Health::Critical));
        let missing = Vec::from_iter(initial.skip(record.states.len()));
        record.states.truncate(checks.len());
        record.states.extend(missing);

        let result = |status: &Health| LastResult {
            status: *status,
            output: String::new(),
            at: now,
            since: now,
            is_from_before_restart,
        };
        LocalInstance {
            results: record.states.iter().map(result).collect(),
            record,
            recoveries_until: now,
        }
    }

    /// Takes over the maintenance and the results of the registration that this one replaces. Programs register again
    /// whenever they start, which must not take an instance out of service, nor count as a heartbeat.
    pub fn take_over_from(&mut self, old: &LocalInstance) {
        self.record.maintenance = old.record.maintenance.clone();
        self.recoveries_until = old.recoveries_until;
        for (index, check) in self.record.registration.checks.iter().enumerate() {
            if let Some(before) = old.checks().iter().position(|old| old.id == check.id) {
                self.results[index] = old.results[before].clone();
                self.record.states[index] = old.record.states[before];
            }
        }
    }

    /// Restarts the time after which a critical instance is removed. A program that registers again has started again,
    /// and gets the whole time to become ready.
    pub fn postpone_removal(&mut self, now: Instant) {
        self.results.iter_mut().for_each(|result| result.since = now);
    }

    pub fn checks(&self) -> &[Check] {
        &self.record.registration.checks
    }

    pub fn key(&self, settings: &Settings) -> String {
        let Registration { name, id, .. } = &self.record.registration;
        key_of(name, id, &settings.host)
    }

    /// Records a result, and returns whether the status has changed.
    pub fn record_result(&mut self, index: usize, status: Health, output: String, now: Instant) -> bool {
        let result = &mut self.results[index];
        let has_changed = result.status != status;
        *result = LastResult {
            status,
            output,
            at: now,
            since: if has_changed { now } else { result.since },
            is_from_before_restart: false,
        };
        has_changed
    }

    /// Makes every check critical whose last result is from before a restart.
    pub fn fail_results_from_before_restart(&mut self, now: Instant) {
        for index in 0..self.results.len() {
            if self.results[index].is_from_before_restart {
                self.record_result(
                    index,
                    Health::Critical,
                    "no result since the host came back".to_owned(),
                    now,
                );
            }
        }
    }

    /// Expires TTLs, and updates the published states. Returns when it must be called again, or `None` if nothing is
    /// scheduled.
    pub fn advance(&mut self, recovery_interval: Duration, now: Instant) -> Option<Instant> {
        let next_expiry = self.expire_ttls(now);
        let next_recovery = self.publish_results(recovery_interval, now);
        [next_expiry, next_recovery, self.removal_time()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Fails the TTL checks whose heartbeat is overdue. Returns when the next one expires.
    fn expire_ttls(&mut self, now: Instant) -> Option<Instant> {
        let mut expiries = Vec::new();
        for index in 0..self.results.len() {
            let result = &self.results[index];
            let Some(ttl) = self.checks()[index].ttl else {
                continue;
            };
            if result.status == Health::Critical {
                continue;
            }

            let expiry = result.at + ttl;
            if expiry > now {
                expiries.push(expiry);
            } else {
                self.record_result(index, Health::Critical, format!("no heartbeat for {ttl:?}"), now);
            }
        }
        expiries.into_iter().min()
    }

    /// Copies the last results into the published states. Returns when a recovery that has to wait is due.
    ///
    /// A failure is always published at once. Only a recovery waits, which bounds the number of failures too.
    fn publish_results(&mut self, recovery_interval: Duration, now: Instant) -> Option<Instant> {
        // `Health` is ordered from passing to critical, so a result below the published state is a recovery.
        let mut pairs = self.results.iter().zip(&self.record.states);
        let recovers = pairs.any(|(result, published)| result.status < *published);
        // Each published recovery adds one interval to `debt`, which drains as time passes. With an interval of 10 s,
        // five recoveries in a row are published at once. The debt is then 50 s, and the sixth waits 10 s.
        let debt = self.recoveries_until.saturating_duration_since(now);
        let wait = debt.saturating_sub(recovery_interval * (MAX_UNDELAYED_RECOVERIES - 1));
        let may_recover = wait.is_zero();
        if recovers && may_recover {
            self.recoveries_until = now + debt + recovery_interval;
        }

        for (result, published) in self.results.iter().zip(&mut self.record.states) {
            if result.status > *published || may_recover {
                *published = result.status;
            }
        }
        (recovers && !may_recover).then(|| now + wait)
    }

    /// Returns when the instance is deregistered, unless it recovers. An instance that a file defines stays as long as
    /// that file.
    pub fn removal_time(&self) -> Option<Instant> {
        if self.record.file.is_some() {
            return None;
        }
        let pairs = self.checks().iter().zip(&self.results);
        let critical = pairs.filter(|(_, result)| result.status == Health::Critical);
        critical
            .filter_map(|(check, result)| Some(result.since + check.remove_after?))
            .min()
    }

    /// Returns the instance as it is published.
    pub fn published(&self, settings: &Settings) -> Instance {
        self.build_instance(settings, |index| (self.record.states[index], String::new()))
    }

    /// Returns the instance with the last results of its checks.
    pub fn with_last_results(&self, settings: &Settings) -> Instance {
        self.build_instance(settings, |index| {
            (self.results[index].status, self.results[index].output.clone())
        })
    }

    /// Builds the instance. `result` gives the status and output of the check with an index. Maintenance appears as a
    /// further, critical check, and the instance has the worst status of all.
    fn build_instance(&self, settings: &Settings, result: impl Fn(usize) -> (Health, String)) -> Instance {
        let InstanceRecord {
            registration,
            maintenance,
            ..
        } = &self.record;
        let state = |(index, check): (usize, &Check)| {
            let (status, output) = result(index);
            CheckState {
                id: check.id.clone(),
                name: check.name.clone(),
                kind: check.kind().to_owned(),
                status,
                notes: check.notes.clone(),
                output,
            }
        };
        let mut checks = Vec::from_iter(self.checks().iter().enumerate().map(state));
        checks.extend(maintenance.iter().map(|reason| CheckState {
            id: format!("{MAINTENANCE_CHECK}{}", registration.id),
            name: String::new(),
            kind: "maintenance".to_owned(),
            status: Health::Critical,
            notes: reason.clone(),
            output: String::new(),
        }));

        Instance {
            service: registration.name.clone(),
            id: registration.id.clone(),
            host: settings.host.clone(),
            address: address_of(registration, settings).to_owned(),
            port: registration.port,
            status: checks
                .iter()
                .map(|check| check.status)
                .max()
                .unwrap_or(Health::Passing),
            tags: registration.tags.clone(),
            meta: registration.meta.clone(),
            weights: registration.weights,
            checks,
            host_address: settings.address.clone(),
            has_own_address: has_own_address(registration),
            datacenter: String::new(),
        }
    }
}

fn has_own_address(registration: &Registration) -> bool {
    !registration.address.is_empty() && !is_wildcard(&registration.address)
}

/// Returns the address of an instance, which is the host's unless it names its own.
pub(crate) fn address_of<'a>(registration: &'a Registration, settings: &'a Settings) -> &'a str {
    if has_own_address(registration) {
        &registration.address
    } else {
        &settings.address
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn entry(check: &str, now: Instant) -> LocalInstance {
        let json = format!(r#"{{"name":"pay","check":{check}}}"#);
        let record = InstanceRecord {
            registration: Registration::parse(json.as_bytes()).unwrap().completed().unwrap(),
            ..InstanceRecord::default()
        };
        LocalInstance::new(record, now)
    }

    #[test]
    fn a_ttl_ends_although_the_program_registers_again() {
        let start = Instant::now();
        let mut old = entry(r#"{"ttl":5,"remove_after":60}"#, start);
        assert_eq!(old.record.states, [Health::Critical]);
        old.record_result(0, Health::Passing, String::new(), start);
        assert_eq!(old.advance(10 * SECOND, start), Some(start + 5 * SECOND));
        let mut new = entry(r#"{"ttl":5,"remove_after":60}"#, start + 4 * SECOND);
        new.take_over_from(&old);
        assert_eq!(new.record.states, [Health::Passing]);
        assert_eq!(
            new.advance(10 * SECOND, start + 5 * SECOND),
            Some(start + 65 * SECOND)
        );
        assert_eq!(new.record.states, [Health::Critical]);
    }

    #[test]
    fn a_flapping_check_is_published_a_bounded_number_of_times_and_never_as_better_than_it_is() {
        let start = Instant::now();
        let mut entry = entry(r#"{"tcp":true}"#, start);
        let mut writes = 0;
        for step in 0..6_000 {
            let now = start + step * SECOND / 10;
            let before = entry.record.states[0];
            let status = [Health::Passing, Health::Critical][step as usize % 2];
            entry.record_result(0, status, String::new(), now);
            entry.advance(10 * SECOND, now);
            assert!(entry.record.states[0] >= status);
            writes += u32::from(entry.record.states[0] != before);
        }
        assert_eq!(writes, 2 * (MAX_UNDELAYED_RECOVERIES + 59));
        let now = start + 599 * SECOND + SECOND * 19 / 20;
        entry.record_result(0, Health::Passing, String::new(), now);
        let due = entry.advance(10 * SECOND, now).unwrap();
        entry.advance(10 * SECOND, due);
        assert_eq!(entry.record.states, [Health::Passing]);
    }
}
