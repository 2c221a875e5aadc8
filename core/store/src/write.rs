//! Creates the records of a revision and updates the indexes.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::is_key_lease;

use crate::btree::Route;
use crate::caller::Caller;
use crate::change_log::Commit;
use crate::command::{DeleteRange, Put};
use crate::key::{Key, KeyRange};
use crate::lease::LEASE_COST_BYTES;
use crate::outcome::{DeleteRangeOutcome, PutOutcome};
use crate::queues;
use crate::record::{Record, RecordMeta};
use crate::server_keys;
use crate::state::State;
use crate::tree::Source;

/// Overhead per record in [`State::size_bytes`], for its allocation and its log and index entries.
const RECORD_COST_BYTES: u64 = 100;
/// Overhead per key that has retained records.
const KEY_COST_BYTES: u64 = 48;

/// Records per batch: large enough for bulk index updates, and small enough to stay in the CPU cache.
const BATCH_SIZE: usize = 1_024;

/// The time and author of a command.
#[derive(Clone, Copy)]
pub(crate) struct Origin<'a> {
    pub time_unix_ms: i64,
    pub caller: &'a Caller,
}

/// Performs the writes of one command. They share one revision, which the first write creates.
pub(crate) struct Writer<'a> {
    state: &'a mut State,
    origin: Origin<'a>,
    /// The revision's commit, once there has been a write.
    commit: Option<Commit>,
    /// Number of records written, which is also the next sub-revision.
    written: u32,
    /// Cached result of `view`, cleared by each write.
    view: Option<Arc<State>>,
    /// Determines the ACLs of the nodes that the puts create.
    source: Source,
}

