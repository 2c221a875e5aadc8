//! The lines of the result tables.

use std::time::Duration;

use crate::{calls, usage};

/// Sums over all rounds of one line of the table.
#[derive(Default)]
pub struct Line {
    pub operations: u64,
    failed: u64,
    pub elapsed: Duration,
    pub servers: Duration,
    pub own: Duration,
    /// In microseconds.
    latencies: Vec<u32>,
}

impl Line {
    /// Runs a load that takes `duration`, and adds its results.
    pub async fn add(
        &mut self,
        pids: &[i32],
        duration: Duration,
        load: impl Future<Output = std::io::Result<calls::Calls>>,
    ) {
        let (servers, own) = (usage::cpu(pids), usage::own_cpu());
        let calls = load.await.expect("calls");
        self.servers += usage::cpu(pids) - servers;
        self.own += usage::own_cpu() - own;
        self.operations += calls.latencies.len() as u64;
        self.failed += calls.failed;
        self.elapsed += duration;
        self.latencies.extend(calls.latencies);
    }

    fn per_second(&self) -> f64 {
        self.operations as f64 / self.elapsed.as_secs_f64()
    }

    pub fn microseconds(&self, cpu: Duration) -> f64 {
        cpu.as_secs_f64() * 1e6 / self.operations.max(1) as f64
    }

    fn percentile(&self, share: f64) -> f64 {
        let last = self.latencies.len().saturating_sub(1);
        let index = (last as f64 * share) as usize;
        f64::from(self.latencies.get(index).copied().unwrap_or(0)) / 1000.0
    }
}

pub fn verdict(ratio: f64, target: f64) -> String {
    let outcome = if ratio <= target { "met" } else { "MISSED" };
    format!("  (target {target:.2}: {outcome})")
}

pub fn print_heading() {
    println!(
        "{:<18}{:>8}  {:<10}{:>9}{:>9}{:>9}{:>9}{:>10}{:>10}{:>8}",
        "operation",
        "clients",
        "server",
        "per s",
        "p50 ms",
        "p99 ms",
        "p99.9 ms",
        "CPU µs/op",
        "own µs/op",
        "failed"
    );
}

/// Prints the lines of cfgstored and of the other server, and their ratios.
pub fn print_pair(
    operation: &str,
    clients: usize,
    servers: [&str; 2],
    lines: &mut [Line; 2],
    cpu_target: Option<f64>,
) {
    for (line, server) in lines.iter_mut().zip(servers) {
        line.latencies.sort_unstable();
        println!(
            "{operation:<18}{clients:>8}  {:<10}{:>9.0}{:>9.2}{:>9.2}{:>9.2}{:>10.1}{:>10.1}{:>8}",
            server,
            line.per_second(),
            line.percentile(0.5),
            line.percentile(0.99),
            line.percentile(0.999),
            line.microseconds(line.servers),
            line.microseconds(line.own),
            line.failed,
        );
    }
    let [ours, theirs] = lines;
    let cpu = ours.microseconds(ours.servers) / theirs.microseconds(theirs.servers);
    let target = cpu_target.map_or_else(String::new, |target| verdict(cpu, target));
    println!(
        "{:<28}ratio: throughput {:.2}, CPU per operation {cpu:.2}{target}",
        "",
        ours.per_second() / theirs.per_second(),
    );
}
