//! Runs one load against several clusters in turn, and prints its table.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::bench::Bench;
use crate::load::{self, Driver, Latencies, Limit};
use crate::report::{Goal, Report};
use crate::usage;

/// The processes of a cluster, and the clients that are connected to it.
pub struct Side<D> {
    pub pids: Vec<i32>,
    pub drivers: Vec<D>,
}

/// Targets, as ratios to the best other side.
#[derive(Clone, Copy, Default)]
pub struct Targets {
    pub cpu: Option<f64>,
    pub rate: Option<f64>,
    pub p50: Option<f64>,
    pub p99: Option<f64>,
}

impl Targets {
    pub fn cpu(ratio: f64) -> Targets {
        Targets {
            cpu: Some(ratio),
            ..Targets::default()
        }
    }
}

pub struct Round {
    operations: f64,
    failed: u64,
    elapsed: Duration,
    servers: Duration,
    threads: BTreeMap<String, Duration>,
    generator: Duration,
    p50_ms: f64,
    p99_ms: f64,
}

impl Round {
    fn measure<D: Driver>(bench: &Bench, side: &mut Side<D>, duration: Duration) -> Round {
        let threads_before = usage::cpu_by_thread(&side.pids);
        let (servers, generator, begun) = (usage::cpu(&side.pids), usage::own_cpu(), Instant::now());
        let outcome = load::run(&bench.runtime, &mut side.drivers, Limit::Time(begun + duration));
        let (elapsed, generator) = (begun.elapsed(), usage::own_cpu() - generator);
        // Deferred work counts, and must not slow down the next side.
        let servers = usage::cpu_when_idle(&side.pids) - servers;
        let mut threads = usage::cpu_by_thread(&side.pids);
        for (name, time) in &mut threads {
            *time = time.saturating_sub(threads_before.get(name).copied().unwrap_or_default());
        }
        // A JVM that has run for long no longer compiles, so that time is not charged.
        let compilers = threads.iter().filter(|(name, _)| name.contains(" CompilerThre"));
        let servers = servers.saturating_sub(compilers.map(|(_, time)| time).sum());
        let latencies = Latencies::of(&outcome.succeeded);
        Round {
            operations: latencies.count() as f64,
            failed: outcome.failed,
            elapsed,
            servers,
            threads,
            generator,
            p50_ms: latencies.percentile_ms(50),
            p99_ms: latencies.percentile_ms(99),
        }
    }

    /// Returns the servers' CPU time per operation.
    pub fn cpu_us(&self) -> f64 {
        self.servers.as_secs_f64() * 1e6 / self.operations
    }
}

/// Returns the rounds of each side. A different side starts each round.
pub fn measure<D: Driver>(bench: &Bench, sides: &mut [Side<D>], duration: Duration) -> Vec<Vec<Round>> {
    let mut columns = Vec::new();
    for side in sides.iter_mut() {
        // This round is discarded: connections, heaps and the JVM's compiled code adapt to the load.
        Round::measure(bench, side, duration);
        columns.push(Vec::new());
    }
    for round in 0..bench.plan.rounds {
        for turn in 0..sides.len() {
            let index = (round + turn) % sides.len();
            columns[index].push(Round::measure(bench, &mut sides[index], duration));
        }
    }
    columns
}

pub fn title(operation: &str, clients: usize) -> String {
    format!(
        "{operation}, {clients} client{}",
        if clients == 1 { "" } else { "s" }
    )
}

pub fn print(report: &mut Report, columns: &[Vec<Round>], targets: Targets) {
    let means =
        |time: fn(&Round) -> Duration| Vec::from_iter(columns.iter().map(|rounds| mean_us(rounds, &time)));
    report.medians(
        "CPU per operation, µs",
        Goal::Lower(targets.cpu),
        columns,
        Round::cpu_us,
    );
    // A median hides work that falls into few rounds, such as a snapshot.
    report.row(
        "the same as the mean of all rounds",
        Goal::Lower(None),
        &means(|round| round.servers),
    );
    report.medians(
        "operations per second",
        Goal::Higher(targets.rate),
        columns,
        |round| round.operations / round.elapsed.as_secs_f64(),
    );
    report.medians("p50, ms", Goal::Lower(targets.p50), columns, |round| round.p50_ms);
    report.medians("p99, ms", Goal::Lower(targets.p99), columns, |round| round.p99_ms);
    report.row(
        "CPU of the load generator, µs",
        Goal::Unrated,
        &means(|round| round.generator),
    );
    report.failures(
        columns
            .iter()
            .map(|rounds| rounds.iter().map(|round| round.failed).sum()),
    );
    print_threads(&columns[0]);
}

/// Prints the threads that used at least a hundredth of the CPU time.
fn print_threads(rounds: &[Round]) {
    let total_us = mean_us(rounds, &|round| round.servers);
    let shares = rounds[rounds.len() - 1].threads.keys().filter_map(|name| {
        let us = mean_us(rounds, &|round| {
            round.threads.get(name).copied().unwrap_or_default()
        });
        (us >= total_us / 100.0).then(|| format!("{} {us:.1}", name.trim_start_matches("cfgstore-")))
    });
    println!(
        "  first column by thread, µs: {}",
        Vec::from_iter(shares).join(", ")
    );
}

fn mean_us(rounds: &[Round], time: &dyn Fn(&Round) -> Duration) -> f64 {
    let operations: f64 = rounds.iter().map(|round| round.operations).sum();
    rounds.iter().map(time).sum::<Duration>().as_secs_f64() * 1e6 / operations
}
