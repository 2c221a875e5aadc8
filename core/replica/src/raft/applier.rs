//! The worker that applies committed entries to the store, publishes the state and completes proposals.
//!
//! It has its own thread, so a slow command cannot delay Raft's heartbeats, elections or appends. Raft hands
//! it the committed entries in chunks.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cfgstore_store::{Command, Outcome, Store};
use openraft::EntryPayload;
use tokio::sync::{mpsc, oneshot};

use crate::compaction::CompactionHook;
use crate::fatal::FatalHook;
use crate::leadership::Leader;
use crate::lease::lessor::Lessor;
use crate::platform::{self, Worker};
use crate::position::Position;
use crate::proposal::pending::Pending;
use crate::raft::state_machine::Published;
use crate::raft::types::{
    Batch, BatchReply, Batches, Entry, LogId, StoredMembership, from_wal_id, to_wal_id,
};
use crate::snapshot;
use crate::stats::Counters;

enum Work {
    /// Applies entries, in their order.
    Apply(Vec<Entry>),
    /// Replaces the state with that of a snapshot.
    Replace(Box<snapshot::Loaded>),
}

struct Task {
    work: Work,
    done: oneshot::Sender<io::Result<()>>,
}

/// The components that the applier notifies.
pub(crate) struct Observers {
    pub(crate) published: Published,
    pub(crate) lessor: Lessor,
    /// `None` in tests that make no proposals.
    pub(crate) pending: Option<Pending>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) fatal: FatalHook,
    pub(crate) on_compaction: CompactionHook,
}

/// Handle to the worker. Raft owns it, so the worker stops with Raft. Proposals that are still pending then
/// fail with an unknown outcome.
pub(crate) struct Applier(mpsc::UnboundedSender<Task>);

impl Applier {
    /// Starts the worker with the state that was published last.
    pub(crate) fn start(store: Store, observers: Observers) -> io::Result<Applier> {
        // Raft waits for each result, so the channel holds at most one task.
        let (sender, mut tasks) = mpsc::unbounded_channel::<Task>();
        let position = observers.published.position();
        let mut state = Applying {
            store,
            log_id: position.log_id.map(from_wal_id),
            membership: position.membership,
            observers,
        };
        Worker::start("cfgstore-apply", async move {
            while let Some(Task { work, done }) = tasks.recv().await {
                let result = match work {
                    Work::Apply(entries) => state.apply(entries),
                    Work::Replace(loaded) => {
                        state.replace(*loaded);
                        Ok(())
                    }
                };
                // Raft may have stopped.
                let _ = done.send(result);
            }
        })?;
        Ok(Applier(sender))
    }

    async fn run(&self, work: Work) -> io::Result<()> {
        let gone = || io::Error::other("the worker that applies log entries has stopped");
        let (done, doing) = oneshot::channel();
        self.0.send(Task { work, done }).map_err(|_| gone())?;
        doing.await.unwrap_or_else(|_| Err(gone()))
    }

    /// Applies committed entries, in their order, and returns when the state that holds them is published.
    pub(crate) async fn apply(&self, entries: Vec<Entry>) -> io::Result<()> {
        self.run(Work::Apply(entries)).await
    }

    /// Publishes the state of a snapshot, and continues from there.
    pub(crate) async fn replace(&self, loaded: snapshot::Loaded) -> io::Result<()> {
        self.run(Work::Replace(Box::new(loaded))).await
    }
}

struct Applying {
    store: Store,
    log_id: Option<LogId>,
    membership: Arc<StoredMembership>,
    observers: Observers,
}

impl Applying {
    fn position(&self) -> Position {
        Position {
            log_id: self.log_id.as_ref().map(to_wal_id),
            membership: self.membership.clone(),
            state: Arc::new(self.store.state()),
        }
    }

    /// Applies entries. A panic is fatal, because it means that an invariant of the state machine is broken:
    /// continuing could serve wrong data, and the entry would fail on every member.
    fn apply(&mut self, entries: Vec<Entry>) -> io::Result<()> {
        for entry in entries {
            catch_unwind(AssertUnwindSafe(|| self.apply_entry(&entry))).map_err(|_| {
                let message = format!(
                    "applying log entry {} panicked; the state machine cannot continue",
                    entry.log_id.index
                );
                self.observers.fatal.call(&message);
                io::Error::other(message)
            })?;
        }
        Ok(())
    }

