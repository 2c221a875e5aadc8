//! Checkpoints, snapshots and log purges. A task decides when they are due, and a worker writes the files.

mod scrub;
mod worker;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_store::{Caller, Command, Txn};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, LogIdOptionExt, RaftMetrics};
use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::MemberConfig;
use crate::checkpoint;
use crate::disk::Disk;
use crate::open::restart::Start;
use crate::platform;
use crate::position::Position;
use crate::proposal::queue::{Origin, Proposer};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::Published;
use crate::raft::types::{LogId, Raft, TypeConfig};
use crate::snapshot::{KEPT, SnapshotDir};
use crate::space::DiskSpace;
use crate::stats::Counters;
use crate::status::DiskUsage;
use worker::{Done, Job, Worker};

/// How often free space is checked while nothing is written.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the checks run while the log grows by one segment.
const CHECKS_PER_SEGMENT: u64 = 32;
/// How long a shutdown waits before it abandons a snapshot. The log still has all that the snapshot covers.
const SNAPSHOT_GRACE: Duration = Duration::from_secs(1);
/// First and longest backoff after a failed snapshot.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_LAST: Duration = Duration::from_secs(60);
/// A snapshot is replaced early if it exceeds twice the necessary size by this much.
const MIN_SHRINK_BYTES: u64 = 16 << 20;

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
    member_id: u64,
    data_dir: PathBuf,
    segment_size_bytes: u64,
    checkpoint_bytes: AtomicU64,
    snapshots: SnapshotDir,
    published: Published,
    log: LogStore,
    counters: Arc<Counters>,
    checkpoint_log_entries: u64,
    checkpoint_max_bytes: u64,
    snapshot_log_bytes: u64,
    max_log_bytes_for_followers: u64,
    /// The log is not retained for a follower that has not responded for this long.
    follower_timeout: Duration,
    /// Notifies the replication streams of the first index that is retained.
    keep_from: watch::Sender<u64>,
    /// Bytes of log entries since the newest snapshot when the member started.
    log_bytes_at_start: u64,
    /// The revision of the last redaction whose files are gone.
    scrubbed: watch::Sender<Option<i64>>,
    /// Makes the scheduler check at once.
    wake: Notify,
}

impl Shared {
    /// The log may be purged up to that snapshot, so the next start would fail without it.
    fn lacks_newest_snapshot(&self) -> bool {
        let newest = self.snapshots.newest();
        newest.is_some_and(|newest| self.snapshots.disk().is_missing(&newest.file.path))
    }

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

    /// Returns the log growth after which a snapshot is due. It keeps the log of a small state short, and
    /// bounds write amplification for a large state.
    fn snapshot_due_after(&self, last_size_bytes: u64) -> u64 {
        let small = self.segment_size_bytes.max(4 * last_size_bytes);
        let bytes = self.snapshot_log_bytes.min(small).max(last_size_bytes);
        let membership = self.published.position().membership;
        let ids = || membership.membership().nodes().map(|(id, _)| *id);
        staggered(
            bytes,
            ids().filter(|id| *id < self.member_id).count(),
            ids().count(),
        )
    }
}

/// Lowers a threshold by up to a quarter, according to the member's rank. The members then write their
/// snapshots at different times, and a majority has an idle disk.
fn staggered(bytes: u64, rank: usize, members: usize) -> u64 {
    bytes - bytes / 4 / members.max(1) as u64 * rank as u64
}

/// Returns the number of entries between checkpoints. An update encodes the whole state, so the interval grows
/// with the state and the cost per entry stays the same.
fn checkpoint_interval(state_bytes: u64, entries_per_mib: u64) -> u64 {
    entries_per_mib.saturating_mul(state_bytes.div_ceil(1 << 20).max(1))
}

/// Returns whether the state has shrunk so much that a snapshot of the former size is worth replacing.
fn is_oversized(former_bytes: u64, present_bytes: u64) -> bool {
    former_bytes >= 2 * present_bytes + MIN_SHRINK_BYTES
}

