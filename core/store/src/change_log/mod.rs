//! The change log, which records the author, time and reason of each change.
//!
//! The change log is separate from the watch history (`log`). Compaction discards all watch history before a
//! revision and leaves the change log alone. The change log prunes the oldest changes of each key according
//! to retention rules, and those that [`eviction`] selects beyond [`MAX_CHANGE_LOG_BYTES`]. Both share the same
//! [`Record`]s.
//!
//! Pruning depends only on the commands, so all members prune the same changes. Reads never guess: if a key
//! may have existed at a revision and its changes are pruned, reading that revision fails (see
//! [`Retention::floor_revision`]).
//!
//! Keys created with a lease (locks, registrations) are not logged, because they are not configuration and
//! can change very often. A key that gets a lease later is still logged. [Jobs](crate::jobs) count as leased.

mod cache;
mod callers;
mod eviction;
mod read;
mod retention;
mod time;

use std::ops::Bound;
use std::sync::Arc;

use crate::btree::{Entry, Finder, Index};
use crate::caller::Caller;
use crate::feature::FeatureLevel;
use crate::map::Map;
use crate::record::{Record, RecordMap};
use crate::write::NextRecord;

use cache::{Bucket, Cache};
pub(crate) use eviction::EvictionQueue;
pub use read::ChangeFilter;
pub(crate) use retention::RetentionRules;
pub use retention::{DEFAULT_RETENTION_COUNT, MAX_RETENTION_RULES, Retention, RetentionScope};
pub use time::StoreTime;

/// Maximum of [`State::change_log_bytes`](crate::State::change_log_bytes). Beyond it, changes are
/// evicted regardless of the retention rules.
pub const MAX_CHANGE_LOG_BYTES: u64 = 32 << 20;

/// Maximum number of changes per batch that advance the sweep. A command that changes many keys leaves the
/// remaining pruning to later commands.
const SWEPT_AT_ONCE_MAX: usize = 32;

/// The amount that a change counts without its key and value. It is more than its size in memory, and must be
/// the same on all members.
const CHANGE_COST_BYTES: u64 = 280;

/// The time, author and reason of a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Commit {
    /// The [`StoreTime`] of the revision, in milliseconds since 1970. It never decreases between revisions.
    pub time_unix_ms: i64,
    /// The author and the reason.
    pub caller: Arc<Caller>,
}

/// One change of one key, as the change log keeps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedChange {
    /// The put or tombstone. Restoring a backup may change its sequence number.
    pub record: Record,
    /// The time, author and reason.
    pub commit: Commit,
    /// Position of the key's previous change, which may be pruned. Zeros if there was no such change.
    pub(crate) previous: Position,
    /// Per-key counter, modulo 2^32. The retained changes of a key have consecutive ordinals.
    pub(crate) ordinal: u32,
    bucket: Bucket,
    /// Stored so that an eviction need not read every record.
    cost_bytes: u32,
}

impl LoggedChange {
    pub(crate) fn new(record: Record, commit: Commit, previous: Position, ordinal: u32) -> LoggedChange {
        LoggedChange {
            bucket: Bucket::of(record.key()),
            cost_bytes: cost_bytes(&record, &commit.caller),
            record,
            commit,
            previous,
            ordinal,
        }
    }

    /// Returns the revision of the key's previous change, which may be pruned. Returns 0 if the key did not
    /// exist before, or existed only with a lease.
    pub fn previous_revision(&self) -> i64 {
        self.previous.0
    }

    /// Returns whether this is the newest change of a deleted key.
    fn is_last_of(&self, deleted: &mut Finder<'_, Record>) -> bool {
        let record = &self.record;
        record.is_tombstone() && deleted.get(record.key()).map(position_of) == Some(position_of(record))
    }

    pub(crate) fn cost_bytes(&self) -> u64 {
        debug_assert_eq!(self.cost_bytes, cost_bytes(&self.record, &self.commit.caller));
        self.cost_bytes.into()
    }
}

