//! Write counters for metrics.

use crate::record::Record;

/// Counts the writes that this process has applied since it created or loaded the state. The counters are not
/// replicated and reset on restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    /// Number of puts.
    pub puts: u64,
    /// Total size of the keys and values put.
    pub put_bytes: u64,
    /// Number of deleted keys.
    pub deletes: u64,
    /// Number of records discarded by compaction.
    pub compacted_records: u64,
}

impl Written {
    pub(crate) fn count(&mut self, record: &Record) {
        if record.is_tombstone() {
            self.deletes += 1;
        } else {
            self.puts += 1;
            self.put_bytes += (record.key().len() + record.value().len()) as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Caller, Command, Compact, DeleteRange, Put, Store};

    #[test]
    fn each_write_counts_once() {
        let mut store = Store::new();
        let mut apply = |command| store.apply(0, &Caller::default(), &command).unwrap();
        let put = |key: &'static str| {
            Command::Put(Put {
                key: key.into(),
                value: "value".into(),
                ..Put::default()
            })
        };
        apply(put("a"));
        apply(put("a"));
        apply(put("b"));
        apply(Command::DeleteRange(DeleteRange {
            key: "a".into(),
            range_end: "c".into(),
            ..DeleteRange::default()
        }));
        apply(Command::Compact(Compact { revision: 5 }));
        let expected = Written {
            puts: 3,
            put_bytes: 18,
            deletes: 2,
            compacted_records: 3,
        };
        assert_eq!(store.state().written(), expected);
    }
}
