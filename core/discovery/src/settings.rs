//! The inputs of service discovery on one host: the [`Settings`] that an operator chooses, and the [`ServerHandles`] to
//! the server in which it runs.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::{Client, Options};
use cfgstore_mirror::Reader;
use futures_util::future::BoxFuture;
pub use ipnet::IpNet;
use tonic::Status;

/// The settings of one host.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The host's name, which must be unique in its data centre.
    pub host: String,
    /// The address of the instances that name none.
    pub address: String,
    /// The host's instances disappear this long after its last sign of life.
    pub host_ttl: Duration,
    /// The server's data directory, which keeps the registrations.
    pub data_dir: PathBuf,
    /// Whether the host is a member of the cluster, whose data directory also holds the store. Otherwise it is an
    /// agent, which forwards to the members.
    pub is_member: bool,
    /// A folder of files with registrations.
    pub services_dir: Option<PathBuf>,
    /// Runs the command of a check, which only the files in `services_dir` can define. Dropping the future kills it.
    pub run_command: fn(&[String]) -> BoxFuture<'static, io::Result<ExitStatus>>,
    /// The networks to which checks may connect, or `None` for loopback and the host's address.
    pub check_networks: Option<Vec<IpNet>>,
    /// The interval at which the recoveries of a flapping instance are published.
    pub recovery_interval: Duration,
    /// The name of this data centre.
    pub datacenter: String,
    /// The other data centres with their members, in the order of a fallback.
    pub other_datacenters: Vec<(String, Options)>,
}

impl Default for Settings {
    /// The server replaces the empty host, address and data directory.
    fn default() -> Settings {
        Settings {
            host: String::new(),
            address: String::new(),
            host_ttl: Duration::from_secs(10),
            data_dir: PathBuf::new(),
            is_member: false,
            services_dir: None,
            run_command: |_| Box::pin(async { Err(io::ErrorKind::Unsupported.into()) }),
            check_networks: None,
            recovery_interval: Duration::from_secs(10),
            datacenter: "dc1".to_owned(),
            other_datacenters: Vec::new(),
        }
    }
}

/// Reads a network such as `10.0.0.0/8`, or a single address.
pub fn parse_network(text: &str) -> Option<IpNet> {
    let single = || text.parse::<IpAddr>().ok().map(IpNet::from);
    text.parse().ok().or_else(single)
}

/// Returns whether `address` is `0.0.0.0` or `::` in any spelling. A program that listens there has the host's address.
pub fn is_wildcard(address: &str) -> bool {
    match address.parse::<IpAddr>() {
        Ok(ip) => ip.to_canonical().is_unspecified(),
        // Resolvers also read names such as `0` and `0x0` as addresses.
        Err(_) => matches!(url::Host::parse(address), Ok(url::Host::Ipv4(ip)) if ip.is_unspecified()),
    }
}

/// The parts of the server that discovery uses.
pub struct ServerHandles {
    /// A client that calls the host's own socket. Its writes return only once the host's [`Mirror`] shows them.
    pub client: Client,
    /// Renews the lease. On an agent it calls the members directly, and so can switch away from one that does not
    /// respond.
    pub leases: Client,
    /// The host's main mirror.
    pub mirror: Arc<dyn Mirror>,
}

/// The host's main mirror, which is its copy of the store in shared memory.
pub trait Mirror: Send + Sync {
    /// Opens a reader.
    fn open(&self) -> BoxFuture<'_, Result<Reader, Status>>;

    /// Returns a future that completes when the mirror next publishes a new state after this call.
    fn published(&self) -> BoxFuture<'static, ()>;
}
