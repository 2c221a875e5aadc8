//! Chooses the ephemeral hosts that the leader forgets.
//!
//! An ephemeral host, such as the container of a job, joins the cluster under a new identity each time. So each
//! finished job leaves a record behind, and together they must not reach the limit on hosts and block joins. To
//! *forget* a host is to delete its record and its user. That happens once it is *overdue*, which means silent for its
//! `--forget-after`, or earlier if too many hosts are *absent*: no longer reporting, but not overdue yet.

use std::collections::HashSet;
use std::time::Duration;

use cfgstore_releases::release_key;
use cfgstore_store::State;

use super::Join;
use super::enrollment::MAX_HOSTS;
use super::records::{Identity, JoinRecords};
use crate::features::status::processes::Processes;
use crate::tasks::LeaderTime;

/// After an outage, ephemeral hosts have this long to report before they are forgotten.
const REPORT_GRACE_SECS: u64 = 600;
/// At most this many hosts are kept whose loss would be [harmless](EvictionPriority::HARMLESS). Every record slows down
/// every join.
const MAX_HARMLESS_HOSTS: usize = 500;
/// A round forgets at most this many hosts early. It must be short, because a chosen host may start again meanwhile.
const MAX_EVICTIONS_PER_ROUND: usize = 200;

/// The reasons why forgetting a host early does no harm. The derived order compares the fields from top to bottom, so
/// the most important one comes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EvictionPriority {
    /// Its token is still usable.
    can_rejoin: bool,
    /// No running gradual release counts its requests.
    is_outside_releases: bool,
    /// It has said that it stops, instead of falling silent.
    has_stopped_cleanly: bool,
}

impl EvictionPriority {
    const HARMLESS: EvictionPriority = EvictionPriority {
        can_rejoin: true,
        is_outside_releases: true,
        has_stopped_cleanly: true,
    };
}

/// A container that no longer reports, but is not overdue yet. In the derived order, the greatest is the first to be
/// forgotten. `key` is the fingerprint of its public key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AbsentHost<K> {
    priority: EvictionPriority,
    silence: Duration,
    key: K,
}

/// Returns whether the `--forget-after` of an identity has passed.
pub(super) fn is_overdue(identity: &Identity, time: LeaderTime) -> bool {
    let Some(forget_after_secs) = identity.forget_after_secs else {
        return false;
    };
    // `seen` can be up to half a `--forget-after` older than the host's last contact, so the wait is one and a half
    // times as long.
    let has_passed = identity.seen + forget_after_secs * 3 / 2 < time.unix_ms / 1_000;
    // Silence only counts if the host could have reported, which takes a leader that runs and accepts writes.
    let could_report = time.running.as_secs() > forget_after_secs.min(REPORT_GRACE_SECS);
    has_passed && could_report
}

impl Join {
    /// Returns the keys of the hosts that are overdue, and of the oldest absent containers if there are too many.
    pub(super) fn hosts_to_forget(
        &self,
        records: &JoinRecords,
        state: &State,
        time: LeaderTime,
    ) -> HashSet<String> {
        let checked_at = time.instant.into_std();
        let entries = self.hosts.latest_reports(checked_at);
        let processes = Processes::new(&self.ctx, &entries);
        let ephemeral = records
            .nodes()
            .filter(|(_, identity)| identity.forget_after_secs.is_some());

        let mut gone = HashSet::new();
        let mut absent = Vec::new();
        for (key, identity) in ephemeral {
            // These are the last reports of the server processes that have used this identity.
            let reports = processes.reports_of_node(&identity.name);

            // A gradual release judges new values by the hosts' reports. It would lose the failures of a forgotten
            // host, and overlook its crash.
            let mut release_counts = reports.iter().flat_map(|latest| &latest.report.releases);
            let is_in_release = release_counts.any(|counts| state.get(&release_key(counts.id)).is_some());
            if is_overdue(identity, time) && !is_in_release {
                gone.insert(key.clone());
                continue;
            }

            // Only a container is forgotten early, and only if it has stopped cleanly or has been silent for long.
            // Without any report, it is not known to be a container.
            let Some(last_received) = reports.iter().map(|latest| latest.received).max() else {
                continue;
            };
            let silence = checked_at.saturating_duration_since(last_received);
            // A report has the container id 0 if its process runs in none.
            let is_container = reports.iter().all(|latest| latest.report.container != 0);
            let has_stopped_cleanly = reports.iter().all(|latest| latest.report.stopped);
            if is_container
                && (has_stopped_cleanly || silence.min(time.running).as_secs() > REPORT_GRACE_SECS)
            {
                let token = records.tokens.get(&identity.token);
                let priority = EvictionPriority {
                    can_rejoin: token.is_some_and(|token| token.is_usable()),
                    is_outside_releases: !is_in_release,
                    has_stopped_cleanly,
                };
                absent.push(AbsentHost {
                    priority,
                    silence,
                    key,
                });
            }
        }

        let present = records.nodes().count() - gone.len() - absent.len();
        gone.extend(choose_evictions(absent, present).cloned());
        gone
    }
}

