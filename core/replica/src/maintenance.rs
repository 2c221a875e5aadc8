//! Checkpoints, snapshots and the purge of the log: decided by a task, done by a worker.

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
use crate::open::restart::{Attached, Start};
use crate::platform;
use crate::position::Position;
use crate::progress::{self, Progress};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::Published;
use crate::raft::types::{LogId, Raft, TypeConfig};
use crate::snapshot::{KEPT, SnapshotDir, SnapshotInfo};
use crate::space::Room;
use crate::stats::Counters;
use crate::status::DiskUsage;

/// How often the room on the disk is looked at while nothing is written.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Pauses after a snapshot could not be written.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_LAST: Duration = Duration::from_secs(60);

enum Job {
    /// Only tells the next start how far this member has got.
    Note(Position),
    Work {
        position: Position,
        checkpoint: bool,
        snapshot: bool,
        /// There is little room on the disk: what the member can do without is removed.
        is_tight: bool,
        done: oneshot::Sender<Done>,
    },
    Close {
        position: Position,
        done: oneshot::Sender<Result<(), String>>,
    },
}

/// What a piece of work came to.
struct Done {
    snapshot: Option<SnapshotInfo>,
    /// There is one snapshot, and it was read back whole.
    is_only: bool,
}

/// When a snapshot that could not be written is tried again.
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
    snapshot_log_bytes: u64,
    max_log_bytes_for_followers: u64,
    /// A follower that has not answered for this long is not waited for.
    follower_silence: Duration,
    /// Tells those who send entries to other members from which one on the log is kept.
    keep_from: watch::Sender<u64>,
    /// Bytes of log entries since the newest snapshot when the member started.
    log_bytes_at_start: u64,
}

impl Shared {
    /// Looks at the room on the disk, and has the log leave enough of it.
    fn look(&self) -> Room {
        let state = self.published.state();
        let room = Room::look(
            self.snapshots.disk(),
            &self.data_dir,
            &state,
            self.segment_size_bytes,
        );
        // The checkpoint is removed before room runs out.
        let reserve = room
            .reserve_bytes()
            .saturating_sub(self.checkpoint_bytes.load(Relaxed));
        self.log.writer().stats().reserve.store(reserve, Relaxed);
        room
    }

    /// Bytes of log after which a snapshot is due: the log of a small state stays small, and what is written of a large one stays
    /// in proportion.
    fn snapshot_due_after(&self, last_size_bytes: u64) -> u64 {
        let small = self.segment_size_bytes.max(4 * last_size_bytes);
        self.snapshot_log_bytes.min(small).max(last_size_bytes)
    }
}

