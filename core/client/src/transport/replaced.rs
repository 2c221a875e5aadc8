//! Detects that the followed store was replaced, for example by a restore from a backup.
//!
//! Revisions of different stores are not comparable, so resuming from an old revision would silently miss
//! changes. Watches and followers therefore track the cluster id with their revision. They fail if the id
//! changes or the revision decreases.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_vocabulary::StoreRevision;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::error::{Error, ErrorKind};
use crate::transport::call::on;
use crate::transport::connection::Connection;

/// Fetches the store's revision with a linearizable read, so a lagging member responds only after it has caught up.
pub(crate) async fn read_revision(
    connection: Connection,
    key: Bytes,
    deadline: Instant,
) -> Result<StoreRevision, Status> {
    let request = pb::RangeRequest {
        key,
        count_only: true,
        ..Default::default()
    };
    let mut service = on!(KvClient, connection);
    let response = timeout_at(deadline, service.range(request))
        .await
        .map_err(|_| Status::unavailable("no response to the request for the current revision"))??;
    Ok(response.into_inner().header.into())
}

/// Creates the error for a stream `what` that cannot resume at `next_revision` of the cluster `before`.
pub(crate) fn error(
    what: &str,
    next_revision: i64,
    before: u64,
    connection: &Connection,
    now: StoreRevision,
) -> Error {
    let at = connection.endpoint();
    let why = if now.cluster_id == before {
        format!(
            "the store at {at} has gone back to revision {}: its data directory was replaced by an older copy",
            now.revision
        )
    } else {
        format!(
            "at {at} another store has replaced the one that was followed (cluster {:x}, before {before:x})",
            now.cluster_id
        )
    };
    let message = cause!("{what} cannot continue from revision {next_revision}: {why}")
        .hint("read the current state and continue from there");
    Error::new(ErrorKind::Compacted, message)
}
