//! Helpers that write two keys in one transaction and check that requests see matching values.

use cfgstore_client::Txn;
use cfgstore_client::blocking::Client;
use cfgstore_tests::{Fpm, HttpResponse, StopOnDrop, monotonic_ns, wait_until};
use serde_json::Value;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Target interval between writes.
const WRITE_EVERY: Duration = Duration::from_millis(10);

/// A write and the monotonic times of its call and its acknowledgement.
#[derive(Debug, Clone, Copy)]
pub struct Write {
    pub number: i64,
    pub sent_ns: i64,
    pub acknowledged_ns: i64,
}

/// The result of one request.
#[derive(Debug, Clone, Copy)]
pub struct Seen {
    /// Monotonic time just before its first read.
    pub at_ns: i64,
    /// The number in both keys.
    pub number: i64,
    pub worker: i32,
}

impl Seen {
    /// Reads the response of `pair.php`.
    ///
    /// # Panics
    /// Panics if the request failed or the two values differ.
    pub fn parse(response: &HttpResponse) -> Seen {
        assert_eq!(response.status, 200, "{}", response.body);
        let json: Value = serde_json::from_str(&response.body).expect(&response.body);
        assert_eq!(json["a"], json["b"], "one request saw two revisions: {json}");
        let number = |field: &str| {
            json[field]
                .as_i64()
                .unwrap_or_else(|| panic!("no number {field:?} in {json}"))
        };
        Seen {
            at_ns: number("at"),
            number: number("a"),
            worker: number("pid") as i32,
        }
    }
}

pub fn write_pair(client: &Client, number: i64) -> Write {
    let value = number.to_string();
    let txn = Txn::new().put("pair/a", value.clone()).put("pair/b", value);
    let sent_ns = monotonic_ns();
    client.txn(txn).expect("transaction");
    Write {
        number,
        sent_ns,
        acknowledged_ns: monotonic_ns(),
    }
}

/// Writes the first pair and waits until requests see it.
pub fn write_first_pair(client: &Client, fpm: &Fpm) -> Write {
    let write = write_pair(client, 0);
    wait_until("the pair to be visible", || fpm.get("/pair.php").status == 200);
    write
}

/// Writes the numbers from 1 upwards, up to 100 per second, until `stop` is set. Sets `stop` if a write
/// fails.
///
/// A busy machine writes more slowly, so callers should run until `count` is high enough.
pub fn write_pairs_until(client: &Client, count: &AtomicU64, stop: &AtomicBool) -> Vec<Write> {
    let _stop = StopOnDrop(stop);
    let started = Instant::now();
    let mut written = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        written.push(write_pair(client, written.len() as i64 + 1));
        count.fetch_add(1, Ordering::Relaxed);
        // After a delay, the writer catches up with its schedule.
        std::thread::sleep((WRITE_EVERY * written.len() as u32).saturating_sub(started.elapsed()));
    }
    written
}
