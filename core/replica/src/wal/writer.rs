//! The worker that writes the log. Every write goes through one queue in one order: votes, entries, truncations and
//! purges. What queued while a sync was under way becomes the next frame: that is the whole of group commit.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use futures_util::FutureExt;
use tokio::sync::Notify;

use crate::disk::is_out_of_space;
use crate::fatal::FatalHook;
use crate::platform::{self, Worker};
use crate::stats::Counters;
use crate::wal::format::{Record, record_bytes};
use crate::wal::index::SharedIndex;
use crate::wal::janitor::Janitor;
use crate::wal::log::Log;

/// A sync that takes this long is told of, as etcd does.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Called on the writer's thread once the records are durable, or will never be.
pub(crate) type Callback = Box<dyn FnOnce(io::Result<()>) + Send>;

struct Request {
    records: Vec<Record>,
    done: Option<Callback>,
}

#[derive(Default)]
struct QueueState {
    requests: Vec<Request>,
    closed: bool,
    /// Set after a failed write; nothing is written any more.
    failed: Option<String>,
}

/// Counters of the log, for status and measurements.
#[derive(Debug, Default)]
pub(crate) struct WalStats {
    /// Frames written, each with one sync.
    pub(crate) frames: AtomicU64,
    /// Sequence number of the next frame: those before it are durable.
    pub(crate) next_sequence: AtomicU64,
    /// Bytes of frames written, padding included.
    pub(crate) bytes: AtomicU64,
    /// Bytes left in the active segment.
    pub(crate) remaining: AtomicU64,
    /// There is no room for the next segment, or another reason why it can't be prepared; or none to write to the present one.
    pub(crate) no_space: AtomicBool,
    /// Bytes that the log has to leave free on the disk.
    pub(crate) reserve: AtomicU64,
}

struct Shared {
    queue: Mutex<QueueState>,
    wake: Notify,
    stats: Arc<WalStats>,
    counters: Arc<Counters>,
    index: SharedIndex,
    janitor: Janitor,
    worker: OnceLock<Worker>,
}

/// Handle of the running log. Clones share it.
#[derive(Clone)]
pub(crate) struct Writer(Arc<Shared>);

impl Writer {
    /// Starts the workers.
    pub(crate) fn start(mut log: Log, counters: Arc<Counters>, fatal: FatalHook) -> io::Result<Writer> {
        let stats = Arc::new(WalStats::default());
        stats.remaining.store(log.remaining_bytes(), Relaxed);
        stats.reserve.store(log.reserve_bytes, Relaxed);
        stats.next_sequence.store(log.next_sequence, Relaxed);
        let removable = log.index.lock().take_unused_files(log.active.id);
        let janitor = Janitor::start(log.place.clone(), stats.clone(), removable, log.spare.take())?;
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            wake: Notify::new(),
            stats,
            counters,
            index: log.index.clone(),
            janitor,
            worker: OnceLock::new(),
        });
        let worker = Worker::start("cfgstore-wal", run(shared.clone(), log, fatal))?;
        assert!(shared.worker.set(worker).is_ok(), "it is started once");
        Ok(Writer(shared))
    }

    /// Queues records, all of which go into one frame. `done` is called exactly once.
    pub(crate) fn submit(&self, records: Vec<Record>, done: Option<Callback>) {
        let mut queue = self.0.queue.lock().ignore_poison();
        let refusal = match &queue.failed {
            Some(reason) => Some(io::Error::other(reason.clone())),
            None if queue.closed => Some(closed_error()),
            None => None,
        };
        if let Some(error) = refusal {
            drop(queue);
            if let Some(done) = done {
                done(Err(error));
            }
            return;
        }
        queue.requests.push(Request { records, done });
        // The writer only sleeps on an empty queue.
        let wake = queue.requests.len() == 1;
        drop(queue);
        if wake {
            self.0.wake.notify_one();
        }
    }

    /// Where durable entries lie.
    pub(crate) fn index(&self) -> &SharedIndex {
        &self.0.index
    }

    /// Counters.
    pub(crate) fn stats(&self) -> &Arc<WalStats> {
        &self.0.stats
    }

    /// Has the workers finish what is queued and end.
    pub(crate) fn close(&self) {
        self.0.queue.lock().ignore_poison().closed = true;
        self.0.wake.notify_one();
        // The writer may be waiting for space; then what is queued fails.
        self.0.janitor.close();
    }

    /// Waits until the workers have ended and the files are closed.
    pub(crate) async fn ended(&self) {
        if let Some(worker) = self.0.worker.get() {
            // A panic has already been reported where it happened.
            let _ = worker.ended().await;
        }
        self.0.janitor.ended().await;
    }
}

