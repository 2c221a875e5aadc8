//! Runs Consul's operations on a snapshot, and finds the writes that have the same effect on the store.
//!
//! Consul lets a transaction write a key twice and read its own writes, which the store's transactions do not.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::RequestOp;

use super::calls::{delete, put};
use super::entry::{Entry, Holder, Side, check_size};
use super::layout::{Layout, pairs, single, without};
use super::operation::{Operation, Verb};
use super::snapshot::Snapshot;
use crate::response::{Refusal, quoted};

/// Stands for the revision that the commit will have.
pub(super) const PENDING: i64 = -1;

/// Why an operation fails, in Consul's words.
#[derive(Debug, PartialEq)]
pub(super) enum Failure {
    /// A condition does not hold. Outside a transaction, that is the answer `false`.
    Lost(String),
    Invalid(String),
}

pub(super) struct Overlay<'a> {
    /// Has the keys that the operations name.
    keys: &'a Snapshot,
    /// Has the keys below their prefixes.
    trees: &'a Snapshot,
    /// The live sessions that the operations name.
    sessions: &'a HashMap<String, Holder>,
    written: BTreeMap<Bytes, Option<Entry>>,
    deleted_trees: Vec<&'a [u8]>,
    pub results: Vec<Entry>,
    pub failures: Vec<(usize, Failure)>,
}

