//! Range reads at the current and at older revisions.
//!
//! Reads use one ordered map of keys and no secondary index. A prefix is just a range.

use std::ops::ControlFlow;

use crate::auth::KeySet;
use crate::check::check_range;
use crate::command::{Range, SortOrder, SortTarget};
use crate::error::CommandError;
use crate::key::KeyRange;
use crate::outcome::RangeOutcome;
use crate::record::Record;
use crate::state::State;

impl State {
    /// Reads a range of keys, at the current revision or an older one.
    ///
    /// Records are filtered, sorted and then limited. `count` ignores the filters and the limit. As in etcd,
    /// there is one exception: with a sort target other than the key, no order and no filter, only the first
    /// `limit + 1` keys are sorted.
    ///
    /// # Errors
    /// [`EmptyKey`](CommandError::EmptyKey), [`Compacted`](CommandError::Compacted) below the compact
    /// revision (reading at it is allowed), [`FutureRevision`](CommandError::FutureRevision) above the
    /// current one.
    pub fn range(&self, range: &Range) -> Result<RangeOutcome, CommandError> {
        check_range(range)?;
        self.check_readable(range.revision)?;
        Ok(self.range_readable(range))
    }

    /// Like [`State::range`], for only those keys of the range that are in `part`.
    ///
    /// # Errors
    /// As [`State::range`].
    pub fn range_within(&self, range: &Range, part: &KeySet) -> Result<RangeOutcome, CommandError> {
        check_range(range)?;
        self.check_readable(range.revision)?;
        let mut all = RangeOutcome {
            revision: self.revision,
            records: Vec::new(),
            count: 0,
            more: false,
        };
        for (key, range_end) in part.to_pairs() {
            let piece = self.range_readable(&Range {
                key,
                range_end,
                ..range.clone()
            });
            all.records.extend(piece.records);
            all.count += piece.count;
            all.more |= piece.more;
        }

        let mut records = Vec::from_iter(&all.records);
        sort(&mut records, range.sort_target, range.sort_order);
        all.more |= records.len() > limit(range);
        all.records = records.into_iter().take(limit(range)).cloned().collect();
        Ok(all)
    }

    /// Returns the live record of a key: one map lookup.
    pub fn get(&self, key: &[u8]) -> Option<&Record> {
        self.live.get(key)
    }

    /// Returns the record of a key that was live at `revision`; 0 or less is the current one.
    ///
    /// # Errors
    /// As [`State::range`].
    pub fn get_at(&self, key: &[u8], revision: i64) -> Result<Option<&Record>, CommandError> {
        self.check_readable(revision)?;
        Ok(self.get_readable(key, revision))
    }

