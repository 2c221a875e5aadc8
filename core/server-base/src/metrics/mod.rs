//! Metrics for Prometheus, DogStatsD and OTLP.
//!
//! The [`catalog`] declares each metric once. The parts of a process keep their own counters, and register a
//! [`Collector`] with its [`Registry`]. For each scrape or push, a worker thread gathers [`Samples`] from the
//! collectors, which [`page`] and [`push`] render. The page also has metrics with etcd's names.

mod body;
mod call_page;
pub(crate) mod calls;
pub mod catalog;
mod combine;
mod config;
pub(crate) mod health;
mod metric;
pub(crate) mod page;
mod process;
mod push;
mod registry;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

pub(crate) use call_page::calls as write_calls;
pub(crate) use calls::Calls;
pub use config::MetricsConfig;
use health::Health;
pub(crate) use metric::Durations;
pub use metric::Samples;
pub(crate) use page::Page;
pub(crate) use push::Pushing;
pub use registry::{Collector, Registry};

/// The size of a member's page without `--metrics extensive`.
const MAX_BASIC_SAMPLES: usize = 1_000;

/// The counters of one server. The member keeps its own statistics.
#[derive(Debug)]
pub(crate) struct Metrics {
    pub calls: Arc<Calls>,
    pub traffic: Arc<Traffic>,
    pub health: Health,
    pub schema_refusals: AtomicU64,
    pub registry: Registry,
}

impl Metrics {
    pub fn new(role: &'static str, config: &MetricsConfig) -> Metrics {
        Metrics {
            calls: Arc::new(Calls::new()),
            traffic: Arc::default(),
            health: Health::default(),
            schema_refusals: AtomicU64::default(),
            registry: Registry::new(role).with_sample_limit((!config.extensive).then_some(MAX_BASIC_SAMPLES)),
        }
    }
}

/// Bytes exchanged with clients of gRPC, frames and headers included.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    pub sent: AtomicU64,
    pub received: AtomicU64,
}
