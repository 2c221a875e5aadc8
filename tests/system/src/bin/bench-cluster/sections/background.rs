//! The latency of cfgstored's puts during background work, compared with the quiet times of the same load.
//!
//! The members' metrics show that each event happened, and when.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use cfgstore_tests::{Cluster, Kind, MemberClient, StopOnDrop, TIMEOUT, wait_until};

use crate::bench::{Bench, MANY_CLIENTS, MEMBERS, pids};
use crate::kv::{self, Operation};
use crate::load::{self, Latencies, Outcome, Span};
use crate::report::{Goal, Report};
use crate::wire::Endpoint;
use crate::{data, rounds, usage};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The threads of cfgstored that serve a put. Its other threads hash and free the compacted history.
const PUT_THREADS: [&str; 4] = ["cfgstored", "cfgstore-raft", "cfgstore-wal", "cfgstore-apply"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Event {
    Checkpoint,
    SnapshotFile,
    Compaction,
    Transfer,
}

pub fn run(bench: &Bench, report: &mut Report) {
    let repeat =
        |observe: fn(&Bench) -> Run| Vec::from_iter((0..bench.plan.long_rounds).map(|_| observe(bench)));
    print(
        report,
        "put during a checkpoint",
        Event::Checkpoint,
        &repeat(small_store),
    );
    println!("\nThe store now has {} keys.", bench.plan.snapshot_keys);
    let runs = repeat(large_store);
    print(
        report,
        "put while a snapshot is written",
        Event::SnapshotFile,
        &runs,
    );
    print(report, "put during a compaction", Event::Compaction, &runs);
    print(report, "put while a snapshot is sent", Event::Transfer, &runs);
}

fn print(report: &mut Report, title: &str, event: Event, runs: &[Run]) {
    report.table(&rounds::title(title, MANY_CLIENTS), &["during", "quiet"]);
    let (during, quiet) = runs.iter().map(|run| run.during_and_quiet(event)).unzip();
    let columns: [Vec<Latencies>; 2] = [during, quiet];
    report.medians("p50, ms", Goal::Lower(None), &columns, |puts| {
        puts.percentile_ms(50)
    });
    report.medians("p99, ms", Goal::Lower(Some(3.0)), &columns, |puts| {
        puts.percentile_ms(99)
    });
    report.medians("slowest, ms", Goal::Lower(None), &columns, |puts| {
        puts.percentile_ms(100)
    });
    report.medians("number of puts", Goal::Unrated, &columns, |puts| {
        puts.count() as f64
    });
    report.failures([runs.iter().map(|run| run.puts.failed).sum()]);
}

/// Observes checkpoints. Members write them only for a state of a few MiB. The history is therefore compacted
/// all the time, and few keys keep the change log small.
fn small_store(bench: &Bench) -> Run {
    let keys = 20;
    let cluster = Cluster::with_flags(MEMBERS, Kind::Cfgstored, &["--snapshot-count=500"]);
    let leader = cluster.client(cluster.leader());
    let mut run = Run::default();
    run.observe(bench, &Endpoint::all_of(&cluster), keys, |timeline| {
        while_compacting(&leader, || {
            timeline.follow(&cluster, "checkpoints", &|timeline| {
                timeline.count(Event::Checkpoint) >= MEMBERS * bench.plan.rounds.min(3)
            })
        });
    });
    run
}

fn while_compacting(client: &MemberClient, action: impl FnOnce()) {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                data::compact(client);
            }
        });
        let _stop = StopOnDrop(&is_done);
        action();
    });
}

fn large_store(bench: &Bench) -> Run {
    let keys = bench.plan.snapshot_keys;
    let mut cluster = bench.start(Kind::Cfgstored, keys);
    let (leader, lagging) = (cluster.leader(), cluster.follower());
    let mut endpoints = Endpoint::all_of(&cluster);
    endpoints.retain(|endpoint| endpoint.url != cluster.member(lagging).client_url());
    let mut run = Run::default();

    usage::cpu_when_idle(&pids(&cluster));
    run.observe(bench, &endpoints, keys, |timeline| {
        timeline.follow(&cluster, "snapshot files", &|timeline| {
            timeline.count(Event::SnapshotFile) >= MEMBERS
        });
        // The time after the snapshots provides quiet puts.
        let end = Instant::now() + bench.plan.round;
        timeline.follow(&cluster, "a quiet round", &|_| Instant::now() > end);

        let begun = Instant::now();
        let revision = data::compact(&cluster.client(leader)) as f64;
        for index in 0..MEMBERS {
            wait_until("the compaction", || {
                cluster.metric(index, "etcd_debugging_mvcc_compact_revision") >= revision
            });
        }
        wait_for_background_work(&pids(&cluster));
        timeline.0.push((Event::Compaction, Span::since(begun)));
    });

    let installed = |cluster: &Cluster| cluster.metric(lagging, "cfgstore_snapshots_installed_total");
    let before = installed(&cluster);
    cluster.pause(lagging);
    purge_log(&cluster, leader);
    usage::cpu_when_idle(&pids(&cluster));
    let begun = Instant::now();
    run.observe(bench, &endpoints, keys, |timeline| {
        cluster.resume(lagging);
        timeline.follow(&cluster, "the transfer of a snapshot", &|_| {
            installed(&cluster) > before
        });
    });
    run.timeline.0.push((Event::Transfer, Span::since(begun)));
    run
}

