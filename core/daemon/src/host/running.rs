//! The server that this process runs at present, which is either a member with a store or an agent that follows
//! members.

use std::convert::Infallible;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use cfgstore_client::RequireEndpoints;
use cfgstore_client::autostart::PRIVATE_BY_DEFAULT;
use cfgstore_host::agent::Agent;
use cfgstore_os::data_dir;
use cfgstore_server::{Context, Server};
use cfgstore_server_base::metrics::Registry;

use super::LOG;

pub(super) enum RunningServer {
    Member(Box<Server>),
    Agent(Box<Agent>),
}

/// Calls a method that both kinds of server have.
macro_rules! delegate {
    ($running:expr, $($call:tt)+) => {
        match $running {
            RunningServer::Member(server) => server.$($call)+,
            RunningServer::Agent(agent) => agent.$($call)+,
        }
    };
}

impl RunningServer {
    pub fn socket(&self) -> &Path {
        delegate!(self, socket())
    }

    pub fn data_dir(&self) -> &Path {
        delegate!(self, data_dir())
    }

    pub fn registry(&self) -> &Registry {
        delegate!(self, registry())
    }

    /// Returns the URLs at which the server offers one of its optional protocols, such as `dns`.
    pub fn listener_urls(&self, protocol: &str) -> &[String] {
        delegate!(self, listening().of(protocol))
    }

    pub async fn shutdown(self) {
        delegate!(self, shutdown().await);
    }

    /// Returns whether the server is up to date with a cluster that has a leader.
    pub fn is_following(&self) -> bool {
        match self {
            RunningServer::Member(_) => self.context().is_some_and(|ctx| ctx.member.is_current()),
            RunningServer::Agent(agent) => agent.is_following(),
        }
    }

    /// Returns whether this is a member without a peer port, and so a store that serves only as a single host.
    pub fn has_no_peers(&self) -> bool {
        self.context().is_some_and(|ctx| ctx.config.peer_urls.is_empty())
    }

    /// Creates the empty file `NETWORKED` in the data directory, or removes it if the store is private to this host.
    /// Clients check it without calling the server.
    pub fn write_marker_file(&self) {
        let is_private = matches!(self, RunningServer::Member(server) if server.urls().is_empty());
        data_dir::set_marker_file(&self.data_dir().join(data_dir::NETWORKED), !is_private);
    }

    /// Returns the member's id in Raft, or 0 for an agent.
    pub fn member_id(&self) -> u64 {
        self.context().map_or(0, |ctx| ctx.member.status().member_id)
    }

    /// Returns the member's store and configuration, or `None` for an agent.
    pub fn context(&self) -> Option<&Arc<Context>> {
        match self {
            RunningServer::Member(server) => server.context(),
            RunningServer::Agent(_) => None,
        }
    }

    /// Waits until the server is ready, and prints the line on stdout that tells the parent process so. It then waits
    /// forever, so that it can run in a `select!`. `has_joined` says whether the host is in a cluster with join tokens.
    pub async fn announce_ready(&self, has_joined: bool) -> Infallible {
        let mut addresses =
            Vec::from(["console", "consul", "dns", "zookeeper"].map(|name| (name, self.listener_urls(name))));
        match self {
            RunningServer::Member(server) => {
                // A member waits for its cluster, unless a client has started it and waits for this line. That client
                // must be able to read even while the other members are down.
                let client_is_waiting = has_joined && super::settings::is_autostarted();
                if !client_is_waiting {
                    server.ready().await;
                }
                // A client that starts a server without having been given a cluster sets this variable. The warning
                // tells the user that the store is private to this host.
                if std::env::var_os(PRIVATE_BY_DEFAULT).is_some() && !has_joined {
                    tracing::warn!(target: LOG, "{}; {}", RequireEndpoints::WARNING, RequireEndpoints::REMEDY);
                }
                addresses.push(("urls", server.urls()));
            }
            RunningServer::Agent(agent) => addresses.push(("endpoints", agent.endpoints())),
        }

        let data_dir = self.data_dir().display();
        let socket = self.socket().display();
        let urls = Vec::from_iter(addresses.iter().flat_map(|(_, urls)| urls.iter().cloned()));
        // Existing scripts wait for this etcd message.
        tracing::info!(target: LOG, %socket, addresses = urls.join(","), "ready to serve client requests");

        let mut line = format!(
            "cfgstored {} serving: data_dir={data_dir} socket={socket}",
            env!("CARGO_PKG_VERSION")
        );
        for (what, urls) in addresses.iter().filter(|(_, urls)| !urls.is_empty()) {
            line.push_str(&format!(" {what}={}", urls.join(",")));
        }
        line.push('\n');
        // Use a single write, and ignore a closed pipe.
        let _ = std::io::stdout().write_all(line.as_bytes());
        std::future::pending().await
    }
}
