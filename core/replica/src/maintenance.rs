//! Checkpoints, snapshots and log purges. A task decides when they are due, and a worker writes the files.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, LogIdOptionExt, RaftMetrics};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::MemberConfig;
use crate::checkpoint::{self, Checkpoint};
use crate::open::restart::{Attached, Source, Start, is_snapshot_cheaper};
use crate::platform;
use crate::position::Position;
use crate::progress::{self, Progress};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::Published;
use crate::raft::types::{LogId, Raft, TypeConfig};
use crate::snapshot::{KEPT, SnapshotDir, SnapshotInfo};
use crate::space::DiskSpace;
use crate::stats::Counters;
use crate::status::DiskUsage;

/// How often free space is checked while nothing is written.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// First and longest backoff after a failed snapshot.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_LAST: Duration = Duration::from_secs(60);

enum Job {
    /// Only updates the progress file.
    Note(Position),
    Work {
        position: Position,
        checkpoint: bool,
        snapshot: bool,
        /// Disk space is low, so the checkpoint and the older snapshot are removed.
        is_tight: bool,
        done: oneshot::Sender<Done>,
    },
    Close {
        position: Position,
        done: oneshot::Sender<Result<(), String>>,
    },
}

/// Result of a [`Job::Work`].
struct Done {
    snapshot: Option<SnapshotInfo>,
    /// Only one snapshot remains, and it has been verified.
    is_only: bool,
}

/// Backoff after a failed snapshot.
#[derive(Default)]
struct Retry(Option<(tokio::time::Instant, Duration)>);

impl Retry {
    fn is_due(&self) -> bool {
        self.0.is_none_or(|(at, _)| tokio::time::Instant::now() >= at)
    }

    fn failed(&mut self) {
        let pause = self
            .0
            .map_or(RETRY_FIRST, |(_, pause)| (2 * pause).min(RETRY_LAST));
        self.0 = Some((tokio::time::Instant::now() + pause, pause));
    }
}

struct Shared {
    data_dir: PathBuf,
    segment_size_bytes: u64,
    checkpoint_bytes: AtomicU64,
    snapshots: SnapshotDir,
    published: Published,
    log: LogStore,
    counters: Arc<Counters>,
    checkpoint_log_entries: u64,
    checkpoint_log_bytes: u64,
    checkpoint_always_bytes: u64,
    snapshot_log_bytes: u64,
    max_log_bytes_for_followers: u64,
    /// The log is not retained for a follower that has not responded for this long.
    follower_timeout: Duration,
    /// Notifies the replication streams of the first index that is retained.
    keep_from: watch::Sender<u64>,
    /// Bytes of log entries since the newest snapshot when the member started.
    log_bytes_at_start: u64,
}

impl Shared {
    /// Measures the free space and updates the amount that the log must leave free.
    fn check_space(&self) -> DiskSpace {
        let state = self.published.state();
        let space = DiskSpace::measure(
            self.snapshots.disk(),
            &self.data_dir,
            &state,
            self.segment_size_bytes,
        );
        // The checkpoint counts as free space, because it is removed before the disk fills up.
        let reserve = space
            .reserve_bytes()
            .saturating_sub(self.checkpoint_bytes.load(Relaxed));
        self.log.writer().stats().reserve.store(reserve, Relaxed);
        space
    }

    /// Returns whether to update the checkpoint to `position`. For a large state, sled needs much time and
    /// memory, which are wasted if the next start prefers the snapshot.
    fn is_checkpoint_useful(&self, position: &Position) -> bool {
        let state = &position.state;
        let bytes = state.size_bytes() + state.history_key_bytes() + state.change_log_bytes();
        if bytes <= self.checkpoint_always_bytes {
            return true;
        }
        let newest = self.snapshots.newest();
        let after = newest.as_ref().map_or(0, |info| info.log_id.index + 1);
        let snapshot = Source {
            bytes: newest.map_or(0, |info| info.file.size_bytes),
            log_entries: (position.index() + 1).saturating_sub(after),
            log_bytes: self.log.writer().index().lock().bytes_from(after),
        };
        !is_snapshot_cheaper(
            snapshot,
            Source {
                bytes,
                ..Source::default()
            },
        )
    }

