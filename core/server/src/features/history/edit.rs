//! Plans `Apply` and `Rollback`, which change a range of keys in one revision.
//!
//! A plan is applied exactly as planned or not at all. Its command includes the conditions on which the plan
//! depends, and if they no longer hold, the service plans again. An apply is a transaction with comparisons.
//! A rollback of one range without locks contains only that range and a revision, so its size in the log does not depend on
//! the number of changes. Schemas and the quota apply to both.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_server_base::errors;
use cfgstore_store::{
    CheckLimits, Command, Compare, CompareTarget, DeleteRange, KeyRange, Outcome, Put, Record, Rollback,
    State, Txn, TxnOp, Write,
};
use tonic::{Code, Status};

use crate::context::PUT_COST_BYTES;
use crate::features::applied_files;
use crate::fence;

/// Maximum number of entries in one apply, and of its records of files.
pub(super) const MAX_ENTRIES: usize = 100_000;

/// Each entry needs at most one put, each gap around the entries at most one range deletion, and each record of a file
/// one write.
pub(crate) const LIMITS: CheckLimits = CheckLimits {
    max_txn_ops: 3 * MAX_ENTRIES + 1,
};

/// Maximum total size of the changes listed in a response.
const MAX_LISTED_BYTES: usize = 64 << 20;

/// A larger rollback may not fit into a log entry as a transaction, so its locks are checked only when it is planned.
const MAX_FENCED_ROLLBACK_BYTES: usize = 1 << 20;

/// The planned changes and the command that performs them.
pub(crate) struct Edit {
    command: Command,
    /// Sorted by key.
    pub changes: Vec<pb::Change>,
    /// The records of files that the command stores or deletes.
    files: Vec<pb::AppliedFile>,
}

impl Edit {
    fn new(command: Command, mut changes: Vec<pb::Change>) -> Edit {
        changes.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        Edit {
            command,
            changes,
            files: Vec::new(),
        }
    }

    /// Makes the command of an apply also store the request's records of files.
    pub fn with_files(self, state: &State, request: &pb::ApplyRequest) -> Result<Edit, Status> {
        applied_files::validate(&request.files)?;
        let since = request.if_unchanged_since;
        // Another apply may have come in between. Its record then describes a key that this one leaves alone.
        let is_current = |file: &&pb::AppliedFile| {
            let changes_key = self
                .changes
                .binary_search_by_key(&&file.key, |change| &change.key);
            changes_key.is_ok() || since == 0 || applied_files::revision_of(state, file) <= since
        };
        let files = Vec::from_iter(request.files.iter().filter(is_current).cloned());

        let command = match self.command {
            Command::Txn(mut txn) if !files.is_empty() => {
                txn.success.extend(applied_files::write_ops(state, &files));
                Command::ServerTxn(txn)
            }
            other => other,
        };
        Ok(Edit {
            command,
            changes: self.changes,
            files,
        })
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.files.is_empty()
    }

    pub fn cost_bytes(&self) -> usize {
        let puts = self
            .changes
            .iter()
            .filter(|change| change.kind() == pb::change::Kind::Put);
        puts.map(|put| PUT_COST_BYTES + put.key.len() + put.value.len())
            .chain(self.files.iter().map(applied_files::cost_bytes))
            .sum()
    }

    pub fn writes(&self) -> impl Iterator<Item = Write<'_>> + Clone {
        self.changes.iter().map(|it| {
            (
                &it.key[..],
                (it.kind() == pb::change::Kind::Put).then_some(&it.value[..]),
            )
        })
    }

    pub fn command(&self) -> Command {
        self.command.clone()
    }

    pub fn into_response(mut self, header: ResponseHeader) -> pb::ApplyResponse {
        let mut bytes = 0;
        let listed = self.changes.iter().take_while(|change| {
            let fits = bytes <= MAX_LISTED_BYTES;
            bytes += change.key.len() + change.value.len() + change.previous_value.len();
            fits
        });
        let listed = listed.count();
        let unlisted = (self.changes.len() - listed) as u64;
        self.changes.truncate(listed);
        pb::ApplyResponse {
            header: Some(header),
            changes: self.changes,
            unlisted,
        }
    }
}

