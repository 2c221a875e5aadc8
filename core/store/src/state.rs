//! An immutable version of the store.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_common::KEY_LEASE_IDS;

use crate::alarm::{Alarm, AlarmKind, Alarms};
use crate::auth::Auth;
use crate::btree::Index;
use crate::change_log::{ChangeLog, StoreTime};
use crate::feature::FeatureLevel;
use crate::lease::Lease;
use crate::lineage::Lineage;
use crate::log::Log;
use crate::map::Map;
use crate::protection::Protections;
use crate::queues::Queues;
use crate::record::{Record, RecordMap};
use crate::reveals::Reveals;
use crate::rules::{NotificationRule, Rules, SchemaRule};
use crate::tree::Tree;
use crate::written::Written;

/// An immutable version of the store. Cloning is O(1). A reader may keep it for any time, on any thread,
/// without blocking the writer or seeing later writes.
///
/// With C as the compact revision, records are kept as follows:
/// - `live` has the newest record of each live key.
/// - `log` has all records from revision C onwards, in sequence order, and the puts that were replaced after C.
/// - `tombstones` has the newest record of each deleted key, while that record is in the log.
///
/// Older records of a key are found by following links through `log`. A link to a discarded record means that
/// the key did not exist at any earlier readable revision.
#[derive(Clone)]
pub struct State {
    pub(crate) revision: i64,
    pub(crate) compact_revision: i64,
    pub(crate) live: Index<Record>,
    pub(crate) tombstones: RecordMap,
    pub(crate) log: Log,
    pub(crate) leases: Map<i64, Lease>,
    pub(crate) queues: Queues,
    pub(crate) alarms: Alarms,
    pub(crate) change_log: ChangeLog,
    pub(crate) rules: Rules,
    /// Derived from the keys that hold the rules.
    pub(crate) protections: Option<Arc<Protections>>,
    /// A copy of the declarations, or `None` if there are none.
    pub(crate) environments: Option<crate::environments::Environments>,
    /// Whether a release runs.
    pub(crate) has_frozen_keys: bool,
    pub(crate) reveals: Option<Arc<Reveals>>,
    pub(crate) auth: Arc<Auth>,
    pub(crate) feature_level: FeatureLevel,
    pub(crate) lineage: Lineage,
    pub(crate) tree: Option<Box<Tree>>,
    /// Number of leases that have a session.
    pub(crate) session_count: usize,
    pub(crate) written: Written,
    pub(crate) record_count: u64,
    pub(crate) size_bytes: u64,
    pub(crate) live_bytes: u64,
    pub(crate) history_key_bytes: u64,
    pub(crate) expiring_bytes: u64,
}

impl State {
    /// Returns the empty store: revision 1, nothing compacted.
    pub(crate) fn empty() -> State {
        State {
            revision: 1,
            compact_revision: -1,
            live: Index::default(),
            tombstones: RecordMap::default(),
            log: Log::starting_at(1),
            leases: Map::default(),
            queues: Queues::default(),
            alarms: Alarms::default(),
            change_log: ChangeLog::new(0),
            rules: Rules::default(),
            protections: None,
            environments: None,
            has_frozen_keys: false,
            reveals: None,
            auth: Arc::default(),
            feature_level: FeatureLevel::default(),
            lineage: Lineage::default(),
            tree: None,
            session_count: 0,
            written: Written::default(),
            record_count: 0,
            size_bytes: 0,
            live_bytes: 0,
            history_key_bytes: 0,
            expiring_bytes: 0,
        }
    }

    /// Returns the current revision. An empty store is at revision 1, so the first write creates 2.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Returns the oldest revision that can be read and watched; -1 if the store was never compacted.
    pub fn compact_revision(&self) -> i64 {
        self.compact_revision
    }

    /// Returns the sequence number of the next record.
    pub fn next_seq(&self) -> u64 {
        self.log.next_seq()
    }

    /// Returns the number of live keys.
    pub fn key_count(&self) -> usize {
        self.live.len()
    }

    /// Returns the number of retained records, including tombstones and old revisions.
    pub fn record_count(&self) -> u64 {
        self.record_count
    }

