//! The sockets and services that the server hands to a [`Listener`](super::Listener), which serves one protocol.
//!
//! Each [`Socket`] accepts connections within the limits that all protocols share. The [`Host`] gives access to the
//! server behind them: a *member* of the cluster, or an *agent* that forwards its host's calls to the members.

use std::pin::pin;
use std::sync::Arc;

use cfgstore_discovery::{Discovery, PortAuthenticator};
use cfgstore_gateway::Gateway;
use cfgstore_mirror::Reader;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::metrics::Registry;
use cfgstore_tls::ServerTls;
use futures_util::FutureExt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tokio::time::timeout;
use tonic::Status;

use super::Endpoint;
use crate::discovery::HostServices;
use crate::grpc::Channel;
use crate::host::mirror::Mirror;
use crate::host::rules::Rules;
use crate::http;
use crate::net::caller::Peer;
use crate::net::connection::Connection;
use crate::net::dropped::{DropCause, DroppedConnections};
use crate::net::listen::Acceptor;
use crate::net::open_files;
use crate::net::per_address::AddressLimits;
use crate::net::slots::ConnectionSlots;
use crate::role::{MemberRole, Role};

/// A stopping socket still accepts this many connections, which is Linux's default limit of its queue. Without a bound,
/// clients that keep connecting would delay the stop.
const MAX_BACKLOG: usize = 4_096;

/// The member or agent that runs a listener.
#[derive(Clone)]
pub struct Host {
    /// The server behind the listeners.
    pub role: Role,
    /// The host's main mirror.
    pub mirror: Mirror,
    /// The host's service discovery and its callers.
    pub services: Arc<HostServices>,
    /// The limits and services that all TCP ports share.
    pub(crate) remote: SocketContext,
}

impl Host {
    /// Puts a port that was bound after the server's start under the server's limits.
    pub fn socket_from_listener(&self, port: tokio::net::TcpListener, tls: Option<ServerTls>) -> Socket {
        let entrance = SocketContext {
            is_loopback: port.local_addr().is_ok_and(|address| address.ip().is_loopback()),
            serves_plain_text: tls.is_none(),
            tls,
            ..self.remote.clone()
        };
        let acceptor = Acceptor::Tcp(port);
        Socket { acceptor, entrance }
    }

    /// Waits until the server is stopping.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        self.role.stop().stopped()
    }

    /// Returns the settings that govern the listening sockets.
    pub fn config(&self) -> &HostConfig {
        self.role.config()
    }

    /// Returns the number of connections that the TCP ports accept together.
    pub fn max_connections(&self) -> usize {
        open_files::max_connections(self.config().max_connections)
    }

    /// Returns the server's metrics.
    pub fn registry(&self) -> &Registry {
        self.role.registry()
    }

    /// Returns the member, or `None` on an agent.
    pub fn member(&self) -> Option<&Arc<dyn MemberRole>> {
        match &self.role {
            Role::Member(member) => Some(member),
            Role::Agent(_) => None,
        }
    }

    /// Returns whether the store is known to require users.
    pub fn is_auth_enabled(&self) -> bool {
        self.role.is_auth_enabled() == Some(true)
    }

    /// Returns the host's service discovery.
    pub fn discovery(&self) -> Arc<Discovery> {
        self.services.discovery.clone()
    }

    /// Returns the authenticator with which service discovery identifies the clients of one connection.
    pub fn visitors(&self, channel: Channel, protocol: &str) -> Arc<dyn PortAuthenticator> {
        self.services.new_authenticator(channel.peer, protocol)
    }

    /// Like [`Host::visitors`], for all clients of a port whose protocol has no logins, such as DNS.
    pub fn visitors_of_port(&self, socket: &Socket, protocol: &str) -> Arc<dyn PortAuthenticator> {
        let peer = Peer {
            is_anonymous: true,
            is_loopback_port: socket.is_loopback(),
            ..Peer::default()
        };
        self.services.new_authenticator(Arc::new(peer), protocol)
    }

    /// Opens the main mirror, the host's copy of the store in shared memory. It has every key that the host may read,
    /// so the listener must limit what it reveals.
    pub async fn mirror(&self) -> Result<Reader, Status> {
        self.mirror.reader().await
    }
}

/// The bytes of an accepted connection.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl Stream for Connection {}

/// A bound TCP port or unix socket.
pub struct Socket {
    pub(super) acceptor: Acceptor,
    pub(super) entrance: SocketContext,
}