/// How many times the configured amount of log a checkpoint waits for. After a compaction, bringing it up to date reads all that it
/// holds: so what is read of a large state stays in proportion to what is written.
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
            snapshot_log_bytes: config.snapshot_log_bytes,
            max_log_bytes_for_followers: config.max_log_bytes_for_followers,
            follower_silence: Duration::from_millis(10 * config.election_timeout_max_ms),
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

    /// What the files take on disk.
    pub(crate) fn disk_usage(&self) -> DiskUsage {
        // One more is prepared to become the next segment.
        let segments = self.shared.log.writer().index().lock().file_count() as u64 + 1;
        let snapshots = self.shared.snapshots.list();
        DiskUsage {
            log_bytes: segments * self.shared.segment_size_bytes,
            checkpoint_bytes: self.shared.checkpoint_bytes.load(Relaxed),
            snapshot_bytes: snapshots.iter().map(|info| info.file.size_bytes).sum(),
        }
    }

    /// Bytes that may still be written to the disk; `None` when that is not known.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.shared.snapshots.disk().free_bytes(&self.shared.data_dir)
    }

    /// The snapshots there are, oldest first.
    #[cfg(test)]
    pub(crate) fn snapshots(&self) -> Vec<SnapshotInfo> {
        self.shared.snapshots.list()
    }

    /// Decides when something is due, for as long as the member lives. Runs as a task.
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
            // Others use the disk too, so it may get full, or empty, while nothing is written here.
            if let Ok(Err(_)) = timeout(LOOK_EVERY, applied.changed()).await {
                return;
            }
            let index = *applied.borrow_and_update();
            let appended = shared.log.appended_bytes();
            let since_snapshot = match snapshot_bytes_base {
                Some(base) => appended - base,
                None => appended + shared.log_bytes_at_start,
            };
            let room = shared.look();
            let is_tight = room.is_tight();
            let snapshots = shared.snapshots.list();
            let last_size = snapshots.last().map_or(0, |info| info.file.size_bytes);
            let is_due = since_snapshot >= shared.snapshot_due_after(last_size)
                || is_tight && since_snapshot >= shared.segment_size_bytes;
            let snapshot = is_due && room.fits_snapshot() && retry.is_due();
            let has_checkpoint = shared.checkpoint_bytes.load(Relaxed) > 0;
            let state_bytes = shared.published.state().size_bytes();
            let factor = checkpoint_factor(state_bytes, shared.checkpoint_log_bytes);
            let checkpoint = (index.saturating_sub(checkpoint_index)
                >= shared.checkpoint_log_entries.saturating_mul(factor)
                || appended - checkpoint_bytes >= shared.checkpoint_log_bytes.saturating_mul(factor))
                && !is_tight
                && (has_checkpoint || room.is_ample());
            let gives_room = is_tight && (has_checkpoint || snapshots.len() > 1);
            let term = raft.metrics().borrow_watched().current_term;
            if !snapshot && !checkpoint && !gives_room {
                if term != noted_term {
                    // This member may have voted since: a start must notice if the log lost that.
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
                // It purges nothing before.
                let index = written.log_id.index;
                raft_has(&raft, |metrics| is_from(&metrics.snapshot, index)).await;
            } else if snapshot {
                retry.failed();
            }
            self.purge(&raft, is_only).await;
        }
    }

    /// Purges the log up to the oldest snapshot kept, so that a damaged newest one is no loss, and not past what a member
    /// that lags a little still needs: it would have to be sent a whole snapshot. With little room (`is_only`), there is one
    /// snapshot, which was read back.
    async fn purge(&self, raft: &Raft, is_only: bool) {
        let snapshots = self.shared.snapshots.list();
        let Some(oldest) = snapshots.first().filter(|_| is_only || snapshots.len() >= KEPT) else {
            return;
        };
        let needed = needed_by_followers(raft, self.shared.follower_silence);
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
            tracing::debug!(%error, "Raft ended before the log could be purged");
            return;
        }
        // Raft waits for members that are being sent what is to go. Who is that far in a moment needs no snapshot.
        if !raft_has(raft, |metrics| is_from(&metrics.purged, upto)).await {
            let snapshot = raft.metrics().borrow_watched().snapshot;
            // Only what Raft has agreed to purge: else a member would be sent neither entries nor a snapshot.
            let keep_from = snapshot.map_or(0, |snapshot| snapshot.index.min(upto) + 1);
            self.shared.keep_from.send_replace(keep_from);
        }
    }

    fn send(&self, job: Job) {
        // The worker only ends when the member does, or by a panic that has been reported already.
        let _ = self.jobs.send(job);
    }

    /// Takes a last checkpoint and ends the worker.
    pub(crate) async fn close(&self, position: Position) -> Result<(), String> {
        let (done, finished) = oneshot::channel();
        self.send(Job::Close { position, done });
        let result = finished.await;
        if !self.worker.ended().await {
            return Err("the checkpoint worker panicked".to_owned());
        }
        result.unwrap_or_else(|_| Err("the checkpoint worker has ended already".to_owned()))
    }
}

fn is_from(log_id: &Option<LogId>, index: u64) -> bool {
    log_id.as_ref().is_some_and(|log_id| log_id.index >= index)
}

/// Waits until Raft says so, but not for long. Whether it did.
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
    timeout(LOOK_EVERY, noted).await.unwrap_or(false)
}

/// The first entry that each follower still needs, of those that have answered lately. None when this member does not lead.
fn needed_by_followers(raft: &Raft, silence: Duration) -> Vec<u64> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let (Some(heard), Some(replication)) = (&metrics.heartbeat, &metrics.replication) else {
        return Vec::new();
    };
    let is_live = |id: &u64| {
        let answered = heard.get(id).and_then(Option::as_ref);
        answered.is_some_and(|at| at.elapsed() < silence)
    };
    replication
        .iter()
        .filter(|(id, _)| **id != metrics.id && is_live(id))
        .map(|(_, matched)| matched.next_index())
        .collect()
}

/// Up to which entry the log may be purged: `oldest_snapshot`, unless a follower needs entries before that which are not
/// more than `limit_bytes`.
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

/// The worker's side.
struct Worker {
    shared: Arc<Shared>,
    start: Start,
}

