//! Status of servers and agents.

use std::path::PathBuf;

use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as agent;
use cfgstore_proto::cfgstore::v1::agent_client::AgentClient;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use cfgstore_vocabulary::Warning;

use crate::calls::maintenance::Alarm;
use crate::client::Client;
use crate::data::kv::revision;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, on};

/// The status that a server reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// Address of the server.
    pub endpoint: String,
    /// The etcd version that the server reports.
    pub version: String,
    /// Member id.
    pub member_id: u64,
    /// The leader's member id, or 0 if unknown.
    pub leader_id: u64,
    /// Revision of the store.
    pub revision: i64,
    /// Raft term.
    pub term: u64,
    /// Size of its stored data.
    pub db_size_bytes: i64,
    /// The agent's status, or `None` if the server is not a host agent.
    pub agent: Option<AgentStatus>,
    /// Describes the member's addresses that other hosts can reach without TLS or users, and the
    /// certificates of the member and the agent that expire soon.
    pub warnings: Vec<Warning>,
    /// The active alarms, which stop writes.
    pub alarms: Vec<Alarm>,
}

/// The status that a host agent reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AgentStatus {
    /// Version of cfgstore.
    pub version: String,
    /// Process id.
    pub pid: u32,
    /// Data directory.
    pub data_dir: PathBuf,
    /// Directory of its shared-memory mirror.
    pub mirror_dir: PathBuf,
    /// Last published mirror generation, or 0 before the first.
    pub mirror_generation: u64,
    /// Revision of the mirror, or 0 before the first generation.
    pub mirror_revision: i64,
    /// Error that currently keeps the mirror from being updated. Empty if the mirror is healthy.
    pub last_error: String,
    /// The code of `last_error`, if it has one.
    pub last_error_code: Option<ErrorCode>,
    /// Whether the last publish failed, so that the mirror is stuck at its revision. Excludes failures that
    /// the next full copy fixes, such as a removed mirror directory.
    pub publish_failed: bool,
    /// Identifies the list of the sites' unix users that it has read. Only root and the server's user get it.
    pub site_users_digest: Option<u64>,
    /// Why that list is not in effect yet, or empty.
    pub site_users_error: String,
    /// Whether this is an agent whose members have last said that their store comes from no backup.
    pub is_never_restored: bool,
}

impl Client {
    /// Returns the status of the connected server.
    pub async fn status(&self) -> Result<Status> {
        let call = Call::read("status", b"");
        let (endpoint, warnings, response) = self
            .call(call, |connection| async move {
                let endpoint = connection.endpoint().to_string();
                let response = on!(MaintenanceClient, connection)
                    .status(pb::StatusRequest {})
                    .await?;
                let warnings = Warning::read_all(response.metadata().as_ref());
                Ok(response.map(|response| (endpoint, warnings, response)))
            })
            .await?;
        let mut status = Status {
            endpoint,
            version: response.version,
            member_id: response.header.as_ref().map_or(0, |header| header.member_id),
            leader_id: response.leader,
            revision: revision(response.header),
            term: response.raft_term,
            db_size_bytes: response.db_size,
            agent: None,
            warnings,
            alarms: response
                .errors
                .iter()
                .filter_map(|text| Alarm::parse(text))
                .collect(),
        };
        if self.connections().endpoints()[0].is_unix() {
            status.agent = self.agent_status().await?;
        }
        Ok(status)
    }

    /// Returns the agent's status without contacting the members, or `None` if the server is not an agent.
    pub async fn agent_status(&self) -> Result<Option<AgentStatus>> {
        let response = self
            .without_login()?
            .call(Call::read("agent status", b""), |connection| async move {
                on!(AgentClient, connection)
                    .status(agent::StatusRequest::default())
                    .await
            })
            .await;
        match response {
            Ok(response) => Ok(Some(AgentStatus {
                version: response.version,
                pid: response.pid,
                data_dir: response.data_dir.into(),
                mirror_dir: response.mirror_dir.into(),
                mirror_generation: response.mirror_generation,
                mirror_revision: response.mirror_revision,
                last_error_code: match response.last_error_code.as_str() {
                    "" => None,
                    name => Some(ErrorCode::from_name(name)),
                },
                last_error: response.last_error,
                publish_failed: response.publish_failed,
                site_users_digest: response.site_users_digest,
                site_users_error: response.site_users_error,
                is_never_restored: response.is_never_restored,
            })),
            Err(error) if error.kind == ErrorKind::Unsupported => Ok(None),
            Err(error) => Err(error),
        }
    }
}
