//! The settings that both roles of the server have: a *member* of the Raft cluster, and an *agent*, which forwards its
//! host's calls to the members.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use tokio::sync::Semaphore;

use super::{ListenAddress, ServicesConfig, TlsConfig, ZooKeeperConfig, labels};
use crate::metrics::MetricsConfig;
use crate::otlp::OtlpConfig;
use crate::start_error::{StartError, check_socket_path};

/// How a server serves its host, where it listens, and what its connections may use.
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// The data directory. It is created with mode 0700 if missing. Only one process may use it at a time.
    pub data_dir: PathBuf,
    /// The host's unix socket; `<data_dir>/cfgstore.sock` when `None`.
    pub socket: Option<PathBuf>,
    /// The directory of the *mirror*, the copy of the store that local programs read from shared memory. If `None`, a
    /// private directory is created under `/dev/shm` and linked from `<data_dir>/mirror`.
    pub mirror_dir: Option<PathBuf>,
    /// Whether the mode of the socket's directory alone decides who may use the socket and the mirror.
    pub admits_all_users: bool,
    /// Rules that give roles to local processes, in the syntax of `--local-access`.
    pub local_access: Vec<String>,
    /// The labels by which gradual releases of new values choose this host: at most 32, each `NAME=VALUE`.
    pub labels: Vec<String>,
    /// The host's identity in a cluster that it entered with `cfgctl cluster create` or `cfgctl join`, and otherwise
    /// `None`. If it is set, the TLS settings must name that identity's files.
    pub node: Option<cfgstore_join::Node>,
    /// The channel to the program that runs this server and can restart it in the other role. `None` if there is no
    /// such program.
    pub supervisor: Option<crate::supervisor::Supervisor>,
    /// Service discovery.
    pub services: ServicesConfig,
    /// Optional metrics, and where metrics are pushed.
    pub metrics: MetricsConfig,
    /// The export of metrics and spans to an OpenTelemetry collector.
    pub otlp: OtlpConfig,
    /// How long a clean shutdown waits for calls in flight. Default 5 s.
    pub shutdown_grace: Duration,

    /// Addresses to serve on besides `socket`; none by default.
    pub listen: Vec<ListenAddress>,
    /// URLs that the member list gives to clients; those of `listen` when empty.
    pub advertise_client_urls: Vec<String>,
    /// Additional addresses that serve only metrics and health checks. Empty by default.
    pub listen_metrics: Vec<ListenAddress>,
    /// Addresses that serve only HTTP. If set, the addresses in `listen` serve only gRPC. Empty by default.
    pub listen_http: Vec<ListenAddress>,
    /// Origins whose web pages may send requests; `*` allows all. Empty by default.
    pub cors: Vec<String>,
    /// Host names accepted in HTTP requests without TLS; `*` allows all. If it is empty, as by default, a
    /// loopback address refuses foreign domain names and other addresses accept every name.
    pub host_whitelist: Vec<String>,
    /// ZooKeeper's wire protocol, which is off by default.
    pub zookeeper: ZooKeeperConfig,
    /// TLS for `listen`, `listen_http`, `listen_metrics` and `zookeeper`.
    pub client_tls: TlsConfig,
    /// The console's own certificate, once [`HostConfig::start_browser_tls`] has loaded it. Its expiry is monitored.
    pub console_tls: Option<cfgstore_tls::ServerTls>,
    /// Require TLS and verified members, and serve only the host's socket while authentication is off.
    pub secure: bool,
    /// Serve clients and members beyond loopback that prove no identity. `secure` overrules it.
    pub allow_anonymous: bool,
    /// Whether the host has rules in `local_access` or in the data directory. It is set when the ports are bound.
    pub has_access_rules: bool,
    /// Whether one of the ports is locked for the lack of `allow_anonymous`. It is set when they are bound.
    pub has_locked_port: bool,
    /// Report readiness only after joining a cluster, and refuse writes while the store exists on this host alone.
    pub require_membership: bool,

    /// Maximum total size of the large responses (16 KiB or more) that are being sent. Default 512 MiB. Further large
    /// reads are rejected.
    ///
    /// One connection may use half of this budget, and no response counts as more than half. ZooKeeper's clients have a
    /// separate budget of this size. While HTTP/2 connections hold more than the budget, the streams that their clients
    /// do not read are reset.
    pub max_pending_response_bytes: usize,
    /// Maximum number of connections, counted separately for TCP and unix sockets. Default 65,536, on an agent
    /// 10,000, or fewer if the limit on open files is low. Further connections wait a few seconds for a slot and are
    /// then rejected.
    pub max_connections: usize,
    /// Maximum number of concurrent calls and streams per connection; further ones wait. Default 16,384.
    pub max_concurrent_streams: u32,
    /// Maximum number of connections from one IP address; further ones are closed. `None` means 8,192, at
    /// most half of all connections, and no limit for loopback.
    pub max_connections_per_address: Option<u32>,
    /// Maximum number of concurrent HTTP/2 calls and streams from one IP address; further ones are rejected.
    /// `None` means 65,536, and no limit for loopback.
    pub max_streams_per_address: Option<u32>,
    /// Time limit for a client's TLS handshake. Default 10 s.
    pub handshake_timeout: Duration,
    /// Time limit for the first bytes of a connection and for the headers of each request. It also closes
    /// idle HTTP/1 connections. Default 30 s.
    pub header_timeout: Duration,
    /// Interval at which idle TCP clients are pinged. Default 30 s.
    pub grpc_keepalive_interval: Duration,
    /// Time that a client has to acknowledge a ping before its connection is closed. Default 20 s.
    pub grpc_keepalive_timeout: Duration,
    /// Time after which a large response, a snapshot or a streamed range is abandoned if the client reads
    /// nothing. Default 30 s.
    pub unread_response_timeout: Duration,
}

