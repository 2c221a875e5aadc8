//! The instances of all services in one data centre at one moment, from which DNS and Consul's API answer.
//!
//! A client of Consul's API can wait until an *index* moves (a blocking query). So the table and each service have one:
//! the revision of the store at which they last changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::services::Instance;
use cfgstore_mirror::Entry;

/// All instances that the host knows. It is immutable.
#[derive(Debug, Default)]
pub struct Table {
    /// The store that the indexes are revisions of.
    pub cluster_id: u64,
    /// Moves with every change of any instance. It is never 0.
    pub index: i64,
    /// The services, by their names in lower case.
    services: BTreeMap<String, Service>,
    /// The index of every service without instances.
    absent_index: i64,
    /// The address of each host, by its name in lower case.
    hosts: BTreeMap<String, String>,
    /// The revision of each key below `/services/`, and its parsed value, or `None` if that is no instance.
    keys: BTreeMap<Bytes, (i64, Option<Arc<Instance>>)>,
}

/// A service that has at least one instance.
#[derive(Debug)]
pub struct Service {
    /// The name as its first instance spells it.
    pub name: String,
    /// Moves with its instances, their checks and their removal.
    pub index: i64,
    /// In the order of their keys.
    pub instances: Vec<TableEntry>,
}

/// An instance with the facts of its key.
#[derive(Debug)]
pub struct TableEntry {
    /// The key, which permissions cover.
    pub key: Bytes,
    /// The revision of its first publication.
    pub create_revision: i64,
    /// The revision of its last change.
    pub mod_revision: i64,
    /// The value.
    pub instance: Arc<Instance>,
}

impl Table {
    /// Returns a service, without regard to the case of its name.
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.get(&name.to_ascii_lowercase())
    }

    /// Returns all services, sorted by name.
    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.services.values()
    }

    /// Returns the index of a service, even if it has no instance.
    pub fn index_of(&self, name: &str) -> i64 {
        self.service(name)
            .map_or(self.absent_index, |service| service.index)
    }

    /// Returns the address of a host that has instances, without regard to the case of its name.
    pub fn host_address(&self, host: &str) -> Option<&str> {
        self.hosts.get(&host.to_ascii_lowercase()).map(String::as_str)
    }

    /// Builds the table for the sorted keys below `/services/`, or returns `None` if they equal those of `old`.
    ///
    /// A deleted key leaves no revision behind, so a service's index cannot be derived from its keys. Instead, a
    /// service gets the present `revision` if it differs from `old`, or if there is no `old`. The index may thus be too
    /// high, which only wakes a waiting client needlessly.
    pub fn updated(
        old: Option<&Table>,
        cluster_id: u64,
        revision: i64,
        entries: &[Entry<'_>],
    ) -> Option<Table> {
        let old = old.filter(|old| old.cluster_id == cluster_id);
        let revision = revision.max(1);
        if old.is_some_and(|old| old.has_same_keys(entries)) {
            return None;
        }

        // Only the values that have changed are parsed again.
        let mut table = Table {
            cluster_id,
            index: revision,
            ..Table::default()
        };
        for entry in entries {
            let known = old.and_then(|old| old.keys.get_key_value(entry.key));
            let (key, instance) =
                match known.filter(|(_, (known_revision, _))| *known_revision == entry.mod_revision) {
                    Some((key, (_, instance))) => (key.clone(), instance.clone()),
                    None => (
                        Bytes::copy_from_slice(entry.key),
                        Instance::read(entry.key, entry.value).map(Arc::new),
                    ),
                };
            if let Some(instance) = instance.clone() {
                table.add(TableEntry {
                    key: key.clone(),
                    create_revision: entry.create_revision,
                    mod_revision: entry.mod_revision,
                    instance,
                });
            }
            table.keys.insert(key, (entry.mod_revision, instance));
        }

        // A service that has not changed keeps its index.
        for (name, service) in &mut table.services {
            if let Some(before) = old
                .and_then(|old| old.services.get(name))
                .filter(|before| before.has_same_instances(service))
            {
                service.index = before.index;
            }
        }
        // The index of absent services moves only when a service loses its last instance.
        let keeps_all = |old: &&Table| old.services.keys().all(|name| table.services.contains_key(name));
        table.absent_index = old.filter(keeps_all).map_or(revision, |old| old.absent_index);
        Some(table)
    }

    fn has_same_keys(&self, entries: &[Entry<'_>]) -> bool {
        let known = self.keys.iter().map(|(key, (revision, _))| (&key[..], *revision));
        known.eq(entries.iter().map(|entry| (entry.key, entry.mod_revision)))
    }

    fn add(&mut self, entry: TableEntry) {
        let Instance {
            service,
            host,
            host_address,
            ..
        } = &*entry.instance;
        self.hosts
            .entry(host.to_ascii_lowercase())
            .or_insert_with(|| host_address.clone());
        let new = || Service {
            name: service.clone(),
            index: self.index,
            instances: Vec::new(),
        };
        let service = self
            .services
            .entry(service.to_ascii_lowercase())
            .or_insert_with(new);
        service.instances.push(entry);
    }
}

impl Service {
    /// Returns whether no instance has changed. Comparing pointers is enough, because an unchanged instance is shared
    /// with the previous table.
    fn has_same_instances(&self, other: &Service) -> bool {
        let mut pairs = self.instances.iter().zip(&other.instances);
        self.instances.len() == other.instances.len()
            && pairs.all(|(own, others)| Arc::ptr_eq(&own.instance, &others.instance))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn next(old: Option<&Table>, revision: i64, instances: &[(&str, &str, i64)]) -> Option<Table> {
        let stored = Vec::from_iter(instances.iter().map(|(name, id, revision)| {
            let value = format!(
                r#"{{"service":"{name}","id":"{id}","host":"h","address":"a","port":1,"status":"passing"}}"#
            );
            (cfgstore_client::services::key_of(name, id, "h"), value, *revision)
        }));
        let entries = Vec::from_iter(stored.iter().map(|(key, value, revision)| Entry {
            key: key.as_bytes(),
            value: value.as_bytes(),
            create_revision: *revision,
            mod_revision: *revision,
            version: 1,
        }));
        Table::updated(old, 7, revision, &entries)
    }

    #[test]
    fn an_index_moves_with_its_own_service_and_with_removals() {
        let indexes = |table: &Table| ["A", "b", "c"].map(|name| table.index_of(name));
        assert_eq!(indexes(&next(None, 0, &[]).unwrap()), [1, 1, 1]);
        let all = [("a", "1", 2), ("b", "1", 3), ("b", "2", 4)];
        let first = next(None, 5, &all).unwrap();
        assert!(next(Some(&first), 6, &all).is_none());
        let second = next(Some(&first), 7, &all[..2]).unwrap();
        assert_eq!(indexes(&second), [5, 7, 5]);
        assert_eq!(indexes(&next(Some(&second), 9, &all[..1]).unwrap()), [5, 9, 9]);
    }
}
