//! Loads the state at startup from the checkpoint or a snapshot.

use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;

use cfgstore_store::Store;

use crate::MemberConfig;
use crate::checkpoint;
use crate::error::OpenError;
use crate::position::Position;
use crate::progress::{self, Progress};
use crate::raft::types::StoredMembership;
use crate::snapshot::{self, SnapshotDir, SnapshotInfo};
use crate::wal::format::LogId;
use crate::wal::index::next_index;
use crate::wal::log::{Log, Owner};

/// Initial state of the maintenance worker.
pub(crate) struct Start {
    pub(crate) dir: PathBuf,
    pub(crate) owner: Owner,
    pub(crate) progress: Progress,
    /// The start preferred the snapshot to the checkpoint.
    pub(crate) skipped_checkpoint: bool,
    /// Keeps other members out of the data directory.
    _lock: Option<File>,
}

/// Replaying fewer entries is faster than opening sled. `benches/restart.rs` measures both.
const MIN_SAVED_ENTRIES: u64 = 2_000;

/// Returns whether a start prefers a checkpoint to a snapshot, given the last entry of each.
pub(crate) fn prefers_checkpoint(checkpoint: Option<LogId>, snapshot: Option<LogId>) -> bool {
    next_index(checkpoint).saturating_sub(next_index(snapshot)) >= MIN_SAVED_ENTRIES
}

/// Finds a valid state on disk that the log can continue: the newest snapshot, the checkpoint, an older
/// snapshot, or the empty state when the log goes back to its beginning.
pub(crate) fn load(
    config: &MemberConfig,
    owner: Owner,
    snapshots: &SnapshotDir,
    log: &Log,
    lock: Option<File>,
) -> Result<(Store, Position, Start), OpenError> {
    let progress = progress::read(snapshots.disk(), &config.data_dir, owner);
    let start = Start {
        skipped_checkpoint: false,
        _lock: lock,
        dir: config.data_dir.join(cfgstore_os::data_dir::CHECKPOINT),
        owner,
        progress: progress.unwrap_or(Progress {
            owner,
            applied: None,
            checkpoint: None,
            checkpoint_bytes: 0,
            next_frame: 0,
        }),
    };
    let mut search = StateSearch {
        snapshots,
        first: log.index.lock().first().max(next_index(log.state.purged)),
        start,
        found: Vec::new(),
        newer_checkpoint: None,
    };
    // The checkpoint may have what a damaged last frame held.
    if search.start.progress.next_frame <= log.next_sequence
        && search.prefers_snapshot(config.checkpoint_max_bytes)
        && let Some((store, position)) = search.newest_snapshot()
    {
        search.start.skipped_checkpoint = true;
        return Ok((store, position, search.start));
    }
    let newest_snapshot = snapshots.newest().map_or(0, |info| info.log_id.index + 1);
    if let Some((store, position)) = search.checkpoint(newest_snapshot) {
        return Ok((store, position, search.start));
    }
    match search.any_snapshot()? {
        Some((store, position)) => Ok((store, position, search.start)),
        None => {
            let (store, position) = empty();
            Ok((store, position, search.start))
        }
    }
}

pub(super) fn empty() -> (Store, Position) {
    let store = Store::new();
    let position = Position::initial(store.state());
    (store, position)
}

struct StateSearch<'a> {
    snapshots: &'a SnapshotDir,
    /// Index of the first entry that the log has.
    first: u64,
    start: Start,
    /// Descriptions of the rejected candidates, for the error message.
    found: Vec<String>,
    /// Format version of a checkpoint that was written by a newer program.
    newer_checkpoint: Option<u32>,
}

