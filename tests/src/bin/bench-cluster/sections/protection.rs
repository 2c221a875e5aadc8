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

pub fn run(bench: &Bench, report: &mut Report) {
    let clusters = [(); 2].map(|()| bench.start(Kind::Cfgstored, KEYS));
    bench.runtime.block_on(async {
        let channel = Calls::new(&clusters[0].endpoints()[0], Duration::MAX).channel();
        let mut client = ProtectionClient::new(channel);
        for number in 0..RULES {
            // The prefixes lie between the keys, so each put takes its own way through the rules.
            let prefix = [&data::key(number * KEYS / RULES)[..], b"/"].concat().into();
            let rule = Some(ProtectionRule {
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
    rounds::print(
        report,
        &rounds::measure(bench, &mut sides, bench.plan.round),
        Targets::cpu(1.03),
    );
}