fn put(key: &Bytes, value: &Bytes, present: Option<&Record>) -> pb::Change {
    pb::Change {
        kind: pb::change::Kind::Put.into(),
        key: key.clone(),
        value: value.clone(),
        version: present.map_or(0, Record::version) + 1,
        ..before(present)
    }
}

fn deletion(present: &Record) -> pb::Change {
    pb::Change {
        kind: pb::change::Kind::Delete.into(),
        key: present.key_bytes(),
        ..before(Some(present))
    }
}

fn before(present: Option<&Record>) -> pb::Change {
    pb::Change {
        previous_revision: present.map_or(0, Record::mod_revision),
        has_previous_value: present.is_some(),
        previous_value: present.map(Record::value_bytes).unwrap_or_default(),
        ..pb::Change::default()
    }
}

/// Returns whether the conditions of the plan still held, so that it was applied.
pub(crate) fn was_applied(outcome: &Outcome) -> Result<bool, Status> {
    match outcome {
        Outcome::Txn(outcome) => Ok(outcome.succeeded),
        Outcome::Rollback => Ok(true),
        other => Err(cfgstore_server_base::errors::mismatch(other)),
    }
}

/// Returns whether an apply leaves a key as it is.
pub(crate) fn has_value(present: Option<&Record>, value: &[u8]) -> bool {
    present.is_some_and(|present| present.value() == value && present.lease() == 0)
}

pub(crate) fn apply(state: &State, request: &pb::ApplyRequest) -> Result<Edit, Status> {
    let wanted = wanted(request)?;
    let (mut compare, mut success, mut changes) = (Vec::new(), Vec::new(), Vec::new());
    if !request.key.is_empty() {
        // Require that no key in the range was written since planning. Deleted keys then need no comparison
        // of their own.
        compare.push(Compare::unwritten_since(
            request.key.clone(),
            request.range_end.clone(),
            state.revision(),
        ));
        let keys = KeyRange::new(&request.key, &request.range_end);
        state.check_client_write(keys).map_err(errors::of_command)?;
        for surplus in surplus(state, keys, &wanted) {
            success.push(TxnOp::DeleteRange(range_of(&surplus)));
            changes.extend(surplus.iter().map(deletion));
        }
    }
    for (key, value) in wanted {
        state
            .check_client_write(KeyRange::Single(&key))
            .map_err(errors::of_command)?;
        let present = state.get(&key);
        // Revision 0 requires that the key does not exist.
        compare.push(Compare::equal(
            key.clone(),
            CompareTarget::Mod(present.map_or(0, Record::mod_revision)),
        ));
        if has_value(present, value) {
            continue;
        }
        if present.is_none() {
            check_not_deleted(state, &key, request.if_unchanged_since)?;
        }
        changes.push(put(&key, value, present));
        success.push(TxnOp::Put(Put::new(key, value.clone())));
    }
    check_unchanged(&changes, request.if_unchanged_since)?;
    let txn = Txn {
        compare,
        success,
        ..Txn::default()
    };
    Ok(Edit::new(Command::Txn(txn), changes))
}

/// Validates the entries and indexes them by key.
fn wanted(request: &pb::ApplyRequest) -> Result<BTreeMap<Bytes, &Bytes>, Status> {
    let mut wanted = BTreeMap::new();
    let range = (!request.key.is_empty()).then(|| KeyRange::new(&request.key, &request.range_end));
    for entry in &request.entries {
        let name = || entry.key.escape_ascii();
        if entry.key.is_empty() {
            return Err(errors::empty_key());
        }
        if range.is_some_and(|range| !range.contains(&entry.key)) {
            let text = cause!(
                "cfgstore: the entry {} is not within the range that is to be applied",
                name()
            );
            return Err(text.into_status(Code::InvalidArgument));
        }
        if wanted.insert(entry.key.clone(), &entry.value).is_some() {
            return Err(
                cause!("cfgstore: there are two entries for {}", name()).into_status(Code::InvalidArgument)
            );
        }
    }
    Ok(wanted)
}