    /// Returns the log growth after which a snapshot is due. It keeps the log of a small state short, and
    /// bounds write amplification for a large state.
    fn snapshot_due_after(&self, last_size_bytes: u64) -> u64 {
        let small = self.segment_size_bytes.max(4 * last_size_bytes);
        self.snapshot_log_bytes.min(small).max(last_size_bytes)
    }
}

/// Returns the factor by which the checkpoint interval grows with the state. An update after a compaction
/// reads the whole checkpoint, so the factor keeps those reads proportional to the writes.
fn checkpoint_factor(state_bytes: u64, log_bytes: u64) -> u64 {
    (state_bytes / log_bytes.saturating_mul(4).max(1)).max(1)
}

/// Handle of the worker. Clones share it.
#[derive(Clone)]
pub(crate) struct Maintenance {
    shared: Arc<Shared>,
    jobs: mpsc::UnboundedSender<Job>,
    worker: Arc<platform::Worker>,
}

impl Maintenance {
    pub(crate) fn start(
        config: &MemberConfig,
        start: Start,
        snapshots: SnapshotDir,
        published: Published,
        log: LogStore,
        counters: Arc<Counters>,
        keep_from: watch::Sender<u64>,
    ) -> io::Result<Maintenance> {
        let (jobs, receiver) = mpsc::unbounded_channel();
        let after_snapshot = snapshots.newest().map_or(0, |info| info.log_id.index + 1);
        let log_bytes_at_start = log.writer().index().lock().bytes_from(after_snapshot);
        let shared = Arc::new(Shared {
            data_dir: config.data_dir.clone(),
            segment_size_bytes: config.segment_size_bytes,
            checkpoint_bytes: AtomicU64::new(0),
            snapshots,
            published,
            log,
            counters,
            checkpoint_log_entries: config.checkpoint_log_entries,
            checkpoint_log_bytes: config.checkpoint_log_bytes,
            checkpoint_always_bytes: config.checkpoint_always_bytes,
            snapshot_log_bytes: config.snapshot_log_bytes,
            max_log_bytes_for_followers: config.max_log_bytes_for_followers,
            follower_timeout: Duration::from_millis(10 * config.election_timeout_max_ms),
            keep_from,
            log_bytes_at_start,
        });
        let worker = Worker {
            shared: shared.clone(),
            start,
        };
        let worker = platform::Worker::start("cfgstore-checkpoint", worker.run(receiver))?;
        Ok(Maintenance {
            shared,
            jobs,
            worker: Arc::new(worker),
        })
    }

    /// Returns the disk space that the member's files use.
    pub(crate) fn disk_usage(&self) -> DiskUsage {
        // The spare segment counts too.
        let segments = self.shared.log.writer().index().lock().file_count() as u64 + 1;
        let snapshots = self.shared.snapshots.list();
        DiskUsage {
            log_bytes: segments * self.shared.segment_size_bytes,
            checkpoint_bytes: self.shared.checkpoint_bytes.load(Relaxed),
            snapshot_bytes: snapshots.iter().map(|info| info.file.size_bytes).sum(),
        }
    }

