//! What the hosts' reports say about one release.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_common::printable;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::judge::{Counts, Facts, Tally, Verdict, evidence, judge};
use cfgstore_releases::{Group, Target, cutoff};
use cfgstore_store::KeyRange;
use pb::release_progress::Verdict as Shown;

use super::plan::ReleasePlan;
use crate::features::change_sets::view::View;
use crate::features::hosts::{Entry, Hosts, caller_of};
use crate::host::releases::counts_to_wire;

/// A host that has been silent for longer is not alive.
const ALIVE: Duration = REPORT_INTERVAL.saturating_mul(2);

/// The hosts that take part in a release.
pub struct Fleet {
    entries: Vec<Arc<Entry>>,
    is_complete: bool,
    pub now: Instant,
}

impl Fleet {
    /// A host could falsify its counts, so only those count whose users may read a key of the release.
    pub fn of(hosts: &Hosts, view: &View<'_>, cluster_id: u64) -> Fleet {
        let (now, mut readers) = (Instant::now(), HashMap::new());
        let may_read = |user: &Option<String>| {
            let caller = caller_of(user.clone());
            let access = view.state.auth().access(&caller);
            access.is_ok_and(|access| view.keys().any(|key| access.may_read(KeyRange::Single(key))))
        };
        let mut entries = hosts.entries(now);
        entries.retain(|entry| {
            // After a restore, a host may still count for a release of the earlier store that had the same id.
            let is_of_this_store = [0, cluster_id].contains(&entry.report.cluster_id);
            is_of_this_store
                && entry.report.identity != 0
                && *readers.entry(entry.user.clone()).or_insert_with_key(may_read)
        });
        Fleet {
            entries,
            is_complete: hosts.is_settled(now),
            now,
        }
    }

    fn alive(&self, within: Duration) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.iter().map(Arc::as_ref);
        entries.filter(move |entry| self.is_alive(entry, within))
    }

    fn is_alive(&self, entry: &Entry, within: Duration) -> bool {
        !entry.report.stopped && self.now - entry.received <= within
    }

    /// Ranks the hosts that run PHP, if there are any. A share of idle hosts would try nothing.
    pub fn cutoff(&self, id: i64, target: &Target) -> u64 {
        let has_php = self.alive(ALIVE).any(|entry| !entry.report.pools.is_empty());
        let ranked = self
            .alive(ALIVE)
            .filter(|entry| !has_php || !entry.report.pools.is_empty());
        let identities = ranked.map(|entry| entry.report.identity);
        target.share().map_or(0, |share| cutoff(id, share, identities))
    }

    /// Writes the counts of the running step into `release`, and returns what the judge needs.
    pub fn observe(&self, id: i64, release: &mut pb::ReleaseProgress, plan: &ReleasePlan) -> Facts {
        let (step, mut by_host, mut overdue) = (release.steps.len(), HashMap::<u64, Tally>::new(), [0; 2]);
        for (entry, counts) in self
            .entries
            .iter()
            .filter_map(|entry| Some((entry, counts_of(entry, id, step)?)))
        {
            // After a restart, a host reports its earlier requests again.
            let of_host = by_host.entry(entry.report.identity).or_default();
            *of_host = of_host.highest(tally(counts.stable, counts.canary));
            if self.is_alive(entry, ALIVE) {
                overdue[Group::Stable as usize] += u64::from(counts.overdue_stable);
                overdue[Group::Canary as usize] += u64::from(counts.overdue_canary);
            }
        }
        let sum = by_host.values().fold(Tally::default(), |sum, tally| sum + *tally);
        release.hosts = by_host.len() as u32;
        let mut elapsed = Duration::ZERO;
        if let Some(running) = release.steps.last_mut() {
            (running.stable, running.canary) =
                (Some(counts_to_wire(sum.stable)), Some(counts_to_wire(sum.canary)));
            elapsed = Duration::from_millis(now_unix_ms().saturating_sub(running.began_unix_ms as u64));
        }
        let tallies = release.steps.iter().map(|step| tally(step.stable, step.canary));
        let mut facts = Facts {
            steps: plan.steps.iter().cloned().zip(tallies).collect(),
            elapsed,
            overdue,
            ..Facts::default()
        };
        facts.missing = self.missing(id, &facts, elapsed.saturating_sub(plan.limits.wait).min(ALIVE));
        facts
    }

    /// Names a host that takes part in the running step, and has been silent for longer than `max_silence`. One that was
    /// alive when the step began may have fallen silent because of it.
    pub fn missing(&self, id: i64, facts: &Facts, max_silence: Duration) -> Option<String> {
        let was_restarted = |entry: &Entry| {
            let mut others = self.entries.iter();
            others.any(|other| {
                other.report.identity == entry.report.identity && other.received > entry.received
            })
        };
        let silent = self.alive(facts.elapsed + ALIVE).find(|entry| {
            let takes_part =
                counts_of(entry, id, facts.steps.len()).is_some() || !entry.report.pools.is_empty();
            takes_part && !self.is_alive(entry, max_silence) && !was_restarted(entry)
        });
        match silent {
            Some(entry) => Some(format!("host {}", printable(&entry.report.name))),
            None => (!self.is_complete).then(|| "the hosts that have not reached this member yet".to_owned()),
        }
    }

    /// Writes the judge's verdict into `release`, and returns it.
    pub fn judge(&self, release: &mut pb::ReleaseProgress, facts: &Facts, plan: &ReleasePlan) -> Verdict {
        let (verdict, reason) = judge(facts, &plan.limits);
        release.reason = reason;
        if let (Verdict::WaitingForTraffic, Some((Target::Label(label), _))) = (verdict, facts.steps.last())
            && self
                .alive(ALIVE)
                .all(|entry| !entry.report.labels.contains(label))
        {
            release.reason += &format!(" No host has the label {label}.");
        }
        release.evidence_of_failures = evidence(&facts.steps, |counts| counts.failed);
        release.evidence_of_slowness = evidence(&facts.steps, |counts| counts.slow);
        release.set_verdict(match verdict {
            Verdict::WaitingForTraffic => Shown::WaitingForTraffic,
            Verdict::WaitingForTime => Shown::WaitingForTime,
            Verdict::WaitingForHosts => Shown::WaitingForHosts,
            Verdict::Passed => Shown::Passed,
            Verdict::Failed => Shown::Failed,
        });
        verdict
    }
}

fn counts_of(entry: &Entry, id: i64, step: usize) -> Option<&pb::ReleaseCounts> {
    let mut all = entry.report.releases.iter();
    all.find(|counts| (counts.id, counts.step as usize) == (id, step))
}

fn tally(stable: Option<pb::RequestCounts>, canary: Option<pb::RequestCounts>) -> Tally {
    let [stable, canary] = [stable, canary].map(|counts| {
        let pb::RequestCounts {
            requests,
            failed,
            slow,
        } = counts.unwrap_or_default();
        Counts {
            requests,
            failed,
            slow,
        }
    });
    Tally { stable, canary }
}
