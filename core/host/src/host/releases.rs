//! Counts the requests of this host in each running release, so that the leader can withdraw a bad one.
//!
//! A gradual *release* gives new values, its *candidates*, to a growing share of requests in *steps*. The requests that
//! get them are the *canary* group, and the others the *stable* one. A *subject* is a hash that identifies the website
//! visitor who sent a request. A *mark* records that a subject's request was served, was slow or has failed.
//!
//! PHP's workers count their requests in a [page](cfgstore_mirror::releases) of shared memory beside their mirror. A
//! *scan* adds up those pages for the host's report. Nothing here runs without a release.
//!
//! The readers of a mirror can write anything into its page. So that one application cannot spoil another's release, a
//! page counts only for the releases whose candidates its mirror has.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_mirror::releases::{Page, StepId};
use cfgstore_mirror::{PublisherOptions, Snapshot};
use cfgstore_proto::cfgstore::v1::{ReleaseCounts, RequestCounts, ResponseCounts};
use cfgstore_releases::judge::{Counts, Tally};
use cfgstore_releases::responses::{Response, Responses};
use cfgstore_releases::subjects::{SubjectOutcome, SubjectOutcomes};
use cfgstore_releases::{Group, MAX_RELEASES};

use super::shared::SharedHost;
use super::state::HostState;
use super::sync::{Exclusive, Watched};

/// The time between two scans of the pages. Like the intervals below, it adds to the time until a withdrawal.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// The time between reports with failed or slow requests. It limits the load on the members when many hosts fail.
const URGENT_REPORT_INTERVAL: Duration = Duration::from_millis(200);
/// The time between other reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(900);
/// The most subjects with a slow, unfinished request that a report lists for one release. Together with the limit on
/// the [other subjects](cfgstore_releases::subjects::MAX_SAMPLED_SUBJECTS), it makes all releases fit into a report.
const MAX_OVERDUE_SUBJECTS: usize = 16;

/// The requests, marks and responses that one scan has newly found, each with its step.
#[derive(Default)]
struct NewCounts {
    counts: Vec<(StepId, Tally)>,
    marks: Vec<(StepId, SubjectOutcome)>,
    responses: Vec<(StepId, Response)>,
}

/// The releases of one mirror.
#[derive(Default)]
pub(crate) struct Releases {
    page: Exclusive<Option<Page>>,
    pub(super) shown: Watched<RunningSteps>,
}

/// The running steps that a mirror shows.
#[derive(Clone, Default, PartialEq)]
pub(super) struct RunningSteps {
    cluster_id: u64,
    /// Each step, and whether the mirror has one of its candidates.
    pub steps: Vec<(StepId, bool)>,
}

impl Releases {
    /// Starts to follow the page in a publisher's directory. A failure does not affect the mirror.
    pub(super) fn open(&self, dir: &Path, options: &PublisherOptions) {
        match Page::open(dir, options) {
            Ok(opened) => self.page.with(|page| *page = Some(opened)),
            Err(error) => {
                tracing::warn!(%error, "the readers of this mirror cannot count their requests in releases")
            }
        }
    }

    /// Records the running steps of the snapshot that the mirror shows now. `None` means that it shows no data.
    pub(super) fn update_running_steps(&self, published: Option<&Arc<Snapshot>>) {
        let former = self.shown.get();
        let steps = published
            .into_iter()
            .flat_map(|published| published.running_steps());
        let running_steps = RunningSteps {
            cluster_id: published.map_or(former.cluster_id, |published| published.cluster_id()),
            steps: Vec::from_iter(steps.map(|(step, has_candidate)| (StepId::from(&step), has_candidate))),
        };

        // A restored store can reuse the release ids of the original store, so discard the counts that are in the page.
        // A cluster id of 0 means that the mirror has shown no store before.
        let is_other_store = former.cluster_id != 0 && former.cluster_id != running_steps.cluster_id;
        if is_other_store {
            self.with_page(Page::skip_existing_counts);
        }
        if running_steps != former {
            self.shown.set(running_steps);
        }
    }

