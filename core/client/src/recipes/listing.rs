//! Lists the holders and waiters of locks, reader-writer locks and semaphores.
//!
//! The store keeps no such list. Each caller has keys on its lease below the lock's name, so this file reads those
//! keys, groups them by lock, and works out from their order who holds it.

mod read;

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_common::namespace::LOCK_PREFIX;
use cfgstore_proto::mvccpb::KeyValue;

use super::holders::{holds_permit, holds_read_write};
use super::keys::{PARTICIPANTS, WAITING, WRITERS};
use crate::client::Client;
use crate::error::Result;
use crate::lock::parse_holder;
use crate::lock_holder::LockHolder;

/// The keys of the other recipes contain one of these. An exclusive lock may have `##share` in its name.
const OTHER_RECIPES: [&str; 6] = [
    "##latch/",
    "##barrier/",
    "##queue/",
    "##share/holds/",
    "##share/participants/",
    "##share/state/",
];

/// Each kind of lock has its own names.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LockKind {
    /// See [`Client::lock`].
    Exclusive,
    /// See [`Client::read_lock`].
    ReadWrite,
    /// See [`Client::semaphore`].
    Semaphore,
}

/// How a caller holds a reader-writer lock, or wants to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LockMode {
    /// Together with other readers.
    Read,
    /// Alone.
    Write,
}

/// A lock that has callers.
#[derive(Debug, Clone)]
pub struct ListedLock {
    /// The name, without the client's prefix.
    pub name: Bytes,
    /// What kind of lock it is.
    pub kind: LockKind,
    /// The holders, in order of arrival.
    pub holders: Vec<LockCaller>,
    /// The waiters, in order of arrival. A reader that waits for its upgrade is also a holder.
    pub waiters: Vec<LockCaller>,
}

/// A holder or a waiter.
#[derive(Debug, Clone)]
pub struct LockCaller {
    /// The fencing token that it has, or will have.
    pub token: i64,
    /// Revoking this lease removes the caller.
    pub lease: i64,
    /// Only for a reader-writer lock.
    pub mode: Option<LockMode>,
    /// Who it is. That is unknown for a client of etcd, and if an older client, agent or member took part.
    pub process: Option<LockHolder>,
}

/// What a key says about its caller.
#[derive(Clone, Copy, PartialEq)]
enum KeyRole {
    /// It takes part, and the key's value describes it.
    Caller,
    /// It is a writer of a reader-writer lock, or waits for a permit.
    Marked,
}

/// The lock to which a key belongs.
struct KeyPlace {
    name: Bytes,
    kind: LockKind,
    role: KeyRole,
}

/// The keys of one lock, by [`KeyRole`].
#[derive(Default)]
struct LockKeys {
    callers: Vec<KeyValue>,
    marked: Vec<KeyValue>,
}

impl Client {
    /// Lists the locks whose names begin with `prefix`, by name and at one revision. It omits those that this client
    /// may not read, and fails with [`Denied`](crate::ErrorKind::Denied) if it may read no such name.
    pub async fn locks(&self, prefix: &[u8]) -> Result<Vec<ListedLock>> {
        let prefix = self.keyspace().joined(prefix)?;
        let is_wanted = |key: &Bytes| place_of(key).is_some_and(|place| place.name.starts_with(&prefix));
        let keys = read::leased_keys(self, &[LOCK_PREFIX, &prefix].concat(), is_wanted).await?;

        let mut locks: BTreeMap<(Bytes, LockKind), LockKeys> = BTreeMap::new();
        for kv in keys {
            let Some(place) = place_of(&kv.key) else { continue };
            let entries = locks.entry((place.name, place.kind)).or_default();
            match place.role {
                KeyRole::Caller => entries.callers.push(kv),
                KeyRole::Marked => entries.marked.push(kv),
            }
        }

        let listed = locks
            .into_iter()
            .map(|((name, kind), entries)| entries.into_lock(self.keyspace().strip(name), kind));
        Ok(listed.collect())
    }
}

