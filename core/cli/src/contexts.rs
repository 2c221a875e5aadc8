//! Finds the saved contexts, and decides which login a command uses.

use std::fs;
use std::path::PathBuf;

use cfgstore_join::{Folder, check_name};

use crate::arguments::Connection;
use crate::clients::require_store;
use crate::failure::Failure;
use crate::login::{Login, TOKEN_VARIABLE};
use crate::stderr;
use crate::time::seconds;

/// The built-in context: the store that this host's programs use.
pub const LOCAL: &str = "local";
/// The file with the name of the current context.
pub const CURRENT: &str = ".current";

fn variable(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned()).filter(|value| !value.is_empty())
}

pub fn overriding_variable() -> Option<String> {
    let names = ["CONTEXT", "TOKEN", "ENDPOINTS", "DATA_DIR", "CONFIG"].map(|it| format!("CFGSTORE_{it}"));
    names.into_iter().find(|name| variable(name).is_some())
}

pub fn root() -> Result<PathBuf, Failure> {
    let dir = |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|dir| dir.is_absolute());
    let dir = dir("XDG_CONFIG_HOME").or_else(|| Some(dir("HOME")?.join(".config")));
    let missing = || Failure::invalid("contexts need $HOME; set CFGSTORE_TOKEN instead in CI".to_owned());
    Ok(dir.ok_or_else(missing)?.join("cfgstore/contexts"))
}

pub fn current() -> Option<String> {
    let text = fs::read_to_string(root().ok()?.join(CURRENT)).ok()?;
    Some(text.trim().to_owned())
}

pub fn names() -> std::collections::BTreeSet<String> {
    let entries = root().into_iter().flat_map(fs::read_dir).flatten().flatten();
    let names = entries.flat_map(|entry| entry.file_name().into_string());
    names
        .filter(|it| saved(it).is_ok())
        .chain([LOCAL.into()])
        .collect()
}

pub fn saved(name: &str) -> Result<Login, Failure> {
    let (folder, name, token) = (Folder(root()?.join(name)), name.to_owned(), None);
    if check_name(&name).is_err() || !folder.has_node() {
        let message = format!("no login is saved as {name:?}; see `cfgctl context list` and `context use`");
        return Err(Failure::invalid(message));
    }
    Ok(Login { folder, name, token })
}

fn choose(connection: &Connection, command: [&str; 2]) -> Result<Option<Login>, Failure> {
    let refuse = |message: &str| Err(Failure::invalid(message.to_owned()));
    let named = connection.context_name.clone().or(variable("CFGSTORE_CONTEXT"));
    let token = std::env::var_os(TOKEN_VARIABLE).filter(|_| connection.context_name.is_none());
    let is_remote = named.as_ref().is_some_and(|name| name != LOCAL);
    let has_endpoints = !connection.endpoints.trim().is_empty();
    // The image, in which a CI job may run, sets this one.
    let data_dir = variable("CFGSTORE_DATA_DIR").filter(|dir| dir != "/var/lib/cfgstore");
    let has_store = has_endpoints || connection.data_dir.is_some() || data_dir.is_some();
    match command {
        ["login", _] if connection.context_name.is_some() => refuse("name a new context with --name"),
        ["doctor", _] if connection.context_name.is_none() => Ok(None),
        ["login" | "context" | "tls" | "completion", _] => Ok(None),
        ["cluster", "init"] | ["snapshot", "restore" | "status"] => Ok(None),
        ["join" | "leave" | "backup" | "stop" | "doctor" | "mirror", _]
        | ["ui", "enable" | "disable"]
        | ["env", "link" | "unlink" | "links" | "override"]
        | ["cluster", "create"]
        | [
            "service",
            "register" | "deregister" | "heartbeat" | "maintain" | "local",
        ] => match is_remote || token.is_some() && ["backup", "service", "mirror"].contains(&command[0]) {
            true => refuse(
                "this command works only on this host; remove --context, $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN",
            ),
            false if has_store || named.is_some() || command[0] == "join" => Ok(None),
            false => {
                let context = current().filter(|name| name != LOCAL && overriding_variable().is_none());
                let context = context.map(|name| format!("the context {name:?}"));
                let login = token.map(|_| format!("${TOKEN_VARIABLE}")).or(context);
                login
                    .inspect(|it| stderr::say(&format!("note: this command acts on this host, not on {it}")))
                    .filter(|_| command[0] == "mirror")
                    .map_or(Ok(None), |_| require_store(connection).map(|()| None))
            }
        },
        _ if (has_store && (is_remote || token.is_some())) || (has_endpoints && named.is_some()) => refuse(
            "two stores are named; use either a context or $CFGSTORE_TOKEN, or else --endpoints, --data-dir, \
             $CFGSTORE_ENDPOINTS and $CFGSTORE_DATA_DIR",
        ),
        _ => match (named, token) {
            (Some(_), Some(_)) => refuse("both $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN are set; unset one"),
            // An empty token is an error too: a job that lacks its secret must not deploy to a private store.
            (None, Some(token)) => Login::of_token(token.as_encoded_bytes())
                .map(Some)
                .map_err(|error| Failure::from(error).explained(TOKEN_VARIABLE)),
            (None, None) if has_store || overriding_variable().is_some() => Ok(None),
            (named, None) => {
                let name = named.or_else(current).filter(|name| name != LOCAL);
                name.as_deref().map(saved).transpose()
            }
        },
    }
}

/// Points `connection` at the login that a command and its subcommand use, if any, and keeps that current.
pub async fn apply(connection: &mut Connection, command: [&str; 2]) -> Result<Option<Login>, Failure> {
    let login = choose(connection, command)?;
    if let Some(login) = &login {
        connection.endpoints = login.open(seconds(connection.timeout)).await?.urls();
        connection.security.of_context = Some(login.folder.tls());
        // A pin costs a call for each connection, and leaves the retries to the caller.
        connection.pin = (command[0] == "watch").then(Default::default);
        tokio::spawn(login.clone().maintain(connection.pin.clone().unwrap_or_default()));
    }
    Ok(login)
}
