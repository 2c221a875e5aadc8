//! Notices that a command has used an empty store in place of the one that its user means.
//!
//! Without endpoints, a client starts a store in its data directory if none runs there. So a wrong directory
//! causes no error, and the keys merely seem to be missing.

use std::fs;
use std::path::PathBuf;

use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_links::deployment::{is_same_file, list_entries};
use cfgstore_os::data_dir::LOCK;

use crate::arguments::Connection;
use crate::clients;
use crate::server_process::Process;
use crate::value::quoted;

/// These commands use no store at all.
const COMMANDS_WITHOUT_STORE: [&str; 4] = ["completion", "context", "login", "tls"];

/// Returns the data directory of a container's main server, if there is one. That is the directory of the server which
/// runs as process 1, or else `$ETCD_DATA_DIR`. It counts only if it contains a server's socket.
pub fn main_server_data_dir() -> Option<PathBuf> {
    data_dir_of_first_process()
        .or_else(|| Some(std::env::var_os("ETCD_DATA_DIR")?.into()))
        .filter(|dir| HostPaths::new(dir).socket().exists())
}

/// If process 1 is the server, or a minimal init that has started it, returns the directory of its open lock file.
fn data_dir_of_first_process() -> Option<PathBuf> {
    let mut process = Process::find(1)?;
    if ["docker-init", "tini", "catatonit"].contains(&&*process.name) {
        let child_ids = fs::read_to_string("/proc/1/task/1/children").ok()?;
        process = Process::find(child_ids.split(' ').next()?.parse().ok()?)?;
    }
    if process.name != "cfgstored" {
        return None;
    }

    let descriptors = PathBuf::from(format!("/proc/{}/fd", process.id));
    let lock = list_entries(&descriptors)
        .flat_map(fs::read_link)
        .find(|file| file.ends_with(LOCK))?;
    lock.parent().map(PathBuf::from)
}

/// If the command uses one data directory although the container's server runs in another, returns the cause and its
/// remedy.
pub fn describe(connection: Connection, command: &str) -> Option<String> {
    let connection = clients::apply_host_settings(connection).ok()?;
    let endpoints = connection.endpoints.trim();
    if COMMANDS_WITHOUT_STORE.contains(&command) {
        return None;
    }
    // A user who has named the store means it, even if the container's server uses another.
    if connection.data_dir.is_some() || !endpoints.is_empty() {
        return None;
    }

    let used = default_data_dir();
    let server_dir = main_server_data_dir()?;
    if is_same_file(&server_dir, &used) {
        return None;
    }
    Some(format!(
        "this command uses {}, but the running server has another data directory; set CFGSTORE_DATA_DIR={} for both",
        used.display(),
        quoted(&server_dir)
    ))
}