/// The settings, limits and services of one socket.
#[derive(Clone)]
pub struct SocketContext {
    /// Serves gRPC and HTTP.
    pub(crate) endpoint: Arc<Endpoint>,
    /// Limits the number of open connections.
    pub(crate) slots: Arc<ConnectionSlots>,
    /// Limits the connections from one IP address.
    pub addresses: Arc<AddressLimits>,
    /// Counts the connections that end before their first request.
    pub dropped: Arc<DroppedConnections>,
    /// `None` if the socket does not serve TLS.
    pub tls: Option<ServerTls>,
    /// Whether the socket accepts connections without TLS.
    pub serves_plain_text: bool,
    pub(crate) is_loopback: bool,
    /// The rules for local processes, if this is the host's socket.
    pub rules: Option<Rules>,
}

impl Socket {
    /// Returns whether only this host can connect.
    pub fn is_loopback(&self) -> bool {
        self.entrance.is_loopback
    }

    /// Returns whether the socket serves TLS.
    pub fn has_tls(&self) -> bool {
        self.entrance.tls.is_some()
    }

    /// Creates a JSON gateway, whose requests must pass the member's `admit_user`.
    pub fn gateway(&self) -> Gateway {
        let endpoint = &self.entrance.endpoint;
        http::gateway::new(&endpoint.role, endpoint.grpc.clone())
    }

    /// Accepts connections within the server's limits until it stops, and runs `serve` for each in a task. A port with
    /// an `https` address serves only TLS.
    ///
    /// `serve` gets the connection and a [`Channel`], through which it makes gRPC calls for that client. A call has the
    /// rights of the token that it carries. Without a token, a member treats it like a call of any remote client, and
    /// an agent does not forward it.
    pub async fn serve<F: Future<Output = ()> + Send>(
        self,
        serve: impl Fn(Box<dyn Stream>, Channel) -> F + Clone + Send + 'static,
    ) {
        self.accept(move |connection, entrance| {
            let serve = serve.clone();
            async move {
                let from = connection.ip();
                match entrance.establish(connection.unfiltered()).await {
                    Ok(connection) => {
                        let server = entrance.endpoint.grpc.clone();
                        let peer = Arc::new(connection.peer());
                        serve(Box::new(connection), Channel { server, peer }).await;
                    }
                    Err(cause) => entrance.dropped.record(cause, from),
                }
            }
        })
        .await;
    }

    /// Accepts connections until the server stops, and runs `dispatch` in a task for each that is within the limit of
    /// its IP address. Returns once all these tasks have ended.
    pub async fn accept<F: Future<Output = ()> + Send + 'static>(
        self,
        mut dispatch: impl FnMut(Connection, Arc<SocketContext>) -> F,
    ) {
        let acceptor = self.acceptor;
        let entrance = Arc::new(self.entrance);
        let mut admit = |connection: Connection, open: &mut JoinSet<()>| {
            let from = connection.ip();
            match connection.admit(&entrance.addresses, entrance.is_loopback) {
                Some(connection) => drop(open.spawn(dispatch(connection, entrance.clone()))),
                None => entrance.dropped.record(DropCause::AddressLimit, from),
            }
        };

        let mut open = JoinSet::new();
        let mut stopped = pin!(entrance.endpoint.role.stop().stopped());
        loop {
            tokio::select! {
                () = &mut stopped => break,
                connection = acceptor.accept(&entrance.slots) => admit(connection, &mut open),
                // This only frees the tasks that have ended.
                Some(_) = open.join_next(), if !open.is_empty() => {}
            }
        }

        // Closing the socket resets the connections in its queue, whose clients could not tell whether a write was
        // applied. So those are still served. `unconstrained` keeps Tokio's cooperative scheduling from making the
        // queue look empty.
        let queued = || unconstrained(acceptor.accept(&entrance.slots)).now_or_never();
        for connection in std::iter::from_fn(queued).take(MAX_BACKLOG) {
            admit(connection, &mut open);
        }
        drop(acceptor);
        while open.join_next().await.is_some() {}
    }
}

impl SocketContext {
    /// Waits for a slot, and makes the TLS handshake if the socket has TLS.
    async fn establish(&self, mut connection: Connection) -> Result<Connection, DropCause> {
        let config = self.endpoint.role.config();
        if !connection.slot().clone().wait_for_client_slot().await {
            return Err(DropCause::ConnectionLimit);
        }
        if let Some(tls) = &self.tls {
            // A client's certificate does not count as a login here. A browser presents its certificate automatically,
            // even for a request that a foreign page has caused.
            let cert_auth = false;
            let already_read = &[];
            let secured = timeout(
                config.handshake_timeout,
                connection.start_tls_after(already_read, tls, cert_auth),
            );
            let handshake = secured.await.map_err(|_| DropCause::Timeout)?;
            (connection, _) = handshake.map_err(|_| DropCause::Tls)?;
        }
        Ok(connection.with_write_timeout(config.unread_response_timeout))
    }
}
