//! Loads the state at startup from the checkpoint or the newest snapshot, whichever is estimated to be
//! faster.

use std::path::PathBuf;
use std::sync::Arc;

use cfgstore_store::Store;

use crate::MemberConfig;
use crate::checkpoint::{self, Checkpoint};
use crate::error::OpenError;
use crate::position::Position;
use crate::progress::{self, Progress};
use crate::raft::types::StoredMembership;
use crate::snapshot::{self, SnapshotDir, SnapshotInfo};
use crate::wal::format::{BaseState, LogId};
use crate::wal::index::next_index;
use crate::wal::log::{Log, Owner};

/// Status of the checkpoint on disk.
#[derive(Default)]
pub(crate) enum Attached {
    /// No usable checkpoint exists.
    #[default]
    None,
    /// A checkpoint exists, but is not open. It is opened at its next update.
    Later,
    Open(Box<Checkpoint>),
}

/// Initial state of the maintenance worker.
pub(crate) struct Start {
    pub(crate) checkpoint: Attached,
    pub(crate) dir: PathBuf,
    pub(crate) owner: Owner,
    pub(crate) progress: Progress,
}

/// Nanoseconds to load one byte of a snapshot. These costs were measured with
/// `cargo bench -p cfgstore-replica --bench restart`, and only their ratios matter.
const SNAPSHOT_BYTE: u64 = 1;
/// Nanoseconds to replay one byte of the log, and the overhead per entry.
const LOG_BYTE: u64 = 2;
const LOG_ENTRY: u64 = 3_000;
/// Nanoseconds to load one byte of the checkpoint, and to open it.
const CHECKPOINT_BYTE: u64 = 7;
const CHECKPOINT_OPEN: u64 = 3_000_000;

/// Size of a saved state and of the log after it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) bytes: u64,
    pub(crate) log_entries: u64,
    pub(crate) log_bytes: u64,
}

impl Source {
    fn log_nanos(self) -> u64 {
        (self.log_bytes * LOG_BYTE).saturating_add(self.log_entries * LOG_ENTRY)
    }
}

/// Returns whether recovery from the snapshot is faster than from the checkpoint. A missing snapshot counts
/// as an empty one, followed by the whole log.
pub(crate) fn is_snapshot_cheaper(snapshot: Source, checkpoint: Source) -> bool {
    let by_snapshot = (snapshot.bytes * SNAPSHOT_BYTE).saturating_add(snapshot.log_nanos());
    let by_checkpoint = (checkpoint.bytes * CHECKPOINT_BYTE)
        .saturating_add(CHECKPOINT_OPEN)
        .saturating_add(checkpoint.log_nanos());
    by_snapshot < by_checkpoint
}

/// Finds a valid state on disk that the log can continue: the newest snapshot, the checkpoint, an older
/// snapshot, or the empty state when the log goes back to its beginning.
pub(crate) fn load(
    config: &MemberConfig,
    owner: Owner,
    snapshots: &SnapshotDir,
    log: &Log,
) -> Result<(Store, Position, Start), OpenError> {
    let progress = progress::read(snapshots.disk(), &config.data_dir, owner);
    let start = Start {
        checkpoint: Attached::None,
        dir: config.data_dir.join("checkpoint"),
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
        purged: log.state.purged,
        start,
        found: Vec::new(),
        newer_checkpoint: None,
    };
    if search.prefers_snapshot(log)
        && let Some((store, position)) = search.newest_snapshot()
    {
        search.start.checkpoint = Attached::Later;
        return Ok((store, position, search.start));
    }
    let newest_snapshot = snapshots.newest().map_or(0, |info| info.log_id.index + 1);
    if let Some((store, position)) = search.checkpoint(newest_snapshot) {
        return Ok((store, position, search.start));
    }
    match search.any_snapshot(log.state)? {
        Some((store, position)) => Ok((store, position, search.start)),
        None => {
            let (store, position) = empty();
            Ok((store, position, search.start))
        }
    }
}

fn empty() -> (Store, Position) {
    let store = Store::new();
    let position = Position::initial(store.state());
    (store, position)
}

struct StateSearch<'a> {
    snapshots: &'a SnapshotDir,
    purged: Option<LogId>,
    start: Start,
    /// Descriptions of the rejected candidates, for the error message.
    found: Vec<String>,
    /// Format version of a checkpoint that was written by a newer program.
    newer_checkpoint: Option<u32>,
}

impl StateSearch<'_> {
    /// Returns whether the log still has the entries from `index_after` onwards.
    fn covers(&self, index_after: u64) -> bool {
        index_after >= next_index(self.purged)
    }

    /// Returns whether to try the snapshot first. If the checkpoint's position is unknown, the checkpoint is
    /// tried first.
    fn prefers_snapshot(&self, log: &Log) -> bool {
        let Some(checkpoint) = self.start.progress.checkpoint else {
            return false;
        };
        let index = log.index.lock();
        let from = |bytes, index_after: u64| Source {
            bytes,
            log_entries: next_index(log.state.last).saturating_sub(index_after),
            log_bytes: index.bytes_from(index_after),
        };
        let snapshot = match self.snapshots.newest() {
            // Such a checkpoint would be loaded only to be rejected.
            Some(info) if info.log_id.index > checkpoint.index => return true,
            Some(info) => from(info.file.size_bytes, info.log_id.index + 1),
            None => from(0, 0),
        };
        is_snapshot_cheaper(
            snapshot,
            from(self.start.progress.checkpoint_bytes, checkpoint.index + 1),
        )
    }

    fn newest_snapshot(&mut self) -> Option<(Store, Position)> {
        match self.snapshots.newest() {
            Some(info) => self.snapshot(&info),
            None => self.purged.is_none().then(empty),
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
        match checkpoint::load(&self.start.dir, self.start.owner) {
            Ok(Some(loaded)) => {
                let after = next_index(loaded.log_id);
                self.found
                    .push(format!("a checkpoint up to index {}", after.saturating_sub(1)));
                self.start.checkpoint = Attached::Open(Box::new(loaded.checkpoint));
                (self.covers(after) && after >= newest_snapshot).then(|| {
                    let position = position(&loaded.store, loaded.log_id, loaded.membership);
                    (loaded.store, position)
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
    fn any_snapshot(&mut self, log: BaseState) -> Result<Option<(Store, Position)>, OpenError> {
        for info in self.snapshots.list().into_iter().rev() {
            if let Some(state) = self.snapshot(&info) {
                return Ok(Some(state));
            }
        }
        match log.purged {
            None => Ok(None),
            Some(purged) => Err(self.newer_format().unwrap_or(OpenError::StateMissing {
                purged_index: purged.index,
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

fn position(store: &Store, log_id: Option<LogId>, membership: StoredMembership) -> Position {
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
        let from = |bytes, log_entries, log_bytes| Source {
            bytes,
            log_entries,
            log_bytes,
        };
        // A million keys, and some log since the last snapshot.
        let checkpoint = from(350 << 20, 1_000, 1 << 20);
        assert!(is_snapshot_cheaper(
            from(300 << 20, 20_000, 100 << 20),
            checkpoint
        ));
        // A few keys that are overwritten often, so replaying the log dominates.
        let checkpoint = from(1 << 20, 1_000, 1 << 20);
        assert!(!is_snapshot_cheaper(from(1 << 20, 400_000, 60 << 20), checkpoint));
        // An almost empty store.
        let checkpoint = from(1_000, 0, 0);
        assert!(is_snapshot_cheaper(from(0, 10, 1_000), checkpoint));
    }
}
