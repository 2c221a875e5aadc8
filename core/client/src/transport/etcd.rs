//! Finds out whether a server is etcd, and whether it was restored from a backup.
//!
//! After a restore, revisions go back, and a client must notice that. But etcd does not tell a client that it was
//! restored.

use cfgstore_proto::cfgstore::v1::ListRetentionRequest;
use cfgstore_proto::cfgstore::v1::history_client::HistoryClient;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::mvccpb::KeyValue;
use tonic::{Code, Status};

use crate::transport::call::on;
use crate::transport::connection::Connection;

/// Returns whether the server is etcd. It tries a call that every release of cfgstore offers to every user.
pub(crate) async fn is_etcd(connection: Connection) -> Result<bool, Status> {
    match on!(HistoryClient, connection)
        .list_retention(ListRetentionRequest::default())
        .await
    {
        Ok(_) => Ok(false),
        Err(status) if status.code() == Code::Unimplemented => Ok(true),
        Err(status) => Err(status),
    }
}

/// Returns whether the server is an etcd that was restored from a backup of the store whose oldest key is `oldest`. It
/// looks for that key with the same create revision. That key is the most likely to be in the backup, and an empty or
/// unrelated store lacks it.
pub(crate) async fn is_restored(connection: &Connection, oldest: &KeyValue) -> Result<bool, Status> {
    if !is_etcd(connection.clone()).await? {
        return Ok(false);
    }

    let request = pb::RangeRequest {
        key: oldest.key.clone(),
        ..Default::default()
    };
    let found = on!(KvClient, connection.clone())
        .range(request)
        .await?
        .into_inner();
    let Some(found) = found.kvs.first() else {
        return Ok(false);
    };

    // The values can be compared only if the key has never been written again.
    let are_unchanged = found.version == 1 && oldest.version == 1;
    Ok(found.create_revision == oldest.create_revision && (!are_unchanged || found.value == oldest.value))
}
