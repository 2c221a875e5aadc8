//! Counts the requests of this host in each running release, from the [page](cfgstore_mirror::releases) of each mirror.
//!
//! The readers of a mirror can write anything into its page. A page therefore counts only for the releases of which
//! its mirror has a candidate. Without a release, nothing here runs.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_mirror::releases::{Page, StepId};
use cfgstore_mirror::{PublisherOptions, Snapshot};
use cfgstore_proto::cfgstore::v1::{ReleaseCounts, RequestCounts, ResponseCounts};
use cfgstore_releases::judge::{Counts, Tally};
use cfgstore_releases::responses::{Response, Responses};
use cfgstore_releases::subjects::{Mark, Marks};
use cfgstore_releases::{Group, MAX_RELEASES};
use tokio::sync::watch;

use super::layout::Layout;

/// These three add to the time until a withdrawal. The pause limits what a fleet with many failures costs the members.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
const MIN_REPORT_PAUSE: Duration = Duration::from_millis(200);
const MAX_REPORT_PAUSE: Duration = Duration::from_millis(900);
/// With the [other subjects](cfgstore_releases::subjects::MAX_LISTED), those of all releases fit into a report.
const MAX_OVERDUE_SUBJECTS: usize = 16;

/// What the steps have gained in a scan.
#[derive(Default)]
struct Gains {
    counts: Vec<(StepId, Tally)>,
    marks: Vec<(StepId, Mark)>,
    responses: Vec<(StepId, Response)>,
}

/// The releases of one mirror.
#[derive(Default)]
pub(crate) struct Releases {
    page: Mutex<Option<Page>>,
    pub(super) shown: watch::Sender<Shown>,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Shown {
    cluster_id: u64,
    /// Each step, and whether the mirror has one of its candidates.
    pub steps: Vec<(StepId, bool)>,
}

impl Releases {
    /// Starts to follow the page in a publisher's directory. A failure does not affect the mirror.
    pub(super) fn open(&self, dir: &Path, options: &PublisherOptions) {
        match Page::open(dir, options) {
            Ok(page) => *self.page.lock().ignore_poison() = Some(page),
            Err(error) => {
                tracing::warn!(%error, "the readers of this mirror cannot count their requests in releases")
            }
        }
    }

    /// Notes the generation that the mirror shows now.
    pub(super) fn show(&self, published: Option<&Arc<Snapshot>>) {
        let before = self.shown.borrow().cluster_id;
        let steps = published
            .into_iter()
            .flat_map(|published| published.running_steps());
        let now = Shown {
            cluster_id: published.map_or(before, |published| published.cluster_id()),
            steps: Vec::from_iter(steps.map(|(step, has_candidate)| (StepId::from(&step), has_candidate))),
        };
        // A restored store can repeat the ids and steps of its origin.
        if before != 0
            && before != now.cluster_id
            && let Some(page) = &mut *self.page.lock().ignore_poison()
        {
            page.skip();
        }
        self.shown.send_if_modified(|shown| {
            let has_changed = *shown != now;
            *shown = now;
            has_changed
        });
    }