/// Makes the configuration of a member or an agent dereference to its `host` field, so that callers can name a setting
/// without knowing whether both roles have it.
#[macro_export]
macro_rules! deref_to_host {
    ($config:ty) => {
        impl std::ops::Deref for $config {
            type Target = HostConfig;
            fn deref(&self) -> &HostConfig {
                &self.host
            }
        }
        impl std::ops::DerefMut for $config {
            fn deref_mut(&mut self) -> &mut HostConfig {
                &mut self.host
            }
        }
    };
}

impl HostConfig {
    /// Returns the default settings for a data directory.
    pub fn new(data_dir: impl Into<PathBuf>) -> HostConfig {
        HostConfig {
            data_dir: data_dir.into(),
            socket: None,
            mirror_dir: None,
            local_access: Vec::new(),
            labels: Vec::new(),
            admits_all_users: false,
            node: None,
            supervisor: None,
            services: ServicesConfig::default(),
            metrics: MetricsConfig::default(),
            otlp: OtlpConfig::default(),
            shutdown_grace: Duration::from_secs(5),
            listen: Vec::new(),
            advertise_client_urls: Vec::new(),
            listen_metrics: Vec::new(),
            listen_http: Vec::new(),
            cors: Vec::new(),
            host_whitelist: Vec::new(),
            zookeeper: ZooKeeperConfig::default(),
            client_tls: TlsConfig::default(),
            console_tls: None,
            secure: false,
            allow_anonymous: false,
            has_access_rules: false,
            has_locked_port: false,
            require_membership: false,
            max_pending_response_bytes: 512 << 20,
            max_connections: 65_536,
            max_concurrent_streams: 16_384,
            max_connections_per_address: None,
            max_streams_per_address: None,
            handshake_timeout: Duration::from_secs(10),
            header_timeout: Duration::from_secs(30),
            grpc_keepalive_interval: Duration::from_secs(30),
            grpc_keepalive_timeout: Duration::from_secs(20),
            unread_response_timeout: Duration::from_secs(30),
        }
    }

    /// Fails with the name of the flag if a setting is invalid.
    pub fn validate(&self) -> Result<(), StartError> {
        self.metrics.validate()?;
        labels::validate(&self.labels)?;

        let refuse = |setting, reason: String| Err(StartError::Config { setting, reason });
        if self.grpc_keepalive_interval.is_zero() || self.grpc_keepalive_timeout.is_zero() {
            return refuse(
                "--grpc-keepalive-interval and --grpc-keepalive-timeout",
                "must be greater than 0, because only pings detect dead clients; omit them to use the defaults".into(),
            );
        }
        if self.max_connections == 0 || self.max_connections > Semaphore::MAX_PERMITS {
            return refuse("--max-connections", "must be at least 1".into());
        }
        if self.max_concurrent_streams == 0 {
            return refuse("--max-concurrent-streams", "must be at least 1".into());
        }
        for (setting, is_zero) in [
            (
                "--max-connections-per-address",
                self.max_connections_per_address == Some(0),
            ),
            (
                "--max-streams-per-address",
                self.max_streams_per_address == Some(0),
            ),
            ("--handshake-timeout", self.handshake_timeout.is_zero()),
            ("--header-timeout", self.header_timeout.is_zero()),
        ] {
            if is_zero {
                return refuse(setting, "must be greater than 0".into());
            }
        }

        self.validate_client_tls(self.client_addresses())?;
        let addresses = self.listen.iter().chain(&self.zookeeper.listen);
        let sockets = addresses.filter_map(|address| match address {
            ListenAddress::Unix(path) | ListenAddress::UnixTls(path) => Some(path.clone()),
            ListenAddress::Tcp(_) | ListenAddress::TcpTls(_) => None,
        });
        sockets
            .chain([self.socket_path()])
            .try_for_each(check_socket_path)
    }

    /// Returns the paths of the files in the data directory.
    pub fn paths(&self) -> HostPaths {
        HostPaths::new(&self.data_dir)
    }

    /// The host's unix socket.
    pub fn socket_path(&self) -> PathBuf {
        self.socket.clone().unwrap_or_else(|| self.paths().socket())
    }

    /// URLs that the member list gives to clients.
    pub fn client_urls(&self) -> Vec<String> {
        if self.advertise_client_urls.is_empty() {
            self.listen.iter().map(ToString::to_string).collect()
        } else {
            self.advertise_client_urls.clone()
        }
    }
}
