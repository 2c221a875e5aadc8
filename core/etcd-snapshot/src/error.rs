//! Errors when reading a snapshot file.

use std::io;
use std::path::{Path, PathBuf};

use cfgstore_store::LoadError;
use thiserror::Error;

/// The fault of a file in the format of gzip.
pub(crate) const COMPRESSED: &str = "it is compressed";

/// A snapshot file cannot be used. No data was modified.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The file cannot be opened or read.
    #[error("cannot read {}: {source}", .path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The file is not a snapshot, or its meta pages are corrupt.
    #[error(
        "{} is not an etcd snapshot: {fault}{separator}{hint}",
        .path.display(),
        separator = if self.hint().is_empty() { "" } else { "; " },
        hint = self.hint()
    )]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The check that failed.
        fault: &'static str,
    },
    /// The file is truncated.
    #[error(
        "{} is truncated: it has {found} bytes of {expected}; {hint}",
        .path.display(),
        hint = self.hint()
    )]
    Truncated {
        /// The file.
        path: PathBuf,
        /// Its size in bytes.
        found: u64,
        /// The minimum expected size.
        expected: u64,
    },
    /// The content does not match the SHA-256 at its end.
    #[error(
        "{} does not match its checksum: it was damaged or changed; {hint}",
        .path.display(),
        hint = self.hint()
    )]
    HashMismatch {
        /// The file.
        path: PathBuf,
    },
    /// There is no SHA-256 at the end: the file was copied from etcd's data directory.
    #[error(
        "{} has no checksum, as when it was copied from a data directory; {hint}",
        .path.display(),
        hint = self.hint()
    )]
    HashMissing {
        /// The file.
        path: PathBuf,
    },
    /// A page is corrupt.
    #[error("{} is damaged at page {page}: {fault}; {hint}", .path.display(), hint = self.hint())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Number of the page.
        page: u64,
        /// The check that failed.
        fault: &'static str,
    },
    /// The pages are intact, but their content is not valid etcd data.
    #[error("{} contains invalid etcd data: {fault}", .path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// A description of the invalid content.
        fault: String,
    },
    /// The records do not form a consistent state.
    #[error("{} holds no usable state: {source}", .path.display())]
    State {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: LoadError,
    },
}

impl SnapshotError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Truncated { .. } | Self::HashMismatch { .. } | Self::Damaged { .. } => {
                "take another snapshot"
            }
            Self::Foreign {
                fault: COMPRESSED, ..
            } => "unpack it, or use `cfgctl backup restore` for an automatic backup",
            Self::HashMissing { .. } => "--skip-hash-check uses it anyway",
            _ => "",
        }
    }

    /// Converts the errors of reading a file.
    pub fn io(path: &Path) -> impl Fn(io::Error) -> SnapshotError + Copy {
        move |source| {
            let path = path.to_owned();
            SnapshotError::Io { path, source }
        }
    }
}