/// The pruning progress. Snapshots include it so that all members prune the same changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PruningProgress {
    /// The store's current time.
    pub time: StoreTime,
    /// Revision and sub-revision of the last change that the pruning sweep checked.
    pub swept: (i64, u32),
    /// Approximate number of changes in excess of the retention counts.
    pub surplus: u64,
}

/// Revision and sub-revision.
pub(crate) type Position = (i64, u32);

pub(crate) fn position_of(record: &Record) -> Position {
    (record.mod_revision(), record.sub())
}

fn cost_bytes(record: &Record, caller: &Caller) -> u32 {
    let text = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let texts = text(&caller.user) + text(&caller.client) + text(&caller.address) + text(&caller.comment);
    (CHANGE_COST_BYTES as usize + record.key().len() + record.value().len() + texts) as u32
}

/// The retained changes and their retention rules.
///
/// The changes of a key form a chain in which each change has the position of the previous one. The newest
/// change is found through the key's live record, or in `deleted`. Pruning removes the old end of a chain. A
/// put therefore only appends to one map and never inserts into the middle of one.
#[derive(Clone)]
pub(crate) struct ChangeLog {
    changes: Map<Position, LoggedChange>,
    /// The tombstone of each deleted key that still has changes.
    deleted: RecordMap,
    pub selected: EvictionQueue,
    pub retention: RetentionRules,
    size_bytes: u64,
    pub time: StoreTime,
    /// See [`PruningProgress::swept`].
    swept: Position,
    /// See [`PruningProgress::surplus`].
    surplus: u64,
    /// No change after this revision has been pruned. This is local to a member and not in snapshots.
    pub pruned_through: i64,
    cache: Cache,
}

/// A limit of a [`Retention`] rule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Excess {
    Age,
    Count,
}

/// The state's live keys, which are used to find the newest change of a key.
type Live = Index<Record>;

