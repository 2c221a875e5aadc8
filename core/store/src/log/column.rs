//! A persistent, sparse array of records that is truncated at the front.

use std::ops::AddAssign;

use triomphe::Arc;

use crate::map::Map;
use crate::record::Record;
use crate::write::{expiring_cost_bytes, record_cost_bytes};

/// Slots per chunk. With its reference count, a chunk has 256 bytes. Larger chunks cost more to copy on the
/// first write after a state was published.
pub(super) const CHUNK: u64 = 31;

pub(super) type Slots = Arc<[Option<Record>; CHUNK as usize]>;

/// The amounts that some records add to the counters of a state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub count: u64,
    pub cost_bytes: u64,
    pub key_bytes: u64,
    pub expiring_bytes: u64,
}

impl Totals {
    fn of(record: &Record) -> Totals {
        Totals {
            count: 1,
            cost_bytes: record_cost_bytes(record),
            key_bytes: record.key().len() as u64,
            expiring_bytes: expiring_cost_bytes(record),
        }
    }
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Totals) {
        self.count += other.count;
        self.cost_bytes += other.cost_bytes;
        self.key_bytes += other.key_bytes;
        self.expiring_bytes += other.expiring_bytes;
    }
}

#[derive(Clone, Default)]
struct Chunk {
    slots: Slots,
    /// The totals of the counted records, which let a truncation skip the records themselves.
    totals: Totals,
}

/// At most one record for each sequence number. Cloning is O(1), and empty chunks take no memory.
#[derive(Clone)]
pub(super) struct Column {
    chunks: Map<u64, Chunk>,
    /// Selects the records that [`Column::cut_before`] reports.
    is_counted: fn(&Record) -> bool,
}

impl Column {
    pub fn counting(is_counted: fn(&Record) -> bool) -> Column {
        let chunks = Map::default();
        Column { chunks, is_counted }
    }

    /// Fills empty slots. Ascending numbers need one search per chunk.
    pub fn fill<'a>(&mut self, records: impl Iterator<Item = (u64, &'a Record)>) {
        let mut records = records.peekable();
        while let Some(number) = records.peek().map(|(seq, _)| seq / CHUNK) {
            let chunk = match self.chunks.last_mut() {
                Some((&last, chunk)) if last == number => Some(chunk),
                _ => self.chunks.get_mut(&number),
            };
            let Some(chunk) = chunk else {
                self.chunks.insert(number, Chunk::default());
                continue;
            };
            let slots = Arc::make_mut(&mut chunk.slots);
            while let Some((seq, record)) = records.next_if(|(seq, _)| seq / CHUNK == number) {
                if (self.is_counted)(record) {
                    chunk.totals += Totals::of(record);
                }
                slots[(seq % CHUNK) as usize] = Some(record.clone());
            }
        }
    }

    /// Replaces the record in a slot, unless that is empty.
    pub fn replace(&mut self, seq: u64, record: &Record) {
        if let Some(chunk) = self.chunks.get_mut(&(seq / CHUNK))
            && let Some(slot) = &mut Arc::make_mut(&mut chunk.slots)[(seq % CHUNK) as usize]
        {
            *slot = record.clone();
            chunk.totals = Totals::default();
            for counted in chunk.slots.iter().flatten().filter(|it| (self.is_counted)(it)) {
                chunk.totals += Totals::of(counted);
            }
        }
    }

    pub fn get(&self, seq: u64) -> Option<&Record> {
        self.slots_around(seq)?[(seq % CHUNK) as usize].as_ref()
    }

    /// Returns the slots of the chunk that contains `seq`.
    pub fn slots_around(&self, seq: u64) -> Option<&Slots> {
        self.chunks.get(&(seq / CHUNK)).map(|chunk| &chunk.slots)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Record> {
        self.chunks
            .iter()
            .flat_map(|(_, chunk)| chunk.slots.iter().flatten())
    }

    /// Empties the slots before `seq` and returns the totals of their counted records.
    pub fn cut_before(&mut self, seq: u64) -> Totals {
        let number = seq / CHUNK;
        let mut totals = Totals::default();
        let whole = self.chunks.range(..number);
        let count = whole.len();
        whole.for_each(|(_, chunk)| totals += chunk.totals);
        self.chunks.remove_first(count);
        if let Some(partial) = self.chunks.remove(&number) {
            for (at, slot) in (number * CHUNK..).zip(partial.slots.iter()) {
                match slot {
                    Some(record) if at >= seq => self.fill(std::iter::once((at, record))),
                    Some(record) if (self.is_counted)(record) => totals += Totals::of(record),
                    _ => {}
                }
            }
        }
        totals
    }
}
