//! Noticing that another store has taken the place of the one that is followed: one that was restored from a backup, say.
//!
//! Revisions of two stores can't be compared. Whoever went on from a revision of the old one would miss changes without a word.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use crate::call::on;
use crate::connection::Connection;
use crate::error::{Error, ErrorKind};

/// The store behind a connection, and its revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoreNow {
    pub cluster_id: u64,
    pub revision: i64,
}

impl StoreNow {
    /// Asks for them by a linearizable read of one key: a member that lags answers once it has caught up.
    pub async fn read(connection: Connection, key: Bytes, deadline: Instant) -> Result<StoreNow, Status> {
        let request = pb::RangeRequest {
            key,
            count_only: true,
            ..Default::default()
        };
        let mut service = on!(KvClient, connection);
        let answer = timeout_at(deadline, service.range(request))
            .await
            .map_err(|_| Status::unavailable("no answer to the question for the present revision"))??;
        let header = answer.into_inner().header.unwrap_or_default();
        Ok(StoreNow {
            cluster_id: header.cluster_id,
            revision: header.revision,
        })
    }
}

/// Why `what` can't go on from `next_revision` of the store `before`.
pub(crate) fn error(
    what: &str,
    next_revision: i64,
    before: u64,
    connection: &Connection,
    now: StoreNow,
) -> Error {
    let at = connection.endpoint();
    let why = if now.cluster_id == before {
        format!(
            "the store at {at} has gone back to revision {}: its data folder was replaced by an older copy",
            now.revision
        )
    } else {
        format!(
            "at {at} another store has taken the place of the one that was followed (cluster {:x}, before {before:x})",
            now.cluster_id
        )
    };
    let message = format!(
        "{what} cannot go on from revision {next_revision}: {why}; read the current state and go on from there"
    );
    Error::new(ErrorKind::Compacted, message)
}
