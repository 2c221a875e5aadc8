//! Adds up what the hosts report about one gradual release, and has it judged.
//!
//! In each *step* of a release, a share of the requests reads the new values (the *candidates*). Those requests are the
//! *canary* group, and the others are the *stable* one. Each host counts the failed and slow requests of both groups,
//! and sends the counts in its reports. The *judge* (`cfgstore_releases::judge`) decides from their sums whether the
//! release goes on. Hosts restart, get cloned and fall silent, so this module decides whose counts are added, and whom
//! the judge must wait for.
//!
//! A report names its sender in three ways. The `identity` is the host, and survives restarts. The `container` changes
//! whenever the host's container starts, which begins a new *run* with counts from zero. The `instance` is one server
//! process.
//!
//! A step may choose users instead of requests. Such a user is a *subject*. A request is *overdue* if it is slow and
//! still running.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::fleet::REPORT_INTERVAL;
use cfgstore_common::printable;
use cfgstore_host::host::releases::counts_to_wire;
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::comparison::compare;
use cfgstore_releases::judge::{Counts, Observations, SilentHost, Tally, Verdict, evidence, judge};
use cfgstore_releases::subjects::{MAX_SAMPLED_SUBJECTS, Subject, SubjectOutcomes};
use cfgstore_releases::{Group, Host, RunningStep, Share, Target, rank_cutoff, release_key};
use cfgstore_store::KeyRange;
use pb::release_progress::Verdict as WireVerdict;

use super::plan::ReleasePlan;
use super::wording;
use crate::features::change_sets::view::ChangeSetView;
use crate::features::hosts::{Hosts, ReceivedReport, caller_for_host};

/// A host that has been silent for longer is not alive.
const LIVENESS_TIMEOUT: Duration = REPORT_INTERVAL.saturating_mul(2);
/// The tolerance for the start time of a process, which is estimated from its uptime and the arrival of its report.
const START_TIME_TOLERANCE: Duration = Duration::from_secs(1);

/// The sender of reports, by which they are grouped: a host, or one run of it.
#[derive(PartialEq, Eq, Hash)]
struct Reporter {
    identity: u64,
    /// The id of the run. It is 0 outside of a container, and when reports are grouped by host.
    container: u64,
}

