//! Finds the saved contexts, and decides which login a command uses.
//!
//! A context is a named login to a remote cluster, which `cfgctl login` saves in a folder below
//! `~/.config/cfgstore/contexts`. A CI job logs in with `$CFGSTORE_TOKEN` instead. A command without a login uses the
//! store that its options name, or else this host's.

mod wording;

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;

use cfgstore_join::{IdentityFolder, check_name};

use self::wording::ContextError;
use crate::arguments::Connection;
use crate::clients::require_store;
use crate::failure::Failure;
use crate::login::{Login, TOKEN_VARIABLE};
use crate::stderr;
use crate::time::seconds;

/// The built-in context: the store that this host's programs use.
pub const LOCAL_CONTEXT: &str = "local";
/// The file with the name of the current context.
pub const CURRENT_CONTEXT_FILE: &str = ".current";

/// The value of `$CFGSTORE_DATA_DIR` in cfgstore's container image. It does not count as the user's choice of a store,
/// so that a CI job in that image can still log in with a token.
const IMAGE_DATA_DIR: &str = "/var/lib/cfgstore";

/// Returns an environment variable, unless it is empty.
fn non_empty_var(name: &str) -> Option<String> {
    Some(std::env::var_os(name)?.to_string_lossy().into_owned()).filter(|value| !value.is_empty())
}

/// Returns the name of an environment variable that chooses a store, and so takes precedence over the current context.
pub fn overriding_variable() -> Option<String> {
    let names =
        ["CONTEXT", "TOKEN", "ENDPOINTS", "DATA_DIR", "CONFIG"].map(|suffix| format!("CFGSTORE_{suffix}"));
    names.into_iter().find(|name| non_empty_var(name).is_some())
}

/// Returns the directory that has a folder for each context.
pub fn contexts_dir() -> Result<PathBuf, Failure> {
    let dir_in = |name| Some(PathBuf::from(std::env::var_os(name)?)).filter(|dir| dir.is_absolute());
    let config_dir = dir_in("XDG_CONFIG_HOME").or_else(|| Some(dir_in("HOME")?.join(".config")));
    Ok(config_dir
        .ok_or(ContextError::NoHomeDirectory)?
        .join("cfgstore/contexts"))
}

/// Returns the name of the context that commands use by default.
pub fn current_context() -> Option<String> {
    let text = fs::read_to_string(contexts_dir().ok()?.join(CURRENT_CONTEXT_FILE)).ok()?;
    Some(text.trim().to_owned())
}

/// Returns the names of the saved contexts, and [`LOCAL_CONTEXT`]. An unreadable directory counts as empty.
pub fn list_names() -> std::collections::BTreeSet<String> {
    let directory = contexts_dir().ok().and_then(|root| fs::read_dir(root).ok());
    let entries = directory.into_iter().flatten().filter_map(Result::ok);
    let names = entries.flat_map(|entry| entry.file_name().into_string());
    names
        .filter(|name| load_login(name).is_ok())
        .chain([LOCAL_CONTEXT.into()])
        .collect()
}

/// Returns the login of a saved context. Fails if there is none with this name.
pub fn load_login(name: &str) -> Result<Login, Failure> {
    let folder = IdentityFolder(contexts_dir()?.join(name));
    if check_name(name).is_err() || !folder.has_node() {
        return Err(ContextError::UnknownContext { name }.into());
    }
    Ok(Login {
        folder,
        name: name.to_owned(),
        token: None,
    })
}

/// The options and environment variables with which the user has chosen a store.
struct StoreChoice {
    /// The context from --context or `$CFGSTORE_CONTEXT`.
    context: Option<String>,
    /// `$CFGSTORE_TOKEN`, unless --context overrides it.
    token: Option<OsString>,
    has_endpoints: bool,
    /// Whether endpoints or a data directory name a store directly, without a login.
    names_store: bool,
}

impl StoreChoice {
    fn from_connection(connection: &Connection) -> StoreChoice {
        let token = if connection.context_name.is_none() {
            std::env::var_os(TOKEN_VARIABLE)
        } else {
            None
        };
        let has_endpoints = !connection.endpoints.trim().is_empty();
        let data_dir = non_empty_var("CFGSTORE_DATA_DIR").filter(|dir| dir != IMAGE_DATA_DIR);
        StoreChoice {
            context: connection
                .context_name
                .clone()
                .or(non_empty_var("CFGSTORE_CONTEXT")),
            token,
            has_endpoints,
            names_store: has_endpoints || connection.data_dir.is_some() || data_dir.is_some(),
        }
    }

    fn names_remote_context(&self) -> bool {
        self.context.as_ref().is_some_and(|name| name != LOCAL_CONTEXT)
    }
}

