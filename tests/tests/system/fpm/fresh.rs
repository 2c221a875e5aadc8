//! Each request sees one revision and its own writes, and every worker sees a write within 50 ms.
//!
//! A busy machine does not count against that limit. A write is timed after its response and a request before
//! its first read, and the time that `cfgstored` waited for a CPU is subtracted.

use crate::fpm::pair::{Seen, Write, write_first_pair, write_pair, write_pairs_until};
use cfgstore_client::blocking::Client;
use cfgstore_tests::{
    Fpm, FpmOptions, Host, HttpConnection, StopOnDrop, client_of, cpu_wait_ns, free_port, mappings,
    monotonic_ns, wait_until,
};
use serde_json::Value;
use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

const STALE_AT_MOST_NS: i64 = 50_000_000;
/// The load runs longer than planned if necessary to reach this number of writes.
const MIN_WRITES: u64 = 720;
const WORKERS: usize = 8;
/// A reader keeps one generation (a base file and a delta file) mapped while it opens the next.
const MIRROR_MAPPINGS_AT_MOST: usize = 8;

/// A write over the local socket returns once the mirror shows it.
#[test]
fn requests_under_load_see_one_revision_each_and_it_is_fresh() {
    let host = Host::new();
    let fpm = Fpm::start(&host, &FpmOptions::default());
    assert_eq!(
        fpm.get("/put-get.php").status,
        200,
        "the first request starts the store"
    );
    check_freshness(&host, &fpm, &host.client());
}

/// A write over TCP does not wait for the mirror, so this test measures the publishing delay.
#[test]
fn writes_over_tcp_become_visible_in_time() {
    let host = Host::new();
    let fpm = Fpm::start(&host, &FpmOptions::default());
    let port = free_port();
    let url = format!("http://127.0.0.1:{}", port);
    // Run as the workers' user, which owns the data directory.
    std::fs::create_dir_all(host.data_dir()).expect("data directory");
    let owner = std::fs::metadata(host.data_dir()).expect("data directory");
    let server = host.start_cfgstored(
        host.cfgstored_command()
            .args(["--listen-client-urls", &url])
            .uid(owner.uid())
            .gid(owner.gid()),
    );
    let client = client_of(&url);
    check_freshness(&host, &fpm, &client);
    assert_eq!(
        host.servers(),
        [server.pid()],
        "the workers started no store of their own"
    );
}

fn check_freshness(host: &Host, fpm: &Fpm, client: &Client) {
    let mut written = vec![write_first_pair(client, fpm)];
    let (stop_writing, stop) = (AtomicBool::new(false), AtomicBool::new(false));
    let seen: Mutex<Vec<Seen>> = Mutex::default();
    let writes = AtomicU64::new(0);
    let server = host.servers()[0];
    let mut cpu_waits = CpuWaits::default();
    cpu_waits.sample(server);
    std::thread::scope(|scope| {
        let _stop_all = (StopOnDrop(&stop_writing), StopOnDrop(&stop));
        let writer = scope.spawn(|| write_pairs_until(client, &writes, &stop_writing));
        let mut load: Vec<_> = (0..WORKERS)
            .map(|n| {
                let path = if n % 2 == 0 { "/pair.php" } else { "/pair.php?slow" };
                let (seen, stop) = (&seen, &stop);
                scope.spawn(move || read_pairs(fpm, path, seen, stop))
            })
            .collect();
        load.push(scope.spawn(|| write_and_read_back(fpm, &stop)));
        let a_thread_has_exited = || load.iter().any(|thread| thread.is_finished());

        let until = Instant::now() + load_time();
        let is_enough = || Instant::now() >= until && writes.load(Ordering::Relaxed) >= MIN_WRITES;
        while !is_enough() && !writer.is_finished() && !a_thread_has_exited() {
            std::thread::sleep(Duration::from_millis(10));
            cpu_waits.sample(server);
        }
        stop_writing.store(true, Ordering::Relaxed);
        written.extend(writer.join().expect("the writer thread"));
        // The load of reads continues until each worker has shown the last value.
        let seen_before = seen.lock().expect("lock").len();
        let last = write_pair(client, written.len() as i64);
        written.push(last);
        let workers: HashSet<i32> = fpm.workers().into_iter().collect();
        assert_eq!(workers.len(), WORKERS);
        wait_until("every worker to show the last value", || {
            let seen = seen.lock().expect("lock");
            let showing = seen[seen_before..]
                .iter()
                .filter(|seen| seen.number == last.number);
            showing.map(|seen| seen.worker).collect::<HashSet<_>>() == workers || a_thread_has_exited()
        });
        stop.store(true, Ordering::Relaxed);
        for thread in load {
            thread.join().expect("consistent reads");
        }
    });

    let seen = seen.into_inner().expect("lock");
    cpu_waits.sample(server);
    let worst_ns = seen
        .iter()
        .map(|read| stale_ns(read, &seen, &written, &cpu_waits))
        .max();
    println!(
        "{} requests, {} transactions; the stalest read missed a write of {:.2} ms before",
        seen.len(),
        written.len(),
        worst_ns.unwrap_or(0) as f64 / 1e6
    );
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror's link");
    for worker in fpm.workers() {
        let mapped = mappings(worker, &mirror.display().to_string());
        assert!(
            (1..=MIRROR_MAPPINGS_AT_MOST).contains(&mapped),
            "worker {worker} maps {mapped} files of the mirror"
        );
    }
}