    /// Returns the free disk space, or `None` if it is unknown.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.shared.snapshots.disk().free_bytes(&self.shared.data_dir)
    }

    /// Returns the snapshots, oldest first.
    #[cfg(test)]
    pub(crate) fn snapshots(&self) -> Vec<SnapshotInfo> {
        self.shared.snapshots.list()
    }

    /// Schedules maintenance until the member stops. Runs as a task.
    pub(crate) async fn run(self, raft: Raft) {
        let shared = &self.shared;
        let mut applied = shared.published.applied_index();
        let mut checkpoint_index = *applied.borrow();
        let mut checkpoint_bytes = 0;
        let mut snapshot_bytes_base: Option<u64> = None;
        let mut retry = Retry::default();
        let mut noted_term = 0;
        self.purge(&raft, false).await;
        loop {
            // Other programs use the disk too, so free space can change while this member writes nothing.
            if let Ok(Err(_)) = timeout(POLL_INTERVAL, applied.changed()).await {
                return;
            }
            let index = *applied.borrow_and_update();
            let appended = shared.log.appended_bytes();
            let since_snapshot = match snapshot_bytes_base {
                Some(base) => appended - base,
                None => appended + shared.log_bytes_at_start,
            };
            let space = shared.check_space();
            let is_tight = space.is_tight();
            let snapshots = shared.snapshots.list();
            let last_size = snapshots.last().map_or(0, |info| info.file.size_bytes);
            let is_due = since_snapshot >= shared.snapshot_due_after(last_size)
                || is_tight && since_snapshot >= shared.segment_size_bytes;
            let snapshot = is_due && space.fits_snapshot() && retry.is_due();
            let has_checkpoint = shared.checkpoint_bytes.load(Relaxed) > 0;
            let state_bytes = shared.published.state().size_bytes();
            let factor = checkpoint_factor(state_bytes, shared.checkpoint_log_bytes);
            let checkpoint = (index.saturating_sub(checkpoint_index)
                >= shared.checkpoint_log_entries.saturating_mul(factor)
                || appended - checkpoint_bytes >= shared.checkpoint_log_bytes.saturating_mul(factor))
                && !is_tight
                && (has_checkpoint || space.is_ample());
            let frees_space = is_tight && (has_checkpoint || snapshots.len() > 1);
            let term = raft.metrics().borrow_watched().current_term;
            if !snapshot && !checkpoint && !frees_space {
                if term != noted_term {
                    // This member may have voted in the new term. The next start must detect if the log lost
                    // that vote.
                    noted_term = term;
                    self.send(Job::Note(shared.published.position()));
                }
                continue;
            }
            noted_term = term;
            checkpoint_index = index;
            checkpoint_bytes = appended;
            let position = shared.published.position();
            let (done, finished) = oneshot::channel();
            self.send(Job::Work {
                position,
                checkpoint,
                snapshot,
                is_tight,
                done,
            });
            let Ok(Done {
                snapshot: written,
                is_only,
            }) = finished.await
            else {
                return;
            };
            if let Some(written) = written {
                snapshot_bytes_base = Some(appended);
                retry = Retry::default();
                if raft.trigger().snapshot().await.is_err() {
                    return;
                }
                // Raft does not purge entries until it knows of a snapshot that covers them.
                let index = written.log_id.index;
                raft_has(&raft, |metrics| is_from(&metrics.snapshot, index)).await;
            } else if snapshot {
                retry.failed();
            }
            self.purge(&raft, is_only).await;
        }
    }

    /// Purges the log up to the oldest retained snapshot, so that damage to the newest snapshot loses no
    /// data. Entries that a slightly lagging follower needs are kept, which spares it a snapshot transfer.
    /// When space is low (`is_only`), the log is purged up to the single verified snapshot.
    async fn purge(&self, raft: &Raft, is_only: bool) {
        let snapshots = self.shared.snapshots.list();
        let Some(oldest) = snapshots.first().filter(|_| is_only || snapshots.len() >= KEPT) else {
            return;
        };
        let needed = needed_by_followers(raft, self.shared.follower_timeout);
        let limit = if is_only {
            0
        } else {
            self.shared.max_log_bytes_for_followers
        };
        let upto = {
            let index = self.shared.log.writer().index().lock();
            purge_upto(oldest.log_id.index, &needed, |from| index.bytes_from(from), limit)
        };
        let Some(upto) = upto else {
            return;
        };
        if let Err(error) = raft.trigger().purge_log(upto).await {
            tracing::debug!(%error, "Raft stopped before the log could be purged");
            return;
        }
        // Raft delays the purge while it sends these entries. A follower that catches up during this short
        // wait needs no snapshot.
        if !raft_has(raft, |metrics| is_from(&metrics.purged, upto)).await {
            let snapshot = raft.metrics().borrow_watched().snapshot;
            // Stay within the range that Raft has agreed to purge, or a follower would receive neither
            // entries nor a snapshot.
            let keep_from = snapshot.map_or(0, |snapshot| snapshot.index.min(upto) + 1);
            self.shared.keep_from.send_replace(keep_from);
        }
    }

    fn send(&self, job: Job) {
        // The worker stops only at shutdown, or after a panic that has already been reported.
        let _ = self.jobs.send(job);
    }

    /// Writes a final checkpoint and stops the worker.
    pub(crate) async fn close(&self, position: Position) -> Result<(), String> {
        let (done, finished) = oneshot::channel();
        self.send(Job::Close { position, done });
        let result = finished.await;
        if !self.worker.ended().await {
            return Err("the checkpoint worker panicked".to_owned());
        }
        result.unwrap_or_else(|_| Err("the checkpoint worker has already stopped".to_owned()))
    }
}

fn is_from(log_id: &Option<LogId>, index: u64) -> bool {
    log_id.as_ref().is_some_and(|log_id| log_id.index >= index)
}