/// Returns the keys in the range that have no entry, grouped into runs that one range deletion can remove.
/// Keys with a lease and the server's keys are not configuration and are kept. So are environment variables.
fn surplus(state: &State, keys: KeyRange<'_>, wanted: &BTreeMap<Bytes, &Bytes>) -> Vec<Vec<Record>> {
    let mut runs: Vec<Vec<Record>> = Vec::new();
    let mut wanted = wanted.keys().peekable();
    let mut extends_run = false;
    state.each_key(keys, |record| {
        while wanted.next_if(|key| key.as_ref() < record.key()).is_some() {
            extends_run = false;
        }
        if record.is_transient(state.feature_level())
            || state.is_server_key(record.key())
            || state.environment_of(KeyRange::Single(record.key())).is_some()
            || wanted.peek().is_some_and(|key| key.as_ref() == record.key())
        {
            extends_run = false;
            return ControlFlow::Continue(());
        }
        // The store refuses a range that spans a protected prefix, even an empty one.
        let is_free = |run: &[Record]| {
            state
                .check_unprotected(KeyRange::Between(run[0].key(), record.key()))
                .is_ok()
        };
        match runs.last_mut().filter(|run| extends_run && is_free(run)) {
            Some(run) => run.push(record.clone()),
            None => runs.push(vec![record.clone()]),
        }
        extends_run = true;
        ControlFlow::Continue(())
    });
    runs
}

/// Returns the deletion that spans a run.
fn range_of(run: &[Record]) -> DeleteRange {
    let ends = run.first().zip(run.last().filter(|_| run.len() > 1));
    DeleteRange {
        key: run.first().map(Record::key_bytes).unwrap_or_default(),
        range_end: ends.map_or_else(Bytes::new, |(_, last)| [last.key(), &b"\0"[..]].concat().into()),
        ..DeleteRange::default()
    }
}

fn check_unchanged(changes: &[pb::Change], since: i64) -> Result<(), Status> {
    let newer = changes
        .iter()
        .filter(|_| since > 0)
        .find(|change| change.previous_revision > since);
    match newer {
        None => Ok(()),
        Some(newer) => Err(errors::changed_since(
            since,
            cause!(
                "{} was modified at revision {}",
                newer.key.escape_ascii(),
                newer.previous_revision
            )
            .hint("nothing was applied, review the change and apply again"),
        )),
    }
}

/// Fails if a key that does not exist did so at the revision `since`. A put would undo its deletion.
fn check_not_deleted(state: &State, key: &[u8], since: i64) -> Result<(), Status> {
    let is_deleted = || match state.get_at(key, since) {
        Ok(then) => then.is_some(),
        // The change log outlives a compaction.
        Err(_) => state
            .last_change(key)
            .is_some_and(|change| change.record.mod_revision() > since),
    };
    if since == 0 || !is_deleted() {
        return Ok(());
    }
    let message = cause!("{} was deleted after revision {since}", key.escape_ascii())
        .hint("nothing was applied, review the change and apply again");
    Err(errors::changed_since(since, message))
}

/// Plans a rollback.
pub(crate) fn rollback(state: &State, request: &pb::RollbackRequest) -> Result<Edit, Status> {
    let mut changes = rollback_changes(
        state,
        KeyRange::new(&request.key, &request.range_end),
        request.revision,
    )?;
    if !request.also_key.is_empty() {
        if request.also_key >= request.key {
            return Err(Status::invalid_argument(
                "cfgstore: also_key must come before the range",
            ));
        }
        changes.extend(rollback_changes(
            state,
            KeyRange::Single(&request.also_key),
            request.revision,
        )?);
    }
    check_unchanged(&changes, request.if_unchanged_since)?;

    let takes_locks = !request.fence.is_empty() && txn_bytes(&changes) <= MAX_FENCED_ROLLBACK_BYTES;
    if takes_locks || !request.also_key.is_empty() {
        let txn = rollback_txn(state, request, &changes);
        return Ok(Edit::new(Command::Txn(txn), changes));
    }
    // The values are not written to the log, because each member finds them in its own history.
    let command = Command::Rollback(Rollback {
        key: request.key.clone(),
        range_end: request.range_end.clone(),
        revision: request.revision,
        planned_at: state.revision(),
    });
    Ok(Edit::new(command, changes))
}

