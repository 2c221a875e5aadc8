//! Creates the client through which a command reaches its store.
//!
//! The store is chosen by the command's connection options, or else by the host's settings file. Without endpoints it
//! is the embedded store: a server for this host alone, which the first client starts in the data directory. Endpoints
//! name the members (servers) of a cluster. With `agent:` before them, they name this host's agent: a server without a
//! store of its own, which keeps a local copy of that cluster's keys.

use std::io::{IsTerminal, stderr, stdin};
use std::path::Path;
use std::sync::{Arc, Once};

use cfgstore_client::host::HostPaths;
use cfgstore_client::seal::{Keyring, Source};
use cfgstore_client::{Address, Client, LiveKeyring, Options, RequireEndpoints, Selection, cause};
use cfgstore_os::container::is_in_container;
use cfgstore_os::data_dir::{AGENTS, read_host_role};
use cfgstore_site::host_server::StoreAccess;
pub use cfgstore_site::host_server::has_never_run;
use clap::ArgMatches;
use clap::parser::ValueSource;

use crate::arguments::Connection;
use crate::failure::Failure;
use crate::security;
use crate::time::seconds;

/// Applies the host's settings file, unless the arguments choose a store.
pub fn apply_host_settings(mut connection: Connection) -> Result<Connection, Failure> {
    let from_arguments = Selection {
        endpoints: connection.endpoints.clone(),
        data_dir: connection.data_dir,
        ..Selection::default()
    };
    let selected = from_arguments.completed(Selection::of_host)?;
    if connection.endpoints.trim().is_empty() {
        // Bypass the agent, by turning `agent:ADDRESSES` into `ADDRESSES`. A command reads only once, so a local copy
        // gains nothing, and some commands must reach each member.
        connection.endpoints = selected.endpoints.trim_start_matches("agent:").to_owned();
    }
    connection.data_dir = selected.data_dir;
    connection.security.of_host = selected.security;
    Ok(connection)
}

/// Lets --data-dir override `$CFGSTORE_ENDPOINTS`: if the two select different stores, this clears the endpoints.
/// Returns whether it did.
pub fn prefer_data_dir(connection: &mut Connection, matches: &ArgMatches) -> bool {
    let is_from_environment = matches.value_source("endpoints") == Some(ValueSource::EnvVariable);
    // `cfgctl mirror` starts this host's agent.
    let starts_agent = matches.subcommand_name() == Some("mirror");
    let overrides = is_from_environment && data_dir_conflicts_with_endpoints(connection, starts_agent);
    if overrides {
        connection.endpoints.clear();
    }
    overrides
}

/// Returns whether --data-dir and the endpoints are both set, and select different stores.
///
/// They conflict if the directory is for an embedded store. They agree if it is the directory of the server that the
/// endpoints lead to, such as this host's agent. `starts_agent` says that the command starts an agent.
fn data_dir_conflicts_with_endpoints(connection: &Connection, starts_agent: bool) -> bool {
    let endpoints = connection.endpoints.trim();
    if endpoints.is_empty() {
        return false;
    }
    let Some(dir) = &connection.data_dir else {
        return false;
    };

    // They agree if the endpoint is a socket in the directory, as with `--data-dir /data` and `unix:/data/socket`, or
    // if agents keep their folders in the directory. A directory that cannot be read counts as empty.
    let socket = endpoints.strip_prefix("unix:").map(Path::new);
    let has_socket = socket.is_some_and(|socket| socket.starts_with(dir));
    let mut entries = dir.read_dir().into_iter().flatten().filter_map(Result::ok);
    let has_agents = entries.any(|entry| {
        entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(AGENTS.as_bytes())
    });
    if has_socket || has_agents {
        return false;
    }

    // They conflict if the directory holds a store of its own.
    if read_host_role(dir).has_store {
        return true;
    }

    // The directory has no store. They agree if an agent is about to use it.
    if starts_agent || endpoints.starts_with("agent:") {
        return false;
    }

    // Every server leaves a lock file, so one without a store shows that an agent has run here. Only a directory that
    // certainly has no lock file is unused, and is taken for a new embedded store.
    matches!(HostPaths::new(dir).lock().try_exists(), Ok(false))
}

/// Creates a client for --endpoints. It starts the embedded store if necessary, unless --no-start is given.
pub fn connect(connection: &Connection) -> Result<Client, Failure> {
    build_client(connection, client_options(connection, !connection.no_start)?)
}

