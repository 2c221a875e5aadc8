//! The checks of the health endpoints `/livez` and `/readyz`, which follow etcd's, and the metrics that count their
//! results.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::Page;

/// A check that `/livez` or `/readyz` performs. The names are etcd's: a *serializable* read uses only this server's
/// copy of the store, a *linearizable* one needs a majority of the cluster, and a *learner* is a member without a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthCheck {
    /// Fails while the alarm for diverged members is raised.
    DataCorruption,
    /// Reads the local state.
    SerializableRead,
    /// Reads with the confirmation of a quorum.
    LinearizableRead,
    /// Fails on a member that does not vote.
    NonLearner,
}

const LIVEZ: &[HealthCheck] = &[HealthCheck::SerializableRead];
const READYZ: &[HealthCheck] = &[
    HealthCheck::DataCorruption,
    HealthCheck::SerializableRead,
    HealthCheck::LinearizableRead,
    HealthCheck::NonLearner,
];

/// An HTTP endpoint that performs a list of checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthEndpoint {
    /// `/livez`, which fails if a restart could help.
    Livez,
    /// `/readyz`, which fails while the server should get no clients.
    Readyz,
}

impl HealthCheck {
    /// Every check, in the order of their discriminants.
    pub(crate) const ALL: [HealthCheck; 4] = [
        HealthCheck::DataCorruption,
        HealthCheck::SerializableRead,
        HealthCheck::LinearizableRead,
        HealthCheck::NonLearner,
    ];

    /// Returns the name in paths, responses and labels.
    pub fn name(self) -> &'static str {
        match self {
            HealthCheck::DataCorruption => "data_corruption",
            HealthCheck::SerializableRead => "serializable_read",
            HealthCheck::LinearizableRead => "linearizable_read",
            HealthCheck::NonLearner => "non_learner",
        }
    }
}

impl HealthEndpoint {
    /// Every endpoint, in the order of their discriminants.
    pub const ALL: [HealthEndpoint; 2] = [HealthEndpoint::Livez, HealthEndpoint::Readyz];

    /// Returns the path without its slash.
    pub fn name(self) -> &'static str {
        match self {
            HealthEndpoint::Livez => "livez",
            HealthEndpoint::Readyz => "readyz",
        }
    }

    /// Returns the checks that the endpoint runs.
    pub fn checks(self) -> &'static [HealthCheck] {
        match self {
            HealthEndpoint::Livez => LIVEZ,
            HealthEndpoint::Readyz => READYZ,
        }
    }
}

/// The results of health checks.
#[derive(Debug, Default)]
pub struct Health {
    /// These two count the results of the older endpoint `/health`.
    successes: AtomicU64,
    failures: AtomicU64,
    /// The counts of `/livez` and `/readyz`, by the discriminants of the endpoint and the check.
    checks: [[CheckCounts; HealthCheck::ALL.len()]; HealthEndpoint::ALL.len()],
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
    pub fn record_result(&self, healthy: bool) {
        let counter = if healthy { &self.successes } else { &self.failures };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts one check of `/livez` or `/readyz`.
    pub fn record_check(&self, endpoint: HealthEndpoint, check: HealthCheck, healthy: bool) {
        let counts = &self.checks[endpoint as usize][check as usize];
        let counter = if healthy {
            &counts.successes
        } else {
            &counts.errors
        };
        counter.fetch_add(1, Relaxed);
        counts.last.store(healthy.into(), Relaxed);
    }

    /// Writes the counts as metrics with etcd's names.
    pub fn write(&self, page: &mut Page) {
        page.counter(
            "etcd_server_health_success",
            "Number of successful /health checks.",
            self.successes.load(Relaxed),
        );
        page.counter(
            "etcd_server_health_failures",
            "Number of failed /health checks.",
            self.failures.load(Relaxed),
        );

        let checks = || {
            HealthEndpoint::ALL
                .into_iter()
                .flat_map(|endpoint| endpoint.checks().iter().map(move |check| (endpoint, *check)))
        };
        let counts =
            |endpoint: HealthEndpoint, check: HealthCheck| &self.checks[endpoint as usize][check as usize];
        let name = "etcd_server_healthcheck";
        page.family(name, "gauge", "Whether the last run of a health check succeeded.");
        for (endpoint, check) in checks() {
            let last = counts(endpoint, check).last.load(Relaxed);
            page.sample(name, &[("type", endpoint.name()), ("name", check.name())], last);
        }

        let name = "etcd_server_healthchecks_total";
        page.family(name, "counter", "Number of health checks, by result.");
        for (endpoint, check) in checks() {
            let counts = counts(endpoint, check);
            for (status, count) in [("success", &counts.successes), ("error", &counts.errors)] {
                let labels = [
                    ("type", endpoint.name()),
                    ("name", check.name()),
                    ("status", status),
                ];
                page.sample(name, &labels, count.load(Relaxed));
            }
        }
    }
}