/// Finds the lock to which a key belongs. The key is `NAME/LEASE` for an exclusive lock, and `NAME##KIND/SET/LEASE` for
/// the others. Returns `None` for a key that says nothing about the callers of a lock.
fn place_of(key: &Bytes) -> Option<KeyPlace> {
    let path = key.strip_prefix(LOCK_PREFIX)?;
    let (queue, lease) = path.split_at(path.iter().rposition(|&byte| byte == b'/')? + 1);
    if lease.is_empty() || !lease.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }

    let find = |mark: &str| queue.windows(mark.len()).position(|part| part == mark.as_bytes());
    let place = |name_bytes: usize, kind, role| KeyPlace {
        name: key.slice_ref(&queue[..name_bytes]),
        kind,
        role,
    };
    for (mark, kind, marked_set) in [
        ("##rwlock/", LockKind::ReadWrite, WRITERS),
        ("##semaphore/", LockKind::Semaphore, WAITING),
    ] {
        let Some(name_bytes) = find(mark) else { continue };
        return match &queue[name_bytes + mark.len()..] {
            set if set == PARTICIPANTS.as_bytes() => Some(place(name_bytes, kind, KeyRole::Caller)),
            set if set == marked_set.as_bytes() => Some(place(name_bytes, kind, KeyRole::Marked)),
            _ => None,
        };
    }

    if OTHER_RECIPES.into_iter().any(|mark| find(mark).is_some()) {
        return None;
    }
    Some(place(queue.len() - 1, LockKind::Exclusive, KeyRole::Caller))
}

impl LockKeys {
    fn into_lock(mut self, name: Bytes, kind: LockKind) -> ListedLock {
        self.callers.sort_by_key(|caller| caller.create_revision);
        let mut lock = ListedLock {
            name,
            kind,
            holders: Vec::new(),
            waiters: Vec::new(),
        };
        for (index, caller) in self.callers.iter().enumerate() {
            match kind {
                LockKind::Exclusive => lock.add(caller, None, index == 0),
                LockKind::Semaphore => lock.add(caller, None, holds_permit(caller, &self.marked)),
                LockKind::ReadWrite => self.add_reader_or_writer(caller, &mut lock),
            }
        }
        lock
    }

    fn add_reader_or_writer(&self, caller: &KeyValue, lock: &mut ListedLock) {
        let holds = holds_read_write(caller, &self.callers, &self.marked);
        let Some(writing_since) = self.writing_since(caller) else {
            return lock.add(caller, Some(LockMode::Read), holds);
        };
        if writing_since == caller.create_revision {
            return lock.add(caller, Some(LockMode::Write), holds);
        }

        // A reader has asked for an upgrade. It has that once the readers that came before its request have left.
        let is_in_the_way = |other: &KeyValue| {
            other.lease != caller.lease
                && other.create_revision < writing_since
                && self.writing_since(other) != Some(other.create_revision)
        };
        let is_upgraded = !self.callers.iter().any(is_in_the_way);
        if !is_upgraded {
            lock.add(caller, Some(LockMode::Read), true);
        }
        lock.add(caller, Some(LockMode::Write), is_upgraded);
    }

    /// Returns the revision at which a caller of a reader-writer lock joined the writers.
    fn writing_since(&self, caller: &KeyValue) -> Option<i64> {
        let entry = self.marked.iter().find(|writer| writer.lease == caller.lease)?;
        Some(entry.create_revision)
    }
}

impl ListedLock {
    fn add(&mut self, entry: &KeyValue, mode: Option<LockMode>, holds: bool) {
        let caller = LockCaller {
            token: entry.create_revision,
            lease: entry.lease,
            mode,
            process: parse_holder(&entry.value),
        };
        if holds {
            self.holders.push(caller);
        } else {
            self.waiters.push(caller);
        }
    }
}
