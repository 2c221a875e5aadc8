//! What the hosts' reports say about one release.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_common::printable;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::judge::{Counts, Facts, Tally, Verdict, evidence, judge};
use cfgstore_releases::{Target, cutoff};
use cfgstore_store::{Caller, KeyRange};
use pb::release_progress::Verdict as Shown;

use super::plan::ReleasePlan;
use crate::features::change_sets::view::View;
use crate::features::hosts::{Entry, Hosts};

/// A host that has been silent for longer is not alive.
const ALIVE: Duration = REPORT_INTERVAL.saturating_mul(2);

/// The hosts that take part in a release.
pub struct Fleet {
    entries: Vec<Arc<Entry>>,
    is_complete: bool,
    now: Instant,
}

impl Fleet {
    /// A host could falsify its counts, so only those count whose users may read a key of the release.
    pub fn of(hosts: &Hosts, view: &View<'_>) -> Fleet {
        let (now, mut readers) = (Instant::now(), HashMap::new());
        let may_read = |user: &Option<String>| {
            let caller = Caller {
                internal: user.is_none(),
                user: user.clone(),
                ..Caller::default()
            };
            let access = view.state.auth().access(&caller);
            access.is_ok_and(|access| view.keys().any(|key| access.may_read(KeyRange::Single(key))))
        };
        let mut entries = hosts.entries(now);
        entries.retain(|entry| {
            entry.report.identity != 0 && *readers.entry(entry.user.clone()).or_insert_with_key(may_read)
        });
        Fleet {
            entries,
            is_complete: hosts.is_settled(now),
            now,
        }
    }

    fn alive(&self, within: Duration) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.iter().map(Arc::as_ref);
        entries.filter(move |entry| !entry.report.stopped && self.now - entry.received <= within)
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
        let step = release.steps.len() as u32;
        let counts_of = |entry: &Entry| {
            let counts = entry
                .report
                .releases
                .iter()
                .find(|counts| (counts.id, counts.step) == (id, step))?;
            Some(tally(counts.stable, counts.canary))
        };
        let tallies = Vec::from_iter(self.entries.iter().filter_map(|entry| counts_of(entry)));
        let sum = tallies.iter().fold(Tally::default(), |sum, tally| sum + *tally);
        release.hosts = tallies.len() as u32;
        let mut elapsed = Duration::ZERO;
        if let Some(running) = release.steps.last_mut() {
            (running.stable, running.canary) = (Some(to_wire(sum.stable)), Some(to_wire(sum.canary)));
            elapsed = Duration::from_millis(now_unix_ms().saturating_sub(running.began_unix_ms as u64));
        }
        // A host that was alive when the step began may have fallen silent because of it.
        let max_silence = elapsed.saturating_sub(plan.limits.wait).min(ALIVE);
        let was_restarted = |entry: &Entry| {
            let is_successor = |other: &Entry| {
                other.report.identity == entry.report.identity && other.received > entry.received
            };
            self.entries.iter().any(|other| is_successor(other))
        };
        let silent = self.alive(elapsed + ALIVE).find(|entry| {
            let takes_part = counts_of(entry).is_some() || !entry.report.pools.is_empty();
            takes_part
                && self.now.saturating_duration_since(entry.received) > max_silence
                && !was_restarted(entry)
        });
        let tallies = release.steps.iter().map(|step| tally(step.stable, step.canary));
        Facts {
            steps: plan.steps.iter().cloned().zip(tallies).collect(),
            recent: Tally::default(),
            elapsed,
            missing: match silent {
                Some(entry) => Some(format!("host {}", printable(&entry.report.name))),
                None => {
                    (!self.is_complete).then(|| "the hosts that have not reached this member yet".to_owned())
                }
            },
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

fn to_wire(
    Counts {
        requests,
        failed,
        slow,
    }: Counts,
) -> pb::RequestCounts {
    pb::RequestCounts {
        requests,
        failed,
        slow,
    }
}
