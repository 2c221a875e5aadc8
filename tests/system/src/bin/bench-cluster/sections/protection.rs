//! The cost of protected prefixes for the puts of other keys.

use std::time::Duration;

use cfgstore_proto::cfgstore::v1::protection_client::ProtectionClient;
use cfgstore_proto::cfgstore::v1::{ProtectionRule, SetProtectionRequest};
use cfgstore_tests::{Calls, Kind};

use crate::bench::{Bench, MANY_CLIENTS, pids};
use crate::data::{self, KEYS};
use crate::kv::{self, Operation};
use crate::report::Report;
use crate::rounds::{self, Side, Targets};
use crate::wire::Endpoint;

const RULES: u64 = 1_000;
/// The machine's speed drifts by more than the target allows, so the sides take many short turns.
const REPEATS: u32 = 12;

pub fn run(bench: &Bench, report: &mut Report) {
    let clusters = [(); 2].map(|()| bench.start(Kind::Cfgstored, KEYS));
    bench.runtime.block_on(async {
        let channel = Calls::new(&clusters[0].endpoints()[0], Duration::MAX).channel();
        let mut client = ProtectionClient::new(channel);
        for number in 0..RULES {
            // The prefixes lie between the keys, and have six lengths that a key reaches.
            let key = data::key(number * KEYS / RULES);
            let letters = [number / 32, number % 32].map(|digit| b'A' + digit as u8);
            let prefix = [&key[..9 + number as usize % 6], &letters].concat().into();
            let rule = Some(ProtectionRule {
                require_release: false,
                compare_responses: false,
                prefix,
                ..ProtectionRule::default()
            });
            client
                .set(SetProtectionRequest { rule })
                .await
                .expect("a valid rule");
        }
    });

    let mut sides = clusters.each_ref().map(|cluster| Side {
        pids: pids(cluster),
        drivers: kv::connect(
            &bench.runtime,
            &Endpoint::all_of(cluster),
            Operation::Put,
            MANY_CLIENTS,
            KEYS,
        ),
    });
    report.table(
        &rounds::title("put by protected prefixes", MANY_CLIENTS),
        &[RULES, 0].map(|rules| format!("{rules} prefixes")),
    );

    let mut columns = [Vec::new(), Vec::new()];
    for _ in 0..REPEATS {
        let rounds = rounds::measure(bench, &mut sides, bench.plan.round / REPEATS);
        columns
            .iter_mut()
            .zip(rounds)
            .for_each(|(column, rounds)| column.extend(rounds));
    }
    rounds::print(report, &columns, Targets::cpu(1.03));
}
