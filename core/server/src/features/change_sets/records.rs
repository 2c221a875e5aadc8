//! Reads and writes the two keys in which a change set, a proposal to change several keys, is stored.
//!
//! Both hold an encoded `ChangeSet` message:
//!
//! - `/_cfgstore/change/ID/entries` has the differences, which are the old and new values, and the records of the files
//!   that they come from. It changes only for a change set with a period (a start, and perhaps an end), when the
//!   differences are merged with later edits of its keys.
//! - `/_cfgstore/change/ID/state` has the other stored fields, and each step rewrites it.
//!
//! ID has 19 digits, so that the keys are in the order of the proposals.
//!
//! A change set lists its *steps*, such as the proposal, which is always the first, approvals and the publication. A
//! *temporary* change set has an *end*, at which the leader restores the earlier values.

use std::ops::ControlFlow;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{
    Compare, CompareTarget, Consent, DeleteRange, KeyRange, Put, Record, State, Txn, TxnOp, prefix_range_end,
};
use prost::Message;

use crate::context::PUT_COST_BYTES;

pub const PREFIX: &str = "/_cfgstore/change/";
/// The first key after all those with the [`PREFIX`], because `0` follows `/` in ASCII.
const PREFIX_END: &str = "/_cfgstore/change0";

pub fn state_key(id: i64) -> Bytes {
    format!("{PREFIX}{id:019}/state").into()
}

pub fn entries_key(id: i64) -> Bytes {
    format!("{PREFIX}{id:019}/entries").into()
}

/// The inverse of [`entries_key`].
pub fn id_of_entries(key: &[u8]) -> Option<i64> {
    let name = str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
    name.strip_suffix("/entries")?.parse().ok()
}

/// Returns both keys of a change set.
pub fn keys(id: i64) -> [Bytes; 2] {
    [entries_key(id), state_key(id)]
}

/// Clears the fields that are only for the server, such as the digests of the values that reviewers have seen.
pub fn clear_server_fields(set: &mut pb::ChangeSet) {
    set.published_revision = 0;
    set.scheduler = None;
    set.steps.iter_mut().for_each(|step| step.seen.clear());
}

/// Decodes a change set without its differences, if the record is the state of one.
pub fn decode(record: &Record) -> Option<pb::ChangeSet> {
    let key = record.key();
    if !(key.starts_with(PREFIX.as_bytes()) && key.ends_with(b"/state")) {
        return None;
    }

    let mut set = pb::ChangeSet::decode(record.value_bytes()).ok()?;
    set.revision = record.mod_revision();
    // A write does not know its own revision, so the publication stores 0 as `published_revision`. The record's
    // revision is filled in here, and the next step stores it.
    if set.state() == pb::change_set::State::Published {
        set.published_revision = published_revision(&set);
    }
    // Every change set has its proposal as a step, and callers rely on that.
    if set.steps.is_empty() {
        return None;
    }
    Some(set)
}

/// Returns whether a change set is decided: published, rejected, discarded or withdrawn. Its end may still be pending.
pub fn is_closed(set: &pb::ChangeSet) -> bool {
    use pb::change_set::State::{Open, Releasing};
    !matches!(set.state(), Open | Releasing)
}

/// Returns whether the leader has yet to publish a change set, to start its release or to end it.
pub fn is_scheduled(set: &pb::ChangeSet) -> bool {
    set.schedule.is_some() || set.awaits_end
}

/// Returns whether no step can follow. Only then may the records be deleted.
pub fn is_finished(set: &pb::ChangeSet) -> bool {
    is_closed(set) && !set.awaits_end
}

/// Returns whether a change set is temporary, and was in effect at a revision.
pub fn was_running(set: &pb::ChangeSet, revision: i64) -> bool {
    end_unix_ms(set) != 0
        // `published_revision` is 0 before the publication.
        && (1..=revision).contains(&set.published_revision)
        // The end is the last step, so `set.revision` is its revision.
        && (set.awaits_end || revision < set.revision)
}

/// Returns whether the leader has reported since the last scheduling that a change set could not start.
pub fn was_start_delayed(set: &pb::ChangeSet) -> bool {
    use pb::change_set_step::Kind::{Missed, Scheduled};
    let newest_first = set.steps.iter().rev().map(|step| step.kind());
    newest_first
        .take_while(|kind| *kind != Scheduled)
        .any(|kind| kind == Missed)
}

/// Returns the period for which a change set is merged with later edits of its keys. A publication that is scheduled
/// without a period counts as one without an end. A release is not merged, because it tries out the proposed values.
pub fn merge_period(set: &pb::ChangeSet) -> Option<pb::Period> {
    match &set.schedule {
        Some(schedule) if set.period.is_none() && schedule.release.is_none() => Some(pb::Period {
            start_unix_ms: schedule.at_unix_ms,
            end_unix_ms: 0,
        }),
        _ => set.period,
    }
}

/// Returns whether a change set is merged field by field. Any other fails if one of its keys has been written.
pub fn merges(set: &pb::ChangeSet) -> bool {
    merge_period(set).is_some()
}

/// Returns the time at which a temporary change set ends, or 0 for any other.
pub fn end_unix_ms(set: &pb::ChangeSet) -> i64 {
    set.period.map_or(0, |period| period.end_unix_ms)
}

/// Returns the revision of the publication, or else that of the last step.
pub fn published_revision(set: &pb::ChangeSet) -> i64 {
    match set.published_revision {
        0 => set.revision,
        revision => revision,
    }
}

