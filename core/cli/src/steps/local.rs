//! Administers this host's own server through its unix socket and its data directory.
//!
//! Commands such as `join`, `leave` and `cluster create` change the server's role: a store of its own, a member of a
//! cluster, or an agent that follows one. The server restarts itself for that, so the calls here wait and retry.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use cfgstore_backup::{Keys, StoreOverview, default_dir};
use cfgstore_client::{Address, Client, Error, ErrorCode, ErrorKind, Message, Options, cause};
use cfgstore_client::{host::HostPaths, trust};
use cfgstore_join::local::{RoleChangeResponse, RoleResponse};
use cfgstore_os::Machine;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use crate::arguments::Connection;
use crate::clients;
use crate::failure::Failure;
use cfgstore_site::access::Account;

/// The shortest timeout of a call. It is long, because a new member may have to receive a large store.
const MIN_CALL_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_CALL_RETRIES: usize = 200;

fn is_server_restarting(error: &Error) -> bool {
    error.code == Some(ErrorCode::Disconnected)
}

/// Removes the socket and the method from an error's message, where they would only hide the cause.
fn strip_call_details(error: Error) -> Error {
    let message = if error.maybe_committed {
        error.with_other_advice("then repeat the command")
    } else {
        error.without_call()
    };
    Error::new(error.kind, message)
}

/// Returns a function that words an I/O error about `path`.
pub fn path_failure(path: &Path) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::invalid(cause!("cannot use {}", path.display()).because(Message::of_io(&error)))
}

/// Returns the paths of this host's server. If only a socket is named, its directory is taken for the data directory.
pub fn host_paths(connection: &Connection) -> Result<HostPaths, Failure> {
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    Ok(match (&options.address, &connection.data_dir) {
        (Address::Unix(socket), None) => HostPaths::new(socket.with_file_name("")),
        _ => options.host_paths(),
    })
}

/// Returns the keys that may open a backup: those of this host's store, and those in the file of `--recovery-key`.
pub fn read_master_keys(connection: &Connection, recovery_key: Option<&Path>) -> Result<Keys, Failure> {
    let mut keys = Keys::read(recovery_key)?;
    // Reading a file needs no store, so settings that name an unusable one do not matter.
    if let Ok(paths) = host_paths(connection) {
        keys.load_local(paths.data_dir());
    }
    Ok(keys)
}

/// Returns where this host has its store and its backups, for a command that also works without them. Only a running
/// server knows its `--backup-dir`.
pub async fn locate_own_store(connection: &Connection) -> Option<StoreOverview> {
    let paths = host_paths(connection).ok()?;
    let mut host = StoreOverview {
        backup_dir: default_dir(paths.data_dir()),
        ..StoreOverview::default()
    };

    // A call would wait for a server that is down.
    let may_start = false;
    if UnixStream::connect(paths.socket()).is_ok()
        && let Ok(server) = LocalServer::open(connection, may_start).await
        && let Ok(overview) = server.call("backups", &serde_json::Map::new()).await
    {
        host = overview;
    }
    // A server in another container may know the directory by another path.
    host.data_dir = paths.data_dir().to_owned();
    Some(host)
}

/// If root runs the command, switches to the unix user who owns the store. That user controls the files and symbolic
/// links in the data directory, so root must not touch them with its own rights.
pub fn switch_to_store_owner(connection: &Connection) -> Result<HostPaths, Failure> {
    let paths = host_paths(connection)?;
    // The owner is that of the directory, or that of the lock file if the directory is root's.
    let files = [paths.data_dir().metadata(), paths.lock().symlink_metadata()];
    let owner = files
        .iter()
        .flatten()
        .map(|metadata| metadata.uid())
        .find(|uid| *uid != 0);
    if cfgstore_os::effective_user_id() == 0
        && let Some(owner) = owner
    {
        trust::check(paths.data_dir()).map_err(|error| Failure::invalid(error.message()))?;
        let account = Account::with_id(owner);
        account
            .switch_process_user()
            .map_err(path_failure(paths.data_dir()))?;
    }
    Ok(paths)
}

