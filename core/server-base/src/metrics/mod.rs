//! Metrics for Prometheus, DogStatsD and OTLP.
//!
//! The [`catalog`] declares each metric once. The parts of a process keep their own counters, and register a
//! [`Collector`] with its [`Registry`]. For each scrape or push, a worker thread gathers [`Samples`] from the
//! collectors, which [`page`] and [`push`] render. The page also has metrics with etcd's names.

mod body;
mod call_page;
pub mod calls;
pub mod catalog;
mod combine;
mod config;
pub mod health;
mod metric;
pub mod page;
mod process;
mod push;
mod registry;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

pub use call_page::calls as write_calls;
pub use calls::Calls;
pub use config::MetricsConfig;
use health::Health;
pub use metric::{Durations, Samples};
pub use page::Page;
pub use push::Pushing;
pub use registry::{Collector, Registry};

/// The size of a member's page without `--metrics extensive`.
const MAX_BASIC_SAMPLES: usize = 1_000;

/// The counters of one server. The member keeps its own statistics.
#[derive(Debug)]
pub struct Metrics {
    /// The gRPC calls, by method.
    pub calls: Arc<Calls>,
    /// The bytes on the connections of clients.
    pub traffic: Arc<Traffic>,
    /// The results of health checks.
    pub health: Health,
    /// The number of writes that a schema has refused.
    pub schema_refusals: AtomicU64,
    /// The collectors of the whole server.
    pub registry: Registry,
}

impl Metrics {
    /// Creates counters at zero. `role` is the label of `build_info`.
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
pub struct Traffic {
    /// The bytes written to clients.
    pub sent: AtomicU64,
    /// The bytes read from clients.
    pub received: AtomicU64,
}
