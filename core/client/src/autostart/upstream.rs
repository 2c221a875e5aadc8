//! When a client starts the host's server, `cfgstored`, this file adds to the command which cluster that server
//! follows, and how it logs in.
//!
//! Passwords and tokens go through a pipe, because `/proc` shows a process's arguments and variables.

use std::io::{self, Write};
use std::path::PathBuf;
use std::process::Command;

use crate::error::{Error, ErrorKind, Result};
use crate::settings::credentials::{Credentials, Password, Secret, TlsOptions};
use crate::settings::join_token;

/// Makes the server an agent, which forwards the host's requests to these members of a cluster.
pub fn pass_members(
    command: &mut Command,
    members: &[String],
    tls: &TlsOptions,
    login: Option<&Credentials>,
) -> Result<()> {
    command.arg("--endpoints").arg(members.join(","));

    for (flag, file) in [
        ("--cacert", &tls.ca_file),
        ("--cert", &tls.cert_file),
        ("--key", &tls.key_file),
    ] {
        if let Some(file) = file {
            command
                .arg(flag)
                .arg(std::path::absolute(file).map_err(start_error(flag))?);
        }
    }
    command.args(tls.server_name.iter().map(|name| format!("--server-name={name}")));
    command.args(tls.skip_verify.then_some("--insecure-skip-tls-verify"));

    if let Some(Credentials { user, password }) = login {
        // The password is read even if only its file is passed on, so an unreadable file fails here.
        let secret = password.read()?;
        command.arg(format!("--user={user}"));
        if let Some(file) = shareable_file(password) {
            command.arg("--password-file").arg(file);
        } else {
            let stdin = pipe_containing(secret.expose()).map_err(start_error("password"))?;
            command.arg("--password-file=-").stdin(stdin);
        }
    }
    Ok(())
}

/// Makes the server join with this token, which may be wrapped over several lines.
pub fn pass_token(command: &mut Command, token: &Secret) -> Result<()> {
    let line = String::from_iter(token.expose().split_whitespace());
    command.stdin(pipe_containing(&line).map_err(start_error("join token"))?);
    command.env(join_token::FILE_VARIABLE, join_token::PIPED);
    Ok(())
}

/// Returns a function that turns an I/O error about `what` into the error of the start.
fn start_error(what: &str) -> impl Fn(io::Error) -> Error {
    move |error| {
        Error::new(
            ErrorKind::Unavailable,
            format!("cannot start cfgstored: {what}: {error}"),
        )
    }
}

/// Returns the password's file if another process can read it again, and thus follow a change of the password.
fn shareable_file(password: &Password) -> Option<PathBuf> {
    let Password::File(path) = password else {
        return None;
    };
    let path = std::path::absolute(path).ok()?;
    // These paths name this process's own descriptors, and would mean something else in the server.
    let is_descriptor = ["/dev/stdin", "/dev/fd", "/proc"]
        .iter()
        .any(|prefix| path.starts_with(prefix));
    (path.is_file() && !is_descriptor).then_some(path)
}

/// Returns a pipe from which `line` can be read.
fn pipe_containing(line: &str) -> io::Result<io::PipeReader> {
    // A longer write could block, because nothing reads yet.
    if line.len() >= libc::PIPE_BUF || line.contains(['\r', '\n']) {
        return Err(io::Error::other("it must be one line of less than 4,096 bytes"));
    }
    let (reader, mut writer) = io::pipe()?;
    writeln!(writer, "{line}")?;
    Ok(reader)
}
