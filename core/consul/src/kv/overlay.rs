//! Runs the operations of a Consul transaction on a snapshot, and finds the writes that have the same effect on the
//! store.
//!
//! Consul lets a transaction write a key twice and read its own writes, which the store's transactions do not. So the
//! operations first write into an [`Overlay`] in memory. Only its final state is sent to the store.
//!
//! A *name* is a key as Consul's clients see it, and a *tree* is all names with a prefix. The *holder* is the session
//! that has locked an entry, and the *lock index* counts how often the entry was locked.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::RequestOp;

use super::calls::{delete, put};
use super::entry::{Holder, KvEntry, SideRecord, check_result_size};
use super::layout::{Layout, complement, single_key_range, to_range_list};
use super::operation::{Operation, Verb};
use super::snapshot::Snapshot;
use crate::response::ApiError;

/// Stands for the revision that the commit will have.
pub(super) const PENDING_REVISION: i64 = -1;

/// Why an operation fails. `wording.rs` has Consul's sentence for each.
#[derive(Debug, PartialEq)]
pub(super) enum Failure {
    NoKeyGiven,
    NoSessionGiven,
    UnknownSession,
    StaleSet,
    StaleDeletion,
    AlreadyLocked,
    LockDelayed,
    NotHolder,
    KeyMissing,
    KeyExists,
    NoIndexToCheck,
    OtherIndex { current: i64 },
    NoSessionToCheck,
    OtherSession { current: String },
}

impl Failure {
    /// Returns whether the operation itself is wrong. The other failures are conditions that do not hold, such as a
    /// stale index. A single `PUT` or `DELETE` answers those with `false` instead of an error.
    pub fn is_invalid(&self) -> bool {
        matches!(
            self,
            Failure::NoKeyGiven | Failure::NoSessionGiven | Failure::UnknownSession
        )
    }
}

pub(super) struct Overlay<'a> {
    /// The snapshot in which single keys are looked up.
    keys: &'a Snapshot,
    /// The snapshot from which `get-tree` lists. It may be the same as `keys`.
    trees: &'a Snapshot,
    /// The live sessions that the operations name.
    sessions: &'a HashMap<String, Holder>,
    /// The entries that the operations have written so far, by name. `None` is a deletion.
    written: BTreeMap<Bytes, Option<KvEntry>>,
    /// The prefixes that `delete-tree` has removed. An entry in `written` is newer than these deletions.
    deleted_trees: Vec<&'a [u8]>,
    pub results: Vec<KvEntry>,
    /// The failed operations, by their positions.
    pub failures: Vec<(usize, Failure)>,
}

impl<'a> Overlay<'a> {
    /// Applies all operations in order. It goes on after a failed one, so that every failure is reported.
    pub fn run(
        operations: &'a [Operation],
        [keys, trees]: [&'a Snapshot; 2],
        sessions: &'a HashMap<String, Holder>,
    ) -> Result<Overlay<'a>, ApiError> {
        let mut overlay = Overlay {
            keys,
            trees,
            sessions,
            written: BTreeMap::new(),
            deleted_trees: Vec::new(),
            results: Vec::new(),
            failures: Vec::new(),
        };
        for (position, operation) in operations.iter().enumerate() {
            if let Err(failure) = overlay.apply(operation) {
                overlay.failures.push((position, failure));
            }
            check_result_size(&overlay.results)?;
        }
        Ok(overlay)
    }

    fn is_untouched(&self, name: &[u8]) -> bool {
        !self.written.contains_key(name) && !self.deleted_trees.iter().any(|start| name.starts_with(start))
    }

    /// Returns an entry as the next operation sees it.
    fn entry(&self, name: &[u8]) -> Option<KvEntry> {
        if self.is_untouched(name) {
            self.keys.entry(name)
        } else {
            self.written.get(name).cloned().flatten()
        }
    }

