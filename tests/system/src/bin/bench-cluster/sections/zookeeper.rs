//! Compares cfgstored with Apache ZooKeeper, both over ZooKeeper's protocol.
//!
//! Each client has its own connection and session. Both servers call fsync before they acknowledge a write.
//! They receive the same number of requests before anything is measured, so that the JVM has compiled its hot
//! code and their memory is comparable.

use std::io;
use std::time::Instant;

use cfgstore_tests::{Cluster, Ensemble, Kind, zookeeper_mode, zookeeper_session};
use cfgstore_zookeeper::{Client, ClientError, Create, CreateMode, Read, Request, Write};
use tokio::runtime::Runtime;

use crate::bench::{Bench, MANY_CLIENTS, MEMBERS, WITH_PEERS, pids};
use crate::data::{KEYS, key, random_key, random_value};
use crate::load::{self, Driver, Limit, Outcome, Span};
use crate::report::Report;
use crate::rounds::{self, Side, Targets};
use crate::usage::Memory;

/// The distribution's `zkEnv.sh` sets this heap and leaves the choice of the garbage collector to the JVM.
const JAVA_OPTIONS: &[&str] = &["-Xmx1000m"];

#[derive(Clone, Copy)]
enum Operation {
    SetData,
    GetData,
}

pub fn run(bench: &Bench, report: &mut Report) {
    let Bench { plan, runtime, .. } = bench;
    let builds = bench
        .kinds
        .iter()
        .filter(|kind| matches!(kind, Kind::Cfgstored | Kind::Baseline));
    let clusters =
        Vec::from_iter(builds.map(|&kind| Cluster::not_started(MEMBERS, kind, &[], None).serve_zookeeper()));
    let mut names = bench.names[..clusters.len()].to_vec();
    let mut all = Vec::from_iter(clusters.iter().map(|cluster| {
        let addresses = (0..MEMBERS).map(|index| cluster.member(index).zookeeper_address().to_owned());
        Servers::new(addresses.collect(), pids(cluster))
    }));
    let ensemble = (bench.kinds == WITH_PEERS).then(|| Ensemble::start(MEMBERS, JAVA_OPTIONS, ""));
    if let Some(ensemble) = &ensemble {
        all.push(Servers::new(ensemble.addresses().to_vec(), ensemble.pids()));
        names.push("ZooKeeper".to_owned());
    }
    let names = &names;

    let requests = plan.zookeeper_warm_up;
    report.table(&format!("after {requests} writes to {KEYS} nodes"), names);
    let warm_up = |servers: &Servers| {
        (
            servers.warm_up(runtime, requests),
            vec![Memory::of(&servers.pids)],
        )
    };
    let (failed, memory): (Vec<_>, Vec<_>) = all.iter().map(warm_up).unzip();
    report.memory(Some(0.2), &memory);
    report.failures(failed);

    let rows = [
        ("setData", Operation::SetData, MANY_CLIENTS, plan.round),
        ("getData", Operation::GetData, MANY_CLIENTS, plan.round / 2),
        ("setData", Operation::SetData, 1, plan.round / 2),
        ("getData", Operation::GetData, 1, plan.round / 2),
    ];
    for &(name, operation, clients, duration) in &rows[..if plan.all_rows { 4 } else { 2 }] {
        report.table(&rounds::title(name, clients), names);
        let mut sides = Vec::from_iter(
            all.iter()
                .map(|servers| servers.connect(runtime, operation, clients)),
        );
        let targets = if clients == 1 {
            Targets::default()
        } else {
            Targets::cpu(0.5)
        };
        rounds::print(report, &rounds::measure(bench, &mut sides, duration), targets);
        for side in sides {
            close(runtime, side);
        }
    }
}

struct Servers {
    /// The leader comes first, so that a single client has the same position on both sides.
    addresses: Vec<String>,
    pids: Vec<i32>,
}

impl Servers {
    fn new(mut addresses: Vec<String>, pids: Vec<i32>) -> Servers {
        addresses.sort_by_cached_key(|address| zookeeper_mode(address).as_deref() != Some("leader"));
        Servers { addresses, pids }
    }

    /// Creates the nodes, and writes and reads them. Returns the number of failed requests.
    fn warm_up(&self, runtime: &Runtime, requests: usize) -> u64 {
        let mut first = self.connect(runtime, Operation::SetData, 1);
        runtime
            .block_on(fill(&mut first.drivers[0].client))
            .expect("first writes");
        close(runtime, first);
        let mut failed = 0;
        for operation in [Operation::SetData, Operation::GetData] {
            let mut side = self.connect(runtime, operation, MANY_CLIENTS);
            failed += load::run_total(runtime, &mut side.drivers, requests);
            close(runtime, side);
        }
        failed
    }

    fn connect(&self, runtime: &Runtime, operation: Operation, clients: usize) -> Side<Session> {
        let open = |address: &String| Session {
            client: runtime.block_on(zookeeper_session(address)),
            operation,
        };
        Side {
            pids: self.pids.clone(),
            drivers: self.addresses.iter().cycle().take(clients).map(open).collect(),
        }
    }
}

/// Ends the sessions, so that they do not expire during a later measurement.
fn close(runtime: &Runtime, side: Side<Session>) {
    for mut session in side.drivers {
        // ZooKeeper may close the connection before it responds.
        let _ = runtime.block_on(session.client.call(&Request::CloseSession));
    }
}

fn path(key: &[u8]) -> String {
    ["/", &String::from_utf8_lossy(key)].concat()
}

async fn fill(client: &mut Client) -> Result<(), ClientError> {
    let children = (0..KEYS).map(|number| path(&key(number)));
    for path in [path(b"bench")].into_iter().chain(children) {
        client.send(&Create::new(&path, &random_value(), CreateMode::Persistent).into());
    }
    for _ in 0..=KEYS {
        client.reply().await?.response()?;
    }
    Ok(())
}

struct Session {
    client: Client,
    operation: Operation,
}

impl Driver for Session {
    async fn drive(&mut self, limit: Limit) -> io::Result<Outcome> {
        let mut outcome = Outcome::default();
        for started in 0.. {
            let (path, begun) = (&path(&random_key(KEYS)), Instant::now());
            if limit.is_reached(started, begun) {
                break;
            }
            match self.operation {
                Operation::SetData => self.client.send(&Request::Write(Write::SetData {
                    path,
                    data: Some(&random_value()),
                    version: -1,
                })),
                Operation::GetData => self
                    .client
                    .send(&Request::Read(Read::GetData { path, watch: false })),
            }
            match self.client.reply().await.map_err(io::Error::other)?.response() {
                Ok(_) => outcome.succeeded.push(Span::since(begun)),
                Err(_) => outcome.failed += 1,
            }
        }
        Ok(outcome)
    }
}
