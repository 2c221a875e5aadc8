//! Rebuilds a store from a snapshot or checkpoint.

mod newest;

use std::sync::Arc;

use thiserror::Error;

use crate::alarm::Alarm;
use crate::btree::Change;
use crate::btree::Route;
use crate::change_log::{EvictionQueue, LoggedChange};
use crate::check::MAX_LEASE_TTL_SECS;
use crate::codec::{ChangeView, LeaseView, RecordView, RuleItem};
use crate::error::CommandError;
use crate::feature::FeatureLevel;
use crate::key::{Key, MAX_KEY_BYTES};
use crate::lease::Lease;
use crate::log::Log;
use crate::record::{MAX_RECORDS_PER_REVISION, Record, RecordMeta, Skip};
use crate::state::State;
use crate::store::Store;
use crate::tree::{NodeItem, Tree};
use crate::write::NextRecord;
use newest::Newest;

/// The highest revision and sequence number that can be loaded. No store lives long enough to overflow them then.
const MAX_LOADED_NUMBER: i64 = i64::MAX - (1 << 60);

/// The counters at the start of a snapshot or checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHeader {
    /// [`State::revision`].
    pub revision: i64,
    /// [`State::compact_revision`].
    pub compact_revision: i64,
    /// [`State::next_seq`].
    pub next_seq: u64,
}

impl StateHeader {
    /// Returns the header of a state.
    pub fn of(state: &State) -> StateHeader {
        StateHeader {
            revision: state.revision(),
            compact_revision: state.compact_revision(),
            next_seq: state.next_seq(),
        }
    }
}

/// The loaded data is corrupt, incomplete or in the wrong order. It cannot be repaired; load another snapshot
/// or replay the log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LoadError {
    /// The header's numbers contradict each other.
    #[error("revision {}, compact revision {} and next record number {} contradict each other",
        .0.revision, .0.compact_revision, .0.next_seq)]
    Header(StateHeader),
    /// A lease is invalid.
    #[error("lease {id:x}: {fault}")]
    Lease {
        /// The lease's id.
        id: i64,
        /// A description of the problem.
        fault: &'static str,
    },
    /// There are too many alarms.
    #[error("there are more alarms than {}", crate::alarm::MAX_ALARMS)]
    TooManyAlarms,
    /// A record is invalid, or inconsistent with earlier records.
    #[error("record {seq}: {fault}")]
    Record {
        /// The record's number.
        seq: u64,
        /// A description of the problem.
        fault: &'static str,
    },
    /// A logged change is invalid or out of order.
    #[error("the change of revision {revision}: {fault}")]
    Change {
        /// Its revision.
        revision: i64,
        /// A description of the problem.
        fault: &'static str,
    },
    /// A node of the tree is invalid, missing, or inconsistent with the keys.
    #[error("node {path:?}: {fault}")]
    Node {
        /// Its path.
        path: String,
        /// A description of the problem.
        fault: &'static str,
    },
    /// A rule is invalid.
    #[error("invalid rule: {0}")]
    Rule(CommandError),
    /// Records are missing at the end.
    #[error(
        "the last record is number {last_seq}, but the next one should be {next_seq}: records are missing"
    )]
    Incomplete {
        /// The sequence number of the last record loaded, or 0.
        last_seq: u64,
        /// The next sequence number according to the header.
        next_seq: u64,
    },
}

/// Rebuilds a [`Store`]. Pass it the header, the leases, the rules, the records in sequence order, the
/// logged changes and the nodes, then call [`finish`](Self::finish).
///
/// The loader rejects any state that commands could not have produced, with one exception. Records of the
/// compact revision may be missing (even all of them, if it is the current revision), because etcd before
/// 3.5.16 drops its tombstones. The loader cannot detect that a whole key is missing, so files need
/// checksums.
///
/// The first call after the records may still report a [`LoadError::Record`]. After any error, the loader must
/// be dropped.
pub struct StateLoader {
    header: StateHeader,
    state: State,
    last: RecordMeta,
    /// `None` once the records are indexed.
    newest: Option<Newest>,
    /// Whether [`RuleItem::Numbers`] was loaded.
    has_numbers: bool,
    last_change: (i64, u32),
}

