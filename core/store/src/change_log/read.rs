//! Queries on the change log, and reconstruction of old revisions from it.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use cfgstore_common::person;

use super::{CHANGE_COST_BYTES, ChangeLog, Live, LoggedChange, MAX_CHANGE_LOG_BYTES, Retention};
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::KeyRange;
use crate::record::Record;
use crate::state::State;

/// Selects changes. Bounds are inclusive, and 0 means unbounded.
#[derive(Clone, Copy, Debug)]
pub struct ChangeFilter<'a> {
    /// The keys to include.
    pub keys: KeyRange<'a>,
    /// The lowest revision.
    pub from_revision: i64,
    /// The highest revision.
    pub to_revision: i64,
    /// The earliest time, in milliseconds since 1970.
    pub from_time_unix_ms: i64,
    /// The latest time, in milliseconds since 1970.
    pub to_time_unix_ms: i64,
    /// The name of the user, or of an unauthenticated client. An empty name matches all authors. The user of a
    /// [`person`] matches under all the names that they have had.
    pub author: &'a str,
}

impl<'a> ChangeFilter<'a> {
    /// Creates a filter that selects all changes of `keys`.
    pub fn of(keys: KeyRange<'a>) -> ChangeFilter<'a> {
        ChangeFilter {
            keys,
            from_revision: 0,
            to_revision: 0,
            from_time_unix_ms: 0,
            to_time_unix_ms: 0,
            author: "",
        }
    }

    fn revisions(&self) -> (i64, i64) {
        let to = if self.to_revision > 0 {
            self.to_revision
        } else {
            i64::MAX
        };
        (self.from_revision.max(0), to)
    }

    /// Returns whether `change` matches the filter.
    pub fn selects(&self, change: &LoggedChange) -> bool {
        let within = |number: i64, from: i64, to: i64| number >= from && (to <= 0 || number <= to);
        let is_author = |name| {
            name == self.author
                || person::split_user_and_name(name).is_some_and(|(user, _)| user == self.author)
        };
        let commit = &change.commit;
        self.keys.contains(change.record.key())
            && within(change.record.mod_revision(), self.from_revision, self.to_revision)
            && within(commit.time_unix_ms, self.from_time_unix_ms, self.to_time_unix_ms)
            && (self.author.is_empty() || commit.caller.name().is_some_and(is_author))
    }
}

impl ChangeLog {
    /// Looks up the change that was in effect for `key` at `revision`.
    fn find(&self, live: &Live, key: &[u8], revision: i64) -> Found<'_> {
        let mut kept_from = None;
        for change in self.of_key(live, key) {
            let made = change.record.mod_revision();
            if made <= revision {
                return Found::Change(change);
            }
            if change.previous_revision() == 0 {
                return Found::NotYet;
            }
            kept_from = Some(made);
        }
        Found::Unknown { kept_from }
    }
}

enum Found<'a> {
    Change(&'a LoggedChange),
    /// The key had not been created yet.
    NotYet,
    Unknown {
        kept_from: Option<i64>,
    },
}

impl State {
    /// Returns the number of retained changes.
    pub fn change_count(&self) -> usize {
        self.change_log.len()
    }

    /// Returns the approximate memory use of the change log, as if it shared no records with the rest of the
    /// state. It is at most [`MAX_CHANGE_LOG_BYTES`] and is not included in
    /// [`State::size_bytes`].
    pub fn change_log_bytes(&self) -> u64 {
        self.change_log.size_bytes()
    }

    /// Returns whether the change log is more than half full, so that a few large writes may cause an eviction.
    pub fn is_change_log_filling(&self) -> bool {
        self.change_log_bytes() > MAX_CHANGE_LOG_BYTES / 2
    }

    /// Returns whether logging `bytes` more is likely to start a pass over the whole change log.
    pub fn is_change_log_pass_due(&self, bytes: u64) -> bool {
        let selected_bytes = self.change_log.selected.positions().len() as u64 * CHANGE_COST_BYTES;
        self.feature_level >= FeatureLevel::FairHistory
            && self.change_log_bytes() + bytes > MAX_CHANGE_LOG_BYTES + selected_bytes
    }

    /// Returns the retention rules, sorted by their [encoded scopes](crate::RetentionScope).
    pub fn retention(&self) -> impl Iterator<Item = (&[u8], &Retention)> {
        self.change_log.retention.iter()
    }

    /// Returns all retained changes in order, for snapshots and checkpoints.
    pub fn all_logged_changes(&self) -> impl Iterator<Item = &LoggedChange> {
        self.change_log.changes.iter().map(|(_, change)| change)
    }

    /// Returns the retained changes after a `(revision, sub-revision)` position, in order.
    pub fn logged_changes_after(&self, position: (i64, u32)) -> impl Iterator<Item = &LoggedChange> {
        let after = (Bound::Excluded(position), Bound::Unbounded);
        self.change_log.changes.range(after).map(|(_, change)| change)
    }