/// Waits until the members use their time almost only for puts.
fn wait_for_background_work(pids: &[i32]) {
    let background = || {
        let threads = usage::cpu_by_thread(pids);
        let puts = PUT_THREADS.iter().filter_map(|name| threads.get(*name)).sum();
        usage::cpu(pids).saturating_sub(puts)
    };
    wait_until("the end of the background work", || {
        let before = background();
        std::thread::sleep(POLL_INTERVAL);
        background().saturating_sub(before) < POLL_INTERVAL / 10
    });
}

/// Writes until the leader has purged all of its present log. The state keeps its size.
fn purge_log(cluster: &Cluster, leader: usize) {
    let (client, value) = (cluster.client(leader), vec![0; 1 << 20]);
    let write = || {
        for _ in 0..4 {
            client.put(b"bulk", &value).expect("a put");
        }
        data::compact(&client);
    };
    // A paused member later finds the first of these entries in its socket buffers.
    (0..4).for_each(|_| write());
    let files = std::fs::read_dir(cluster.member(leader).data_dir().join("wal")).expect("the log");
    let paths = files.flatten().map(|file| file.path());
    let newest = paths
        .filter(|path| path.extension() == Some("wal".as_ref()))
        .max()
        .expect("a segment");
    wait_until("the leader to purge its log", || {
        write();
        !newest.exists()
    });
}

/// The puts and the events of one cluster.
#[derive(Default)]
struct Run {
    puts: Outcome,
    timeline: Timeline,
}

impl Run {
    /// Runs `action` under load.
    fn observe(
        &mut self,
        bench: &Bench,
        endpoints: &[Endpoint],
        keys: u64,
        action: impl FnOnce(&mut Timeline),
    ) {
        let clients = kv::connect(&bench.runtime, endpoints, Operation::Put, MANY_CLIENTS, keys);
        let (puts, ()) = load::run_during(&bench.runtime, clients, || action(&mut self.timeline));
        self.puts.add(puts);
    }

    /// Returns the latencies of the puts that overlap such an event, and of those that overlap no event.
    fn during_and_quiet(&self, wanted: Event) -> (Latencies, Latencies) {
        let (puts, events) = (&self.puts.succeeded, &self.timeline.0);
        let is_during = |put: &&Span| {
            events
                .iter()
                .any(|(event, span)| *event == wanted && span.overlaps(put))
        };
        let is_quiet = |put: &&Span| !events.iter().any(|(_, span)| span.overlaps(put));
        (
            Latencies::of(puts.iter().filter(is_during)),
            Latencies::of(puts.iter().filter(is_quiet)),
        )
    }
}

#[derive(Default)]
struct Timeline(Vec<(Event, Span)>);

impl Timeline {
    fn count(&self, wanted: Event) -> usize {
        self.0.iter().filter(|(event, _)| *event == wanted).count()
    }

    /// Records the members' checkpoints and snapshot files until `is_done` returns true.
    fn follow(&mut self, cluster: &Cluster, what: &str, is_done: &dyn Fn(&Timeline) -> bool) {
        let events = [Event::Checkpoint, Event::SnapshotFile];
        let names = [
            "cfgstore_checkpoint_duration_seconds_sum",
            "etcd_snap_db_save_total_duration_seconds_sum",
        ];
        let poll = |member| (Instant::now(), cluster.metrics(member, names));
        let (mut polls, begun) = (Vec::from_iter((0..MEMBERS).map(poll)), Instant::now());
        while !is_done(self) {
            assert!(begun.elapsed() < TIMEOUT, "the metrics do not show {what}");
            std::thread::sleep(POLL_INTERVAL);
            for (member, latest) in polls.iter_mut().enumerate() {
                let (polled, before) = std::mem::replace(latest, poll(member));
                for ((event, before), now) in events.into_iter().zip(before).zip(latest.1) {
                    if now > before {
                        // The event ended between the two polls.
                        self.0
                            .push((event, Span::since(polled - Duration::from_secs_f64(now - before))));
                    }
                }
            }
        }
    }
}