impl StateLoader {
    /// Starts with the header.
    ///
    /// # Errors
    /// [`LoadError::Header`].
    pub fn new(header: StateHeader) -> Result<StateLoader, LoadError> {
        let StateHeader {
            revision,
            compact_revision,
            next_seq,
        } = header;
        let is_empty = revision == 1 && next_seq == 1;
        let is_written = revision > 1 && next_seq > 1;
        let can_grow = revision <= MAX_LOADED_NUMBER && next_seq <= MAX_LOADED_NUMBER as u64;
        if !(is_empty || is_written) || !can_grow || compact_revision < -1 || compact_revision > revision {
            return Err(LoadError::Header(header));
        }
        let mut state = State::empty();
        state.revision = revision;
        state.compact_revision = compact_revision;
        // The records that are older than the log come first. Until then, the log is empty.
        state.log = Log::starting_at(next_seq);
        Ok(StateLoader {
            header,
            state,
            last: RecordMeta::default(),
            newest: Some(Newest::default()),
            has_numbers: false,
            last_change: (0, 0),
        })
    }

    /// Adds a lease. All leases come before the first record.
    ///
    /// # Errors
    /// [`LoadError::Lease`].
    pub fn lease(&mut self, lease: LeaseView) -> Result<(), LoadError> {
        let LeaseView { id, ttl_secs } = lease;
        let fault = if id == 0 {
            "the id is 0"
        } else if !(1..=MAX_LEASE_TTL_SECS).contains(&ttl_secs) {
            "the time to live is out of bounds"
        } else if self.state.lease(id).is_some() {
            "the id is duplicated"
        } else if self.last.seq != 0 {
            "it comes after a record"
        } else {
            self.state.add_lease(Lease::new(id, ttl_secs));
            return Ok(());
        };
        Err(LoadError::Lease { id, fault })
    }

    /// Adds an alarm, at any time before the end.
    ///
    /// # Errors
    /// [`LoadError::TooManyAlarms`].
    pub fn alarm(&mut self, alarm: Alarm) -> Result<(), LoadError> {
        if self.state.alarms.raise(alarm) {
            Ok(())
        } else {
            Err(LoadError::TooManyAlarms)
        }
    }

    /// Adds a record; key and value are copied.
    ///
    /// # Errors
    /// [`LoadError::Record`].
    pub fn record(&mut self, record: RecordView<'_>) -> Result<(), LoadError> {
        let RecordView { key, value, ref meta } = record;
        let fail = |fault| Err(LoadError::Record { seq: meta.seq, fault });
        let Some(loaded) = &mut self.newest else {
            return fail("it comes after a change or a node");
        };
        let fault =
            check_fields(&self.header, &record).or_else(|| check_position(&self.header, &self.last, meta));
        if let Some(fault) = fault {
            return fail(fault);
        }
        let linked = loaded.position(meta.prev_seq);
        let newest = linked
            .and_then(|at| loaded.get(at))
            .filter(|newest| newest.key() == key);
        // Reads follow links without comparing keys, so a link must not lead to any other retained record.
        if linked.is_some() && newest.is_none() {
            let newest = loaded.iter().find(|newest| newest.key() == key);
            return fail(
                check_chain(&self.header, newest, meta).unwrap_or("it names a record of another key"),
            );
        }
        if let Some(fault) = check_chain(&self.header, newest, meta) {
            return fail(fault);
        }

        let record = Record::new(key, value, meta, self.state.skip_after(newest), newest);
        let before = loaded.push(record.clone(), linked);
        let next = NextRecord {
            record,
            before,
            route: Route::default(),
        };
        self.state.count(&next);
        if is_in_log(&self.header, meta) {
            if !is_in_log(&self.header, &self.last) {
                self.state.log = Log::starting_at(meta.seq);
            }
            self.state.log.extend(&[next]);
        }
        self.last = *meta;
        Ok(())
    }

