//! Client settings.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use cfgstore_os::effective_user_id;
use cfgstore_seal::LiveKeyring;

use crate::settings::address::Address;
use crate::settings::credentials::{Credentials, Password, TlsOptions};
use crate::settings::host::{self, HostPaths};
use crate::settings::requirement::RequireEndpoints;

/// Upper bound on timeouts, so that deadlines cannot overflow.
pub(crate) const LONGEST_WAIT: Duration = Duration::from_secs(365 * 24 * 3600);

/// Settings for a client. Start from [`Options::default`].
#[derive(Debug, Clone)]
pub struct Options {
    /// Servers to connect to. Default: this host's embedded store.
    pub address: Address,
    /// Settings for `https://` members. Default: the system's certificate authorities, and no client
    /// certificate.
    pub tls: TlsOptions,
    /// User and password for every kind of address. They have no effect while the store has authentication
    /// disabled. Default: none, so the server identifies the client by its certificate or its unix user.
    pub credentials: Option<Credentials>,
    /// Keyring that seals matching values before they leave the process and decrypts values that are read.
    /// Its patterns match full keys, including the prefix. Keys under
    /// [`RESERVED_PREFIX`](crate::RESERVED_PREFIX) are never sealed. Default: none, so sealed values are
    /// returned as stored.
    pub keyring: Option<Arc<LiveKeyring>>,
    /// Prefix that is prepended to every key and removed from results, for example `/shop/prod/`. Default:
    /// empty.
    pub prefix: Vec<u8>,
    /// Data directory of the embedded store. Agents use subdirectories of it. Default:
    /// [`host::default_data_dir`].
    pub data_dir: Option<PathBuf>,
    /// Mirror directory for an autostarted `cfgstored`. By default, the server chooses it.
    pub mirror_dir: Option<PathBuf>,
    /// Whether to start the embedded store or the agent if it is not running. Default: true.
    pub autostart: bool,
    /// Whether a start of the embedded store logs a warning. [`Selection`](crate::Selection) does the refusing.
    pub require_endpoints: RequireEndpoints,
    /// The `cfgstored` binary to start. Default: searched, see [`crate::autostart::find_binary`].
    pub cfgstored: Option<PathBuf>,
    /// Seed file for an autostarted agent: a copy of the store that it serves until it first reaches a
    /// member. If `None`, `cfgstored` checks `$CFGSTORE_SEED`.
    pub seed: Option<PathBuf>,
    /// Unverified client name for server logs and the history. It is truncated to 128 bytes, and characters
    /// other than printable ASCII become `?`. Default: empty.
    pub client_name: String,
    /// Timeout for a whole call, including connecting and retries. Default: 5 s.
    pub call_timeout: Duration,
    /// Timeout for one connection attempt, including its TLS handshake. Default: 1 s.
    pub connect_timeout: Duration,
    /// Timeout for an autostarted `cfgstored` to become ready. `call_timeout` also applies. Default: 10 s.
    pub start_timeout: Duration,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            address: Address::Embedded,
            tls: TlsOptions::default(),
            credentials: None,
            keyring: None,
            prefix: Vec::new(),
            data_dir: None,
            mirror_dir: None,
            autostart: true,
            require_endpoints: RequireEndpoints::Auto,
            cfgstored: None,
            seed: None,
            client_name: String::new(),
            call_timeout: Duration::from_secs(5),
            connect_timeout: Duration::from_secs(1),
            start_timeout: Duration::from_secs(10),
        }
    }
}

impl Options {
    /// Returns whether the address selects an agent that acts with this client's password or certificate.
    /// Such an agent serves one unix user and ignores [`Options::mirror_dir`].
    pub fn has_private_agent(&self) -> bool {
        matches!(self.address, Address::Agent(_) | Address::SocketAgent(_))
            && (self.credentials.is_some() || self.tls.cert_file.is_some())
    }

    /// Makes the paths absolute and reads `$CFGSTORE_DATA_DIR`. A client then stays with its store and its files
    /// if the program changes its working directory or its environment, as a daemon does.
    pub(crate) fn anchored(mut self) -> Options {
        self.data_dir = self.data_dir.or_else(host::data_dir_from_env);
        let socket = match &mut self.address {
            Address::Unix(socket) | Address::SocketAgent(socket) => Some(socket),
            Address::Embedded | Address::Members(_) | Address::Agent(_) => None,
        };
        let password_file = match self.credentials.as_mut().map(|login| &mut login.password) {
            Some(Password::File(path)) => Some(path),
            Some(Password::Text(_)) | None => None,
        };
        let paths = [
            socket,
            password_file,
            self.data_dir.as_mut(),
            self.mirror_dir.as_mut(),
            self.cfgstored.as_mut(),
            self.seed.as_mut(),
            self.tls.ca_file.as_mut(),
            self.tls.cert_file.as_mut(),
            self.tls.key_file.as_mut(),
        ];
        for path in paths.into_iter().flatten().filter(|path| path.is_relative()) {
            if let Ok(absolute) = std::path::absolute(&path) {
                *path = absolute;
            }
        }
        self
    }

    /// Returns the paths of the embedded store, or of the agent if the address selects one.
    pub fn host_paths(&self) -> HostPaths {
        let has_agent = matches!(self.address, Address::Agent(_) | Address::SocketAgent(_));
        let packaged = || has_agent.then(host::packaged_agents_dir).flatten();
        let data_dir = match self.data_dir.clone().or_else(packaged) {
            Some(dir) => dir,
            None if self.has_private_agent() => host::default_private_data_dir(),
            None => host::default_data_dir(),
        };
        match &self.address {
            Address::Agent(members) if self.credentials.is_none() && self.tls == TlsOptions::default() => {
                HostPaths::new(host::agent_dir(&data_dir, members))
            }
            Address::Agent(_) | Address::SocketAgent(_) => HostPaths::new(agent_dir_for(&data_dir, self)),
            Address::Embedded | Address::Unix(_) | Address::Members(_) => HostPaths::new(data_dir),
        }
    }
}

/// Returns the data directory of the agent that a client with these options uses. Clients share an agent only
/// if they have the same TLS settings and user. The password is left out, because the name is public.
fn agent_dir_for(data_dir: &Path, options: &Options) -> PathBuf {
    let TlsOptions {
        ca_file,
        cert_file,
        key_file,
        server_name,
        skip_verify,
    } = &options.tls;
    let mut urls = options.address.urls();
    urls.sort_unstable();
    let user = options
        .credentials
        .as_ref()
        .map_or("", |credentials| &credentials.user);
    let server_name = server_name.as_deref().unwrap_or_default();
    let mut identity = format!("{}\0{user}\0{server_name}\0{skip_verify}", urls.join(",")).into_bytes();
    for file in [ca_file, cert_file, key_file] {
        let file = file.as_ref().and_then(|file| std::path::absolute(file).ok());
        identity.push(0);
        identity.extend(file.unwrap_or_default().as_os_str().as_bytes());
    }
    let parent = match options.has_private_agent() {
        true => format!("{}{}", cfgstore_os::data_dir::AGENTS_OF_USER, effective_user_id()),
        false => cfgstore_os::data_dir::AGENTS.to_owned(),
    };
    data_dir
        .join(parent)
        .join(format!("{:016x}", cfgstore_common::fnv1a(&identity)))
}