/// Waits briefly for Raft's metrics to meet `condition`, and returns whether they did.
async fn raft_has(raft: &Raft, condition: impl Fn(&RaftMetrics<TypeConfig>) -> bool) -> bool {
    let mut metrics = raft.metrics();
    let noted = async {
        while !condition(&metrics.borrow_watched()) {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    };
    timeout(POLL_INTERVAL, noted).await.unwrap_or(false)
}

/// Returns the next index that each reachable follower needs. The list is empty unless this member leads.
fn needed_by_followers(raft: &Raft, contact_timeout: Duration) -> Vec<u64> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let (Some(heartbeats), Some(replication)) = (&metrics.heartbeat, &metrics.replication) else {
        return Vec::new();
    };
    let is_live = |id: &u64| {
        let last_response = heartbeats.get(id).and_then(Option::as_ref);
        last_response.is_some_and(|at| at.elapsed() < contact_timeout)
    };
    replication
        .iter()
        .filter(|(id, _)| **id != metrics.id && is_live(id))
        .map(|(_, matched)| matched.next_index())
        .collect()
}

/// Returns the last index that may be purged. This is `oldest_snapshot`, unless a follower needs earlier
/// entries and lags by at most `limit_bytes`.
fn purge_upto(
    oldest_snapshot: u64,
    needed: &[u64],
    bytes_from: impl Fn(u64) -> u64,
    limit_bytes: u64,
) -> Option<u64> {
    let kept_for = needed
        .iter()
        .filter(|needed| **needed <= oldest_snapshot && bytes_from(**needed) <= limit_bytes);
    match kept_for.min() {
        Some(needed) => needed.checked_sub(1),
        None => Some(oldest_snapshot),
    }
}

/// State of the worker thread.
struct Worker {
    shared: Arc<Shared>,
    start: Start,
}

