//! The part of `cfgctl doctor` that examines the server which a program uses on this host: its socket, its process, its
//! mirror and its free space. The mirror is the copy of the keys in shared memory, from which programs read.
//!
//! The server is a member, which holds the store, or an agent, which follows the members of a cluster. Both answer with
//! an `AgentStatus`.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::host::{self, HostPaths, SHARED_MEMORY, explain_denial};
use cfgstore_client::{Address, AgentStatus, Client, Error, Options, trust};
use cfgstore_mirror::{ReadError, Reader};
use tokio::net::UnixStream;

use super::report::Report;
use super::wording::host_server::{
    ENLARGE_SHARED_MEMORY, Freshness, ServerFinding, report_freshness, report_refusal, report_unresponsive,
};
use super::wording::service::ENABLE_SERVICE_REMEDY;
use super::{service, start};
use crate::output::human_bytes;
use crate::server_process::{self, is_server, outdated_program_warning};
use crate::steps::local::LocalServer;
use cfgstore_site::access::Process;
use cfgstore_site::php::StoreProgram;
use cfgstore_vocabulary::{Level, Topic};

/// The default of `cfgstore.stale_after`.
const DEFAULT_STALE_AFTER: Duration = Duration::from_secs(30);
/// Less free space than this is a problem even for an empty store.
const MIN_FREE_BYTES: u64 = 1 << 20;
/// Too little free space is a problem, and less than this many times the needed space gets a warning.
const RESERVE_FACTOR: u64 = 4;
/// The log and a snapshot need about this much room to grow.
const DISK_RESERVE_BYTES: u64 = 16 << 20;

/// Returns the paths of the server on this host that the options lead to.
pub fn server_paths(options: &Options) -> HostPaths {
    match &options.address {
        Address::Unix(socket) => HostPaths::new(socket.parent().unwrap_or(socket)),
        _ => options.host_paths(),
    }
}

/// Examines the program's server, from its socket to its mirror. Returns whether the server answers and may admit the
/// program. A program that connects to the members directly has no server here, and gives `false`.
pub async fn examine_server(program: &StoreProgram, options: &Options, report: &mut Report) -> bool {
    let name = &program.name;
    let mut paths = server_paths(options);
    let socket = match &options.address {
        Address::Members(_) => return false,
        Address::Unix(socket) => socket.clone(),
        _ => paths.socket(),
    };
    if let Err(untrusted) = trust::check(&socket) {
        report.add(Topic::Rights.problem(
            "untrusted_socket",
            format!("{name}: {untrusted}"),
            "move the data directory",
        ));
        return false;
    }
    let is_configured_but_disabled = service::is_configured_but_disabled(&paths);
    if is_configured_but_disabled {
        ServerFinding::ServiceDisabled.add_to(report);
    }

    // Connect once, to learn whether a server listens, and which process it is.
    let server = match UnixStream::connect(&socket).await.map_err(|error| error.kind()) {
        Err(ErrorKind::PermissionDenied) => {
            let message = format!("{name} may not use {}", socket.display());
            let remedy = if is_configured_but_disabled {
                ENABLE_SERVICE_REMEDY.to_owned()
            } else {
                explain_denial(&socket).to_string()
            };
            report.add(Topic::Rights.problem("socket_denied", message, &remedy));
            return false;
        }
        Err(ErrorKind::NotFound | ErrorKind::ConnectionRefused | ErrorKind::NotADirectory) => {
            start::examine_autostart(program, options, &paths, report);
            // The socket's directory is the data directory only if the socket has its default name. The directory of
            // another socket, such as /run, says nothing about the store's space.
            if socket == paths.socket() {
                let mirror_bytes = 0;
                examine_space(&paths, options.mirror_dir.as_deref(), mirror_bytes, report);
            }
            return false;
        }
        // After any other error, the process stays unknown, and the call for the status below reports the failure.
        stream => stream.ok().and_then(|stream| peer_server_process(&stream)),
    };

    let status = fetch_agent_status(&socket, options, report).await;
    let log_hint = |paths: &HostPaths| service::log_hint(server.as_ref(), paths);
    match &status {
        // Neither the mirror nor the store can be examined.
        Ok(Some(agent)) if agent.last_error_code == Some(cfgstore_client::ErrorCode::NoData) => {
            report.add(Topic::Store.problem("no_data", &agent.last_error, "see docs/operate/backup.md"));
            return false;
        }
        // A pid of 0 marks a refusal: the server tells a process without access only the reason. A program with a login
        // may still be admitted.
        Ok(Some(agent)) if agent.pid == 0 => {
            if options.credentials.is_none() {
                report_refusal(name, &agent.last_error, report);
            }
            return options.credentials.is_some();
        }
        Ok(Some(agent)) => {
            // The socket may be outside the data directory, so the server's own path is better. A relative one is
            // useless, because it depends on the server's working directory.
            if agent.data_dir.is_absolute() {
                paths = HostPaths::new(&agent.data_dir);
            }
            examine_process(agent, &paths, &log_hint(&paths), report);
        }
        // The server is an etcd, which has no mirror, and does not tell its data directory.
        Ok(None) => return true,
        Err(error) if error.kind == cfgstore_client::ErrorKind::Denied => {
            report_refusal(name, &error.message, report);
            return false;
        }
        Err(error) => report_unresponsive(&socket, error, server.as_ref(), &log_hint(&paths), report),
    }

    // The mirror and the free space are examined even if the server does not answer.
    let agent = status.ok().flatten();
    let mirror_dir = agent.as_ref().map(|agent| agent.mirror_dir.as_path());
    let mirror_path = find_mirror(options, &paths, mirror_dir);
    let mirror_bytes = examine_mirror(
        program,
        options,
        agent.as_ref(),
        &log_hint(&paths),
        &mirror_path,
        report,
    );
    examine_space(
        &paths,
        mirror_dir.or(options.mirror_dir.as_deref()),
        mirror_bytes,
        report,
    );
    agent.is_some()
}

