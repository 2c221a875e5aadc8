//! Notices that a command has used an empty store in place of the one that its user means.

use std::fs;
use std::path::PathBuf;

use cfgstore_client::Address;
use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_links::deployment::{children, is_same};
use cfgstore_os::data_dir::{AWAITS_CLUSTER, LOCK, STARTED_EMPTY};

use crate::arguments::Connection;
use crate::clients;
use crate::server_process::Process;
use crate::value::quoted;

/// These commands deal with the server itself, and report its state in their own words.
const ABOUT_THE_SERVER: [&str; 7] = ["backup", "cluster", "doctor", "join", "leave", "status", "stop"];
const WITHOUT_STORE: [&str; 4] = ["completion", "context", "login", "tls"];
const REJOIN: &str =
    "if it was a member, run `cfgctl cluster remove NAME` on another one, and `cfgctl join TOKEN` here";

/// Returns the data directory of the server that is a container's command.
pub fn of_main_server() -> Option<PathBuf> {
    let of_process = || {
        let mut first = Process::find(1)?;
        if ["docker-init", "tini", "catatonit"].contains(&&*first.name) {
            let all = fs::read_to_string("/proc/1/task/1/children").ok()?;
            first = Process::find(all.split(' ').next()?.parse().ok()?)?;
        }
        let files = (first.name == "cfgstored").then(|| PathBuf::from(format!("/proc/{}/fd", first.id)))?;
        let lock = children(&files)
            .flat_map(fs::read_link)
            .find(|it| it.ends_with(LOCK))?;
        lock.parent().map(PathBuf::from)
    };
    of_process()
        .or_else(|| Some(std::env::var_os("ETCD_DATA_DIR")?.into()))
        .filter(|it| HostPaths::new(it).socket().exists())
}

/// Returns the cause and its remedy.
pub fn describe(connection: Connection, command: &str) -> Option<String> {
    let connection = clients::with_host_settings(connection).ok()?;
    let endpoints = connection.endpoints.trim();
    // `clients::options` could ask for a password.
    let dir = &match Address::parse(endpoints)
        .ok()
        .filter(|_| !WITHOUT_STORE.contains(&command))?
    {
        Address::Embedded => connection.data_dir.clone().unwrap_or_else(default_data_dir),
        Address::Unix(socket) => socket.with_file_name(""),
        _ => return None,
    };
    let is_chosen = connection.data_dir.is_some() || !endpoints.is_empty();
    if !is_chosen && let Some(main) = of_main_server().filter(|it| !is_same(it, dir)) {
        Some(format!(
            "this command uses {}, but the running server has another data directory; set CFGSTORE_DATA_DIR={} for both",
            dir.display(),
            quoted(main)
        ))
    } else if ABOUT_THE_SERVER.contains(&command) {
        None
    } else if dir.join(AWAITS_CLUSTER).exists() {
        let otherwise = if dir.join(STARTED_EMPTY).exists() {
            "If no member is left, run `cfgctl backup restore`, because it has backups of an earlier store"
        } else {
            "`cfgctl cluster create` begins a new cluster"
        };
        Some(format!(
            "this server belongs to no cluster, and has none of its data; {REJOIN}. {otherwise}"
        ))
    } else {
        dir.join(STARTED_EMPTY).exists().then(|| format!("this store started empty beside the backups of an earlier one, so its data may be lost; {REJOIN}. Otherwise see `cfgctl status`, and run `cfgctl backup restore`"))
    }
}
