//! Carries out a transaction of Consul's key-value API with optimistic concurrency.
//!
//! An attempt reads the keys that the operations name, runs the operations on an [`Overlay`] in memory, and commits the
//! resulting writes on the condition that nothing that it has read has changed. Otherwise it is repeated. A *tree* is
//! all keys with a prefix.
//!
//! A *name* is a key as Consul's clients see it. Its *records* are further keys of the store: the *side record* with
//! its flags and the session that holds it, and its lock-delay.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use cfgstore_client::StoreRevision;
use cfgstore_discovery::Caller;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::compare::TargetUnion::ModRevision;
use cfgstore_proto::etcdserverpb::{RequestOp, TxnRequest};
use tokio::time::{Instant, sleep};

use super::Kv;
use super::calls::{self, CALL_TIMEOUT, MAX_OPERATIONS, ReadMode, compare_equal, compare_no_put_after};
use super::entry::{Holder, KvEntry};
use super::layout::{KeyRange, single_key_range, to_range_list};
use super::operation::{Operation, Verb};
use super::overlay::{Failure, Overlay, PENDING_REVISION};
use super::snapshot::Snapshot;
use crate::request::Request;
use crate::response::ApiError;
use crate::session::is_lock_delayed;

/// The results, or the operations that failed with their positions.
pub(super) type TransactionResult = Result<Vec<KvEntry>, Vec<(usize, Failure)>>;

/// The operations of one request, and the keys that they need to read.
struct Transaction<'a> {
    kv: &'a Kv,
    caller: &'a dyn Caller,
    operations: &'a [Operation],
    read_mode: ReadMode,
    /// The names outside trees, and whether the caller sees their records.
    names: Vec<(&'a [u8], bool)>,
    /// The ranges that the `get-tree` operations read.
    trees: Vec<KeyRange>,
}

impl Kv {
    /// Runs the operations atomically. The outer error refuses the request, and the inner one lists failed operations.
    pub(super) async fn transact(
        &self,
        request: &Request,
        operations: &[Operation],
    ) -> Result<TransactionResult, ApiError> {
        let nameless = find_failures(operations, |operation| {
            (operation.name.is_empty() && !operation.verb.applies_to_tree()).then_some(Failure::NoKeyGiven)
        });
        if !nameless.is_empty() {
            return Ok(Err(nameless));
        }

        // Find out which keys have to be read. A caller without restrictions of its own has those of the host.
        let readable = request
            .caller
            .readable()
            .await?
            .or_else(|| self.watcher.readable());
        let readable = readable.as_deref();
        let layout = &self.layout;
        let mut names = BTreeSet::new();
        let mut trees = Vec::new();
        for operation in operations {
            let name = operation.name.as_bytes();
            match operation.verb {
                Verb::GetTree => trees.extend(to_range_list(&layout.list_ranges(name, readable))),
                Verb::DeleteTree => {}
                verb if verb.is_write() || layout.is_visible(name) => {
                    if verb.is_write() {
                        layout.check_writable(&operation.name)?;
                    }
                    names.insert((name, layout.may_read_records(name, readable)));
                }
                // A read of a name that this API hides finds nothing.
                _ => {}
            }
        }

        let has_writes = operations.iter().any(|operation| operation.verb.is_write());
        let transaction = Transaction {
            kv: self,
            caller: &*request.caller,
            operations,
            read_mode: ReadMode {
                // Skip the leader's confirmation if this process knows the present revision itself, or if a read-only
                // transaction accepts stale data.
                is_serializable: request.applied_revision.is_some()
                    || (!has_writes && request.query.has("stale")),
                keys_only: false,
            },
            names: Vec::from_iter(names),
            trees: to_range_list(&KeyRanges::from_pairs(trees)),
        };

        let is_large = !transaction.trees.is_empty() || operations.len() > 8;
        let _permit = self
            .watcher
            .acquire_permit(if is_large {
                &self.list_permits
            } else {
                &self.lookup_permits
            })
            .await?;
        transaction.run().await
    }
}

