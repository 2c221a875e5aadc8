//! Metrics for Prometheus, DogStatsD and OTLP.
//!
//! The [`catalog`] declares each metric once. The parts of a process keep their own counters, and register a
//! [`Collector`] with its [`Registry`]. For each scrape or push, a worker thread gathers [`Samples`] from the
//! collectors, which [`page`] and [`push`] render. The page also has the metrics of [`etcd`].

mod aliases;
mod body;
mod calls;
pub(crate) mod catalog;
mod collect;
mod combine;
mod config;
mod etcd;
mod metric;
mod page;
mod process;
mod push;
mod registry;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) use calls::Calls;
pub(crate) use collect::prefixes::count as count_prefixes;
pub use config::MetricsConfig;
pub(crate) use etcd::grpc::calls as write_calls;
pub(crate) use metric::{Durations, Samples};
pub(crate) use page::Page;
pub(crate) use push::Pushing;
pub(crate) use registry::Collector;
pub use registry::Registry;

use cfgstore_replica::Bootstrap;

use crate::config::Config;
use crate::http::{Check, Kind};

/// The size of a member's page without `--metrics extensive`.
const MAX_BASIC_SAMPLES: usize = 1_000;

/// The counters of one server. The member keeps its own statistics.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub calls: Arc<Calls>,
    pub traffic: Arc<Traffic>,
    pub health: Health,
    pub schema_refusals: AtomicU64,
    pub zookeeper: collect::zookeeper::ZooKeeperTraffic,
    pub registry: Registry,
}

impl Metrics {
    pub fn new(config: &Config) -> Metrics {
        Metrics {
            calls: Arc::new(Calls::new()),
            traffic: Arc::default(),
            health: Health::default(),
            schema_refusals: AtomicU64::default(),
            zookeeper: Default::default(),
            registry: Registry::new(match config.bootstrap {
                Bootstrap::Alone => "embedded",
                _ => "member",
            })
            .with_sample_limit((!config.metrics.extensive).then_some(MAX_BASIC_SAMPLES)),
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
