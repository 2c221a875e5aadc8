//! The watch history: a persistent sequence of records that grows at the end and is truncated at the front.
//!
//! Beside each record, the log holds the put that this record replaced. A superseded put is readable exactly
//! until the revision of its successor is compacted. Truncating the log therefore releases the right records,
//! without looking at any of them.

mod column;

use crate::record::Record;
use crate::write::NextRecord;

use column::{CHUNK, Column, Slots, Totals};

/// A persistent sequence of records with consecutive numbers. Cloning is O(1).
#[derive(Clone)]
pub(crate) struct Log {
    /// The number of the first record, or of the next one if the log is empty.
    first_seq: u64,
    /// The number the next record will have.
    next_seq: u64,
    records: Column,
    /// The superseded puts, under the numbers of their successors.
    replaced: Column,
}

impl Log {
    /// Returns an empty log whose first record will have the number `next_seq`.
    pub fn starting_at(next_seq: u64) -> Log {
        Log {
            first_seq: next_seq,
            next_seq,
            // A put that is cut off here is either live or counted in `replaced`.
            records: Column::counting(Record::is_tombstone),
            replaced: Column::counting(|_| true),
        }
    }

    pub fn first_seq(&self) -> u64 {
        self.first_seq
    }

    pub fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Appends records, each with the put that it replaced.
    pub fn extend(&mut self, next: &[NextRecord]) {
        let numbered = (self.next_seq..).zip(next);
        assert!(
            numbered.clone().all(|(seq, next)| next.record.seq() == seq),
            "records are appended in order of their numbers"
        );
        self.records
            .fill(numbered.clone().map(|(seq, next)| (seq, &next.record)));
        self.replaced
            .fill(numbered.filter_map(|(seq, next)| Some((seq, next.replaced()?))));
        self.next_seq += next.len() as u64;
    }

    pub fn get(&self, seq: u64) -> Option<&Record> {
        // Many links are 0 or lead to compacted records, and need no search.
        if seq < self.first_seq {
            return None;
        }
        self.records.get(seq)
    }

    /// Returns the put that record `seq` replaced, unless it is compacted.
    pub fn replaced_by(&self, seq: u64) -> Option<&Record> {
        self.replaced.get(seq)
    }

    /// Exchanges the put that record `successor_seq` replaced for one that differs only in its value.
    pub fn replace_superseded(&mut self, successor_seq: u64, put: &Record) {
        self.records.replace(put.seq(), put);
        self.replaced.replace(successor_seq, put);
    }

    /// Returns all superseded puts, including those that are older than the first record.
    pub fn replaced(&self) -> impl Iterator<Item = &Record> {
        self.replaced.iter()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.records.iter()
    }

    /// Returns the sequence number of the first record at or after `revision`, or else `next_seq`.
    pub fn seq_at_revision(&self, revision: i64) -> u64 {
        let (mut low, mut high) = (self.first_seq, self.next_seq);
        // Most callers follow the end of the log, so the search starts there with growing steps.
        let mut step = 1u64;
        while low < high {
            let middle = (low + (high - low) / 2).max(high.saturating_sub(step));
            step = step.saturating_mul(4);
            match self.get(middle) {
                Some(record) if record.mod_revision() < revision => low = middle + 1,
                _ => high = middle,
            }
        }
        low
    }

    /// Returns the retained records from `seq` onwards. The iterator keeps this version of the log alive.
    pub fn iter_from(&self, seq: u64) -> LogIter {
        LogIter {
            log: self.clone(),
            next: seq.max(self.first_seq),
            chunk: None,
        }
    }

    /// Removes the records before `revision`, and the puts that were replaced at or before it. Returns the
    /// totals of the tombstones and superseded puts that the log no longer holds.
    pub fn compact(&mut self, revision: i64) -> Totals {
        let mut discarded = self.replaced.cut_before(self.seq_at_revision(revision + 1));
        self.first_seq = self.seq_at_revision(revision);
        discarded += self.records.cut_before(self.first_seq);
        discarded
    }
}

/// An iterator over a log. It owns its version of the log.
#[derive(Clone)]
pub(crate) struct LogIter {
    log: Log,
    next: u64,
    /// The chunk that `next` falls in, once looked up.
    chunk: Option<Slots>,
}

impl Iterator for LogIter {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        if self.next >= self.log.next_seq {
            return None;
        }
        if self.chunk.is_none() {
            self.chunk = self.log.records.slots_around(self.next).cloned();
        }
        let chunk = self.chunk.as_ref()?;
        let record = chunk[(self.next % CHUNK) as usize].clone()?;
        self.next += 1;
        if self.next.is_multiple_of(CHUNK) {
            self.chunk = None;
        }
        Some(record)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = (self.log.next_seq - self.next) as usize;
        (left, Some(left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{RecordMeta, Skip};

    fn record(seq: u64) -> Record {
        let meta = RecordMeta {
            seq,
            mod_revision: seq as i64 * 10,
            ..RecordMeta::default()
        };
        Record::new(b"k", b"", &meta, Skip::default(), None)
    }

    fn append(log: &mut Log, seqs: std::ops::Range<u64>) {
        let next = seqs.map(|seq| NextRecord {
            record: record(seq),
            before: Some(record(seq - 1)),
            route: Default::default(),
        });
        log.extend(&Vec::from_iter(next));
    }

    /// Asserts that `log` contains exactly the records `first..next`.
    fn assert_holds(log: &Log, first: u64, next: u64) {
        assert_eq!((log.first_seq(), log.next_seq()), (first, next));
        let seqs: Vec<u64> = log.iter_from(0).map(|record| record.seq()).collect();
        assert_eq!(seqs, (first..next).collect::<Vec<_>>());
        for seq in 0..next + 2 {
            let expected = (first..next).contains(&seq).then_some(seq);
            assert_eq!(log.get(seq).map(Record::seq), expected);
        }
        // No chunk may hold a record that was cut off.
        assert!(log.iter().map(Record::seq).eq(first..next));
        assert!(log.replaced().map(Record::seq).eq(first - 1..next - 1));
    }

    #[test]
    fn every_cut_of_every_length_keeps_exactly_the_rest() {
        let start = CHUNK - 3;
        for end in [start, start + 1, start + 3, start + CHUNK, start + 2 * CHUNK + 5] {
            for cut in start - 1..=end + 1 {
                let mut log = Log::starting_at(start);
                append(&mut log, start..end);
                let before = log.clone();
                let discarded = log.compact(cut as i64 * 10 - 1);
                let first = cut.clamp(start, end);
                assert_eq!(discarded.count, first - start);
                assert_holds(&log, first, end);
                append(&mut log, end..end + CHUNK + 1);
                assert_holds(&log, first, end + CHUNK + 1);
                assert_eq!(log.compact(end as i64 * 10 - 1).count, end - first);
                assert_holds(&log, end, end + CHUNK + 1);
                assert_holds(&before, start, end);
            }
        }
    }

    #[test]
    fn a_revision_is_found_between_records() {
        let mut log = Log::starting_at(5);
        assert_eq!(log.seq_at_revision(1), 5);
        append(&mut log, 5..100);
        assert_eq!(log.seq_at_revision(-1), 5);
        assert_eq!(log.seq_at_revision(500), 50);
        assert_eq!(log.seq_at_revision(501), 51);
        assert_eq!(log.seq_at_revision(i64::MAX), 100);
    }
}
