//! Connects a server to its *supervisor*: the program that runs it, and can restart it in another role, as a member of
//! the cluster or as an agent that forwards calls to the members.
//!
//! The server passes on the calls that concern the whole process. The program tells it about backups and the console,
//! for its status.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use cfgstore_client::host::HostPaths;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::Status;

use crate::audit::AuditLog;
use crate::data_dir::{self, DataDirLock};
use crate::start_error::StartError;

/// A call of root or the server's user to `/v3/local/NAME` on the host's socket.
pub struct LocalCall {
    /// The end of the path.
    pub name: String,
    /// The request, as JSON.
    pub body: Bytes,
    /// Takes the response.
    pub reply: oneshot::Sender<Result<serde_json::Value, Status>>,
}

/// The automatic backups of this host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BackupState {
    /// Whether the supervisor takes backups.
    pub is_enabled: bool,
    /// Whether a *hook* is set: the operator's command that copies each backup elsewhere.
    pub has_hook: bool,
    /// When the newest one of this store was taken, in Unix seconds.
    pub newest: Option<u64>,
    /// The newest revision that a backup on another machine is known to have, or 0.
    pub copied_revision: i64,
    /// The problems with the backups. Each says what is wrong and what to do.
    pub problems: Vec<String>,
    /// The hook's own output, which is also a part of one of the `problems`. It may contain a password, so it is cut
    /// out of that problem for all callers but root.
    pub hook_error: Option<String>,
}

/// The server's handle to its supervisor. It passes local calls to the program. It also keeps the data directory locked
/// from one of the program's servers to the next, so that no client starts a server of its own in between.
#[derive(Clone, Debug)]
pub struct Supervisor {
    /// Passes local calls to the program.
    pub calls: mpsc::Sender<LocalCall>,
    /// Records those calls.
    pub audit: Arc<AuditLog>,
    /// The state of the backups, which the program sets and the server reports.
    pub backups: watch::Sender<BackupState>,
    /// The cause and the remedy of a problem with the web console of `cfgctl ui enable`, or `None` if it has none.
    pub console: watch::Sender<Option<(String, String)>>,
    /// The URL at which people open that console, if it is served.
    pub console_url: watch::Sender<Option<String>>,
    /// If this is set, a starting member sends its addresses for peers here, which are the last that it binds.
    pub bound: Option<mpsc::UnboundedSender<Vec<SocketAddr>>>,
    /// The lock of the data directory, once it is taken.
    lock: Arc<OnceLock<Arc<DataDirLock>>>,
}

impl Supervisor {
    /// Creates a supervisor that receives the local calls through a channel. Further calls are refused while the
    /// channel is full.
    pub fn new(calls: mpsc::Sender<LocalCall>) -> Supervisor {
        Supervisor {
            calls,
            audit: Arc::default(),
            backups: Default::default(),
            console: Default::default(),
            console_url: Default::default(),
            bound: None,
            lock: Arc::default(),
        }
    }

    /// Creates and locks the data directory before a server does.
    pub fn lock(&self, paths: &HostPaths) -> Result<(), StartError> {
        lock(Some(self), paths).map(drop)
    }
}

/// Creates and locks the data directory. A supervisor keeps the lock, and gives the same one to each of its servers.
pub fn lock(supervisor: Option<&Supervisor>, paths: &HostPaths) -> Result<Arc<DataDirLock>, StartError> {
    // Without a supervisor, the cell is a new one, so only the caller keeps the lock.
    let kept = supervisor
        .map(|supervisor| supervisor.lock.clone())
        .unwrap_or_default();
    if let Some(lock) = kept.get() {
        return Ok(lock.clone());
    }
    let lock = Arc::new(data_dir::open(paths)?);
    Ok(kept.get_or_init(|| lock).clone())
}