impl<'a> Overlay<'a> {
    pub fn run(
        operations: &'a [Operation],
        [keys, trees]: [&'a Snapshot; 2],
        sessions: &'a HashMap<String, Holder>,
    ) -> Result<Overlay<'a>, Refusal> {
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
            check_size(&overlay.results)?;
        }
        Ok(overlay)
    }

    fn is_untouched(&self, name: &[u8]) -> bool {
        !self.written.contains_key(name) && !self.deleted_trees.iter().any(|start| name.starts_with(start))
    }

    fn entry(&self, name: &[u8]) -> Option<Entry> {
        match self.is_untouched(name) {
            true => self.keys.entry(name),
            false => self.written.get(name).cloned().flatten(),
        }
    }

    fn apply(&mut self, operation: &'a Operation) -> Result<(), Failure> {
        let (name, key) = (operation.name.as_bytes(), quoted(&operation.name));
        let old = self.entry(name);
        let lost = |text| Err(Failure::Lost(text));
        let has_index = |entry: &Entry| u64::try_from(entry.modify_index) == Ok(operation.index);
        let (holder, lock_index) = match &old {
            Some(old) => (old.side.holder.clone(), old.side.lock_index),
            None => (None, 0),
        };
        let is_holder = holder
            .as_ref()
            .is_some_and(|own| own.session == operation.session);
        match (operation.verb, old) {
            (Verb::Cas, old) if !old.as_ref().map_or(operation.index == 0, has_index) => {
                return lost(format!("failed to set key {key}, index is stale"));
            }
            (Verb::Set | Verb::Cas, old) => self.set(operation, old, 0, holder),
            (Verb::Lock | Verb::Unlock, _) if operation.session.is_empty() => {
                return Err(Failure::Invalid("missing session".to_owned()));
            }
            (Verb::Lock, old) => {
                let Some(new) = self.sessions.get(&operation.session) else {
                    let id = quoted(&operation.session);
                    return Err(Failure::Invalid(format!("invalid session {id}")));
                };
                if holder.is_some() && !is_holder {
                    return lost(format!("failed to lock key {key}, lock is already held"));
                }
                let lock_index = lock_index.saturating_add(u64::from(!is_holder));
                self.set(operation, old, lock_index, Some(Box::new(new.clone())));
            }
            (Verb::Unlock, old) if is_holder => self.set(operation, old, lock_index, None),
            (Verb::Unlock, _) => {
                return lost(format!(
                    "failed to unlock key {key}, lock isn't held, or is held by another session"
                ));
            }
            (Verb::DeleteCas, Some(old)) if !has_index(&old) => {
                return lost(format!("failed to delete key {key}, index is stale"));
            }
            (Verb::Delete | Verb::DeleteCas, _) => {
                drop(self.written.insert(Bytes::copy_from_slice(name), None))
            }
            (Verb::DeleteTree, _) => {
                self.written.retain(|own, _| !own.starts_with(name));
                self.deleted_trees.push(name);
            }
            (Verb::Get | Verb::GetOrEmpty, Some(old)) => self.results.push(old),
            (Verb::Get, None) => return lost(format!("key {key} doesn't exist")),
            (Verb::GetOrEmpty, None) => self.results.push(Entry {
                name: Bytes::copy_from_slice(name),
                ..Entry::default()
            }),
            (Verb::GetTree, _) => self.list(name),
            (Verb::CheckIndex, None) => {
                return lost(format!("failed to check index, key {key} doesn't exist"));
            }
            (Verb::CheckIndex, Some(old)) if !has_index(&old) => {
                let (now, wanted) = (self.shown_index(&old), operation.index);
                return lost(format!(
                    "failed index check for key {key}, current modify index {now} != {wanted}"
                ));
            }
            (Verb::CheckSession, None) => {
                return lost(format!("failed to check session, key {key} doesn't exist"));
            }
            (Verb::CheckSession, Some(old)) if old.session() != operation.session => {
                let (now, wanted) = (quoted(old.session()), quoted(&operation.session));
                return lost(format!(
                    "failed session check for key {key}, current session {now} != {wanted}"
                ));
            }
            (Verb::CheckIndex | Verb::CheckSession, Some(old)) => self.report(old),
            (Verb::CheckNotExists, Some(_)) => return lost(format!("key {key} exists")),
            (Verb::CheckNotExists, None) => {}
        }
        Ok(())
    }

    fn shown_index(&self, entry: &Entry) -> i64 {
        match entry.modify_index {
            PENDING => self.keys.at.revision + 1,
            index => index,
        }
    }

    fn set(
        &mut self,
        operation: &Operation,
        old: Option<Entry>,
        lock_index: u64,
        holder: Option<Box<Holder>>,
    ) {
        let name = Bytes::copy_from_slice(operation.name.as_bytes());
        // A key that is deleted and set again is only overwritten.
        let create_index = self
            .keys
            .entry(&name)
            .map_or(PENDING, |stored| stored.create_index);
        let mut new = Entry {
            name,
            value: operation.value.clone(),
            side: Side {
                flags: operation.flags,
                lock_index,
                holder,
            },
            create_index,
            modify_index: old.as_ref().map_or(PENDING, |old| old.modify_index),
            is_leased: false,
        };
        if old.as_ref() != Some(&new) {
            new.modify_index = PENDING;
            self.written.insert(new.name.clone(), Some(new.clone()));
        }
        self.report(new);
    }

    /// Only the result of a read has the value.
    fn report(&mut self, entry: Entry) {
        let value = Bytes::new();
        self.results.push(Entry { value, ..entry });
    }

    fn list(&mut self, start: &[u8]) {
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
        found.sort_by(|a, b| a.name.cmp(&b.name));
        self.results.append(&mut found);
    }

    /// Returns the store's operations, of which no two write the same key.
    pub fn writes(&self, layout: &Layout) -> Vec<RequestOp> {
        let (mut writes, mut put_keys) = (Vec::new(), Vec::new());
        for (name, new) in &self.written {
            let old = self.keys.entry(name);
            let Some(new) = new else {
                writes.extend(old.map(|_| delete(single(layout.key(name)))));
                let has_side = self.keys.sides.contains_key(name);
                writes.extend(has_side.then(|| delete(single(layout.side(name)))));
                continue;
            };
            put_keys.push(single(layout.key(name)));
            writes.push(put(layout.key(name), new.value.clone()));
            let after_plain_put = Side {
                holder: old.and_then(|old| old.side.holder),
                ..Side::default()
            };
            if new.side != after_plain_put {
                writes.push(match new.side == Side::default() {
                    true => delete(single(layout.side(name))),
                    false => put(layout.side(name), new.side.encode()),
                });
            }
        }
        let trees = self.deleted_trees.iter();
        let trees = KeyRanges::from_pairs(trees.flat_map(|start| pairs(&layout.values_below(start))));
        let deleted = trees.intersection(&without(&KeyRanges::from_pairs(put_keys)));
        writes.extend(pairs(&deleted).into_iter().map(delete));
        writes
    }
}
