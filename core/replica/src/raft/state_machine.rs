//! openraft's state machine, which forwards committed entries to the applier and exposes the published state.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwap;
use cfgstore_common::IgnorePoison;
use cfgstore_os::is_out_of_space;
use cfgstore_store::{Auth, State};
use futures_util::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::alias::SnapshotOf;
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::watch;

use crate::fatal::FatalHook;
use crate::platform;
use crate::position::Position;
use crate::raft::applier::Applier;
use crate::raft::log_store::LogStore;
use crate::raft::types::{
    Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig, batches, from_wal_id, payload_bytes,
};
use crate::snapshot::{self, SnapshotDir, SnapshotFile, SnapshotInfo};
use crate::stats::{Counters, InProgress};

/// Size limits of a chunk of entries for the applier.
const CHUNK_BYTES: usize = 2 << 20;
const CHUNK_ENTRIES: usize = 16 << 10;
/// Delay before the installation of a snapshot is retried on a full disk.
const RETRY: Duration = Duration::from_secs(1);
/// Maximum time for which a change of users or roles waits for the commit index to become durable. A full or
/// hanging disk must not keep a member from withdrawing rights.
const COMMIT_SYNC_TIMEOUT: Duration = Duration::from_millis(500);

/// The newest applied state, shared with readers. Clones share it.
#[derive(Clone)]
pub(crate) struct Published(Arc<PublishedInner>);

struct PublishedInner {
    state: ArcSwap<State>,
    position: Mutex<Position>,
    revision: watch::Sender<i64>,
    auth: watch::Sender<Arc<Auth>>,
    /// The highest auth revision at which another member had authentication enabled, or 0.
    enforced_revision: AtomicU64,
    /// Index of the last applied entry.
    applied_index: watch::Sender<u64>,
    membership_changes: watch::Sender<()>,
}

impl Published {
    pub(crate) fn new(position: Position) -> Self {
        let revision = watch::Sender::new(position.state.revision());
        let auth = watch::Sender::new(position.state.auth().clone());
        let applied_index = watch::Sender::new(position.index());
        let state = ArcSwap::new(position.state.clone());
        Self(Arc::new(PublishedInner {
            state,
            position: Mutex::new(position),
            revision,
            auth,
            enforced_revision: AtomicU64::new(0),
            applied_index,
            membership_changes: watch::Sender::new(()),
        }))
    }

    /// Returns the newest state with one atomic load.
    pub(crate) fn state(&self) -> Arc<State> {
        self.0.state.load_full()
    }

    /// Reads the newest state briefly, without the cost of a reference count.
    pub(crate) fn inspect<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.0.state.load())
    }

    /// Returns the newest state with its log position.
    pub(crate) fn position(&self) -> Position {
        self.lock().clone()
    }

    /// Subscribes to the revision, which is updated after the state is published.
    pub(crate) fn revision(&self) -> watch::Receiver<i64> {
        self.0.revision.subscribe()
    }

    /// Subscribes to the users and roles, which are updated after the state is published.
    pub(crate) fn auth(&self) -> watch::Receiver<Arc<Auth>> {
        self.0.auth.subscribe()
    }

    /// Records that another member has authentication enabled at this [`Auth::revision`].
    pub(crate) fn note_enforced(&self, auth_revision: u64) {
        self.0.enforced_revision.fetch_max(auth_revision, SeqCst);
    }

    /// See [`Member::is_outdated`](crate::Member::is_outdated).
    pub(crate) fn is_outdated(&self, auth: &Auth) -> bool {
        // Enabling keeps the revision and disabling increases it, so these pairs are in the order of the log.
        (auth.revision(), auth.is_enabled()) < (self.0.enforced_revision.load(SeqCst), true)
    }

    /// Subscribes to the applied index, which is updated after the state is published.
    pub(crate) fn applied_index(&self) -> watch::Receiver<u64> {
        self.0.applied_index.subscribe()
    }

    /// Subscribes to the publication of positions with a new membership.
    pub(crate) fn membership_changes(&self) -> watch::Receiver<()> {
        self.0.membership_changes.subscribe()
    }

    fn lock(&self) -> MutexGuard<'_, Position> {
        self.0.position.lock().ignore_poison()
    }

    pub(super) fn publish(&self, position: Position) {
        #[cfg(test)]
        crate::simulation::published(&position);
        let revision = position.state.revision();
        let index = position.index();
        let auth = position.state.auth().clone();
        let membership_id = *position.membership.log_id();
        self.0.state.store(position.state.clone());
        // The old position is dropped outside the lock. It may be the last reference to a whole store, and
        // heartbeats need the lock.
        let before = std::mem::replace(&mut *self.lock(), position);
        let auth_changed = !Arc::ptr_eq(before.state.auth(), &auth);
        if *before.membership.log_id() != membership_id {
            self.0.membership_changes.send_replace(());
        }
        drop(before);
        if auth_changed {
            self.0.auth.send_replace(auth);
        }
        self.0
            .revision
            .send_if_modified(|seen| std::mem::replace(seen, revision) != revision || auth_changed);
        self.0.applied_index.send_replace(index);
    }
}

