//! Connects service discovery to a member or an agent.
//!
//! [`calls`] serves `cfgstore.v1.Services` on the host's socket, and [`visitors`] identifies the clients of the ports for
//! DNS and Consul's API. Both act through a [`caller`], whose calls pass the usual checks.

mod caller;
mod calls;
mod permissions;
mod visitors;

use std::sync::Arc;

use cfgstore_client::services::Health;
use cfgstore_client::{Address, Client, Options};
use cfgstore_discovery::{Discovery, Links, Visitors};
use cfgstore_mirror::Reader;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tonic::Status;

pub(crate) use calls::{PREFIX as CALLS, not_local};
use permissions::Permissions;
use visitors::{Logins, Port, RoleKeys};

use crate::config::HostConfig;
use crate::grpc;
use crate::host::mirror::Mirror;
use crate::host::report::host_name;
use crate::host::rules::Rules;
use crate::metrics::{Collector, Samples, catalog};
use crate::net::caller::Peer;
use crate::role::Role;
use crate::start_error::StartError;

/// Service discovery with what it knows of its clients.
pub(crate) struct HostServices {
    pub discovery: Arc<Discovery>,
    role: Role,
    /// Serves the other calls of the host's socket.
    server: Arc<grpc::Server>,
    has_rules: bool,
    permissions: Permissions,
    logins: Logins,
    role_keys: RoleKeys,
}

impl HostServices {
    /// Resumes the saved registrations. An agent passes a client of its members and their URLs.
    pub fn discovery(
        config: &HostConfig,
        mirror: &Mirror,
        members: Option<(Client, Vec<String>)>,
    ) -> Result<Arc<Discovery>, StartError> {
        let client = Client::new(Options {
            address: Address::Unix(config.socket_path()),
            autostart: false,
            client_name: "cfgstored-services".to_owned(),
            ..Options::default()
        });
        let client = client.map_err(|error| StartError::config("--socket", error.message))?;

        let is_member = members.is_none();
        let (leases, urls) = members.unwrap_or_else(|| (client.clone(), config.client_urls()));
        let links = Links {
            client,
            leases,
            mirror: Arc::new(mirror.clone()),
        };
        let mut settings = config.services.completed(&config.data_dir, host_name(), &urls);
        settings.is_member = is_member;
        Discovery::open(settings, links)
            .map_err(|error| StartError::config("--other-datacenter", error.message))
    }

    /// Connects discovery to the server. `server` has the other calls of the host's socket.
    pub fn new(
        discovery: Arc<Discovery>,
        role: Role,
        server: grpc::Server,
        rules: &Rules,
    ) -> Arc<HostServices> {
        let services = Arc::new(HostServices {
            discovery,
            role,
            server: Arc::new(server),
            has_rules: !rules.is_empty(),
            permissions: Permissions::default(),
            logins: Logins::default(),
            role_keys: RoleKeys::default(),
        });
        services.role.registry().register(&services);
        services
    }

    /// Returns the server for the host's socket, which adds the calls of discovery to the others.
    pub fn server(self: &Arc<Self>) -> Arc<grpc::Server> {
        Arc::new(grpc::Server {
            calls: self.server.calls.clone(),
            tracer: self.server.tracer.clone(),
            backend: Box::new(self.clone()),
        })
    }

    /// Returns what identifies the clients behind `peer`, which is not on the host's socket.
    pub fn visitors(self: &Arc<Self>, peer: Arc<Peer>, protocol: &str) -> Arc<dyn Visitors> {
        Arc::new(Port::new(self.clone(), peer, protocol))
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
