//! Runs the simulation. Each seed gets its own process, so that no state leaks between runs.

use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use cfgstore_test_support::ci_or_long;
use rand::seq::IndexedRandom;

use super::faults::{self, Fault};
use super::workload::{self, ClientBug};
use super::world::{World, random};
use super::{checks, clock, network, syscalls};

/// Simulated minutes per run, unless CFGSTORE_SIMULATION_MINUTES is set.
const MINUTES: u64 = 10;
/// Real time after which a turn is considered stuck.
const STUCK: Duration = Duration::from_secs(300);
/// Number of seeds, unless CFGSTORE_SIMULATION_HOURS is set.
const QUICK: u64 = 2;
/// Minimum number of fault kinds over all runs. Runs without faults would prove little.
const KINDS: usize = 20;
/// Prefix of a run's summary line.
const SUMMARY: &str = "seconds, trace and faults: ";

pub(super) fn setting<T: FromStr>(name: &str) -> Option<T> {
    std::env::var(format!("CFGSTORE_SIMULATION_{name}"))
        .ok()?
        .parse()
        .ok()
}

fn minutes() -> u64 {
    setting("MINUTES").unwrap_or(MINUTES)
}

struct Outcome {
    seconds: u64,
    faults: BTreeMap<Fault, u64>,
    violation: Option<String>,
    trace: u64,
}

/// Runs `work` in virtual time on a new thread.
pub(super) fn in_virtual_time<T: Send + 'static>(seed: u64, work: impl FnOnce() -> T + Send + 'static) -> T {
    let run = move || {
        syscalls::seed(seed);
        clock::begin();
        work()
    };
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(run);
    thread.unwrap().join().unwrap()
}

/// Simulates a cluster for `minutes`.
fn simulate(seed: u64, minutes: u64) -> Outcome {
    // Excluding fault kinds helps to find the one that causes a failure.
    let without: String = setting("WITHOUT").unwrap_or_default();
    let is_left_out = move |fault: Fault| without.split(',').any(|name| name == format!("{fault:?}"));
    let bug = setting("CLIENT_BUG");
    in_virtual_time(seed, move || {
        workload::inject(bug);
        let mut world = World::new();
        let mut begun = BTreeMap::new();
        world.run(15_000);
        while world.now_ms < minutes * 60_000 && checks::violation().is_none() {
            let quiet_ms = random(500, 20_000);
            let until_ms = world.now_ms + random(20_000, 150_000);
            while world.now_ms < until_ms && checks::violation().is_none() {
                if let Some(fault) = faults::ALL.choose(&mut rand::rng())
                    && !is_left_out(*fault)
                    && faults::begin(&mut world, *fault)
                {
                    *begun.entry(*fault).or_default() += 1;
                }
                world.run(world.now_ms + random(100, quiet_ms));
            }
            world.settle();
        }
        let seconds = world.now_ms / 1_000;
        let violation = checks::violation();
        if violation.is_some() {
            eprintln!("after {seconds} s:{}", world.describe());
        }
        drop(world);
        network::clear();
        let (counts, trace) = checks::end();
        eprintln!("{counts:?}");
        Outcome {
            seconds,
            faults: begun,
            violation,
            trace,
        }
    })
}

/// Prints the members' log messages with the world time and the machine.
pub(super) fn show_log(level: tracing::Level) {
    struct Time;
    impl tracing_subscriber::fmt::time::FormatTime for Time {
        fn format_time(&self, writer: &mut tracing_subscriber::fmt::format::Writer<'_>) -> std::fmt::Result {
            let host = clock::turn().map_or(usize::MAX, |turn| turn.host);
            write!(writer, "{:>9} ms, machine {host:<20}", clock::world_ms())
        }
    }
    let subscriber = tracing_subscriber::fmt().with_max_level(level).with_timer(Time);
    subscriber.with_writer(std::io::stderr).with_ansi(false).init();
}

/// Runs the seed in CFGSTORE_SIMULATION_SEED. The other tests start this test as a child process.
#[test]
fn one_seed() {
    let seed = setting("SEED").unwrap_or(1);
    // Only the same binary is guaranteed to repeat the run.
    let program = std::env::current_exe().unwrap();
    println!(
        "\nTo repeat this run: CFGSTORE_SIMULATION_SEED={seed} {} --exact simulation::runs::one_seed --nocapture",
        program.display()
    );
    if let Some(level) = setting("LOG") {
        show_log(level);
    }
    // A panic normally stops only its task. This hook makes it fail the run.
    let default = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        default(panic);
        checks::panicked(panic.to_string());
    }));
    let (ended, ending) = mpsc::channel::<()>();
    std::thread::spawn(move || {
        let mut before = clock::progress();
        while ending.recv_timeout(STUCK) == Err(RecvTimeoutError::Timeout) {
            let now = clock::progress();
            if now == before {
                eprintln!("seed {seed}: virtual time does not advance, because a task never yields");
                std::process::abort();
            }
            before = now;
        }
    });
    let outcome = simulate(seed, minutes());
    drop(ended);
    let faults: Vec<String> = outcome
        .faults
        .iter()
        .map(|(fault, times)| format!("{fault:?}={times}"))
        .collect();
    println!(
        "\n{SUMMARY}{} {:016x} {}",
        outcome.seconds,
        outcome.trace,
        faults.join(" ")
    );
    if let Some(violation) = outcome.violation {
        panic!("seed {seed}: {violation}");
    }
}

