//! Starts the host's `cfgstored` (the embedded store or an agent) exactly once, as a detached process.
//!
//! A client that cannot connect locks `autostart.lock` in the data directory, checks the socket again, and
//! starts `cfgstored` in a new session. The server inherits no descriptors and logs to `cfgstored.log`. Other
//! clients wait until the socket appears. `cfgstored` also locks the data directory while it runs, so killing
//! a client during the start cannot result in two servers.
//!
//! A client running as root starts the server as the owner of the data directory, so that the application
//! keeps access to the store. The server inherits none of root's groups, resource limits or secrets, except a join token.
//!
//! An agent receives the client's password file, or else the password through a pipe, because other
//! processes can see its arguments and its environment. Such an agent always runs as the client's user.
//!
//! The server stays in the client's control group. If the client is a systemd service, stopping it also stops
//! the server until the next client starts it. A separate unit (see `deploy/`) avoids this, and
//! clients then leave the start to it.
//! The sign of that unit is its directory `/run/cfgstored`: while it exists, no client starts a server in
//! `/var/lib/cfgstore`, and a call waits until its timeout.
//!
//! The server also keeps the client's namespaces, root directory, seccomp filter and security label, which a
//! process cannot leave. `docs/other/autostart.md` lists the variables that it inherits. The rest is reset:
//!
//! - Signals have their default actions, an empty mask and no parent-death signal.
//! - The working directory is `/`, and the umask is 027.
//! - The limits on CPU time, memory, file size, threads and open files rise to the hard limits. Root also lifts
//!   the hard limits on the first three.
//! - It has the normal scheduling policy and I/O priority, on all cores. The nice value and a positive
//!   `oom_score_adj` return to 0 if the kernel allows it, so an unprivileged client passes on a positive nice
//!   value.

mod backoff;
mod binary;
mod spawn;
mod upstream;

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use cfgstore_os::effective_user_id;
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind, Result};
use crate::settings::address::Address;
use crate::settings::credentials::{Credentials, Password, TlsOptions};
use crate::settings::host::{HostPaths, host_store_advice, packaged_agent_advice};
use crate::settings::join_token;
use crate::settings::options::Options;
use crate::settings::requirement::RequireEndpoints;
use crate::settings::trust::{self, private_agent_advice};
use crate::sys::{self, FileLock};
use backoff::Backoff;
pub use binary::find_binary;
use spawn::Started;
pub use upstream::{pass_members, pass_token};

/// The environment variable that tells `cfgstored` that a client has started it.
pub const STARTED_BY_CLIENT: &str = "CFGSTORE_STARTED_BY_CLIENT";

/// The environment variable that makes `cfgstored` log [`RequireEndpoints::WARNING`]. `cfgctl doctor` also reads it.
pub const PRIVATE_BY_DEFAULT: &str = "CFGSTORE_PRIVATE_BY_DEFAULT";

/// Writes the same warning to the log of the program. Without it, only the server's log has the warning, because
/// test runners and cron treat output on stderr as a failure.
pub static PROGRAM_LOG: OnceLock<fn(&str)> = OnceLock::new();

const POLL: Duration = Duration::from_millis(10);

/// Ensures that a server is listening on the socket in the data directory. Starts `cfgstored` if necessary,
/// even if [`Options::autostart`] is off, and waits for at most [`Options::start_timeout`].
///
/// # Errors
/// - [`ErrorKind::Unavailable`] if the binary is missing or exits. The message includes the end of its log.
/// - [`ErrorKind::Denied`] if the directory is not writable.
/// - [`ErrorKind::Exhausted`] if the disk is full.
/// - [`ErrorKind::Timeout`] if the server is running but not ready yet.
pub async fn ensure(options: &Options) -> Result<()> {
    let autostart = Autostart::new(options);
    if autostart.is_served().await {
        return Ok(());
    }
    autostart.ensure(Instant::now() + options.start_timeout).await
}

