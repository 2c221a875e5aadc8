//! Lays the held variables of one environment over the store's entries, on their way into the mirrors.

use std::collections::BTreeMap;

use cfgstore_client::environment::Name;
use cfgstore_link_values::disk::DiskCopy;
use cfgstore_mirror::{Change, Entry, Snapshot};

/// An [`Entry`] without its key, which owns its value.
#[derive(Clone, PartialEq, Eq)]
struct Value {
    bytes: Vec<u8>,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
}

impl Value {
    fn of(entry: Entry<'_>) -> Value {
        Value {
            bytes: entry.value.to_vec(),
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
        }
    }

    fn entry<'a>(&'a self, key: &'a [u8]) -> Entry<'a> {
        Entry {
            key,
            value: &self.bytes,
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
        }
    }
}

/// The entries below an environment's folder.
#[derive(Clone)]
pub(crate) struct Folder {
    prefix: Vec<u8>,
    values: BTreeMap<Vec<u8>, Value>,
}

impl Folder {
    /// Takes those of the `entries` that belong to an environment.
    pub(super) fn of<'a>(environment: &Name, entries: impl Iterator<Item = Entry<'a>>) -> Folder {
        let prefix = environment.folder().into_bytes();
        let own = entries.filter(|entry| entry.key.starts_with(&prefix));
        let values = own.map(|entry| (entry.key.to_vec(), Value::of(entry))).collect();
        Folder { prefix, values }
    }

    /// Returns what a mirror shows of an environment.
    pub(super) fn shown_in(environment: &Name, mirror: Option<&Snapshot>) -> Folder {
        let prefix = environment.folder().into_bytes();
        let entries = mirror.into_iter().flat_map(|mirror| mirror.iter_prefix(&prefix));
        Folder::of(environment, entries.flatten())
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        key.starts_with(&self.prefix)
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        self.values.iter().map(|(key, value)| value.entry(key))
    }

    pub(super) fn apply(&mut self, change: &Change<'_>) {
        match *change {
            Change::Put(entry) => self.values.insert(entry.key.to_vec(), Value::of(entry)),
            Change::Delete { key, .. } => self.values.remove(key),
        };
    }

    /// Returns the store's entries with those that `copy` holds. A held entry gets `revision`, unless the mirror has
    /// `shown` it already: a queue worker would restart for another revision.
    pub(super) fn with_held(&self, copy: &DiskCopy, shown: &Folder, revision: i64) -> Folder {
        let mut served = self.clone();
        if copy.is_held_whole() {
            served.values.clear();
        }
        for (key, held) in copy.held_entries() {
            let key = key.into_bytes();
            let Some(bytes) = held else {
                served.values.remove(&key);
                continue;
            };
            let same = shown.values.get(&key).filter(|value| value.bytes == bytes);
            let value = same.cloned().unwrap_or(Value {
                bytes,
                create_revision: revision,
                mod_revision: revision,
                version: 1,
            });
            served.values.insert(key, value);
        }
        served
    }
}

/// What the mirrors show of an environment, and what they are to show.
pub(crate) struct Replacement {
    pub(super) shown: Folder,
    pub(crate) served: Folder,
}

impl Replacement {
    /// Returns the changes that lead from one to the other.
    pub(crate) fn changes(&self, revision: i64) -> impl Iterator<Item = Change<'_>> {
        let (shown, served) = (&self.shown.values, &self.served.values);
        let changed = served
            .iter()
            .filter(|(key, value)| shown.get(*key) != Some(*value));
        let deleted = shown.keys().filter(|key| !served.contains_key(*key));
        let puts = changed.map(|(key, value)| Change::Put(value.entry(key)));
        puts.chain(deleted.map(move |key| Change::Delete {
            key,
            mod_revision: revision,
        }))
    }
}

pub(crate) fn key_of<'a>(change: &Change<'a>) -> &'a [u8] {
    match *change {
        Change::Put(entry) => entry.key,
        Change::Delete { key, .. } => key,
    }
}