    /// Builds the indexes of the keys after the last record. Later calls do nothing.
    fn index_records(&mut self) -> Result<(), LoadError> {
        let Some(newest) = self.newest.take() else {
            return Ok(());
        };
        let state = &mut self.state;
        for record in newest.iter() {
            state.queues.update(record, None);
            if record.lease() != 0 {
                let lease = state.leases.get_mut(&record.lease()).ok_or(LoadError::Record {
                    seq: record.seq(),
                    fault: "its lease is missing",
                })?;
                lease.attached.insert(record.to_key(), ());
            }
        }
        let sorted = newest.into_sorted().map_err(|seq| LoadError::Record {
            seq,
            fault: "it does not name the record it replaced",
        })?;
        let (tombstones, live): (Vec<_>, Vec<_>) = sorted.partition(Record::is_tombstone);
        state.live.update(live.into_iter().map(Change::Put));
        state
            .tombstones
            .update(tombstones.into_iter().map(Change::<_, &[u8]>::Put));
        Ok(())
    }

    /// Adds a rule item, after the leases and before the first change. Without [`RuleItem::Numbers`], as in a
    /// snapshot from etcd, the history before this state is marked as unknown.
    ///
    /// # Errors
    /// [`LoadError::Rule`], and [`LoadError::Node`] for the header of the tree.
    pub fn rule(&mut self, item: RuleItem) -> Result<(), LoadError> {
        let state = &mut self.state;
        match item {
            RuleItem::Numbers {
                change_log,
                schema_revision,
            } => {
                self.has_numbers = true;
                state.change_log.set_numbers(change_log);
                state.rules.set_schema_revision(schema_revision);
                Ok(())
            }
            RuleItem::Lag(lag_ms) => {
                state.change_log.time.lag_ms = lag_ms;
                Ok(())
            }
            RuleItem::Evictions(positions) => {
                state.change_log.selected = EvictionQueue::new(positions);
                Ok(())
            }
            RuleItem::Retention { prefix, rule } => {
                state.change_log.retention.load(&prefix, rule);
                Ok(())
            }
            RuleItem::Schema { pattern, rule } => {
                let schema_revision = state.schema_revision();
                let set = state.rules.set_schema(&pattern, Some(&rule));
                // Loading a schema must not advance the schema revision.
                state.rules.set_schema_revision(schema_revision);
                set.map_err(LoadError::Rule)
            }
            RuleItem::Notification { name, rule } => {
                state.rules.load_notification(&name, rule);
                Ok(())
            }
            RuleItem::FeatureLevel(level) => {
                state.feature_level = state.feature_level.max(level);
                Ok(())
            }
            RuleItem::Auth(item) => {
                // A snapshot from etcd has users but no feature level.
                state.feature_level = state.feature_level.max(FeatureLevel::Users);
                Arc::make_mut(&mut state.auth).load(item);
                Ok(())
            }
            RuleItem::LeaseOwner { id, roles } => {
                // The lease may be gone if etcd has used the backup since.
                if let Some(mut lease) = state.remove_lease(id) {
                    lease.owner = Some(roles.into());
                    state.add_lease(lease);
                }
                Ok(())
            }
            RuleItem::Tree(header) => {
                state.tree = Some(Box::new(Tree::load_header(header, state.revision)?));
                Ok(())
            }
            RuleItem::DeletedNode { path, acl } => {
                if let Some(tree) = &mut state.tree {
                    tree.deleted.insert(Key::copy_from(&path), acl);
                }
                Ok(())
            }
            RuleItem::Session { id, session } => {
                if let Some(mut lease) = state.remove_lease(id) {
                    lease.session = Some(Arc::new(session));
                    state.add_lease(lease);
                }
                Ok(())
            }
            RuleItem::RevealAccount(name, account) => {
                state.reveals_mut().insert(&name, account);
                Ok(())
            }
            RuleItem::RevealGap(gap) => {
                state.reveals_mut().add_gap(gap);
                Ok(())
            }
            RuleItem::Ancestor(ancestor) => {
                state.lineage.push(ancestor);
                Ok(())
            }
        }
    }