impl Worker {
    async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        self.measure();
        while let Some(job) = jobs.recv().await {
            match job {
                Job::Note(position) => self.note_progress(&position),
                Job::Work {
                    position,
                    checkpoint,
                    snapshot,
                    is_tight,
                    done,
                } => {
                    if is_tight {
                        self.remove_checkpoint();
                    } else if checkpoint {
                        // A failure is logged where it happens; the log has everything, and the next attempt comes.
                        let _ = self.checkpoint(&position);
                    }
                    self.note_progress(&position);
                    let snapshot = if snapshot { self.snapshot(&position) } else { None };
                    let is_only = is_tight && self.shared.snapshots.keep_newest();
                    self.measure();
                    let _ = done.send(Done { snapshot, is_only });
                }
                Job::Close { position, done } => {
                    // One that no start needed so far is not worth the time it takes to open.
                    let result = match self.start.checkpoint {
                        Attached::Later => Ok(()),
                        _ => self.checkpoint(&position),
                    };
                    self.note_progress(&position);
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
        let dir = self.start.dir.clone();
        let mut attempt = || {
            let present = match std::mem::take(&mut self.start.checkpoint) {
                Attached::Open(checkpoint) => Some(*checkpoint),
                Attached::Later => Checkpoint::attach(&dir, self.start.owner, &position.state)?,
                Attached::None => None,
            };
            let mut checkpoint = match present {
                Some(checkpoint) => checkpoint,
                None if self.shared.look().is_ample() => Checkpoint::create(&dir, self.start.owner)?,
                None => return Ok(()),
            };
            // A member that restarted with less than it had applied before reaches that again first.
            if checkpoint.log_id().map(|log_id| log_id.index) <= position.log_id.map(|log_id| log_id.index) {
                let started = Instant::now();
                checkpoint.update(position)?;
                self.shared.counters.checkpoint.record(started.elapsed());
                self.start.progress.checkpoint = checkpoint.log_id();
                self.start.progress.checkpoint_bytes = checkpoint.held_bytes();
            }
            self.start.checkpoint = Attached::Open(Box::new(checkpoint));
            Ok::<(), checkpoint::CheckpointError>(())
        };
        attempt().map_err(|error| {
            // It was dropped on the way, and the next attempt builds it anew.
            tracing::error!(%error, "taking a checkpoint failed; it is built anew next time");
            self.start.progress.checkpoint = None;
            if error.is_out_of_space()
                && let Err(error) = checkpoint::remove(&dir)
            {
                tracing::warn!(%error, "the checkpoint's space could not be given back");
            }
            error.to_string()
        })
    }

    /// Gives back the room that the checkpoint takes: starts can do without it.
    fn remove_checkpoint(&mut self) {
        if let Attached::Open(checkpoint) = std::mem::take(&mut self.start.checkpoint) {
            checkpoint.close();
        }
        if self.shared.checkpoint_bytes.load(Relaxed) > 0 {
            tracing::info!("there is little room on the disk: the checkpoint is removed until there is more");
            self.start.progress.checkpoint = None;
            if let Err(error) = checkpoint::remove(&self.start.dir) {
                tracing::warn!(%error, "the checkpoint's room could not be given back");
            }
        }
    }

    /// Tells the next start how far this member has got.
    fn note_progress(&mut self, position: &Position) {
        let progress = Progress {
            applied: position.log_id,
            next_frame: self.shared.log.writer().stats().next_sequence.load(Relaxed),
            ..self.start.progress
        };
        let disk = self.shared.snapshots.disk();
        match progress::write(disk, &self.shared.data_dir, &progress) {
            Ok(()) => self.start.progress = progress,
            Err(error) => tracing::warn!(%error, "the next start will not know how far this member had got"),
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
        assert_eq!(checkpoint_factor(2 << 30, u64::MAX), 1, "none is wanted");
    }

    #[test]
    fn the_log_is_kept_for_a_follower_that_lags_a_little() {
        // Each entry has 10 bytes; the log ends with entry 200.
        let bytes_from = |from: u64| (201 - from) * 10;
        let upto = |needed: &[u64], limit| purge_upto(100, needed, bytes_from, limit);
        assert_eq!(upto(&[], 0), Some(100), "no follower");
        assert_eq!(upto(&[150], 0), Some(100), "it needs less than is kept anyway");
        assert_eq!(upto(&[60], 2_000), Some(59));
        assert_eq!(upto(&[60], 1_400), Some(100), "it lags too much");
        assert_eq!(upto(&[60, 80], 1_400), Some(79), "one of them lags too much");
        assert_eq!(upto(&[0], 10_000), None, "all of it is needed");
    }
}
