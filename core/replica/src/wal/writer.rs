//! The worker that writes the log. Votes, entries, truncations and purges pass through one ordered queue. All
//! records that are queued during a sync form the next frame (group commit).

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_os::is_out_of_space;
use futures_util::FutureExt;
use tokio::sync::Notify;

use crate::fatal::FatalHook;
use crate::platform::{self, Worker};
use crate::stats::Counters;
use crate::wal::format::{Record, record_bytes};
use crate::wal::index::SharedIndex;
use crate::wal::janitor::Janitor;
use crate::wal::log::Log;

/// A sync that takes this long is logged, as in etcd.
const SLOW_SYNC: Duration = Duration::from_secs(1);

/// Called once the records are durable or have failed, normally on the writer's thread.
pub(crate) type Callback = Box<dyn FnOnce(io::Result<()>) + Send>;

struct Request {
    records: Vec<Record>,
    done: Option<Callback>,
}

#[derive(Default)]
struct QueueState {
    requests: Vec<Request>,
    closed: bool,
    /// When the writer took the requests that it is working on.
    busy_since: Option<Instant>,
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
    /// Set while the next segment cannot be prepared, or the disk is too full to write to the active segment.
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
    wants_probe: AtomicBool,
    /// The segment that the writer leaves before it is full, or 0.
    unwanted_segment: AtomicU64,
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
        let janitor = Janitor::start(log.settings.clone(), stats.clone(), removable, log.spare.take())?;
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            wake: Notify::new(),
            stats,
            counters,
            index: log.index.clone(),
            janitor,
            wants_probe: AtomicBool::new(false),
            unwanted_segment: AtomicU64::new(0),
            worker: OnceLock::new(),
        });
        let worker = Worker::start("cfgstore-wal", run(shared.clone(), log, fatal))?;
        assert!(shared.worker.set(worker).is_ok(), "the worker is started once");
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

    /// Returns how long the current write has been waiting for the disk.
    pub(crate) fn busy_for(&self) -> Duration {
        let since = self.0.queue.lock().ignore_poison().busy_since;
        since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Syncs the log even if nothing is written, so that [`Writer::busy_for`] reveals a hung disk.
    pub(crate) fn probe(&self) {
        if !self.0.wants_probe.swap(true, Relaxed) {
            self.submit(Vec::new(), None);
        }
    }

    /// Asks the writer to leave a segment, so that a purge can remove it. Returns whether it has done so.
    pub(crate) fn leave_segment(&self, id: u64) -> bool {
        self.0.unwanted_segment.store(id, Relaxed);
        self.submit(Vec::new(), None);
        self.0.index.lock().newest_file() > id
    }

    /// Returns the index of durable entries.
    pub(crate) fn index(&self) -> &SharedIndex {
        &self.0.index
    }

    pub(crate) fn stats(&self) -> &Arc<WalStats> {
        &self.0.stats
    }

    /// Signals the workers to finish the queued writes and stop.
    pub(crate) fn close(&self) {
        self.0.queue.lock().ignore_poison().closed = true;
        self.0.wake.notify_one();
        // If the writer is waiting for space, the queued writes fail.
        self.0.janitor.close();
    }

    /// Waits until the workers have stopped and the files are closed.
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
        Ok(Err(error)) => format!("writing the log failed, so the disk contents are unknown: {error}"),
        Err(_) => "the worker that writes the log panicked".to_owned(),
    };
    fatal.call(&reason);
    // The hook returns only in tests, and if the log was displaced.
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

/// Waits for queued requests. Returns `None` once the log is closed and the queue is empty.
async fn next_requests(shared: &Shared) -> Option<Vec<Request>> {
    loop {
        {
            let mut queue = shared.queue.lock().ignore_poison();
            queue.busy_since = (!queue.requests.is_empty()).then(Instant::now);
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
        // All requests share one frame, unless that would exceed a segment.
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
                    // Closing the log while it waits for space is not a disk failure, because nothing was
                    // written.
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
    if log.active.id == shared.unwanted_segment.load(Relaxed)
        && let Some(spare) = shared.janitor.try_take()
    {
        match log.rotate(spare) {
            Err(error) if is_out_of_space(&error) => {}
            rotated => rotated?,
        }
        shared.stats.remaining.store(log.remaining_bytes(), Relaxed);
        // No purge follows if the log is empty already.
        let unused = log.index.lock().take_unused_files(log.active.id);
        shared.janitor.remove(unused);
    }
    let is_probed = shared.wants_probe.swap(false, Relaxed);
    if records.is_empty() {
        return if is_probed { log.active.file.sync() } else { Ok(()) };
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
                // The rest of the segment is unusable, so the member must refuse new commands.
                shared.stats.remaining.store(0, Relaxed);
                shared.janitor.wait_for_space(&error).await?;
            }
            committed => break committed?,
        }
    };
    // No restart would find the frame in a file that has lost its name, so it must not be acknowledged.
    log.settings.disk.check_in_place()?;
    if has_waited {
        shared.janitor.found_space();
    }
    platform::disk_time().await;
    shared.counters.wal_fsync.record(log.last_sync);
    if log.last_sync >= SLOW_SYNC {
        tracing::warn!(
            took = ?log.last_sync,
            "slow log sync, which delayed all writes: move the data directory to a faster or dedicated \
             disk"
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
