//! Notices that a command has used an empty store in place of the one that its user means.
//!
//! Without endpoints, a client starts a store in its data directory if none runs there. So a wrong or emptied directory
//! causes no error, and the keys merely seem to be missing.

use std::path::PathBuf;
use std::{fmt, fs};

use cfgstore_client::Address;
use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_links::deployment::{is_same_file, list_entries};
use cfgstore_os::data_dir::{AWAITS_CLUSTER, LOCK, STARTED_EMPTY};

use crate::arguments::Connection;
use crate::clients;
use crate::server_process::Process;
use crate::value::quoted;

/// These commands get no warning of an empty store, because they report the server's state in their own words.
const SERVER_COMMANDS: [&str; 7] = ["backup", "cluster", "doctor", "join", "leave", "status", "stop"];
/// These commands use no store at all.
const COMMANDS_WITHOUT_STORE: [&str; 4] = ["completion", "context", "login", "tls"];
const HOW_TO_REJOIN: &str =
    "if it was a member, run `cfgctl cluster remove NAME` on another one, and `cfgctl join` here";

/// The signs of a wrong store.
enum WrongStore {
    /// The command has used one data directory, but the container's server runs in another.
    OtherDirectory { used: PathBuf, server_dir: PathBuf },
    /// The server waits to create or join a cluster.
    AwaitsCluster { has_earlier_backups: bool },
    /// The store started without data, although it has backups of an earlier one.
    StartedEmpty,
}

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

/// If the command seems to have used a wrong store, returns the cause and its remedy.
pub fn describe(connection: Connection, command: &str) -> Option<String> {
    Some(detect(connection, command)?.to_string())
}

fn detect(connection: Connection, command: &str) -> Option<WrongStore> {
    let connection = clients::apply_host_settings(connection).ok()?;
    let endpoints = connection.endpoints.trim();
    // The address is parsed here, because `clients::options` could ask for a password.
    let address = Address::parse(endpoints).ok()?;
    if COMMANDS_WITHOUT_STORE.contains(&command) {
        return None;
    }
    let dir = match address {
        Address::Embedded => connection.data_dir.clone().unwrap_or_else(default_data_dir),
        Address::Unix(socket) => socket.with_file_name(""),
        _ => return None,
    };

    // A user who has named the store means it, even if the container's server uses another.
    let is_chosen = connection.data_dir.is_some() || !endpoints.is_empty();
    if !is_chosen
        && let Some(server_dir) = main_server_data_dir()
        && !is_same_file(&server_dir, &dir)
    {
        return Some(WrongStore::OtherDirectory {
            used: dir,
            server_dir,
        });
    }

    // The server leaves these marker files in its data directory.
    if SERVER_COMMANDS.contains(&command) {
        None
    } else if dir.join(AWAITS_CLUSTER).exists() {
        let has_earlier_backups = dir.join(STARTED_EMPTY).exists();
        Some(WrongStore::AwaitsCluster { has_earlier_backups })
    } else if dir.join(STARTED_EMPTY).exists() {
        Some(WrongStore::StartedEmpty)
    } else {
        None
    }
}

impl fmt::Display for WrongStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            WrongStore::OtherDirectory { used, server_dir } => write!(
                f,
                "this command uses {}, but the running server has another data directory; set CFGSTORE_DATA_DIR={} for both",
                used.display(),
                quoted(server_dir)
            ),
            WrongStore::AwaitsCluster { has_earlier_backups } => {
                let otherwise = if *has_earlier_backups {
                    "If no member is left, run `cfgctl backup restore`, because it has backups of an earlier store"
                } else {
                    "`cfgctl cluster create` begins a new cluster"
                };
                write!(
                    f,
                    "this server belongs to no cluster, and has none of its data; {HOW_TO_REJOIN}. {otherwise}"
                )
            }
            WrongStore::StartedEmpty => write!(
                f,
                "this store started empty beside the backups of an earlier one, so its data may be lost; {HOW_TO_REJOIN}. Otherwise see `cfgctl status`, and run `cfgctl backup restore`"
            ),
        }
    }
}