    /// Adds a change of the change log, in order of revision and sub-revision, after all records.
    ///
    /// # Errors
    /// [`LoadError::Change`].
    pub fn change(&mut self, change: ChangeView<'_>) -> Result<(), LoadError> {
        self.index_records()?;
        let RecordView { key, value, meta } = change.record;
        let position = (meta.mod_revision, meta.sub);
        let fail = |fault| {
            Err(LoadError::Change {
                revision: meta.mod_revision,
                fault,
            })
        };
        if position <= self.last_change {
            return fail("it is out of order");
        }
        if meta.mod_revision > self.header.revision || change.previous.0 >= meta.mod_revision {
            return fail("its revision is out of bounds");
        }
        self.last_change = position;
        let state = &mut self.state;
        let newest = state.newest(key);
        let same = |record: &&Record| (record.mod_revision(), record.sub()) == position;
        let record = newest
            .filter(same)
            .or_else(|| state.retained(key, meta.seq).filter(same))
            .cloned();
        let record = record.unwrap_or_else(|| {
            let sibling = newest.or_else(|| Some(&state.change_log.newest(&state.live, key)?.record));
            Record::new(key, value, &meta, Skip::default(), sibling)
        });
        let commit = state.change_log.past_commit(change.time_unix_ms, &change.caller);
        let change = LoggedChange::new(record, commit, change.previous, change.ordinal);
        state.change_log.insert(vec![change], state.feature_level);
        Ok(())
    }

    /// Adds a node of the tree, after the rules, all records and the node's parent.
    ///
    /// # Errors
    /// [`LoadError::Node`].
    pub fn node(&mut self, item: NodeItem<'_>) -> Result<(), LoadError> {
        self.index_records()?;
        let tree = self.state.tree.as_mut().ok_or_else(|| LoadError::Node {
            path: String::from_utf8_lossy(item.path).into_owned(),
            fault: "the header of the tree is missing",
        })?;
        tree.load_node(&self.state.live, item)
    }

    /// Creates the nodes from the keys, if the rules include a tree. This replaces [`node`](Self::node) for a
    /// backup whose keys were changed by etcd, which does not update the saved nodes.
    ///
    /// # Errors
    /// [`LoadError::Record`].
    pub fn derive_nodes(&mut self) -> Result<(), LoadError> {
        self.index_records()?;
        let time_unix_ms = self.state.time().unix_ms;
        if let Some(tree) = &mut self.state.tree {
            tree.derive_nodes(&self.state.live, time_unix_ms);
        }
        Ok(())
    }

    /// Gives a [derived](Self::derive_nodes) node the ACL, kind and counters that its path had at
    /// `saved_revision`. The item is ignored if the node has disappeared with the keys.
    pub fn outdated_node(&mut self, item: NodeItem<'_>, saved_revision: i64) {
        if let Some(tree) = &mut self.state.tree {
            tree.merge_node(&self.state.live, item, saved_revision);
        }
    }

    /// Checks that nothing is missing at the end.
    ///
    /// # Errors
    /// [`LoadError::Incomplete`], [`LoadError::Node`], and [`LoadError::Record`] for a live record whose
    /// lease is missing.
    pub fn finish(mut self) -> Result<Store, LoadError> {
        self.index_records()?;
        let StateLoader {
            header,
            mut state,
            last,
            has_numbers,
            ..
        } = self;
        // Any change up to this revision may have been pruned before the snapshot was written.
        state.change_log.pruned_through = header.revision;
        if !has_numbers {
            state.change_log.retention.raise_floors(header.revision);
            let has_schemas = state.schemas().next().is_some();
            state.rules.set_schema_revision(i64::from(has_schemas));
        }
        // The last record must belong to the newest revision, unless that is also the compact revision, whose
        // records may be missing.
        let is_newest =
            last.seq + 1 == header.next_seq && (last.seq == 0 || last.mod_revision == header.revision);
        let is_dropped = header.compact_revision == header.revision && !is_in_log(&header, &last);
        if !is_newest && !is_dropped {
            return Err(LoadError::Incomplete {
                last_seq: last.seq,
                next_seq: header.next_seq,
            });
        }
        if let Some(tree) = &state.tree {
            tree.check_loaded(&state.live)?;
        }
        state.load_protections();
        state.load_environments();
        state.load_releases();
        state.load_read_only_variables();
        Ok(Store { state })
    }
}

/// Returns whether the record belongs in the log. Sequence number 0 means "no record".
fn is_in_log(header: &StateHeader, meta: &RecordMeta) -> bool {
    meta.seq != 0 && meta.mod_revision >= header.compact_revision
}