impl ChangeLog {
    /// Creates an empty log for which the history before `floor_revision` is unknown.
    pub fn new(floor_revision: i64) -> ChangeLog {
        ChangeLog {
            changes: Map::default(),
            deleted: RecordMap::default(),
            selected: EvictionQueue::default(),
            retention: RetentionRules::new(floor_revision),
            size_bytes: 0,
            time: StoreTime::default(),
            swept: (0, 0),
            surplus: 0,
            pruned_through: 0,
            cache: Cache::default(),
        }
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Advances the store's time and creates the commit for a new revision.
    pub fn commit(&mut self, clock_unix_ms: i64, caller: &Caller) -> Commit {
        self.time.follow(clock_unix_ms);
        self.past_commit(self.time.unix_ms, caller)
    }

    /// Creates a commit with the given time, without advancing the store's time.
    pub fn past_commit(&mut self, time_unix_ms: i64, caller: &Caller) -> Commit {
        Commit {
            time_unix_ms,
            caller: self.cache.callers.logged(caller),
        }
    }

    /// Logs new records, which must have distinct, sorted keys. The puts must already be in `live`.
    pub fn push(&mut self, live: &Live, next: &[NextRecord], commit: &Commit, level: FeatureLevel) {
        let mut changes = Vec::with_capacity(next.len());
        // The finder makes the lookups of many sorted keys cheap.
        let deleted = self.deleted.clone();
        let mut tombstones = deleted.finder();
        for next in next {
            let newest = self.newest_before(next, &mut tombstones);
            changes.extend(self.next_change(next, newest, commit, level));
        }
        drop(deleted);
        if changes.is_empty() {
            return;
        }
        let count = changes.len();
        changes.iter().for_each(|change| self.cache.written(change));
        self.insert(changes, level);
        if self.surplus > 0 || self.retention.has_ages() {
            // Checking two changes per new one ensures that the sweep reaches the end of a growing log.
            self.sweep(live, 2 * count.min(SWEPT_AT_ONCE_MAX), level);
        }
    }

    /// Returns the position and ordinal of a key's newest change before `next`.
    fn newest_before(&self, next: &NextRecord, deleted: &mut Finder<'_, Record>) -> Option<(Position, u32)> {
        let search = |record: &Record| {
            let position = position_of(record);
            Some((position, self.changes.get(&position)?.ordinal))
        };
        let newest = next.before.as_ref().and_then(|before| {
            let cached = self
                .cache
                .ordinal(before)
                .map(|ordinal| (position_of(before), ordinal));
            debug_assert!(cached.is_none() || cached == search(before));
            cached.or_else(|| search(before))
        });
        newest.or_else(|| search(deleted.get(next.record.key())?))
    }

    /// Returns the change for a new record, or `None` if its key is not logged.
    fn next_change(
        &mut self,
        next: &NextRecord,
        newest: Option<(Position, u32)>,
        commit: &Commit,
        level: FeatureLevel,
    ) -> Option<LoggedChange> {
        let NextRecord { record, before, .. } = next;
        let before = before.as_ref();
        if newest.is_none() && is_ephemeral(record, before, level) {
            return None;
        }
        let count = self.retention.of_record(record, level).count;
        if count == 0 {
            self.retention.raise_floor(record.key(), record.mod_revision());
            return None;
        }
        let missing = || {
            before
                .filter(|before| is_unleased_put(before, level))
                .map(position_of)
        };
        let ordinal = newest.map_or(0, |(_, ordinal)| ordinal.wrapping_add(1));
        self.surplus += u64::from(ordinal >= count);
        let previous = newest.map(|(position, _)| position).or_else(missing);
        let previous = previous.unwrap_or_default();
        Some(LoggedChange::new(
            record.clone(),
            commit.clone(),
            previous,
            ordinal,
        ))
    }

    /// Appends newer changes with distinct, sorted keys, then enforces [`MAX_CHANGE_LOG_BYTES`].
    pub fn insert(&mut self, new: Vec<LoggedChange>, level: FeatureLevel) {
        if self.deleted.len() > 0 || new.iter().any(|change| change.record.is_tombstone()) {
            self.deleted
                .follow_deletions(new.iter().map(|change| &change.record));
        }
        let has_large = new.iter().any(|it| it.cost_bytes > eviction::LARGE_CHANGE_BYTES);
        for change in new {
            self.size_bytes += change.cost_bytes();
            self.changes.push(position_of(&change.record), change);
        }
        if self.size_bytes > MAX_CHANGE_LOG_BYTES {
            self.evict(level, has_large);
        }
    }

    /// Loads the records that `count` further changes will probably displace into the CPU cache.
    pub fn prefetch_oldest(&self, count: usize) {
        if self.size_bytes + count as u64 * CHANGE_COST_BYTES > MAX_CHANGE_LOG_BYTES
            && self.selected.positions().is_empty()
        {
            let oldest = self.changes.iter().take(count);
            oldest.for_each(|(_, change)| change.record.prefetch());
        }
    }

    /// Makes room in a log that exceeds [`MAX_CHANGE_LOG_BYTES`].
    fn evict(&mut self, level: FeatureLevel, is_for_large: bool) {
        if level < FeatureLevel::FairHistory {
            return self.prune_oldest();
        }
        // A large document must not use up a selection that was made before it. It frees more, so that passes stay rare.
        let mut limit = MAX_CHANGE_LOG_BYTES;
        if is_for_large {
            (self.selected, limit) = (EvictionQueue::default(), eviction::TARGET_LOG_BYTES);
        }
        while self.size_bytes > limit {
            if self.selected.positions().is_empty() {
                self.selected = EvictionQueue::of(&self.changes, self.size_bytes);
            }
            self.evict_selected();
        }
    }

    /// Prunes the oldest of the selected changes.
    fn evict_selected(&mut self) {
        let positions = self.selected.take_oldest();
        let (changes, deleted) = (self.changes.clone(), self.deleted.clone());
        let mut rest = changes.range(positions[0]..).peekable();
        // A retention rule may have pruned some of them meanwhile.
        let evicted = Vec::from_iter(positions.iter().filter_map(|position| {
            while rest.next_if(|it| it.0 < position).is_some() {}
            Some(rest.next_if(|it| it.0 == position)?.1)
        }));
        evicted.iter().for_each(|change| change.record.prefetch());
        let (mut tombstones, mut gone) = (deleted.finder(), Vec::new());
        for change in evicted {
            let is_last = change.is_last_of(&mut tombstones);
            gone.extend(is_last.then_some(&change.record));
            self.account_for_pruned(change, is_last);
        }
        self.deleted.remove_all(gone);
        self.changes
            .update(positions.into_iter().map(|position| (position, None)));
    }

    /// Prunes the oldest changes until the log fits in [`MAX_CHANGE_LOG_BYTES`].
    fn prune_oldest(&mut self) {
        let (changes, deleted) = (self.changes.clone(), self.deleted.clone());
        let mut tombstones = deleted.finder();
        let (mut count, mut gone) = (0, Vec::new());
        for (_, change) in changes.iter() {
            if self.size_bytes <= MAX_CHANGE_LOG_BYTES {
                break;
            }
            let is_last = change.is_last_of(&mut tombstones);
            gone.extend(is_last.then_some(&change.record));
            self.account_for_pruned(change, is_last);
            count += 1;
        }
        // While the clone of a map exists, a removal would copy nodes.
        drop(deleted);
        self.deleted.remove_all(gone);
        drop(changes);
        self.changes.remove_first(count);
    }

    /// Sets or removes the rule for a prefix, and immediately prunes the whole log.
    pub fn set_retention(
        &mut self,
        live: &Live,
        prefix: &[u8],
        rule: Option<Retention>,
        level: FeatureLevel,
    ) {
        self.retention.set(prefix, rule);
        let positions: Vec<Position> = self.changes.iter().map(|(position, _)| *position).collect();
        for position in positions {
            if let Some(excess) = self
                .changes
                .get(&position)
                .and_then(|change| self.excess(live, position, change, level))
            {
                self.prune_through(position, excess);
            }
        }
        self.surplus = 0;
    }

    /// Returns the newest retained change of a key.
    pub fn newest(&self, live: &Live, key: &[u8]) -> Option<&LoggedChange> {
        let record = live.get(key).or_else(|| self.deleted.get(key))?;
        self.changes.get(&position_of(record))
    }

    /// Returns the retained changes of a key, newest first.
    pub fn of_key<'a>(&'a self, live: &Live, key: &[u8]) -> impl Iterator<Item = &'a LoggedChange> + use<'a> {
        std::iter::successors(self.newest(live, key), |change| {
            self.changes.get(&change.previous)
        })
    }

