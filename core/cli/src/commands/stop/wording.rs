//! The errors and remarks of `cfgctl stop`.

use std::io;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, cause};

use crate::failure::Failure;

pub const SERVICE_IS_LEFT_ALONE: &str =
    "the store runs as a service and is left alone; use `systemctl restart cfgstored`";

/// Why the server in the data directory `dir` was not stopped.
pub enum StopError<'a> {
    ExitTimedOut {
        dir: &'a Path,
        pid: u32,
        timeout: Duration,
    },
    LockedByOtherProgram {
        dir: &'a Path,
        pid: u32,
        name: String,
    },
    /// The process that holds the lock is not visible here, as when it runs in another container.
    UnknownLockHolder {
        dir: &'a Path,
    },
}

impl From<StopError<'_>> for Failure {
    fn from(error: StopError<'_>) -> Failure {
        match error {
            StopError::ExitTimedOut { dir, pid, timeout } => Failure::unreachable(
                cause!(
                    "process {pid} in {} has not exited {timeout:?} after SIGTERM",
                    dir.display()
                )
                .hint("see its log, or end it with SIGKILL, which loses no acknowledged write"),
            ),
            StopError::LockedByOtherProgram { dir, pid, name } => Failure::invalid(
                cause!(
                    "{} is locked by process {pid}, which is {name:?} and not cfgstored",
                    dir.display()
                )
                .hint("if that program embeds the store, stop the program itself"),
            ),
            StopError::UnknownLockHolder { dir } => Failure::unreachable(
                cause!(
                    "the process that has locked {} cannot be identified from here",
                    dir.display()
                )
                .hint("if it runs in another container, stop it there"),
            ),
        }
    }
}

pub fn io_failure(dir: &Path, error: &io::Error) -> Failure {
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