/// Checks the fields of a record independently of other records.
fn check_fields(header: &StateHeader, record: &RecordView<'_>) -> Option<&'static str> {
    let RecordView { key, value, meta } = record;
    let is_put = !meta.tombstone;
    let faults = [
        (
            key.is_empty() || key.len() > MAX_KEY_BYTES,
            "the key is empty or too long",
        ),
        (
            meta.sub >= MAX_RECORDS_PER_REVISION,
            "the sub-revision is out of bounds",
        ),
        (
            !(2..=header.revision).contains(&meta.mod_revision),
            "the mod revision is out of bounds",
        ),
        (
            !(1..header.next_seq).contains(&meta.seq),
            "the number is out of bounds",
        ),
        (meta.prev_seq >= meta.seq, "its predecessor is not before it"),
        (
            meta.tombstone
                && !(value.is_empty() && [meta.create_revision, meta.version, meta.lease] == [0; 3]),
            "a tombstone with a value, version, create revision or lease",
        ),
        (
            meta.detached && (meta.tombstone || meta.lease != 0),
            "a detached queue entry that is deleted, or attached to a lease",
        ),
        (
            is_put && (meta.version < 1 || !(2..=meta.mod_revision).contains(&meta.create_revision)),
            "the version or create revision is out of bounds",
        ),
        (
            is_put && (meta.version == 1) != (meta.create_revision == meta.mod_revision),
            "version and create revision contradict each other",
        ),
        (
            meta.tombstone && meta.mod_revision < header.compact_revision,
            "a tombstone from before the compact revision",
        ),
    ];
    first_fault(&faults)
}

/// Checks that a record may follow `last`, which is all zeros for the first record.
fn check_position(header: &StateHeader, last: &RecordMeta, meta: &RecordMeta) -> Option<&'static str> {
    let in_order = meta.seq > last.seq && meta.mod_revision >= last.mod_revision;
    let same_revision = meta.mod_revision == last.mod_revision;
    let last_in_log = is_in_log(header, last);
    let starts_log = is_in_log(header, meta) && !last_in_log;
    let adjacent = meta.seq.wrapping_sub(last.seq) == 1;
    // Records of the compact revision may be missing; see `StateLoader`.
    let compacted = meta.mod_revision == header.compact_revision;
    let faults = [
        (!in_order, "it is out of order"),
        (
            same_revision && meta.sub <= last.sub,
            "it is out of order in its revision",
        ),
        (last_in_log && !adjacent, "the record before it is missing"),
        (
            last_in_log && same_revision && !compacted && meta.sub != last.sub + 1,
            "its sub-revision leaves a gap",
        ),
        (
            (adjacent || starts_log) && !same_revision && !compacted && meta.sub != 0,
            "the first of a revision with a sub-revision above 0",
        ),
    ];
    first_fault(&faults)
}

/// Checks a record against `newest`, the previously loaded record of its key.
fn check_chain(header: &StateHeader, newest: Option<&Record>, meta: &RecordMeta) -> Option<&'static str> {
    let after_compaction = meta.mod_revision > header.compact_revision;
    let Some(newest) = newest else {
        // Only a creation, or a record at or before the compact revision, may lack its predecessor.
        return first_fault(&[(
            after_compaction && meta.version != 1,
            "the record it replaced is missing",
        )]);
    };
    let continues = match (newest.is_tombstone(), meta.tombstone) {
        (true, true) => false,
        (false, true) => true,
        (true, false) => meta.version == 1,
        (false, false) => {
            meta.version == newest.version() + 1 && meta.create_revision == newest.create_revision()
        }
    };
    first_fault(&[
        (
            meta.prev_seq != newest.seq(),
            "it does not name the record it replaced",
        ),
        (
            meta.mod_revision <= newest.mod_revision(),
            "it replaced a record of its own revision",
        ),
        (
            !after_compaction,
            "the record it replaced should have been compacted",
        ),
        (!continues, "it does not continue the history of its key"),
    ])
}

fn first_fault(faults: &[(bool, &'static str)]) -> Option<&'static str> {
    faults
        .iter()
        .find(|(is_fault, _)| *is_fault)
        .map(|&(_, fault)| fault)
}
