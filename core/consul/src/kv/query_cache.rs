//! The bookkeeping of Consul's key-value reads: the waiting blocking queries, the cached answers, and the recent
//! deletions.
//!
//! Each name or prefix that is read has a [`CacheEntry`], until a change invalidates it. For example, a write of `a/b`
//! invalidates the entries of the name `a/b` and of the prefix `a/`. That wakes their waiters and drops their cached
//! answers, and leaves all other entries alone. So a cached answer is current as long as its entry lives.
//!
//! A *name* is a key as Consul's clients see it. The changes come from the host's one watch of the store.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use cfgstore_client::StoreRevision;
use tokio::sync::watch;

use super::query::{KvQuery, ResponseFormat};

const MAX_CACHED_BYTES: usize = 4 << 20;
const MAX_ANSWERS_PER_ENTRY: usize = 8;
const MAX_DELETION_BYTES: usize = 512 << 10;
/// The estimated memory of an entry of `deletions`, besides its name.
const DELETION_OVERHEAD_BYTES: usize = 128;
/// The estimated memory of a cached answer besides its texts. It is larger, because an entry has a channel.
const ANSWER_OVERHEAD_BYTES: usize = 768;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Answer {
    /// `None` if nothing was found.
    pub body: Option<Bytes>,
    pub index: i64,
}

struct CacheEntry {
    /// The channel of the entry's waiters. Nothing is ever sent: dropping it wakes them.
    subscribers: watch::Sender<()>,
    /// The watch's position when the entry was created.
    subscribed_since: StoreRevision,
    answers: Vec<(ResponseFormat, Answer)>,
    cached_bytes: usize,
}

#[derive(Default)]
pub(super) struct QueryCache {
    /// Every change up to here has been reported. The revision is 0 while the host's watch is not running.
    pub at: StoreRevision,
    /// The revision of the newest write through this API on this host. Even a read with `?stale` must show it.
    pub last_own_write: i64,
    /// The revision up to which deletions are not recorded, because the watch began later or they were evicted. Any
    /// name may have been deleted at this revision.
    pub deletions_known_after: i64,
    /// The revision at which each name was last deleted. A read cannot show that, but its index must include it.
    deletions: BTreeMap<Bytes, i64>,
    deletion_bytes: usize,
    /// The live entries. Prefixes are grouped by their length, so that a change costs one look-up for each length. The
    /// group `None` has the entries of exact names.
    groups: BTreeMap<Option<usize>, HashMap<Bytes, CacheEntry>>,
    cached_bytes: usize,
}

/// Returns the key in `QueryCache::groups`: the length of a prefix, or `None` for an exact name.
fn group_key(query: &KvQuery) -> Option<usize> {
    query.format.is_list().then_some(query.name.len())
}

impl QueryCache {
    pub fn starting_at(at: StoreRevision) -> QueryCache {
        QueryCache {
            at,
            deletions_known_after: at.revision,
            ..QueryCache::default()
        }
    }

