//! A large store: the time to load it, its memory, and the time to stop and restart it.

use std::time::{Duration, Instant};

use cfgstore_tests::{Calls, Cluster, Kind, TIMEOUT};
use tokio::task::JoinSet;

use crate::bench::{Bench, MEMBERS, pids};
use crate::data::{self, BATCH};
use crate::report::{Goal, Report};
use crate::usage::{self, Memory};

struct Round {
    load_secs: f64,
    cpu_us: f64,
    failed: u64,
    memory: Memory,
    stop_secs: f64,
    restart_secs: f64,
}

pub fn run(bench: &Bench, report: &mut Report) {
    report.table(
        &format!("{} keys, in transactions of {BATCH}", bench.plan.keys),
        &bench.names,
    );
    let mut columns = Vec::from_iter(bench.kinds.iter().map(|_| Vec::new()));
    for round in 0..bench.plan.long_rounds {
        for turn in 0..columns.len() {
            let index = (round + turn) % columns.len();
            columns[index].push(measure(bench, bench.kinds[index]));
        }
    }
    let third = Some(1.0 / 3.0);
    report.medians("time to load, s", Goal::Lower(third), &columns, |round| {
        round.load_secs
    });
    report.medians("CPU per key, µs", Goal::Lower(None), &columns, |round| {
        round.cpu_us
    });
    let memory = columns
        .iter()
        .map(|rounds| rounds.iter().map(|round| round.memory).collect());
    report.memory(third, &Vec::from_iter(memory));
    report.medians(
        "slowest exit after SIGTERM, s",
        Goal::Within(5.0),
        &columns,
        |round| round.stop_secs,
    );
    report.medians(
        "restart of all to the first read, s",
        Goal::Lower(Some(0.5)),
        &columns,
        |round| round.restart_secs,
    );
    report.failures(
        columns
            .iter()
            .map(|rounds| rounds.iter().map(|round| round.failed).sum()),
    );
}

fn measure(bench: &Bench, kind: Kind) -> Round {
    let keys = bench.plan.keys;
    let mut cluster = bench.start(kind, 0);
    let pids = pids(&cluster);
    let (before, begun) = (usage::cpu(&pids), Instant::now());
    let failed = data::write(&bench.runtime, &cluster, keys, keys);
    let load_secs = begun.elapsed().as_secs_f64();
    let cpu = usage::cpu_when_idle(&pids) - before;
    std::thread::sleep(bench.plan.rest);
    let memory = Memory::of(&pids);
    let stop_secs = stop(&mut cluster).as_secs_f64();

    let begun = Instant::now();
    (0..MEMBERS).for_each(|index| cluster.start_member(index));
    bench.runtime.block_on(async {
        let mut reads = JoinSet::from_iter(cluster.endpoints().into_iter().map(|url| read(url, keys - 1)));
        reads.join_next().await.expect("a member").expect("a read");
    });
    Round {
        load_secs,
        cpu_us: cpu.as_secs_f64() * 1e6 / keys as f64,
        failed,
        memory,
        stop_secs,
        restart_secs: begun.elapsed().as_secs_f64(),
    }
}

/// Stops one member after the other, and returns the longest time. The leader is last, because it would
/// otherwise hand over to a member that is about to stop.
fn stop(cluster: &mut Cluster) -> Duration {
    let leader = cluster.leader();
    let times = (1..=MEMBERS).map(|offset| {
        let begun = Instant::now();
        cluster.stop((leader + offset) % MEMBERS);
        begun.elapsed()
    });
    times.max().expect("a member")
}

/// Repeats a linearizable read until it succeeds.
async fn read(url: String, number: u64) {
    let begun = Instant::now();
    loop {
        // A read that arrives before the election may wait for seconds, while a new one would succeed.
        let calls = Calls::new(&url, Duration::from_millis(250));
        match calls.get(data::key(number).to_vec().into(), false).await {
            Ok(read) => {
                assert_eq!(read.kvs.len(), 1, "{url} lost a key");
                return;
            }
            Err(error) => assert!(begun.elapsed() < 2 * TIMEOUT, "{url} does not serve: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
