//! Hashes of the most recent compactions.
//!
//! etcd compares members by these hashes, because each covers the same records on every member regardless of
//! later compactions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use cfgstore_common::IgnorePoison;
use cfgstore_server_base::workers::Workers;
use cfgstore_store::State;
use tokio::sync::Notify;

use crate::tasks::hash_kv::{KvHash, hash_of_compaction};

/// Number of hashes to keep (as in etcd).
const KEPT: usize = 10;

/// A handle to the hashes. Clones share the same list.
#[derive(Clone, Debug, Default)]
pub(crate) struct CompactionHashes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Ordered from oldest to newest.
    compactions: Mutex<VecDeque<Compaction>>,
    added: Notify,
}

#[derive(Clone, Debug)]
struct Compaction {
    revision: i64,
    hash: CompactionHash,
}

/// The hash of a compaction, or the data needed to compute it.
#[derive(Clone, Debug)]
pub(crate) enum CompactionHash {
    /// The state just before the compaction. It keeps the compacted records in memory, so it must be hashed
    /// soon.
    Due(Arc<State>),
    Known(KvHash),
}

impl CompactionHashes {
    /// Schedules the hashing of a compaction to `revision`.
    pub fn compacting(&self, before: State, revision: i64) {
        // Compacting to revision 0 discards nothing, and in a hash request 0 means the current revision.
        if revision == 0 {
            return;
        }
        let mut compactions = self.0.lock();
        if compactions.len() == KEPT {
            compactions.pop_front();
        }
        let hash = CompactionHash::Due(Arc::new(before));
        compactions.push_back(Compaction { revision, hash });
        drop(compactions);
        self.0.added.notify_one();
    }

    /// Returns the entry for the compaction to `revision`, if it is still kept.
    pub fn of(&self, revision: i64) -> Option<CompactionHash> {
        let compactions = self.0.lock();
        let found = compactions
            .iter()
            .find(|compaction| compaction.revision == revision);
        found.map(|compaction| compaction.hash.clone())
    }

    /// Computes pending hashes until the task is aborted.
    pub async fn run(self, workers: Workers) {
        loop {
            while let Some((revision, before)) = self.next_due() {
                let hashes = self.clone();
                let hashed = workers.run_cancellable(move |task| {
                    let hash = hash_of_compaction(&before, revision, || task.is_cancelled());
                    // Freeing the old state is slow, so it happens on this worker thread.
                    let _due = hashes.replace(revision, hash.ok());
                });
                if hashed.await.is_err() {
                    // No worker became free in time. Skip the hash, so that the compacted records are freed.
                    self.replace(revision, None);
                }
            }
            self.0.added.notified().await;
        }
    }

    /// Stores the hash of a compaction, or removes the entry if `hash` is `None`. Returns the previous value.
    fn replace(&self, revision: i64, hash: Option<KvHash>) -> Option<CompactionHash> {
        let mut compactions = self.0.lock();
        let position = compactions
            .iter()
            .position(|compaction| compaction.revision == revision)?;
        match hash {
            Some(hash) => Some(std::mem::replace(
                &mut compactions[position].hash,
                CompactionHash::Known(hash),
            )),
            None => compactions.remove(position).map(|compaction| compaction.hash),
        }
    }

    fn next_due(&self) -> Option<(i64, Arc<State>)> {
        self.0
            .lock()
            .iter()
            .find_map(|compaction| match &compaction.hash {
                CompactionHash::Due(before) => Some((compaction.revision, before.clone())),
                CompactionHash::Known(_) => None,
            })
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Compaction>> {
        // No update of the list can panic halfway.
        self.compactions.lock().ignore_poison()
    }
}