    /// Adds the new requests of the steps for which this mirror counts. This blocks.
    fn scan(&self, new_counts: &mut NewCounts) {
        let steps = self.shown.get().steps;
        if !steps.iter().any(|(_, has_candidate)| *has_candidate) {
            return;
        }
        self.with_page(|page| {
            // Only steps of which this mirror has a candidate count.
            new_counts
                .counts
                .extend(page.scan(|id| steps.contains(&(id, true))));
            new_counts.marks.extend(page.new_marks());
            new_counts.responses.extend(page.new_responses());
        });
    }

    /// Runs `work` unless the page could not be opened.
    fn with_page(&self, work: impl FnOnce(&mut Page)) {
        self.page.with(|page| page.as_mut().map(work));
    }
}

/// Scans the pages of all mirrors. This blocks.
fn scan_all(state: &HostState) -> NewCounts {
    let mut new_counts = NewCounts::default();
    for mirror in state.mirrors() {
        mirror.live.releases.scan(&mut new_counts);
    }
    new_counts
}

/// Converts the counts of requests for a report.
pub fn counts_to_wire(counts: Counts) -> RequestCounts {
    RequestCounts {
        requests: counts.requests,
        failed: counts.failed,
        slow: counts.slow,
    }
}

/// Adds the requests that were slow and still running at the last scan.
fn add_overdue(page: &Page, releases: &mut [ReleaseCounts]) {
    for counts in releases {
        let step = StepId {
            release: counts.id,
            step: counts.step,
        };
        for overdue in page.overdue_requests(step) {
            // A request with a subject is listed by that subject. Any other only raises the count of its group.
            match overdue {
                (Group::Stable, None) => counts.overdue_stable += 1,
                (Group::Canary, None) => counts.overdue_canary += 1,
                (_, Some(subject)) => insert_subject(&mut counts.overdue_subjects, subject.0),
            }
        }
    }
}

/// Adds a subject to a sorted list, which keeps only the lowest ones.
fn insert_subject(subjects: &mut Vec<u32>, subject: u32) {
    if let Err(position) = subjects.binary_search(&subject) {
        subjects.insert(position, subject);
        subjects.truncate(MAX_OVERDUE_SUBJECTS);
    }
}

/// The sums of all scans since this process started. The sums of a step that has ended are kept for a while, because a
/// step may disappear from the mirror and return.
#[derive(Default)]
struct Totals {
    cluster_id: u64,
    steps: BTreeMap<StepId, StepTotals>,
}

#[derive(Default)]
struct StepTotals {
    tally: Tally,
    marks: SubjectOutcomes,
    responses: Responses,
}

impl Totals {
    /// Adds `new_counts`, and returns whether they include a failed or slow request.
    fn add(&mut self, shown: &RunningSteps, new_counts: NewCounts) -> bool {
        if self.cluster_id != shown.cluster_id {
            self.cluster_id = shown.cluster_id;
            self.steps.clear();
        }
        // Forget the ended steps once there are several times as many as can run at once.
        if self.steps.len() > 4 * MAX_RELEASES {
            self.steps
                .retain(|id, _| shown.steps.iter().any(|(running, _)| running == id));
        }

        let has_failed_or_slow = |counts: Counts| counts.failed > 0 || counts.slow > 0;
        let mut is_urgent = false;
        for (id, increase) in new_counts.counts {
            let totals = self.steps.entry(id).or_default();
            totals.tally = totals.tally + increase;
            is_urgent |= has_failed_or_slow(increase.stable) || has_failed_or_slow(increase.canary);
        }
        // `SubjectOutcomes::add` also says whether the mark should be reported soon.
        for (id, mark) in new_counts.marks {
            is_urgent |= self.steps.entry(id).or_default().marks.add(mark);
        }
        for (id, response) in new_counts.responses {
            self.steps.entry(id).or_default().responses.add(response);
        }
        is_urgent
    }

