//! What the hosts' reports say about one release.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_common::printable;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::comparison::compare;
use cfgstore_releases::judge::{Counts, Facts, Silent, Tally, Verdict, evidence, judge};
use cfgstore_releases::subjects::{MAX_LISTED, Marks, Subject};
use cfgstore_releases::{Group, Host, Running, Share, Target, cutoff, release_key};
use cfgstore_store::KeyRange;
use pb::release_progress::Verdict as Shown;

use super::plan::ReleasePlan;
use crate::features::change_sets::view::View;
use crate::features::hosts::{Entry, Hosts, caller_of};
use crate::host::releases::counts_to_wire;

/// A host that has been silent for longer is not alive.
const ALIVE: Duration = REPORT_INTERVAL.saturating_mul(2);
/// The error in the time at which a process seems to have started.
const SKEW: Duration = Duration::from_secs(1);

/// The hosts that take part in a release.
pub struct Fleet {
    /// The last report of each host. Clones of a machine can have one identity.
    entries: Vec<Arc<Entry>>,
    /// Likewise for each [`run`], because a container that starts again counts from zero.
    runs: Vec<Arc<Entry>>,
    /// The last reports of the processes that a restart within one run has replaced.
    replaced: Vec<Arc<Entry>>,
    step: Option<Running>,
    is_complete: bool,
    listened: Duration,
    pub now: Instant,
}

