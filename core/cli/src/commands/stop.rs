//! `cfgctl stop` ends this host's server. That is either its embedded store, which serves this host alone, or an agent,
//! which keeps a local copy of a cluster's keys. Clients start both on demand, each in a data directory of its own.
//!
//! The server is the process that holds the lock of its data directory. It gets SIGTERM, and the command waits for its exit.

use std::fs::File;
use std::io;
use std::io::ErrorKind::NotFound;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cfgstore_client::host::{self, HostPaths};
use cfgstore_client::{Address, Client, Error, ErrorKind, Options, cause};
use cfgstore_os::data_dir::AGENTS;
use serde_json::json;

use crate::arguments::{Connection, Stop};
use crate::endpoints::Failures;
use crate::failure::Failure;
use crate::output::Output;
use crate::server_process::{self, Process, is_server};
use crate::sys;
use crate::time::seconds;

const POLL: Duration = Duration::from_millis(10);
/// How many times to look for the server that holds the lock. One look may find a client instead, which holds the lock
/// for a moment while it starts a server.
const ATTEMPTS: u32 = 20;

pub async fn run(connection: &Connection, stop: &Stop, output: &mut Output) -> Result<(), Failure> {
    let limit = seconds(stop.wait);
    let store = connection.data_dir.clone().unwrap_or_else(host::default_data_dir);
    if stop.all {
        return stop_all(&store, limit, output).await;
    }

    let autostart = false;
    let options = crate::clients::options(connection, autostart)?;
    let (dir, reported_id) = locate(options).await?;
    stop_in(&dir, reported_id, limit, output).await?;

    // A server runs wherever the lock is taken, which `try_lock` reports as `Ok(false)`.
    let has_server =
        |dir: &PathBuf| open_lock(dir).is_ok_and(|lock| matches!(cfgstore_os::try_lock(&lock), Ok(false)));
    for agent in agents_in(&store).filter(has_server) {
        output.warn(&format!(
            "an agent runs in {}; --all stops it too",
            agent.display()
        ));
    }
    Ok(())
}

/// Stops the agents and the store that clients have started, and will start again when they need them.
async fn stop_all(store: &Path, limit: Duration, output: &mut Output) -> Result<(), Failure> {
    let embedded = if HostPaths::new(store).belongs_to_service() {
        // No client would start it again.
        output.warn("the store runs as a service and is left alone; use `systemctl restart cfgstored`");
        None
    } else {
        Some(store.to_owned())
    };

    let mut failures = Failures::new();
    for dir in agents_in(store).chain(embedded) {
        let no_reported_id = None;
        if let Err(failure) = stop_in(&dir, no_reported_id, limit, output).await {
            failures.add(failure, output);
        }
    }
    failures.result()
}

/// Lists the data directories of the agents that clients have started. Each is `ROOT/FOLDER/NAME`, where `ROOT` is one
/// of `host::agent_roots`, and `FOLDER` begins with [`AGENTS`].
fn agents_in(store: &Path) -> impl Iterator<Item = PathBuf> {
    // This lists subdirectories, but no symbolic links. Another user could plant a link, to make the root user stop a
    // different server.
    let list = |dir: &Path| {
        let entries = dir.read_dir().into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
    };
    host::agent_roots(store)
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
async fn locate(mut options: Options) -> Result<(PathBuf, Option<u32>), Failure> {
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

/// Stops the server in `dir`, and waits up to `limit` for its exit. If it has reported its process id, that must match.
async fn stop_in(
    dir: &Path,
    reported_id: Option<u32>,
    limit: Duration,
    output: &mut Output,
) -> Result<(), Failure> {
    let server = find_server(dir).await?;
    let name = dir.display();
    let id = server.as_ref().map(|server| server.id);
    if reported_id.is_some_and(|reported| Some(reported) != id) {
        // The server has reported this path, but does not hold the lock here. It sees another file system, as in a
        // container.
        return Err(in_another_container(dir));
    }
    let report = json!({ "data_dir": name.to_string(), "stopped": id.is_some(), "pid": id });
    let Some(server) = server else {
        return output.print(format!("no server runs in {name}"), report);
    };

    sys::terminate(server.id).map_err(|error| failed(dir, &error))?;
    let began = Instant::now();
    while server.is_running() {
        if began.elapsed() >= limit {
            return Err(Failure::unreachable(
                cause!(
                    "process {} in {name} has not exited {limit:?} after SIGTERM",
                    server.id
                )
                .hint("see its log, or end it with SIGKILL, which loses no acknowledged write"),
            ));
        }
        tokio::time::sleep(POLL).await;
    }
    output.print(format!("stopped process {} in {name}", server.id), report)
}

/// Opens a data directory's lock file. Another user may control that file, so this follows no symbolic link
/// (`O_NOFOLLOW`), and does not hang on a named pipe (`O_NONBLOCK`).
fn open_lock(dir: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(HostPaths::new(dir).lock())
}

/// Returns the `cfgstored` that has locked `dir`, or `None` if the directory is free.
async fn find_server(dir: &Path) -> Result<Option<Process>, Failure> {
    let lock = match open_lock(dir) {
        Err(error) if error.kind() == NotFound => return Ok(None),
        lock => lock.map_err(|error| failed(dir, &error))?,
    };

    let mut holder = None;
    for _ in 0..ATTEMPTS {
        if cfgstore_os::try_lock(&lock).map_err(|error| failed(dir, &error))? {
            return Ok(None);
        }
        holder = server_process::locking(&lock).map_err(|error| failed(dir, &error))?;
        if holder.as_ref().is_some_and(is_server) {
            return Ok(holder);
        }
        tokio::time::sleep(POLL).await;
    }
    Err(match holder {
        Some(Process { id, name, .. }) => Failure::invalid(
            cause!(
                "{} is locked by process {id}, which is {name:?} and not cfgstored",
                dir.display()
            )
            .hint("if that program embeds the store, stop the program itself"),
        ),
        None => in_another_container(dir),
    })
}

fn in_another_container(dir: &Path) -> Failure {
    Failure::unreachable(
        cause!(
            "the process that has locked {} cannot be identified from here",
            dir.display()
        )
        .hint("if it runs in another container, stop it there"),
    )
}

fn failed(dir: &Path, error: &io::Error) -> Failure {
    let message = cause!("cannot stop the server in {}: {error}", dir.display());
    match error.kind() {
        io::ErrorKind::PermissionDenied => Error::new(
            ErrorKind::Denied,
            message.hint("run this command as its user or as root"),
        )
        .into(),
        _ => Failure::internal(message),
    }
}
