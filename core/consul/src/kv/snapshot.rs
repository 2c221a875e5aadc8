//! The result of one read from the store, sorted into what Consul's key-value API needs: values, their side records
//! (with flags and holders), and their lock-delays.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::StoreRevision;
use cfgstore_proto::mvccpb::KeyValue;

use super::entry::KvEntry;
use super::layout::{KeyKind, Layout};

/// Some keys at one revision. All three tables go by Consul's name for the key.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub at: StoreRevision,
    values: Vec<(Bytes, KeyValue)>,
    pub side_records: HashMap<Bytes, KeyValue>,
    pub lock_delays: HashMap<Bytes, KeyValue>,
}

impl Snapshot {
    /// Sorts the keys of a read into the three tables. The values must come in key order.
    pub fn new(layout: &Layout, at: StoreRevision, stored: Vec<KeyValue>) -> Snapshot {
        let mut snapshot = Snapshot {
            at,
            ..Snapshot::default()
        };
        for kv in stored {
            match layout.classify(&kv.key) {
                KeyKind::Value(name) => snapshot.values.push((kv.key.slice_ref(name), kv)),
                KeyKind::SideRecord(name) => drop(snapshot.side_records.insert(kv.key.slice_ref(name), kv)),
                KeyKind::LockDelay(name) => drop(snapshot.lock_delays.insert(kv.key.slice_ref(name), kv)),
                KeyKind::Session(_) | KeyKind::Unrelated => {}
            }
        }
        snapshot
    }

    /// Returns the values whose names are not before `start`.
    fn values_from(&self, start: &[u8]) -> &[(Bytes, KeyValue)] {
        &self.values[self.values.partition_point(|(name, _)| name < start)..]
    }

    /// Returns the revision of the value alone, or 0 if there is none.
    pub fn mod_revision(&self, name: &[u8]) -> i64 {
        let found = self.values_from(name).first().filter(|(own, _)| own == name);
        found.map_or(0, |(_, stored)| stored.mod_revision)
    }

    pub fn entry(&self, name: &[u8]) -> Option<KvEntry> {
        self.entries(name).next().filter(|entry| entry.name == name)
    }

    /// Returns the entries whose names begin with `start`, in order.
    pub fn entries<'a>(&'a self, start: &'a [u8]) -> impl Iterator<Item = KvEntry> + 'a {
        let below = self
            .values_from(start)
            .iter()
            .take_while(|(name, _)| name.starts_with(start));
        below.map(|(name, stored)| KvEntry::from_stored(name.clone(), stored, self.side_records.get(name)))
    }
}
