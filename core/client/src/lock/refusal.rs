//! Finds out who holds a lock that a caller did not get, so that the error can name that process.
//!
//! The callers of a lock form a queue of keys below its name. The oldest key holds the lock, and its value describes
//! the holder.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::LockHolders;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use cfgstore_proto::mvccpb::KeyValue;

use super::lease::{is_queue_entry, oldest_entry};
use super::value::MAX_HOLDER_BYTES;
use crate::client::Client;
use crate::data::keyspace::end_of_prefix;
use crate::error::Result;
use crate::transport::call::Call;

/// The largest number of holders that are read for a refusal. The error names the caller's own process if that is among
/// them.
pub const MAX_REPORTED_HOLDERS: usize = 32;

/// The information for a caller that did not get a lock.
#[derive(Debug, Default)]
pub struct LockRefusal {
    /// The values of the holders, the oldest first, or `None` if nobody has looked them up.
    pub holders: Option<Vec<Bytes>>,
}

/// The outcome of a request for a lock that the store has answered.
pub(crate) type LockOutcome<T> = std::result::Result<T, LockRefusal>;

impl LockRefusal {
    /// Wraps the holders that a server has sent with its refusal. `None` means that it has sent none.
    pub(super) fn from_response(holders: Option<LockHolders>) -> LockRefusal {
        LockRefusal {
            holders: holders.map(|holders| holders.values),
        }
    }

    /// Returns a refusal whose holder is unknown and not worth looking up, as with etcd's Lock service.
    pub fn by_unknown_holder() -> LockRefusal {
        LockRefusal {
            holders: Some(Vec::new()),
        }
    }
}

/// Reads the description of the holder of the exclusive lock `name`. The list is empty if the holder is unknown, or is
/// the caller itself, whose lease is `own_lease`. An error is ignored, because the lock has been refused anyway, and
/// the holder only improves the message.
pub(super) async fn read_holder(client: &Client, name: &[u8], own_lease: i64) -> Vec<Bytes> {
    match read_oldest_entry(client, name).await {
        Ok(Some(entry)) if entry.lease != own_lease && entry.value.len() <= MAX_HOLDER_BYTES => {
            vec![entry.value]
        }
        _ => Vec::new(),
    }
}

/// Reads the oldest key in the queue of a lock.
async fn read_oldest_entry(client: &Client, name: &[u8]) -> Result<Option<KeyValue>> {
    let read_first = async |request| {
        let found = client.read_range(Call::read("lock", b""), request).await;
        found.map(|found| found.kvs.into_iter().next())
    };

    let queue = Bytes::from([name, b"/"].concat());
    let oldest = read_first(RangeRequest {
        key: queue.clone(),
        range_end: end_of_prefix(&queue),
        sort_target: SortTarget::Create.into(),
        sort_order: SortOrder::Ascend.into(),
        limit: 1,
        ..Default::default()
    })
    .await?;
    if oldest.as_ref().is_none_or(|kv| is_queue_entry(&kv.key, &queue)) {
        return Ok(oldest);
    }

    // The oldest key below `orders/` belongs to another lock, such as `orders/42`. So search for the oldest key of this
    // lock itself, and then read its value.
    let Some(entry) = oldest_entry(client, name).await? else {
        return Ok(None);
    };
    read_first(RangeRequest {
        key: entry.key,
        ..Default::default()
    })
    .await
}
