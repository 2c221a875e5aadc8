//! openraft's log on top of our write-ahead log, with the newest entries kept in memory.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use cfgstore_common::IgnorePoison;
use futures_util::{Stream, TryStreamExt, stream};
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogReader, RaftLogStorage};
use openraft::{LogState, OptionalSend};
use tokio::sync::oneshot;

use crate::platform;
use crate::raft::codec::{decode_payload, encode_payload};
use crate::raft::types::{
    Entry, LogId, TypeConfig, Vote, from_wal_id, from_wal_vote, new_entry, to_wal_id, to_wal_vote,
};
use crate::wal::format::{BaseState, RawEntry, Record};
use crate::wal::index::next_index;
use crate::wal::writer::Writer;

/// The log. Clones share it.
#[derive(Clone)]
pub(crate) struct LogStore {
    writer: Writer,
    memory: Arc<Mutex<Memory>>,
    /// The index after the last entry that this clone read for replication. Each follower has its own clone.
    replicated_next: Option<Arc<AtomicU64>>,
}

/// The current log state, including changes that are not yet durable, and the entry cache.
///
/// The cache holds the entries `cache_first..=last` without gaps. Every earlier entry is durable and can be
/// read from disk. The cache holds at most `keep_bytes` of durable entries, however far the applier lags.
struct Memory {
    state: BaseState,
    /// Index of the first entry, when there is one; entries before it were purged, or never existed.
    first: u64,
    /// Whether `state.committed` must be written with the next entries. It needs no separate sync.
    committed_unsaved: bool,
    cache_first: u64,
    cache: VecDeque<Cached>,
    cache_bytes: usize,
    keep_bytes: usize,
    /// Entries before this index are durable.
    durable_next: u64,
    /// Counts truncations, to recognize the completion of an append that was issued before a truncation.
    truncations: u64,
    /// Bytes of entries appended since the start.
    appended_bytes: u64,
    /// The [`LogStore::replicated_next`] of each follower, while this member leads.
    followers: Vec<Weak<AtomicU64>>,
}

struct Cached {
    entry: Entry,
    size_bytes: usize,
}

/// Applied entries may use `1 / APPLIED_SHARE` of the cache. Only a lagging follower still needs them.
const APPLIED_SHARE: usize = 4;
/// Entries that were also sent may use `1 / SENT_SHARE`. They are needed after a failover or a broken connection.
const SENT_SHARE: usize = 64;
/// Memory overhead of a cached entry.
const CACHED_ENTRY_BYTES: usize = 128;
/// A read for replication, or for applying, stops after this many bytes; the rest follows with the next read.
const LIMITED_READ_BYTES: usize = 2 << 20;
/// The limit of a read for replication that does not continue the previous one. A new leader finds the end of
/// each follower's log by bisection, and every step sends entries that the follower usually has. Nothing is
/// committed until that search ends.
const PROBE_READ_BYTES: usize = 32 << 10;

impl Memory {
    fn next(&self) -> u64 {
        next_index(self.state.last)
    }

    fn push(&mut self, entry: Entry, raw: &RawEntry) {
        let size_bytes = CACHED_ENTRY_BYTES + raw.payload.len();
        self.state.last = Some(raw.log_id);
        self.cache.push_back(Cached { entry, size_bytes });
        self.cache_bytes += size_bytes;
        self.appended_bytes += raw.payload.len() as u64;
    }

    fn pop_front(&mut self) {
        if let Some(cached) = self.cache.pop_front() {
            self.cache_bytes -= cached.size_bytes;
            self.cache_first += 1;
        }
    }

    /// Evicts the oldest durable entries up to `upto` while the cache is larger than `keep_bytes`.
    fn trim(&mut self, upto: u64, keep_bytes: usize) {
        while self.cache_bytes > keep_bytes
            && self.cache_first <= upto
            && self.cache_first < self.durable_next
            && !self.cache.is_empty()
        {
            self.pop_front();
        }
    }
}