    pub fn is_idle(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn has_reached(&self, wanted: StoreRevision) -> bool {
        self.at.cluster_id == wanted.cluster_id && self.at.revision >= wanted.revision.max(1)
    }

    fn cache_entry(&self, query: &KvQuery) -> Option<&CacheEntry> {
        self.groups.get(&group_key(query))?.get(query.name)
    }

    /// Subscribes to the entry of a query, and creates it if necessary. Returns a receiver that is closed when the
    /// entry is invalidated, and the position at which the entry was created.
    pub fn subscribe(&mut self, query: &KvQuery) -> (watch::Receiver<()>, StoreRevision) {
        let group = self.groups.entry(group_key(query)).or_default();
        let entry = group.entry(Bytes::copy_from_slice(query.name));
        let entry = entry.or_insert_with(|| CacheEntry {
            subscribers: watch::Sender::new(()),
            subscribed_since: self.at,
            answers: Vec::new(),
            cached_bytes: 0,
        });
        (entry.subscribers.subscribe(), entry.subscribed_since)
    }

    /// Drops a receiver, and its entry if nothing else needs it.
    pub fn unsubscribe(&mut self, query: &KvQuery, receiver: watch::Receiver<()>) {
        drop(receiver);
        let is_unused = |entry: &CacheEntry| entry.subscribers.is_closed() && entry.answers.is_empty();
        if self.cache_entry(query).is_some_and(is_unused) {
            self.remove_entry(group_key(query), query.name);
        }
    }

    fn remove_entry(&mut self, group: Option<usize>, name: &[u8]) {
        let Some(entries) = self.groups.get_mut(&group) else {
            return;
        };
        self.cached_bytes -= entries.remove(name).map_or(0, |entry| entry.cached_bytes);
        if entries.is_empty() {
            self.groups.remove(&group);
        }
    }

    pub fn cached_answer(&self, query: &KvQuery) -> Option<&Answer> {
        let mut answers = self.cache_entry(query)?.answers.iter();
        let (_, answer) = answers.find(|(format, _)| *format == query.format)?;
        Some(answer)
    }

    /// Caches an answer that was read after the receiver's entry was created, unless that has been invalidated.
    pub fn insert_answer(&mut self, query: &KvQuery, receiver: &watch::Receiver<()>, answer: &Answer) {
        let body_bytes = answer.body.as_ref().map_or(0, Bytes::len);
        let size_bytes =
            ANSWER_OVERHEAD_BYTES + query.name.len() + query.format.separator().len() + body_bytes;
        // `has_changed` fails once the entry is invalidated, and the answer may then be out of date.
        if size_bytes > MAX_CACHED_BYTES
            || receiver.has_changed().is_err()
            || self.cached_answer(query).is_some()
        {
            return;
        }
        if self.cached_bytes + size_bytes > MAX_CACHED_BYTES {
            self.clear_answers();
        }

        let group = self.groups.get_mut(&group_key(query));
        let entry = group.and_then(|group| group.get_mut(query.name));
        if let Some(entry) = entry.filter(|entry| entry.answers.len() < MAX_ANSWERS_PER_ENTRY) {
            entry.answers.push((query.format.clone(), answer.clone()));
            entry.cached_bytes += size_bytes;
            self.cached_bytes += size_bytes;
        }
    }

    /// Empties the cache. Only the entries that have waiters remain.
    fn clear_answers(&mut self) {
        self.cached_bytes = 0;
        self.groups.retain(|_, entries| {
            entries.retain(|_, entry| {
                entry.answers = Vec::new();
                entry.cached_bytes = 0;
                !entry.subscribers.is_closed()
            });
            !entries.is_empty()
        });
    }

    /// Invalidates the entries of a name and of all its prefixes.
    pub fn invalidate(&mut self, name: &[u8]) {
        // `None` sorts first, so this range has the exact names, and all prefixes that are not longer than `name`.
        let affected = self
            .groups
            .range(..=Some(name.len()))
            .filter_map(|(group, entries)| {
                let start = &name[..group.unwrap_or(name.len())];
                entries.contains_key(start).then_some((*group, start))
            });
        for (group, start) in Vec::from_iter(affected) {
            self.remove_entry(group, start);
        }
    }

    /// Invalidates the entries of a deleted name, and records the revision of the deletion.
    pub fn record_deletion(&mut self, name: &[u8], revision: i64) {
        self.invalidate(name);
        let size_bytes = |name: &[u8]| DELETION_OVERHEAD_BYTES + name.len();
        let previous = self.deletions.insert(Bytes::copy_from_slice(name), revision);
        if previous.is_none() {
            self.deletion_bytes += size_bytes(name);
        }

        // If there are too many, forget the older half.
        if self.deletion_bytes > MAX_DELETION_BYTES {
            let mut revisions = Vec::from_iter(self.deletions.values().copied());
            let (_, median, _) = revisions.select_nth_unstable(self.deletions.len() / 2);
            self.deletions_known_after = *median;
            self.deletions
                .retain(|_, revision| *revision > self.deletions_known_after);
            self.deletion_bytes = self.deletions.keys().map(|name| size_bytes(name)).sum();
        }
    }

    /// Returns a revision that is at least that of the last deletion which concerns a query.
    pub fn last_deletion(&self, query: &KvQuery) -> i64 {
        let from = self.deletions.range::<[u8], _>((Included(query.name), Unbounded));
        let affected = from.take_while(|(name, _)| {
            if query.format.is_list() {
                name.starts_with(query.name)
            } else {
                *name == query.name
            }
        });
        affected.fold(self.deletions_known_after, |newest, (_, revision)| {
            newest.max(*revision)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn query(name: &str, format: ResponseFormat) -> KvQuery<'_> {
        let name = name.as_bytes();
        KvQuery { name, format }
    }

    fn answer(size_bytes: usize) -> Answer {
        let body = Some(vec![0; size_bytes].into());
        Answer { body, index: 1 }
    }

    #[test]
    fn a_change_invalidates_only_the_entries_that_it_concerns() {
        let mut cache = QueryCache::default();
        let names = ["", "a", "a/b", "a/bc", "b"];
        let queries = [ResponseFormat::Entry, ResponseFormat::Entries]
            .map(|format| names.map(|name| query(name, format.clone())));
        let queries = queries.as_flattened();
        let receivers = Vec::from_iter(queries.iter().map(|query| cache.subscribe(query).0));
        cache.insert_answer(&queries[2], &receivers[2], &answer(1));
        cache.invalidate(b"a/b");
        let ended = Vec::from_iter((0..10).filter(|position| receivers[*position].has_changed().is_err()));
        assert_eq!(ended, [2, 5, 6, 7]);
        // An answer that was read before the change must not enter the next entry of the same name.
        let (next, _) = cache.subscribe(&queries[2]);
        cache.insert_answer(&queries[2], &receivers[2], &answer(1));
        assert_eq!((cache.cached_answer(&queries[2]), cache.cached_bytes), (None, 0));
        for (query, receiver) in queries.iter().zip(receivers).chain([(&queries[2], next)]) {
            cache.unsubscribe(query, receiver);
        }
        assert!(cache.is_idle());
    }

    #[test]
    fn answers_are_limited_and_waiters_outlive_them() {
        let mut cache = QueryCache::default();
        let (waiter, _) = cache.subscribe(&query("0", ResponseFormat::Raw));
        for name in (0..100).map(|number| number.to_string()) {
            let query = query(&name, ResponseFormat::Raw);
            let (receiver, _) = cache.subscribe(&query);
            cache.insert_answer(&query, &receiver, &answer(MAX_CACHED_BYTES / 8));
            cache.unsubscribe(&query, receiver);
            assert!(cache.cached_answer(&query).is_some() && cache.groups[&None].len() <= 8);
        }
        assert!(waiter.has_changed().is_ok());
    }

    #[test]
    fn a_forgotten_deletion_never_lowers_an_index() {
        let mut cache = QueryCache::default();
        for revision in 1..20_000 {
            cache.record_deletion(format!("a/{revision}").as_bytes(), revision);
            assert!(cache.deletion_bytes <= MAX_DELETION_BYTES);
        }
        let last = |name, format| cache.last_deletion(&query(name, format));
        assert_eq!(last("a/", ResponseFormat::Entries), 19_999);
        assert_eq!(last("a/19998", ResponseFormat::Entry), 19_998);
        assert!((9_999..19_000).contains(&last("a/9999", ResponseFormat::Entry)));
        assert_eq!(last("a/", ResponseFormat::Entry), cache.deletions_known_after);
    }
}