/// Creates the client. A `pin` ties it to one cluster: the client then follows that cluster's list of members, and
/// treats the servers of any other cluster as unreachable.
fn build_client(connection: &Connection, options: Options) -> Result<Client, Failure> {
    match connection.pin.clone() {
        Some(pin) => Ok(Client::pinned_to(options, pin)?),
        None => Ok(Client::new(options)?),
    }
}

/// Like `connect`, with the keyring, which has the keys to encrypt ("seal") and decrypt values.
pub fn connect_with_keyring(connection: &Connection) -> Result<Client, Failure> {
    let options = client_options(connection, !connection.no_start)?;
    let keyring = load_keyring(connection)?;
    build_client(connection, Options { keyring, ..options })
}

/// Like `connect`, but the client reads and writes values exactly as they are stored, so a sealed value stays
/// encrypted.
///
/// The client's options still carry the keyring, because warnings consult it, for example to tell whether a restored
/// value could be decrypted. The command works without it, so an invalid --keyring is ignored.
pub fn connect_as_stored(connection: &Connection) -> Result<Client, Failure> {
    Ok(connect_with_lazy_keyring(connection)?.as_stored())
}

/// Like `connect_with_keyring`, but loads the keyring only once a value needs it, and ignores an invalid --keyring.
pub fn connect_with_lazy_keyring(connection: &Connection) -> Result<Client, Failure> {
    let options = client_options(connection, !connection.no_start)?;
    let keyring = match keyring_source(connection) {
        Ok(Some(source)) => Some(Arc::new(LiveKeyring::new(source))),
        Ok(None) | Err(_) => None,
    };
    build_client(connection, Options { keyring, ..options })
}

/// Like `connect`, but never starts a server.
pub fn connect_without_starting(connection: &Connection) -> Result<Client, Failure> {
    let autostart = false;
    let options = client_options(connection, autostart)?;
    if matches!(options.address, Address::Embedded | Address::Agent(_)) && has_never_run(&options) {
        return Err(Failure::unreachable(
            cause!(
                "no server has run in {} yet, and this command does not start one",
                options.host_paths().data_dir().display()
            )
            .hint(
                "start cfgstored, read or write a key, or name another store with --data-dir or --endpoints",
            ),
        ));
    }
    Ok(Client::new(options)?)
}

/// Fails if the connection selects an embedded store that does not exist yet. A command would otherwise start an empty
/// one, which the user could take for their cluster.
pub fn require_store(connection: &Connection) -> Result<(), Failure> {
    let autostart = false;
    let options = client_options(&apply_host_settings(connection.clone())?, autostart)?;
    let dir = options.host_paths().data_dir().to_owned();
    if !matches!(options.address, Address::Embedded) {
        return Ok(());
    }
    if has_embedded_store(&options) {
        return Ok(());
    }
    let hint = "run this on a member, or save a cluster from here with `cfgctl snapshot save FILE`";
    Err(Failure::unreachable(
        cause!("this host has no store in {}", dir.display()).hint(hint),
    ))
}

/// Returns the part of a connection that the crate `cfgstore_site` needs to reach the store.
pub fn store_access(connection: &Connection) -> StoreAccess {
    let autostart = false;
    StoreAccess {
        options: client_options(connection, autostart).ok(),
        timeout: seconds(connection.timeout),
    }
}

/// Returns the client's options for the connection's endpoints. With `autostart`, the client may start a server.
pub fn client_options(connection: &Connection, autostart: bool) -> Result<Options, Failure> {
    let options = options_to_examine(connection, autostart)?;
    if autostart && would_create_unnamed_store(&options) {
        permit_new_store(options.host_paths().data_dir())?;
    }
    Ok(options)
}

/// Like [`client_options`], for a caller that only examines what a client would do, and so creates no store.
pub fn options_to_examine(connection: &Connection, autostart: bool) -> Result<Options, Failure> {
    let security = security::of_endpoints(&connection.security)?;
    client_options_for(connection, &connection.endpoints, security, autostart)
}

