//! The newest record of each key while records are loaded.
//!
//! Records arrive in sequence order, so inserting each into a map would miss the cache at most levels. Here a
//! record finds its predecessor by number, and the keys are sorted once at the end.

use crate::record::Record;

/// The numbers of all loaded records, ascending, each with its record unless that was replaced.
#[derive(Default)]
pub(super) struct Newest(Vec<(u64, Option<Record>)>);

impl Newest {
    /// Returns the position of record `seq`, if it was loaded.
    pub fn position(&self, seq: u64) -> Option<usize> {
        // The numbers at the end are consecutive, because they belong to the log.
        let distance = self.0.last().filter(|_| seq != 0)?.0.checked_sub(seq)?;
        let guess = (self.0.len() - 1).saturating_sub(distance as usize);
        if self.0[guess].0 == seq {
            return Some(guess);
        }
        self.0.binary_search_by_key(&seq, |(seq, _)| *seq).ok()
    }

    /// Returns the record at a position, unless it was replaced.
    pub fn get(&self, position: usize) -> Option<&Record> {
        self.0[position].1.as_ref()
    }

    /// Adds a record, and returns the record at the position that it replaces.
    pub fn push(&mut self, record: Record, replaces: Option<usize>) -> Option<Record> {
        self.0.push((record.seq(), Some(record)));
        self.0[replaces?].1.take()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.0.iter().filter_map(|(_, record)| record.as_ref())
    }

    /// Returns the records in key order. If two have the same key, the error is the number of the later one.
    ///
    /// Each round sorts by a few bytes that are copied beside the pointers, so comparisons read no record.
    pub fn into_sorted(self) -> Result<impl Iterator<Item = Record>, u64> {
        let records = self.0.into_iter().filter_map(|(_, record)| Some((0, record?)));
        let mut records: Vec<(u64, Record)> = records.collect();
        let mut unsorted = vec![(records.as_mut_slice(), 0)];
        while let Some((group, offset)) = unsorted.pop() {
            for (digit, record) in group.iter_mut() {
                *digit = first_digit(&record.key()[offset..]);
            }
            group.sort_unstable_by_key(|(digit, _)| *digit);
            for equal in group
                .chunk_by_mut(|a, b| a.0 == b.0)
                .filter(|equal| equal.len() > 1)
            {
                if equal[0].1.key().len() < offset + DIGIT_BYTES {
                    return Err(equal[0].1.seq().max(equal[1].1.seq()));
                }
                unsorted.push((equal, offset + DIGIT_BYTES));
            }
        }
        Ok(records.into_iter().map(|(_, record)| record))
    }
}

const DIGIT_BYTES: usize = 7;

/// Returns a number that sorts like the first [`DIGIT_BYTES`] bytes: those bytes, then their count.
fn first_digit(bytes: &[u8]) -> u64 {
    let len = bytes.len().min(DIGIT_BYTES);
    let mut digit = [0; DIGIT_BYTES + 1];
    digit[..len].copy_from_slice(&bytes[..len]);
    digit[DIGIT_BYTES] = len as u8;
    u64::from_be_bytes(digit)
}