    /// Returns the retained changes that match `filter`, sorted by revision and sub-revision.
    pub fn logged_changes<'a>(
        &'a self,
        filter: ChangeFilter<'a>,
        descending: bool,
    ) -> Box<dyn Iterator<Item = &'a LoggedChange> + 'a> {
        let log = &self.change_log;
        let (from, to) = filter.revisions();
        if from > to || filter.keys.is_empty() {
            return Box::new(std::iter::empty());
        }
        let selects = move |change: &&LoggedChange| filter.selects(change);
        if let KeyRange::Single(key) = filter.keys {
            let mut found: Vec<_> = log.of_key(&self.live, key).filter(selects).collect();
            if !descending {
                found.reverse();
            }
            return Box::new(found.into_iter());
        }
        let all = log
            .changes
            .range((from, 0)..=(to, u32::MAX))
            .map(|(_, change)| change);
        if descending {
            Box::new(all.rev().filter(selects))
        } else {
            Box::new(all.filter(selects))
        }
    }

    /// Returns the previous change of the same key, if it is retained.
    pub fn change_before(&self, change: &LoggedChange) -> Option<&LoggedChange> {
        self.change_log.changes.get(&change.previous)
    }

    /// Returns the newest change of a key, if it is retained.
    pub fn last_change(&self, key: &[u8]) -> Option<&LoggedChange> {
        self.change_log.newest(&self.live, key)
    }

    /// Returns the highest [`Retention::floor_revision`] of a range. [`State::keys_at`] cannot reconstruct
    /// older revisions from the change log, except those of one key whose changes reach back that far.
    pub fn kept_from(&self, keys: KeyRange<'_>) -> i64 {
        self.change_log.retention.floor_of(keys)
    }

    /// Returns a revision after which no change has been pruned. Earlier changes may or may not be retained.
    pub fn pruned_through(&self) -> i64 {
        self.change_log.pruned_through
    }

    /// Returns the mod revisions above `after` of live keys whose newest change is not in the log, for
    /// example because of its size or age limit. Leased keys are skipped because they have no history.
    pub fn unlogged_revisions(&self, keys: KeyRange<'_>, after: i64) -> Vec<i64> {
        let mut unlogged = Vec::new();
        self.for_each_live(keys, 0, false, |record| {
            let is_new = record.mod_revision() > after && !record.is_transient(self.feature_level);
            if is_new && self.last_change(record.key()).is_none() {
                unlogged.push(record.mod_revision());
            }
            ControlFlow::Continue(())
        });
        unlogged
    }

    /// Returns the records of a range at `revision`, in key order. Compacted revisions are reconstructed from
    /// the change log. Leased keys are skipped because they have no history.
    ///
    /// # Errors
    /// [`CommandError::FutureRevision`], or [`CommandError::NotKept`] if the required changes are pruned.
    pub fn keys_at(&self, keys: KeyRange<'_>, revision: i64) -> Result<Vec<Record>, CommandError> {
        self.check_reached(revision)?;
        if revision >= self.compact_revision {
            let mut then = Vec::new();
            self.for_each_live(keys, revision, false, |record| {
                then.extend((!record.is_transient(self.feature_level)).then(|| record.clone()));
                ControlFlow::Continue(())
            });
            return Ok(then);
        }
        let not_kept = |kept_from| CommandError::NotKept {
            requested: revision,
            kept_from,
        };
        let floor = self.kept_from(keys);
        // The floor stands for keys that have left no trace. A key's own changes have no gaps.
        let is_known = |key| matches!(self.change_log.find(&self.live, key, revision), Found::Change(_));
        let ignores_floor = self.feature_level >= FeatureLevel::FairHistory
            && matches!(keys, KeyRange::Single(key) if is_known(key));
        if revision < floor && !ignores_floor {
            return Err(not_kept(floor));
        }
        let live = self.live.records(keys).map(|live| (live.key(), Some(live)));
        let deleted = self.change_log.deleted.records(keys);
        let mut found = BTreeMap::new();
        for (key, live) in live.chain(deleted.map(|tombstone| (tombstone.key(), None))) {
            let record = match live {
                Some(live) if live.mod_revision() <= revision => live.clone(),
                _ => match self.change_log.find(&self.live, key, revision) {
                    Found::Change(change) if change.record.is_tombstone() => continue,
                    Found::Change(change) => change.record.clone(),
                    Found::NotYet => continue,
                    Found::Unknown { kept_from: None }
                        if live.is_some_and(|live| live.is_transient(self.feature_level)) =>
                    {
                        continue;
                    }
                    Found::Unknown { kept_from } => {
                        let since = live.map_or(floor, Record::mod_revision);
                        return Err(not_kept(kept_from.unwrap_or(since)));
                    }
                },
            };
            if !record.is_transient(self.feature_level) {
                found.insert(key, record);
            }
        }
        Ok(found.into_values().collect())
    }
}