impl Transaction<'_> {
    /// Repeats the attempt with random, growing pauses until it meets no conflict.
    async fn run(&self) -> Result<TransactionResult, ApiError> {
        let start = Instant::now();
        let mut pause = Duration::from_micros(500);
        while start.elapsed() < CALL_TIMEOUT {
            if let Some(outcome) = self.try_commit().await? {
                return Ok(outcome);
            }
            sleep(pause.mul_f64(rand::random())).await;
            pause = (2 * pause).min(Duration::from_millis(50));
        }
        Err(ApiError::too_many_requests(
            "nothing was written, because other clients keep changing the same keys; try again later",
        ))
    }

    fn operations_with_verb(&self, verb: Verb) -> impl Iterator<Item = &Operation> {
        self.operations
            .iter()
            .filter(move |operation| operation.verb == verb)
    }

    /// Makes one attempt. Returns `None` if it must be repeated, because a key has changed since it was read.
    async fn try_commit(&self) -> Result<Option<TransactionResult>, ApiError> {
        let layout = &self.kv.layout;
        let sessions = self.live_sessions().await?;
        let snapshot = self.read_snapshot().await?;
        // Releasing a lock changes its key, so the attempt starts again with a new snapshot.
        if self.release_abandoned_locks(&snapshot).await? {
            return Ok(None);
        }

        // After its holder has ended, a key cannot be locked for a while. Such failures replace all others.
        let delayed = find_failures(self.operations, |operation| {
            let delay = snapshot.lock_delays.get(operation.name.as_bytes());
            let has_to_wait =
                operation.verb == Verb::Lock && delay.is_some_and(|delay| is_lock_delayed(&delay.value));
            has_to_wait.then_some(Failure::LockDelayed)
        });
        let overlay = Overlay::run(self.operations, [&snapshot; 2], &sessions)?;
        let writes = overlay.store_writes(layout);
        let mut results = overlay.results;
        let failures = if delayed.is_empty() {
            overlay.failures
        } else {
            delayed
        };
        if writes.is_empty() || !failures.is_empty() {
            self.check_write_permission().await?;
            return Ok(Some(if failures.is_empty() {
                Ok(results)
            } else {
                Err(failures)
            }));
        }

        let response = calls::write(self.caller, &self.commit_request(&snapshot, writes)).await?;
        if !response.succeeded {
            return Ok(None);
        }
        let committed = StoreRevision::from(response.header);
        self.kv.watcher.record_own_write(committed.revision);

        for tree in self.operations_with_verb(Verb::DeleteTree) {
            // A failure does not matter, because a record that remains has no effect.
            let _ = self
                .remove_side_records(tree.name.as_bytes(), committed.revision)
                .await;
        }

        // The commit has read the trees anew, so the results are made again from those.
        if !self.trees.is_empty() {
            let mut stored = Vec::new();
            let fresh_results = calls::collect_keys(response.responses, &mut stored).and_then(|()| {
                let trees = Snapshot::new(layout, committed, stored);
                Ok(Overlay::run(self.operations, [&snapshot, &trees], &sessions)?.results)
            });
            // This fails if a tree has just outgrown the size limit. An error would hide that the commit has happened,
            // so the results from before the commit are returned instead.
            results = fresh_results.unwrap_or(results);
        }

        fill_in_revision(&mut results, committed.revision);
        Ok(Some(Ok(results)))
    }

    /// Reads the named keys with their records, and the trees.
    async fn read_snapshot(&self) -> Result<Snapshot, ApiError> {
        let layout = &self.kv.layout;
        let named = self.names.iter().flat_map(|&(name, may_read_records)| {
            let records = may_read_records.then(|| layout.record_range_of(name));
            records.into_iter().chain([single_key_range(layout.key(name))])
        });
        let ranges = KeyRanges::from_pairs(named.chain(self.trees.iter().cloned()));
        let (at, stored) = calls::read(self.caller, &to_range_list(&ranges), self.read_mode).await?;
        Ok(Snapshot::new(layout, at, stored))
    }

    /// Returns the transaction that makes `writes`, unless a named key or its records have changed since
    /// `snapshot`.
    fn commit_request(&self, snapshot: &Snapshot, writes: Vec<RequestOp>) -> TxnRequest {
        let layout = &self.kv.layout;
        // The trees of `get-tree` get no comparison, because etcd's comparisons cannot detect a deleted key in a range.
        // They need none, as no write depends on them. The commit reads them again instead, so that the results are
        // atomic with the writes. The revision 0 means the newest.
        let tree_reads = self
            .trees
            .iter()
            .map(|pair| calls::range(pair.clone(), ReadMode::default(), 0));
        let mut commit = calls::unconditional_txn(tree_reads.chain(writes));

        for &(name, may_read_records) in &self.names {
            commit.compare.push(compare_equal(
                layout.key(name),
                ModRevision(snapshot.mod_revision(name)),
            ));
            if may_read_records {
                commit.compare.push(compare_no_put_after(
                    layout.record_range_of(name),
                    snapshot.at.revision,
                ));
            }
        }
        commit
    }

    /// Returns the live sessions that the `lock` operations name. A session may still end before the commit. It then
    /// gets the key, and the background cleanup releases the key right afterwards.
    async fn live_sessions(&self) -> Result<HashMap<String, Holder>, ApiError> {
        let mut live = HashMap::new();
        for Operation { session: id, .. } in self.operations_with_verb(Verb::Lock) {
            if !live.contains_key(id)
                && let Some(session) = self.kv.sessions.find_permitted(self.caller, id).await?
            {
                live.insert(id.clone(), session.holder(self.kv.layout.prefix()));
            }
        }
        Ok(live)
    }

    /// Frees the keys that are to be locked if their holder has ended, in case no host has done that yet. Returns
    /// whether it has freed one.
    async fn release_abandoned_locks(&self, snapshot: &Snapshot) -> Result<bool, ApiError> {
        let mut has_released = false;
        for wanted in self.operations_with_verb(Verb::Lock) {
            if let Some(entry) = snapshot.entry(wanted.name.as_bytes())
                && let Some(holder) = &entry.side.holder
                && holder.session != wanted.session
            {
                has_released |= self.kv.sessions.release_if_ended(&entry.name, holder).await?;
            }
        }
        Ok(has_released)
    }

    /// Checks the permission for the writes when none is sent to the store. A caller who lacks it must get a refusal,
    /// and not the answer `false`.
    async fn check_write_permission(&self) -> Result<(), ApiError> {
        let writing = self
            .operations
            .iter()
            .filter(|operation| operation.verb.is_write());
        let ranges = writing.flat_map(|operation| match operation.verb {
            Verb::DeleteTree => to_range_list(&self.kv.layout.value_ranges_below(operation.name.as_bytes())),
            _ => vec![single_key_range(self.kv.layout.key(operation.name.as_bytes()))],
        });
        calls::check_writable(self.caller, Vec::from_iter(ranges), "its keys").await
    }

    /// Removes the side records of a deleted tree, one by one. A range deletion would also remove cfgstore's native
    /// locks, which share that range. Records written since `deleted_at` stay.
    async fn remove_side_records(&self, start: &[u8], deleted_at: i64) -> Result<(), ApiError> {
        let layout = &self.kv.layout;
        let read_mode = ReadMode {
            keys_only: true,
            ..self.read_mode
        };
        let (at, stored) = calls::read(self.caller, &[layout.record_range_below(start)], read_mode).await?;
        let side_records = Snapshot::new(layout, at, stored).side_records.into_iter();
        let stale =
            side_records.filter(|(name, side)| name.starts_with(start) && side.mod_revision < deleted_at);

        for chunk in Vec::from_iter(stale.map(|(_, side)| side)).chunks(MAX_OPERATIONS) {
            let guards = chunk
                .iter()
                .map(|side| compare_no_put_after(single_key_range(side.key.clone()), at.revision));
            let request = TxnRequest {
                compare: guards.collect(),
                ..calls::unconditional_txn(
                    chunk
                        .iter()
                        .map(|side| calls::delete(single_key_range(side.key.clone()))),
                )
            };
            calls::write(self.caller, &request).await?;
        }
        Ok(())
    }
}

/// Gives the entries that the transaction has written the revision of its commit.
fn fill_in_revision(results: &mut [KvEntry], revision: i64) {
    for entry in results {
        for index in [&mut entry.create_index, &mut entry.modify_index] {
            if *index == PENDING_REVISION {
                *index = revision;
            }
        }
    }
}

/// Returns the operations for which `find_failure` returns a failure, with their positions.
fn find_failures(
    operations: &[Operation],
    find_failure: impl Fn(&Operation) -> Option<Failure>,
) -> Vec<(usize, Failure)> {
    let failures = operations.iter().map(find_failure).enumerate();
    Vec::from_iter(failures.filter_map(|(position, failure)| Some((position, failure?))))
}