    fn to_wire(&self, shown: &RunningSteps) -> Vec<ReleaseCounts> {
        let step_counts = |(id, _): &(StepId, bool)| {
            let StepTotals {
                tally,
                marks,
                responses,
            } = self.steps.get(id)?;
            let ([stable, canary], users) = responses.to_report();
            let [failed_subjects, slow_subjects, served_subjects] = marks.samples();
            Some(ReleaseCounts {
                id: id.release,
                step: id.step,
                stable: Some(counts_to_wire(tally.stable)),
                canary: Some(counts_to_wire(tally.canary)),
                stable_subjects: Some(counts_to_wire(marks.tally().stable)),
                canary_subjects: Some(counts_to_wire(marks.tally().canary)),
                failed_subjects,
                slow_subjects,
                served_subjects,
                has_late_subjects: marks.has_late(),
                responses: Some(ResponseCounts {
                    stable,
                    canary,
                    users,
                }),
                ..ReleaseCounts::default()
            })
        };
        shown.steps.iter().filter_map(step_counts).collect()
    }
}

/// Keeps the counts of the host current, and announces when they should be reported.
pub(super) async fn count_requests(host: Arc<SharedHost>) {
    let publish = |counts: Arc<[ReleaseCounts]>| {
        host.state.update(|state| state.release_counts = counts.clone());
        host.releases_counted.send_replace(());
    };
    let mut main = host.state.get().main.live.releases.shown.watch();
    let mut totals = Totals::default();
    let mut last_report = Instant::now();
    let mut is_urgent = false;
    loop {
        if main.see().steps.is_empty() {
            publish(Arc::default());
            // The host's state owns the sender, so the channel stays open.
            main.changed().await;
            continue;
        }

        let state = host.state.get();
        let Ok(new_counts) = tokio::task::spawn_blocking(move || scan_all(&state)).await else {
            return;
        };

        let shown = main.get();
        is_urgent |= totals.add(&shown, new_counts);
        let mut counts = totals.to_wire(&shown);
        for mirror in host.state.get().mirrors() {
            mirror
                .live
                .releases
                .with_page(|page| add_overdue(page, &mut counts));
        }
        publish(counts.into());

        let interval = if is_urgent {
            URGENT_REPORT_INTERVAL
        } else {
            REPORT_INTERVAL
        };
        if last_report.elapsed() >= interval {
            last_report = Instant::now();
            is_urgent = false;
            host.news.send_replace(());
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(cluster_id: u64, step: u32) -> RunningSteps {
        let steps = vec![(StepId { release: 1, step }, true)];
        RunningSteps { cluster_id, steps }
    }

    /// Adds one canary request, and returns whether it is urgent, and the reported total.
    fn add(totals: &mut Totals, shown: &RunningSteps, failed: u64, slow: u64) -> (bool, u64) {
        let mut increase = Tally::default();
        increase.canary.requests = 1;
        increase.canary.failed = failed;
        increase.canary.slow = slow;
        let counts = vec![(shown.steps[0].0, increase)];
        let is_urgent = totals.add(
            shown,
            NewCounts {
                counts,
                ..NewCounts::default()
            },
        );
        (is_urgent, totals.to_wire(shown)[0].canary.unwrap().requests)
    }

    #[test]
    fn the_totals_belong_to_one_step_of_one_store() {
        let totals = &mut Totals::default();
        assert_eq!(add(totals, &shown(7, 1), 0, 0), (false, 1));
        assert_eq!(add(totals, &shown(7, 1), 1, 0), (true, 2));
        assert_eq!(totals.to_wire(&shown(7, 2)), []);
        assert_eq!(add(totals, &shown(7, 1), 0, 1), (true, 3));
        assert_eq!(add(totals, &shown(8, 1), 0, 0), (false, 1));
        for step in 2..1_000 {
            assert_eq!(add(totals, &shown(8, step), 0, 0), (false, 1));
            assert_eq!(add(totals, &shown(8, step), 0, 0), (false, 2));
        }
        assert!(totals.steps.len() <= 4 * MAX_RELEASES + 1);
    }
}
