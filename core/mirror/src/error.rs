//! Errors of readers and publishers.

use std::io;
use std::path::{Path, PathBuf};

/// An error while reading a mirror or a snapshot.
///
/// The reader remains usable: its current snapshot stays valid, and the next call tries again.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ReadError {
    /// The directory or its control page does not exist.
    #[error("no mirror at {path}: {hint}", path = .path.display(), hint = self.hint())]
    NotFound {
        /// The path that does not exist.
        path: PathBuf,
    },
    /// The mirror exists, but its publisher has not published anything yet.
    #[error(
        "the mirror at {path} holds no generation yet: {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    NotPublished {
        /// The mirror's directory.
        path: PathBuf,
    },
    /// The file is not a mirror file.
    #[error("{path} is not a cfgstore mirror file: its magic number is wrong", path = .path.display())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The file has an unsupported format version.
    #[error(
        "{path} has mirror format {found}, this program reads {supported}: {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    OtherVersion {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        found: u32,
        /// The format version this program reads.
        supported: u32,
    },
    /// The file's length differs from the length in its header.
    #[error(
        "{path} is {actual_bytes} bytes long instead of {expected_bytes}: {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    Truncated {
        /// The file.
        path: PathBuf,
        /// The length in the header, or the minimum possible length.
        expected_bytes: u64,
        /// The actual length.
        actual_bytes: u64,
    },
    /// The file is inconsistent or fails a checksum.
    #[error(
        "{path} is damaged at byte {offset} ({what}): {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Byte offset of the damage.
        offset: u64,
        /// Which check failed.
        what: &'static str,
    },
    /// This process has no permission to read the path.
    #[error("no permission to read {path}", path = .path.display())]
    Denied {
        /// The path.
        path: PathBuf,
    },
    /// The path's owner or mode would let a user other than the publisher modify it.
    #[error("{path} is not trusted: {why}", path = .path.display())]
    Untrusted {
        /// The path.
        path: PathBuf,
        /// The check that failed.
        why: &'static str,
    },
    /// A process other than the publisher removed a file of the current generation.
    #[error(
        "{path} of the current generation is missing: {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The publisher kept replacing the generation before this reader could open it.
    #[error(
        "the mirror at {path} changed {attempts} times while it was being opened: {hint}",
        path = .path.display(),
        hint = self.hint()
    )]
    Busy {
        /// The mirror's directory.
        path: PathBuf,
        /// How many generations were tried.
        attempts: u32,
    },
    /// Any other failure of the operating system.
    #[error("cannot {operation} {path}: {source}", path = .path.display())]
    Io {
        /// The path.
        path: PathBuf,
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

impl ReadError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NotFound { .. } => "start the host agent, or check the path",
            Self::NotPublished { .. } => "wait for its publisher",
            Self::OtherVersion { .. } => "use the same release for the agent and this program",
            Self::Truncated { .. } => "wait for the next generation",
            Self::Damaged { .. } => "restart the host agent, which publishes a new one",
            Self::Missing { .. } => "restart the host agent",
            Self::Busy { .. } => "try again",
            _ => "",
        }
    }

    pub(crate) fn io(path: &Path, operation: &'static str, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => ReadError::NotFound { path },
            io::ErrorKind::PermissionDenied => ReadError::Denied { path },
            _ => ReadError::Io {
                path,
                operation,
                source,
            },
        }
    }

    pub(crate) fn damaged(path: &Path, offset: u64, what: &'static str) -> Self {
        ReadError::Damaged {
            path: path.to_path_buf(),
            offset,
            what,
        }
    }
}

/// An error while publishing. Unless noted otherwise, readers still see the previous generation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// Another process publishes to this directory.
    #[error(
        "the mirror {path} already has a publisher (process {pid}): stop it first",
        path = .path.display(), pid = PidText(*.pid)
    )]
    Locked {
        /// The mirror's directory.
        path: PathBuf,
        /// Process id from the lock file, if it could be read.
        pid: Option<u32>,
    },
    /// The mirror's file system is full. A later attempt may succeed.
    #[error(
        "no space for {needed_bytes} bytes in {path}: enlarge that file system (mount option size=) or shrink the data",
        path = .path.display()
    )]
    NoSpace {
        /// The mirror's directory.
        path: PathBuf,
        /// The size of the file that did not fit.
        needed_bytes: u64,
    },
    /// The data is larger than the configured or possible limit.
    #[error("the mirror would be {needed} {unit}, the limit is {limit}: raise the limit or shrink the data")]
    TooLarge {
        /// The required size.
        needed: u64,
        /// The limit.
        limit: u64,
        /// The unit of both numbers, such as `bytes` or `entries`.
        unit: &'static str,
    },
    /// There is no readable generation to apply changes to. Call `publish_full`.
    #[error("there is no complete generation in {path} to change: publish a full copy first", path = .path.display())]
    NoBase {
        /// The mirror's directory.
        path: PathBuf,
    },
    /// The given revision is older than the published one.
    #[error("revision {given} is older than the published revision {published}: publish a full copy instead")]
    RevisionBackwards {
        /// The revision that was given.
        given: i64,
        /// The revision that is published.
        published: i64,
    },
    /// The directory was removed or replaced. Retire this publisher and open a new one.
    #[error("the mirror directory {path} was removed or replaced: open the publisher again", path = .path.display())]
    Removed {
        /// The mirror's directory.
        path: PathBuf,
    },
    /// The directory contains unrelated files. It was not modified.
    #[error("{path} is not empty and not a mirror: use an empty directory", path = .path.display())]
    NotAMirror {
        /// The directory.
        path: PathBuf,
    },
    /// The directory belongs to another user, or is not a directory.
    #[error("{path} cannot be used as a mirror directory: {why}", path = .path.display())]
    Unusable {
        /// The path.
        path: PathBuf,
        /// The check that failed.
        why: &'static str,
    },
    /// This process has no permission to write to the path.
    #[error("no permission to write {path}: check its owner and mode", path = .path.display())]
    Denied {
        /// The path.
        path: PathBuf,
    },
    /// The published copy could not be read back.
    #[error("the published generation cannot be read back: {0}")]
    ReadBack(#[from] ReadError),
    /// Any other failure of the operating system.
    #[error("cannot {operation} {path}: {source}", path = .path.display())]
    Io {
        /// The path.
        path: PathBuf,
        /// The operation that failed.
        operation: &'static str,
        /// The underlying error.
        source: io::Error,
    },
}

impl PublishError {
    pub(crate) fn io(path: &Path, operation: &'static str, source: io::Error) -> Self {
        let path = path.to_path_buf();
        match source.kind() {
            io::ErrorKind::PermissionDenied => PublishError::Denied { path },
            // The real size is unknown here, but it is at least one page.
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => PublishError::NoSpace {
                path,
                needed_bytes: 4096,
            },
            _ => PublishError::Io {
                path,
                operation,
                source,
            },
        }
    }
}

struct PidText(Option<u32>);

impl std::fmt::Display for PidText {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Some(pid) => write!(f, "{pid}"),
            None => f.write_str("unknown"),
        }
    }
}
