//! Lets the accept loop and the HTTP endpoints serve either a member or an agent.

use std::any::Any;
use std::sync::Arc;

use cfgstore_replica::Member;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::errors::ClosedReason;
use cfgstore_server_base::metrics::{Metrics, Registry};
use cfgstore_server_base::stop::Stop;
use cfgstore_server_base::workers::Workers;
use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::Response;

use crate::host::mirrors::Rights;
use crate::net::caller::Peer;
use crate::probe::Probe;

/// The server behind the listeners.
#[derive(Clone)]
pub enum Role {
    /// It has a copy of the store, and takes part in Raft.
    Member(Arc<dyn MemberRole>),
    /// It forwards calls to the members.
    Agent(Arc<dyn AgentRole>),
}

/// What the listeners know of a member.
pub trait MemberRole: Any + Send + Sync {
    /// Returns the settings that govern the listening sockets.
    fn config(&self) -> &HostConfig;
    /// Returns the signal of the shutdown.
    fn stop(&self) -> &Stop;
    /// Returns the member's counters.
    fn metrics(&self) -> &Metrics;
    /// Returns the member's copy of the store.
    fn replica(&self) -> &Member;
    /// Returns whether other members could reach this one.
    fn has_peer_urls(&self) -> bool;
    /// Returns the threads for work that takes a moment.
    fn short_work(&self) -> &Workers;
    /// Returns the size of the largest gRPC message that the member reads.
    fn max_wire_bytes(&self) -> usize;
    /// Runs a health check with the options in `query`.
    fn probe<'a>(&'a self, probe: Probe, query: &'a str) -> BoxFuture<'a, Response<Body>>;
}

/// What the listeners know of an agent.
pub trait AgentRole: Send + Sync {
    /// Returns the settings that govern the listening sockets.
    fn config(&self) -> &HostConfig;
    /// Returns the signal of the shutdown.
    fn stop(&self) -> &Stop;
    /// Returns the agent's metrics.
    fn registry(&self) -> &Registry;
    /// Returns why the mirror is not up to date. Anybody may ask, so the text names no address, user or path.
    fn fault(&self) -> Option<&'static str>;
    /// Returns whether local processes have something to read, however old it is.
    fn has_copy(&self) -> bool;
    /// Returns what a member last said about the agent's rights, also before a restart.
    fn rights(&self) -> Option<Arc<Rights>>;
    /// Returns whether the agent has a password or a certificate.
    fn has_login(&self) -> bool;
}

impl Role {
    /// Returns the settings that govern the listening sockets.
    pub fn config(&self) -> &HostConfig {
        match self {
            Role::Member(member) => member.config(),
            Role::Agent(agent) => agent.config(),
        }
    }

    /// Returns the signal of the shutdown.
    pub fn stop(&self) -> &Stop {
        match self {
            Role::Member(member) => member.stop(),
            Role::Agent(agent) => agent.stop(),
        }
    }

    /// Returns `None` for an agent that no member has ever answered.
    pub fn is_auth_enabled(&self) -> Option<bool> {
        match self {
            Role::Member(member) => Some(member.replica().state().auth().is_enabled()),
            Role::Agent(agent) => agent.rights().map(|rights| rights.auth_enabled),
        }
    }

    /// Returns why this server refuses a client now, or `None` if it does not.
    pub fn closed_reason(&self, peer: &Peer) -> Option<ClosedReason> {
        if self.is_auth_enabled() != Some(false) {
            return None;
        }
        peer.closed_reason(self.config())
    }

    /// Returns whether the store is known to need no user. etcd does not say, so there a login counts as a sign that it does.
    pub(crate) fn is_open_to_all(&self) -> bool {
        match self {
            Role::Member(member) => !member.config().secure && self.is_auth_enabled() == Some(false),
            Role::Agent(agent) => agent
                .rights()
                .is_some_and(|rights| !(rights.auth_enabled || rights.is_etcd && agent.has_login())),
        }
    }

    /// Returns the server's metrics.
    pub fn registry(&self) -> &Registry {
        match self {
            Role::Member(member) => &member.metrics().registry,
            Role::Agent(agent) => agent.registry(),
        }
    }
}