/// Returns the server at the other end of a socket. The kernel names the process even if it hangs. An application that
/// runs a member in its own process is left out, because the user must not be told to kill it.
fn peer_server_process(stream: &UnixStream) -> Option<Process> {
    let pid = stream.peer_cred().ok()?.pid()?;
    Process::find(pid.try_into().ok()?).filter(is_server)
}

/// Asks the server for its status, and reports any environment variables that it ignores.
async fn fetch_agent_status(
    socket: &Path,
    options: &Options,
    report: &mut Report,
) -> Result<Option<AgentStatus>, Error> {
    let client = Client::new(Options {
        address: Address::Unix(socket.to_owned()),
        autostart: false,
        ..options.clone()
    })?;
    let status = client.agent_status().await?;

    // Only root and the server's user may ask for its role. The server refuses others, and records that.
    let may_ask_role = socket
        .metadata()
        .is_ok_and(|metadata| [0, metadata.uid()].contains(&cfgstore_os::effective_user_id()));
    if may_ask_role
        && let Ok(role) = LocalServer(client).role().await
        && let Some((cause, remedy)) = role.ignored_variables
    {
        report.add(Topic::Server.warning("ignored_variables", cause, &remedy));
    }
    Ok(status)
}

/// Examines a server that has answered. `log_hint` is the remedy that says how to read its log.
fn examine_process(agent: &AgentStatus, paths: &HostPaths, log_hint: &str, report: &mut Report) {
    let dir = paths.data_dir().display();
    report.add(Topic::Server.ok("server_runs", format!("process {} serves {dir}", agent.pid)));
    report.record_version(&format!("the server in {dir}"), &agent.version);
    if !agent.last_error.is_empty() {
        let (level, code, what) = if agent.publish_failed {
            (Level::Problem, "publish_failed", "cannot update its mirror")
        } else {
            (Level::Warning, "mirror_error", "reports an error")
        };
        let message = format!("the server in {dir} {what}");
        let finding = Topic::Mirror.finding(level, code, message, log_hint);
        report.add(finding.with_detail(&agent.last_error));
    }
    if let Some(warning) = outdated_program_warning(agent) {
        ServerFinding::Outdated {
            warning,
            data_dir: paths.data_dir(),
        }
        .add_to(report);
    }

    // Find the server's process. The pid that it reports may be from another container's namespace, so the holder of
    // the data directory's lock file is preferred.
    let process = match File::open(paths.lock()) {
        Ok(lock) => server_process::find_lock_holder(&lock).ok().flatten(),
        Err(_) => Process::find(agent.pid).filter(is_server),
    };
    match process {
        Some(process) if is_server(&process) => {
            service::examine_control_group(&process, paths.data_dir(), report);
            service::examine_private_store(&process, paths.data_dir(), report);
            service::examine_remove_ipc(&process, &agent.mirror_dir, report);
        }
        // An application runs the member in its own process.
        Some(_) => {}
        None => ServerFinding::ProcessInvisible {
            data_dir: paths.data_dir(),
        }
        .add_to(report),
    }
}

/// Returns the path at which the program opens its mirror, which is usually a symlink. If that is missing, it returns
/// the directory that the server has `reported`.
fn find_mirror(options: &Options, paths: &HostPaths, reported: Option<&Path>) -> PathBuf {
    // A private agent, which logs in for one unix user, ignores the setting for the mirror's directory.
    let configured = if options.has_private_agent() {
        None
    } else {
        options.mirror_dir.clone()
    };
    // A process whose access is restricted has a mirror of its own, which outranks the general one.
    let path = paths
        .own_link(configured.as_deref())
        .or(configured)
        .unwrap_or_else(|| paths.mirror_link());
    match reported {
        Some(dir) if !path.exists() && dir.is_absolute() => dir.to_owned(),
        _ => path,
    }
}

