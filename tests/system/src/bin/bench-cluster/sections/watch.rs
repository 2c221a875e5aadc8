//! Delivery of events to a thousand watchers of one prefix.
//!
//! The next writes start when every watcher has all earlier events. A server therefore cannot fall behind and
//! merge its backlog, and faster writes do not give it more to deliver at once.

use std::io;
use std::time::Instant;

use cfgstore_tests::Cluster;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use crate::bench::{Bench, pids};
use crate::data::KEYS;
use crate::kv::{self, Clients, Operation};
use crate::load::{Driver, Limit, Outcome, Span};
use crate::report::Report;
use crate::rounds::{self, Side, Targets};
use crate::wire::{Arrival, Connection, Endpoint};

const WATCHERS: usize = 1_000;
/// Total number of connections that the watchers share.
const CONNECTIONS: usize = 12;
/// A WatchRequest whose `create_request` (1) has a `key` (1) and a `range_end` (2).
const CREATE: &[u8] = b"\x0a\x10\x0a\x06bench/\x12\x06bench0";
/// The protobuf tags of two fields of a WatchResponse.
const CREATED: u64 = 3 << 3;
const EVENT: u64 = (11 << 3) | 2;

pub fn run(bench: &Bench, report: &mut Report) {
    let clusters = bench.start_all(0);
    let targets = Targets {
        p99: Some(1.0),
        ..Targets::cpu(0.25)
    };
    for (writers, pattern) in [(1, "single writes"), (16, "16 writes at once")] {
        let sides = clusters.iter().map(|cluster| Side {
            pids: pids(cluster),
            drivers: vec![Audience::connect(&bench.runtime, cluster, writers)],
        });
        report.table(&format!("event to {WATCHERS} watchers, {pattern}"), &bench.names);
        rounds::print(
            report,
            &rounds::measure(bench, &mut Vec::from_iter(sides), bench.plan.round / 2),
            targets,
        );
    }
}

/// The watchers and writers of a cluster. An operation is the delivery of one event to one watcher.
struct Audience {
    writers: Vec<Clients>,
    watchers: Vec<Watchers>,
}

impl Audience {
    fn connect(runtime: &Runtime, cluster: &Cluster, writers: usize) -> Audience {
        let endpoints = Endpoint::all_of(cluster);
        let open = |index: usize| {
            let opening = Watchers::open(
                &endpoints[index % endpoints.len()],
                (WATCHERS - index).div_ceil(CONNECTIONS),
            );
            runtime.block_on(opening).expect("watches")
        };
        Audience {
            writers: kv::connect(runtime, &endpoints, Operation::Put, writers, KEYS),
            watchers: (0..CONNECTIONS).map(open).collect(),
        }
    }
}

impl Driver for Audience {
    async fn drive(&mut self, limit: Limit) -> io::Result<Outcome> {
        let mut outcome = Outcome::default();
        while !limit.is_reached(outcome.succeeded.len(), Instant::now()) {
            let (begun, events) = (Instant::now(), self.writers.len());
            let write =
                |mut writer: Clients| async move { (writer.drive(Limit::Operations(1)).await, writer) };
            let read =
                |mut watchers: Watchers| async move { (watchers.receive(EVENT, events).await, watchers) };
            let writes = JoinSet::from_iter(self.writers.drain(..).map(write));
            let reads = JoinSet::from_iter(self.watchers.drain(..).map(read));
            for (written, writer) in writes.join_all().await {
                if written?.failed > 0 {
                    return Err(io::Error::other(
                        "a put failed, so the number of events is unknown",
                    ));
                }
                self.writers.push(writer);
            }
            for (arrivals, watchers) in reads.join_all().await {
                outcome
                    .succeeded
                    .extend(arrivals?.into_iter().map(|ended| Span { begun, ended }));
                self.watchers.push(watchers);
            }
        }
        Ok(outcome)
    }
}

/// The watchers of one connection, each with its own stream.
struct Watchers {
    connection: Connection,
    /// The incomplete message of each stream.
    buffers: Vec<Vec<u8>>,
}

impl Watchers {
    async fn open(endpoint: &Endpoint, count: usize) -> io::Result<Watchers> {
        let mut connection = Connection::open(endpoint, "/etcdserverpb.Watch/Watch").await?;
        for _ in 0..count {
            connection.call(CREATE, true);
        }
        let mut watchers = Watchers {
            connection,
            buffers: vec![Vec::new(); count],
        };
        watchers.receive(CREATED, 1).await?;
        Ok(watchers)
    }

    /// Waits for `each` fields with this tag per watcher, and returns their times of arrival.
    async fn receive(&mut self, tag: u64, each: usize) -> io::Result<Vec<Instant>> {
        let expected = each * self.buffers.len();
        let mut arrivals = Vec::with_capacity(expected);
        while arrivals.len() < expected {
            let mut count = arrivals.len();
            let arrived = |arrival: Arrival<'_>| {
                let Arrival::Data(stream, bytes) = arrival else {
                    panic!("the server ended a watch");
                };
                let buffer = &mut self.buffers[stream as usize / 2];
                buffer.extend(bytes);
                let mut rest = &buffer[..];
                while let Some((&[_, length @ ..], body)) = rest.split_first_chunk::<5>()
                    && let Some((message, next)) = body.split_at_checked(u32::from_be_bytes(length) as usize)
                {
                    count += count_fields(message, tag);
                    rest = next;
                }
                buffer.drain(..buffer.len() - rest.len());
            };
            self.connection.flush().await?;
            self.connection.receive(arrived).await?;
            arrivals.resize(count, Instant::now());
        }
        assert_eq!(arrivals.len(), expected, "the server sent too many events");
        Ok(arrivals)
    }
}

/// Counts the fields with the tag `wanted` in a message that has only varints and length-delimited fields.
fn count_fields(message: &[u8], wanted: u64) -> usize {
    let (mut at, mut count) = (0, 0);
    let varint = |at: &mut usize| {
        let (mut value, mut shift) = (0u64, 0);
        while let Some(&byte) = message.get(*at) {
            *at += 1;
            value |= u64::from(byte & 0x7f) << shift;
            shift += 7;
            if byte & 0x80 == 0 {
                break;
            }
        }
        value
    };
    while at < message.len() {
        let tag = varint(&mut at);
        let value = varint(&mut at);
        if tag & 7 == 2 {
            at += value as usize;
        }
        count += usize::from(tag == wanted);
    }
    count
}