impl<'a> Writer<'a> {
    pub fn new(state: &'a mut State, origin: Origin<'a>) -> Writer<'a> {
        Writer {
            state,
            origin,
            commit: None,
            written: 0,
            view: None,
            source: Source::Keys,
        }
    }

    /// Returns the state, including the writes so far.
    pub fn state(&self) -> &State {
        self.state
    }

    /// Returns a copy of the current state that later writes do not affect.
    pub fn view(&mut self) -> Arc<State> {
        let view = self.view.get_or_insert_with(|| Arc::new(self.state.clone()));
        view.clone()
    }

    /// Puts a key. The put must have passed `check_put_can_run`.
    pub fn put(&mut self, put: &Put) -> PutOutcome {
        let (route, before) = self.state.locate(&put.key);
        let prev = before.clone().filter(|record| !record.is_tombstone());
        let kept = |keeps: bool| if keeps { prev.as_ref() } else { None };
        let lease = kept(put.ignore_lease).map_or(put.lease, Record::lease);
        let value = kept(put.ignore_value).map_or(put.value.as_ref(), Record::value);
        let next = self.next_put(0, &put.key, value, lease, before);
        self.install(&[NextRecord { route, ..next }]);
        PutOutcome {
            revision: self.state.revision,
            prev: prev.filter(|_| put.prev_kv),
        }
    }

    /// Puts the values of old records again, without their leases. The records are in key order.
    pub fn restore(&mut self, old: Vec<Record>) {
        self.source = Source::Rollback;
        let (live, tombstones) = (self.state.live.clone(), self.state.tombstones.clone());
        let (mut live, mut tombstones) = (live.finder(), tombstones.finder());
        self.install_all(old, |writer, offset, old| {
            let key = old.key();
            let before = live.get(key).or_else(|| tombstones.get(key));
            writer.next_put(offset, old.key(), old.value(), 0, before.cloned())
        });
    }

    /// Puts each key that has a value and a lease, and deletes the others, which must be live. The caller has
    /// updated the tree and taken it out of the state.
    pub fn write_all(&mut self, writes: BTreeMap<Key, Option<(Bytes, i64)>>) {
        self.install_all(writes, |writer, offset, (key, put)| {
            let (route, before) = writer.state.locate(key.as_bytes());
            let tombstone = put.is_none();
            let (value, lease) = put.unwrap_or_default();
            let meta = RecordMeta {
                tombstone,
                lease,
                ..RecordMeta::default()
            };
            let next = writer.next(offset, key.as_bytes(), &value, before, meta);
            NextRecord { route, ..next }
        });
    }

    /// Deletes a range of keys, in key order. A range that merely covers keys of the server skips them.
    pub fn delete_range(&mut self, delete: &DeleteRange) -> DeleteRangeOutcome {
        let keys = KeyRange::new(&delete.key, &delete.range_end);
        let mut live: Vec<Record> = self.state.live.records(keys).cloned().collect();
        if server_keys::server_namespace_prefix(keys).is_none() {
            live.retain(|record| !self.state.is_server_key(record.key()));
        }
        let deleted = live.len() as i64;
        let prev = if delete.prev_kv { live.clone() } else { Vec::new() };
        self.delete(live);
        DeleteRangeOutcome {
            revision: self.state.revision,
            deleted,
            prev,
        }
    }

    /// Deletes the keys of live records, which are in key order.
    pub fn delete(&mut self, live: Vec<Record>) {
        let revision = self.revision();
        if let Some(tree) = &mut self.state.tree {
            tree.follow_deletes(&live, revision, self.origin.time_unix_ms);
        }
        let meta = RecordMeta {
            tombstone: true,
            ..RecordMeta::default()
        };
        self.install_all(live, |writer, offset, live| {
            writer.next(offset, live.key(), b"", Some(live.clone()), meta)
        });
    }

    /// Maps each item with `next` and installs the results in batches. The keys must be distinct and sorted.
    fn install_all<T>(
        &mut self,
        items: impl IntoIterator<Item = T, IntoIter: ExactSizeIterator>,
        mut next: impl FnMut(&Writer<'_>, u32, T) -> NextRecord,
    ) {
        let mut items = items.into_iter();
        while items.len() > 0 {
            let batch = (0..).zip(items.by_ref().take(BATCH_SIZE));
            let batch: Vec<NextRecord> = batch.map(|(offset, item)| next(self, offset, item)).collect();
            self.install(&batch);
        }
    }

    /// Returns the revision of the writes. The first write begins it; later ranges of a transaction report
    /// it.
    fn revision(&self) -> i64 {
        self.state.revision + i64::from(self.written == 0)
    }

    fn next_put(
        &self,
        offset: u32,
        key: &[u8],
        value: &[u8],
        lease: i64,
        before: Option<Record>,
    ) -> NextRecord {
        let meta = RecordMeta {
            lease,
            ..RecordMeta::default()
        };
        self.next(offset, key, value, before, meta)
    }

    /// Creates the next record of a key. `meta` supplies the lease and the tombstone flag. `offset` is the
    /// record's index in the batch that has not been installed yet.
    fn next(
        &self,
        offset: u32,
        key: &[u8],
        value: &[u8],
        before: Option<Record>,
        mut meta: RecordMeta,
    ) -> NextRecord {
        meta.mod_revision = self.revision();
        meta.sub = self.written + offset;
        meta.seq = self.state.log.next_seq() + u64::from(offset);
        meta.prev_seq = before.as_ref().map_or(0, Record::seq);
        if !meta.tombstone {
            let live = before.as_ref().filter(|record| !record.is_tombstone());
            meta.create_revision = live.map_or(meta.mod_revision, Record::create_revision);
            meta.version = live.map_or(1, |record| record.version() + 1);
            meta.detached = meta.lease == 0 && live.is_some_and(queues::is_entry);
        }
        let record = Record::new(
            key,
            value,
            &meta,
            self.state.skip_after(before.as_ref()),
            before.as_ref(),
        );
        NextRecord {
            record,
            before,
            route: Route::default(),
        }
    }

    /// Adds records to the state. The keys must be distinct and sorted.
    fn install(&mut self, next: &[NextRecord]) {
        let Some(first) = next.first() else { return };
        self.view = None;
        self.state.revision = first.record.mod_revision();
        self.written += next.len() as u32;
        let Origin { time_unix_ms, caller } = self.origin;
        // Index first, because the change log finds each key's newest change through `live`.
        self.state.index(next);
        let change_log = &mut self.state.change_log;
        let commit = self
            .commit
            .get_or_insert_with(|| change_log.commit(time_unix_ms, caller));
        change_log.push(&self.state.live, next, commit, self.state.feature_level);
        for next in next {
            self.state.written.count(&next.record);
        }
        self.state.log.extend(next);
        if let Some(tree) = &mut self.state.tree {
            for NextRecord { record, .. } in next {
                tree.follow_put(record, time_unix_ms, self.source);
            }
        }
    }
}

