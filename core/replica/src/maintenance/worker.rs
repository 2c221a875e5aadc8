//! The thread that writes checkpoints, snapshots and the progress file.
//!
//! It keeps the normal priority. It waits for the disk after each small piece, so it does not occupy a core for
//! long, and a lower priority would let the log grow without bound on a busy host.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use tokio::sync::{mpsc, oneshot};

use super::Shared;
use crate::open::restart::{Start, prefers_checkpoint};
use crate::position::Position;
use crate::progress::{self, Progress};
use crate::snapshot::{SnapshotError, SnapshotInfo};
use crate::{checkpoint, platform};

pub(super) enum Job {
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
    /// Replaces the checkpoint and all snapshots with one snapshot, and reports whether that succeeded.
    ReplaceFiles {
        position: Position,
        done: oneshot::Sender<bool>,
    },
    Close {
        position: Position,
        done: oneshot::Sender<Result<(), String>>,
    },
}

/// Result of a [`Job::Work`].
pub(super) struct Done {
    pub(super) snapshot: Option<SnapshotInfo>,
    /// Only one snapshot remains, and it has been verified.
    pub(super) is_only: bool,
}

/// State of the worker thread.
pub(super) struct Worker {
    pub(super) shared: Arc<Shared>,
    pub(super) start: Start,
}

impl Worker {
    pub(super) async fn run(mut self, mut jobs: mpsc::UnboundedReceiver<Job>) {
        self.measure();
        while let Some(job) = jobs.recv().await {
            // sled does not use the `Disk`, and would write into the directory of another member.
            if self.shared.snapshots.disk().displaced().is_some() {
                if let Job::Close { done, .. } = job {
                    let _ = done.send(Ok(()));
                    return;
                }
                continue;
            }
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
                Job::ReplaceFiles { position, done } => {
                    let _ = done.send(self.replace_files(&position));
                }
                Job::Close { position, done } => {
                    // A member that is restarted after few writes need not open sled each time.
                    let snapshot = self.shared.snapshots.newest().map(|info| info.log_id);
                    let is_useless =
                        self.start.skipped_checkpoint && !prefers_checkpoint(position.log_id, snapshot);
                    let result = if is_useless {
                        Ok(())
                    } else {
                        self.checkpoint(&position)
                    };
                    self.write_progress(&position);
                    let _ = done.send(result);
                    return;
                }
            }
        }
    }

    fn checkpoint(&mut self, position: &Position) -> Result<(), String> {
        // After a restart the state may be older than the checkpoint, and must catch up first.
        if !platform::has_checkpoints() || position.log_id <= self.start.progress.checkpoint {
            return Ok(());
        }
        let (started, owner) = (Instant::now(), self.start.owner);
        let Some(content) = checkpoint::encode(owner, position, self.shared.checkpoint_max_bytes) else {
            self.remove_checkpoint("the state is large enough to start faster from a snapshot");
            return Ok(());
        };
        if !self.shared.check_space().is_ample() {
            return Ok(());
        }
        self.start.progress.checkpoint = None;
        if let Err(error) = checkpoint::write(self.shared.snapshots.disk(), &self.start.dir, owner, &content)
        {
            tracing::error!(%error, "writing the checkpoint failed; it will be rebuilt");
            if error.is_out_of_space() {
                self.measure();
                self.remove_checkpoint("the disk is full");
            }
            return Err(error.to_string());
        }
        self.shared.counters.checkpoint.record(started.elapsed());
        self.start.progress.checkpoint = position.log_id;
        self.start.progress.checkpoint_bytes = content.len() as u64;
        Ok(())
    }

    fn replace_files(&mut self, position: &Position) -> bool {
        // An update would leave the old pages in sled's files.
        self.remove_checkpoint("values were redacted");
        self.measure();
        self.write_progress(position);
        let snapshots = &self.shared.snapshots;
        self.snapshot(position).is_some()
            && snapshots.keep_newest()
            && snapshots.newest().map(|it| it.log_id) >= position.log_id
            && self.shared.checkpoint_bytes.load(Relaxed) == 0
    }

    /// Removes the checkpoint. Startup does not depend on it.
    fn remove_checkpoint(&mut self, reason: &str) {
        if self.shared.checkpoint_bytes.load(Relaxed) > 0 {
            tracing::info!("{reason}: removing the checkpoint");
            self.start.progress.checkpoint = None;
            if let Err(error) = checkpoint::remove(&self.start.dir) {
                tracing::warn!(%error, "cannot remove the checkpoint");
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
            Err(SnapshotError::Io { source, .. }) if source.kind() == ErrorKind::Interrupted => None,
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