impl LogStore {
    /// Wraps a recovered log. Up to `keep_bytes` of durable entries are cached.
    pub(crate) fn new(writer: Writer, state: BaseState, keep_bytes: usize) -> Self {
        let next = next_index(state.last);
        let memory = Memory {
            state,
            first: writer.index().lock().first(),
            committed_unsaved: false,
            cache_first: next,
            cache: VecDeque::new(),
            cache_bytes: 0,
            keep_bytes,
            durable_next: next,
            truncations: 0,
            appended_bytes: 0,
            followers: Vec::new(),
        };
        Self {
            writer,
            memory: Arc::new(Mutex::new(memory)),
            replicated_next: None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Memory> {
        self.memory.lock().ignore_poison()
    }

    pub(crate) fn writer(&self) -> &Writer {
        &self.writer
    }

    /// Returns whether the entry at `index` is on this member's disk.
    pub(crate) fn is_durable(&self, index: u64) -> bool {
        index < self.lock().durable_next
    }

    /// Returns whether any entry has been purged.
    pub(crate) fn is_purged(&self) -> bool {
        self.lock().state.purged.is_some()
    }

    /// Returns the bytes of entries appended since the start.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.lock().appended_bytes
    }

    /// Evicts the durable entries up to `upto` from the cache.
    pub(crate) fn discard(&self, upto: u64) {
        self.lock().trim(upto, 0);
    }

    /// Evicts most of the entries up to `upto`, which are applied.
    pub(crate) fn applied(&self, upto: u64) {
        let mut memory = self.lock();
        let mut sent_next = upto + 1;
        memory.followers.retain(|follower| {
            let next = follower.upgrade().map(|next| next.load(Relaxed));
            sent_next = sent_next.min(next.unwrap_or(u64::MAX));
            next.is_some()
        });
        if let Some(sent) = sent_next.checked_sub(1) {
            let keep_bytes = memory.keep_bytes / SENT_SHARE;
            memory.trim(sent, keep_bytes);
        }
        let keep_bytes = memory.keep_bytes / APPLIED_SHARE;
        memory.trim(upto, keep_bytes);
    }

    #[cfg(test)]
    pub(crate) fn cached_entries(&self) -> usize {
        self.lock().cache.len()
    }

    /// Reads the entries of `start..end` that exist. With a limit, it may return only a prefix.
    async fn read(&self, start: u64, end: u64, limit_bytes: usize) -> io::Result<Vec<Entry>> {
        let (start, disk_end, cached) = {
            let memory = self.lock();
            let start = start.max(memory.first).max(next_index(memory.state.purged));
            let end = end.min(memory.next());
            if start >= end {
                return Ok(Vec::new());
            }
            let disk_end = end.min(memory.cache_first).max(start);
            let skip = (start.max(memory.cache_first) - memory.cache_first) as usize;
            let take = (end - disk_end) as usize;
            let mut size = 0;
            let cached: Vec<Entry> = memory
                .cache
                .iter()
                .skip(skip)
                .take(take)
                .take_while(|cached| {
                    let fits = size < limit_bytes;
                    size += cached.size_bytes;
                    fits
                })
                .map(|cached| cached.entry.clone())
                .collect();
            (start, disk_end, cached)
        };
        if start >= disk_end {
            return Ok(cached);
        }
        let index = self.writer.index().clone();
        let limited = limit_bytes != usize::MAX;
        let from_disk = platform::blocking(move || {
            let raw = if limited {
                index.read_some(start, disk_end, limit_bytes as u64)
            } else {
                index.read(start, disk_end)
            };
            raw?.into_iter()
                .map(decode_entry)
                .collect::<io::Result<Vec<Entry>>>()
        });
        let mut entries = from_disk.await??;
        if entries.len() as u64 == disk_end - start {
            entries.extend(cached);
        }
        Ok(entries)
    }

    /// Makes the commit index durable without waiting for the next entry.
    pub(crate) async fn sync_committed(&self) -> io::Result<()> {
        let committed = self.lock().state.committed;
        match committed {
            Some(committed) => self.submit_and_wait(vec![Record::Committed(committed)]).await,
            None => Ok(()),
        }
    }

    /// Waits until these records and all earlier ones are durable.
    pub(crate) async fn submit_and_wait(&self, records: Vec<Record>) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        let done = move |result| {
            // The caller may have cancelled, which does not undo the write.
            let _ = sender.send(result);
        };
        self.writer.submit(records, Some(Box::new(done)));
        receiver
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the log writer is gone")))
    }
}

