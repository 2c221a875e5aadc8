//! Maintenance calls: status, hashes, alarms, compaction and snapshots.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use pb::alarm_request::AlarmAction;
use tokio::time::timeout;
use tonic::Streaming;

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, on, send};
use crate::transport::connection::Connection;
use crate::transport::refusal::Failure;

/// The status that a member reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberStatus {
    /// Member id.
    pub member_id: u64,
    /// Cluster id.
    pub cluster_id: u64,
    /// Server version.
    pub version: String,
    /// Size of its stored data, in bytes.
    pub db_size_bytes: i64,
    /// Bytes of the stored data that are in use.
    pub db_size_in_use_bytes: i64,
    /// The leader's member id, or 0 if unknown.
    pub leader_id: u64,
    /// Whether the member is a learner, which does not vote.
    pub is_learner: bool,
    /// Raft term.
    pub raft_term: u64,
    /// Index of the last log entry.
    pub raft_index: u64,
    /// Index of the last entry applied.
    pub raft_applied_index: u64,
    /// Revision of the store.
    pub revision: i64,
    /// Problems that the member reports.
    pub errors: Vec<String>,
}

/// A hash of all keys and their history up to a revision. Members with the same data have the same hash.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KvHash {
    /// The hash.
    pub hash: u32,
    /// Revision of the last compaction, where the hashed history starts.
    pub compact_revision: i64,
    /// Last hashed revision, or 0 if the server does not report it (etcd before 3.6).
    pub hash_revision: i64,
}

/// An active alarm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alarm {
    /// Id of the affected member.
    pub member_id: u64,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: &'static str,
}

impl Alarm {
    /// Returns the steps that end the alarm.
    pub fn remedy(&self) -> &'static str {
        match self.kind {
            "NOSPACE" => crate::transport::refusal::NO_SPACE_ADVICE,
            _ => "replace that member, and then run `cfgctl alarm disarm`",
        }
    }

    /// Reads one of the errors in a member's status, such as `memberID:12 alarm:NOSPACE`.
    pub(crate) fn parse(text: &str) -> Option<Alarm> {
        let field = |name| text.split_whitespace().find_map(|word| word.strip_prefix(name));
        Some(Alarm {
            member_id: field("memberID:").map_or(Some(0), |id| id.parse().ok())?,
            kind: pb::AlarmType::from_str_name(field("alarm:")?)?.as_str_name(),
        })
    }
}

fn alarms(response: pb::AlarmResponse) -> Vec<Alarm> {
    let alarm = |alarm: pb::AlarmMember| Alarm {
        member_id: alarm.member_id,
        kind: alarm.alarm().as_str_name(),
    };
    response.alarms.into_iter().map(alarm).collect()
}

impl Client {
    /// Returns the status of the connected member. Works without a leader.
    pub async fn member_status(&self) -> Result<MemberStatus> {
        let call = Call::read("status", b"");
        let response = send!(self, call, MaintenanceClient, status, pb::StatusRequest {}).await?;
        let header = response.header.unwrap_or_default();
        Ok(MemberStatus {
            member_id: header.member_id,
            cluster_id: header.cluster_id,
            version: response.version,
            db_size_bytes: response.db_size,
            db_size_in_use_bytes: response.db_size_in_use,
            leader_id: response.leader,
            is_learner: response.is_learner,
            raft_term: response.raft_term,
            raft_index: response.raft_index,
            raft_applied_index: response.raft_applied_index,
            revision: header.revision,
            errors: response.errors,
        })
    }

    /// Returns the connected member's hash up to `revision`. 0 means the current revision.
    pub async fn kv_hash(&self, revision: i64) -> Result<KvHash> {
        let request = pb::HashKvRequest { revision };
        let call = Call::read("hash", b"");
        let response = send!(self, call, MaintenanceClient, hash_kv, request).await?;
        Ok(KvHash {
            hash: response.hash,
            compact_revision: response.compact_revision,
            hash_revision: response.hash_revision,
        })
    }

    /// Lists the active alarms.
    pub async fn alarms(&self) -> Result<Vec<Alarm>> {
        Ok(alarms(self.raised().await?))
    }

    async fn raised(&self) -> Result<pb::AlarmResponse> {
        let request = pb::AlarmRequest::default();
        let call = Call::read("alarm list", b"");
        send!(self, call, MaintenanceClient, alarm, request).await
    }

    /// Clears all alarms, with one request each, and returns those that were cleared.
    pub async fn disarm_alarms(&self) -> Result<Vec<Alarm>> {
        let mut cleared = Vec::new();
        for raised in self.raised().await?.alarms {
            let request = pb::AlarmRequest {
                action: AlarmAction::Deactivate.into(),
                member_id: raised.member_id,
                alarm: raised.alarm,
            };
            let call = Call::write("alarm disarm", b"");
            let response = send!(self, call, MaintenanceClient, alarm, request).await?;
            cleared.extend(alarms(response));
        }
        Ok(cleared)
    }

    /// Makes the connected member release unused disk space. etcd serves no requests during this call.
    pub async fn defragment(&self) -> Result<()> {
        let call = Call::write("defragment", b"");
        send!(
            self,
            call,
            MaintenanceClient,
            defragment,
            pb::DefragmentRequest {}
        )
        .await?;
        Ok(())
    }

    /// Discards the watch history before `revision`, which becomes the oldest readable revision. With
    /// `physical`, waits until the space can be reused.
    pub async fn compact(&self, revision: i64, physical: bool) -> Result<()> {
        let request = pb::CompactionRequest { revision, physical };
        let call = Call::write("compaction", b"");
        send!(self, call, KvClient, compact, request).await?;
        Ok(())
    }

    /// Streams a snapshot of the whole store from one member, in etcd's file format.
    pub async fn snapshot(&self) -> Result<Snapshot> {
        let connection = self.dedicated_connection(self.deadline()).await?;
        let mut service = on!(MaintenanceClient, connection.clone());
        let chunks = self
            .with_timeout(&connection, service.snapshot(pb::SnapshotRequest {}))
            .await?
            .into_inner();
        Ok(Snapshot {
            client: self.clone(),
            connection,
            chunks,
        })
    }

    async fn with_timeout<T>(
        &self,
        connection: &Connection,
        response: impl Future<Output = std::result::Result<T, tonic::Status>>,
    ) -> Result<T> {
        let call = Call::read("snapshot", b"");
        let bound = self.options().call_timeout;
        match timeout(bound, response).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => Err(call.error(connection, &Failure::of(&status))),
            Err(_) => Err(Error::new(
                ErrorKind::Timeout,
                cause!(
                    "snapshot: {} sent no data for {:.1} s",
                    connection.endpoint(),
                    bound.as_secs_f64()
                )
                .hint("try another member, or allow more time"),
            )),
        }
    }
}

/// A snapshot download: etcd's database file, followed by its SHA-256.
pub struct Snapshot {
    client: Client,
    connection: Connection,
    chunks: Streaming<pb::SnapshotResponse>,
}

impl Snapshot {
    /// Returns the next chunk, or `None` after the last. [`Options::call_timeout`] applies to each chunk.
    ///
    /// [`Options::call_timeout`]: crate::Options::call_timeout
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        let Snapshot {
            client,
            connection,
            chunks,
        } = self;
        let chunk = client.with_timeout(connection, chunks.message()).await?;
        Ok(chunk.map(|chunk| chunk.blob))
    }
}