    /// Calls `visit` for the live record of each key of a range, in key order.
    pub fn each_key<'a>(&'a self, keys: KeyRange<'_>, visit: impl FnMut(&'a Record) -> ControlFlow<()>) {
        self.for_each_live(keys, 0, false, visit);
    }

    pub(crate) fn check_reached(&self, requested: i64) -> Result<(), CommandError> {
        let revision = self.revision;
        if requested > revision {
            return Err(CommandError::FutureRevision { requested, revision });
        }
        Ok(())
    }

    /// Checks that `revision` can be read; 0 or less means the current one.
    pub(crate) fn check_readable(&self, revision: i64) -> Result<(), CommandError> {
        self.check_reached(revision)?;
        if revision > 0 && revision < self.compact_revision {
            let compact_revision = self.compact_revision;
            Err(CommandError::Compacted {
                requested: revision,
                compact_revision,
            })
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_current(&self, revision: i64) -> bool {
        revision <= 0 || revision >= self.revision
    }

    fn get_readable(&self, key: &[u8], revision: i64) -> Option<&Record> {
        if self.is_current(revision) {
            return self.live.get(key);
        }
        let newest = self.newest(key)?;
        self.as_of(newest, revision)
    }

    /// Calls `visit` for each record of `keys` that is live at a readable `revision`, sorted by key.
    pub(crate) fn for_each_live<'a>(
        &'a self,
        keys: KeyRange<'_>,
        revision: i64,
        reverse: bool,
        visit: impl FnMut(&'a Record) -> ControlFlow<()>,
    ) {
        // The results are ignored because the caller knows whether `visit` stopped early.
        if let KeyRange::Single(key) = keys {
            let _ = self.get_readable(key, revision).into_iter().try_for_each(visit);
            return;
        }
        let mut live = self.live.records(keys);
        if self.is_current(revision) {
            let _ = if reverse {
                live.rev().try_for_each(visit)
            } else {
                live.try_for_each(visit)
            };
            return;
        }
        let deleted = self.tombstones.records(keys);
        let then = |newest| self.as_of(newest, revision);
        if reverse {
            let newest = merge(live.rev(), deleted.rev(), |a, b| a.key() > b.key());
            let _ = newest.filter_map(then).try_for_each(visit);
        } else {
            let _ = merge(live, deleted, |a, b| a.key() < b.key())
                .filter_map(then)
                .try_for_each(visit);
        }
    }

    /// Like [`State::range`], for a range whose key and revision are already checked.
    pub(crate) fn range_readable(&self, range: &Range) -> RangeOutcome {
        let keys = KeyRange::new(&range.key, &range.range_end);
        let limit = limit(range);
        if let Some(outcome) = self.range_of_queue(range, limit) {
            return outcome;
        }
        let sort_by_key = range.sort_target == SortTarget::Key;
        let reverse = sort_by_key && range.sort_order == SortOrder::Descend;
        let candidates_max = candidates_max(range);
        // At the current revision, the map provides the count without visiting the keys.
        let is_counted = self.is_current(range.revision) && !matches!(keys, KeyRange::Single(_));
        let known_count = is_counted.then(|| self.live.records(keys).len());
        let mut visited = 0;
        let mut candidates: Vec<&Record> = Vec::new();
        self.for_each_live(keys, range.revision, reverse, |record| {
            visited += 1;
            if candidates.len() < candidates_max && passes_filters(range, record) {
                candidates.push(record);
            }
            if candidates.len() >= candidates_max && known_count.is_some() {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        let count = known_count.unwrap_or(visited) as i64;

        if !sort_by_key {
            sort(&mut candidates, range.sort_target, range.sort_order);
        }
        let more = candidates.len() > limit;
        candidates.truncate(limit);
        RangeOutcome {
            revision: self.revision,
            records: candidates.into_iter().cloned().collect(),
            count,
            more,
        }
    }

    /// Returns the number of keys that [`State::range`] would visit, without visiting them.
    pub fn keys_to_visit(&self, range: &Range) -> usize {
        let keys = KeyRange::new(&range.key, &range.range_end);
        let live = self.keys_covered(keys);
        if !self.is_current(range.revision) {
            return live + self.tombstones.records(keys).len();
        }
        if has_filters(range) {
            live
        } else {
            live.min(candidates_max(range))
        }
    }

    /// Returns the number of live keys in a range. A single key counts as 1 even if it does not exist.
    pub fn keys_covered(&self, keys: KeyRange<'_>) -> usize {
        match keys {
            KeyRange::Single(_) => 1,
            keys => self.live.records(keys).len(),
        }
    }
}

fn limit(range: &Range) -> usize {
    usize::try_from(range.limit)
        .ok()
        .filter(|&limit| limit > 0)
        .unwrap_or(usize::MAX)
}

/// Returns how many matching records to collect in key order. Sorting by another field needs all of them.
fn candidates_max(range: &Range) -> usize {
    let sort_by_key = range.sort_target == SortTarget::Key;
    match range.sort_order {
        _ if range.count_only => 0,
        SortOrder::Ascend | SortOrder::Descend if !sort_by_key => usize::MAX,
        SortOrder::None if !sort_by_key && has_filters(range) => usize::MAX,
        _ => limit(range).saturating_add(1),
    }
}

fn has_filters(range: &Range) -> bool {
    range.min_mod_revision != 0
        || range.max_mod_revision != 0
        || range.min_create_revision != 0
        || range.max_create_revision != 0
}

fn passes_filters(range: &Range, record: &Record) -> bool {
    let within = |value: i64, min: i64, max: i64| (min == 0 || value >= min) && (max == 0 || value <= max);
    within(
        record.mod_revision(),
        range.min_mod_revision,
        range.max_mod_revision,
    ) && within(
        record.create_revision(),
        range.min_create_revision,
        range.max_create_revision,
    )
}

/// Sorts stably, so that ties stay in key order in both directions.
pub(crate) fn sort(records: &mut [&Record], target: SortTarget, order: SortOrder) {
    match target {
        SortTarget::Key => sort_by_field(records, Record::key, order),
        SortTarget::Version => sort_by_field(records, Record::version, order),
        SortTarget::Create => sort_by_field(records, Record::create_revision, order),
        SortTarget::Mod => sort_by_field(records, Record::mod_revision, order),
        SortTarget::Value => sort_by_field(records, Record::value, order),
    }
}

/// Unpacks the field once per record instead of twice per comparison.
fn sort_by_field<'a, T: Ord>(records: &mut [&'a Record], field: fn(&'a Record) -> T, order: SortOrder) {
    let mut pairs: Vec<_> = records.iter().map(|&record| (field(record), record)).collect();
    pairs.sort_by(|(a, _), (b, _)| match order {
        SortOrder::None | SortOrder::Ascend => a.cmp(b),
        SortOrder::Descend => b.cmp(a),
    });
    for (slot, (_, record)) in records.iter_mut().zip(pairs) {
        *slot = record;
    }
}

/// Merges two sorted sequences without common keys.
fn merge<'a>(
    a: impl Iterator<Item = &'a Record>,
    b: impl Iterator<Item = &'a Record>,
    a_first: impl Fn(&Record, &Record) -> bool,
) -> impl Iterator<Item = &'a Record> {
    let (mut a, mut b) = (a.peekable(), b.peekable());
    std::iter::from_fn(move || match (a.peek(), b.peek()) {
        (Some(x), Some(y)) if a_first(x, y) => a.next(),
        (Some(_), None) => a.next(),
        _ => b.next(),
    })
}