/// Settings and state for starting `cfgstored` on demand.
#[derive(Debug)]
pub(crate) struct Autostart {
    paths: HostPaths,
    mirror_dir: Option<PathBuf>,
    /// Member URLs for an agent. Empty for the embedded store.
    members: Vec<String>,
    tls: TlsOptions,
    credentials: Option<Credentials>,
    /// Whether the server acts with the identity of this client.
    is_private: bool,
    require_endpoints: RequireEndpoints,
    binary: Option<PathBuf>,
    seed: Option<PathBuf>,
    timeout: Duration,
    backoff: Backoff,
}

impl Autostart {
    /// Returns `None` if autostart is off or does not apply to the address.
    pub fn of(options: &Options) -> Option<Autostart> {
        let startable = matches!(
            options.address,
            Address::Embedded | Address::Agent(_) | Address::SocketAgent(_)
        );
        (options.autostart && startable).then(|| Autostart::new(options))
    }

    fn new(options: &Options) -> Autostart {
        Autostart {
            paths: options.host_paths(),
            mirror_dir: options
                .mirror_dir
                .clone()
                .filter(|_| !options.has_private_agent()),
            members: match &options.address {
                Address::Agent(_) | Address::SocketAgent(_) => options.address.urls(),
                Address::Embedded | Address::Unix(_) | Address::Members(_) => Vec::new(),
            },
            tls: options.tls.clone(),
            credentials: options.credentials.clone(),
            is_private: options.has_private_agent(),
            require_endpoints: options.require_endpoints,
            binary: options.cfgstored.clone(),
            seed: options.seed.clone(),
            timeout: options.start_timeout,
            backoff: backoff_for(options),
        }
    }

    /// Returns once a server is listening on the socket, or at once if a service is responsible for that.
    pub async fn ensure(&self, deadline: Instant) -> Result<()> {
        if self.paths.belongs_to_service() {
            return Ok(());
        }
        self.backoff.check(Instant::now().into_std())?;
        let deadline = deadline.min(Instant::now() + self.timeout);
        let outcome = self.start_or_wait(deadline).await;
        match &outcome {
            Ok(()) => self.backoff.record_success(),
            Err(error) if error.kind == ErrorKind::Timeout => {}
            Err(error) => self
                .backoff
                .record_failure(Instant::now().into_std(), error.clone()),
        }
        outcome
    }

