//! Puts and gets.

use crate::bench::{Bench, MANY_CLIENTS, pids};
use crate::data::KEYS;
use crate::kv::Operation::{LinearizableGet, LocalGet, Put};
use crate::report::Report;
use crate::rounds::{self, Side, Targets};
use crate::usage::Memory;
use crate::wire::Endpoint;
use crate::{kv, load};

pub fn run(bench: &Bench, report: &mut Report) {
    let Bench { plan, runtime, .. } = bench;
    let clusters = bench.start_all(KEYS);
    let connect = |cluster, operation, clients| {
        kv::connect(runtime, &Endpoint::all_of(cluster), operation, clients, KEYS)
    };

    report.table(
        &format!("after {} puts to {KEYS} keys", plan.warm_up),
        &bench.names,
    );
    let warm_up = |cluster| load::run_total(runtime, &mut connect(cluster, Put, MANY_CLIENTS), plan.warm_up);
    report.failures(clusters.iter().map(warm_up));
    let memory = clusters.iter().map(|cluster| vec![Memory::of(&pids(cluster))]);
    report.memory(None, &Vec::from_iter(memory));

    let many_puts = Targets {
        rate: Some(3.0),
        p99: Some(1.0 / 3.0),
        ..Targets::cpu(0.25)
    };
    let many_gets = |cpu| Targets {
        rate: Some(5.0),
        ..Targets::cpu(cpu)
    };
    let one_put = Targets {
        p50: Some(0.65),
        ..Targets::cpu(0.5)
    };
    let mut rows = vec![
        (Put, MANY_CLIENTS, many_puts),
        (LinearizableGet, MANY_CLIENTS, many_gets(0.12)),
        (LocalGet, MANY_CLIENTS, many_gets(0.10)),
        (Put, 1, one_put),
    ];
    if plan.all_rows {
        rows.extend([LinearizableGet, LocalGet].map(|operation| (operation, 1, Targets::default())));
        rows.extend([Put, LinearizableGet, LocalGet].map(|operation| (operation, 32, Targets::default())));
    }
    for (operation, clients, targets) in rows {
        report.table(&rounds::title(operation.name(), clients), &bench.names);
        let sides = clusters.iter().map(|cluster| Side {
            pids: pids(cluster),
            drivers: connect(cluster, operation, clients),
        });
        let duration = plan.round / if operation == Put && clients > 1 { 1 } else { 2 };
        rounds::print(
            report,
            &rounds::measure(bench, &mut Vec::from_iter(sides), duration),
            targets,
        );
    }
}