    /// Adds the new requests of the steps for which this mirror counts. This blocks.
    fn scan(&self, mut gains: Gains) -> Gains {
        let steps = self.shown.borrow().steps.clone();
        if let Some(page) = &mut *self.page.lock().ignore_poison()
            && steps.iter().any(|(_, has_candidate)| *has_candidate)
        {
            gains.counts.extend(page.scan(|id| steps.contains(&(id, true))));
            gains.marks.extend(page.new_marks());
            gains.responses.extend(page.new_responses());
        }
        gains
    }
}

pub(crate) fn counts_to_wire(counts: Counts) -> RequestCounts {
    RequestCounts {
        requests: counts.requests,
        failed: counts.failed,
        slow: counts.slow,
    }
}

/// Adds the requests that hang, as of the last scan.
fn add_overdue(layout: &Layout, counts: &mut [ReleaseCounts]) {
    for mirror in layout.mirrors() {
        let page = mirror.releases.page.lock().ignore_poison();
        for counts in &mut *counts {
            let (release, step) = (counts.id, counts.step);
            for overdue in page
                .iter()
                .flat_map(|page| page.overdue(StepId { release, step }))
            {
                let subjects = &mut counts.overdue_subjects;
                match overdue {
                    (Group::Stable, None) => counts.overdue_stable += 1,
                    (Group::Canary, None) => counts.overdue_canary += 1,
                    (_, Some(subject)) => {
                        if let Err(at) = subjects.binary_search(&subject.0) {
                            subjects.insert(at, subject.0);
                            subjects.truncate(MAX_OVERDUE_SUBJECTS);
                        }
                    }
                }
            }
        }
    }
}

/// What this process has counted. A step may leave the mirror and return, so ended ones stay for a while.
#[derive(Default)]
struct Totals {
    cluster_id: u64,
    steps: BTreeMap<StepId, (Tally, Marks, Responses)>,
}

impl Totals {
    /// Adds `gains`, and returns whether they include a failed or slow request.
    fn add(&mut self, shown: &Shown, gains: Gains) -> bool {
        if std::mem::replace(&mut self.cluster_id, shown.cluster_id) != shown.cluster_id {
            self.steps.clear();
        }
        if self.steps.len() > 4 * MAX_RELEASES {
            self.steps
                .retain(|id, _| shown.steps.iter().any(|(running, _)| running == id));
        }
        for (id, gain) in &gains.counts {
            let (total, ..) = self.steps.entry(*id).or_default();
            *total = *total + *gain;
        }
        let mut groups = gains
            .counts
            .iter()
            .flat_map(|(_, gain)| [gain.stable, gain.canary]);
        let mut is_urgent = groups.any(|counts| counts.failed > 0 || counts.slow > 0);
        for (id, mark) in gains.marks {
            is_urgent |= self.steps.entry(id).or_default().1.add(mark);
        }
        for (id, response) in gains.responses {
            self.steps.entry(id).or_default().2.add(response);
        }
        is_urgent
    }

    fn to_wire(&self, shown: &Shown) -> Vec<ReleaseCounts> {
        let of_step = |(id, _): &(StepId, bool)| {
            let (tally, marks, responses) = self.steps.get(id)?;
            let ([stable, canary], users) = responses.report();
            let [failed_subjects, slow_subjects, served_subjects] = marks.listed();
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
        shown.steps.iter().filter_map(of_step).collect()
    }
}

/// Keeps the counts of the host current, and announces when they should be reported.
pub(super) async fn count_requests(layout: Arc<Layout>) {
    let mut main = layout.main.releases.shown.subscribe();
    let (mut totals, mut reported, mut is_urgent) = (Totals::default(), Instant::now(), false);
    loop {
        if main.borrow_and_update().steps.is_empty() {
            layout.release_counts.send_modify(Vec::clear);
            // The layout owns the sender, so the channel stays open.
            let _ = main.changed().await;
            continue;
        }
        let scanned = layout.clone();
        let scan = move || {
            scanned
                .mirrors()
                .fold(Gains::default(), |gains, mirror| mirror.releases.scan(gains))
        };
        let Ok(gains) = tokio::task::spawn_blocking(scan).await else {
            return;
        };
        let shown = main.borrow().clone();
        is_urgent |= totals.add(&shown, gains);
        let mut counts = totals.to_wire(&shown);
        add_overdue(&layout, &mut counts);
        layout.release_counts.send_replace(counts);
        if reported.elapsed()
            >= if is_urgent {
                MIN_REPORT_PAUSE
            } else {
                MAX_REPORT_PAUSE
            }
        {
            (reported, is_urgent) = (Instant::now(), false);
            layout.news.send_replace(());
        }
        tokio::time::sleep(SCAN_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(cluster_id: u64, step: u32) -> Shown {
        let steps = vec![(StepId { release: 1, step }, true)];
        Shown { cluster_id, steps }
    }

    /// Adds one canary request, and returns whether it is urgent, and the reported total.
    fn add(totals: &mut Totals, shown: &Shown, failed: u64, slow: u64) -> (bool, u64) {
        let mut gain = Tally::default();
        (gain.canary.requests, gain.canary.failed, gain.canary.slow) = (1, failed, slow);
        let counts = vec![(shown.steps[0].0, gain)];
        let is_urgent = totals.add(
            shown,
            Gains {
                counts,
                ..Gains::default()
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
