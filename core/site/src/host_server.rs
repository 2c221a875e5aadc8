//! Finds this host's `cfgstored`, running or stopped, and reads the copy of the store that it keeps for the host's
//! programs. Nothing here starts a store, so these functions also serve during an outage.
//!
//! That copy is the *mirror*, in shared memory. The server is either the store itself, or an *agent* that follows the
//! members of a cluster on other hosts.

use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::blocking::Mode;
use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, AgentStatus, Client, Error, ErrorKind, Options, cause};
use cfgstore_local::Source;

/// A server that is restarting must not hold up a command that can do without it.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The paths of `cfgstore-agent.service`, which cannot be asked for its mirror while it is down.
const SERVICE_SOCKET: &str = "/run/cfgstore/agent.sock";
const SERVICE_MIRROR: &str = "/var/lib/cfgstore-agent/mirror";

/// The servers of `cfgstored.service` and `cfgstore-agent.service`.
pub const SERVICES: [Service; 2] = [
    Service {
        data_dir: "/var/lib/cfgstore",
        socket: "/var/lib/cfgstore/cfgstore.sock",
    },
    Service {
        data_dir: "/var/lib/cfgstore-agent",
        socket: SERVICE_SOCKET,
    },
];

/// The paths of a server that systemd runs.
pub struct Service {
    pub data_dir: &'static str,
    pub socket: &'static str,
}

/// How a command reaches the store.
pub struct StoreAccess {
    /// The client's options, with which no server is started. `None` if the command's settings are invalid, which
    /// `cfgctl env link --force` tolerates.
    pub options: Option<Options>,
    /// The time for one call.
    pub timeout: Duration,
}

impl StoreAccess {
    /// See [`HostServer::discover`].
    pub async fn host_server(&self) -> Option<HostServer> {
        HostServer::discover(self.options.as_ref()?).await
    }

    /// Returns where the files of this host's server should be.
    pub fn host_paths(&self) -> Option<HostPaths> {
        expected_paths_and_socket(self.options.as_ref()?).map(|(paths, _socket)| paths)
    }
}

/// The server that the programs of this host share.
pub struct HostServer {
    pub paths: HostPaths,
    /// `None` if it does not answer.
    pub status: Option<AgentStatus>,
}

impl HostServer {
    /// Finds the server that the options lead to, without starting it. Returns `None` if no server has run there, or if
    /// the options name the cluster's members or a private agent.
    pub async fn discover(options: &Options) -> Option<HostServer> {
        let (expected, socket) = expected_paths_and_socket(options)?;
        let options = Options {
            autostart: false,
            call_timeout: options.call_timeout.min(STATUS_TIMEOUT),
            ..options.clone()
        };
        let status = if socket.exists() {
            Client::new(options).ok()?.agent_status().await.ok().flatten()
        } else {
            None
        };

        // The socket may be outside the data directory, so the directory that the server reports is tried too. The lock
        // file shows which one is right.
        let reported = status
            .as_ref()
            .map(|status| HostPaths::new(&status.data_dir))
            .filter(|paths| paths.data_dir().is_absolute());
        let paths = [expected]
            .into_iter()
            .chain(reported)
            .find(|paths| paths.lock().exists())?;
        Some(HostServer { paths, status })
    }
}

/// Returns where the options expect the server's files and its socket.
pub fn expected_paths_and_socket(options: &Options) -> Option<(HostPaths, PathBuf)> {
    match &options.address {
        Address::Embedded => Some((options.host_paths(), options.host_paths().socket())),
        Address::Unix(socket) => Some((HostPaths::new(socket.with_file_name("")), socket.clone())),
        _ => None,
    }
}

/// Returns whether no server has ever run in the options' data directory. A server leaves its lock file behind, so one
/// that is only restarting counts as having run.
pub fn has_never_run(options: &Options) -> bool {
    let paths = options.host_paths();
    [paths.lock(), paths.socket()]
        .iter()
        .all(|path| matches!(path.try_exists(), Ok(false)))
}

/// Opens this host's copy as an application does, and calls `read` with it. Returns `None` if the host cannot have a
/// copy for these options. It starts no store.
pub fn with_host_copy<T: Send>(
    mut options: Options,
    read: impl FnOnce(&mut Source) -> T + Send,
) -> Option<T> {
    // An application reaches the members through a local agent, which keeps the copy.
    if let Address::Members(members) = options.address {
        options.address = Address::Agent(members);
    }

    // Only an agent that has run before may be started, as after a reboot. It then publishes the copy that it has saved
    // on disk. A new agent would have no copy.
    let has_agent = matches!(options.address, Address::Agent(_));
    if has_agent && has_never_run(&options) {
        return None;
    }
    options.autostart &= has_agent;
    // The agent of `cfgstore-agent.service` may be down, and then cannot say where its mirror is. So use the known
    // path.
    if matches!(&options.address, Address::Unix(socket) if socket == Path::new(SERVICE_SOCKET)) {
        options.mirror_dir = Some(PathBuf::from(SERVICE_MIRROR)).filter(|link| link.is_symlink());
    }

    // The source has a blocking client, which refuses to work on a thread of the async runtime. So it gets its own
    // thread.
    let open = || Some(read(&mut Source::with_options(options, Mode::NoThread).ok()?));
    std::thread::scope(|scope| scope.spawn(open).join().ok()?)
}

/// Returns whether a read failed only because the store does not answer.
pub fn is_outage(error: &Error) -> bool {
    matches!(
        error.kind,
        ErrorKind::Unavailable | ErrorKind::NotSynced | ErrorKind::Timeout
    )
}

/// Returns the error for an environment that this host's copy lacks.
pub fn missing_copy_error(environment: &Name) -> Error {
    let message = cause!("this host has no copy of {environment} that this user may read");
    Error::new(
        ErrorKind::Unavailable,
        message.hint("compare the name with `cfgctl env links`, and use sudo"),
    )
}