    fn apply(&mut self, operation: &'a Operation) -> Result<(), Failure> {
        let name = operation.name.as_bytes();
        let old = self.entry(name);
        let has_index = |entry: &KvEntry| u64::try_from(entry.modify_index) == Ok(operation.index);
        let holder = old.as_ref().and_then(|old| old.side.holder.clone());
        let lock_index = old.as_ref().map_or(0, |old| old.side.lock_index);
        let is_holder = holder
            .as_ref()
            .is_some_and(|holder| holder.session == operation.session);

        match (operation.verb, old) {
            // For a missing key, the expected index is 0.
            (Verb::Cas, None) if operation.index != 0 => return Err(Failure::StaleSet),
            (Verb::Cas, Some(old)) if !has_index(&old) => return Err(Failure::StaleSet),
            // As in Consul, a plain write resets the lock index to 0, and keeps the holder.
            (Verb::Set | Verb::Cas, old) => self.set(operation, old, 0, holder),

            (Verb::Lock | Verb::Unlock, _) if operation.session.is_empty() => {
                return Err(Failure::NoSessionGiven);
            }
            (Verb::Lock, old) => {
                let new_holder = self
                    .sessions
                    .get(&operation.session)
                    .ok_or(Failure::UnknownSession)?;
                if holder.is_some() && !is_holder {
                    return Err(Failure::AlreadyLocked);
                }
                // Only a new acquisition counts, and not a repeated one by the holder.
                let lock_index = lock_index.saturating_add(u64::from(!is_holder));
                self.set(operation, old, lock_index, Some(Box::new(new_holder.clone())));
            }
            (Verb::Unlock, old) if is_holder => self.set(operation, old, lock_index, None),
            (Verb::Unlock, _) => return Err(Failure::NotHolder),

            (Verb::DeleteCas, Some(old)) if !has_index(&old) => return Err(Failure::StaleDeletion),
            (Verb::Delete | Verb::DeleteCas, _) => {
                self.written.insert(Bytes::copy_from_slice(name), None);
            }
            (Verb::DeleteTree, _) => {
                self.written.retain(|written, _| !written.starts_with(name));
                self.deleted_trees.push(name);
            }

            (Verb::Get | Verb::GetOrEmpty, Some(old)) => self.results.push(old),
            (Verb::Get, None) => return Err(Failure::KeyMissing),
            (Verb::GetOrEmpty, None) => self.results.push(KvEntry {
                name: Bytes::copy_from_slice(name),
                ..KvEntry::default()
            }),
            (Verb::GetTree, _) => self.list_tree(name),

            (Verb::CheckIndex, None) => return Err(Failure::NoIndexToCheck),
            (Verb::CheckIndex, Some(old)) if !has_index(&old) => {
                let current = self.index_for_message(&old);
                return Err(Failure::OtherIndex { current });
            }
            (Verb::CheckSession, None) => return Err(Failure::NoSessionToCheck),
            (Verb::CheckSession, Some(old)) if old.session() != operation.session => {
                let current = old.session().to_owned();
                return Err(Failure::OtherSession { current });
            }
            (Verb::CheckIndex | Verb::CheckSession, Some(old)) => self.push_result_without_value(old),
            (Verb::CheckNotExists, Some(_)) => return Err(Failure::KeyExists),
            (Verb::CheckNotExists, None) => {}
        }
        Ok(())
    }

    /// Returns an entry's index for a message. One that this transaction has written shows the next revision.
    fn index_for_message(&self, entry: &KvEntry) -> i64 {
        match entry.modify_index {
            PENDING_REVISION => self.keys.at.revision + 1,
            index => index,
        }
    }

    /// Writes the operation's value and flags, unless the entry would stay the same.
    fn set(
        &mut self,
        operation: &Operation,
        old: Option<KvEntry>,
        lock_index: u64,
        holder: Option<Box<Holder>>,
    ) {
        let name = Bytes::copy_from_slice(operation.name.as_bytes());
        // A key that is deleted and set again is only overwritten, so it keeps the index of its creation.
        let create_index = self
            .keys
            .entry(&name)
            .map_or(PENDING_REVISION, |stored| stored.create_index);
        let mut new = KvEntry {
            name,
            value: operation.value.clone(),
            side: SideRecord {
                flags: operation.flags,
                lock_index,
                holder,
            },
            create_index,
            modify_index: old.as_ref().map_or(PENDING_REVISION, |old| old.modify_index),
            is_leased: false,
        };
        // `new` has the old `modify_index` so far, so that this compares only the content.
        if old.as_ref() != Some(&new) {
            new.modify_index = PENDING_REVISION;
            self.written.insert(new.name.clone(), Some(new.clone()));
        }
        self.push_result_without_value(new);
    }

    /// Adds an entry to the results without its value, which only the result of a read has.
    fn push_result_without_value(&mut self, entry: KvEntry) {
        let value = Bytes::new();
        self.results.push(KvEntry { value, ..entry });
    }

    /// Adds the entries whose names begin with `start` to the results, including this transaction's own writes.
    fn list_tree(&mut self, start: &[u8]) {
        let stored = self
            .trees
            .entries(start)
            .filter(|entry| self.is_untouched(&entry.name));
        let written = self
            .written
            .values()
            .flatten()
            .filter(|entry| entry.name.starts_with(start));
        let mut found = Vec::from_iter(stored.chain(written.cloned()));
        found.sort_by(|left, right| left.name.cmp(&right.name));
        self.results.append(&mut found);
    }

    /// Returns the store's operations, of which no two write the same key.
    pub fn store_writes(&self, layout: &Layout) -> Vec<RequestOp> {
        let mut writes = Vec::new();
        let mut put_keys = Vec::new();
        for (name, new) in &self.written {
            let old = self.keys.entry(name);
            let Some(new) = new else {
                if old.is_some() {
                    writes.push(delete(single_key_range(layout.key(name))));
                }
                if self.keys.side_records.contains_key(name) {
                    writes.push(delete(single_key_range(layout.side_record_key(name))));
                }
                continue;
            };

            put_keys.push(single_key_range(layout.key(name)));
            writes.push(put(layout.key(name), new.value.clone()));

            // The side record is the second key that holds an entry's flags, lock index and holder. A put of the value
            // alone resets the first two and keeps the holder, so the record is written only if that is not enough.
            let after_plain_put = SideRecord {
                holder: old.and_then(|old| old.side.holder),
                ..SideRecord::default()
            };
            if new.side == after_plain_put {
                continue;
            }
            if new.side == SideRecord::default() {
                writes.push(delete(single_key_range(layout.side_record_key(name))));
            } else {
                writes.push(put(layout.side_record_key(name), new.side.encode()));
            }
        }

        // The deleted trees must leave out the keys that were put afterwards.
        let trees = self.deleted_trees.iter();
        let trees =
            KeyRanges::from_pairs(trees.flat_map(|start| to_range_list(&layout.value_ranges_below(start))));
        let deleted = trees.intersection(&complement(&KeyRanges::from_pairs(put_keys)));
        writes.extend(to_range_list(&deleted).into_iter().map(delete));
        writes
    }
}
