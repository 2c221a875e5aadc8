//! Metrics of ZooKeeper's clients.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_server_base::metrics::{Collector, Samples, catalog};

use super::{ZooKeeper, words};

/// The packets of all ZooKeeper connections since the start.
#[derive(Debug, Default)]
pub(crate) struct ZooKeeperTraffic {
    pub received: AtomicU64,
    pub sent: AtomicU64,
    /// Number of requests that await their response.
    pub outstanding: AtomicU64,
    total_latency_us: AtomicU64,
    max_latency_us: AtomicU64,
}

impl ZooKeeperTraffic {
    /// Records that each of `requests` waited for `latency`. Other requests count as immediate.
    pub fn record_latency(&self, latency: Duration, requests: u64) {
        let latency_us = latency.as_micros() as u64;
        self.total_latency_us.fetch_add(latency_us * requests, Relaxed);
        self.max_latency_us.fetch_max(latency_us, Relaxed);
    }

    pub fn average_latency_ms(&self) -> f64 {
        self.total_latency_us.load(Relaxed) as f64 / 1e3 / self.received.load(Relaxed).max(1) as f64
    }

    pub fn max_latency_ms(&self) -> u64 {
        self.max_latency_us.load(Relaxed).div_ceil(1_000)
    }
}

impl Collector for ZooKeeper {
    fn collect(&self, samples: &mut Samples) {
        let summary = self.hub.summary();
        samples.add(&catalog::ZOOKEEPER_SERVING, &[], words::is_serving(&self.ctx));
        samples.add(&catalog::ZOOKEEPER_CONNECTIONS, &[], summary.connections);
        samples.add(&catalog::ZOOKEEPER_WATCHES, &[], summary.watches);
        samples.add(
            &catalog::ZOOKEEPER_REQUESTS,
            &[],
            self.traffic.received.load(Relaxed),
        );
        if let Some(tree) = self.ctx.member.state().tree() {
            samples.add(&catalog::ZOOKEEPER_SESSIONS, &[], tree.session_count());
            samples.add(&catalog::ZOOKEEPER_NODES, &[], tree.node_count());
        }
    }
}