    /// Returns the records of the changes after a position, oldest first.
    pub fn records_after(&self, position: Position) -> impl Iterator<Item = (Position, &Record)> {
        let later = self.changes.range((Bound::Excluded(position), Bound::Unbounded));
        later.map(|(position, change)| (*position, &change.record))
    }

    /// Replaces a record by its copy, if it is logged.
    pub fn replace_record(&mut self, copy: Record) {
        let position = position_of(&copy);
        // `get_mut` copies shared nodes even for a missing position.
        if self
            .changes
            .get(&position)
            .is_some_and(|change| change.record == copy)
        {
            self.changes.get_mut(&position).expect("the change exists").record = copy;
        }
    }

    /// Exchanges logged puts for ones that differ only in their values, then enforces [`MAX_CHANGE_LOG_BYTES`].
    pub fn replace_values(&mut self, puts: impl Iterator<Item = Record>, level: FeatureLevel) {
        for put in puts {
            let change = self
                .changes
                .get_mut(&position_of(&put))
                .expect("the put is logged");
            self.size_bytes -= change.cost_bytes();
            change.cost_bytes = cost_bytes(&put, &change.commit.caller);
            change.record = put;
            self.size_bytes += change.cost_bytes();
        }
        if self.size_bytes > MAX_CHANGE_LOG_BYTES {
            self.evict(level, false);
        }
    }