    fn apply_entry(&mut self, entry: &Entry) {
        let started = Instant::now();
        let batches: &[Batch] = match &entry.payload {
            EntryPayload::Normal(Batches(content)) => &content.batches,
            EntryPayload::Blank => &[],
            EntryPayload::Membership(membership) => {
                let is_member = |id| membership.get_node(&id).is_some();
                let was_member = |id| self.membership.membership().get_node(&id).is_some();
                self.observers.counters.prune_peers(was_member, is_member);
                let membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.membership = Arc::new(membership);
                &[]
            }
        };
        let is_compaction = |batch: &Batch| {
            let mut commands = batch.0.commands.iter();
            commands.any(|(_, command)| matches!(command, Command::Compact(_)))
        };
        let replaced = batches.iter().any(is_compaction).then(|| self.store.state());
        let replies: Vec<BatchReply> = batches.iter().map(|batch| self.apply_batch(batch)).collect();
        self.log_id = Some(entry.log_id);
        // The lessor is updated before the state is published, so that every visible lease has a deadline.
        // The state is published before clients get responses, so that they can read their writes.
        let leader = Leader {
            term: entry.log_id.leader_id.term,
            id: entry.log_id.leader_id.node_id,
        };
        self.observers.lessor.follow(leader, || self.store.state());
        for (batch, reply) in batches.iter().zip(&replies) {
            self.notify_observers(batch, reply);
        }
        self.observers.published.publish(self.position());
        let published = Instant::now();
        self.observers.counters.applied(published - started);
        if let Some(replaced) = replaced {
            // After a compaction, this may be the last reference to millions of records.
            platform::free(replaced);
        }
        let Some(pending) = &self.observers.pending else {
            return;
        };
        if batches.is_empty() {
            pending.applied(leader.term, None, BatchReply::default());
        }
        for (Batch(batch), mut reply) in batches.iter().zip(replies) {
            reply.applying = Some(started..published);
            pending.applied(leader.term, Some(batch.origin), reply);
        }
    }

    fn apply_batch(&mut self, batch: &Batch) -> BatchReply {
        let commands = &batch.0.commands;
        if commands.is_empty() {
            self.store.pass_time(batch.0.time_unix_ms);
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for (caller, command) in commands {
            #[cfg(test)]
            requests::run_hook(caller);
            let before = matches!(command, Command::Compact(_)).then(|| self.store.state());
            let result = self.store.apply(batch.0.time_unix_ms, caller, command);
            if let (Some(before), Ok(_)) = (before, &result) {
                let revision = self.store.state().compact_revision();
                self.observers.on_compaction.call(before, revision);
            }
            let revision = match &result {
                Ok(Outcome::Put(put)) => put.revision,
                Ok(Outcome::DeleteRange(delete)) => delete.revision,
                Ok(Outcome::Txn(txn)) => txn.revision,
                Ok(_) | Err(_) => self.store.revision(),
            };
            outcomes.push((result, revision));
        }
        BatchReply {
            outcomes,
            applying: None,
        }
    }

    fn notify_observers(&self, batch: &Batch, reply: &BatchReply) {
        let Observers { lessor, counters, .. } = &self.observers;
        for ((_, command), (result, _)) in batch.0.commands.iter().zip(&reply.outcomes) {
            match (command, result) {
                (_, Ok(Outcome::LeaseGrant { id, ttl_secs })) => {
                    counters.leases_granted.fetch_add(1, Relaxed);
                    counters
                        .lease_ttl
                        .record(Duration::from_secs(ttl_secs.unsigned_abs()));
                    lessor.granted(*id, *ttl_secs);
                }
                (_, Ok(Outcome::LeaseRevoke)) => {
                    counters.leases_revoked.fetch_add(1, Relaxed);
                    if let Some(id) = command.revoked_lease() {
                        lessor.revoked(id);
                    }
                }
                (Command::Compact(_), Ok(_)) => {
                    let time = u64::try_from(batch.0.time_unix_ms).unwrap_or(0);
                    counters.last_compaction_unix_ms.store(time, Relaxed);
                }
                _ => {}
            }
        }
    }

    fn replace(&mut self, (store, log_id, membership): snapshot::Loaded) {
        self.store = store;
        self.log_id = Some(from_wal_id(log_id));
        self.membership = Arc::new(membership);
        self.observers.lessor.follow_another();
        self.observers.published.publish(self.position());
        self.observers.counters.snapshots_installed.fetch_add(1, Relaxed);
        if let Some(pending) = &self.observers.pending {
            pending.snapshot_installed(log_id.term);
        }
    }
}

/// Test hooks, triggered by the client name of a command.
#[cfg(test)]
pub(crate) mod requests {
    use std::sync::Barrier;

    use cfgstore_store::Caller;

    pub(crate) const BREAK: &str = "test: break the state machine";
    pub(crate) const MEET: &str = "test: wait for three members and the test";

    /// Barrier for three members and the test.
    pub(crate) static MEETING: Barrier = Barrier::new(4);

    pub(super) fn run_hook(caller: &Caller) {
        match caller.client.as_deref() {
            Some(BREAK) => panic!("broken on request"),
            Some(MEET) => drop(MEETING.wait()),
            _ => {}
        }
    }
}
