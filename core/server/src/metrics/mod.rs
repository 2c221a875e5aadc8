//! Prometheus metrics, compatible with etcd's dashboards and alerts.
//!
//! [`Metrics`] holds the counters that the server updates while it runs. At each scrape, [`collect`] combines
//! them with the statistics of the member, the store and the process.

mod body;
mod calls;
mod collect;
mod notifications;
mod page;
mod process;

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};

pub(crate) use calls::{CallMetrics, CallMetricsLayer, Calls};
pub(crate) use collect::page;

use tokio::sync::watch;

use crate::host::mirror_writer::MirrorProgress;
use crate::http::{Check, Kind};

/// The counters of one server. The member keeps its own statistics.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub calls: Arc<Calls>,
    pub traffic: Arc<Traffic>,
    pub health: Health,
    /// The progress of the host's mirror. Set when the mirror thread has started.
    pub mirror: OnceLock<watch::Receiver<MirrorProgress>>,
}

impl Metrics {
    pub fn new() -> Metrics {
        Metrics {
            calls: Arc::new(Calls::new()),
            traffic: Arc::default(),
            health: Health::default(),
            mirror: OnceLock::new(),
        }
    }
}

/// Bytes exchanged with clients of gRPC, frames and headers included.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub sent: AtomicU64,
    pub received: AtomicU64,
}

/// The results of health checks.
#[derive(Debug, Default)]
pub(crate) struct Health {
    successes: AtomicU64,
    failures: AtomicU64,
    checks: [[CheckCounts; Check::ALL.len()]; Kind::ALL.len()],
}

#[derive(Debug, Default)]
struct CheckCounts {
    successes: AtomicU64,
    errors: AtomicU64,
    /// 1 if the last check succeeded, otherwise 0.
    last: AtomicU64,
}

impl Health {
    /// Records one result of `/health`.
    pub fn count(&self, healthy: bool) {
        let counter = if healthy { &self.successes } else { &self.failures };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts one check of `/livez` or `/readyz`.
    pub fn count_check(&self, kind: Kind, check: Check, healthy: bool) {
        let counts = &self.checks[kind as usize][check as usize];
        let counter = if healthy {
            &counts.successes
        } else {
            &counts.errors
        };
        counter.fetch_add(1, Relaxed);
        counts.last.store(healthy.into(), Relaxed);
    }
}
