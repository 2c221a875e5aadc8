//! Finds this host's server, running or stopped.

use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, AgentStatus, Client, Options};

use crate::arguments::Connection;
use crate::clients;

/// A server that is restarting must not hold up a command that can do without it.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The server that the programs of this host share.
pub struct HostServer {
    pub paths: HostPaths,
    /// `None` if it does not answer.
    pub status: Option<AgentStatus>,
}

impl HostServer {
    /// Returns `None` for a connection to members or through a private agent. It starts no server.
    pub async fn find(connection: &Connection) -> Option<HostServer> {
        HostServer::of(&clients::options(connection, false).ok()?).await
    }

    pub async fn of(options: &Options) -> Option<HostServer> {
        let (paths, socket) = expected_place(options)?;
        let options = Options {
            autostart: false,
            call_timeout: options.call_timeout.min(STATUS_TIMEOUT),
            ..options.clone()
        };
        let status = match socket.exists() {
            true => Client::new(options).ok()?.agent_status().await.ok().flatten(),
            false => None,
        };
        // The socket may be outside the data directory.
        let reported = status
            .as_ref()
            .map(|it| HostPaths::new(&it.data_dir))
            .filter(|it| it.data_dir().is_absolute());
        let paths = [paths]
            .into_iter()
            .chain(reported)
            .find(|it| it.lock().exists())?;
        Some(HostServer { paths, status })
    }
}

/// Returns where the options expect the server's files and its socket.
pub fn expected_place(options: &Options) -> Option<(HostPaths, PathBuf)> {
    match &options.address {
        Address::Embedded => Some((options.host_paths(), options.host_paths().socket())),
        Address::Unix(socket) => Some((HostPaths::new(socket.with_file_name("")), socket.clone())),
        _ => None,
    }
}
