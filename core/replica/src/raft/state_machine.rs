//! openraft's state machine: passes committed entries on to the worker that applies them, and gives out what it has published.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwap;
use cfgstore_common::IgnorePoison;
use cfgstore_store::State;
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::alias::SnapshotOf;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::watch;

use crate::disk::is_out_of_space;
use crate::fatal::FatalHook;
use crate::platform;
use crate::position::Position;
use crate::raft::applier::Applier;
use crate::raft::log_store::LogStore;
use crate::raft::types::{
    BatchReply, Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig, from_wal_id, payload_bytes,
};
use crate::snapshot::{self, SnapshotDir, SnapshotFile, SnapshotInfo};
use crate::stats::{Counters, InProgress};

/// Entries are applied as soon as so many bytes of them were read, or so many of them.
const PORTION_BYTES: usize = 2 << 20;
const PORTION_ENTRIES: usize = 16 << 10;
/// How often a snapshot that was received is taken over while the disk is full.
const RETRY: Duration = Duration::from_secs(1);

/// What others see of the state machine. Clones share it.
#[derive(Clone)]
pub(crate) struct Published(Arc<PublishedInner>);

struct PublishedInner {
    state: ArcSwap<State>,
    position: Mutex<Position>,
    revision: watch::Sender<i64>,
    /// Index of the last entry applied, for whoever decides when to take a checkpoint.
    applied_index: watch::Sender<u64>,
}

impl Published {
    pub(crate) fn new(position: Position) -> Self {
        let revision = watch::Sender::new(position.state.revision());
        let applied_index = watch::Sender::new(position.index());
        let state = ArcSwap::new(position.state.clone());
        Self(Arc::new(PublishedInner {
            state,
            position: Mutex::new(position),
            revision,
            applied_index,
        }))
    }

    /// The newest state: one atomic load.
    pub(crate) fn state(&self) -> Arc<State> {
        self.0.state.load_full()
    }

    /// The newest state with its place in the log.
    pub(crate) fn position(&self) -> Position {
        self.lock().clone()
    }

    /// Told of each new revision, after the state was published.
    pub(crate) fn revision(&self) -> watch::Receiver<i64> {
        self.0.revision.subscribe()
    }

    /// Told of each entry applied, after the state was published.
    pub(crate) fn applied_index(&self) -> watch::Receiver<u64> {
        self.0.applied_index.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Position> {
        self.0.position.lock().ignore_poison()
    }

    pub(super) fn publish(&self, position: Position) {
        #[cfg(test)]
        crate::simulation::published(&position);
        let revision = position.state.revision();
        let index = position.index();
        self.0.state.store(position.state.clone());
        // Freed when it is no longer locked: it may be the last of a whole store, and heartbeats ask for the position.
        let before = std::mem::replace(&mut *self.lock(), position);
        drop(before);
        self.0
            .revision
            .send_if_modified(|seen| std::mem::replace(seen, revision) != revision);
        self.0.applied_index.send_replace(index);
    }
}

/// The state machine, as openraft sees it: what is applied, the [`Applier`] applies.
pub(crate) struct StateMachine {
    pub(crate) applier: Applier,
    pub(crate) published: Published,
    pub(crate) snapshots: SnapshotDir,
    /// The log that the entries come from.
    pub(crate) log: Option<LogStore>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) fatal: FatalHook,
}

impl StateMachine {
    async fn apply_portion(
        &self,
        entries: Vec<Entry>,
        responders: Vec<ApplyResponder<TypeConfig>>,
    ) -> io::Result<()> {
        self.applier.apply(entries).await?;
        for responder in responders {
            // Proposers are answered by the applier, on whichever member they are.
            responder.send(BatchReply::default());
        }
        if let Some(log) = &self.log {
            let position = self.published.position();
            // In a group of one nobody will ever ask for an applied entry again.
            if position.membership.membership().nodes().count() <= 1 {
                log.forget(position.index());
            }
        }
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let position = self.published.position();
        Ok((position.log_id.map(from_wal_id), (*position.membership).clone()))
    }

