//! The status of the server and of the mirror.

use std::ffi::OsString;

use pyo3::prelude::*;

/// The status that a server reports. The agent's attributes are None if the server is not this host's agent.
#[pyclass(frozen, get_all, module = "cfgstore")]
pub(crate) struct Status {
    /// The address at which the server was reached.
    endpoint: String,
    /// The version of etcd's interface that it reports.
    version: String,
    /// Its member id.
    member_id: u64,
    /// The leader's member id, or 0 if no leader is known.
    leader_id: u64,
    /// Revision of its store.
    revision: i64,
    /// Raft term.
    term: u64,
    /// Size of its stored data.
    db_size_bytes: i64,
    /// The agent's version of cfgstore.
    agent_version: Option<String>,
    /// The agent's process id.
    agent_pid: Option<u32>,
    /// The agent's data directory.
    data_dir: Option<OsString>,
    /// Directory of the shared-memory mirror.
    mirror_dir: Option<OsString>,
    /// Revision of the mirror, or 0 if nothing has been published.
    mirror_revision: Option<i64>,
}

impl Status {
    pub fn new(status: cfgstore_client::Status) -> Status {
        let agent = status.agent.as_ref();
        Status {
            endpoint: status.endpoint,
            version: status.version,
            member_id: status.member_id,
            leader_id: status.leader_id,
            revision: status.revision,
            term: status.term,
            db_size_bytes: status.db_size_bytes,
            agent_version: agent.map(|agent| agent.version.clone()),
            agent_pid: agent.map(|agent| agent.pid),
            data_dir: agent.map(|agent| agent.data_dir.clone().into()),
            mirror_dir: agent.map(|agent| agent.mirror_dir.clone().into()),
            mirror_revision: agent.map(|agent| agent.mirror_revision),
        }
    }
}

#[pymethods]
impl Status {
    fn __repr__(&self) -> String {
        format!(
            "<cfgstore.Status of {} at revision {}>",
            self.endpoint, self.revision
        )
    }
}

/// The state of this host's mirror, as returned by Client.mirror_status().
#[pyclass(frozen, get_all, module = "cfgstore")]
#[derive(Debug)]
pub(crate) struct MirrorStatus {
    /// Whether there is a snapshot that reads use. If not, they go to the server.
    synced: bool,
    /// Revision of the snapshot that reads saw last, or 0.
    revision: i64,
    /// Generation of that snapshot, or 0.
    generation: u64,
    /// Number of keys in that snapshot, under all prefixes.
    keys: u64,
    /// Whether the snapshot is a seed or the last copy from disk that no member has confirmed yet.
    restored: bool,
    /// Whether the agent sent a heartbeat in the last three seconds.
    agent_alive: bool,
    /// The process id that the agent reports, or 0.
    agent_pid: u32,
    /// Time since the agent's last heartbeat, or None.
    silent_seconds: Option<f64>,
    /// Time since the mirror was last known to be current, or None if it never was.
    stale_seconds: Option<f64>,
    /// Why the mirror is not current or not used, or None.
    last_error: Option<String>,
}

impl MirrorStatus {
    pub fn new(status: cfgstore_local::MirrorStatus) -> MirrorStatus {
        MirrorStatus {
            synced: status.synced,
            revision: status.revision,
            generation: status.generation,
            keys: status.keys,
            restored: status.restored,
            agent_alive: status.agent_alive,
            agent_pid: status.agent_pid,
            last_error: status.last_error,
            silent_seconds: status.silence.map(|age| age.as_secs_f64()),
            stale_seconds: status.staleness.map(|age| age.as_secs_f64()),
        }
    }
}

#[pymethods]
impl MirrorStatus {
    fn __repr__(&self) -> String {
        format!("<cfgstore.{self:?}>")
    }
}
