//! `cfgctl stop` ends this host's server. That is either its embedded store, which serves this host alone, or an agent,
//! which keeps a local copy of a cluster's keys. Clients start both on demand, each in a data directory of its own.
//!
//! The server is the process that holds the lock of its data directory. It gets SIGTERM, and the command waits for its
//! exit.

mod wording;

use std::fs::File;
use std::io;
use std::io::ErrorKind::NotFound;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cfgstore_client::host::{self, HostPaths};
use cfgstore_client::{Address, Client, Options};
use cfgstore_os::data_dir::AGENTS;
use serde_json::json;

use self::wording::StopError;
use crate::arguments::{Connection, Stop};
use crate::endpoints::Failures;
use crate::failure::Failure;
use crate::output::Output;
use crate::server_process::{self, Process, is_server};
use crate::sys;
use crate::time::seconds;

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How many times to look for the server that holds the lock. One look may find a client instead, which holds the lock
/// for a moment while it starts a server.
const MAX_LOCK_LOOKUPS: u32 = 20;

pub async fn run(connection: &Connection, stop: &Stop, output: &mut Output) -> Result<(), Failure> {
    let exit_timeout = seconds(stop.wait);
    let store_dir = connection.data_dir.clone().unwrap_or_else(host::default_data_dir);
    if stop.all {
        return stop_all(&store_dir, exit_timeout, output).await;
    }

    let autostart = false;
    let options = crate::clients::client_options(connection, autostart)?;
    let (dir, reported_pid) = locate_data_dir(options).await?;
    stop_server_in(&dir, reported_pid, exit_timeout, output).await?;

    // A server runs wherever the lock is taken, which `try_lock` reports as `Ok(false)`.
    let has_server = |dir: &PathBuf| {
        open_lock_file(dir).is_ok_and(|lock| matches!(cfgstore_os::try_lock(&lock), Ok(false)))
    };
    for agent in list_agent_dirs(&store_dir).filter(has_server) {
        output.warn(&format!(
            "an agent runs in {}; --all stops it too",
            agent.display()
        ));
    }
    Ok(())
}

/// Stops the agents and the store that clients have started, and will start again when they need them.
async fn stop_all(store_dir: &Path, exit_timeout: Duration, output: &mut Output) -> Result<(), Failure> {
    let embedded = if HostPaths::new(store_dir).belongs_to_service() {
        // No client would start it again.
        output.warn(wording::SERVICE_IS_LEFT_ALONE);
        None
    } else {
        Some(store_dir.to_owned())
    };

    let mut failures = Failures::new();
    for dir in list_agent_dirs(store_dir).chain(embedded) {
        let no_reported_pid = None;
        if let Err(failure) = stop_server_in(&dir, no_reported_pid, exit_timeout, output).await {
            failures.add(failure, output);
        }
    }
    failures.result()
}

/// Lists the data directories of the agents that clients have started. Each is `ROOT/FOLDER/NAME`, where `ROOT` is one
/// of `host::agent_roots`, and `FOLDER` begins with [`AGENTS`].
fn list_agent_dirs(store_dir: &Path) -> impl Iterator<Item = PathBuf> {
    // This lists subdirectories, but no symbolic links. Another user could plant a link, to make the root user stop a
    // different server.
    let list = |dir: &Path| {
        let entries = dir.read_dir().into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
    };
    host::agent_roots(store_dir)
        .into_iter()
        .flat_map(move |root| list(&root))
        .filter(|entry| {
            entry
                .file_name()
                .as_encoded_bytes()
                .starts_with(AGENTS.as_bytes())
        })
        .flat_map(move |entry| list(&entry.path()))
        .map(|entry| entry.path())
}

/// Returns the data directory, and the process id of the server if it had to be asked for that directory.
async fn locate_data_dir(mut options: Options) -> Result<(PathBuf, Option<u32>), Failure> {
    match &options.address {
        // For the addresses of a cluster, the server to stop is this host's agent for that cluster.
        Address::Members(members) => options.address = Address::Agent(members.clone()),
        Address::Unix(socket) => {
            // A socket is usually in its server's data directory. If it is not, the server is asked.
            let beside = HostPaths::new(socket.with_file_name(""));
            if beside.socket() == *socket && beside.lock().exists() {
                return Ok((beside.data_dir().to_owned(), None));
            }
            let agent = Client::new(options)?.agent_status().await?;
            let not_ours = || Failure::invalid("the server at this address is not cfgstored".to_owned());
            return agent
                .map(|agent| (agent.data_dir, Some(agent.pid)))
                .ok_or_else(not_ours);
        }
        Address::Embedded | Address::Agent(_) | Address::SocketAgent(_) => {}
    }
    Ok((options.host_paths().data_dir().to_owned(), None))
}

/// Stops the server in `dir`, and waits up to `exit_timeout` for its exit. If it has reported its process id, that must
/// match.
async fn stop_server_in(
    dir: &Path,
    reported_pid: Option<u32>,
    exit_timeout: Duration,
    output: &mut Output,
) -> Result<(), Failure> {
    let server = find_server(dir).await?;
    let name = dir.display();
    let id = server.as_ref().map(|server| server.id);
    if reported_pid.is_some_and(|reported| Some(reported) != id) {
        // The server has reported this path, but does not hold the lock here. It sees another file system, as in a
        // container.
        return Err(StopError::UnknownLockHolder { dir }.into());
    }
    let report = json!({ "data_dir": name.to_string(), "stopped": id.is_some(), "pid": id });
    let Some(server) = server else {
        return output.print(format!("no server runs in {name}"), report);
    };

    sys::terminate(server.id).map_err(|error| wording::io_failure(dir, &error))?;
    let began = Instant::now();
    while server.is_running() {
        if began.elapsed() >= exit_timeout {
            return Err(StopError::ExitTimedOut {
                dir,
                pid: server.id,
                timeout: exit_timeout,
            }
            .into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    output.print(format!("stopped process {} in {name}", server.id), report)
}

/// Opens a data directory's lock file. Another user may control that file, so this follows no symbolic link
/// (`O_NOFOLLOW`), and does not hang on a named pipe (`O_NONBLOCK`).
fn open_lock_file(dir: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(HostPaths::new(dir).lock())
}

/// Returns the `cfgstored` that has locked `dir`, or `None` if the directory is free.
async fn find_server(dir: &Path) -> Result<Option<Process>, Failure> {
    let lock = match open_lock_file(dir) {
        Err(error) if error.kind() == NotFound => return Ok(None),
        lock => lock.map_err(|error| wording::io_failure(dir, &error))?,
    };

    let mut holder = None;
    for _ in 0..MAX_LOCK_LOOKUPS {
        if cfgstore_os::try_lock(&lock).map_err(|error| wording::io_failure(dir, &error))? {
            return Ok(None);
        }
        holder = server_process::find_lock_holder(&lock).map_err(|error| wording::io_failure(dir, &error))?;
        if holder.as_ref().is_some_and(is_server) {
            return Ok(holder);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(match holder {
        Some(Process { id, name, .. }) => StopError::LockedByOtherProgram { dir, pid: id, name }.into(),
        None => StopError::UnknownLockHolder { dir }.into(),
    })
}