    /// Returns the approximate memory use of records, leases and the tree. Equal states have equal sizes, so
    /// a quota has the same effect on every member.
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes + self.tree.as_ref().map_or(0, |tree| tree.size_bytes)
    }

    /// Returns the part of [`State::size_bytes`] used by old revisions and tombstones. Compacting to the
    /// current revision frees all of it except that revision's tombstones.
    pub fn history_bytes(&self) -> u64 {
        self.size_bytes - self.live_bytes
    }

    /// Returns the sum of the key lengths of all old revisions and tombstones. [`State::size_bytes`] counts
    /// each key once, but a snapshot repeats the key in every record.
    pub fn history_key_bytes(&self) -> u64 {
        self.history_key_bytes
    }

    /// Returns an upper bound for the part of [`State::size_bytes`] used by keys that expire, with their old revisions.
    pub fn expiring_bytes(&self) -> u64 {
        self.expiring_bytes
    }

    /// Returns the store's time, which is never ahead of the latest timestamp from a leader.
    pub fn time(&self) -> StoreTime {
        self.change_log.time
    }

    /// Returns this process's write counters.
    pub fn written(&self) -> Written {
        self.written
    }

    /// Returns a lease, if it exists.
    pub fn lease(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// Returns the number of leases.
    pub fn lease_count(&self) -> usize {
        self.leases.len()
    }

    /// Returns all leases, in order of their ids.
    pub fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.leases.iter().map(|(_, lease)| lease)
    }

    /// Returns the ids above `after` of the leases of keys that expire, in order.
    pub fn key_leases(&self, after: i64) -> impl Iterator<Item = i64> {
        let first = after.saturating_add(1).max(*KEY_LEASE_IDS.start());
        let ids = self.leases.range(first..).map(|(id, _)| *id);
        ids.take_while(|id| KEY_LEASE_IDS.contains(id))
    }

    /// Returns the active alarms, sorted by kind and then by member.
    pub fn alarms(&self) -> &[Alarm] {
        self.alarms.as_slice()
    }

    /// Returns whether any member has an active alarm of this kind.
    pub fn has_alarm(&self, kind: AlarmKind) -> bool {
        self.alarms.contains(kind)
    }

    /// Returns a counter of schema changes. It is 0 until the first schema is bound.
    pub fn schema_revision(&self) -> i64 {
        self.rules.schema_revision()
    }

    /// Returns the schemas, by pattern.
    pub fn schemas(&self) -> impl Iterator<Item = (&Bytes, &SchemaRule)> {
        self.rules.schemas()
    }

    /// Returns the schema bound to exactly this pattern.
    pub fn schema(&self, pattern: &[u8]) -> Option<&SchemaRule> {
        self.rules.schema(pattern)
    }

    /// Returns the notification rules, by name.
    pub fn notifications(&self) -> impl Iterator<Item = (&str, &NotificationRule)> {
        self.rules.notifications()
    }

    /// Returns the users and roles. Successive states share the `Arc` until a command changes them.
    pub fn auth(&self) -> &Arc<Auth> {
        &self.auth
    }

    /// Returns the highest level of any command so far, which every member must support.
    pub fn feature_level(&self) -> FeatureLevel {
        self.feature_level
    }

    pub(crate) fn add_lease(&mut self, lease: Lease) {
        self.size_bytes += lease.cost_bytes();
        self.live_bytes += lease.cost_bytes();
        self.session_count += usize::from(lease.session.is_some());
        self.leases.insert(lease.id, lease);
    }

    pub(crate) fn remove_lease(&mut self, id: i64) -> Option<Lease> {
        let lease = self.leases.remove(&id)?;
        self.size_bytes -= lease.cost_bytes();
        self.live_bytes -= lease.cost_bytes();
        self.session_count -= usize::from(lease.session.is_some());
        Some(lease)
    }
}

impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("State")
            .field("revision", &self.revision)
            .field("compact_revision", &self.compact_revision)
            .field("key_count", &self.key_count())
            .field("next_seq", &self.next_seq())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_results_are_send_and_sync() {
        fn is_send_and_sync<T: Send + Sync + 'static>() {}
        is_send_and_sync::<State>();
        is_send_and_sync::<crate::Record>();
        is_send_and_sync::<crate::Events>();
        is_send_and_sync::<crate::Records>();
    }
}
