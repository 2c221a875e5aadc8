//! Finds the join token in a process's environment: in `CFGSTORE_JOIN_TOKEN`, or in the file that
//! `CFGSTORE_JOIN_TOKEN_FILE` names.
//!
//! A client passes the token to the host's server when it starts that, and the server joins the token's cluster. A
//! process with a token must never end up with a private store, or with another cluster.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use cfgstore_os::container::{explain_unreadable, secret_advice};

use crate::error::{Error, Result};
use crate::message::Message;
use crate::settings::credentials::Secret;
use crate::settings::environment::variable;
use crate::settings::host::{HostPaths, path_from_env};
use crate::settings::token::{Kind, Token};
use crate::settings::wording::SelectionError;

/// The variable with the token.
pub const VARIABLE: &str = "CFGSTORE_JOIN_TOKEN";
/// The variable that names a file with the token.
pub const FILE_VARIABLE: &str = "CFGSTORE_JOIN_TOKEN_FILE";
/// With this value of [`FILE_VARIABLE`], a client tells the server that it starts to read the token from standard input.
pub const PIPED: &str = "-";
const MAX_FILE_BYTES: u64 = 16 << 10;

/// The token that the environment had when [`capture`] was called.
static CAPTURED: OnceLock<Option<ConfiguredToken>> = OnceLock::new();
/// Set once [`ignore`] has been called.
static IGNORED: OnceLock<()> = OnceLock::new();

/// A token that the environment names.
#[derive(Clone)]
struct ConfiguredToken {
    /// The token, or why it is unusable.
    token: Result<Secret>,
    /// The file from which it was read, unless the variable has the token itself.
    file: Option<PathBuf>,
}

/// Saves the token in memory. A web server's main process calls this before it forks its workers, which lack its
/// environment variables and may be unable to read the token's file.
pub fn capture() {
    CAPTURED.get_or_init(token_from_env);
}

/// Makes this process act as if it had no token.
pub fn ignore() {
    IGNORED.get_or_init(|| ());
}

/// Returns whether this process has a token, even an unusable one. It reads no file.
pub fn is_set() -> bool {
    let is_captured = matches!(CAPTURED.get(), Some(Some(_)));
    IGNORED.get().is_none()
        && (is_captured || variable(VARIABLE).is_some() || path_from_env(FILE_VARIABLE).is_some())
}

/// Returns the token. A file is read again, because its token may have been replaced. `None` means that the process has
/// no token, and an error that its token is unusable.
pub fn read() -> Option<Result<Secret>> {
    let captured = CAPTURED.get().cloned().flatten();
    let current = token_from_env();
    if !is_set() {
        return None;
    }

    match (current, captured) {
        // Apache's workers have the variable, but lack the permission with which their parent has read the file.
        (Some(current), Some(captured)) if current.token.is_err() && current.file == captured.file => {
            Some(captured.token)
        }
        (Some(current), _) => Some(current.token),
        // The variables are gone, as in a web server's worker. The captured file may still have a newer token.
        (None, Some(captured)) => match captured.file.as_deref().map(read_file) {
            Some(Ok(newest)) => Some(Ok(newest)),
            _ => Some(captured.token),
        },
        (None, None) => None,
    }
}

fn token_from_env() -> Option<ConfiguredToken> {
    match (variable(VARIABLE), path_from_env(FILE_VARIABLE)) {
        (Some(text), _) if !text.is_empty() => Some(ConfiguredToken {
            token: Ok(Secret::new(text.to_string_lossy())),
            file: None,
        }),
        (_, Some(file)) => Some(ConfiguredToken {
            token: read_file(&file),
            file: Some(file),
        }),
        // An empty variable is an error, because a container that lacks its secret must not start a private store.
        (Some(_), None) => Some(ConfiguredToken {
            token: Err(SelectionError::EmptyJoinToken.into()),
            file: None,
        }),
        (None, None) => None,
    }
}

fn read_file(path: &Path) -> Result<Secret> {
    // The message does not show the path, because somebody may have put the token itself into this variable.
    let read_error =
        |why: Message| Error::invalid(cause!("cannot read the file in {FILE_VARIABLE}").because(why));
    let mut bytes = Vec::new();
    // A named pipe must not block the program.
    cfgstore_os::open_nonblocking(path)
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes))
        .map_err(|error| read_error(Message::ending_in(&explain_unreadable(&error), &secret_advice())))?;

    let text = cfgstore_common::text::decode(&bytes)
        .map_err(|error| read_error(Message::ending_in(&error.cause, error.cause.hint())))?;
    if text.is_empty() {
        return Err(read_error(
            cause!("it has no token").hint("save one from `cfgctl token create` there"),
        ));
    }
    Ok(Secret::new(text))
}

/// Returns this process's token if it is for another cluster than the one that the host has joined, which means that
/// they share neither a CA nor a member. A token of the kind `User`, which logs a person in, is never returned. This
/// reads only local files, so it also works during an outage.
pub fn of_other_cluster(paths: &HostPaths) -> Option<Token> {
    // The file lists the host's cluster by token ids, members' addresses and CA fingerprints, one on each line.
    let known = read_file(&paths.data_dir().join(cfgstore_os::data_dir::KNOWN_CLUSTERS)).ok()?;
    let secret = read()?.ok()?;
    let token = Token::parse(secret.expose().as_bytes()).ok()?;
    if token.kind == Kind::User || token.is_listed_in(known.expose()) || !paths.has_joined() {
        return None;
    }
    Some(token)
}

/// Checks the server that has answered a process with a token. Fails if that server has a private store, or belongs to
/// another cluster.
pub(crate) fn check_joined(paths: &HostPaths) -> Result<()> {
    if let Some(token) = of_other_cluster(paths) {
        return Err(SelectionError::ServerInOtherCluster {
            endpoints: &token.endpoints,
            data_dir: paths.data_dir(),
        }
        .into());
    }

    // A server without any store is still joining, and until then serves the initial values that it was given.
    let role = cfgstore_os::data_dir::read_host_role(paths.data_dir());
    if role.has_store && !role.has_joined {
        return Err(SelectionError::ServerHasPrivateStore {
            data_dir: paths.data_dir(),
        }
        .into());
    }
    Ok(())
}
