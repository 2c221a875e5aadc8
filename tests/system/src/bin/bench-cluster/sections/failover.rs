//! The pause of writes when the leader's process ends, under default settings.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_tests::{Calls, Cluster, TIMEOUT, wait_until};
use tokio::task::JoinSet;

use crate::bench::{Bench, MEMBERS};
use crate::data::{KEYS, random_key, random_value};
use crate::load::{self, Driver, Limit, Outcome, Span};
use crate::report::{Goal, Report};

/// Time between two puts. The followers take turns, so the measurement resolves twice this time.
const INTERVAL: Duration = Duration::from_millis(2);
/// Time of load before the signal and after the leader's exit. The last puts may take as long.
const MARGIN: Duration = Duration::from_millis(200);

type End = fn(&mut Cluster, usize);

struct Failover {
    pause_ms: f64,
    failed: u64,
}

pub fn run(bench: &Bench, report: &mut Report) {
    let mut clusters = Vec::from_iter(bench.kinds.iter().map(|&kind| Cluster::start(MEMBERS, kind)));
    for (signal, end, limit_ms) in [
        ("SIGTERM", Cluster::stop as End, 50.0),
        ("SIGKILL", Cluster::kill, 500.0),
    ] {
        report.table(&format!("{signal} of the leader"), &bench.names);
        let mut columns = Vec::from_iter(clusters.iter().map(|_| Vec::new()));
        for round in 0..bench.plan.rounds {
            // etcd's failovers are slow, and no target depends on them.
            let sides = if round < bench.plan.long_rounds {
                clusters.len()
            } else {
                1
            };
            for (cluster, rounds) in clusters[..sides].iter_mut().zip(&mut columns) {
                rounds.push(measure(bench, cluster, end));
            }
        }
        report.medians("pause of writes, ms", Goal::Within(limit_ms), &columns, |round| {
            round.pause_ms
        });
        let longest = columns
            .iter()
            .map(|rounds| rounds.iter().map(|round| round.pause_ms).fold(0.0, f64::max));
        report.row(
            "the same in the worst round",
            Goal::Lower(None),
            &Vec::from_iter(longest),
        );
        report.medians(
            "puts that failed or still wait",
            Goal::Unrated,
            &columns,
            |round| round.failed as f64,
        );
    }
}

/// Ends the leader under load, and starts it again.
fn measure(bench: &Bench, cluster: &mut Cluster, end: End) -> Failover {
    let leader = cluster.leader();
    let mut followers = cluster.endpoints();
    followers.remove(leader);
    let succeeded = Arc::new(Mutex::new([Vec::<Span>::new(), Vec::new()]));
    let wait_for_put = |after: Instant| {
        wait_until("a put to succeed at each follower", || {
            let followers = succeeded.lock().expect("no panic");
            followers
                .iter()
                .all(|puts| puts.last().is_some_and(|put| put.begun > after))
        });
    };
    let writer = Writer {
        followers,
        succeeded: succeeded.clone(),
    };
    let (outcome, signalled) = load::run_during(&bench.runtime, vec![writer], || {
        wait_for_put(Instant::now() + MARGIN);
        let signalled = Instant::now();
        end(cluster, leader);
        wait_for_put(Instant::now() + MARGIN);
        signalled
    });
    cluster.start_member(leader);
    cluster.wait_serving(leader);

    let followers = succeeded.lock().expect("no panic");
    let later = followers
        .iter()
        .flat_map(|puts| puts.windows(2))
        .filter(|pair| pair[1].ended > signalled);
    let pause = later.map(|pair| pair[1].ended - pair[0].ended).max();
    Failover {
        pause_ms: pause.expect("puts").as_secs_f64() * 1e3,
        failed: outcome.failed,
    }
}

/// Starts puts at a fixed rate. A client that waited for each response would measure its own timeout, because
/// a put that was forwarded to the old leader may get no response for seconds.
struct Writer {
    followers: Vec<String>,
    /// The puts at each follower, in order of completion.
    succeeded: Arc<Mutex<[Vec<Span>; MEMBERS - 1]>>,
}

impl Driver for Writer {
    async fn drive(&mut self, limit: Limit) -> io::Result<Outcome> {
        let clients = Vec::from_iter(self.followers.iter().map(|url| Calls::new(url, TIMEOUT)));
        let (mut puts, mut ticks) = (JoinSet::new(), tokio::time::interval(INTERVAL));
        while !limit.is_reached(puts.len(), ticks.tick().await.into_std()) {
            let follower = puts.len() % clients.len();
            let (client, succeeded) = (clients[follower].clone(), self.succeeded.clone());
            puts.spawn(async move {
                let (key, value) = (random_key(KEYS).to_vec(), random_value().to_vec());
                let begun = Instant::now();
                if client.put(key.into(), value.into()).await.is_ok() {
                    succeeded.lock().expect("no panic")[follower].push(Span::since(begun));
                }
            });
        }
        let started = puts.len();
        let _ = tokio::time::timeout(MARGIN, puts.join_all()).await;
        let succeeded = self.succeeded.lock().expect("no panic").concat();
        Ok(Outcome {
            failed: (started - succeeded.len()) as u64,
            succeeded,
        })
    }
}
