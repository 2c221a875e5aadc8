//! Puts with TLS for clients and peers, by a user whose permissions have to be checked.

use std::time::Duration;

use cfgstore_proto::etcdserverpb::AuthenticateRequest;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_tests::{Authority, Calls, ClientCertificates, Cluster, Kind};
use cfgstore_tls::Connector;

use crate::bench::{Bench, FLAGS, MANY_CLIENTS, MEMBERS, pids};
use crate::data::{self, KEYS};
use crate::kv::{self, Operation};
use crate::report::{Goal, Report};
use crate::rounds::{self, Round, Side, Targets};
use crate::wire::Endpoint;

const SETUP: [&str; 6] = [
    "role add bench",
    "role grant-permission bench readwrite bench/ --prefix",
    "user add bench:secret",
    "user grant-role bench bench",
    "user add root:secret",
    "auth enable",
];

pub fn run(bench: &Bench, report: &mut Report) {
    let mut clusters = Vec::from_iter(bench.kinds.iter().map(|&kind| start(kind, &bench.runtime)));
    let plain = bench.start(Kind::Cfgstored, KEYS);
    let endpoints = Endpoint::all_of(&plain);
    clusters.push((plain, endpoints));

    let rows = if bench.plan.all_rows { 3 } else { 1 };
    for &clients in &[MANY_CLIENTS, 32, 1][..rows] {
        let sides = clusters.iter().map(|(cluster, endpoints)| Side {
            pids: pids(cluster),
            drivers: kv::connect(&bench.runtime, endpoints, Operation::Put, clients, KEYS),
        });
        let mut columns = rounds::measure(bench, &mut Vec::from_iter(sides), bench.plan.round / 2);
        let plain = columns.pop().expect("the plain cluster");
        report.table(&rounds::title("put with TLS and a user", clients), &bench.names);
        rounds::print(report, &columns, Targets::cpu(1.0));

        report.table(
            &rounds::title("cost of TLS and a user", clients),
            &["with", "without"],
        );
        let pair = [columns.swap_remove(0), plain];
        report.medians(
            "CPU per operation, µs",
            Goal::Lower(Some(1.3)),
            &pair,
            Round::cpu_us,
        );
    }
}

/// Starts a cluster, and returns it with endpoints that carry the user's token.
fn start(kind: Kind, runtime: &tokio::runtime::Runtime) -> (Cluster, Vec<Endpoint>) {
    let cluster = Cluster::with_tls(
        MEMBERS,
        kind,
        Authority::new(),
        ClientCertificates::Ignored,
        FLAGS,
    );
    data::write(runtime, &cluster, KEYS, KEYS);
    // This asks for the leader anonymously, so it must precede `auth enable`.
    let mut endpoints = Endpoint::all_of(&cluster);
    for command in SETUP {
        cluster.etcdctl(&Vec::from_iter(command.split(' ')));
    }
    let settings = cluster.tls_settings().expect("a cluster with TLS");
    let token = runtime.block_on(async {
        let channel = Calls::with_tls(&endpoints[0].url, Duration::MAX, &settings).channel();
        let request = AuthenticateRequest {
            name: "bench".into(),
            password: "secret".into(),
        };
        let response = AuthClient::new(channel).authenticate(request).await;
        response.expect("a login").into_inner().token
    });
    for endpoint in &mut endpoints {
        endpoint.tls = Some(Connector::new(&settings).expect("valid TLS settings"));
        endpoint.token = Some(token.clone());
    }
    (cluster, endpoints)
}
