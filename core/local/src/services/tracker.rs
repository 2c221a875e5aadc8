//! Follows one service for a watch: turns the changes of its keys into complete lists of its instances.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::paths::Layers;
use cfgstore_client::services::{Instance, Query, prefix_of};
use cfgstore_client::{Change, WatchOptions};

/// The instances that a query wants, as of the last change that was applied.
pub struct InstanceTracker {
    query: Query,
    instances: BTreeMap<Bytes, Instance>,
    /// Whether the caller has already got the present list.
    is_reported: bool,
}

impl InstanceTracker {
    /// Starts with the result of a look-up, which is also the first report.
    pub fn new(query: Query, instances: &[Instance]) -> InstanceTracker {
        let keyed = |instance: &Instance| (instance.key().into(), instance.clone());
        InstanceTracker {
            query,
            instances: instances.iter().map(keyed).collect(),
            is_reported: false,
        }
    }

    /// Returns the options for a watch of the changes after the revision of the look-up.
    pub fn watch_options(&self, cluster_id: u64, revision: i64) -> WatchOptions {
        WatchOptions::prefix(prefix_of(&self.query.name))
            // The client's key prefix does not apply to services, so an empty prefix takes its place.
            .in_layers(&Layers::single(Vec::new()))
            .from_revision(revision + 1)
            .of_cluster(cluster_id)
    }

    /// Applies all changes of one revision.
    pub fn apply(&mut self, changes: impl IntoIterator<Item = Change>) {
        for Change { key, value, .. } in changes {
            // The empty value of a deletion is no instance either.
            let new = Instance::read(&key, &value).filter(|instance| self.query.matches(instance));
            if new.as_ref() != self.instances.get(&key) {
                self.is_reported = false;
            }
            match new {
                Some(instance) => self.instances.insert(key, instance),
                None => self.instances.remove(&key),
            };
        }
    }

    /// Returns the instances, unless they are the same as at the previous call.
    pub fn take_if_changed(&mut self) -> Option<Vec<Instance>> {
        if self.is_reported {
            return None;
        }
        self.is_reported = true;
        Some(self.instances.values().cloned().collect())
    }
}