/// Samples of the server's [`cpu_wait_ns`], as pairs of monotonic time and total wait.
#[derive(Default)]
struct CpuWaits(Vec<(i64, i64)>);

impl CpuWaits {
    fn sample(&mut self, pid: i32) {
        self.0.push((monotonic_ns(), cpu_wait_ns(pid)));
    }

    /// Returns the wait between the two samples that enclose this interval.
    fn between(&self, from_ns: i64, to_ns: i64) -> i64 {
        let first = self.0.partition_point(|&(at, _)| at < from_ns).saturating_sub(1);
        let last = self
            .0
            .partition_point(|&(at, _)| at < to_ns)
            .min(self.0.len() - 1);
        // The total decreases when a thread exits.
        self.0[first..=last]
            .windows(2)
            .map(|pair| (pair[1].1 - pair[0].1).max(0))
            .sum()
    }
}

/// Returns the age of the oldest acknowledged write that this request missed, or 0 if it missed none.
///
/// # Panics
/// Panics if the age exceeds the limit by more than the server waited for a CPU.
fn stale_ns(seen: &Seen, all: &[Seen], written: &[Write], cpu_waits: &CpuWaits) -> i64 {
    let missed = written.partition_point(|write| write.number <= seen.number);
    let Some(write) = written.get(missed) else {
        return 0;
    };
    let stale_ns = seen.at_ns - write.acknowledged_ns;
    if stale_ns > STALE_AT_MOST_NS {
        // The kernel records a wait only when it ends, so measure until a request has seen the write.
        let visible = all
            .iter()
            .find(|other| other.number >= write.number)
            .expect("the last write was seen");
        let waited_ns = cpu_waits.between(write.acknowledged_ns, visible.received_ns);
        assert!(
            stale_ns - waited_ns <= STALE_AT_MOST_NS,
            "worker {} saw {}, {} ms after {} was written; the server waited {} ms for a CPU",
            seen.worker,
            seen.number,
            stale_ns / 1_000_000,
            write.number,
            waited_ns / 1_000_000
        );
    }
    stale_ns.max(0)
}

fn read_pairs(fpm: &Fpm, path: &str, seen: &Mutex<Vec<Seen>>, stop: &AtomicBool) {
    let mut connection = HttpConnection::open(fpm.port()).expect("connect");
    while !stop.load(Ordering::Relaxed) {
        let one = Seen::parse(&connection.get(path).expect("request"));
        seen.lock().expect("lock").push(one);
    }
}

fn write_and_read_back(fpm: &Fpm, stop: &AtomicBool) {
    let mut connection = HttpConnection::open(fpm.port()).expect("connect");
    while !stop.load(Ordering::Relaxed) {
        let response = connection.get("/put-get.php").expect("request");
        assert_eq!(response.status, 200, "{}", response.body);
        let json: Value = serde_json::from_str(&response.body).expect(&response.body);
        assert_eq!(
            json["wrote"], json["read"],
            "a request did not read its own write: {json}"
        );
        assert_eq!(json["moved"], true, "{json}");
    }
}

/// 8 seconds of load; more under `make soak`.
fn load_time() -> Duration {
    let seconds = std::env::var("CFGSTORE_LOAD_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.unwrap_or(8))
}