    /// Checks the next `count` changes and prunes those that the rules no longer retain.
    fn sweep(&mut self, live: &Live, mut count: usize, level: FeatureLevel) {
        while count > 0 {
            let mut rest = self
                .changes
                .range((Bound::Excluded(self.swept), Bound::Unbounded));
            let mut excess = None;
            while count > 0 && excess.is_none() {
                let Some((&position, change)) = rest.next() else {
                    (self.swept, self.surplus) = ((0, 0), 0);
                    return;
                };
                (self.swept, excess) = (position, self.excess(live, position, change, level));
                count -= 1;
            }
            if let Some(excess) = excess {
                self.prune_through(self.swept, excess);
            }
        }
    }

    /// Returns the limit that a change exceeds, if any.
    fn excess(
        &self,
        live: &Live,
        position: Position,
        change: &LoggedChange,
        level: FeatureLevel,
    ) -> Option<Excess> {
        let rule = self.retention.of_record(&change.record, level);
        let age_ms = self.time.age_ms(change.commit.time_unix_ms);
        if rule.max_age_ms().is_some_and(|max_age_ms| age_ms > max_age_ms) {
            return Some(Excess::Age);
        }
        let search = || {
            let newest = self.newest(live, change.record.key()).unwrap_or(change);
            newest.ordinal.wrapping_sub(change.ordinal) >= rule.count
        };
        let is_excess = self.cache.may_be_followed_by(position, change, rule.count) && search();
        debug_assert_eq!(is_excess, search());
        is_excess.then_some(Excess::Count)
    }

    /// Prunes a change and, to leave no gap, the older changes of its key, which the sweep may have passed.
    fn prune_through(&mut self, mut position: Position, excess: Excess) {
        while let Some(previous) = self.prune(position) {
            position = previous;
            self.surplus = self.surplus.saturating_sub(u64::from(excess == Excess::Count));
        }
    }

    /// Removes a change and returns the position of its key's previous change.
    fn prune(&mut self, position: Position) -> Option<Position> {
        let change = self.changes.remove(&position)?;
        let is_last = change.is_last_of(&mut self.deleted.finder());
        if is_last {
            self.deleted.remove(change.record.key());
        }
        self.account_for_pruned(&change, is_last);
        Some(change.previous)
    }

    /// Updates the size and the floors for a pruned change. `is_last` is true for the last retained change of
    /// a deleted key.
    fn account_for_pruned(&mut self, change: &LoggedChange, is_last: bool) {
        self.size_bytes -= change.cost_bytes();
        self.cache.pruned(change);
        let revision = change.record.mod_revision();
        self.pruned_through = self.pruned_through.max(revision);
        // For a deleted or leased key, only the floor will show that some history is missing.
        if is_last || change.record.lease() != 0 {
            self.retention.raise_floor(change.record.key(), revision);
        }
    }

    /// Returns the pruning progress, for a snapshot.
    pub fn numbers(&self) -> PruningProgress {
        PruningProgress {
            time: self.time,
            swept: self.swept,
            surplus: self.surplus,
        }
    }

    pub fn set_numbers(&mut self, numbers: PruningProgress) {
        self.time = numbers.time;
        self.swept = numbers.swept;
        self.surplus = numbers.surplus;
    }
}

/// Returns whether a replaced record that is not in the log counts as missing history. Leased keys have no
/// history, and the floor covers deleted keys.
fn is_unleased_put(replaced: &Record, level: FeatureLevel) -> bool {
    !replaced.is_tombstone() && !replaced.is_transient(level)
}

/// Returns whether the change belongs to a key that was created with a lease.
fn is_ephemeral(record: &Record, replaced: Option<&Record>, level: FeatureLevel) -> bool {
    if record.is_tombstone() {
        return replaced.is_some_and(|replaced| replaced.is_transient(level));
    }
    record.is_transient(level) && !replaced.is_some_and(|replaced| is_unleased_put(replaced, level))
}