/// A record that is about to be the newest of its key.
pub(crate) struct NextRecord {
    pub record: Record,
    /// The key's previous record, live or a tombstone, if it is retained.
    pub before: Option<Record>,
    /// The route to the key among the live records, as far as it is known.
    pub route: Route,
}

impl NextRecord {
    /// Returns the live record that it replaces.
    pub fn replaced(&self) -> Option<&Record> {
        self.before.as_ref().filter(|before| !before.is_tombstone())
    }
}

impl State {
    /// Returns the newest record of a key, live or a tombstone, if one is kept.
    pub(crate) fn newest(&self, key: &[u8]) -> Option<&Record> {
        self.live.get(key).or_else(|| self.tombstones.get(key))
    }

    /// Like [`State::newest`], and also returns the route to the key among the live records.
    fn locate(&self, key: &[u8]) -> (Route, Option<Record>) {
        let (live, route) = self.live.get_with_route(key);
        (route, live.or_else(|| self.tombstones.get(key)).cloned())
    }

    /// Adds records with distinct, sorted keys to every index except the log.
    pub(crate) fn index(&mut self, next: &[NextRecord]) {
        let mut attached: BTreeMap<i64, Vec<(Key, Option<()>)>> = BTreeMap::new();
        for next in next {
            let (record, replaced) = (&next.record, next.replaced());
            self.count(next);
            self.queues.update(record, replaced);
            let lease_before = replaced.map_or(0, Record::lease);
            if lease_before != record.lease() {
                for (lease, change) in [(lease_before, None), (record.lease(), Some(()))] {
                    if lease != 0 {
                        let keys = attached.entry(lease).or_default();
                        keys.push((record.to_key(), change));
                    }
                }
            }
        }
        match next {
            [only] if !only.record.is_tombstone() => {
                self.live.insert_along(&only.route, only.record.clone());
            }
            _ => {
                let records = next.iter().map(|next| &next.record);
                self.live
                    .update(records.map(|record| record.to_change(!record.is_tombstone())));
            }
        }
        let is_or_was_deleted = |next: &&NextRecord| {
            next.record.is_tombstone() || next.before.as_ref().is_some_and(Record::is_tombstone)
        };
        let records = next.iter().filter(is_or_was_deleted).map(|next| &next.record);
        self.tombstones.follow_deletions(records);
        for (lease, keys) in attached {
            // A revoked lease is removed before its keys are deleted.
            if let Some(lease) = self.leases.get_mut(&lease) {
                lease.attached.update(keys);
            }
        }
    }

    pub(crate) fn count(&mut self, next: &NextRecord) {
        let record = &next.record;
        self.record_count += 1;
        self.size_bytes += record_cost_bytes(record);
        if next.before.is_none() {
            self.size_bytes += key_cost_bytes(record);
        }
        if let Some(replaced) = next.replaced() {
            self.live_bytes -= key_cost_bytes(replaced) + record_cost_bytes(replaced);
            self.history_key_bytes += replaced.key().len() as u64;
        }
        self.expiring_bytes += expiring_cost_bytes(record);
        if record.is_tombstone() {
            self.history_key_bytes += record.key().len() as u64;
        } else {
            self.live_bytes += key_cost_bytes(record) + record_cost_bytes(record);
        }
    }
}

pub(crate) fn record_cost_bytes(record: &Record) -> u64 {
    RECORD_COST_BYTES + record.value().len() as u64
}

pub(crate) fn key_cost_bytes(record: &Record) -> u64 {
    KEY_COST_BYTES + record.key().len() as u64
}

/// Returns all that the put of a key that expires may cause, and 0 for another record. Its lease costs more than the
/// tombstone that follows it.
pub(crate) fn expiring_cost_bytes(record: &Record) -> u64 {
    match is_key_lease(record.lease()) {
        true => record_cost_bytes(record) + key_cost_bytes(record) + LEASE_COST_BYTES,
        false => 0,
    }
}
