//! Memory and file descriptors stay constant while php-fpm is under sustained load.
//!
//! `make test-full` runs for 20 seconds, which detects a leak in every request. `make soak` runs for half an hour
//! to detect rare leaks.
//!
//! Whatever PHP's timeout is, the agent gives up on a lock after 5 s, and on a silent member after 10 s. So a member that is
//! frozen for that long fails the writes of all workers and logs nothing, whereas a hanging disk makes it log a stall.
//! A failure prints what each thread was waiting for, which tells those from a hang in the product.

use cfgstore_tests::{
    Fpm, FpmOptions, HttpConnection, Remote, descriptors, machine_pressure, memory_kib, waits_of,
};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

const WORKERS: usize = 4;
/// Target rate of all workers together. The test also passes at a lower rate.
const REQUESTS_PER_SECOND: u32 = 1000;
/// The smallest leak per request that the test must detect.
const LEAK_BYTES: u64 = 300;
/// Tolerated growth of a worker. Replaced values are freed only after a minute.
const WORKER_NOISE_KIB: u64 = 512;
/// Tolerated growth of a server: allocator caches, checkpoints, and history before the next compaction.
const SERVER_NOISE_KIB: u64 = 12 << 10;
/// Tolerated growth in descriptors, such as a connection or the next log file.
const DESCRIPTORS_NOISE: usize = 6;
const SAMPLES: u32 = 90;
/// A request that takes this long makes the test note what each process waits for. That alone is no failure.
const SLOW_REQUEST: Duration = Duration::from_secs(1);

/// Samples of one process's resource usage.
struct Process {
    name: String,
    pid: i32,
    noise_kib: u64,
    memory_kib: Vec<u64>,
    descriptors: Vec<usize>,
}

impl Process {
    fn new(name: String, pid: i32, noise_kib: u64) -> Process {
        Process {
            name,
            pid,
            noise_kib,
            memory_kib: Vec::new(),
            descriptors: Vec::new(),
        }
    }

    fn sample(&mut self) {
        self.memory_kib.push(memory_kib(self.pid));
        self.descriptors.push(descriptors(self.pid));
    }

    /// Prints the initial and final usage, and returns that summary if the usage grew or was not measured.
    fn fault(&self) -> Option<String> {
        let (memory, descriptors) = (
            first_and_last(&self.memory_kib),
            first_and_last(&self.descriptors),
        );
        let summary = format!(
            "{} ({}): memory {} -> {} KiB, descriptors {} -> {}",
            self.name, self.pid, memory.0, memory.1, descriptors.0, descriptors.1
        );
        println!("{summary}");
        let grown = memory.1 > memory.0 + self.noise_kib || descriptors.1 > descriptors.0 + DESCRIPTORS_NOISE;
        (grown || memory.0 == 0 || descriptors.0 == 0).then_some(summary)
    }
}

/// When each connection sent its latest request.
struct Requests([Mutex<Instant>; WORKERS]);

impl Requests {
    fn new() -> Requests {
        Requests(std::array::from_fn(|_| Mutex::new(Instant::now())))
    }

    fn begin(&self, connection: usize) {
        *self.0[connection].lock().expect("no panic") = Instant::now();
    }

    fn ages(&self) -> Vec<Duration> {
        let age = |sent: &Mutex<Instant>| sent.lock().expect("no panic").elapsed();
        self.0.iter().map(age).collect()
    }
}

/// Describes the processes at this moment. After a timeout, they no longer wait for what caused it.
fn describe(requests: &Requests, processes: &[Process]) -> String {
    let mut text = format!("the latest requests were sent {:.1?} ago\n", requests.ages());
    for process in processes {
        text += &format!("  {} ({})\n{}", process.name, process.pid, waits_of(process.pid));
    }
    text + "  the machine\n" + &machine_pressure()
}

/// Skips the first quarter of the samples as warm-up. Returns the medians of the first and last third of the
/// rest.
fn first_and_last<T: Copy + Ord>(samples: &[T]) -> (T, T) {
    let warm = &samples[samples.len() / 4..];
    let third = warm.len() / 3;
    (median(&warm[..third]), median(&warm[warm.len() - third..]))
}

