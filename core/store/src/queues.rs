//! The queues of locks and elections.
//!
//! To acquire the lock `name`, a client puts a *queue entry*: the key `name/<lease in hexadecimal>`, attached
//! to that lease. The oldest entry holds the lock. This index finds an entry's predecessor in O(log n),
//! regardless of how many other keys start with the name.

use std::cmp::Ordering;

use crate::command::{Range, SortOrder, SortTarget};
use crate::key::{Key, KeyRange};
use crate::map::Map;
use crate::outcome::RangeOutcome;
use crate::range::sort;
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
            key: record.to_key(),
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
    /// Updates the index for a new record and the live record that it replaces.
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

    /// Serves a read from the index if it sorts exactly the entries of one queue by age, as clients do to find
    /// their predecessor. Returns `None` for other reads.
    pub(crate) fn range_of_queue(&self, range: &Range, limit: usize) -> Option<RangeOutcome> {
        let is_by_age = range.sort_target == SortTarget::Create
            && range.sort_order != SortOrder::None
            && [
                range.min_mod_revision,
                range.max_mod_revision,
                range.min_create_revision,
            ] == [0; 3]
            && !range.count_only
            && self.is_current(range.revision);
        if !is_by_age {
            return None;
        }
        let name = range.key.strip_suffix(b"/")?;
        let before = |revision| self.queues.0.range(bound(name, i64::MIN)..bound(name, revision));
        let count = before(i64::MAX).len();
        if range.range_end.strip_suffix(b"0") != Some(name)
            || count != self.keys_covered(KeyRange::new(&range.key, &range.range_end))
        {
            return None;
        }
        let mut entries = match range.max_create_revision {
            0 => before(i64::MAX),
            newest => before(newest.saturating_add(1)),
        };
        let more = entries.len() > limit;
        let mut next = || match range.sort_order {
            SortOrder::Descend => entries.next_back(),
            _ => entries.next(),
        };
        let mut records: Vec<&Record> = Vec::new();
        while let Some((entry, ())) = next() {
            // Entries of the same age are in key order in both directions, so the limit must not split them yet.
            if records
                .get(limit - 1)
                .is_some_and(|last| last.create_revision() != entry.create_revision)
            {
                break;
            }
            records.push(self.get(entry.key.as_bytes())?);
        }
        records.sort_unstable_by_key(|&record| record.key());
        sort(&mut records, range.sort_target, range.sort_order);
        Some(RangeOutcome {
            revision: self.revision,
            records: records.into_iter().take(limit).cloned().collect(),
            count: count as i64,
            more,
        })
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
    use crate::command::{Command, DeleteRange, LeaseGrant, Put, Txn, TxnOp};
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
    fn a_read_by_age_has_the_same_result_with_and_without_the_index() {
        let mut store = Store::new();
        let grant = Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 60 });
        store.apply(0, &Caller::default(), &grant).unwrap();
        for keys in [&["l/9"][..], &["l/7", "l/3", "l/5"], &["m/1"], &["l/1"]] {
            let put = |&key: &&'static str| {
                TxnOp::Put(Put {
                    key: key.into(),
                    lease: 1,
                    ..Put::default()
                })
            };
            let txn = Txn {
                success: keys.iter().map(put).collect(),
                ..Txn::default()
            };
            store.apply(0, &Caller::default(), &Command::Txn(txn)).unwrap();
        }
        let mut range = Range {
            key: "l/".into(),
            range_end: "l0".into(),
            sort_target: SortTarget::Create,
            ..Range::default()
        };
        for order in [SortOrder::Ascend, SortOrder::Descend] {
            for (limit, newest) in (1..7).flat_map(|limit| (-1..7).map(move |newest| (limit, newest))) {
                (range.sort_order, range.limit, range.max_create_revision) = (order, limit, newest);
                // This filter excludes nothing, but rules out the index.
                let scanned = store.state().range(&Range {
                    min_mod_revision: 1,
                    ..range.clone()
                });
                assert_eq!(
                    store.state().range_of_queue(&range, limit as usize),
                    scanned.ok(),
                    "{range:?}"
                );
            }
        }
        put(&mut store, "l/other", 1);
        assert_eq!(store.state().range_of_queue(&range, 1), None);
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