fn rollback_changes(state: &State, keys: KeyRange<'_>, revision: i64) -> Result<Vec<pb::Change>, Status> {
    let plan = state.rollback_plan(keys, revision).map_err(errors::of_command)?;
    let puts = plan
        .puts
        .iter()
        .map(|old| put(&old.key_bytes(), &old.value_bytes(), state.get(old.key())));
    Ok(puts.chain(plan.deletes.iter().map(deletion)).collect())
}

/// Estimates the size of [`rollback_txn`], which has each key in a comparison and in a write.
fn txn_bytes(changes: &[pb::Change]) -> usize {
    const OVERHEAD_BYTES: usize = 64;
    let size = |change: &pb::Change| OVERHEAD_BYTES + 2 * change.key.len() + change.value.len();
    changes.iter().map(size).sum()
}

/// Returns the transaction for a rollback with a further key or with locks, because a [`Rollback`] has only one range
/// and no conditions.
fn rollback_txn(state: &State, request: &pb::RollbackRequest, changes: &[pb::Change]) -> Txn {
    let mut txn = Txn::default();
    txn.compare.extend(fence::comparisons(&request.fence));
    txn.compare.push(Compare::unwritten_since(
        request.key.clone(),
        request.range_end.clone(),
        state.revision(),
    ));
    for change in changes {
        let key = change.key.clone();
        txn.compare.push(Compare::equal(
            key.clone(),
            CompareTarget::Mod(change.previous_revision),
        ));
        txn.success.push(match change.kind() {
            pb::change::Kind::Put => TxnOp::Put(Put::new(key, change.value.clone())),
            pb::change::Kind::Delete => TxnOp::DeleteRange(DeleteRange::single(key)),
        });
    }
    txn
}

