//! The PHP pools of a host, according to the [workers page](cfgstore_mirror::workers) of each mirror.
//!
//! The readers of a mirror can write anything into its page. Each page therefore has its own totals and
//! limits, and the name of a pool starts with that of its rule, which no worker can choose.

mod metrics;
pub(crate) mod series;
mod totals;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_links::file;
use cfgstore_mirror::PublisherOptions;
use cfgstore_mirror::workers::{EXCEPTIONS, Page, counter};
use cfgstore_proto::cfgstore::v1::Traffic;

pub(super) use self::metrics::collect;
use self::series::{REPORTED_STEPS, STEP_SECS, Series, last_completed_step};
use self::totals::Totals;
use super::layout::MirrorLayout;
use super::mirror_writer::Reports;

/// Limits on the named pools of a page. That of a rule is lower, because receivers cut off a long list of
/// metrics, and one rule must not displace the others.
const MAX_POOLS: usize = 64;
const MAX_POOLS_OF_RULE: usize = 16;

/// A pool that has processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PoolStatus {
    pub name: String,
    /// The lowest revision that a running request holds, or else the newest one that was used.
    pub revision: i64,
    pub processes: u32,
}

/// The pools that read one mirror.
#[derive(Default)]
pub(crate) struct Pools {
    totals: Mutex<Totals>,
    /// The result of the last scan. It has its own lock, so that the serving runtime never waits for a scan.
    status: Mutex<Vec<PoolStatus>>,
    /// The last steps of all pools of the host. Only the main mirror has them.
    traffic: Mutex<Option<Traffic>>,
}

impl Pools {
    /// Starts to follow the page in a publisher's directory. A failure does not affect the mirror.
    pub(super) fn open(&self, dir: &Path, options: &PublisherOptions) {
        match Page::open(dir, options) {
            Ok(page) => self.totals.lock().ignore_poison().follow(page),
            Err(error) => tracing::warn!(%error, "the PHP pools that read this mirror will have no metrics"),
        }
    }

    /// Returns whether a scan would find the first pool. This never waits.
    pub(super) fn has_first_worker(&self) -> bool {
        self.totals
            .try_lock()
            .is_ok_and(|totals| totals.has_first_worker())
    }
}

/// A mirror and the name of its rule.
struct Scope<'a> {
    rule: Option<String>,
    reports: Reports,
    layout: &'a MirrorLayout,
}

impl Scope<'_> {
    fn all(layout: &MirrorLayout) -> impl Iterator<Item = Scope<'_>> {
        let rules = layout
            .rule_mirrors()
            .into_iter()
            .map(|(rule, reports)| (Some(rule.name.clone()), reports));
        std::iter::once((None, layout.main.clone()))
            .chain(rules)
            .map(move |(rule, reports)| Scope {
                rule,
                reports,
                layout,
            })
    }

    fn full_name(&self, pool: &str) -> String {
        self.rule
            .as_ref()
            .map_or_else(|| pool.to_owned(), |rule| format!("{rule}/{pool}"))
    }

    /// Reads the page and returns the new totals. This blocks.
    fn scan(&self) -> MutexGuard<'_, Totals> {
        let mut totals = self.reports.pools.totals.lock().ignore_poison();
        let mirror = *self.reports.progress.borrow();
        totals.scan(
            &mirror,
            self.rule.as_ref().map_or(MAX_POOLS, |_| MAX_POOLS_OF_RULE),
        );
        let status = totals.pools.iter().filter_map(|(name, pool)| {
            Some(PoolStatus {
                revision: pool.usage.revision()?,
                processes: pool.usage.processes,
                name: self.full_name(name),
            })
        });
        let status = Vec::from_iter(status);
        let has_pools = !status.is_empty();
        let before = std::mem::replace(&mut *self.reports.pools.status.lock().ignore_poison(), status);
        if has_pools && before.is_empty() {
            self.layout.news.send_replace(());
        }
        totals
    }
}

/// Returns the pools as of the last scan.
pub(super) fn status(layout: &MirrorLayout) -> Vec<PoolStatus> {
    Scope::all(layout)
        .flat_map(|scope| scope.reports.pools.status.lock().ignore_poison().clone())
        .collect()
}

/// Returns [`Page::variables`] for all mirrors. This blocks.
pub(super) fn variables(layout: &MirrorLayout) -> std::io::Result<Vec<(String, Option<u64>)>> {
    let mut workers = Vec::new();
    for reports in layout.mirrors() {
        if let Some(page) = &reports.pools.totals.lock().ignore_poison().page {
            workers.extend(page.variables()?);
        }
    }
    Ok(workers)
}

/// Returns the requests of the last steps.
pub(super) fn traffic(layout: &MirrorLayout) -> Option<Traffic> {
    layout.main.pools.traffic.lock().ignore_poison().clone()
}

/// Scans all pages, and assigns their new requests to `step`. This blocks.
fn end_step(layout: &MirrorLayout, mut series: Series, step: u64) -> Series {
    let first = step.saturating_sub(REPORTED_STEPS - 1);
    series.retain(first, step);
    let (sealed, mut failures) = (EXCEPTIONS.iter().position(|it| *it == "Sealed"), 0_u64);
    for scope in Scope::all(layout) {
        for (name, pool) in &mut scope.scan().pools {
            series.add(&scope.full_name(name), step, pool.end_step());
            failures = failures.wrapping_add(sealed.map_or(0, |at| pool.counters[counter::EXCEPTIONS][at]));
        }
    }
    layout.look_up_accounts();
    let links = file::parse(&file::read(&layout.links_file).unwrap_or_default());
    layout.decryption.lock().ignore_poison().observe(&links, failures);
    *layout.main.pools.traffic.lock().ignore_poison() = series.to_wire(first, step);
    series
}

/// Keeps the [`status`] and the [`traffic`] current, and the pages intact while nothing collects metrics.
pub(super) async fn scan_periodically(layout: Arc<MirrorLayout>) {
    // A member may never open its mirror.
    let _ = layout.main.directory.subscribe().wait_for(Option::is_some).await;
    let opened = layout.clone();
    tokio::task::spawn_blocking(move || opened.look_up_accounts());
    tokio::join!(end_steps(&layout), find_first_pools(&layout));
}

/// A release ranks the hosts that run PHP, so the members should soon learn that this is one.
async fn find_first_pools(layout: &Arc<MirrorLayout>) {
    loop {
        layout.first_worker.notified().await;
        let layout = layout.clone();
        let scan = move || Scope::all(&layout).for_each(|scope| drop(scope.scan()));
        if tokio::task::spawn_blocking(scan).await.is_err() {
            return;
        }
    }
}

async fn end_steps(layout: &Arc<MirrorLayout>) {
    let mut series = Series::default();
    loop {
        let (now_ms, step_ms) = (cfgstore_os::now_unix_ms(), STEP_SECS * 1000);
        tokio::time::sleep(Duration::from_millis(step_ms - now_ms % step_ms)).await;
        let (layout, step) = (layout.clone(), last_completed_step().max(now_ms / step_ms + 1));
        match tokio::task::spawn_blocking(move || end_step(&layout, series, step)).await {
            Ok(extended) => series = extended,
            Err(_) => return,
        }
    }
}
