//! One attempt to start `cfgstored`.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use cfgstore_vocabulary::release_0_6::{StartFailure, start_failure};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe;
use tokio::time::{Instant, sleep, timeout_at};

use super::upstream::{pass_members, pass_token};
use super::{POLL, PRIVATE_BY_DEFAULT, STARTED_BY_CLIENT, kind_of};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::credentials::{Credentials, TlsOptions};
use crate::settings::host::HostPaths;
use crate::settings::join_token;
use crate::sys;

/// Maximum length of the readiness line on stdout.
const LINE_MAX_BYTES: usize = 4096;
/// A larger log is rotated when `cfgstored` is started. One old log is kept.
const LOG_MAX_BYTES: u64 = 1 << 20;
/// Maximum size of the log excerpt in an error message.
const LOG_TAIL_BYTES: usize = 2048;
const LOG_TAIL_LINES: usize = 5;
/// How long a server that will not become ready may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(1);
/// A disk with less than this counts as full when a start fails.
const FULL_BELOW_BYTES: u64 = 1 << 20;

pub(super) enum Started {
    /// The server printed its readiness line.
    Serving,
    /// The server was running but not ready at the deadline.
    TimedOut,
    EarlyExit(EarlyExit),
}

/// Output of a server that exited, or closed its stdout, before it was ready.
pub(super) struct EarlyExit {
    binary: String,
    stdout: String,
    log: String,
}

impl EarlyExit {
    pub fn into_error(self, paths: &HostPaths) -> Error {
        match start_failure(&self.log) {
            Some(StartFailure::LoginRefused(message)) => {
                return Error::new(ErrorKind::Unauthenticated, message);
            }
            Some(StartFailure::TlsFiles(reason)) => {
                return Error::new(
                    ErrorKind::Tls,
                    format!("the agent cannot use its TLS settings{reason}"),
                );
            }
            None => {}
        }
        let full = self.log.contains("No space left on device")
            || rustix::fs::statvfs(paths.data_dir()).is_ok_and(|system| {
                cfgstore_os::free_bytes(&system).is_some_and(|free| free < FULL_BELOW_BYTES)
            });
        let mut output: Vec<&str> = [self.stdout.trim(), self.log.trim()].into();
        output.retain(|output| !output.is_empty());
        let output = if output.is_empty() {
            "it printed no output".to_owned()
        } else {
            output.join("\n")
        };
        let message = cause!("{} did not start: {output}", self.binary);
        if full {
            let hint = format!(
                "no space is left on the disk of {}: free space, or choose another data directory",
                paths.data_dir().display()
            );
            return Error::new(ErrorKind::Exhausted, message.hint(hint));
        }
        Error::new(
            ErrorKind::Unavailable,
            cause!("{message}; its log is {}", paths.log().display()),
        )
    }
}

/// Settings for the new process.
pub(super) struct Settings<'a> {
    pub paths: &'a HostPaths,
    pub mirror_dir: Option<&'a Path>,
    /// Member URLs for an agent. Empty for the embedded store.
    pub members: &'a [String],
    /// The identity of an agent. The embedded store ignores both fields.
    pub tls: &'a TlsOptions,
    pub credentials: Option<&'a Credentials>,
    /// Seed file that an agent serves until it reaches a member.
    pub seed: Option<&'a Path>,
    /// User to run the server as. `None` keeps the current user.
    pub owner: Option<sys::User>,
    /// Whether the server is to log that it may be private by accident.
    pub warns: bool,
}