pub(crate) fn decode_entry(raw: RawEntry) -> io::Result<Entry> {
    let payload = decode_payload(raw.kind, raw.payload).map_err(|error| {
        io::Error::new(
            io::ErrorKind::InvalidData,
            format!("log entry {}: {error}", raw.log_id.index),
        )
    })?;
    Ok(new_entry(raw.log_id, payload))
}

/// Encodes an entry for the write-ahead log.
pub(crate) fn encode_entry(entry: &Entry) -> RawEntry {
    let (kind, payload) = encode_payload(&entry.payload);
    RawEntry {
        log_id: to_wal_id(&entry.log_id),
        kind,
        payload,
    }
}

/// Converts a range to an inclusive start and an exclusive end.
fn bounds(range: &impl RangeBounds<u64>) -> (u64, u64) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.saturating_add(1),
        Bound::Excluded(end) => *end,
        Bound::Unbounded => u64::MAX,
    };
    (start, end)
}

impl RaftLogReader<TypeConfig> for LogStore {
    /// Streams the entries to apply, because they may not all fit in memory.
    async fn entries_stream<RB>(&mut self, range: RB) -> impl Stream<Item = io::Result<Entry>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (start, end) = bounds(&range);
        let log = self.clone();
        let reads = stream::try_unfold(start, move |start| {
            let log = log.clone();
            async move {
                let entries = log.read(start, end, LIMITED_READ_BYTES).await?;
                let next = entries.last().map(|last| last.index() + 1);
                Ok::<_, io::Error>(next.map(|next| (stream::iter(entries.into_iter().map(Ok)), next)))
            }
        });
        Box::pin(reads.try_flatten())
    }

    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let continues = (self.replicated_next.as_ref()).is_some_and(|next| next.load(Relaxed) == start);
        let limit_bytes = if continues {
            LIMITED_READ_BYTES
        } else {
            PROBE_READ_BYTES
        };
        let entries = self.read(start, end, limit_bytes).await?;
        let next = self.replicated_next.get_or_insert_with(|| {
            let next = Arc::default();
            let mut memory = self.memory.lock().ignore_poison();
            memory.followers.push(Arc::downgrade(&next));
            next
        });
        next.store(entries.last().map_or(start, |last| last.index() + 1), Relaxed);
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().state.vote.map(from_wal_vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let memory = self.lock();
        Ok(LogState {
            last_purged_log_id: memory.state.purged.map(from_wal_id),
            last_log_id: memory.state.last.map(from_wal_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let vote = to_wal_vote(vote);
        self.submit_and_wait(vec![Record::Vote(vote)]).await?;
        self.lock().state.vote = Some(vote);
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let mut memory = self.lock();
        memory.state.committed = committed.as_ref().map(to_wal_id);
        memory.committed_unsaved = memory.state.committed.is_some();
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.lock().state.committed.map(from_wal_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let (records, truncations, next) = {
            let mut memory = self.lock();
            let mut records = Vec::new();
            if memory.committed_unsaved {
                records.extend(memory.state.committed.map(Record::Committed));
                memory.committed_unsaved = false;
            }
            for entry in entries {
                let raw = encode_entry(&entry);
                if memory.state.last.is_none() {
                    // An empty log may start anywhere.
                    memory.first = entry.index();
                    memory.cache_first = entry.index();
                } else if entry.index() != memory.next() {
                    let message = format!(
                        "entry {} does not follow the log, which continues at {}",
                        entry.index(),
                        memory.next()
                    );
                    return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
                }
                #[cfg(test)]
                crate::simulation::logged(memory.state.last, &raw);
                memory.push(entry, &raw);
                records.push(Record::Entry(raw));
            }
            (records, memory.truncations, memory.next())
        };
        let memory = self.memory.clone();
        let done = move |result: io::Result<()>| {
            if result.is_ok() {
                let mut memory = memory.lock().ignore_poison();
                if memory.truncations == truncations {
                    memory.durable_next = memory.durable_next.max(next);
                    let keep_bytes = memory.keep_bytes;
                    memory.trim(u64::MAX, keep_bytes);
                }
            }
            callback.io_completed(result);
        };
        self.writer.submit(records, Some(Box::new(done)));
        Ok(())
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let after = last_log_id.as_ref().map(to_wal_id);
        {
            let mut memory = self.lock();
            let next = next_index(after);
            if next >= memory.next() {
                return Ok(());
            }
            if next <= memory.cache_first {
                memory.cache.clear();
                memory.cache_bytes = 0;
                memory.cache_first = next;
            }
            while memory.cache_first + memory.cache.len() as u64 > next
                && let Some(cached) = memory.cache.pop_back()
            {
                memory.cache_bytes -= cached.size_bytes;
            }
            memory.state.last = after;
            memory.durable_next = memory.durable_next.min(next);
            memory.truncations += 1;
        }
        // Wait until the truncation is durable. Later records are ordered after it, but snapshot files are
        // not. Startup would fail if it found both a snapshot and the conflicting entries.
        self.submit_and_wait(vec![Record::TruncateAfter(after)]).await
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        let upto = to_wal_id(&log_id);
        {
            let mut memory = self.lock();
            if next_index(Some(upto)) <= next_index(memory.state.purged) {
                return Ok(());
            }
            memory.state.purged = Some(upto);
            while memory.cache_first <= upto.index && !memory.cache.is_empty() {
                memory.pop_front();
            }
            if memory.next() <= upto.index {
                memory.state.last = Some(upto);
            }
            memory.cache_first = memory.cache_first.max(upto.index + 1);
            memory.durable_next = memory.durable_next.max(upto.index + 1);
        }
        self.writer.submit(vec![Record::Purge(upto)], None);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use openraft::EntryPayload;
    use openraft::storage::RaftLogStorageExt;

    use super::*;
    use crate::disk::sim::SimDisk;
    use crate::fatal::FatalHook;
    use crate::raft::types::from_wal_id;
    use crate::wal::format::LogId as WalId;
    use crate::wal::log::{LogSettings, Owner};
    use crate::wal::recover;

    fn open() -> LogStore {
        open_keeping(usize::MAX)
    }

    fn open_keeping(keep_bytes: usize) -> LogStore {
        let owner = Owner {
            group_id: 1,
            member_id: 2,
        };
        let disk = Arc::new(SimDisk::default());
        let (log, _) = recover::open(LogSettings {
            disk,
            dir: "/wal".into(),
            owner,
            segment_size_bytes: 64 << 10,
        })
        .unwrap();
        let state = log.state;
        LogStore::new(
            Writer::start(log, Arc::default(), FatalHook::new(|message| panic!("{message}"))).unwrap(),
            state,
            keep_bytes,
        )
    }

    fn blank(index: u64, term: u64) -> Entry {
        new_entry(
            WalId {
                term,
                leader: 2,
                index,
            },
            EntryPayload::Blank,
        )
    }

    async fn indexes(log: &mut LogStore) -> Vec<(u64, u64)> {
        let entries = log.try_get_log_entries(..).await.unwrap();
        entries
            .iter()
            .map(|entry| (entry.index(), entry.log_id.leader_id.term))
            .collect()
    }

    #[tokio::test]
    async fn entries_that_are_not_in_memory_are_read_from_disk() {
        let mut log = open();
        log.blocking_append((0..100).map(|index| blank(index, 1)))
            .await
            .unwrap();
        log.discard(59);
        assert_eq!(log.cached_entries(), 40);
        let expected: Vec<_> = (0..100).map(|index| (index, 1)).collect();
        assert_eq!(indexes(&mut log).await, expected);
        log.discard(89);
        assert_eq!(log.cached_entries(), 10);
        assert_eq!(log.limited_get_log_entries(95, 100).await.unwrap().len(), 5);
        assert!(!log.limited_get_log_entries(0, 100).await.unwrap().is_empty());
        log.writer().close();
    }

    #[tokio::test]
    async fn only_a_read_that_continues_the_previous_one_is_large() {
        let mut log = open();
        log.blocking_append((0..1000).map(|index| blank(index, 1)))
            .await
            .unwrap();
        let probe = (PROBE_READ_BYTES / CACHED_ENTRY_BYTES) as u64;
        for (start, expected) in [(500, probe), (0, probe), (probe, 1000 - probe)] {
            let entries = log.limited_get_log_entries(start, 1000).await.unwrap();
            assert_eq!(entries.len() as u64, expected);
        }
        log.writer().close();
    }

    #[tokio::test]
    async fn durable_entries_use_bounded_memory_before_they_are_applied() {
        let mut log = open_keeping(10 * CACHED_ENTRY_BYTES);
        log.blocking_append((0..100).map(|index| blank(index, 1)))
            .await
            .unwrap();
        assert_eq!(log.cached_entries(), 10);
        let expected: Vec<_> = (0..100).collect();
        let entries = log.entries_stream(0..100).await;
        let read: Vec<_> = entries.map_ok(|entry| entry.index()).try_collect().await.unwrap();
        assert_eq!(read, expected);
        log.writer().close();
    }

    #[tokio::test]
    async fn a_few_applied_entries_stay_cached_for_a_lagging_follower() {
        let mut log = open_keeping(10 * APPLIED_SHARE * CACHED_ENTRY_BYTES);
        log.blocking_append((0..20).map(|index| blank(index, 1)))
            .await
            .unwrap();
        let mut follower = log.get_log_reader().await;
        follower.limited_get_log_entries(0, 1).await.unwrap();
        log.applied(16);
        assert_eq!(log.cached_entries(), 10);
        follower.limited_get_log_entries(1, 14).await.unwrap();
        log.applied(16);
        assert_eq!(log.cached_entries(), 6);
        drop(follower);
        log.applied(16);
        assert_eq!(log.cached_entries(), 3);
        let expected: Vec<_> = (0..20).map(|index| (index, 1)).collect();
        assert_eq!(indexes(&mut log).await, expected);
        log.writer().close();
    }

    #[tokio::test]
    async fn truncation_works_before_the_cached_range() {
        let mut log = open();
        log.blocking_append((0..50).map(|index| blank(index, 1)))
            .await
            .unwrap();
        log.discard(39);
        log.truncate_after(Some(from_wal_id(WalId {
            term: 1,
            leader: 2,
            index: 19,
        })))
        .await
        .unwrap();
        log.blocking_append((20..30).map(|index| blank(index, 2)))
            .await
            .unwrap();
        log.discard(25);
        let expected: Vec<_> = (0..20)
            .map(|index| (index, 1))
            .chain((20..30).map(|index| (index, 2)))
            .collect();
        assert_eq!(indexes(&mut log).await, expected);
        assert!(
            log.append([blank(40, 2)], IOFlushed::noop()).await.is_err(),
            "a gap is refused"
        );
        log.writer().close();
    }

    #[tokio::test]
    async fn purging_beyond_the_end_moves_the_log_there() {
        let mut log = open();
        log.blocking_append((0..10).map(|index| blank(index, 1)))
            .await
            .unwrap();
        log.purge(from_wal_id(WalId {
            term: 3,
            leader: 2,
            index: 99,
        }))
        .await
        .unwrap();
        assert_eq!(indexes(&mut log).await, []);
        assert_eq!(log.get_log_state().await.unwrap().last_log_id.unwrap().index, 99);
        log.blocking_append([blank(100, 3)]).await.unwrap();
        assert_eq!(indexes(&mut log).await, [(100, 3)]);
        log.discard(100);
        assert_eq!(indexes(&mut log).await, [(100, 3)]);
        log.writer().close();
    }
}