/// Checks that the program can read the mirror at `mirror_path`, and that the mirror is current. Returns the mirror's
/// size in bytes, or 0 if that is unknown.
fn examine_mirror(
    program: &StoreProgram,
    options: &Options,
    agent: Option<&AgentStatus>,
    log_hint: &str,
    mirror_path: &Path,
    report: &mut Report,
) -> u64 {
    let name = &program.name;
    // A program that logs in does not read the host's general mirror. These options do not lead to the agent that
    // serves that login, so its mirror cannot be examined.
    if options.credentials.is_some() && !options.has_private_agent() {
        if !program.is_cfgctl() {
            ServerFinding::MirrorOfOwnAgent { name }.add_to(report);
        }
        return 0;
    }

    let opened =
        Reader::open(mirror_path).and_then(|mut reader| Ok((reader.snapshot()?, reader.heartbeat_age())));
    let (snapshot, age) = match opened {
        Ok(opened) => opened,
        // cfgctl needs no mirror, because it reads from the server.
        Err(_) if program.is_cfgctl() => return 0,
        Err(ReadError::Denied { path }) => {
            let message = format!("{name} may not read the mirror {}", path.display());
            report.add(Topic::Rights.problem(
                "mirror_denied",
                message,
                &explain_denial(mirror_path).to_string(),
            ));
            return 0;
        }
        Err(error) => {
            report.add(Topic::Mirror.problem("mirror_unreadable", format!("{name}: {error}"), log_hint));
            return 0;
        }
    };
    report.add(Topic::Rights.ok(
        "access_granted",
        format!("{name} may use the socket and the mirror"),
    ));

    let stale_after = program
        .setting("stale_after")
        .and_then(|secs| Duration::try_from_secs_f64(secs.parse().ok()?).ok())
        .filter(|age| !age.is_zero())
        .unwrap_or(DEFAULT_STALE_AFTER);
    let freshness = Freshness::classify(age, stale_after, agent);
    report_freshness(freshness, mirror_path, snapshot.revision(), log_hint, report);
    snapshot.size_bytes()
}

impl Freshness {
    fn classify(age: Option<Duration>, stale_after: Duration, agent: Option<&AgentStatus>) -> Freshness {
        if agent.is_some_and(|agent| agent.publish_failed) {
            return Freshness::Unwritable;
        }
        let is_updated = agent.is_some_and(|agent| agent.last_error.is_empty());
        match age {
            None => Freshness::NeverConfirmed,
            Some(age) if age > stale_after => Freshness::Stale { age },
            Some(age) if !is_updated => Freshness::PossiblyStale { age },
            Some(_) => Freshness::Current,
        }
    }
}

/// Checks the free space for the mirror and for the data directory. Each needs room for another copy of the store,
/// because a new generation of the mirror, and a new snapshot on disk, are written before the old ones are removed.
fn examine_space(paths: &HostPaths, mirror_dir: Option<&Path>, mirror_bytes: u64, report: &mut Report) {
    let dir_on_disk = mirror_dir.filter(|dir| dir.is_absolute() && !dir.starts_with(SHARED_MEMORY));
    // A mirror inside the data directory is the server's fallback for unusable shared memory. Any other directory on
    // disk is the user's choice, and then a fault of the shared memory does not matter.
    let is_chosen_by_user = dir_on_disk.is_some_and(|dir| !dir.starts_with(paths.data_dir()));
    let needed_for_mirror = mirror_bytes + MIN_FREE_BYTES;
    if let Some(fault) = host::shared_memory_fault()
        && !is_chosen_by_user
    {
        report.add(Topic::Space.warning("shared_memory_unusable", fault, host::SHARED_MEMORY_REMEDY));
    } else if let Some(dir) = dir_on_disk {
        examine_free_space(dir, needed_for_mirror, "free space there", report);
    } else {
        examine_free_space(
            Path::new(SHARED_MEMORY),
            needed_for_mirror,
            ENLARGE_SHARED_MEMORY,
            report,
        );
    }

    let needed_for_data = mirror_bytes + DISK_RESERVE_BYTES;
    examine_free_space(
        paths.data_dir(),
        needed_for_data,
        "free space on that disk, or enlarge it",
        report,
    );
}

/// Reports whether the file system of `dir` has the `needed` bytes free. The directory need not exist yet.
fn examine_free_space(dir: &Path, needed: u64, remedy: &str, report: &mut Report) {
    let name = dir.display();
    let existing = dir
        .ancestors()
        .find(|dir| fs::metadata(dir).is_ok())
        .unwrap_or(Path::new("."));
    match rustix::fs::statvfs(existing).map(|system| cfgstore_os::free_bytes(&system)) {
        Ok(Some(free)) if free < needed * RESERVE_FACTOR => {
            let level = if free < needed {
                Level::Problem
            } else {
                Level::Warning
            };
            let free = human_bytes(free);
            let wanted = human_bytes(needed * RESERVE_FACTOR);
            let message = format!("{name} is short of space");
            let finding = Topic::Space.finding(level, "low_space", message, remedy);
            report.add(finding.with_detail(format!("{free} free, {wanted} recommended")));
        }
        Ok(free) => {
            let free = free.map_or_else(
                || "no limit".to_owned(),
                |free| format!("{} free", human_bytes(free)),
            );
            let message = format!("{name} has enough space");
            report.add(Topic::Space.ok("enough_space", message).with_detail(free));
        }
        Err(error) => report.add(Topic::Space.unexamined(
            "space_unknown",
            format!("{name}: {error}"),
            "check it with `df`",
        )),
    }
}