    async fn apply<Strm>(&mut self, mut committed: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        // All that is committed comes at once, and may not fit into memory.
        let (mut entries, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(next) = committed.next().await {
            let (entry, responder) = next.inspect_err(|error| {
                self.fatal
                    .call(&format!("a committed log entry cannot be read back: {error}"));
            })?;
            bytes += payload_bytes(&entry);
            entries.push(entry);
            responders.extend(responder);
            if bytes >= PORTION_BYTES || entries.len() >= PORTION_ENTRIES {
                let portion = (std::mem::take(&mut entries), std::mem::take(&mut responders));
                self.apply_portion(portion.0, portion.1).await?;
                bytes = 0;
            }
        }
        self.apply_portion(entries, responders).await
    }

    /// Snapshots are written by the maintenance thread, which then asks openraft to take note of the newest one. Only
    /// when a lagging member needs one right now is it built here.
    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let task = if force {
            BuilderTask::Write(self.published.position())
        } else {
            BuilderTask::Announce(self.snapshots.newest()?)
        };
        Some(SnapshotBuilder {
            snapshots: self.snapshots.clone(),
            task,
        })
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            snapshots: self.snapshots.clone(),
            task: BuilderTask::Write(self.published.position()),
        }
    }

    async fn install_snapshot(&mut self, _meta: &SnapshotMeta, file: SnapshotFile) -> io::Result<()> {
        let counters = self.counters.clone();
        let _in_progress = InProgress::new(&counters.snapshot_installs_in_progress);
        let snapshots = self.snapshots.clone();
        let installed = platform::blocking(move || install(&snapshots, &file)).await?;
        self.applier.replace(installed?).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotFile>>> {
        let snapshots = self.snapshots.clone();
        let opened = platform::blocking(move || snapshots.open_newest()).await;
        match opened.and_then(|opened| opened) {
            Ok(Some(opened)) => return Ok(Some(to_snapshot(opened))),
            Ok(None) => {}
            // Returned, it would end Raft, though the next try may well succeed.
            Err(error) => tracing::warn!(%error, "the newest snapshot cannot be opened"),
        }
        // Once the log is purged, Raft counts on there being one. Its file is written when another member needs it, and not at a
        // start, when the disk may be full.
        let is_purged = self.log.as_ref().is_some_and(LogStore::is_purged);
        let position = self.published.position();
        let last = position.log_id.filter(|_| is_purged);
        Ok(last.map(|last| openraft::Snapshot {
            meta: SnapshotMeta {
                last_log_id: Some(from_wal_id(last)),
                last_membership: (*position.membership).clone(),
            },
            snapshot: SnapshotFile::default(),
        }))
    }
}

/// Gives a received file its place among the snapshots, and returns what it holds. From then on a start begins with it,
/// whatever the log still holds.
fn install(snapshots: &SnapshotDir, file: &SnapshotFile) -> io::Result<snapshot::Loaded> {
    if let Some(loaded) = file.take_loaded() {
        let membership = Arc::new(loaded.2.clone());
        while let Err(error) = snapshots.adopt(file, loaded.1, membership.clone()) {
            if !is_out_of_space(&error) {
                return Err(error);
            }
            tracing::error!(%error, "the disk is too full to take over a snapshot; it is tried again");
            std::thread::sleep(RETRY);
        }
        return Ok(loaded);
    }
    // A file that is somebody else's is copied.
    let (store, log_id, membership) =
        snapshot::load(snapshots.disk(), &file.path, snapshots.group_id()).map_err(io::Error::other)?;
    let position = Position {
        log_id: Some(log_id),
        membership: Arc::new(membership.clone()),
        state: Arc::new(store.state()),
    };
    snapshots.write(&position).map_err(io::Error::other)?;
    Ok((store, log_id, membership))
}

fn to_snapshot(info: SnapshotInfo) -> SnapshotOf<TypeConfig, SnapshotFile> {
    let meta = SnapshotMeta {
        last_log_id: Some(from_wal_id(info.log_id)),
        last_membership: (*info.membership).clone(),
    };
    openraft::Snapshot {
        meta,
        snapshot: info.file,
    }
}

enum BuilderTask {
    Write(Position),
    Announce(SnapshotInfo),
}

/// Makes a snapshot of the state as it was when the builder was made.
pub(crate) struct SnapshotBuilder {
    snapshots: SnapshotDir,
    task: BuilderTask,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        let position = match &self.task {
            BuilderTask::Announce(info) => return Ok(to_snapshot(info.clone())),
            BuilderTask::Write(position) => position.clone(),
        };
        let snapshots = self.snapshots.clone();
        let written = platform::blocking(move || snapshots.write(&position)).await?;
        match written.map_err(io::Error::other)? {
            Some(info) => Ok(to_snapshot(info)),
            // Nothing was applied yet: a snapshot of nothing needs no file, and nobody is ever sent one.
            None => Ok(openraft::Snapshot {
                meta: SnapshotMeta::default(),
                snapshot: SnapshotFile::default(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Weak, mpsc};

    use bytes::Bytes;
    use cfgstore_store::codec::RuleItem;
    use cfgstore_store::{NotificationRule, StateHeader, StateLoader, Store};

    use super::*;

    /// A part of a state that tells, when it is freed, whether the position can be read meanwhile.
    struct Witness {
        published: Weak<PublishedInner>,
        can_be_read: mpsc::Sender<bool>,
    }

    impl AsRef<[u8]> for Witness {
        fn as_ref(&self) -> &[u8] {
            b"a rule"
        }
    }

    impl Drop for Witness {
        fn drop(&mut self) {
            let published = self.published.upgrade().expect("it outlives its states");
            let can_be_read = published.position.try_lock().is_ok();
            self.can_be_read.send(can_be_read).unwrap();
        }
    }

    #[test]
    fn the_position_can_be_read_while_a_former_state_is_freed() {
        let published = Published::new(Position::initial(Store::new().state()));
        let (can_be_read, told) = mpsc::channel();
        let witness = Witness {
            published: Arc::downgrade(&published.0),
            can_be_read,
        };
        let mut loader = StateLoader::new(StateHeader::of(&Store::new().state())).unwrap();
        let rule = NotificationRule {
            rule: Bytes::from_owner(witness),
            ..NotificationRule::default()
        };
        let name = "rule".to_owned();
        loader.rule(RuleItem::Notification { name, rule }).unwrap();
        published.publish(Position::initial(loader.finish().unwrap().state()));
        published.publish(Position::initial(Store::new().state()));
        assert_eq!(told.try_iter().collect::<Vec<_>>(), [true]);
    }
}