fn median<T: Copy + Ord>(samples: &[T]) -> T {
    let mut sorted = samples.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}

#[test]
fn memory_and_descriptors_stay_flat_under_load() {
    let remote = Remote::start();
    let fpm = Fpm::start(
        &remote.host,
        &FpmOptions {
            workers: WORKERS,
            settings: vec![remote.setting()],
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/soak.php?n=0").body, "ok");
    let agents = remote.host.servers();
    assert_eq!(agents.len(), 1, "one agent");
    let workers = fpm.workers();
    let mut processes: Vec<_> = workers
        .iter()
        .map(|&pid| Process::new("worker".to_owned(), pid, WORKER_NOISE_KIB))
        .collect();
    processes.push(Process::new("agent".to_owned(), agents[0], SERVER_NOISE_KIB));
    processes.push(Process::new(
        "member".to_owned(),
        remote.member().pid(),
        SERVER_NOISE_KIB,
    ));
    processes.push(Process::new(
        "fpm".to_owned(),
        fpm.master().pid(),
        WORKER_NOISE_KIB,
    ));

    // The number of requests at which a leak exceeds the tolerance between the first and last third.
    let min_requests = (WORKER_NOISE_KIB << 10).div_ceil(LEAK_BYTES) * 2 * WORKERS as u64;
    let (served, end) = (AtomicU64::new(0), Instant::now() + soak_time());
    let is_over = || Instant::now() >= end && served.load(Ordering::Relaxed) >= min_requests;
    let requests = Requests::new();
    std::thread::scope(|scope| {
        let (fpm, served, requests) = (&fpm, &served, &requests);
        let load: Vec<_> = (0..WORKERS)
            .map(|number| scope.spawn(move || request_until(fpm, served, || requests.begin(number), is_over)))
            .collect();

        let every = soak_time() / SAMPLES;
        let mut during_slow_request = "no request was slow\n".to_owned();
        while !load.iter().any(|thread| thread.is_finished()) {
            processes.iter_mut().for_each(Process::sample);
            if requests.ages().iter().any(|age| *age > SLOW_REQUEST) {
                during_slow_request = describe(requests, &processes);
            }
            std::thread::sleep(every);
        }

        let at_the_end = describe(requests, &processes);
        let has_failed = load.into_iter().any(|thread| thread.join().is_err());
        assert!(
            !has_failed,
            "a request failed.\nDuring the last slow request: {during_slow_request}\
             After the failure: {at_the_end}The agent's log:\n{}",
            std::fs::read_to_string(remote.agent_dir().join("cfgstored.log")).unwrap_or_default()
        );
    });
    println!(
        "{} requests in {} s",
        served.load(Ordering::Relaxed),
        (Instant::now() - end + soak_time()).as_secs()
    );
    assert_eq!(fpm.workers(), workers, "no worker has died");
    assert_eq!(remote.host.servers(), agents, "nor the agent");
    let faults: Vec<_> = processes.iter().filter_map(Process::fault).collect();
    assert!(faults.is_empty(), "resource usage grew: {faults:#?}");
}

fn request_until(fpm: &Fpm, served: &AtomicU64, begin: impl Fn(), is_over: impl Fn() -> bool) {
    let mut connection = HttpConnection::open(fpm.port()).expect("connect");
    let every = Duration::from_secs(1) * WORKERS as u32 / rate();
    let mut next = Instant::now();
    while !is_over() {
        let n = served.fetch_add(1, Ordering::Relaxed);
        begin();
        let response = connection.get(&format!("/soak.php?n={n}")).expect("request");
        assert_eq!((response.status, &response.body[..]), (200, "ok"), "request {n}");
        // Do not catch up after a delay.
        next = (next + every).max(Instant::now());
        std::thread::sleep(next - Instant::now());
    }
}

/// 20 seconds; half an hour under `make soak`.
fn soak_time() -> Duration {
    Duration::from_secs(u64::from(number("CFGSTORE_SOAK_SECONDS").unwrap_or(20)))
}

fn rate() -> u32 {
    number("CFGSTORE_SOAK_RATE").unwrap_or(REQUESTS_PER_SECOND)
}

fn number(variable: &str) -> Option<u32> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().expect("a number"))
}