/// Adds an entry that changes nothing, so that an idle member can write a second snapshot. The log is purged only up to
/// the older of two.
fn advance_log(proposer: &Proposer) {
    // If the entry is not written, the next check asks again.
    let _ = proposer.enqueue(
        &Caller::default(),
        &[Command::Txn(Txn::default())],
        Origin::Client,
    );
}

/// The progress at which the scheduler checks again. A check makes a system call on Raft's thread, so it does
/// not run for each entry.
#[derive(Default)]
struct NextCheck {
    index: u64,
    appended_bytes: u64,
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
            member_id: start.owner.member_id,
            data_dir: config.data_dir.clone(),
            segment_size_bytes: config.segment_size_bytes,
            checkpoint_bytes: AtomicU64::new(0),
            snapshots,
            published,
            log,
            counters,
            checkpoint_log_entries: config.checkpoint_log_entries,
            checkpoint_max_bytes: config.checkpoint_max_bytes,
            snapshot_log_bytes: config.snapshot_log_bytes,
            max_log_bytes_for_followers: config.max_log_bytes_for_followers,
            follower_timeout: Duration::from_millis(10 * config.election_timeout_max_ms),
            keep_from,
            log_bytes_at_start,
            scrubbed: watch::Sender::new(None),
            wake: Notify::new(),
        });
        shared.scrubbed.send_replace(shared.read_scrubbed_revision());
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

    pub(crate) fn disk(&self) -> &dyn Disk {
        self.shared.snapshots.disk()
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

    /// Schedules maintenance until the member stops. Runs as a task.
    pub(crate) async fn run(self, raft: Raft, proposer: Proposer) {
        let shared = &self.shared;
        let mut applied = shared.published.applied_index();
        let mut checkpoint_index = *applied.borrow();
        let mut next = NextCheck::default();
        let current_term = || raft.metrics().borrow_watched().current_term;
        let mut snapshot_bytes_base: Option<u64> = None;
        // The index of the last snapshot that this task has written, and its estimated size.
        let mut last_written: Option<(u64, u64)> = None;
        let mut retry = Retry::default();
        let mut scrub = None;
        let mut noted_term = 0;
        let (mut seen_frame, mut noted_frame) = (0, 0);
        self.purge(&raft, false).await;
        loop {
            let progressed = async {
                while applied.changed().await.is_ok() {
                    let index = *applied.borrow();
                    if index >= next.index
                        || shared.log.appended_bytes() >= next.appended_bytes
                        || current_term() != noted_term
                    {
                        return true;
                    }
                }
                false
            };
            // Other programs use the disk too, so free space can change while this member writes nothing.
            let woken = tokio::select! {
                biased;
                woken = timeout(POLL_INTERVAL, progressed) => woken,
                () = shared.wake.notified() => Ok(true),
            };
            if woken == Ok(false) {
                return;
            }
            self.scrub_if_due(&raft, &mut scrub).await;
            // Once the log is idle, only this note tells damage to its last frame from an incomplete write.
            let frame = shared.log.writer().stats().next_sequence.load(Relaxed);
            let is_idle = std::mem::replace(&mut seen_frame, frame) == frame && woken.is_err();
            if is_idle && std::mem::replace(&mut noted_frame, frame) != frame {
                self.send(Job::Note(shared.published.position()));
            }
            let index = *applied.borrow_and_update();
            let appended = shared.log.appended_bytes();
            let since_snapshot = match snapshot_bytes_base {
                Some(base) => appended - base,
                None => appended + shared.log_bytes_at_start,
            };
            // A network file system may not answer, and this thread may also serve the clients.
            let inspected = shared.clone();
            let inspect = move || (inspected.check_space(), inspected.lacks_newest_snapshot());
            let Ok((space, is_lost)) = platform::blocking(inspect).await else {
                return;
            };
            let is_tight = space.is_tight();
            let snapshots = shared.snapshots.list();
            let last_size = snapshots.last().map_or(0, |info| info.file.size_bytes);
            let until_snapshot = shared
                .snapshot_due_after(last_size)
                .saturating_sub(since_snapshot);
            // A new snapshot frees space if it replaces a segment of the log, or if it is that much smaller than the
            // last one. After a compaction on a full disk, only the latter happens, because the log cannot grow.
            let replaces_segment = since_snapshot >= shared.segment_size_bytes;
            // Comparing two estimates keeps a low one from causing endless snapshots. There is none for a snapshot
            // from before the start, or from the leader.
            let newest_index = snapshots.last().map(|info| info.log_id.index);
            let last_estimate = match last_written {
                Some((index, estimate)) if Some(index) == newest_index => estimate,
                _ => last_size,
            };
            let has_shrunk = space.snapshot_bytes() + shared.segment_size_bytes <= last_estimate;
            // The files of a state that has shrunk would stay until the log has grown by their size. Both snapshots are
            // replaced, one after the other, while little is written.
            let oldest_size = snapshots.first().map_or(0, |info| info.file.size_bytes);
            let is_wasteful = woken.is_err()
                && (is_oversized(last_estimate, space.snapshot_bytes())
                    || is_oversized(oldest_size, last_size));
            let has_new_entries = newest_index < Some(index);
            if is_wasteful && !has_new_entries {
                advance_log(&proposer);
            }
            let is_due = is_lost
                || until_snapshot == 0
                || is_tight && (replaces_segment || has_shrunk)
                || is_wasteful && has_new_entries;
            let snapshot = is_due && space.fits_snapshot() && retry.is_due();
            let has_checkpoint = shared.checkpoint_bytes.load(Relaxed) > 0;
            let state_bytes = checkpoint::estimate_bytes(&shared.published.state());
            let is_small = state_bytes <= shared.checkpoint_max_bytes;
            let interval = checkpoint_interval(
                state_bytes.min(shared.checkpoint_max_bytes),
                shared.checkpoint_log_entries,
            );
            let step = if is_tight {
                0
            } else {
                until_snapshot.min(shared.segment_size_bytes / CHECKS_PER_SEGMENT)
            };
            next = NextCheck {
                index: checkpoint_index.saturating_add(interval),
                appended_bytes: appended + step,
            };
            // For a large state, the job removes the checkpoint and updates the progress file.
            let checkpoint = index >= next.index || snapshot && !is_small;
            let frees_space = is_tight && (has_checkpoint || snapshots.len() > 1);
            let term = current_term();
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
            if checkpoint {
                checkpoint_index = index;
            }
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
                last_written = Some((written.log_id.index, space.snapshot_bytes()));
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
    /// When space is low or after a redaction (`is_only`), the log is purged up to the single verified snapshot.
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
        let (done, mut finished) = oneshot::channel();
        self.send(Job::Close { position, done });
        let in_time = timeout(SNAPSHOT_GRACE, &mut finished).await;
        self.shared.snapshots.close();
        let result = match in_time {
            Ok(result) => result,
            Err(_) => finished.await,
        };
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_of_a_large_state_waits_for_more_log() {
        assert_eq!(checkpoint_interval(0, 100), 100);
        assert_eq!(checkpoint_interval(1 << 20, 100), 100);
        assert_eq!(checkpoint_interval(4_000_000, 100), 400);
        assert_eq!(checkpoint_interval(4_000_000, u64::MAX), u64::MAX);
    }

    #[test]
    fn members_have_different_snapshot_thresholds() {
        assert_eq!([0, 1, 2].map(|rank| staggered(1200, rank, 3)), [1200, 1100, 1000]);
        assert_eq!(staggered(1200, 0, 0), 1200, "a joining member knows no members");
        assert_eq!(staggered(1, 2, 3), 1);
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
