//! In a container, `cfgctl entrypoint` starts the application, and must give the same store to all other processes too.
//! It does so through the files that are named here, in a directory below `/dev/shm`.
//!
//! Variables would not reach cron or `docker exec`, and only `/dev/shm` is writable in every container. The containers
//! of a pod share it, so the directory is named after the mount namespace.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cfgstore_os::container::runs_systemd;

use crate::settings::environment;
use crate::settings::trust;

/// The start of each such directory's path.
pub const PREFIX: &str = "/dev/shm/cfgstore.container.";
/// The file that takes the place of the host's settings file.
pub const SETTINGS: &str = "client.conf";
/// The entry that takes the place of the host's links, which assign applications to their environments of variables.
pub const LINKS: &str = "links";
/// The folder of the socket and the mirror, if the container has an agent. An agent is a local `cfgstored` that follows
/// a cluster, and its mirror is a copy of the keys in shared memory.
pub const AGENT: &str = "agent";
/// A socket path that never exists, which the agent uses as its upstream until it has joined. Without the cluster's CA,
/// it could trust no member.
pub const NOT_JOINED: &str = "/proc/this-host-has-not-joined-yet";
/// A symbolic link to the data directory that the entrypoint was given.
pub const VOLUME: &str = "volume";
/// A symbolic link to the socket of a standalone store that another container may run.
pub const SHARED_STORE: &str = "shared-store";
/// A marker that exists until the entrypoint can read the variables.
pub const STARTING: &str = "starting";
/// The variable that names a container's environment.
pub const ENVIRONMENT_VARIABLE: &str = "CFGSTORE_ENVIRONMENT";
/// The variable that tells a `cfgstored` that the entrypoint has started it. The permissions of its socket's directory
/// then alone decide who may use it, and its join token comes through a pipe.
pub const STARTED_BY_ENTRYPOINT: &str = "CFGSTORE_STARTED_BY_ENTRYPOINT";

/// Identifies one run of the entrypoint to its agent.
pub const RUN_VARIABLE: &str = "CFGSTORE_CONTAINER_RUN";
/// Tells the agent the id of the store from which the container has an exported copy.
pub const EXPORTED_FROM_VARIABLE: &str = "CFGSTORE_CONTAINER_EXPORTED_FROM";
/// The variables that the entrypoint applies for all processes. For each, the directory has a symbolic link with the
/// variable's name, whose target is the value.
pub const APPLIED_VARIABLES: [&str; 3] = [ENVIRONMENT_VARIABLE, "CFGSTORE_CONFIG", "CFGSTORE_LINKS"];
const START_TIMEOUT: Duration = Duration::from_secs(20);
/// The kernel's fixed number for the machine's own namespace of process ids.
const INITIAL_PID_NAMESPACE_INODE: u64 = 0xefff_fffc;

/// Returns the directory, which need not exist.
pub fn dir() -> std::io::Result<PathBuf> {
    let namespace = Path::new("/proc/self/ns/mnt").metadata()?.ino();
    Ok(format!("{PREFIX}{namespace}").into())
}

/// Returns one of the files, if it exists.
///
/// Any user can create a directory in `/dev/shm`, so on a host, one with an untrusted owner is ignored. In a container,
/// ignoring it would make the client start a private store by accident. There the file is returned, and the reader of
/// the settings refuses it with an error.
pub fn file(name: &str) -> Option<PathBuf> {
    let dir = dir().ok()?;
    let metadata = dir.symlink_metadata().ok()?;
    if !metadata.is_dir() {
        return None;
    }
    if !trust::is_trusted(metadata.uid()) && !is_in_app_container() {
        return None;
    }

    let file = dir.join(name);
    file.symlink_metadata().is_ok().then_some(file)
}

/// Returns whether this process runs in an application's container. A container with systemd counts as a host.
fn is_in_app_container() -> bool {
    let namespace = std::fs::metadata("/proc/self/ns/pid");
    namespace.is_ok_and(|namespace| namespace.ino() != INITIAL_PID_NAMESPACE_INODE) && !runs_systemd()
}

/// Waits until the entrypoint has joined the cluster, as the container's own command does. This is for commands of
/// `docker exec`. Returns false if the time runs out first.
pub fn await_start() -> bool {
    let deadline = Instant::now() + START_TIMEOUT;
    while file(STARTING).is_some() {
        if Instant::now() >= deadline {
            return false;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    true
}

/// Returns an environment variable that is meant for this process in particular. Returns `None` if it is unset or
/// empty, or if the entrypoint has applied the same value for all processes.
pub fn own_variable(name: &str) -> Option<OsString> {
    environment::variable(name).filter(|value| !value.is_empty() && !is_applied(name, value.as_ref()))
}

/// Returns whether the entrypoint's symbolic link with this name has this target.
pub(crate) fn is_applied(name: &str, value: &Path) -> bool {
    file(name).is_some_and(|link| link.read_link().is_ok_and(|target| target == value))
}
