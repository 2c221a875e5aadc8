//! Generates load on a cluster while a test injects faults, and checks these guarantees:
//!
//! - An acknowledged write is applied exactly once, a refused write never, and a write with an unknown
//!   outcome at most once.
//! - A linearizable read is never older than a write or read that completed before it began.
//! - A watcher sees every event once and in order, except for revisions that a compaction notice covers.
//!
//! There are two kinds of keys. A *unique* key is written once, by a put. A *register* has one writer, which
//! writes increasing numbers with a transaction that never lowers the value. A delayed write therefore cannot
//! undo a later one, and "older" means "smaller".

mod check;
mod reader;
mod route;
mod shared;
mod watcher;
mod writer;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use shared::Shared;
use watcher::{Seen, Watcher};

/// Intensity of the load.
#[derive(Debug, Clone, Copy)]
pub struct LoadOptions {
    /// Number of clients that write sequentially.
    pub writers: usize,
    /// Clients that do linearizable reads.
    pub readers: usize,
    /// Time that each client sleeps between calls.
    pub pause: Duration,
}

impl Default for LoadOptions {
    fn default() -> LoadOptions {
        LoadOptions {
            writers: 6,
            readers: 3,
            pause: Duration::from_millis(2),
        }
    }
}

/// Statistics of a load that found no violations.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LoadReport {
    /// Writes that were acknowledged.
    pub acknowledged: u64,
    /// Writes that were refused: certainly not done.
    pub refused: u64,
    /// Writes of unknown outcome.
    pub unknown: u64,
    /// Linearizable reads that were answered, by the first member asked or a later one.
    pub reads: u64,
    /// Linearizable reads that failed on all retries until the timeout.
    pub failed_reads: u64,
    /// Events that all watchers together saw.
    pub events: u64,
    /// Compaction notices that watchers got.
    pub notices: u64,
    /// Number of times that watchers reconnected.
    pub reconnects: u64,
}

/// Load that is running.
#[derive(Debug)]
pub struct Load {
    shared: Arc<Shared>,
    commands: mpsc::UnboundedSender<Command>,
    stop: watch::Sender<bool>,
    thread: Option<JoinHandle<Vec<Seen>>>,
}

#[derive(Debug)]
enum Command {
    /// Watch at this member, from the first event of the load on.
    Watch(String),
    /// Writers and readers have ended; watchers end when they have seen the last event.
    Finish,
}

impl Load {
    /// Starts load over these members, with one watcher at each.
    ///
    /// # Panics
    /// Panics if the cluster does not take the first writes.
    pub fn start(endpoints: &[String], options: LoadOptions) -> Load {
        let load = Load::without_watchers(endpoints, options);
        for endpoint in endpoints {
            load.watch(endpoint);
        }
        load
    }

    /// Starts load over these members, and no watcher yet.
    ///
    /// # Panics
    /// Panics if the cluster does not take the first writes.
    pub fn without_watchers(endpoints: &[String], options: LoadOptions) -> Load {
        let shared = Arc::new(Shared::new(endpoints, options));
        let (commands, received) = mpsc::unbounded_channel();
        let (stop, stopped) = watch::channel(false);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("runtime");
        runtime.block_on(writer::prepare(&shared));
        let thread = std::thread::spawn({
            let shared = shared.clone();
            move || runtime.block_on(run(shared, received, stopped))
        });
        Load {
            shared,
            commands,
            stop,
            thread: Some(thread),
        }
    }

    /// Directs all further calls to these members.
    pub fn set_endpoints(&self, endpoints: &[String]) {
        self.shared.set_endpoints(endpoints);
    }

    /// Adds a watcher at this member. It must see all events since the start of the load.
    pub fn watch(&self, endpoint: &str) {
        let _ = self.commands.send(Command::Watch(endpoint.to_owned()));
    }

    /// Marks a member as permanently removed, so its watcher does not have to see the last event.
    pub fn unwatch(&self, endpoint: &str) {
        self.shared.lock_gone().insert(endpoint.to_owned());
    }

    /// Returns how many writes have been acknowledged.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `count` more writes, begun after this call, are acknowledged.
    ///
    /// # Panics
    /// Panics if that takes more than a minute.
    pub fn wait_for_writes(&self, count: u64) {
        self.wait_for(
            "writes",
            &self.shared.acknowledged,
            count + self.shared.options.writers as u64,
        );
    }

    /// Like [`Load::wait_for_writes`], for linearizable reads.
    pub fn wait_for_reads(&self, count: u64) {
        self.wait_for(
            "reads",
            &self.shared.reads,
            count + self.shared.options.readers as u64,
        );
    }

    fn wait_for(&self, what: &str, counter: &std::sync::atomic::AtomicU64, more: u64) {
        let goal = counter.load(Ordering::Relaxed) + more;
        let deadline = Instant::now() + Duration::from_secs(60);
        while counter.load(Ordering::Relaxed) < goal {
            assert!(
                Instant::now() < deadline,
                "waited a minute for {more} more {what}; the last failure: {}",
                self.shared.last_failure()
            );
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    /// Stops the load and checks all guarantees.
    ///
    /// # Panics
    /// Panics if a guarantee was violated or the cluster is unavailable.
    pub fn finish(mut self) -> LoadReport {
        let _ = self.stop.send(true);
        let _ = self.commands.send(Command::Finish);
        let seen = self.thread.take().expect("once").join().expect("load");
        check::check(&self.shared, &seen)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // If the test did not call `finish`, for example after a panic, do not wait for the watchers.
        self.shared.abandoned.store(true, Ordering::Relaxed);
        let _ = self.stop.send(true);
        let _ = self.commands.send(Command::Finish);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn run(
    shared: Arc<Shared>,
    mut commands: mpsc::UnboundedReceiver<Command>,
    stopped: watch::Receiver<bool>,
) -> Vec<Seen> {
    let mut clients = JoinSet::new();
    for number in 0..shared.options.writers {
        clients.spawn(writer::run(shared.clone(), number, stopped.clone()));
    }
    for number in 0..shared.options.readers {
        clients.spawn(reader::run(shared.clone(), number, stopped.clone()));
    }
    let mut watchers = JoinSet::new();
    while let Some(command) = commands.recv().await {
        match command {
            Command::Watch(endpoint) => {
                watchers.spawn(Watcher::new(shared.clone(), endpoint).run());
            }
            Command::Finish => break,
        }
    }
    while let Some(ended) = clients.join_next().await {
        ended.expect("a client of the load");
    }
    if shared.abandoned.load(Ordering::Relaxed) {
        return Vec::new();
    }
    writer::mark_end(&shared).await;
    shared.ended.store(true, Ordering::Relaxed);
    let mut seen = Vec::new();
    while let Some(ended) = watchers.join_next().await {
        seen.push(ended.expect("a watcher"));
    }
    seen
}