/// Starts the server and waits for its readiness line on stdout.
pub(super) async fn start(binary: &Path, settings: Settings<'_>, deadline: Instant) -> Result<Started> {
    let Settings {
        paths,
        mirror_dir,
        members,
        tls,
        credentials,
        seed,
        owner,
        warns,
    } = settings;
    let fault = |what: &str, error: io::Error| {
        Error::new(
            kind_of(&error),
            format!("cannot start {}: {what}: {error}", binary.display()),
        )
    };
    let log_path = paths.log();
    let log_named = log_path.display().to_string();
    let log = sys::with_fs_user(owner, || open_log(&log_path)).map_err(|error| fault(&log_named, error))?;
    let log_start = log.metadata().map_or(0, |found| found.len());
    let written_to = log.try_clone().map_err(|error| fault(&log_named, error))?;
    let (stdout, writer) = io::pipe().map_err(|error| fault("pipe", error))?;
    // Paths must be absolute: the server runs in `/` so that it keeps no file system busy.
    let data_dir = std::path::absolute(paths.data_dir()).map_err(|error| fault("data directory", error))?;

    let mut command = Command::new(binary);
    command.arg("--data-dir").arg(data_dir).stdin(Stdio::null());
    if let Some(dir) = mirror_dir {
        let dir = std::path::absolute(dir).map_err(|error| fault("mirror directory", error))?;
        command.arg("--mirror-dir").arg(dir);
    }
    if !members.is_empty() {
        pass_members(&mut command, members, tls, credentials)?;
        command.arg("--give-up-after=5m");
    }
    command.current_dir("/").stdout(writer).stderr(written_to);
    command.env_clear().envs(environment(
        crate::settings::environment::variables(),
        owner.is_some(),
    ));
    command.env(STARTED_BY_CLIENT, "1");
    // A host that has joined needs the token only if the cluster has forgotten it.
    if let Some(token) =
        join_token::read().filter(|it| members.is_empty() && (it.is_ok() || !paths.has_joined()))
    {
        match pass_token(&mut command, &token?) {
            Err(error) if !paths.has_joined() => return Err(error),
            _ => {}
        }
    }
    if let Some(seed) = seed {
        // A member would refuse the flag, and only the server knows its role.
        command.env(
            "CFGSTORE_SEED",
            std::path::absolute(seed).map_err(|error| fault("seed", error))?,
        );
    }
    command.envs(warns.then_some((PRIVATE_BY_DEFAULT, "1")));
    let mut starter = sys::Starter::spawn(&mut command, owner).map_err(|error| fault("run", error))?;
    // Closes this side's copy of the pipe's writing end.
    drop(command);

    let mut stdout =
        pipe::Receiver::from_owned_fd(OwnedFd::from(stdout)).map_err(|error| fault("pipe", error))?;
    let mut line = Vec::new();
    loop {
        let mut chunk = [0; 512];
        match timeout_at(deadline, stdout.read(&mut chunk)).await {
            Err(_) => return Ok(Started::TimedOut),
            Ok(Err(error)) => return Err(fault("its stdout", error)),
            Ok(Ok(0)) => break,
            Ok(Ok(length)) => line.extend_from_slice(&chunk[..length]),
        }
        if let Some(end) = line.iter().position(|&byte| byte == b'\n') {
            if is_serving_line(&line[..end]) {
                return Ok(Started::Serving);
            }
            break;
        }
        if line.len() > LINE_MAX_BYTES {
            break;
        }
    }
    let exit_deadline = deadline.min(Instant::now() + EXIT_TIMEOUT);
    while !starter.has_ended() && Instant::now() < exit_deadline {
        sleep(POLL).await;
    }
    Ok(Started::EarlyExit(EarlyExit {
        binary: binary.display().to_string(),
        stdout: String::from_utf8_lossy(&line).into_owned(),
        log: tail(&log, log_start),
    }))
}

/// Environment variables that the server inherits: those it reads, and `PATH` for wrapper scripts. Others are
/// removed because they may hold secrets, settings of other servers (`ETCD_…`, `LISTEN_FDS`) or libraries to
/// preload.
const VARIABLES: [&str; 6] = [
    "PATH",
    "CFGSTORE_LINKS",
    "CFGSTORE_SEED",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "RUST_BACKTRACE",
];
/// Prefix of notification secrets. They are not passed to a server of another user, who could read them in
/// `/proc`.
const SECRETS: &str = "CFGSTORE_SECRET_";

fn environment(
    all: impl Iterator<Item = (OsString, OsString)>,
    is_for_another_user: bool,
) -> impl Iterator<Item = (OsString, OsString)> {
    all.filter(move |(name, _)| {
        VARIABLES.iter().any(|known| name == known)
            || (!is_for_another_user && name.as_encoded_bytes().starts_with(SECRETS.as_bytes()))
    })
}

/// `cfgstored <version> serving: …`
fn is_serving_line(line: &[u8]) -> bool {
    line.starts_with(b"cfgstored ") && line.windows(9).any(|part| part == b" serving:")
}

/// Opens the log for appending and reading. It must not be reopened later: the directory's owner could
/// replace it with a file that only this process may read.
fn open_log(path: &Path) -> io::Result<File> {
    if path.metadata().is_ok_and(|found| found.len() > LOG_MAX_BYTES) {
        // A failed rotation must not prevent the start.
        let _ = std::fs::rename(path, path.with_file_name(cfgstore_os::data_dir::OLD_LOG));
    }
    OpenOptions::new()
        .create(true)
        .read(true)
        .append(true)
        .mode(0o600)
        .open(path)
}

/// Returns the last lines after offset `start`, or an empty string if the log is not seekable.
fn tail(log: &File, start: u64) -> String {
    let length = log.metadata().map_or(0, |found| found.len());
    let mut bytes = [0; LOG_TAIL_BYTES];
    let from = start.max(length.saturating_sub(LOG_TAIL_BYTES as u64));
    let read = log.read_at(&mut bytes, from).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes[..read]);
    let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_readiness_line_is_recognized() {
        assert!(is_serving_line(
            b"cfgstored 0.1.0 serving: data_dir=/x socket=/x/s"
        ));
        assert!(!is_serving_line(b"cfgstored 0.1.0"));
        assert!(!is_serving_line(b"serving:"));
    }

    #[test]
    fn a_large_log_is_rotated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, old) = (
            dir.path().join("cfgstored.log"),
            dir.path().join("cfgstored.log.old"),
        );
        for round in 0..2 {
            let large = vec![round; LOG_MAX_BYTES as usize + 1];
            std::fs::write(&path, &large).unwrap();
            assert_eq!(open_log(&path).unwrap().metadata().unwrap().len(), 0);
            assert_eq!(std::fs::read(&old).unwrap(), large);
        }
        std::fs::write(&path, "small").unwrap();
        assert_eq!(open_log(&path).unwrap().metadata().unwrap().len(), 5);
    }

    #[test]
    fn the_tail_omits_output_of_earlier_starts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        std::fs::write(&path, "old\n1\n\n2\n3\n4\n5\n6\n").unwrap();
        let log = open_log(&path).unwrap();
        assert_eq!(tail(&log, 4), "2\n3\n4\n5\n6");
        assert_eq!(tail(&log, 16), "");
    }
}
