//! Tests the runner with a member whose condition the test sets.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_replica::Mandate;
use cfgstore_store::{Caller, Command, Put};
use tokio::sync::mpsc;
use tokio::time::{advance, pause, sleep};

use super::LeaderTask;
use crate::context::{Context, open};
use crate::tasks::term::Observation;
use crate::tasks::{Tasks, Term};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Returns the mandate of a term that is over.
async fn past_mandate(dir: &tempfile::TempDir) -> Mandate {
    let ctx = open(dir).await;
    let mandate = ctx.member.mandate().unwrap();
    ctx.member.shutdown().await.unwrap();
    mandate
}

/// A runner, and the condition in which it finds its member.
struct Stage {
    tasks: Tasks,
    condition: Arc<Mutex<Observation>>,
}

impl Stage {
    fn new(mandate: Option<Mandate>) -> Stage {
        let condition = Arc::new(Mutex::new(Observation {
            mandate,
            accepts_writes: true,
            unix_ms: 1_800_000_000_000,
        }));
        let observed = condition.clone();
        let tasks = Tasks::observing(Arc::new(move || *observed.lock().unwrap()));
        Stage { tasks, condition }
    }

    fn change(&self, change: impl FnOnce(&mut Observation)) {
        change(&mut self.condition.lock().unwrap());
    }

    fn term(&self) -> Term {
        self.tasks.terms.borrow().clone().unwrap()
    }
}

/// Appends the number of each of its rounds to a list, and 0 when it is dropped.
struct Counter {
    events: Arc<Mutex<Vec<u32>>>,
    rounds: u32,
}

impl LeaderTask for Counter {
    fn interval(&self) -> Duration {
        MINUTE
    }

    async fn run_round(&mut self, _: &Term) {
        self.rounds += 1;
        self.events.lock().unwrap().push(self.rounds);
    }
}

impl Drop for Counter {
    fn drop(&mut self) {
        self.events.lock().unwrap().push(0);
    }
}

#[tokio::test]
async fn a_task_runs_only_on_the_leader_and_begins_anew_in_each_term() {
    let dir = tempfile::tempdir().unwrap();
    let first = past_mandate(&dir).await;
    let second = past_mandate(&dir).await;
    pause();
    let mut stage = Stage::new(None);
    let events = Arc::new(Mutex::new(Vec::new()));
    stage.tasks.lead(&events, |events| Counter { events, rounds: 0 });

    // Each row has the mandate, the seconds for which it lasts, and the events in that time.
    let rows: [(Option<Mandate>, u32, &[u32]); 5] = [
        (None, 90, &[]),
        (Some(first), 150, &[1, 2, 3]),
        (Some(second), 90, &[0, 1, 2]),
        (None, 90, &[0]),
        (Some(second), 30, &[1]),
    ];
    for (mandate, secs, expected) in rows {
        stage.change(|member| member.mandate = mandate);
        sleep(secs * SECOND).await;
        assert_eq!(std::mem::take(&mut *events.lock().unwrap()), expected);
    }
}

#[derive(Clone, Copy, Debug)]
enum Interruption {
    PausedProcess,
    SuspendedMachine,
    ClockSetBack,
    NoWrites,
    NoMajority,
}

#[tokio::test]
async fn the_running_time_starts_again_after_each_kind_of_interruption() {
    let dir = tempfile::tempdir().unwrap();
    let mandate = past_mandate(&dir).await;
    pause();
    for interruption in [
        Interruption::PausedProcess,
        Interruption::SuspendedMachine,
        Interruption::ClockSetBack,
        Interruption::NoWrites,
        Interruption::NoMajority,
    ] {
        let stage = Stage::new(Some(mandate));
        sleep(10 * MINUTE + SECOND / 2).await;
        let term = stage.term();
        assert_eq!(term.time().running.as_secs(), 600, "{interruption:?}");

        match interruption {
            Interruption::PausedProcess => advance(100 * SECOND).await,
            Interruption::SuspendedMachine => stage.change(|member| member.unix_ms += 100_000),
            Interruption::ClockSetBack => stage.change(|member| member.unix_ms -= 100_000),
            Interruption::NoWrites => stage.change(|member| member.accepts_writes = false),
            Interruption::NoMajority => stage.change(|member| member.mandate = None),
        }
        // A task may ask before the runner has had its turn.
        assert_eq!(term.time().running, Duration::ZERO, "{interruption:?}");

        stage.change(|member| {
            member.accepts_writes = true;
            member.mandate = Some(mandate);
        });
        sleep(MINUTE + SECOND / 2).await;
        assert_eq!(stage.term().time().running.as_secs(), 60, "{interruption:?}");
    }
}

#[tokio::test]
async fn a_short_delay_is_no_interruption() {
    let dir = tempfile::tempdir().unwrap();
    let mandate = past_mandate(&dir).await;
    pause();
    let stage = Stage::new(Some(mandate));
    sleep(MINUTE + SECOND / 2).await;
    advance(3 * SECOND).await;
    assert_eq!(stage.term().time().running.as_secs(), 63);
}

/// Writes a key in its round, and in work that it spawns. It reports whether each write has succeeded.
struct Writer {
    ctx: Arc<Context>,
    results: mpsc::UnboundedSender<bool>,
}

impl Writer {
    fn write(&self) -> impl Future<Output = ()> + use<> {
        let ctx = self.ctx.clone();
        let results = self.results.clone();
        async move {
            let put = Command::Put(Put::new("k".into(), "v".into()));
            let written = ctx.propose(Caller::internal(), put).await;
            results.send(written.is_ok()).unwrap();
        }
    }
}

impl LeaderTask for Writer {
    fn interval(&self) -> Duration {
        60 * MINUTE
    }

    async fn run_round(&mut self, term: &Term) {
        self.write().await;
        term.spawn(self.write()).await.unwrap();
    }
}

#[tokio::test]
async fn a_task_that_has_missed_the_end_of_its_term_writes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let past = past_mandate(&dir).await;
    let ctx = open(&dir).await;
    let (results, mut written) = mpsc::unbounded_channel();
    let mut stage = Stage::new(Some(past));
    stage.tasks.lead(&ctx, move |ctx| Writer {
        ctx,
        results: results.clone(),
    });
    assert_eq!([written.recv().await, written.recv().await], [Some(false); 2]);
    assert!(ctx.member.state().get(b"k").is_none());

    stage.change(|member| member.mandate = ctx.member.mandate());
    assert_eq!([written.recv().await, written.recv().await], [Some(true); 2]);
    ctx.member.shutdown().await.unwrap();
}