/// A way in which a step reaches other hosts than its author expects.
pub enum UnexpectedReach<'a> {
    NoHostWithLabel(&'a str),
    NoHostInShare,
    /// A host's identity comes from its name, so a share takes all hosts with this name or none.
    HostsShareName(&'a str),
}

/// A sum of the hosts' counts.
struct FleetSum {
    tally: Tally,
    /// The number of hosts that have contributed.
    hosts: u32,
}

/// The counts of a step by subject instead of by request.
struct SubjectCounts {
    /// The subjects in the hosts' samples, each counted once.
    sampled: SubjectOutcomes,
    /// The sum of those that the hosts only count, in which one subject can count for several hosts.
    unsampled: Tally,
    /// Whether a request has named its subject too late to take part.
    has_late_subjects: bool,
}

/// The reports of the hosts that take part in a release, at one moment.
pub struct Fleet {
    /// The last report of each host. Clones of a machine can have one identity.
    hosts: Vec<Arc<ReceivedReport>>,
    /// The last report of each [run](run_of) of a host, because a container that starts again counts from zero.
    runs: Vec<Arc<ReceivedReport>>,
    /// The last reports of the processes that a restart within one run has replaced.
    replaced: Vec<Arc<ReceivedReport>>,
    /// The running step, as the hosts read it.
    step: Option<RunningStep>,
    /// Whether this member has listened for long enough to know every host.
    is_complete: bool,
    /// For how long this member has been able to receive reports.
    listening_time: Duration,
    pub now: Instant,
}

impl Fleet {
    #[cfg(test)]
    pub fn empty() -> Fleet {
        Fleet {
            hosts: Vec::new(),
            runs: Vec::new(),
            replaced: Vec::new(),
            step: None,
            is_complete: true,
            listening_time: Duration::ZERO,
            now: Instant::now(),
        }
    }

    /// Collects the reports for the release of a change set. A host could falsify its counts, so a report only counts
    /// if its user may read a key of the release.
    pub fn of(hosts: &Hosts, view: &ChangeSetView<'_>, cluster_id: u64) -> Fleet {
        let now = Instant::now();
        let may_read = |user: &Option<String>| {
            let caller = caller_for_host(user.clone());
            let access = view.state.auth().access(&caller);
            access.is_ok_and(|access| view.keys().any(|key| access.may_read(KeyRange::Single(key))))
        };

        let mut may_read_by_user = HashMap::new();
        let mut reports = hosts.latest_reports(now);
        reports.retain(|entry| {
            // After a restore, a host may still count for a release of the earlier store that had the same id. In a
            // report, the id 0 means that it names no store or no identity.
            let is_of_this_store = [0, cluster_id].contains(&entry.report.cluster_id);
            is_of_this_store
                && entry.report.identity != 0
                && *may_read_by_user
                    .entry(entry.user.clone())
                    .or_insert_with_key(may_read)
        });

        let (replaced, runs) = partition_replaced(reports.clone(), now, run_of);
        let (_, latest_of_hosts) = partition_replaced(reports, now, host_of);
        let step = view.state.get(&release_key(view.set.id));
        Fleet {
            hosts: latest_of_hosts,
            runs,
            replaced,
            step: step.and_then(|record| RunningStep::decode(record.value())),
            listening_time: hosts.time_accepting_reports(now),
            is_complete: hosts.have_agents_had_time_to_report(now),
            now,
        }
    }

    /// Returns the hosts that have reported `within` this time, and have not stopped.
    fn live_hosts(&self, within: Duration) -> impl Iterator<Item = &ReceivedReport> {
        let reports = self.hosts.iter().map(Arc::as_ref);
        reports.filter(move |entry| self.is_alive(entry, within))
    }

    fn is_alive(&self, entry: &ReceivedReport, within: Duration) -> bool {
        !entry.report.stopped && self.now - entry.received <= within
    }

    /// Returns whether the running step gives the candidates to any request of a host.
    fn has_candidates(&self, entry: &ReceivedReport) -> bool {
        let host = Host {
            identity: entry.report.identity,
            labels: entry.report.labels.clone(),
        };
        let on_host = |step: &RunningStep| step.on_host(&host, step.cluster_id);
        self.step
            .as_ref()
            .and_then(on_host)
            .is_some_and(|step| step.share > Share::NONE)
    }

    /// Returns the highest rank that a host can have and still be chosen for a step. Each host derives a pseudo-random
    /// rank from its identity. If any hosts run PHP (have `pools` of workers), only those are ranked, because a share
    /// of idle hosts would try nothing. A step by label needs no ranks, and gets 0.
    pub fn cutoff(&self, id: i64, target: &Target) -> u64 {
        let has_php = self
            .live_hosts(LIVENESS_TIMEOUT)
            .any(|entry| !entry.report.pools.is_empty());
        let ranked = self
            .live_hosts(LIVENESS_TIMEOUT)
            .filter(|entry| !has_php || !entry.report.pools.is_empty());
        let identities = ranked.map(|entry| entry.report.identity);
        target
            .share()
            .map_or(0, |share| rank_cutoff(id, share, identities))
    }

    /// Adds up the hosts' counts of one step of the release `id`. `part` selects the counts from a report.
    fn sum_counts(
        &self,
        id: i64,
        step: usize,
        mut part: impl FnMut(&pb::ReleaseCounts) -> Tally,
    ) -> FleetSum {
        let mut by_run = HashMap::<_, Tally>::new();
        let mut hosts = 0;
        for entry in &self.runs {
            let Some(counts) = counts_of(entry, id, step) else {
                continue;
            };
            let of_run = by_run.entry(run_of(entry)).or_default();
            *of_run = *of_run + part(counts);
            hosts += 1;
        }

        // A restarted server usually reports the earlier requests again, but not if its machine has restarted too.
        // Adding the counts of the replaced process could thus count them twice, so the higher of the two is taken.
        for entry in &self.replaced {
            let Some(counts) = counts_of(entry, id, step) else {
                continue;
            };
            if !by_run.contains_key(&run_of(entry)) {
                hosts += 1;
            }
            let of_run = by_run.entry(run_of(entry)).or_default();
            *of_run = of_run.max_counts(part(counts));
        }

        let tally = by_run.values().fold(Tally::default(), |sum, tally| sum + *tally);
        FleetSum { tally, hosts }
    }

    /// Counts the requests of each [`Group`] that are overdue on the live hosts. A subject counts once for all hosts.
    fn count_overdue(&self, id: i64, step: usize) -> [u64; 2] {
        let mut overdue = [0; 2];
        let mut counted_subjects = HashSet::new();
        for counts in self
            .live_hosts(LIVENESS_TIMEOUT)
            .filter_map(|entry| counts_of(entry, id, step))
        {
            overdue[Group::Stable as usize] += u64::from(counts.overdue_stable);
            overdue[Group::Canary as usize] += u64::from(counts.overdue_canary);
            for subject in counts.overdue_subjects.iter().take(MAX_SAMPLED_SUBJECTS) {
                if counted_subjects.insert(*subject) {
                    overdue[Subject(*subject).group() as usize] += 1;
                }
            }
        }
        overdue
    }

    /// Counts the subjects of a step. Each host reports its totals, and a sample of the subjects by their hash. One
    /// subject may have used several hosts. So the sampled ones are subtracted from each host's totals, and are counted
    /// once for all hosts instead.
    fn count_subjects(&self, id: i64, step: usize) -> SubjectCounts {
        let mut sampled = SubjectOutcomes::default();
        let mut has_late_subjects = false;
        let unsampled = self.sum_counts(id, step, |counts| {
            let samples = [
                &counts.failed_subjects[..],
                &counts.slow_subjects,
                &counts.served_subjects,
            ];
            sampled.add_samples(samples);
            has_late_subjects |= counts.has_late_subjects;

            let mut sampled_by_host = SubjectOutcomes::default();
            sampled_by_host.add_samples(samples);
            tally_from_wire(counts.stable_subjects, counts.canary_subjects).since(sampled_by_host.tally())
        });
        SubjectCounts {
            sampled,
            unsampled: unsampled.tally,
            has_late_subjects,
        }
    }

    /// Writes the counts of the running step into `release`, and returns the input for the judge.
    pub fn observe(&self, id: i64, release: &mut pb::ReleaseProgress, plan: &ReleasePlan) -> Observations {
        let step = release.steps.len();
        let requests = self.sum_counts(id, step, |counts| tally_from_wire(counts.stable, counts.canary));
        let subjects = self.count_subjects(id, step);

        release.hosts = requests.hosts;
        let mut elapsed = Duration::ZERO;
        if let Some(running) = release.steps.last_mut() {
            running.stable = Some(counts_to_wire(requests.tally.stable));
            running.canary = Some(counts_to_wire(requests.tally.canary));
            elapsed = Duration::from_millis(now_unix_ms().saturating_sub(running.began_unix_ms as u64));
        }

        let tallies = release
            .steps
            .iter()
            .map(|step| tally_from_wire(step.stable, step.canary));
        let mut observations = Observations {
            id,
            is_held: plan.is_manual || release.paused,
            steps: plan.steps.iter().cloned().zip(tallies).collect(),
            elapsed,
            overdue: self.count_overdue(id, step),
            subjects: subjects.unsampled + subjects.sampled.tally(),
            listed: subjects.sampled.tally(),
            users: subjects.sampled.users(),
            has_late_subjects: subjects.has_late_subjects,
            is_last_comparison: plan
                .steps
                .iter()
                .skip(step)
                .all(|later| later.random_share().is_none()),
            ..Observations::default()
        };

        self.compare_responses(step, &mut observations);
        if let Some(difference) = &observations.difference
            && difference.is_clear
        {
            release.response_difference = format!("In step {step}, {}.", difference.text);
        }

        observations.silent = self.silent_hosts(&observations);
        // Each host must have reported since the step's minimum time ran out. That was `elapsed - wait` ago.
        observations.missing =
            self.find_missing_reporter(&observations, elapsed.saturating_sub(plan.limits.wait));
        observations
    }

    /// Adds the hosts' responses to `observations`, and how those of the two groups differ.
    fn compare_responses(&self, step: usize, observations: &mut Observations) {
        // A restarted host reports some responses again, so those of its earlier process are left out.
        let id = observations.id;
        let reports = self
            .runs
            .iter()
            .filter_map(|entry| counts_of(entry, id, step)?.responses.as_ref());
        for report in reports {
            observations
                .responses
                .add_report([&report.stable, &report.canary], &report.users);
        }

        // Only a step that splits its requests or users by chance has two comparable groups.
        if let Some((target, _)) = observations.steps.last()
            && target.random_share().is_some()
        {
            observations.difference = compare(&observations.responses, target.is_sticky());
        }
    }

    /// Returns the hosts that take part in the running step, but are no longer alive.
    fn silent_hosts(&self, observations: &Observations) -> Vec<SilentHost> {
        self.awaited_hosts(observations)
            .filter(|entry| !self.is_alive(entry, LIVENESS_TIMEOUT))
            .map(|entry| SilentHost {
                name: printable(&entry.report.name).into_owned(),
                // Silence counts only for the time during which this member could have heard the host.
                silence: (self.now - entry.received).min(self.listening_time),
                has_candidates: self.has_candidates(entry),
            })
            .collect()
    }

    /// Returns the hosts whose reports the running step needs: those that have counts for it, or run PHP. That includes
    /// each that was alive when the step began, because it may have fallen silent due to the step.
    fn awaited_hosts(&self, observations: &Observations) -> impl Iterator<Item = &ReceivedReport> {
        let id = observations.id;
        let step = observations.steps.len();
        self.live_hosts(observations.elapsed + LIVENESS_TIMEOUT)
            .filter(move |entry| counts_of(entry, id, step).is_some() || !entry.report.pools.is_empty())
    }

    /// Names the sender whose counts are missing, or returns `None` if all have arrived. Counts are missing if a live
    /// host of the running step has not reported within `max_age`, or if this member has not listened for long enough
    /// to know every host.
    pub fn find_missing_reporter(&self, observations: &Observations, max_age: Duration) -> Option<String> {
        let is_late = |entry: &&ReceivedReport| {
            self.is_alive(entry, LIVENESS_TIMEOUT) && !self.is_alive(entry, max_age)
        };
        if let Some(entry) = self.awaited_hosts(observations).find(is_late) {
            return Some(format!("host {}", printable(&entry.report.name)));
        }
        if !self.is_complete {
            return Some("the hosts that have not reached this member yet".to_owned());
        }
        None
    }

    /// Finds out whether a step reaches other hosts than its author expects.
    fn unexpected_reach<'a>(&'a self, target: &'a Target, verdict: Verdict) -> Option<UnexpectedReach<'a>> {
        let chosen_hosts = || {
            self.live_hosts(LIVENESS_TIMEOUT)
                .filter(|entry| self.has_candidates(entry))
        };
        let reaches_no_host = || verdict == Verdict::WaitingForTraffic && chosen_hosts().next().is_none();
        match target {
            Target::Label(label) if reaches_no_host() => Some(UnexpectedReach::NoHostWithLabel(label)),
            Target::Hosts(_) if reaches_no_host() => Some(UnexpectedReach::NoHostInShare),
            Target::Hosts(share) if *share < Share::ALL => {
                let mut identities = HashSet::new();
                let duplicate = chosen_hosts().find(|entry| !identities.insert(entry.report.identity))?;
                Some(UnexpectedReach::HostsShareName(&duplicate.report.name))
            }
            _ => None,
        }
    }

    /// Writes the judge's verdict into `release`, and returns it.
    pub fn record_verdict(
        &self,
        release: &mut pb::ReleaseProgress,
        observations: &Observations,
        plan: &ReleasePlan,
    ) -> Verdict {
        let (verdict, reason) = judge(observations, &plan.limits);
        release.reason = reason;
        if let Some((target, _)) = observations.steps.last()
            && let Some(reach) = self.unexpected_reach(target, verdict)
        {
            release.reason += &wording::unexpected_reach(reach);
        }
        if verdict != Verdict::Failed && !release.response_difference.is_empty() {
            release.reason += wording::responses_differ(plan);
            release.reason += &release.response_difference;
        }

        release.evidence_of_failures = evidence(&observations.tallies_to_test(), |counts| counts.failed);
        release.evidence_of_slowness = evidence(&observations.tallies_to_test(), |counts| counts.slow);
        release.set_verdict(match verdict {
            Verdict::WaitingForTraffic => WireVerdict::WaitingForTraffic,
            Verdict::WaitingForTime => WireVerdict::WaitingForTime,
            Verdict::WaitingForHosts => WireVerdict::WaitingForHosts,
            Verdict::Passed => WireVerdict::Passed,
            Verdict::Failed => WireVerdict::Failed,
        });
        verdict
    }
}

/// Groups reports by run. Each start of a host's container begins a new one.
fn run_of(entry: &ReceivedReport) -> Reporter {
    Reporter {
        identity: entry.report.identity,
        container: entry.report.container,
    }
}

/// Groups reports by host, across all its runs.
fn host_of(entry: &ReceivedReport) -> Reporter {
    Reporter {
        identity: entry.report.identity,
        container: 0,
    }
}

/// Splits the reports into those of processes that a restart has replaced, and the others. Processes with one identity
/// that have run at the same time are clones, and so count as separate hosts.
fn partition_replaced(
    reports: Vec<Arc<ReceivedReport>>,
    now: Instant,
    reporter_of: fn(&ReceivedReport) -> Reporter,
) -> (Vec<Arc<ReceivedReport>>, Vec<Arc<ReceivedReport>>) {
    // Find the process of each reporter that has started last.
    let mut latest_starts = HashMap::new();
    for entry in &reports {
        let started_ago =
            (now - entry.received).saturating_add(Duration::from_millis(entry.report.uptime_ms));
        let start = (started_ago, entry.report.instance);
        let latest_start = latest_starts.entry(reporter_of(entry)).or_insert(start);
        *latest_start = start.min(*latest_start);
    }

    // Another process is replaced if it has not reported since that start.
    reports.into_iter().partition(|entry| {
        let (started_ago, latest_instance) = latest_starts[&reporter_of(entry)];
        let reported_ago = now - entry.received;
        entry.report.instance != latest_instance && started_ago <= reported_ago + START_TIME_TOLERANCE
    })
}

/// Returns a host's counts for one step of the release `id`, if its report has any.
fn counts_of(entry: &ReceivedReport, id: i64, step: usize) -> Option<&pb::ReleaseCounts> {
    let mut all = entry.report.releases.iter();
    all.find(|counts| (counts.id, counts.step as usize) == (id, step))
}

fn tally_from_wire(stable: Option<pb::RequestCounts>, canary: Option<pb::RequestCounts>) -> Tally {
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
