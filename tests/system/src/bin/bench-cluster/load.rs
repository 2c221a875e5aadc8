//! Closed-loop load: each client sends its next request after the previous response.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tokio::runtime::Runtime;
use tokio::task::JoinSet;

/// A connection with one or more clients.
pub trait Driver: Send + 'static {
    /// Starts operations until the limit is reached, and waits for all of them to end.
    fn drive(&mut self, limit: Limit) -> impl Future<Output = io::Result<Outcome>> + Send;
}

/// The point at which a [`Driver`] starts no more operations.
#[derive(Clone)]
pub enum Limit {
    Operations(usize),
    Time(Instant),
    Flag(Arc<AtomicBool>),
}

impl Limit {
    pub fn is_reached(&self, started: usize, now: Instant) -> bool {
        match self {
            Limit::Operations(limit) => started >= *limit,
            Limit::Time(end) => now >= *end,
            Limit::Flag(flag) => flag.load(Relaxed),
        }
    }
}

/// The time that an operation or an event took.
#[derive(Clone, Copy)]
pub struct Span {
    pub begun: Instant,
    pub ended: Instant,
}

impl Span {
    pub fn since(begun: Instant) -> Span {
        Span {
            begun,
            ended: Instant::now(),
        }
    }

    pub fn overlaps(&self, other: &Span) -> bool {
        self.begun <= other.ended && other.begun <= self.ended
    }
}

#[derive(Default)]
pub struct Outcome {
    pub succeeded: Vec<Span>,
    pub failed: u64,
}

impl Outcome {
    pub fn add(&mut self, other: Outcome) {
        self.succeeded.extend(other.succeeded);
        self.failed += other.failed;
    }
}

/// Durations in ascending order.
pub struct Latencies(Vec<Duration>);

impl Latencies {
    /// Panics if there are no spans.
    pub fn of<'a>(spans: impl IntoIterator<Item = &'a Span>) -> Latencies {
        let mut all = Vec::from_iter(spans.into_iter().map(|span| span.ended - span.begun));
        assert!(!all.is_empty(), "no operation succeeded in the measured time");
        all.sort_unstable();
        Latencies(all)
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns a percentile from 1 to 100, by the nearest rank.
    pub fn percentile_ms(&self, percent: usize) -> f64 {
        self.0[(self.count() * percent).div_ceil(100) - 1].as_secs_f64() * 1e3
    }
}

/// Runs the drivers concurrently. Panics if a connection fails.
pub fn run<D: Driver>(runtime: &Runtime, drivers: &mut Vec<D>, limit: Limit) -> Outcome {
    let tasks = drivers.drain(..).map(|mut driver| {
        let limit = limit.clone();
        async move { (driver.drive(limit).await.expect("a working connection"), driver) }
    });
    let mut all = Outcome::default();
    for (outcome, driver) in runtime.block_on(async { JoinSet::from_iter(tasks).join_all().await }) {
        all.add(outcome);
        drivers.push(driver);
    }
    all
}

/// Runs `total` operations, rounded up to an equal share for each driver. Returns how many failed.
pub fn run_total<D: Driver>(runtime: &Runtime, drivers: &mut Vec<D>, total: usize) -> u64 {
    let limit = Limit::Operations(total.div_ceil(drivers.len()));
    run(runtime, drivers, limit).failed
}

/// Runs the drivers on another thread for as long as `action` takes.
pub fn run_during<D: Driver, T>(
    runtime: &Runtime,
    mut drivers: Vec<D>,
    action: impl FnOnce() -> T,
) -> (Outcome, T) {
    let flag = Arc::new(AtomicBool::new(false));
    std::thread::scope(|scope| {
        let load = scope.spawn(|| run(runtime, &mut drivers, Limit::Flag(flag.clone())));
        let stop = cfgstore_tests::StopOnDrop(&flag);
        let result = action();
        drop(stop);
        (load.join().expect("the load"), result)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_use_the_nearest_rank() {
        let begun = Instant::now();
        let span = |secs| Span {
            begun,
            ended: begun + Duration::from_secs(secs),
        };
        let latencies = Latencies::of(&Vec::from_iter((1..=150).rev().map(span)));
        assert_eq!(
            [50, 99, 100].map(|percent| latencies.percentile_ms(percent)),
            [75e3, 149e3, 150e3]
        );
    }
}
