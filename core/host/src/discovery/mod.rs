//! Connects service discovery (the crate `cfgstore_discovery`) to this server, which is either a *member* of the Raft
//! cluster or an *agent* that forwards its host's calls to the members.
//!
//! Discovery has two kinds of clients. [`calls`] serves `cfgstore.v1.Services` to the local processes on the host's
//! unix socket. [`authenticator`] authenticates the *visitors*, which are the clients of the ports for DNS and for
//! Consul's API. For both, discovery reads and writes the store with ordinary gRPC calls ([`caller`]), so the usual
//! permission checks apply.
//!
//! A server sets this up in three steps: [`HostServices::open_discovery`] opens discovery, [`HostServices::new`]
//! connects it to the server's other gRPC calls, and [`HostServices::build_grpc_server`] returns the gRPC server that
//! serves both.

mod authenticator;
mod caller;
mod calls;
mod permissions;

use std::sync::Arc;

use cfgstore_client::services::Health;
use cfgstore_client::{Address, Client, Options};
use cfgstore_discovery::{Discovery, PortAuthenticator, ServerHandles};
use cfgstore_mirror::Reader;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::metrics::{Collector, Samples, catalog};
use cfgstore_server_base::start_error::StartError;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tonic::Status;

use authenticator::{Authenticator, LoginCache, RoleKeysCache};
pub use calls::PREFIX as CALLS;
pub use calls::not_local_error;
use permissions::PermissionCache;

use crate::grpc;
use crate::host::mirror::Mirror;
use crate::host::report::host_name;
use crate::net::caller::Peer;
use crate::role::Role;

/// This host's service discovery, with the state for checking the rights of its clients.
pub struct HostServices {
    /// Finds the instances of services.
    pub discovery: Arc<Discovery>,
    /// The member or the agent that this process runs.
    role: Role,
    /// Serves all calls of the host's socket except those of discovery. Discovery makes its own calls through it.
    inner_server: Arc<grpc::Server>,
    /// Caches the keys that each recent client may read and write.
    permissions: PermissionCache,
    /// Caches the login token of each visitor that sends a password.
    logins: LoginCache,
    /// Caches the keys that visitors without a token may read.
    role_keys: RoleKeysCache,
}

impl HostServices {
    /// Opens this host's service discovery, which resumes the saved registrations of services. The result is for
    /// [`HostServices::new`].
    ///
    /// An agent passes its `upstream`: a client of the cluster's members, and their URLs. A member has no upstream, and
    /// passes `None`. The `mirror` is the host's copy of the store in shared memory.
    pub fn open_discovery(
        config: &HostConfig,
        mirror: &Mirror,
        upstream: Option<(Client, Vec<String>)>,
    ) -> Result<Arc<Discovery>, StartError> {
        // Discovery writes through the host's own socket, like any local program.
        let socket_client = Client::new(Options {
            address: Address::Unix(config.socket_path()),
            autostart: false,
            client_name: "cfgstored-services".to_owned(),
            ..Options::default()
        });
        let socket_client = socket_client.map_err(|error| StartError::config("--socket", error.message))?;

        // Discovery's keys have a lease, so that they expire when the host dies. An agent renews that lease directly at
        // the members, and a member through its own socket. `store_urls` only serve to choose the default address of
        // this host's services.
        let is_member = upstream.is_none();
        let (lease_client, store_urls) = match upstream {
            Some(upstream) => upstream,
            None => (socket_client.clone(), config.client_urls()),
        };
        let links = ServerHandles {
            client: socket_client,
            leases: lease_client,
            mirror: Arc::new(mirror.clone()),
        };
        let mut settings = config
            .services
            .settings_with_defaults(&config.data_dir, host_name(), &store_urls);
        settings.is_member = is_member;
        Discovery::open(settings, links)
            .map_err(|error| StartError::config("--other-datacenter", error.message))
    }

    /// Connects discovery to `inner_server`, which serves the other calls of the host's socket, and registers the
    /// metrics of discovery.
    pub fn new(discovery: Arc<Discovery>, role: Role, inner_server: grpc::Server) -> Arc<HostServices> {
        let services = Arc::new(HostServices {
            discovery,
            role,
            inner_server: Arc::new(inner_server),
            permissions: PermissionCache::default(),
            logins: LoginCache::default(),
            role_keys: RoleKeysCache::default(),
        });
        services.role.registry().register(&services);
        services
    }

    /// Builds the gRPC server for the host's socket. It serves the calls of discovery, and passes all others on to the
    /// inner server.
    pub fn build_grpc_server(self: &Arc<Self>) -> Arc<grpc::Server> {
        Arc::new(grpc::Server {
            calls: self.inner_server.calls.clone(),
            tracer: self.inner_server.tracer.clone(),
            backend: Box::new(self.clone()),
        })
    }

    /// Returns an authenticator for one DNS or Consul connection, or for the DNS port as a whole. `protocol` is `dns`
    /// or `consul`.
    pub(crate) fn new_authenticator(
        self: &Arc<Self>,
        peer: Arc<Peer>,
        protocol: &str,
    ) -> Arc<dyn PortAuthenticator> {
        Arc::new(Authenticator::new(self.clone(), peer, protocol))
    }
}

impl cfgstore_discovery::Mirror for Mirror {
    fn open(&self) -> BoxFuture<'_, Result<Reader, Status>> {
        self.reader().boxed()
    }

    fn published(&self) -> BoxFuture<'static, ()> {
        self.next_publication().boxed()
    }
}

impl Collector for HostServices {
    fn collect(&self, samples: &mut Samples) {
        let statistics = self.discovery.statistics();
        for (health, count) in Health::ALL.into_iter().zip(statistics.instances) {
            samples.add(&catalog::SERVICE_INSTANCES, &[health.name()], count as u64);
        }
        samples.add(&catalog::SERVICE_WRITES, &[], statistics.writes);
        samples.add(&catalog::SERVICES_UNPUBLISHED, &[], statistics.is_unpublished);
        samples.add(&catalog::SERVICE_BAD_FILES, &[], statistics.bad_files as u64);
    }
}
