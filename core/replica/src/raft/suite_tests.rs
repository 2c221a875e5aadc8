//! Runs openraft's storage test suite against this crate's storage.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use futures_util::{StreamExt, stream};
use openraft::storage::RaftStateMachine;
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{EntryPayload, StorageError};

use crate::compaction::CompactionHook;
use crate::disk::sim::SimDisk;
use crate::fatal::FatalHook;
use crate::lease::lessor::Lessor;
use crate::position::Position;
use crate::raft::applier::{Applier, Observers};
use crate::raft::log_store::LogStore;
use crate::raft::state_machine::{Published, StateMachine};
use crate::raft::types::{Batches, BatchesContent, TypeConfig, new_entry};
use crate::snapshot::SnapshotDir;
use crate::wal::format::LogId;
use crate::wal::log::{LogSettings, Owner};
use crate::wal::recover;
use crate::wal::writer::Writer;

/// All stores share one disk, so that one store can install the snapshot of another.
#[derive(Default)]
struct Builder {
    disk: SimDisk,
    stores: AtomicU64,
}

/// Stops the log's threads on drop.
struct Guard {
    writer: Writer,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.writer.close();
    }
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, Guard> for Builder {
    async fn build(&self) -> Result<(Guard, LogStore, StateMachine), StorageError<TypeConfig>> {
        let disk = Arc::new(self.disk.clone());
        let dir = PathBuf::from(format!("/{}", self.stores.fetch_add(1, Relaxed)));
        let owner = Owner {
            group_id: 1,
            member_id: 2,
        };
        let settings = LogSettings {
            disk: disk.clone(),
            dir: dir.join("wal"),
            owner,
            segment_size_bytes: 64 << 10,
        };
        let fatal = FatalHook::new(|message| panic!("{message}"));
        let (log, _) = recover::open(settings).unwrap();
        let state = log.state;
        let writer = Writer::start(log, Arc::default(), fatal.clone()).unwrap();
        let log = LogStore::new(writer.clone(), state, 0);
        let snapshots = SnapshotDir::open(disk, dir.join("snapshot"), 1).unwrap();
        let store = cfgstore_store::Store::new();
        let position = Position::initial(store.state());
        let published = Published::new(position);
        let observers = Observers {
            published: published.clone(),
            lessor: Lessor::new(0),
            pending: None,
            counters: Arc::default(),
            fatal: fatal.clone(),
            on_compaction: CompactionHook::default(),
        };
        let machine = StateMachine {
            applier: Applier::start(store, observers).unwrap(),
            published,
            snapshots,
            log: None,
            counters: Arc::default(),
            fatal,
        };
        Ok((Guard { writer }, log, machine))
    }
}

// The paused clock skips the suite's sleeps.
#[tokio::test(start_paused = true)]
async fn openraft_suite() {
    Suite::test_all(Builder::default()).await.unwrap();
}

#[tokio::test]
async fn a_backlog_is_applied_while_it_is_read() {
    const ENTRIES: u64 = 10;
    let (_guard, _, mut machine) = Builder::default().build().await.unwrap();
    let published = machine.published.clone();
    let entry = |index| {
        let log_id = LogId {
            term: 1,
            leader: 2,
            index,
        };
        let content = BatchesContent {
            batches: Vec::new(),
            encoded: vec![0; 1 << 20].into(),
        };
        new_entry(log_id, EntryPayload::Normal(Batches(Arc::new(content))))
    };
    let committed = stream::iter(1..=ENTRIES).map(|index| {
        let waiting = index - published.position().index();
        assert!(waiting <= 3, "{waiting} entries are in memory");
        Ok((entry(index), None))
    });
    machine.apply(committed).await.unwrap();
    assert_eq!(published.position().index(), ENTRIES);
}