    async fn start_or_wait(&self, deadline: Instant) -> Result<()> {
        // Find the binary first, so that nothing is created on disk if it is missing.
        let binary = find_binary(self.binary.as_deref())?;
        let owner = sys::other_owner(self.paths.data_dir());
        let file = sys::with_fs_user(owner, || self.open_lock())?;
        while !self.is_served().await {
            let starting = FileLock::try_take(&file)
                .map_err(|error| self.io_error("lock", &self.paths.autostart_lock(), &error))?;
            let obstacle = if starting.is_none() {
                "another process is still starting cfgstored"
            } else if self.is_owned_by_another() || !self.start(&binary, owner, deadline).await? {
                // A server that is shutting down no longer listens, but still has the directory.
                "another cfgstored has locked the data directory and is not ready yet"
            } else {
                break;
            };
            // A watch that is not polled stays in this wait for any time, and must not keep others from starting.
            drop(starting);
            if Instant::now() >= deadline {
                return Err(self.timeout_error(obstacle));
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Returns `false` if another server has locked the data directory first.
    async fn start(&self, binary: &Path, owner: Option<sys::User>, deadline: Instant) -> Result<bool> {
        // Another process may have started it while this one took the lock.
        if self.is_served().await {
            return Ok(true);
        }
        let warns = self.members.is_empty() && self.require_endpoints.warns(self.paths.data_dir());
        let settings = spawn::Settings {
            paths: &self.paths,
            mirror_dir: self.mirror_dir.as_deref(),
            members: &self.members,
            tls: &self.tls,
            credentials: self.credentials.as_ref(),
            seed: self.seed.as_deref(),
            owner,
            warns,
        };
        match spawn::start(binary, settings, deadline).await? {
            Started::Serving => {
                if let Some(log) = PROGRAM_LOG.get().filter(|_| warns) {
                    let (warning, remedy) = (RequireEndpoints::WARNING, RequireEndpoints::REMEDY);
                    log(&format!("cfgstore has started a store: {warning}; {remedy}"));
                }
                Ok(true)
            }
            Started::TimedOut => Err(self.timeout_error("cfgstored was started and is not ready yet")),
            Started::EarlyExit(_) if self.is_owned_by_another() => Ok(false),
            Started::EarlyExit(exit) => Err(exit.into_error(&self.paths)),
        }
    }

    fn is_owned_by_another(&self) -> bool {
        // Taking the lock briefly cannot disturb another autostart, because the caller holds the autostart
        // lock.
        File::open(self.paths.lock())
            .is_ok_and(|file| FileLock::try_take(&file).is_ok_and(|lock| lock.is_none()))
    }

    async fn is_served(&self) -> bool {
        trust::connect(&self.paths.socket()).await.is_ok()
    }

    fn open_lock(&self) -> Result<File> {
        let dir = self.paths.data_dir();
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(dir)
            .map_err(|error| self.io_error("create the data directory", dir, &error))?;
        trust::check(dir).map_err(|untrusted| {
            Error::new(
                ErrorKind::Denied,
                cause!("cannot start cfgstored in {}", dir.display()).because(untrusted.message()),
            )
        })?;
        if self.is_private {
            trust::check_private(dir)?;
        }
        let path = self.paths.autostart_lock();
        OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(|error| self.io_error("write", &path, &error))
    }

    fn io_error(&self, what: &str, path: &Path, error: &io::Error) -> Error {
        let kind = kind_of(error);
        let packaged = packaged_agent_advice(effective_user_id()).filter(|_| !self.members.is_empty());
        let message = cause!(
            "cannot start cfgstored: cannot {what} {}: {error}",
            path.display()
        );
        let message = match kind {
            ErrorKind::Denied if packaged.is_some() => message.hint(packaged.unwrap_or_default()),
            ErrorKind::Denied if self.is_private => message.hint(private_agent_advice(effective_user_id())),
            ErrorKind::Denied => {
                let shared_store = cause!(
                    "a store that several users share must run as a service, so start that (see \
                     docs/other/local-access.md)"
                )
                .hint(format!(
                    "otherwise, set cfgstore.data_dir or CFGSTORE_DATA_DIR to a directory of user {}{}",
                    effective_user_id(),
                    cfgstore_os::container::entrypoint_advice()
                ));
                message
                    .hint(host_store_advice(path).unwrap_or_default())
                    .followed_by("; ", shared_store)
            }
            ErrorKind::Exhausted => message.hint("free space on that disk, or choose another data directory"),
            _ => message,
        };
        Error::new(kind, message)
    }

    fn timeout_error(&self, what: &str) -> Error {
        let is_joining = self.members.is_empty() && join_token::is_set() && !self.paths.has_joined();
        let what = if is_joining {
            "no member in the join token has answered cfgstored yet"
        } else {
            what
        };
        Error::new(
            ErrorKind::Timeout,
            cause!("{what} on {}", self.paths.data_dir().display())
                .hint(format!("see {}", self.paths.log().display())),
        )
    }
}

fn backoff_for(options: &Options) -> Backoff {
    let login = options
        .credentials
        .as_ref()
        .map(|Credentials { user, password }| match password {
            Password::Text(secret) => (user, Some(secret.expose()), None),
            Password::File(path) => (user, None, Some(path)),
        });
    // The directory of an agent stands for its members and its TLS settings.
    let (paths, user) = (options.host_paths(), effective_user_id());
    let files = (
        paths.data_dir(),
        &options.mirror_dir,
        &options.cfgstored,
        &options.seed,
    );
    Backoff::new((user, files, login))
}

fn kind_of(error: &io::Error) -> ErrorKind {
    use io::ErrorKind as Io;
    match error.kind() {
        Io::PermissionDenied | Io::ReadOnlyFilesystem => ErrorKind::Denied,
        Io::StorageFull | Io::QuotaExceeded => ErrorKind::Exhausted,
        _ => ErrorKind::Unavailable,
    }
}

/// Lets root use a directory as its owner, whose symbolic links it must not follow as root.
pub fn as_owner_of<T>(dir: &Path, work: impl FnOnce() -> T) -> T {
    sys::with_fs_user(sys::other_owner(dir), work)
}