impl Fleet {
    #[cfg(test)]
    pub fn empty() -> Fleet {
        Fleet {
            entries: Vec::new(),
            runs: Vec::new(),
            replaced: Vec::new(),
            step: None,
            is_complete: true,
            listened: Duration::ZERO,
            now: Instant::now(),
        }
    }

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
        let (replaced, runs) = split_replaced(entries.clone(), now, run);
        let (_, entries) = split_replaced(entries, now, |entry| (entry.report.identity, 0));
        let step = view.state.get(&release_key(view.set.id));
        Fleet {
            entries,
            runs,
            replaced,
            step: step.and_then(|record| Running::decode(record.value())),
            listened: hosts.listened(now),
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

    /// Returns whether the running step gives the candidates to any request of a host.
    fn has_candidates(&self, entry: &Entry) -> bool {
        let host = Host {
            identity: entry.report.identity,
            labels: entry.report.labels.clone(),
        };
        let on_host = |step: &Running| step.on_host(&host, step.cluster_id);
        self.step
            .as_ref()
            .and_then(on_host)
            .is_some_and(|step| step.share > Share::NONE)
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

    /// Adds up a part of the hosts' counts of a step. Also returns the number of those hosts.
    fn sum(&self, id: i64, step: usize, mut part: impl FnMut(&pb::ReleaseCounts) -> Tally) -> (Tally, u32) {
        let (mut by_host, mut hosts) = (HashMap::<_, Tally>::new(), 0);
        for entry in &self.runs {
            let Some(counts) = counts_of(entry, id, step) else {
                continue;
            };
            let of_host = by_host.entry(run(entry)).or_default();
            *of_host = *of_host + part(counts);
            hosts += 1;
        }
        // After a restart, a host reports its earlier requests again, unless its machine has restarted too.
        for entry in &self.replaced {
            let Some(counts) = counts_of(entry, id, step) else {
                continue;
            };
            hosts += u32::from(!by_host.contains_key(&run(entry)));
            let of_host = by_host.entry(run(entry)).or_default();
            *of_host = of_host.highest(part(counts));
        }
        (
            by_host.values().fold(Tally::default(), |sum, tally| sum + *tally),
            hosts,
        )
    }

    /// Writes the counts of the running step into `release`, and returns what the judge needs.
    pub fn observe(&self, id: i64, release: &mut pb::ReleaseProgress, plan: &ReleasePlan) -> Facts {
        let (step, mut overdue, mut overdue_subjects) = (release.steps.len(), [0; 2], HashSet::new());
        for counts in self.alive(ALIVE).filter_map(|entry| counts_of(entry, id, step)) {
            overdue[Group::Stable as usize] += u64::from(counts.overdue_stable);
            overdue[Group::Canary as usize] += u64::from(counts.overdue_canary);
            for subject in counts.overdue_subjects.iter().take(MAX_LISTED) {
                overdue[Subject(*subject).group() as usize] += u64::from(overdue_subjects.insert(*subject));
            }
        }
        let (sum, hosts) = self.sum(id, step, |counts| tally(counts.stable, counts.canary));
        release.hosts = hosts;
        // Several hosts may have counted one subject, so those that they list are counted here instead.
        let (mut listed, mut has_late_subjects) = (Marks::default(), false);
        let (unlisted, _) = self.sum(id, step, |counts| {
            let (mut own, lists) = (
                Marks::default(),
                [
                    &counts.failed_subjects[..],
                    &counts.slow_subjects,
                    &counts.served_subjects,
                ],
            );
            has_late_subjects |= counts.has_late_subjects;
            own.add_listed(lists);
            listed.add_listed(lists);
            tally(counts.stable_subjects, counts.canary_subjects).since(own.tally())
        });
        let mut elapsed = Duration::ZERO;
        if let Some(running) = release.steps.last_mut() {
            (running.stable, running.canary) =
                (Some(counts_to_wire(sum.stable)), Some(counts_to_wire(sum.canary)));
            elapsed = Duration::from_millis(now_unix_ms().saturating_sub(running.began_unix_ms as u64));
        }
        let tallies = release.steps.iter().map(|step| tally(step.stable, step.canary));
        let mut facts = Facts {
            id,
            is_held: plan.is_manual || release.paused,
            steps: plan.steps.iter().cloned().zip(tallies).collect(),
            elapsed,
            overdue,
            subjects: unlisted + listed.tally(),
            listed: listed.tally(),
            users: listed.users(),
            has_late_subjects,
            is_last_comparison: plan.steps.iter().skip(step).all(|later| later.lot().is_none()),
            ..Facts::default()
        };
        // A restarted host reports some responses again, so those of its earlier process are left out.
        let reports = self
            .runs
            .iter()
            .filter_map(|entry| counts_of(entry, id, step)?.responses.as_ref());
        for pb::ResponseCounts {
            stable,
            canary,
            users,
        } in reports
        {
            facts.responses.add_report([stable, canary], users);
        }
        let compared = facts.steps.last().filter(|(target, _)| target.lot().is_some());
        facts.difference = compared.and_then(|(target, _)| compare(&facts.responses, target.is_sticky()));
        if let Some(difference) = facts.difference.as_ref().filter(|found| found.is_clear) {
            release.response_difference = format!("In step {step}, {}.", difference.text);
        }
        let silent = self.awaited(&facts).filter(|entry| !self.is_alive(entry, ALIVE));
        facts.silent = Vec::from_iter(silent.map(|entry| Silent {
            name: printable(&entry.report.name).into_owned(),
            silence: (self.now - entry.received).min(self.listened),
            has_candidates: self.has_candidates(entry),
        }));
        facts.missing = self.missing(&facts, elapsed.saturating_sub(plan.limits.wait));
        facts
    }

    /// Returns the hosts that take part in the running step. One that was alive when the step began may have fallen
    /// silent because of it.
    fn awaited(&self, facts: &Facts) -> impl Iterator<Item = &Entry> {
        let (id, step) = (facts.id, facts.steps.len());
        self.alive(facts.elapsed + ALIVE)
            .filter(move |entry| counts_of(entry, id, step).is_some() || !entry.report.pools.is_empty())
    }

    /// Names a live host that takes part in the running step, and whose last report is older than `max_age`.
    pub fn missing(&self, facts: &Facts, max_age: Duration) -> Option<String> {
        let is_late = |entry: &&Entry| self.is_alive(entry, ALIVE) && !self.is_alive(entry, max_age);
        match self.awaited(facts).find(is_late) {
            Some(entry) => Some(format!("host {}", printable(&entry.report.name))),
            None => (!self.is_complete).then(|| "the hosts that have not reached this member yet".to_owned()),
        }
    }

    /// Returns a sentence if a step reaches other hosts than its author expects.
    fn warning(&self, target: &Target, verdict: Verdict) -> Option<String> {
        let is_unused = || {
            verdict == Verdict::WaitingForTraffic
                && !self.alive(ALIVE).any(|entry| self.has_candidates(entry))
        };
        match target {
            Target::Label(label) if is_unused() => Some(format!(" No host has the label {label}.")),
            Target::Hosts(_) if is_unused() => Some(
                " No live host is in this step's percentage of hosts; advance the release, or withdraw it."
                    .to_owned(),
            ),
            Target::Hosts(share) if *share < Share::ALL => {
                let mut seen = HashSet::new();
                let mut chosen = self.alive(ALIVE).filter(|entry| self.has_candidates(entry));
                let name = printable(
                    &chosen
                        .find(|entry| !seen.insert(entry.report.identity))?
                        .report
                        .name,
                );
                Some(format!(
                    " Several hosts have the name {name}, so all of them get the change; give each its own name."
                ))
            }
            _ => None,
        }
    }

    /// Writes the judge's verdict into `release`, and returns it.
    pub fn judge(&self, release: &mut pb::ReleaseProgress, facts: &Facts, plan: &ReleasePlan) -> Verdict {
        let (verdict, reason) = judge(facts, &plan.limits);
        release.reason = reason;
        let warning = facts
            .steps
            .last()
            .and_then(|(target, _)| self.warning(target, verdict));
        release.reason.extend(warning);
        if verdict != Verdict::Failed && !release.response_difference.is_empty() {
            release.reason += match plan.expected_difference.is_empty() {
                true => " Warning: the responses differ, so check that the pages work. ",
                false => " The responses differ, as expected. ",
            };
            release.reason += &release.response_difference;
        }
        release.evidence_of_failures = evidence(&facts.tested(), |counts| counts.failed);
        release.evidence_of_slowness = evidence(&facts.tested(), |counts| counts.slow);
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

fn run(entry: &Entry) -> (u64, u64) {
    (entry.report.identity, entry.report.container)
}

/// Returns the reports that precede a later start of their host, and the others. Processes with one identity that
/// have run at the same time are clones, and so separate hosts.
fn split_replaced(
    entries: Vec<Arc<Entry>>,
    now: Instant,
    host: fn(&Entry) -> (u64, u64),
) -> (Vec<Arc<Entry>>, Vec<Arc<Entry>>) {
    let mut latest_starts = HashMap::new();
    for entry in &entries {
        let ago = (now - entry.received).saturating_add(Duration::from_millis(entry.report.uptime_ms));
        let start = (ago, entry.report.instance);
        let latest = latest_starts.entry(host(entry)).or_insert(start);
        *latest = start.min(*latest);
    }
    entries.into_iter().partition(|entry| {
        let (ago, instance) = latest_starts[&host(entry)];
        instance != entry.report.instance && ago <= now - entry.received + SKEW
    })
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
