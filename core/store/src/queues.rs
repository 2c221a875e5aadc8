//! The queues of locks and elections.
//!
//! To acquire the lock `name`, a client puts a *queue entry*: the key `name/<lease in hexadecimal>`, attached
//! to that lease. The oldest entry holds the lock. This index finds an entry's predecessor in O(log n),
//! regardless of how many other keys start with the name.

use std::cmp::Ordering;

use crate::key::Key;
use crate::map::Map;
use crate::record::Record;
use crate::state::State;

/// Maximum length of a lease id in hexadecimal.
const MAX_LEASE_DIGITS: usize = 16;

/// All queue entries, sorted by queue and then by age.
#[derive(Clone, Default)]
pub(crate) struct Queues(Map<QueueEntry, ()>);

/// Entries are ordered by queue (the key up to its last slash), then by create revision.
#[derive(Clone)]
struct QueueEntry {
    key: Key,
    create_revision: i64,
}

impl QueueEntry {
    fn of(record: &Record) -> QueueEntry {
        QueueEntry {
            key: record.shared_key().clone(),
            create_revision: record.create_revision(),
        }
    }

    fn order(&self) -> (&[u8], i64, &[u8]) {
        (queue_of(&self.key), self.create_revision, self.key.as_bytes())
    }
}

impl Ord for QueueEntry {
    fn cmp(&self, other: &QueueEntry) -> Ordering {
        self.order().cmp(&other.order())
    }
}

impl PartialOrd for QueueEntry {
    fn partial_cmp(&self, other: &QueueEntry) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for QueueEntry {
    fn eq(&self, other: &QueueEntry) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for QueueEntry {}

fn split(key: &[u8]) -> (&[u8], &[u8]) {
    let slash = key.iter().rposition(|byte| *byte == b'/');
    key.split_at(slash.map_or(0, |slash| slash + 1))
}

fn queue_of(key: &Key) -> &[u8] {
    split(key.as_bytes()).0
}

/// Returns whether a key ends with a slash and a hexadecimal number without leading zeros.
fn is_entry_key(key: &[u8]) -> bool {
    let (queue, lease) = split(key);
    let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    !queue.is_empty()
        && (1..=MAX_LEASE_DIGITS).contains(&lease.len())
        && lease[0] != b'0'
        && lease.iter().all(is_digit)
}

/// Returns whether a live record is a queue entry.
///
/// A key enters the queue when it is attached to a lease and stays until it is deleted, so detaching it does
/// not release the lock. The record has its own flag for this, because its predecessors may be compacted.
pub(crate) fn is_entry(record: &Record) -> bool {
    (record.lease() != 0 || record.is_detached()) && is_entry_key(record.key())
}

impl Queues {
    /// Updates the index for a new record and the live record that it reentries.
    pub fn update(&mut self, record: &Record, replaced: Option<&Record>) {
        match (replaced.filter(|replaced| is_entry(replaced)), is_entry(record)) {
            (Some(replaced), false) => {
                self.0.remove(&QueueEntry::of(replaced));
            }
            (None, true) => {
                self.0.insert(QueueEntry::of(record), ());
            }
            _ => {}
        }
    }
}

impl State {
    /// Returns the entry that holds the lock or leads the election `name`, if any.
    pub fn first_in_queue(&self, name: &[u8]) -> Option<&Record> {
        let from = bound(name, i64::MIN);
        let (first, ()) = self.queues.0.range(from.clone()..).next()?;
        // If this queue is empty, the entry found belongs to another queue.
        (queue_of(&first.key) == queue_of(&from.key)).then(|| self.get(first.key.as_bytes()))?
    }

    /// Returns the newest entry of the queue `name` that was created before `create_revision`, if any.
    pub fn next_before_in_queue(&self, name: &[u8], create_revision: i64) -> Option<&Record> {
        let entries = bound(name, i64::MIN)..bound(name, create_revision);
        let (before, ()) = self.queues.0.range(entries).next_back()?;
        self.get(before.key.as_bytes())
    }
}

impl Record {
    /// Returns whether the record is an entry of the queue `name` with a lease.
    pub fn is_in_queue(&self, name: &[u8]) -> bool {
        let (queue, _) = split(self.key());
        self.lease() != 0 && is_entry_key(self.key()) && queue.strip_suffix(b"/") == Some(name)
    }
}

/// Returns a lower bound for the queue's entries created at or after `create_revision`. Its key is a strict
/// prefix of theirs, so it sorts first.
fn bound(name: &[u8], create_revision: i64) -> QueueEntry {
    QueueEntry {
        key: Key::copy_from(&[name, b"/"].concat()),
        create_revision,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::Caller;
    use crate::command::{Command, DeleteRange, LeaseGrant, Put};
    use crate::store::Store;

    fn put(store: &mut Store, key: &str, lease: i64) -> i64 {
        let put = Put {
            key: key.to_owned().into(),
            lease,
            ..Put::default()
        };
        store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
        store.state().revision()
    }

    fn delete(store: &mut Store, key: &str) {
        let delete = DeleteRange {
            key: key.to_owned().into(),
            ..DeleteRange::default()
        };
        store
            .apply(0, &Caller::default(), &Command::DeleteRange(delete))
            .unwrap();
    }

    fn key(record: Option<&Record>) -> Option<String> {
        record.map(|record| String::from_utf8(record.key().to_vec()).unwrap())
    }

    #[test]
    fn entries_are_found_by_age_among_other_keys() {
        let mut store = Store::new();
        for id in [0x1f, 0x2, 0xa0] {
            let grant = Command::LeaseGrant(LeaseGrant { id, ttl_secs: 60 });
            store.apply(0, &Caller::default(), &grant).unwrap();
        }
        // These keys are not entries of the lock `l`: they have other names, are nested, or have no lease.
        for (other, lease) in [
            ("l/x", 2),
            ("l/02", 2),
            ("l/2/2", 2),
            ("m/2", 2),
            ("l/3", 0),
            ("k/1f", 31),
        ] {
            put(&mut store, other, lease);
        }
        assert_eq!(key(store.state().first_in_queue(b"l")), None);
        let first = put(&mut store, "l/a0", 0xa0);
        let second = put(&mut store, "l/1f", 0x1f);
        let third = put(&mut store, "l/2", 0x2);
        // Changing an entry's value or lease does not move it.
        put(&mut store, "l/a0", 0);
        put(&mut store, "l/a0", 0x2);
        let before = |store: &Store, revision| key(store.state().next_before_in_queue(b"l", revision));
        assert_eq!(key(store.state().first_in_queue(b"l")).unwrap(), "l/a0");
        assert_eq!(before(&store, first), None);
        assert_eq!(before(&store, second).unwrap(), "l/a0");
        assert_eq!(before(&store, third).unwrap(), "l/1f");
        delete(&mut store, "l/1f");
        assert_eq!(before(&store, third).unwrap(), "l/a0");
        delete(&mut store, "l/a0");
        assert_eq!(before(&store, third), None);
        assert_eq!(key(store.state().first_in_queue(b"l")).unwrap(), "l/2");
        assert_eq!(key(store.state().first_in_queue(b"l/2")).unwrap(), "l/2/2");
    }
}
