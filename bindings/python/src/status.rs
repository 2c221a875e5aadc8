//! The status of the server and of the mirror.

use pyo3::prelude::*;

/// The status that a server reports. The agent's attributes are None if the server is not this host's agent.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Status {
    status: cfgstore_client::Status,
}

impl Status {
    pub fn new(status: cfgstore_client::Status) -> Status {
        Status { status }
    }
}

#[pymethods]
impl Status {
    /// The address at which the server was reached.
    #[getter]
    fn endpoint(&self) -> &str {
        &self.status.endpoint
    }

    /// The version of etcd's interface that it reports.
    #[getter]
    fn version(&self) -> &str {
        &self.status.version
    }

    /// Its member id.
    #[getter]
    fn member_id(&self) -> u64 {
        self.status.member_id
    }

    /// The leader's member id, or 0 if no leader is known.
    #[getter]
    fn leader_id(&self) -> u64 {
        self.status.leader_id
    }

    /// Revision of its store.
    #[getter]
    fn revision(&self) -> i64 {
        self.status.revision
    }

    /// Raft term.
    #[getter]
    fn term(&self) -> u64 {
        self.status.term
    }

    /// Size of its stored data.
    #[getter]
    fn db_size_bytes(&self) -> i64 {
        self.status.db_size_bytes
    }

    /// The agent's version of cfgstore.
    #[getter]
    fn agent_version(&self) -> Option<&str> {
        self.status.agent.as_ref().map(|agent| agent.version.as_str())
    }

    /// The agent's process id.
    #[getter]
    fn agent_pid(&self) -> Option<u32> {
        self.status.agent.as_ref().map(|agent| agent.pid)
    }

    /// The agent's data directory.
    #[getter]
    fn data_dir(&self) -> Option<std::ffi::OsString> {
        self.status
            .agent
            .as_ref()
            .map(|agent| agent.data_dir.clone().into_os_string())
    }

    /// Directory of the shared-memory mirror.
    #[getter]
    fn mirror_dir(&self) -> Option<std::ffi::OsString> {
        self.status
            .agent
            .as_ref()
            .map(|agent| agent.mirror_dir.clone().into_os_string())
    }

    /// Revision of the mirror, or 0 if nothing has been published.
    #[getter]
    fn mirror_revision(&self) -> Option<i64> {
        self.status.agent.as_ref().map(|agent| agent.mirror_revision)
    }

    fn __repr__(&self) -> String {
        format!(
            "<cfgstore.Status of {} at revision {}>",
            self.status.endpoint, self.status.revision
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