/// Returns the keys of the absent hosts to forget early.
///
/// Absent hosts may fill half of the room that the `present` ones leave below [`MAX_HOSTS`]. Within that room, all
/// hosts whose loss could do harm are kept, and at most [`MAX_HARMLESS_HOSTS`] others.
fn choose_evictions<K: Ord>(mut absent: Vec<AbsentHost<K>>, present: usize) -> impl Iterator<Item = K> {
    let harmless = absent
        .iter()
        .filter(|host| host.priority == EvictionPriority::HARMLESS)
        .count();
    let worth_keeping = absent.len() - harmless + MAX_HARMLESS_HOSTS;
    let room = MAX_HOSTS.saturating_sub(present) / 2;

    // The hosts to keep sort first. Of the rest, the most harmless and longest silent ones are chosen first.
    absent.sort_unstable();
    let chosen = absent.into_iter().skip(worth_keeping.min(room)).rev();
    chosen.take(MAX_EVICTIONS_PER_ROUND).map(|host| host.key)
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use super::*;

    #[test]
    fn silence_counts_only_once_the_host_could_have_reported() {
        const NOW_SECS: u64 = 1_800_000_000;
        const DAY_SECS: u64 = 86_400;
        for (forget_after_secs, silent_secs, running_secs, expected) in [
            (Some(60), 91, 61, true),
            (Some(60), 90, DAY_SECS, false),
            (Some(60), 100, 0, false),
            (Some(60), DAY_SECS, 60, false),
            (Some(DAY_SECS), 2 * DAY_SECS, 600, false),
            (Some(DAY_SECS), 2 * DAY_SECS, 601, true),
            (None, 2 * DAY_SECS, 2 * DAY_SECS, false),
        ] {
            let identity = Identity {
                forget_after_secs,
                seen: NOW_SECS - silent_secs,
                ..Identity::default()
            };
            let time = LeaderTime {
                instant: tokio::time::Instant::now(),
                unix_ms: NOW_SECS * 1_000,
                running: Duration::from_secs(running_secs),
            };
            assert_eq!(
                is_overdue(&identity, time),
                expected,
                "{silent_secs} s, {running_secs} s"
            );
        }
    }

    #[test]
    fn the_oldest_jobs_go_first_and_other_hosts_only_for_lack_of_room() {
        let host = |can_rejoin, silent_ms| AbsentHost {
            priority: EvictionPriority {
                can_rejoin,
                ..EvictionPriority::HARMLESS
            },
            silence: Duration::from_millis(silent_ms),
            // The keys sort against the silence, so they cannot be what decides.
            key: Reverse(silent_ms),
        };
        let chosen = |jobs: u64, without_token: u64, present| {
            let jobs = (1..=jobs).map(|ms| host(true, ms));
            let others = (1..=without_token).map(|ms| host(false, ms));
            let keys = choose_evictions(jobs.chain(others).collect(), present);
            Vec::from_iter(keys.map(|Reverse(silent_ms)| silent_ms))
        };
        assert!(chosen(500, 2_000, 0).is_empty());
        assert_eq!(chosen(502, 1_000, 10), [502, 501]);
        assert_eq!(chosen(2, 101, MAX_HOSTS - 200), [2, 1, 101]);
        assert_eq!(chosen(4_000, 0, 0).len(), MAX_EVICTIONS_PER_ROUND);
    }
}
