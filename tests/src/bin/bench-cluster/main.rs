//! `make bench-cluster`: runs the same load alternately against three members of cfgstored and of etcd, and
//! then over ZooKeeper's protocol against cfgstored and ZooKeeper.
//!
//! Absolute figures depend on the machine, so compare only the ratios. The load generator shares the machine
//! with the servers, and its CPU time is printed too.

mod calls;
mod line;
mod restart;
mod secure;
mod usage;
mod watching;
mod wire;
mod zookeeper;

use std::collections::BTreeMap;
use std::process::ExitCode;
use std::time::Duration;

use calls::Operation;
use cfgstore_tests::{Cluster, Kind};
use line::{Line, verdict};
use wire::Endpoint;

/// Size of a benchmark run.
struct Plan {
    rounds: usize,
    /// Duration of each combination of operation and client count.
    each: Duration,
    keys: u64,
    restarts: usize,
    /// Number of writes, and of reads, before the comparison with ZooKeeper starts.
    warm_up: usize,
}

const SHORT: Plan = Plan {
    rounds: 2,
    each: Duration::from_millis(1_000),
    keys: 200_000,
    restarts: 2,
    warm_up: 200_000,
};
const FULL: Plan = Plan {
    rounds: 4,
    each: Duration::from_secs(4),
    keys: 1_000_000,
    restarts: 3,
    warm_up: 1_000_000,
};

const MEMBERS: usize = 3;
const CLIENTS: [usize; 3] = [1, 32, 256];
const KINDS: [Kind; 2] = [Kind::Cfgstored, Kind::Etcd];

/// The rows of the table are the indexes of [`Operation::ALL`], followed by two more.
const PUT_ROW: usize = 0;
const WATCH_ROW: usize = Operation::ALL.len();
const SECURE_PUT_ROW: usize = WATCH_ROW + 1;

/// Results for each kind of server: lines by operation and client count, and memory in MiB.
#[derive(Default)]
struct Table {
    lines: BTreeMap<(usize, usize), [Line; 2]>,
    memory: [u64; 2],
}

fn main() -> ExitCode {
    let (plan, with_etcd) = match std::env::args().nth(1).as_deref() {
        None | Some("short") => (SHORT, true),
        Some("full") => (FULL, true),
        Some("zookeeper") => (SHORT, false),
        Some(other) => {
            eprintln!("bench-cluster: unknown mode {other:?}: use short, full or zookeeper");
            return ExitCode::FAILURE;
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("runtime");
    if with_etcd {
        compare_with_etcd(&plan, &runtime);
    }
    zookeeper::compare(&plan, &runtime);
    ExitCode::SUCCESS
}

fn compare_with_etcd(plan: &Plan, runtime: &tokio::runtime::Runtime) {
    let mut table = Table::default();
    for round in 0..plan.rounds {
        for (side, kind) in KINDS.into_iter().enumerate() {
            eprintln!("round {} of {}: {}", round + 1, plan.rounds, name(kind));
            measure(&Cluster::start(MEMBERS, kind), side, plan, runtime, &mut table);
            measure_secure_puts(side, plan, runtime, &mut table);
        }
    }
    table.print();
    table.print_cost_of_security();
    restarts(plan, runtime);
}

fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Cfgstored => "cfgstored",
        Kind::Etcd => "etcd",
    }
}

/// Runs every operation once against a cluster.
fn measure(
    cluster: &Cluster,
    side: usize,
    plan: &Plan,
    runtime: &tokio::runtime::Runtime,
    table: &mut Table,
) {
    let (pids, endpoints) = (pids(cluster), Endpoint::all_of(cluster));
    runtime
        .block_on(calls::fill(&endpoints[0]))
        .expect("first writes");
    for (operation, &kind) in Operation::ALL.iter().enumerate() {
        for clients in CLIENTS {
            let line = &mut table.lines.entry((operation, clients)).or_default()[side];
            let load = calls::run(kind, &endpoints, clients, plan.each);
            runtime.block_on(line.add(&pids, plan.each, load));
        }
    }
    let (mut servers, mut own) = (Duration::ZERO, Duration::ZERO);
    let begun = || (servers, own) = (usage::cpu(&pids), usage::own_cpu());
    let delivered = runtime
        .block_on(watching::run(&endpoints, plan.each, begun))
        .expect("watches");
    let line = &mut table.lines.entry((WATCH_ROW, watching::WATCHERS)).or_default()[side];
    line.servers += usage::cpu(&pids) - servers;
    line.own += usage::own_cpu() - own;
    line.operations += delivered.events;
    line.elapsed += delivered.elapsed;
    table.memory[side] = table.memory[side].max(usage::resident(&pids));
}

