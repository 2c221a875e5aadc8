//! The hashes of the last compactions. etcd's members compare these: each covers the same records on all of them,
//! whatever one or the other has compacted since.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};

use cfgstore_common::IgnorePoison;
use cfgstore_store::State;
use tokio::sync::Notify;

use crate::service::hash_kv::{KvHash, hash_of_compaction};
use crate::workers::Workers;

/// As many as etcd keeps.
const KEPT: usize = 10;

/// Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct CompactionHashes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The oldest first.
    compactions: Mutex<VecDeque<Compaction>>,
    added: Notify,
}

#[derive(Clone, Debug)]
struct Compaction {
    revision: i64,
    hash: CompactionHash,
}

/// What is known of a compaction.
#[derive(Clone, Debug)]
pub(crate) enum CompactionHash {
    /// The state just before it, for as long as nobody has hashed it. It keeps what the compaction forgot, so this is not for long.
    Due(Arc<State>),
    Known(KvHash),
}

impl CompactionHashes {
    /// Takes note of a compaction to `revision`, and of the state before it.
    pub fn compacting(&self, before: State, revision: i64) {
        // To compact to revision 0 forgets nothing, and whoever asks for the hash of 0 means the present revision.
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

    /// What is known of the compaction to `revision`, if it is one of the last.
    pub fn of(&self, revision: i64) -> Option<CompactionHash> {
        let compactions = self.0.lock();
        let found = compactions
            .iter()
            .find(|compaction| compaction.revision == revision);
        found.map(|compaction| compaction.hash.clone())
    }

    /// Hashes what is due, as long as the server lives.
    pub async fn run(self, workers: Workers) {
        loop {
            while let Some((revision, before)) = self.next_due() {
                let hashes = self.clone();
                let hashed = workers.run_cancellable(move |task| {
                    let hash = hash_of_compaction(&before, revision, || task.is_cancelled());
                    // What it replaces is freed on this thread, which takes a while.
                    let _due = hashes.replace(revision, hash.ok());
                });
                if hashed.await.is_err() {
                    // No thread was free for long. To wait for more would keep what was to be forgotten.
                    self.replace(revision, None);
                }
            }
            self.0.added.notified().await;
        }
    }

    /// Sets the hash of a compaction, or forgets it; returns what was known.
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
        // Nothing panics halfway through a change of it.
        self.compactions.lock().ignore_poison()
    }
}