/// Output and exit status of a child process.
struct Report {
    text: String,
    succeeded: bool,
}

impl Report {
    /// Parses the summary line of `one_seed` into simulated seconds, trace hash and fault counts.
    fn line(&self) -> Option<(u64, &str, BTreeMap<&str, u64>)> {
        let line = self.text.lines().find_map(|line| line.strip_prefix(SUMMARY))?;
        let mut words = line.split(' ');
        let (seconds, trace) = (words.next()?.parse().ok()?, words.next()?);
        let faults = words.filter_map(|word| word.split_once('='));
        let faults = faults.filter_map(|(fault, times)| Some((fault, times.parse().ok()?)));
        Some((seconds, trace, faults.collect()))
    }
}

/// Runs one seed in a child process with additional environment variables.
fn run_in_child(seed: u64, settings: &[(&str, &str)]) -> Report {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["--exact", "simulation::runs::one_seed", "--nocapture"])
        .env("CFGSTORE_SIMULATION_SEED", seed.to_string())
        .envs(settings.iter().copied())
        .stdin(Stdio::null());
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    Report {
        text: String::from_utf8_lossy(&text).into_owned(),
        succeeded: output.status.success(),
    }
}

/// Totals over all runs.
#[derive(Default)]
struct Total {
    seconds: u64,
    faults: BTreeMap<String, u64>,
    failed: Vec<u64>,
}

impl Total {
    fn add(&mut self, seed: u64, report: &Report) {
        if let Some((seconds, _, faults)) = report.line() {
            self.seconds += seconds;
            for (fault, times) in faults {
                *self.faults.entry(fault.to_owned()).or_default() += times;
            }
        }
        if !report.succeeded {
            println!("seed {seed} failed:\n{}", report.text);
            self.failed.push(seed);
        }
        println!("{self}");
    }
}

impl Display for Total {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let hours = self.seconds as f64 / 3_600.0;
        write!(f, "{hours:.1} hours simulated, failed seeds: {:?}", self.failed)
    }
}

/// Runs the seeds after that of `one_seed`. CFGSTORE_SIMULATION_HOURS sets the total simulated time.
#[test]
fn invariants_hold_under_random_faults() {
    let first = 1 + setting::<u64>("SEED").unwrap_or(1);
    let runs = setting::<u64>("HOURS").map_or(QUICK, |hours| (60 * hours).div_ceil(minutes()));
    let seeds = first..first + runs;
    let (seeds, total) = (Mutex::new(seeds), Mutex::new(Total::default()));
    let next = || seeds.lock().unwrap().next();
    let run = || {
        while let Some(seed) = next() {
            let report = run_in_child(seed, &[]);
            total.lock().unwrap().add(seed, &report);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(run);
        }
    });
    let total = total.into_inner().unwrap();
    let kinds = total.faults.len();
    println!("{kinds} kinds of faults: {:?}", total.faults);
    assert!(total.failed.is_empty(), "{total}");
    assert!(kinds >= KINDS, "there were only {kinds} kinds of faults");
}

/// A failing seed is useful only if it can be reproduced.
#[test]
fn a_seed_repeats_a_run_exactly() {
    let trace = |seed, minutes| {
        let report = run_in_child(seed, &[("CFGSTORE_SIMULATION_MINUTES", minutes)]);
        let (_, trace, _) = report.line().unwrap_or_else(|| panic!("{}", report.text));
        trace.to_owned()
    };
    let minutes = ci_or_long("1", "3");
    assert_eq!(trace(7, minutes), trace(7, minutes));

    // The start of the cluster is enough to tell two seeds apart.
    assert_ne!(trace(7, "0"), trace(8, "0"));
}

/// Shows that the simulation can detect bugs.
#[test]
fn injected_client_bugs_are_found() {
    for (bug, found) in [
        (ClientBug::StaleReads, "a read was answered from revision"),
        (ClientBug::RepeatedWrites, "is applied"),
        (ClientBug::ForgottenRenewals, "before its holder's time did"),
    ] {
        let bug = format!("{bug:?}");
        let mut reports = (1..=5).map(|seed| run_in_child(seed, &[("CFGSTORE_SIMULATION_CLIENT_BUG", &bug)]));
        let report = reports.find(|report| !report.succeeded);
        let report = report.unwrap_or_else(|| panic!("{bug} was not found"));
        assert!(report.text.contains(found), "{bug}: {}", report.text);
    }
}