/// Returns the login for a command and its subcommand, or `None` if the command runs without one.
fn choose_login(connection: &Connection, command: [&str; 2]) -> Result<Option<Login>, Failure> {
    let choice = StoreChoice::from_connection(connection);
    match command {
        ["login", _] if connection.context_name.is_some() => Err(ContextError::ContextOptionForLogin.into()),

        // These commands ignore every login.
        ["doctor", _] if connection.context_name.is_none() => Ok(None),
        ["login" | "context" | "tls" | "completion", _] => Ok(None),
        ["cluster", "init"] | ["snapshot", "restore" | "status"] => Ok(None),

        // These commands act on this host's files or server.
        [
            "join" | "leave" | "start-fresh" | "backup" | "stop" | "doctor" | "mirror",
            _,
        ]
        | ["ui", "enable" | "disable"]
        | ["env", "link" | "unlink" | "links" | "override"]
        | ["cluster", "create"]
        | [
            "service",
            "register" | "deregister" | "heartbeat" | "maintain" | "local",
        ] => {
            check_host_command(connection, command[0], &choice)?;
            Ok(None)
        }

        _ => login_for_choice(choice),
    }
}

/// Checks the login options of a command that works only on this host. Fails if the user has named a remote context, or
/// for some commands if a token is set. Otherwise it prints a note if a login is ignored that other commands would use.
fn check_host_command(connection: &Connection, command: &str, choice: &StoreChoice) -> Result<(), Failure> {
    let refuses_token = ["backup", "service", "mirror"].contains(&command);
    if choice.names_remote_context() || (choice.token.is_some() && refuses_token) {
        return Err(ContextError::CommandIsLocal.into());
    }
    // No note is needed if the user has chosen the store explicitly, or for `join`, which is plainly about this host.
    if choice.names_store || choice.context.is_some() || command == "join" {
        return Ok(());
    }

    let default_context =
        current_context().filter(|name| name != LOCAL_CONTEXT && overriding_variable().is_none());
    let ignored_login = match (&choice.token, default_context) {
        (Some(_), _) => format!("${TOKEN_VARIABLE}"),
        (None, Some(name)) => format!("the context {name:?}"),
        (None, None) => return Ok(()),
    };
    stderr::say(&format!(
        "note: this command acts on this host, not on {ignored_login}"
    ));

    // `mirror` would start an empty store, which the user could take for that of the login.
    if command == "mirror" {
        require_store(connection)?;
    }
    Ok(())
}

/// Returns the login for a command that can work on any store. Fails if the user has named two stores.
fn login_for_choice(choice: StoreChoice) -> Result<Option<Login>, Failure> {
    let names_login = choice.names_remote_context() || choice.token.is_some();
    // Even the context `local` contradicts endpoints, although it may be combined with a data directory.
    let has_context_and_endpoints = choice.has_endpoints && choice.context.is_some();
    if (choice.names_store && names_login) || has_context_and_endpoints {
        return Err(ContextError::LoginAndStoreNamed.into());
    }

    match (choice.context, choice.token) {
        (Some(_), Some(_)) => Err(ContextError::ContextAndTokenSet.into()),
        // An empty token is an error too. A CI job that lacks its secret would otherwise deploy to an embedded store.
        (None, Some(token)) => Login::from_token(token.as_encoded_bytes())
            .map(Some)
            .map_err(|error| Failure::from(error).explained(TOKEN_VARIABLE)),
        // Any explicit choice of a store outranks the current context.
        (None, None) if choice.names_store || overriding_variable().is_some() => Ok(None),
        (context, None) => {
            let name = context
                .or_else(current_context)
                .filter(|name| name != LOCAL_CONTEXT);
            name.as_deref().map(load_login).transpose()
        }
    }
}

/// Points `connection` at the login that a command and its subcommand use, if any. A task then renews the login's
/// certificate for as long as the command runs.
pub async fn apply_login(connection: &mut Connection, command: [&str; 2]) -> Result<Option<Login>, Failure> {
    let login = choose_login(connection, command)?;
    if let Some(login) = &login {
        connection.endpoints = login.refresh_and_load(seconds(connection.timeout)).await?.urls();
        connection.security.of_context = Some(login.folder.tls());

        // A pin is a shared list of the cluster's servers, which the renewing task keeps current. It lets a running
        // command move to servers that have joined since its start. Only `watch` gets one, because a pin costs a call
        // for each connection, and leaves the retries to the caller.
        connection.pin = (command[0] == "watch").then(Default::default);
        tokio::spawn(
            login
                .clone()
                .keep_renewed(connection.pin.clone().unwrap_or_default()),
        );
    }
    Ok(login)
}
