//! Bursts and floods of HTTP/2 frames. A burst must not end the connection, and a flood must not fill the memory.

use std::io::{BufReader, Read, Write};
use std::net::TcpStream;

use cfgstore_tests::{Cluster, Kind, TIMEOUT, memory_kib};

use crate::bad_input::limits::send;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const FLOW_CONTROL_ERROR: u32 = 3;
const CANCEL: u32 = 8;
const ENHANCE_YOUR_CALM: u32 = 11;
/// The flow control window that the server gives each stream.
const WINDOW_BYTES: usize = 1 << 20;
const MAX_GROWTH_KIB: u64 = 32 << 10;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn start_call(stream: u32, path: &str) -> Vec<u8> {
    // The method POST, the scheme http, the path, and the content type.
    let block = [
        b"\x83\x86\x04",
        &[path.len() as u8][..],
        path.as_bytes(),
        b"\x0f\x10\x10application/grpc",
    ];
    frame(HEADERS, END_HEADERS, stream, &block.concat())
}

fn range(stream: u32) -> Vec<u8> {
    let message = frame(DATA, END_STREAM, stream, b"\0\0\0\0\x03\x0a\x01k");
    [start_call(stream, "/etcdserverpb.KV/Range"), message].concat()
}

fn cancelled_calls(count: u32, call: impl Fn(u32) -> Vec<u8>) -> Vec<u8> {
    let cancelled = |stream| [call(stream), frame(RESET, 0, stream, &CANCEL.to_be_bytes())].concat();
    (0..count).flat_map(|n| cancelled(2 * n + 1)).collect()
}

struct Client(BufReader<TcpStream>);

impl Client {
    fn connect(url: &str) -> Client {
        let socket = send(url, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0");
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut client = Client(BufReader::new(socket));
        client.read_until(SETTINGS, 0).unwrap();
        client.write(&frame(SETTINGS, 1, 0, b""));
        client
    }

    fn write(&mut self, frames: &[u8]) {
        self.0.get_mut().write_all(frames).unwrap();
    }

    /// Returns the payload of the next such frame, or the error code with which the server ends the connection.
    fn read_until(&mut self, kind: u8, stream: u32) -> Result<Vec<u8>, u32> {
        loop {
            let mut head = [0; 9];
            self.0.read_exact(&mut head).unwrap();
            let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            self.0.read_exact(&mut payload).unwrap();
            if head[3] == kind && head[5..] == stream.to_be_bytes() {
                return Ok(payload);
            } else if head[3] == GOAWAY {
                return Err(u32::from_be_bytes(payload[4..8].try_into().unwrap()));
            }
        }
    }

    /// Waits until the server has read all earlier frames.
    fn ping(&mut self) -> Result<(), u32> {
        self.write(&frame(PING, 0, 0, &[0; 8]));
        self.read_until(PING, 0).map(drop)
    }
}

/// Starts a member. The returned function checks that it still serves others, and has not grown much.
fn member() -> (Cluster, impl Fn(&Cluster)) {
    let cluster = Cluster::with_flags(1, Kind::Cfgstored, &["--grpc-keepalive-interval=1h"]);
    let pid = cluster.member(0).pid().unwrap();
    let before = memory_kib(pid);
    let check = move |cluster: &Cluster| {
        let growth = memory_kib(pid).saturating_sub(before);
        assert!(growth < MAX_GROWTH_KIB, "the member grew by {growth} KiB");
        cluster.wait_serving(0);
    };
    (cluster, check)
}

#[test]
fn rapid_resets_start_no_work_and_keep_no_memory() {
    const CALLS: u32 = 50_000;
    let (cluster, check) = member();
    let started = || cluster.metric(0, "grpc_server_started_total");
    let mut client = Client::connect(cluster.member(0).client_url());
    let before = started();
    client.write(&cancelled_calls(CALLS, range));
    client.write(&range(2 * CALLS + 1));
    client.read_until(DATA, 2 * CALLS + 1).unwrap();
    // A call starts only if a read ends between its headers and its reset.
    assert!(started() - before < f64::from(CALLS / 10));
    check(&cluster);
}

#[test]
fn a_flood_of_tiny_frames_ends_at_the_window_and_leaves_room_for_other_calls() {
    let (cluster, check) = member();
    let mut client = Client::connect(cluster.member(0).client_url());
    client.write(&start_call(1, "/etcdserverpb.Lease/LeaseKeepAlive"));
    // The client never widens its window, so the server soon stops reading the renewals.
    let renewal = frame(DATA, 0, 1, b"\0\0\0\0\x02\x08\x01");
    client.write(&renewal.repeat(WINDOW_BYTES / 7));
    client.write(&range(3));
    client.read_until(HEADERS, 3).unwrap();
    check(&cluster);

    client.write(&renewal.repeat(WINDOW_BYTES / 7 / 2));
    assert_eq!(
        client.read_until(RESET, 1),
        Ok(FLOW_CONTROL_ERROR.to_be_bytes().into())
    );
    check(&cluster);
}

#[test]
fn empty_frames_and_repeated_protocol_errors_end_the_connection() {
    let (cluster, check) = member();
    let empty = [
        start_call(1, "/etcdserverpb.Watch/Watch"),
        frame(DATA, 0, 1, b"").repeat(101),
    ];
    let without_method = (0..1_025).flat_map(|n| frame(HEADERS, END_HEADERS, 2 * n + 1, b"\x86\x84"));
    for flood in [empty.concat(), without_method.collect()] {
        let mut client = Client::connect(cluster.member(0).client_url());
        client.write(&flood);
        assert_eq!(client.read_until(PING, 0), Err(ENHANCE_YOUR_CALM));
    }
    check(&cluster);
}

#[test]
fn the_late_requests_of_refused_calls_are_ignored() {
    let (cluster, _) = member();
    let mut client = Client::connect(cluster.member(0).client_url());
    for batch in 0..8 {
        let streams = (500 * batch..500 * (batch + 1)).map(|n| 2 * n + 1);
        client.write(&Vec::from_iter(
            streams.clone().flat_map(|stream| start_call(stream, "/unknown")),
        ));
        client
            .read_until(RESET, streams.clone().next_back().unwrap())
            .unwrap();
        client.write(&Vec::from_iter(
            streams.flat_map(|stream| frame(DATA, 0, stream, &[0; 5])),
        ));
        client.ping().unwrap();
    }
}

#[test]
fn the_peer_port_outlives_the_cancelled_calls_of_a_pause() {
    let (cluster, _) = member();
    let mut client = Client::connect(cluster.member(0).peer_url());
    client.write(&cancelled_calls(500, |stream| start_call(stream, "/unknown")));
    client.ping().unwrap();
}
