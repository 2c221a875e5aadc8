//! The cost of a put in a large store, compared with a small one.

use cfgstore_tests::Kind;

use crate::bench::{Bench, MANY_CLIENTS, pids};
use crate::kv::{self, Operation};
use crate::report::Report;
use crate::rounds::{self, Side, Targets};
use crate::wire::Endpoint;

pub fn run(bench: &Bench, report: &mut Report) {
    let sizes = [bench.plan.keys, 1_000];
    let clusters = sizes.map(|keys| bench.start(Kind::Cfgstored, keys));
    let sides = clusters.iter().zip(sizes).map(|(cluster, keys)| Side {
        pids: pids(cluster),
        drivers: kv::connect(
            &bench.runtime,
            &Endpoint::all_of(cluster),
            Operation::Put,
            MANY_CLIENTS,
            keys,
        ),
    });
    // The cost should not grow at all. A tenth is allowed for noise.
    let targets = Targets {
        p99: Some(3.0),
        ..Targets::cpu(1.1)
    };
    report.table(
        &rounds::title("put by size of the store", MANY_CLIENTS),
        &sizes.map(|keys| format!("{keys} keys")),
    );
    rounds::print(
        report,
        &rounds::measure(bench, &mut Vec::from_iter(sides), bench.plan.round),
        targets,
    );
}
