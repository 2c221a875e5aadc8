//! Runs of the simulation: each in a process of its own, where nothing comes from earlier ones.

use std::collections::BTreeMap;
use std::fmt::{Display, Formatter};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use rand::seq::IndexedRandom;

use super::faults::{self, Fault};
use super::workload::{self, Planted};
use super::world::{World, random};
use super::{checks, clock, network, syscalls};

/// Simulated minutes of one run, unless CFGSTORE_SIMULATION_MINUTES says something else.
const MINUTES: u64 = 10;
/// How long a turn may take, by the clock on the wall.
const STUCK: Duration = Duration::from_secs(300);
/// How many seeds are run when no number of hours is asked for.
const QUICK: u64 = 2;
/// How many kinds of faults there must have been in all runs together: without faults, they would prove little.
const KINDS: usize = 20;
/// How the line begins that sums up a run.
const SUMMARY: &str = "seconds, trace and faults: ";

fn setting<T: FromStr>(name: &str) -> Option<T> {
    std::env::var(format!("CFGSTORE_SIMULATION_{name}"))
        .ok()?
        .parse()
        .ok()
}

fn minutes() -> u64 {
    setting("MINUTES").unwrap_or(MINUTES)
}

/// What came of a run.
struct Outcome {
    seconds: u64,
    faults: BTreeMap<Fault, u64>,
    violation: Option<String>,
    trace: u64,
}

/// Works in virtual time, on a thread that has done nothing else.
pub(super) fn in_virtual_time<T: Send + 'static>(seed: u64, work: impl FnOnce() -> T + Send + 'static) -> T {
    let run = move || {
        syscalls::seed(seed);
        clock::begin();
        work()
    };
    let thread = std::thread::Builder::new().stack_size(16 << 20).spawn(run);
    thread.unwrap().join().unwrap()
}

/// Simulates a cluster for so many minutes.
fn simulate(seed: u64, minutes: u64) -> Outcome {
    // Kinds of faults that are left out, to find the one that matters.
    let without: String = setting("WITHOUT").unwrap_or_default();
    let is_left_out = move |fault: Fault| without.split(',').any(|name| name == format!("{fault:?}"));
    let planted = setting("PLANTED");
    in_virtual_time(seed, move || {
        workload::plant(planted);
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

/// Shows what members log, with the time and the machine.
fn show_log(level: tracing::Level) {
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

/// The run that CFGSTORE_SIMULATION_SEED names. The other tests start it for many seeds.
#[test]
fn one_seed() {
    let seed = setting("SEED").unwrap_or(1);
    // Another build may take other turns.
    let program = std::env::current_exe().unwrap();
    println!(
        "\nTo repeat this run: CFGSTORE_SIMULATION_SEED={seed} {} --exact simulation::runs::one_seed --nocapture",
        program.display()
    );
    if let Some(level) = setting("LOG") {
        show_log(level);
    }
    // A task that panics ends alone: here it ends the run.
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
                eprintln!("seed {seed}: time stands still, as a task never waits");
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

/// How a run ended that had a process of its own.
struct Report {
    text: String,
    succeeded: bool,
}

impl Report {
    /// What the line tells that `one_seed` prints at the end: simulated seconds, the trace, and how often each fault happened.
    fn line(&self) -> Option<(u64, &str, BTreeMap<&str, u64>)> {
        let line = self.text.lines().find_map(|line| line.strip_prefix(SUMMARY))?;
        let mut words = line.split(' ');
        let (seconds, trace) = (words.next()?.parse().ok()?, words.next()?);
        let faults = words.filter_map(|word| word.split_once('='));
        let faults = faults.filter_map(|(fault, times)| Some((fault, times.parse().ok()?)));
        Some((seconds, trace, faults.collect()))
    }
}

/// Runs one seed in a process of its own, with settings besides those of this one.
fn run_apart(seed: u64, settings: &[(&str, &str)]) -> Report {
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

/// What all runs together came to.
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

/// The seeds that follow the one of `one_seed`. CFGSTORE_SIMULATION_HOURS says for how many hours of simulated time.
#[test]
fn what_is_promised_holds_whatever_fails() {
    let first = 1 + setting::<u64>("SEED").unwrap_or(1);
    let runs = setting::<u64>("HOURS").map_or(QUICK, |hours| (60 * hours).div_ceil(minutes()));
    let seeds = first..first + runs;
    let (seeds, total) = (Mutex::new(seeds), Mutex::new(Total::default()));
    let next = || seeds.lock().unwrap().next();
    let run = || {
        while let Some(seed) = next() {
            let report = run_apart(seed, &[]);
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

/// Else a seed that fails would be worth nothing.
#[test]
fn a_seed_repeats_a_run_exactly() {
    let run = |seed| run_apart(seed, &[("CFGSTORE_SIMULATION_MINUTES", "3")]);
    let (first, again, other) = (run(7), run(7), run(8));
    let trace = |report: &Report| report.line().map(|(_, trace, _)| trace.to_owned());
    assert!(trace(&first).is_some(), "{}", first.text);
    assert_eq!(trace(&first), trace(&again));
    assert_ne!(trace(&first), trace(&other));
}

/// A simulation that finds nothing proves nothing.
#[test]
fn faults_that_are_planted_are_found() {
    for (planted, found) in [
        (Planted::StaleReads, "a read was answered from revision"),
        (Planted::RepeatedWrites, "is applied"),
        (Planted::ForgottenRenewals, "before its holder's time did"),
    ] {
        let planted = format!("{planted:?}");
        let mut reports = (1..=5).map(|seed| run_apart(seed, &[("CFGSTORE_SIMULATION_PLANTED", &planted)]));
        let report = reports.find(|report| !report.succeeded);
        let report = report.unwrap_or_else(|| panic!("{planted} was not found"));
        assert!(report.text.contains(found), "{planted}: {}", report.text);
    }
}
