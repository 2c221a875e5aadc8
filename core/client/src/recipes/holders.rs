//! Decides which participants of a reader-writer lock or a semaphore hold it, and which only wait. The error for a
//! caller that did not get the lock uses this to name a holder.
//!
//! Each participant has a key on its lease, whose create revision is its place in line. A writer, and a waiter for a
//! permit, also has a key in a second folder, or set: `writers/` or `waiting/`.

use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use cfgstore_proto::mvccpb::KeyValue;

use super::keys::{Keys, PARTICIPANTS, WAITING, WRITERS};
use super::requests::Step;
use crate::client::Client;
use crate::lock::{MAX_REPORTED_HOLDERS, parse_holder};
use crate::lock_holder::LockHolder;

/// Returns whether a participant holds a reader-writer lock, at least for reading. The oldest always does, and any
/// other if it came before every writer.
pub(super) fn holds_read_write(
    participant: &KeyValue,
    participants: &[KeyValue],
    writers: &[KeyValue],
) -> bool {
    let arrival_revision = participant.create_revision;
    participants
        .iter()
        .all(|other| arrival_revision <= other.create_revision)
        || writers
            .iter()
            .all(|writer| arrival_revision < writer.create_revision)
}

/// Returns whether a participant has a permit of a semaphore.
pub(super) fn holds_permit(participant: &KeyValue, waiting: &[KeyValue]) -> bool {
    waiting.iter().all(|waiter| waiter.lease != participant.lease)
}

/// Returns the holder that a refusal names. It is never the participant that was refused, which has `own_lease`.
pub(super) fn pick_other_holder<'a>(
    holders: impl Iterator<Item = &'a KeyValue>,
    own_lease: i64,
) -> Option<LockHolder> {
    let mut others = Vec::from_iter(holders.filter(|holder| holder.lease != own_lease));
    others.sort_by_key(|holder| holder.create_revision);
    LockHolder::pick_for_report(others.iter().filter_map(|holder| parse_holder(&holder.value)))
}

/// Reads who holds a reader-writer lock.
pub(super) async fn fetch_read_write_holder(
    client: &Client,
    keys: &Keys,
    own_lease: i64,
) -> Option<LockHolder> {
    let [all, writers] = read_oldest(client, keys, WRITERS).await?;
    let holds = |participant: &&KeyValue| holds_read_write(participant, &all.kvs, &writers.kvs);
    pick_other_holder(all.kvs.iter().filter(holds), own_lease)
}

/// Reads who has a permit of a semaphore.
pub(super) async fn fetch_permit_holder(client: &Client, keys: &Keys, own_lease: i64) -> Option<LockHolder> {
    let [all, waiting] = read_oldest(client, keys, WAITING).await?;
    let holds = |participant: &&KeyValue| holds_permit(participant, &waiting.kvs);
    pick_other_holder(all.kvs.iter().filter(holds), own_lease)
}

/// Reads the oldest participants, and the oldest entries of `set`. A failure only leaves the holder unknown, because
/// the caller has its answer already.
async fn read_oldest(client: &Client, keys: &Keys, set: &str) -> Option<[RangeResponse; 2]> {
    let oldest = |set| RangeRequest {
        limit: MAX_REPORTED_HOLDERS as i64,
        ..keys.oldest(set)
    };
    let step = Step::reading(vec![oldest(PARTICIPANTS), oldest(set)]);
    let found = step.send(client, keys).await.ok()?;
    found.ranges.try_into().ok()
}
