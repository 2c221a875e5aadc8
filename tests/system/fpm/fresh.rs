//! Each request sees one revision and its own writes, and every worker keeps up with the writes.
//! `make bench-php` measures the delay.

use crate::fpm::pair::{Seen, Write, write_first_pair, write_pair, write_pairs_until};
use cfgstore_client::blocking::Client;
use cfgstore_tests::{
    Fpm, FpmOptions, Host, HttpConnection, StopOnDrop, ci_or_long, client_of, free_port, mappings, wait_until,
};
use serde_json::Value;
use std::collections::HashSet;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The server responds to a write after this time, even if the mirror does not show it yet.
const MIRROR_WAIT_NS: i64 = 1_000_000_000;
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
    let (written, seen) = write_and_read(&host, &fpm, &host.client());
    let gave_up = |write: &&Write| write.acknowledged_ns - write.sent_ns >= MIRROR_WAIT_NS;
    assert!(2 * written.iter().filter(gave_up).count() < written.len());
    for read in &seen {
        for write in missed(read, &written) {
            assert!(gave_up(&write), "{read:?} has missed {write:?}");
        }
    }
}

/// A write over TCP does not wait for the mirror. The lag counts writes, which a busy machine slows down too.
#[test]
fn writes_over_tcp_become_visible() {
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
    let (written, seen) = write_and_read(&host, &fpm, &client);
    let mut lags = Vec::from_iter(seen.iter().map(|read| missed(read, &written).count()));
    lags.sort_unstable();
    let median = lags[lags.len() / 2];
    assert!(median <= 5, "half of the requests missed {median} writes or more");
    assert_eq!(
        host.servers(),
        [server.pid()],
        "the workers started no store of their own"
    );
}

/// Returns the writes that were acknowledged before the request began, and that it did not see.
fn missed<'a>(read: &Seen, written: &'a [Write]) -> impl Iterator<Item = &'a Write> {
    let later = written.iter().skip(read.number as usize + 1);
    later.take_while(|write| write.acknowledged_ns < read.at_ns)
}

/// Runs the load until every worker has shown the last write. Each write has its number as its index.
fn write_and_read(host: &Host, fpm: &Fpm, client: &Client) -> (Vec<Write>, Vec<Seen>) {
    let mut written = vec![write_first_pair(client, fpm)];
    let (stop_writing, stop) = (AtomicBool::new(false), AtomicBool::new(false));
    let seen: Mutex<Vec<Seen>> = Mutex::default();
    let writes = AtomicU64::new(0);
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
        // The load runs longer than planned if necessary to reach this number of writes.
        let min_writes = ci_or_long(180, 720);
        let is_enough = || Instant::now() >= until && writes.load(Ordering::Relaxed) >= min_writes;
        while !is_enough() && !writer.is_finished() && !a_thread_has_exited() {
            std::thread::sleep(Duration::from_millis(10));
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

    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror's link");
    for worker in fpm.workers() {
        let mapped = mappings(worker, &mirror.display().to_string());
        assert!(
            (1..=MIRROR_MAPPINGS_AT_MOST).contains(&mapped),
            "worker {worker} maps {mapped} files of the mirror"
        );
    }
    (written, seen.into_inner().expect("lock"))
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

/// `make soak` sets a longer time.
fn load_time() -> Duration {
    let seconds = std::env::var("CFGSTORE_LOAD_SECONDS")
        .ok()
        .and_then(|text| text.parse().ok());
    Duration::from_secs(seconds.unwrap_or(ci_or_long(2, 8)))
}
