//! A state with its log position, as stored in checkpoints and snapshots.

use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use cfgstore_store::State;

use crate::raft::codec::{decode_membership, encode_membership};
use crate::raft::types::{StoredMembership, from_wal_id, to_wal_id};
use crate::wal::format::{LogId, put_log_id};

/// State, last entry applied to it, and the membership at that entry.
#[derive(Clone)]
pub(crate) struct Position {
    pub(crate) log_id: Option<LogId>,
    pub(crate) membership: Arc<StoredMembership>,
    pub(crate) state: Arc<State>,
}

impl Position {
    /// Returns the position of a state to which no log entry has been applied.
    pub(crate) fn initial(state: State) -> Self {
        Self {
            log_id: None,
            membership: Arc::default(),
            state: Arc::new(state),
        }
    }

    /// Returns the index of the last applied entry, or 0 if no entry was applied.
    pub(crate) fn index(&self) -> u64 {
        self.log_id.map_or(0, |log_id| log_id.index)
    }
}

/// Length of an encoded optional log id.
const LOG_ID_BYTES: usize = 32;

/// Decodes an optional log id from the front of `bytes`.
pub(crate) fn take_log_id(bytes: &mut Bytes) -> Option<Option<LogId>> {
    if bytes.len() < LOG_ID_BYTES {
        return None;
    }
    let present = bytes.get_u64_le();
    let log_id = LogId {
        term: bytes.get_u64_le(),
        leader: bytes.get_u64_le(),
        index: bytes.get_u64_le(),
    };
    match present {
        0 => Some(None),
        1 => Some(Some(log_id)),
        _ => None,
    }
}

/// Encodes a membership with the id of its log entry.
pub(crate) fn put_membership(membership: &StoredMembership, out: &mut BytesMut) {
    put_log_id(membership.log_id().as_ref().map(to_wal_id), out);
    encode_membership(membership.membership(), out);
}

/// Decodes a membership with the id of its log entry from the front of `bytes`.
pub(crate) fn take_membership(bytes: &mut Bytes) -> Option<StoredMembership> {
    let log_id = take_log_id(bytes)?.map(from_wal_id);
    Some(StoredMembership::new(log_id, decode_membership(bytes).ok()?))
}

/// Encodes the leases, alarms, users, roles, records and tree of a state, so that tests can compare states.
#[cfg(test)]
pub(crate) fn items(state: &State) -> (cfgstore_store::StateHeader, Vec<Vec<u8>>) {
    use cfgstore_store::codec::RuleItem;
    use cfgstore_store::{StateHeader, codec};

    let mut items = Vec::new();
    for lease in state.leases() {
        items.push(Vec::new());
        codec::encode_lease(lease, items.last_mut().unwrap());
    }
    for alarm in state.alarms() {
        items.push(Vec::new());
        codec::encode_alarm(alarm, items.last_mut().unwrap());
    }
    codec::encode_rules(state, |item| {
        if let RuleItem::Auth(_) | RuleItem::Tree(_) | RuleItem::Session { .. } = codec::decode_rule(item)? {
            items.push(item.to_vec());
        }
        Ok::<(), codec::DecodeError>(())
    })
    .unwrap();
    for record in state.records_in_seq_order() {
        items.push(Vec::new());
        codec::encode_record(&record, items.last_mut().unwrap());
    }
    let Ok(()) = codec::encode_nodes(state, |item| {
        items.push(item.to_vec());
        Ok::<(), std::convert::Infallible>(())
    });
    (StateHeader::of(state), items)
}