/// Repeats the puts of [`measure`], also on a new cluster, with TLS and a user.
fn measure_secure_puts(side: usize, plan: &Plan, runtime: &tokio::runtime::Runtime, table: &mut Table) {
    let (cluster, endpoints) = secure::start(KINDS[side], runtime);
    runtime
        .block_on(calls::fill(&endpoints[0]))
        .expect("first writes");
    for clients in CLIENTS {
        let line = &mut table.lines.entry((SECURE_PUT_ROW, clients)).or_default()[side];
        let load = calls::run(Operation::Put, &endpoints, clients, plan.each);
        runtime.block_on(line.add(&pids(&cluster), plan.each, load));
    }
}

fn pids(cluster: &Cluster) -> Vec<i32> {
    let running = cluster.running().into_iter();
    running.filter_map(|index| cluster.member(index).pid()).collect()
}

impl Table {
    fn print_cost_of_security(&self) {
        for clients in CLIENTS {
            let cpu = |row| {
                self.lines[&(row, clients)]
                    .each_ref()
                    .map(|line| line.microseconds(line.servers))
            };
            let ([plain, _], [ours, theirs]) = (cpu(PUT_ROW), cpu(SECURE_PUT_ROW));
            let (of_plain, of_etcd) = (ours / plain, ours / theirs);
            println!(
                "CPU of a put with TLS and a user, {clients:>3} clients: {of_plain:.2} of a plain put{}, \
                 {of_etcd:.2} of etcd's{}",
                verdict(of_plain, 1.3),
                verdict(of_etcd, 1.0),
            );
        }
    }

    fn print(&mut self) {
        line::print_heading();
        for ((operation, clients), lines) in &mut self.lines {
            let name_of = match *operation {
                WATCH_ROW => "watch event",
                SECURE_PUT_ROW => "put, TLS and user",
                index => Operation::ALL[index].name(),
            };
            let cpu_target = (*clients == 256 && *operation != SECURE_PUT_ROW).then_some(0.5);
            line::print_pair(name_of, *clients, KINDS.map(name), lines, cpu_target);
        }
        println!(
            "memory of three, at most: cfgstored {} MiB, etcd {} MiB, ratio {:.2}",
            self.memory[0],
            self.memory[1],
            self.memory[0] as f64 / self.memory[1].max(1) as f64
        );
    }
}

/// Restarts one member of each kind several times and prints the median durations.
fn restarts(plan: &Plan, runtime: &tokio::runtime::Runtime) {
    let mut clusters = KINDS.map(|kind| {
        eprintln!("restart: {} keys into {}", plan.keys, name(kind));
        let cluster = Cluster::start(1, kind);
        let filled = runtime.block_on(restart::fill(cluster.member(0).client_url(), plan.keys));
        filled.expect("keys");
        cluster
    });
    let mut times = [Vec::new(), Vec::new()];
    for _ in 0..plan.restarts {
        for (cluster, times) in clusters.iter_mut().zip(&mut times) {
            times.push(restart::time(cluster, runtime));
        }
    }
    let [ours, theirs] = times.map(|mut times| {
        times.sort_unstable();
        times[times.len() / 2].as_secs_f64()
    });
    let verdict = verdict(ours / theirs, 1.0);
    println!(
        "restart with {} keys, to the first linearizable read: cfgstored {ours:.2} s, etcd {theirs:.2} s, ratio {:.2}{verdict}",
        plan.keys,
        ours / theirs
    );
}