impl Worker {
    async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        self.measure();
        while let Some(job) = jobs.recv().await {
            match job {
                Job::Note(position) => self.write_progress(&position),
                Job::Work {
                    position,
                    checkpoint,
                    snapshot,
                    is_tight,
                    done,
                } => {
                    if is_tight {
                        self.remove_checkpoint("disk space is low");
                    } else if checkpoint {
                        // The error is already logged. No data is at risk, and the next job retries.
                        let _ = self.checkpoint(&position);
                    }
                    self.write_progress(&position);
                    let snapshot = if snapshot { self.snapshot(&position) } else { None };
                    let is_only = is_tight && self.shared.snapshots.keep_newest();
                    self.measure();
                    let _ = done.send(Done { snapshot, is_only });
                }
                Job::Close { position, done } => {
                    // A checkpoint that is closed is not worth opening at shutdown.
                    let result = match self.start.checkpoint {
                        Attached::Later => Ok(()),
                        _ => self.checkpoint(&position),
                    };
                    self.write_progress(&position);
                    if let Attached::Open(checkpoint) = std::mem::take(&mut self.start.checkpoint) {
                        checkpoint.close();
                    }
                    let _ = done.send(result);
                    return;
                }
            }
        }
    }

    fn checkpoint(&mut self, position: &Position) -> Result<(), String> {
        if !platform::has_checkpoints() {
            return Ok(());
        }
        if !self.shared.is_checkpoint_useful(position) {
            if self.is_checkpoint_obsolete() {
                // It would otherwise keep its disk space, and values that were deleted long ago, forever.
                self.remove_checkpoint("all snapshots are newer");
            } else if matches!(self.start.checkpoint, Attached::Open(_)) {
                // Dropping the checkpoint closes sled, which frees its cache and buffers.
                self.start.checkpoint = Attached::Later;
            }
            return Ok(());
        }
        let dir = self.start.dir.clone();
        let mut attempt = || {
            let present = match std::mem::take(&mut self.start.checkpoint) {
                Attached::Open(checkpoint) => Some(*checkpoint),
                Attached::Later => Checkpoint::attach(&dir, self.start.owner, &position.state)?,
                Attached::None => None,
            };
            let mut checkpoint = match present {
                Some(checkpoint) => checkpoint,
                None if self.shared.check_space().is_ample() => Checkpoint::create(&dir, self.start.owner)?,
                None => return Ok(()),
            };
            // After a restart the state may be older than the checkpoint, and must catch up first.
            if checkpoint.log_id().map(|log_id| log_id.index) <= position.log_id.map(|log_id| log_id.index) {
                let started = Instant::now();
                checkpoint.update(position)?;
                self.shared.counters.checkpoint.record(started.elapsed());
                self.start.progress.checkpoint = checkpoint.log_id();
                self.start.progress.checkpoint_bytes = checkpoint.stored_bytes();
            }
            self.start.checkpoint = Attached::Open(Box::new(checkpoint));
            Ok::<(), checkpoint::CheckpointError>(())
        };
        attempt().map_err(|error| {
            // The failed attempt dropped the checkpoint, so the next attempt rebuilds it.
            tracing::error!(%error, "writing the checkpoint failed; it will be rebuilt");
            self.start.progress.checkpoint = None;
            if error.is_out_of_space()
                && let Err(error) = checkpoint::remove(&dir)
            {
                tracing::warn!(%error, "cannot remove the checkpoint to free space");
            }
            error.to_string()
        })
    }

    /// Returns whether the checkpoint is older than the point up to which the log may be purged.
    fn is_checkpoint_obsolete(&self) -> bool {
        let snapshots = self.shared.snapshots.list();
        let is_older = |index| snapshots.len() >= KEPT && index < snapshots[0].log_id.index;
        self.start
            .progress
            .checkpoint
            .is_some_and(|log_id| is_older(log_id.index))
    }

    /// Removes the checkpoint to free space. Startup does not depend on it.
    fn remove_checkpoint(&mut self, reason: &str) {
        if let Attached::Open(checkpoint) = std::mem::take(&mut self.start.checkpoint) {
            checkpoint.close();
        }
        if self.shared.checkpoint_bytes.load(Relaxed) > 0 {
            tracing::info!("{reason}: removing the checkpoint");
            self.start.progress.checkpoint = None;
            if let Err(error) = checkpoint::remove(&self.start.dir) {
                tracing::warn!(%error, "cannot remove the checkpoint to free space");
            }
        }
    }

    /// Updates the progress file for the next start.
    fn write_progress(&mut self, position: &Position) {
        let progress = Progress {
            applied: position.log_id,
            next_frame: self.shared.log.writer().stats().next_sequence.load(Relaxed),
            ..self.start.progress
        };
        let disk = self.shared.snapshots.disk();
        match progress::write(disk, &self.shared.data_dir, &progress) {
            Ok(()) => self.start.progress = progress,
            Err(error) => {
                tracing::warn!(%error, "cannot write the progress file; the next start may be slower")
            }
        }
    }

    fn snapshot(&self, position: &Position) -> Option<SnapshotInfo> {
        let started = Instant::now();
        match self.shared.snapshots.write(position) {
            Ok(info) => {
                self.shared.counters.snapshot_save.record(started.elapsed());
                info
            }
            Err(error) => {
                tracing::error!(%error, "writing a snapshot failed; the log is kept until one succeeds");
                None
            }
        }
    }

    fn measure(&self) {
        let bytes = checkpoint::disk_bytes(&self.start.dir);
        self.shared.checkpoint_bytes.store(bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_of_a_large_state_waits_for_more_log() {
        let factor = |state_bytes: u64| checkpoint_factor(state_bytes, 16 << 20);
        assert_eq!(factor(0), 1);
        assert_eq!(factor(64 << 20), 1);
        assert_eq!(factor(2 << 30), 32, "half a gigabyte of log");
        assert_eq!(
            checkpoint_factor(2 << 30, u64::MAX),
            1,
            "checkpoints are disabled"
        );
    }

    #[test]
    fn the_log_is_kept_for_a_follower_that_lags_a_little() {
        // Each entry has 10 bytes; the log ends with entry 200.
        let bytes_from = |from: u64| (201 - from) * 10;
        let upto = |needed: &[u64], limit| purge_upto(100, needed, bytes_from, limit);
        assert_eq!(upto(&[], 0), Some(100), "no follower");
        assert_eq!(
            upto(&[150], 0),
            Some(100),
            "the follower needs only retained entries"
        );
        assert_eq!(upto(&[60], 2_000), Some(59));
        assert_eq!(upto(&[60], 1_400), Some(100), "the follower lags too much");
        assert_eq!(upto(&[60, 80], 1_400), Some(79), "one of them lags too much");
        assert_eq!(upto(&[0], 10_000), None, "the whole log is needed");
    }
}
