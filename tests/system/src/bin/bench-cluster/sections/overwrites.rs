//! Memory with a long history, and after its compaction.

use std::time::{Duration, Instant};

use cfgstore_tests::{Cluster, TIMEOUT};

use crate::bench::{Bench, MANY_CLIENTS, MEMBERS, pids};
use crate::data::{self, BATCH, KEYS};
use crate::kv::{self, Operation};
use crate::load;
use crate::report::{Goal, Report};
use crate::usage::{self, Memory};
use crate::wire::Endpoint;

pub fn run(bench: &Bench, report: &mut Report) {
    let plan = bench.plan;
    let clusters = bench.start_all(KEYS);
    let (ours, peers) = (&clusters[0], &clusters[1..]);
    let memory_at_rest = || {
        usage::cpu_when_idle(&pids(ours));
        std::thread::sleep(plan.rest);
        Vec::from_iter(clusters.iter().map(|cluster| vec![Memory::of(&pids(cluster))]))
    };

    let per_call = if plan.single_overwrites { 1 } else { BATCH };
    report.table(
        &format!("{} overwrites of {KEYS} keys, {per_call} per call", plan.keys),
        &bench.names,
    );
    // cfgstored is last in both steps, so no peer has less time to return memory.
    let failed = Vec::from_iter(clusters.iter().rev().map(|cluster| overwrite(bench, cluster)));
    let before = memory_at_rest();
    report.memory(Some(1.0 / 3.0), &before);
    report.failures(failed.into_iter().rev());

    report.table("after compacting the overwrites", &bench.names);
    for peer in peers {
        data::compact(&peer.client(0));
    }
    peers.iter().for_each(wait_compacted);
    data::compact(&ours.client(0));
    let after = memory_at_rest();
    report.memory(None, &after);

    // Memory should fall. A tenth is demanded, so that noise cannot meet the target.
    report.table("effect of the compaction on cfgstored", &["after", "before"]);
    report.row(
        "resident memory, MiB",
        Goal::Lower(Some(0.9)),
        &[after, before].map(|columns| columns[0][0].resident_mib),
    );
}

/// Returns the number of failed calls.
fn overwrite(bench: &Bench, cluster: &Cluster) -> u64 {
    let Bench { plan, runtime, .. } = bench;
    if !plan.single_overwrites {
        return data::write(runtime, cluster, plan.keys, KEYS);
    }
    let mut clients = kv::connect(
        runtime,
        &Endpoint::all_of(cluster),
        Operation::Put,
        MANY_CLIENTS,
        KEYS,
    );
    load::run_total(runtime, &mut clients, plan.keys as usize)
}

/// Waits until each member of etcd has removed the history, which it does in small steps.
fn wait_compacted(cluster: &Cluster) {
    let begun = Instant::now();
    for index in 0..MEMBERS {
        while !cluster
            .member(index)
            .log()
            .contains("finished scheduled compaction")
        {
            assert!(
                begun.elapsed() < 5 * TIMEOUT,
                "etcd does not finish its compaction"
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}