/// Returns the keys that a rollback may change.
pub(crate) fn rollback_ranges(request: &pb::RollbackRequest) -> Vec<KeyRange<'_>> {
    let mut ranges = vec![KeyRange::new(&request.key, &request.range_end)];
    if !request.also_key.is_empty() {
        ranges.push(KeyRange::Single(&request.also_key));
    }
    ranges
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Store};
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::*;

    type Keys = BTreeMap<Bytes, Bytes>;

    const PREFIX: (&str, &str) = ("app/", "app0");

    #[derive(Clone, Debug)]
    enum Step {
        Put(usize, u8),
        Delete(usize),
        /// Rolls back to one of the earlier revisions.
        Rollback(Index),
        /// Replaces all keys below the prefix with these values.
        Apply(BTreeMap<usize, u8>),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..6usize, 0..3u8).prop_map(|(key, value)| Step::Put(key, value)),
            2 => (0..6usize).prop_map(Step::Delete),
            1 => any::<Index>().prop_map(Step::Rollback),
            1 => btree_map(0..4usize, 0..3u8, 0..4).prop_map(Step::Apply),
        ]
    }

    /// Two of the six keys are outside the prefix.
    fn key(index: usize) -> Bytes {
        let directory = ["app", "app", "app", "app", "other", "ap"][index];
        format!("{directory}/{index}").into()
    }

    fn keys(state: &State) -> Keys {
        let mut all = Keys::new();
        state.each_key(KeyRange::new(b"\0", b"\0"), |record| {
            all.insert(record.key_bytes(), record.value_bytes());
            ControlFlow::Continue(())
        });
        all
    }

    fn below_prefix(keys: &Keys) -> Keys {
        let range = KeyRange::new(PREFIX.0.as_bytes(), PREFIX.1.as_bytes());
        let below = keys.iter().filter(|(key, _)| range.contains(key));
        below.map(|(key, value)| (key.clone(), value.clone())).collect()
    }

    /// Returns `keys` with the keys below the prefix replaced by `below`.
    fn with_prefix(keys: &Keys, below: Keys) -> Keys {
        let mut result = keys.clone();
        result.retain(|key, _| !below_prefix(keys).contains_key(key));
        result.extend(below);
        result
    }

    #[test]
    fn an_apply_skips_the_servers_keys_unless_it_is_aimed_at_them() {
        let put = |key: &'static str| {
            TxnOp::Put(Put {
                key: key.into(),
                ..Put::default()
            })
        };
        let txn = Txn {
            success: ["/A", "/_cfgstore/protect/a", "/a"].map(put).into(),
            ..Txn::default()
        };
        let mut store = Store::new();
        store
            .apply(0, &Caller::default(), &Command::ServerTxn(txn))
            .unwrap();
        let emptying = |key: &'static str, range_end: &'static str| {
            let request = pb::ApplyRequest {
                key: key.into(),
                range_end: range_end.into(),
                ..pb::ApplyRequest::default()
            };
            apply(&store.state(), &request).map(|edit| edit.len())
        };
        assert_eq!(emptying("/", "0").unwrap(), 2);
        let refused = emptying("/_cfgstore/protect/", "/_cfgstore/protect0").unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);

        // A dry run ends with the plan, so the plan must already refuse an entry.
        let mut request = pb::ApplyRequest::default();
        request.entries.push(Default::default());
        request.entries[0].key = "/_cfgstore/protect/b".into();
        let refused = apply(&store.state(), &request).map(drop).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
    }

    proptest! {
        #[test]
        fn an_edit_reaches_its_target_and_changes_nothing_outside_the_prefix(
            steps in vec(step(), 1..60),
        ) {
            let mut store = Store::new();
            // `at[r - 1]` holds the keys at revision `r`.
            let mut at = vec![Keys::new()];
            for (number, step) in steps.into_iter().enumerate() {
                let before = keys(&store.state());
                let mut wanted = None;
                let command = match step {
                    Step::Put(index, value) => Command::Put(Put {
                        key: key(index),
                        value: vec![value].into(),
                        ..Put::default()
                    }),
                    Step::Delete(index) => Command::DeleteRange(DeleteRange {
                        key: key(index),
                        ..DeleteRange::default()
                    }),
                    Step::Rollback(index) => {
                        let revision = index.index(at.len());
                        let request = pb::RollbackRequest {
                            key: PREFIX.0.into(),
                            range_end: PREFIX.1.into(),
                            revision: revision as i64 + 1,
                            ..pb::RollbackRequest::default()
                        };
                        let edit = rollback(&store.state(), &request).unwrap();
                        let guarded = pb::RollbackRequest { if_unchanged_since: 1, ..request };
                        let overwrites = edit.changes.iter().any(|change| change.has_previous_value);
                        prop_assert_eq!(rollback(&store.state(), &guarded).is_err(), overwrites);
                        let result = with_prefix(&before, below_prefix(&at[revision]));
                        prop_assert_eq!(edit.is_empty(), result == before);
                        wanted = Some(result);
                        edit.command()
                    }
                    Step::Apply(values) => {
                        let values: Keys = values
                            .into_iter()
                            .map(|(index, value)| (key(index), vec![value].into()))
                            .collect();
                        let entry = |(key, value): (&Bytes, &Bytes)| pb::Entry {
                            key: key.clone(),
                            value: value.clone(),
                        };
                        let request = pb::ApplyRequest {
                            entries: values.iter().map(entry).collect(),
                            key: PREFIX.0.into(),
                            range_end: PREFIX.1.into(),
                            ..pb::ApplyRequest::default()
                        };
                        let edit = apply(&store.state(), &request).unwrap();
                        let result = with_prefix(&before, values);
                        prop_assert_eq!(edit.is_empty(), result == before);
                        wanted = Some(result);
                        edit.command()
                    }
                };
                store.apply(number as i64, &Caller::default(), &command).unwrap();
                let state = store.state();
                if let Some(wanted) = wanted {
                    prop_assert_eq!(&keys(&state), &wanted);
                    prop_assert!(state.revision() <= at.len() as i64 + 1, "one revision");
                }
                if state.revision() as usize > at.len() {
                    at.push(keys(&state));
                }
            }
        }
    }
}