/// Returns the names by which the store checks the approvals: the author, and the users of those approvals for which
/// `counts` holds.
pub fn consent(set: &pb::ChangeSet, counts: impl Fn(&pb::ChangeSetStep) -> bool) -> Consent {
    let approvals = set
        .steps
        .iter()
        .filter(|step| step.kind() == pb::change_set_step::Kind::Approved && counts(step));
    Consent {
        author: set
            .steps
            .first()
            .map(|proposal| proposal.user.clone())
            .unwrap_or_default(),
        approvers: approvals.map(|step| step.user.clone()).collect(),
        emergency: false,
    }
}

/// Returns whether a change set has the approvals that the rules of all its keys require.
pub fn is_approved(state: &State, set: &pb::ChangeSet, differences: &[pb::Difference]) -> bool {
    let consent = consent(set, |_| true);
    differences
        .iter()
        .all(|difference| state.check_approved(&difference.key, &consent).is_ok())
}

/// Returns a change set without its differences.
pub fn get(state: &State, id: i64) -> Option<pb::ChangeSet> {
    decode(state.get(&state_key(id))?)
}

/// Returns the stored keys of all change sets, in the order of their ids.
fn all_records(state: &State) -> Vec<&Record> {
    let mut records = Vec::new();
    state.each_key(
        KeyRange::new(PREFIX.as_bytes(), PREFIX_END.as_bytes()),
        |record| {
            records.push(record);
            ControlFlow::Continue(())
        },
    );
    records
}

/// Returns the revision of the newest step of any change set.
pub fn last_revision(state: &State) -> i64 {
    all_records(state)
        .into_iter()
        .map(Record::mod_revision)
        .max()
        .unwrap_or(0)
}

/// Returns all change sets without their differences, by descending id.
pub fn newest_first(state: &State) -> impl Iterator<Item = pb::ChangeSet> {
    all_records(state).into_iter().rev().filter_map(decode)
}

/// Returns the differences of a change set, ordered by key, or `None` if it is unknown or erased.
pub fn differences(state: &State, id: i64) -> Option<Vec<pb::Difference>> {
    decode_entries(state.get(&entries_key(id))?)
}

/// Returns the proposed differences that a publication has replaced by merged ones.
pub fn differences_before_merge(state: &State, id: i64) -> Vec<pb::Difference> {
    stored_entries(state, id).as_proposed
}

/// Returns the records of files that the publication of a change set stores.
pub fn files(state: &State, id: i64) -> Vec<pb::AppliedFile> {
    stored_entries(state, id).files
}

/// Decodes the value of an entries key. A missing one is empty.
fn stored_entries(state: &State, id: i64) -> pb::ChangeSet {
    let record = state.get(&entries_key(id));
    let entries = record.and_then(|record| pb::ChangeSet::decode(record.value_bytes()).ok());
    entries.unwrap_or_default()
}

/// Encodes the value of an entries key. If `differences` are the result of a merge, the value also keeps those of the
/// originally `proposed` ones that the merge has changed.
pub fn encode_entries(
    differences: &[pb::Difference],
    proposed: &[pb::Difference],
    files: Vec<pb::AppliedFile>,
) -> Bytes {
    let replaced = proposed
        .iter()
        .zip(differences)
        .filter(|(old, new)| (&old.base, &old.proposed) != (&new.base, &new.proposed));
    let entries = pb::ChangeSet {
        as_proposed: replaced.map(|(old, _)| old.clone()).collect(),
        differences: differences.to_vec(),
        files,
        ..pb::ChangeSet::default()
    };
    entries.encode_to_vec().into()
}

pub fn decode_entries(record: &Record) -> Option<Vec<pb::Difference>> {
    Some(pb::ChangeSet::decode(record.value_bytes()).ok()?.differences)
}

/// Returns the size that counts towards the limits. Each key adds to it, because each costs a listing some work.
pub fn cost_bytes(set: &pb::ChangeSet, entries: &[u8]) -> usize {
    set.encoded_len() + entries.len() + set.keys as usize * PUT_COST_BYTES
}

/// Returns the operation that puts a key, or with `None`, deletes it.
pub fn put_or_delete(key: Bytes, value: Option<Bytes>) -> TxnOp {
    match value {
        Some(value) => TxnOp::Put(Put::new(key, value)),
        None => TxnOp::DeleteRange(DeleteRange::single(key)),
    }
}

/// Returns the put of a change set's state key. `set` must be without its differences.
pub fn put_state(set: pb::ChangeSet) -> TxnOp {
    // The revision is not stored, because `decode` takes it from the key.
    let stored = pb::ChangeSet { revision: 0, ..set };
    put_or_delete(state_key(stored.id), Some(stored.encode_to_vec().into()))
}

/// Returns the transaction that stores a change set again, unless another step has come since its `revision`.
pub fn update_txn(set: pb::ChangeSet) -> Txn {
    Txn {
        compare: vec![require_revision(state_key(set.id), set.revision)],
        success: vec![put_state(set)],
        failure: Vec::new(),
    }
}

/// Adds the conditions and the writes of `other` to `txn`, so that both apply together or not at all.
pub fn extend_txn(txn: &mut Txn, other: Txn) {
    txn.compare.extend(other.compare);
    txn.success.extend(other.success);
}

/// Returns the comparison that requires a key's revision, where 0 means that the key does not exist.
pub fn require_revision(key: Bytes, mod_revision: i64) -> Compare {
    Compare::equal(key, CompareTarget::Mod(mod_revision))
}

/// Returns the comparison that requires that no key with this prefix has been put since `state`.
pub fn require_unwritten(prefix: &[u8], state: &State) -> Compare {
    Compare::unwritten_since(prefix.to_vec().into(), prefix_range_end(prefix), state.revision())
}

/// Returns the comparison that requires that no change set has this id or a higher one.
pub fn require_unused_id(id: i64) -> Compare {
    Compare {
        range_end: PREFIX_END.into(),
        ..require_revision(entries_key(id), 0)
    }
}
