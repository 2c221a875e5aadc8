//! Lists the holders and waiters of locks, reader-writer locks and semaphores.
//!
//! The store keeps no such list. Each caller has keys on its lease below the lock's name, so this file reads those
//! keys, groups them by lock, and works out from their order who holds it.
//!
//! ```text
//! NAME/LEASE                          a caller of an exclusive lock; the oldest holds it
//! NAME##rwlock/participants/LEASE     a reader or a writer
//! NAME##rwlock/writers/LEASE          that caller writes, or wants to
//! NAME##semaphore/participants/LEASE  a caller of a semaphore
//! NAME##semaphore/waiting/LEASE       that caller has no permit yet
//! ```

mod read;

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_common::namespace::LOCK_PREFIX;
use cfgstore_proto::mvccpb::KeyValue;

use super::holders::{holds_permit, holds_read_write};
use super::keys::{PARTICIPANTS, WAITING, WRITERS};
use crate::client::Client;
use crate::error::Result;
use crate::lock::{LockKind, parse_holder};
use crate::lock_holder::LockHolder;

/// The keys of latches, barriers, queues and shared work contain one of these, and are not listed. The folders of
/// shared work are spelt out, because an exclusive lock may have `##share` in its name.
const OTHER_RECIPE_INFIXES: [&str; 6] = [
    "##latch/",
    "##barrier/",
    "##queue/",
    "##share/holds/",
    "##share/participants/",
    "##share/state/",
];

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
    /// The kind of the lock.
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
    /// Who it is. That is unknown for a client of etcd, and if the store is etcd.
    pub process: Option<LockHolder>,
}

/// The meaning of a key for the caller on whose lease it is.
#[derive(Clone, Copy, PartialEq)]
enum KeyRole {
    /// The caller holds the lock or waits for it, and the key's value describes the caller.
    Caller,
    /// The caller is a writer of a reader-writer lock, or waits for a permit.
    WriterOrWaiter,
}

/// The lock to which a key belongs, and the key's role in it.
struct ParsedKey {
    name: Bytes,
    kind: LockKind,
    role: KeyRole,
}

/// The keys of one lock, by [`KeyRole`].
#[derive(Default)]
struct LockKeys {
    callers: Vec<KeyValue>,
    writers_or_waiters: Vec<KeyValue>,
}

impl Client {
    /// Lists the locks whose names begin with `prefix`, by name and at one revision. It omits those that this client
    /// may not read, and fails with [`Denied`](crate::ErrorKind::Denied) if it may read no such name.
    pub async fn locks(&self, prefix: &[u8]) -> Result<Vec<ListedLock>> {
        let prefix = self.keyspace().joined(prefix)?;
        let is_wanted = |key: &Bytes| parse_key(key).is_some_and(|parsed| parsed.name.starts_with(&prefix));
        let keys = read::read_leased_keys(self, &[LOCK_PREFIX, &prefix].concat(), is_wanted).await?;

        let mut locks: BTreeMap<(Bytes, LockKind), LockKeys> = BTreeMap::new();
        for kv in keys {
            let Some(parsed) = parse_key(&kv.key) else {
                continue;
            };
            let entries = locks.entry((parsed.name, parsed.kind)).or_default();
            match parsed.role {
                KeyRole::Caller => entries.callers.push(kv),
                KeyRole::WriterOrWaiter => entries.writers_or_waiters.push(kv),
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
fn parse_key(key: &Bytes) -> Option<ParsedKey> {
    let path = key.strip_prefix(LOCK_PREFIX)?;
    let (queue, lease) = path.split_at(path.iter().rposition(|&byte| byte == b'/')? + 1);
    if lease.is_empty() || !lease.iter().all(u8::is_ascii_hexdigit) {
        return None;
    }

    let find = |infix: &str| {
        queue
            .windows(infix.len())
            .position(|part| part == infix.as_bytes())
    };
    let parsed = |name_bytes: usize, kind, role| ParsedKey {
        name: key.slice_ref(&queue[..name_bytes]),
        kind,
        role,
    };
    for (infix, kind, second_set) in [
        ("##rwlock/", LockKind::ReadWrite, WRITERS),
        ("##semaphore/", LockKind::Semaphore, WAITING),
    ] {
        let Some(name_bytes) = find(infix) else { continue };
        return match &queue[name_bytes + infix.len()..] {
            set if set == PARTICIPANTS.as_bytes() => Some(parsed(name_bytes, kind, KeyRole::Caller)),
            set if set == second_set.as_bytes() => Some(parsed(name_bytes, kind, KeyRole::WriterOrWaiter)),
            _ => None,
        };
    }

    if OTHER_RECIPE_INFIXES
        .into_iter()
        .any(|infix| find(infix).is_some())
    {
        return None;
    }
    Some(parsed(queue.len() - 1, LockKind::Exclusive, KeyRole::Caller))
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
            // The last argument says whether the caller holds the lock. Only a reader-writer lock has a mode.
            match kind {
                LockKind::Exclusive => lock.add(caller, None, index == 0),
                LockKind::Semaphore => lock.add(caller, None, holds_permit(caller, &self.writers_or_waiters)),
                LockKind::ReadWrite => self.add_reader_or_writer(caller, &mut lock),
            }
        }
        lock
    }

    fn add_reader_or_writer(&self, caller: &KeyValue, lock: &mut ListedLock) {
        let holds = holds_read_write(caller, &self.callers, &self.writers_or_waiters);
        let Some(writing_since) = self.writing_since(caller) else {
            return lock.add(caller, Some(LockMode::Read), holds);
        };
        // A caller that asked to write from the start has created both its keys in one revision.
        if writing_since == caller.create_revision {
            return lock.add(caller, Some(LockMode::Write), holds);
        }

        // A reader has asked for an upgrade. It gets the upgrade once the readers that came before its request have
        // left. Callers that asked to write from the start do not delay it.
        let blocks_upgrade = |other: &KeyValue| {
            other.lease != caller.lease
                && other.create_revision < writing_since
                && self.writing_since(other) != Some(other.create_revision)
        };
        let is_upgraded = !self.callers.iter().any(blocks_upgrade);
        if !is_upgraded {
            // While it waits for the upgrade, it still holds the lock as a reader.
            let holds_as_reader = true;
            lock.add(caller, Some(LockMode::Read), holds_as_reader);
        }
        lock.add(caller, Some(LockMode::Write), is_upgraded);
    }

    /// Returns the revision at which a caller of a reader-writer lock joined the writers.
    fn writing_since(&self, caller: &KeyValue) -> Option<i64> {
        let entry = self
            .writers_or_waiters
            .iter()
            .find(|writer| writer.lease == caller.lease)?;
        Some(entry.create_revision)
    }
}

impl ListedLock {
    /// Adds a caller to the holders if `holds` is true, and otherwise to the waiters.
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
