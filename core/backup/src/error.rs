//! Why a backup cannot be opened.

use std::fmt;
use std::path::PathBuf;

use cfgstore_client::{Message, cause};
use cfgstore_etcd_snapshot::SnapshotError;

/// A backup or a snapshot cannot be opened. Nothing was changed.
#[derive(Debug)]
pub enum OpenError {
    /// The file is unreadable, or its snapshot is invalid.
    Snapshot(SnapshotError),
    /// The backup is sealed and matches its checksum, but none of the given master keys opens it.
    NeedsKey {
        /// The file.
        path: PathBuf,
    },
    /// The backup is sealed, and is not what its server wrote.
    Altered {
        /// The file.
        path: PathBuf,
    },
    /// The file is unsealed, although its store was sealing its backups.
    Substitute {
        /// The file.
        path: PathBuf,
    },
    /// A later release has sealed the backup.
    UnknownVersion {
        /// The file.
        path: PathBuf,
        /// The version of its format.
        version: u32,
    },
}

impl OpenError {
    /// Says what has happened, and what to do.
    pub fn message(&self) -> Message {
        match self {
            OpenError::Snapshot(error) => cause!("{error}").hint("try another backup"),
            OpenError::NeedsKey { path } => {
                cause!("{} is sealed, and its master key is not here", path.display()).hint(
                    "pass the recovery key with --recovery-key FILE; that of another store does not fit, nor one that \
                     was replaced before the backup",
                )
            }
            OpenError::Altered { path } => {
                cause!("{} is damaged or was altered", path.display()).hint("try another backup")
            }
            OpenError::Substitute { path } => cause!(
                "{} is not sealed, although its store was sealing its backups by then, so somebody may have replaced it",
                path.display()
            )
            .hint("use another backup. If you are sure that this one is genuine, give it a name that ends in .db"),
            OpenError::UnknownVersion { path, version } => {
                cause!("{} has version {version} of the sealed format", path.display())
                    .hint("use the cfgctl of the release that wrote it")
            }
        }
    }
}

impl From<SnapshotError> for OpenError {
    fn from(error: SnapshotError) -> OpenError {
        OpenError::Snapshot(error)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OpenError::Snapshot(error) => error.fmt(f),
            _ => self.message().fmt(f),
        }
    }
}

impl std::error::Error for OpenError {}
