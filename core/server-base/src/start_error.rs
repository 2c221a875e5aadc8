//! Errors during the startup of a server or an agent.

use std::io;
use std::path::{Path, PathBuf};

use cfgstore_client::trust::UntrustedPath;
use cfgstore_mirror::PublishError;
use cfgstore_replica::OpenError;
use thiserror::Error;

/// The reason why a server did not start. The attempt changed nothing, except that it may have created
/// directories.
#[derive(Debug, Error)]
pub enum StartError {
    /// A setting is out of range, contradicts another or is not supported.
    #[error("{setting}: {reason}")]
    Config {
        /// The name of the setting's flag.
        setting: &'static str,
        /// The reason for the rejection and the accepted values.
        reason: String,
    },
    /// A certificate, a key or a revocation list cannot be loaded or created.
    #[error(transparent)]
    Tls(Box<dyn std::error::Error + Send + Sync>),
    /// Another process has locked the data directory.
    #[error(
        "the data directory {} is in use by {}: stop it first, or give --data-dir another directory",
        .data_dir.display(), holder(*.pid)
    )]
    InUse {
        /// The data directory.
        data_dir: PathBuf,
        /// The id of that process, if known.
        pid: Option<u32>,
    },
    /// The path of the data directory refers to a file.
    #[error(
        "{} is not a directory: give --data-dir a directory, which is created if it is missing. `cfgctl snapshot restore` creates one from \
         a snapshot file",
        .0.display()
    )]
    NotADirectory(PathBuf),
    /// The data directory contains the data of another program.
    #[error("the data directory {} holds the data of {program}, which cfgstored does not read: {}", .data_dir.display(), advice(program, .data_dir))]
    OtherStore {
        /// The data directory.
        data_dir: PathBuf,
        /// The other program.
        program: &'static str,
    },
    /// The data directory or a file in it is not writable.
    #[error(
        "no permission to {action} {}: check its owner and mode, or give --data-dir another directory. It must be on a \
         writable volume that belongs to user {user}; for a container, run `chown -R {user} DIR` on the host, or set fsGroup",
        .path.display(),
        user = cfgstore_os::effective_user_id()
    )]
    Denied {
        /// The operation that failed.
        action: &'static str,
        /// The directory or file.
        path: PathBuf,
    },
    /// An untrusted user may have created the data directory or a component of its path.
    #[error("the data directory is not trusted: {0}")]
    Untrusted(#[source] UntrustedPath),
    /// The disk is full.
    #[error("no space left to {action} {}: free space on its file system", .path.display())]
    DiskFull {
        /// The operation that failed.
        action: &'static str,
        /// The directory or file.
        path: PathBuf,
    },
    /// Any other failure of the operating system.
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        /// The operation that failed.
        action: &'static str,
        /// The directory or file.
        path: PathBuf,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The path of a unix socket does not fit into a socket address.
    #[error(
        "the socket path {} is {length} bytes long, but the limit is {MAX_SOCKET_PATH_BYTES}: use a shorter --data-dir, or give --socket a short path",
        .path.display()
    )]
    SocketPathTooLong {
        /// The path.
        path: PathBuf,
        /// Its length in bytes.
        length: usize,
    },
    /// Another process listens on an address.
    #[error("{address} is in use by another process: stop it, or give --listen-client-urls another address")]
    AddressInUse {
        /// The URL.
        address: String,
    },
    /// An address cannot be listened on for another reason.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The URL.
        address: String,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
    /// The member could not be opened.
    #[error(transparent)]
    Member(OpenError),
    /// The mirror could not be opened.
    #[error("the mirror cannot be opened: {0}")]
    Mirror(#[from] PublishError),
    /// A thread or a runtime could not be started.
    #[error("cannot start {what}: {source}")]
    Thread {
        /// A description of the thread.
        what: &'static str,
        /// The underlying error.
        #[source]
        source: io::Error,
    },
}

/// Maximum path length in `sockaddr_un`, leaving space for the terminating zero that some clients require.
pub const MAX_SOCKET_PATH_BYTES: usize = 107;

/// Fails if `path` is too long for a unix socket address.
pub(crate) fn check_socket_path(path: PathBuf) -> Result<(), StartError> {
    let length = path.as_os_str().len();
    if length > MAX_SOCKET_PATH_BYTES {
        return Err(StartError::SocketPathTooLong { path, length });
    }
    Ok(())
}

fn holder(pid: Option<u32>) -> String {
    match pid {
        Some(pid) => format!("process {pid}"),
        None => "another process".to_owned(),
    }
}

/// Returns instructions for handling the data of another program.
fn advice(program: &str, data_dir: &Path) -> String {
    match program {
        "etcd" => format!(
            "give --data-dir a new directory, and fill it before the first start with `cfgctl snapshot restore --skip-hash-check \
             {}/member/snap/db --data-dir NEW-DIR`. Stop etcd with SIGTERM first: after a crash its newest writes are only in \
             its log, so start it once more and stop it. To copy from a running etcd, use `cfgctl migrate --from \
             http://HOST:2379`",
            data_dir.display()
        ),
        _ => "give --data-dir another directory".to_owned(),
    }
}

impl StartError {
    /// Rejects the value of a flag.
    pub fn config(setting: &'static str, reason: impl Into<String>) -> StartError {
        let reason = reason.into();
        StartError::Config { setting, reason }
    }

    /// Makes the error about an address in use name the flag that has this address.
    pub fn caused_by(self, setting: &'static str) -> StartError {
        match self {
            StartError::AddressInUse { address } => StartError::config(
                setting,
                format!("{address} is in use by another process: stop it, or choose another address"),
            ),
            other => other,
        }
    }

    /// Classifies an I/O error by the remedy that the operator needs.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> StartError {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                StartError::Denied { action, path }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                StartError::DiskFull { action, path }
            }
            _ => StartError::Io { action, path, source },
        }
    }
}

impl From<OpenError> for StartError {
    fn from(error: OpenError) -> StartError {
        match error {
            OpenError::Io { action, path, source } => StartError::io(action, &path, source),
            other => StartError::Member(other),
        }
    }
}
