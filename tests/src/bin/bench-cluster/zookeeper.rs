//! Compares cfgstored with Apache ZooKeeper, both over ZooKeeper's protocol.
//!
//! Each client has its own connection and session, and sends its next request after the previous response.
//! Both servers call fsync before they acknowledge a write. They receive the same number of requests before
//! anything is measured, so that the JVM has compiled its hot code and their memory is comparable.

use std::io;
use std::time::{Duration, Instant};

use cfgstore_tests::{Cluster, Ensemble, zookeeper_mode, zookeeper_session};
use cfgstore_zookeeper::{Client, ClientError, Create, CreateMode, Read, Request, Write};
use tokio::runtime::Runtime;

use crate::calls::{Calls, KEYS, Sequence, VALUE, key};
use crate::line::{self, Line, verdict};
use crate::{MEMBERS, Plan, pids, usage};

const SERVERS: [&str; 2] = ["cfgstored", "ZooKeeper"];
const MANY_CLIENTS: usize = 256;
const ROWS: [(Operation, usize); 4] = [
    (Operation::SetData, 1),
    (Operation::SetData, MANY_CLIENTS),
    (Operation::GetData, 1),
    (Operation::GetData, MANY_CLIENTS),
];

/// The distribution's `zkEnv.sh` sets this heap and leaves the choice of the garbage collector to the JVM.
const JAVA_OPTIONS: &[&str] = &["-Xmx1000m"];

#[derive(Clone, Copy)]
enum Operation {
    SetData,
    GetData,
}

impl Operation {
    fn name(self) -> &'static str {
        match self {
            Operation::SetData => "setData",
            Operation::GetData => "getData",
        }
    }

    fn request(self, path: &str) -> Request<'_> {
        match self {
            Operation::SetData => Request::Write(Write::SetData {
                path,
                data: Some(&VALUE),
                version: -1,
            }),
            Operation::GetData => Request::Read(Read::GetData { path, watch: false }),
        }
    }
}

/// The point at which a client stops.
#[derive(Clone, Copy)]
enum Limit {
    Requests(usize),
    Time(Instant),
}

impl Limit {
    fn is_reached(self, requests: usize) -> bool {
        match self {
            Limit::Requests(limit) => requests >= limit,
            Limit::Time(end) => Instant::now() >= end,
        }
    }
}

/// Runs the comparison and prints its table.
pub fn compare(plan: &Plan, runtime: &Runtime) {
    let cluster = Cluster::with_zookeeper(MEMBERS, &[]);
    let ensemble = Ensemble::start(MEMBERS, JAVA_OPTIONS, "");
    let addresses = (0..MEMBERS).map(|index| cluster.member(index).zookeeper_address().to_owned());
    let sides = [
        Servers::new(addresses.collect(), pids(&cluster)),
        Servers::new(ensemble.addresses().to_vec(), ensemble.pids()),
    ];
    let [ours, theirs] = [0, 1].map(|side| {
        eprintln!("warming up {}", SERVERS[side]);
        runtime.block_on(sides[side].warm_up(plan.warm_up));
        usage::resident(&sides[side].pids)
    });

    let mut table: [[Line; 2]; ROWS.len()] = Default::default();
    // Round 0 is discarded, because the JVM compiles again when the pattern of the load changes.
    for round in 0..=plan.rounds {
        eprintln!("round {round} of {}: ZooKeeper's protocol", plan.rounds);
        for (side, servers) in sides.iter().enumerate() {
            runtime.block_on(servers.measure(plan.each, table.each_mut().map(|lines| &mut lines[side])));
        }
        if round == 0 {
            table = Default::default();
        }
    }

    line::print_heading();
    for ((operation, clients), lines) in ROWS.into_iter().zip(&mut table) {
        let cpu_target = (clients == MANY_CLIENTS).then_some(0.5);
        line::print_pair(operation.name(), clients, SERVERS, lines, cpu_target);
    }
    let ratio = ours as f64 / theirs as f64;
    println!(
        "memory of three after {} writes to {KEYS} nodes: cfgstored {ours} MiB, ZooKeeper {theirs} MiB, \
         ratio {ratio:.2}{}",
        plan.warm_up,
        verdict(ratio, 0.2),
    );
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

    async fn warm_up(&self, requests: usize) {
        let mut first = zookeeper_session(&self.addresses[0]).await;
        fill(&mut first).await.expect("first writes");
        close(vec![first]).await;
        let mut clients = self.connect().await;
        for operation in [Operation::SetData, Operation::GetData] {
            let limit = Limit::Requests(requests.div_ceil(MANY_CLIENTS));
            run(operation, &mut clients, MANY_CLIENTS, limit)
                .await
                .expect("calls");
        }
        close(clients).await;
    }

    async fn measure(&self, each: Duration, lines: [&mut Line; ROWS.len()]) {
        let mut clients = self.connect().await;
        for ((operation, count), line) in ROWS.into_iter().zip(lines) {
            let load = run(operation, &mut clients, count, Limit::Time(Instant::now() + each));
            line.add(&self.pids, each, load).await;
        }
        close(clients).await;
    }

    async fn connect(&self) -> Vec<Client> {
        let mut clients = Vec::new();
        for address in self.addresses.iter().cycle().take(MANY_CLIENTS) {
            clients.push(zookeeper_session(address).await);
        }
        clients
    }
}

/// Ends the sessions, so that they do not expire during a later measurement.
async fn close(clients: Vec<Client>) {
    for mut client in clients {
        // ZooKeeper may close the connection before it responds.
        let _ = client.call(&Request::CloseSession).await;
    }
}

fn path(number: u64) -> String {
    format!("/{}", key(number))
}

async fn fill(client: &mut Client) -> Result<(), ClientError> {
    let paths: Vec<String> = ["/bench".to_owned()]
        .into_iter()
        .chain((0..KEYS).map(path))
        .collect();
    for path in &paths {
        client.send(&Create::new(path, &VALUE, CreateMode::Persistent).into());
    }
    for _ in &paths {
        client.reply().await?.response()?;
    }
    Ok(())
}

/// Runs the first `count` clients concurrently. Any failed request fails the run.
async fn run(
    operation: Operation,
    clients: &mut Vec<Client>,
    count: usize,
    limit: Limit,
) -> io::Result<Calls> {
    let start = |client| tokio::spawn(drive(client, operation, limit));
    let tasks: Vec<_> = clients.drain(..count).map(start).collect();
    let mut calls = Calls::default();
    for (index, task) in tasks.into_iter().enumerate() {
        let (client, latencies) = task.await?.map_err(io::Error::other)?;
        clients.insert(index, client);
        calls.latencies.extend(latencies);
    }
    Ok(calls)
}

/// Returns the client and the latency of each request in microseconds.
async fn drive(
    mut client: Client,
    operation: Operation,
    limit: Limit,
) -> Result<(Client, Vec<u32>), ClientError> {
    let (mut keys, mut latencies) = (Sequence(rand::random()), Vec::new());
    while !limit.is_reached(latencies.len()) {
        let (path, begun) = (path(keys.draw()), Instant::now());
        client.call(&operation.request(&path)).await?.response()?;
        latencies.push(begun.elapsed().as_micros() as u32);
    }
    Ok((client, latencies))
}