/// Like [`client_options`], for another address with its TLS settings and credentials.
pub fn client_options_for(
    connection: &Connection,
    address: &str,
    (tls, credentials): security::Resolved,
    autostart: bool,
) -> Result<Options, Failure> {
    // A host can forbid the embedded store. That applies only to a client that could start it, because an operator must
    // still be able to examine and stop a store that was started by accident.
    if autostart {
        RequireEndpoints::Auto.check(address, connection.data_dir.as_deref())?;
    }
    Ok(Options {
        address: Address::parse_with(address, &tls)?,
        tls,
        credentials,
        data_dir: connection.data_dir.clone(),
        autostart,
        call_timeout: seconds(connection.timeout),
        client_name: "cfgctl".to_owned(),
        ..Options::default()
    })
}

/// Fails, or tells the user, if starting this host's server would create a store in a directory that nobody has named.
pub fn check_new_store(connection: &Connection) -> Result<(), Failure> {
    let autostart = false;
    let options = client_options(connection, autostart)?;
    if !connection.no_start && would_create_unnamed_store(&options) {
        permit_new_store(options.host_paths().data_dir())?;
    }
    Ok(())
}

/// The value of `CFGSTORE_DATA_DIR` in `deploy/Dockerfile`.
const IMAGE_DATA_DIR: &str = "/var/lib/cfgstore";

/// Returns whether a client would create a store in the default data directory, which nobody has named.
fn would_create_unnamed_store(options: &Options) -> bool {
    let is_set = |variable| std::env::var_os(variable).is_some_and(|value| !value.is_empty());
    // Our image sets the variable for its server, so there it says nothing about a job that only runs cfgctl.
    let is_from_image = || options.host_paths().data_dir() == Path::new(IMAGE_DATA_DIR) && is_in_container();
    let is_named = options.data_dir.is_some() || (is_set("CFGSTORE_DATA_DIR") && !is_from_image());
    // With a join token, the server joins that cluster and creates no store.
    matches!(options.address, Address::Embedded)
        && !is_named
        && !is_set("CFGSTORE_JOIN_TOKEN")
        && !options.host_paths().belongs_to_service()
        && !has_embedded_store(options)
}

/// Returns whether a server has run in the data directory, or the files of a store are there.
fn has_embedded_store(options: &Options) -> bool {
    !has_never_run(options) || read_host_role(options.host_paths().data_dir()).has_store
}

/// Tells the user of a terminal that a store is created, and refuses a script. A job that has lost its token or its
/// endpoints would otherwise succeed on an empty store that nobody reads.
fn permit_new_store(dir: &Path) -> Result<(), Failure> {
    static NOTICE: Once = Once::new();
    // Either stream may be redirected in a typed command. Some CI services give their jobs a terminal.
    let is_in_ci =
        std::env::var_os("CI").is_some_and(|value| !matches!(value.to_str(), Some("" | "0" | "false")));
    if !is_in_ci && (stdin().is_terminal() || stderr().is_terminal()) {
        NOTICE.call_once(|| crate::stderr::say(&format!("creating a new store in {}", dir.display())));
        return Ok(());
    }
    let message = cause!(
        "no store is configured, and in a script or a CI job none is created in {}",
        dir.display()
    );
    Err(Failure::unreachable(message.hint(
        "to reach a cluster, set CFGSTORE_TOKEN or CFGSTORE_ENDPOINTS; to create a store on this host, name its \
         directory with --data-dir",
    )))
}

/// Returns the keyring given by --keyring. It is loaded immediately, so that errors appear before any
/// request.
pub fn load_keyring(connection: &Connection) -> Result<Option<Arc<LiveKeyring>>, Failure> {
    let Some(source) = keyring_source(connection)? else {
        return Ok(None);
    };
    let keyring = LiveKeyring::new(source);
    keyring.current()?;
    Ok(Some(Arc::new(keyring)))
}

/// Returns whether the client's keyring encrypts the values of `key`, which is a key of the store.
pub fn encrypts_key(client: &Client, key: impl AsRef<[u8]>) -> bool {
    loaded_keyring(client).is_some_and(|keyring| keyring.covers(key.as_ref()))
}

/// Returns the client's keyring, or `None` if it has none or the keyring cannot be read.
pub fn loaded_keyring(client: &Client) -> Option<Arc<Keyring>> {
    client.options().keyring.as_ref()?.for_reading()
}

/// Parses --keyring. An empty value, for example from the environment, counts as unset.
pub fn keyring_source(connection: &Connection) -> Result<Option<Source>, Failure> {
    let source = connection.keyring.as_ref().filter(|source| !source.is_empty());
    Ok(source.map(|source| Source::parse(source)).transpose()?)
}