/// Locks a file until the result is dropped. Fails with the message `if_taken` if another process holds the lock.
pub fn lock_file(path: &Path, if_taken: impl Into<Message>) -> Result<File, Failure> {
    let file = File::open(path).map_err(path_failure(path))?;
    // Only a lock that is known to be taken is a failure. If locking itself fails, the command goes on without it.
    match cfgstore_os::try_lock(&file) {
        Ok(false) => Err(Failure::unreachable(if_taken)),
        _ => Ok(file),
    }
}

/// Keeps a server from starting while its files change.
pub fn lock_stopped_server(paths: &HostPaths) -> Result<File, Failure> {
    lock_file(
        &paths.lock(),
        cause!("the server runs but does not answer").hint("stop it, and repeat the command"),
    )
}

/// The server of this host.
pub struct LocalServer(pub Client);

impl LocalServer {
    /// Connects, and starts the server if necessary, even where the host's setting `require_endpoints` forbids that to
    /// programs.
    pub async fn connect(connection: &Connection) -> Result<LocalServer, Failure> {
        let may_start = true;
        LocalServer::open(connection, may_start).await
    }

    /// Like [`Self::connect`], but starts the server only if `may_start` is set. Fails if the endpoints are remote.
    pub async fn open(connection: &Connection, may_start: bool) -> Result<LocalServer, Failure> {
        // `clients::options` enforces `require_endpoints` if it is given `autostart`. To bypass that setting, the
        // options are built without `autostart`, and the field is set afterwards.
        let autostart = false;
        let options = Options {
            autostart: may_start && !connection.no_start,
            ..clients::client_options(connection, autostart)?
        };
        if !matches!(options.address, Address::Embedded | Address::Unix(_)) {
            return Err(Failure::invalid(
                cause!("this command works only on this host's server").hint(
                    "remove the endpoints from the command, $CFGSTORE_ENDPOINTS and \
                     /etc/cfgstore/client.conf",
                ),
            ));
        }

        // The first call has the usual timeout, so that a server that is down is reported soon.
        LocalServer(Client::new(options.clone())?).role().await?;
        Ok(LocalServer(Client::new(Options {
            call_timeout: options.call_timeout.max(MIN_CALL_TIMEOUT),
            ..options
        })?))
    }

    pub async fn role(&self) -> Result<RoleResponse, Error> {
        self.call("role", &serde_json::Map::new()).await
    }

    /// Calls the server's method `local/NAME`, and repeats that while the server restarts. Every such call is safe to
    /// repeat.
    pub async fn call<T: DeserializeOwned>(&self, name: &str, request: &impl Serialize) -> Result<T, Error> {
        let body = serde_json::json!(request).to_string();
        let body = bytes::Bytes::from(body);
        let method = format!("local/{name}");

        let mut retries = 0..MAX_CALL_RETRIES;
        let response = loop {
            match self.0.call_json(method.as_bytes(), body.clone()).await {
                // The server is restarting, because an earlier command has just changed its role.
                Err(error) if is_server_restarting(&error) && retries.next().is_some() => {
                    sleep(POLL_INTERVAL).await
                }
                result => break result.map_err(strip_call_details)?,
            }
        };
        serde_json::from_slice(&response).map_err(|error| Error::new(ErrorKind::Internal, error.to_string()))
    }

    /// Makes a call that changes the server's role, and waits until it has restarted in that role. Returns the new
    /// role, and the rights that the call has changed.
    pub async fn change_role(
        &self,
        name: &str,
        request: &impl Serialize,
    ) -> Result<(RoleResponse, RoleChangeResponse), Failure> {
        let changed = self.call(name, request).await?;

        let deadline = Instant::now() + self.0.options().call_timeout;
        while Instant::now() < deadline {
            match self.role().await {
                Ok(RoleResponse {
                    refusal: Some(reason),
                    ..
                }) => return Err(Failure::invalid(reason)),
                // The server still belongs to no cluster, so the change may have failed. A server that has
                // restarted since has no `refusal`, and gives its reason only as the error of a repeated call.
                Ok(RoleResponse { node: None, .. }) if ["create", "join"].contains(&name) => {
                    self.call::<serde_json::Value>(name, request).await?;
                }
                Ok(role) if role.is_ready => return Ok((role, changed)),
                _ => sleep(POLL_INTERVAL).await,
            }
        }
        Err(Failure::unreachable(
            cause!("the server is not ready in its new role yet").hint(format!(
                "see its log ({}), and repeat the command",
                Machine::detect().log_command()
            )),
        ))
    }
}
