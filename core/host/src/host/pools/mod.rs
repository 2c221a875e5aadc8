//! The PHP pools of a host, according to the [workers page](cfgstore_mirror::workers) of each mirror.
//!
//! The readers of a mirror can write anything into its page. Each page therefore has its own totals and
//! limits, and the name of a pool starts with that of its rule, which no worker can choose.

mod metrics;
pub mod series;
mod totals;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_links::file;
use cfgstore_mirror::PublisherOptions;
use cfgstore_mirror::workers::{EXCEPTIONS, Page, counter};

pub(super) use self::metrics::collect;
use self::series::{REPORTED_STEPS, STEP_SECS, Series, last_completed_step};
use self::totals::{Pool, Totals};
use super::shared::SharedHost;
use super::state::{HostState, MirrorState};
use super::sync::Exclusive;

/// Limits on the named pools of a page. That of a rule is lower, because receivers cut off a long list of
/// metrics, and one rule must not displace the others.
const MAX_POOLS: usize = 64;
const MAX_POOLS_OF_RULE: usize = 16;

/// A pool that has processes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolStatus {
    /// The name under which its workers count.
    pub name: String,
    /// The lowest revision that a running request holds, or else the newest one that was used.
    pub revision: i64,
    /// The number of its processes.
    pub processes: u32,
}

/// The pools that read one mirror.
#[derive(Default)]
pub(crate) struct Pools(Exclusive<Totals>);

impl Pools {
    /// Starts to follow the page in a publisher's directory. A failure does not affect the mirror.
    pub(super) fn open(&self, dir: &Path, options: &PublisherOptions) {
        match Page::open(dir, options) {
            Ok(page) => self.0.with(|totals| totals.follow(page)),
            Err(error) => {
                tracing::warn!(%error, "the PHP pools that read this mirror will have no metrics")
            }
        }
    }

    /// Returns whether a scan would find the first pool. This never waits.
    pub(super) fn has_first_worker(&self) -> bool {
        self.0
            .try_with(|totals| totals.has_first_worker())
            .unwrap_or(false)
    }
}

/// Returns the mirrors in the order in which their pools are listed. A report may have room for only the first pools.
fn main_first(state: &HostState) -> impl Iterator<Item = &Arc<MirrorState>> {
    std::iter::once(&state.main).chain(&state.rule_mirrors)
}

/// Reads all pages, publishes the status of their pools, and calls `visit` with each pool and its full name. This
/// blocks, and `visit` may take no lock.
fn scan(host: &SharedHost, mut visit: impl FnMut(&str, &mut Pool)) {
    for mirror in main_first(&host.state.get()) {
        let has_first_pools = scan_mirror(host, mirror, &mut visit);
        if has_first_pools {
            host.news.send_replace(());
        }
    }
}

/// Does the work of [`scan`] for one mirror. Returns whether that has pools with processes, and had none before.
fn scan_mirror(host: &SharedHost, mirror: &MirrorState, mut visit: impl FnMut(&str, &mut Pool)) -> bool {
    let (prefix, max_pools) = match &mirror.rule {
        Some(rule) => (format!("{}/", rule.name), MAX_POOLS_OF_RULE),
        None => (String::new(), MAX_POOLS),
    };
    let progress = mirror.live.progress.get();
    mirror.live.pools.0.with(|totals| {
        totals.scan(&progress, max_pools);
        let mut status = Vec::new();
        for (name, pool) in &mut totals.pools {
            let name = format!("{prefix}{name}");
            visit(&name, pool);
            if let Some(revision) = pool.usage.revision() {
                let processes = pool.usage.processes;
                status.push(PoolStatus {
                    name,
                    revision,
                    processes,
                });
            }
        }

        // The status is published under the lock, so that it cannot replace that of a later scan.
        let former = host.state.update(|state| {
            let listed = state.mirror_mut(&mirror.live)?;
            Some(std::mem::replace(&mut listed.pools, status.clone()))
        });
        !status.is_empty() && former.is_some_and(|former| former.is_empty())
    })
}

/// Returns the pools as of the last scan.
pub(super) fn status(state: &HostState) -> impl Iterator<Item = &PoolStatus> {
    main_first(state).flat_map(|mirror| &mirror.pools)
}

/// Returns [`Page::variables`] for all mirrors. This blocks.
pub(super) fn variables(state: &HostState) -> std::io::Result<Vec<(String, Option<u64>)>> {
    let mut workers = Vec::new();
    for mirror in state.mirrors() {
        let found = mirror
            .live
            .pools
            .0
            .with(|totals| totals.page.as_ref().map(Page::variables));
        if let Some(found) = found {
            workers.extend(found?);
        }
    }
    Ok(workers)
}

/// Scans all pages, and assigns their new requests to `step`. This blocks.
fn end_step(host: &SharedHost, mut series: Series, step: u64) -> Series {
    let first = step.saturating_sub(REPORTED_STEPS - 1);
    series.retain(first, step);
    let (sealed, mut failures) = (EXCEPTIONS.iter().position(|it| *it == "Sealed"), 0_u64);
    scan(host, |name, pool| {
        series.add(name, step, pool.end_step());
        failures = failures.wrapping_add(sealed.map_or(0, |at| pool.counters[counter::EXCEPTIONS][at]));
    });
    host.look_up_accounts();

    let links = file::parse(&file::read(&host.layout.links_file).unwrap_or_default());
    let traffic = series.to_wire(first, step).map(Arc::new);
    host.state.update(|state| {
        state
            .decryption
            .observe(&links, state.offered_keys.as_deref(), failures);
        state.traffic.clone_from(&traffic);
    });
    series
}

/// Keeps the [`status`] and the traffic current, and the pages intact while nothing collects metrics.
pub(super) async fn scan_periodically(host: Arc<SharedHost>) {
    // A member may never open its mirror.
    let main = host.state.get().main.live.clone();
    main.opened.notified().await;
    let opened = host.clone();
    tokio::task::spawn_blocking(move || opened.look_up_accounts());
    tokio::join!(end_steps(&host), find_first_pools(&host));
}

/// A release ranks the hosts that run PHP, so the members should soon learn that this is one.
async fn find_first_pools(host: &Arc<SharedHost>) {
    loop {
        host.first_worker.notified().await;
        let host = host.clone();
        let scanned = tokio::task::spawn_blocking(move || scan(&host, |_, _| {}));
        if scanned.await.is_err() {
            return;
        }
    }
}

async fn end_steps(host: &Arc<SharedHost>) {
    let mut series = Series::default();
    loop {
        let (now_ms, step_ms) = (cfgstore_os::now_unix_ms(), STEP_SECS * 1000);
        tokio::time::sleep(Duration::from_millis(step_ms - now_ms % step_ms)).await;
        let (host, step) = (host.clone(), last_completed_step().max(now_ms / step_ms + 1));
        match tokio::task::spawn_blocking(move || end_step(&host, series, step)).await {
            Ok(extended) => series = extended,
            Err(_) => return,
        }
    }
}