/// The state machine for openraft. It delegates to the [`Applier`].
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
    async fn apply_chunk(
        &self,
        entries: Vec<Entry>,
        responders: Vec<ApplyResponder<TypeConfig>>,
    ) -> io::Result<()> {
        // A restarted member serves the state at its durable commit index until it finds a leader. That state
        // must not bring back rights that the member had already withdrawn.
        if let Some(log) = &self.log
            && entries
                .iter()
                .flat_map(batches)
                .any(|batch| batch.0.summary.changes_auth)
            && let Ok(synced) = tokio::time::timeout(COMMIT_SYNC_TIMEOUT, log.sync_committed()).await
        {
            synced?;
        }
        self.applier.apply(entries).await?;
        for responder in responders {
            // The reply is empty, because the applier of the proposing member sends the real results.
            responder.send(());
        }
        if let Some(log) = &self.log {
            let position = self.published.position();
            // A single-member cluster never reads an applied entry again.
            if position.membership.membership().nodes().count() <= 1 {
                log.discard(position.index());
            } else {
                log.applied(position.index());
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
        // The stream contains all committed entries, which may not fit in memory.
        let (mut entries, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(next) = committed.next().await {
            let (entry, responder) = next.inspect_err(|error| {
                self.fatal
                    .call(&format!("a committed log entry cannot be read back: {error}"));
            })?;
            bytes += payload_bytes(&entry);
            entries.push(entry);
            responders.extend(responder);
            if bytes >= CHUNK_BYTES || entries.len() >= CHUNK_ENTRIES {
                let chunk = (std::mem::take(&mut entries), std::mem::take(&mut responders));
                self.apply_chunk(chunk.0, chunk.1).await?;
                bytes = 0;
            }
        }
        self.apply_chunk(entries, responders).await
    }

    /// Normally the maintenance worker writes a snapshot, and this builder only reports it to openraft. The
    /// builder writes a snapshot itself only when a lagging member needs one immediately (`force`).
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
            // Returning the error would stop Raft, although the next attempt may succeed.
            Err(error) => tracing::warn!(%error, "the newest snapshot cannot be opened"),
        }
        // Raft requires a snapshot once the log has been purged, so return a placeholder. The file is written
        // when another member needs it, because the disk may be full at startup.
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

/// Moves a received file into the snapshot directory and returns its contents. Later starts use this
/// snapshot, regardless of what the log contains.
fn install(snapshots: &SnapshotDir, file: &SnapshotFile) -> io::Result<snapshot::Loaded> {
    if let Some(loaded) = file.take_loaded() {
        let membership = Arc::new(loaded.2.clone());
        while let Err(error) = snapshots.adopt(file, loaded.1, membership.clone()) {
            if !is_out_of_space(&error) {
                return Err(error);
            }
            tracing::error!(%error, "the disk is too full to install a snapshot; retrying");
            std::thread::sleep(RETRY);
        }
        return Ok(loaded);
    }
    // A file that did not arrive through a transfer belongs to another store, so it is copied.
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

/// Builds a snapshot of the state at the time when the builder was created.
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
            // No entry has been applied. An empty snapshot is never sent, so it needs no file.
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

    /// Part of a state that reports on drop whether the position is unlocked.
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
            let published = self
                .published
                .upgrade()
                .expect("the publisher outlives its states");
            let can_be_read = published.position.try_lock().is_ok();
            self.can_be_read.send(can_be_read).unwrap();
        }
    }

    #[test]
    fn the_position_can_be_read_while_a_former_state_is_freed() {
        let published = Published::new(Position::initial(Store::new().state()));
        let (can_be_read, results) = mpsc::channel();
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
        assert_eq!(results.try_iter().collect::<Vec<_>>(), [true]);
    }
}