fn closed_error() -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, "the log is closed")
}

async fn run(shared: Arc<Shared>, log: Log, fatal: FatalHook) {
    let writing = AssertUnwindSafe(write_until_closed(&shared, log));
    let reason = match writing.catch_unwind().await {
        Ok(Ok(())) => return,
        Ok(Err(error)) => format!("writing the log failed, and what the disk holds is unknown now: {error}"),
        Err(_) => "the worker that writes the log panicked".to_owned(),
    };
    fatal.call(&reason);
    // Only in tests does the process live on.
    let requests = {
        let mut queue = shared.queue.lock().ignore_poison();
        queue.failed = Some(reason.clone());
        std::mem::take(&mut queue.requests)
    };
    fail(requests.into_iter().filter_map(|request| request.done), &reason);
}

fn fail(callbacks: impl Iterator<Item = Callback>, reason: &str) {
    for done in callbacks {
        done(Err(io::Error::other(reason.to_owned())));
    }
}

/// What is queued, as soon as there is something; `None` once the log is closed.
async fn next_requests(shared: &Shared) -> Option<Vec<Request>> {
    loop {
        {
            let mut queue = shared.queue.lock().ignore_poison();
            if !queue.requests.is_empty() {
                return Some(std::mem::take(&mut queue.requests));
            }
            if queue.closed {
                return None;
            }
        }
        shared.wake.notified().await;
    }
}

async fn write_until_closed(shared: &Shared, mut log: Log) -> io::Result<()> {
    let mut records = Vec::new();
    let mut callbacks: Vec<Callback> = Vec::new();
    while let Some(requests) = next_requests(shared).await {
        let mut requests = requests.into_iter().peekable();
        // One frame for all of it, unless it does not fit into a segment.
        while requests.peek().is_some() {
            let mut bytes = 0;
            while let Some(request) = requests.next_if(|request| {
                let more: usize = request.records.iter().map(record_bytes).sum();
                let fits = bytes == 0 || bytes + more <= log.frame_limit_bytes();
                bytes += if fits { more } else { 0 };
                fits
            }) {
                records.extend(request.records);
                callbacks.extend(request.done);
            }
            match commit(shared, &mut log, &records).await {
                Ok(()) => callbacks.drain(..).for_each(|done| done(Ok(()))),
                Err(error) => {
                    let rest = requests.filter_map(|request| request.done);
                    fail(callbacks.drain(..).chain(rest), &error.to_string());
                    // Closing while waiting for space is no failure of the disk: nothing was written.
                    return if shared.janitor.is_closed() && error.kind() == io::ErrorKind::NotConnected {
                        Ok(())
                    } else {
                        Err(error)
                    };
                }
            }
            records.clear();
        }
    }
    Ok(())
}

async fn commit(shared: &Shared, log: &mut Log, records: &[Record]) -> io::Result<()> {
    if records.is_empty() {
        return Ok(());
    }
    let mut has_waited = false;
    let unused = loop {
        let mut spare = match log.next_segment_bytes(records) {
            Some(size_bytes) => Some(shared.janitor.take(size_bytes).await?),
            None => None,
        };
        match log.commit(records, &mut spare) {
            Err(error) if is_out_of_space(&error) => {
                has_waited = true;
                // What is left of the segment is of no use, so no more is taken on.
                shared.stats.remaining.store(0, Relaxed);
                shared.janitor.wait_for_room(&error).await?;
            }
            committed => break committed?,
        }
    };
    if has_waited {
        shared.janitor.found_room();
    }
    platform::disk_time().await;
    shared.counters.wal_fsync.record(log.last_sync);
    if log.last_sync >= SLOW_SYNC {
        tracing::warn!(
            took = ?log.last_sync,
            "the disk took long to make the log durable, and every write waited for it: give the data folder a faster disk, or one of its own"
        );
    }
    let bytes: usize = records.iter().map(record_bytes).sum();
    shared.stats.frames.fetch_add(1, Relaxed);
    shared.stats.next_sequence.store(log.next_sequence, Relaxed);
    shared
        .stats
        .bytes
        .fetch_add(crate::wal::format::frame_bytes(bytes) as u64, Relaxed);
    shared.stats.remaining.store(log.remaining_bytes(), Relaxed);
    if !unused.is_empty() {
        shared.janitor.remove(unused);
    }
    Ok(())
}