impl StateSearch<'_> {
    /// Returns whether the log still has the entries from `index_after` onwards.
    fn covers(&self, index_after: u64) -> bool {
        index_after >= self.first
    }

    /// Returns whether to try the snapshot first. If the checkpoint's position is unknown, the checkpoint is
    /// tried first.
    fn prefers_snapshot(&self, checkpoint_max_bytes: u64) -> bool {
        let progress = &self.start.progress;
        let snapshot = self.snapshots.newest().map(|info| info.log_id);
        let is_useful = progress.checkpoint_bytes <= checkpoint_max_bytes
            && prefers_checkpoint(progress.checkpoint, snapshot);
        progress.checkpoint.is_some() && !is_useful
    }

    fn newest_snapshot(&mut self) -> Option<(Store, Position)> {
        match self.snapshots.newest() {
            Some(info) => self.snapshot(&info),
            None => self.covers(0).then(empty),
        }
    }

    fn snapshot(&mut self, info: &SnapshotInfo) -> Option<(Store, Position)> {
        match snapshot::load(self.snapshots.disk(), &info.file.path, self.start.owner.group_id) {
            Ok((store, log_id, membership)) if self.covers(log_id.index + 1) => {
                let position = position(&store, Some(log_id), membership);
                Some((store, position))
            }
            Ok((_, log_id, _)) => {
                self.found
                    .push(format!("a snapshot up to index {}", log_id.index));
                None
            }
            Err(error) => {
                tracing::error!(%error, "a snapshot cannot be used");
                self.found.push(error.to_string());
                if matches!(error, snapshot::SnapshotError::Damaged(_)) {
                    self.snapshots.quarantine(&info.file.path);
                }
                None
            }
        }
    }

    /// Loads the checkpoint, unless it is older than `newest_snapshot`.
    fn checkpoint(&mut self, newest_snapshot: u64) -> Option<(Store, Position)> {
        self.start.progress.checkpoint = None;
        match checkpoint::load(&self.start.dir, self.start.owner) {
            Ok(Some((store, log_id, membership))) => {
                let after = log_id.index + 1;
                self.found
                    .push(format!("a checkpoint up to index {}", log_id.index));
                self.start.progress.checkpoint = Some(log_id);
                (self.covers(after) && after >= newest_snapshot).then(|| {
                    let position = position(&store, Some(log_id), membership);
                    (store, position)
                })
            }
            Ok(None) => None,
            Err(error) => {
                if let checkpoint::CheckpointError::Newer(version) = error {
                    self.newer_checkpoint = Some(version);
                }
                tracing::error!(%error, directory = %self.start.dir.display(), "the checkpoint cannot be used and will be rebuilt");
                self.found
                    .push(format!("a checkpoint that cannot be used: {error}"));
                None
            }
        }
    }

    /// Loads the newest usable snapshot. Without one, returns `None` if the log was never purged and fails
    /// otherwise.
    fn any_snapshot(&mut self) -> Result<Option<(Store, Position)>, OpenError> {
        for info in self.snapshots.list().into_iter().rev() {
            if let Some(state) = self.snapshot(&info) {
                return Ok(Some(state));
            }
        }
        match self.first.checked_sub(1) {
            None => Ok(None),
            Some(purged_index) => Err(self.newer_format().unwrap_or(OpenError::StateMissing {
                purged_index,
                found: if self.found.is_empty() {
                    "neither was found".to_owned()
                } else {
                    self.found.join("; ")
                },
            })),
        }
    }

    /// Returns the error to report if a snapshot or checkpoint was skipped because of its newer format.
    fn newer_format(&self) -> Option<OpenError> {
        let of = |file: &PathBuf, kind, found, supported| OpenError::NewerFormat {
            file: file.clone(),
            kind,
            found,
            supported,
        };
        let snapshot = self.snapshots.newer();
        let snapshot = snapshot.map(|(file, found)| of(file, "snapshot", *found, snapshot::FORMAT_VERSION));
        let checkpoint = self.newer_checkpoint;
        snapshot.or(checkpoint.map(|found| {
            of(
                &self.start.dir,
                "checkpoint",
                found,
                checkpoint::format::FORMAT_VERSION,
            )
        }))
    }
}

pub(super) fn position(store: &Store, log_id: Option<LogId>, membership: StoredMembership) -> Position {
    Position {
        log_id,
        membership: Arc::new(membership),
        state: Arc::new(store.state()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cheaper_start_is_chosen() {
        let at = |index| {
            Some(LogId {
                term: 1,
                leader: 1,
                index,
            })
        };
        assert!(prefers_checkpoint(at(50_000), None));
        assert!(prefers_checkpoint(at(50_000), at(30_000)));
        assert!(!prefers_checkpoint(at(50_000), at(49_990)));
        assert!(!prefers_checkpoint(at(50_000), at(70_000)));
        assert!(!prefers_checkpoint(at(10), None));
    }
}
