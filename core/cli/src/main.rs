//! `cfgctl`, the command line of cfgstore.

mod arguments;
mod browse;
mod change;
mod change_sets;
mod completion;
mod doctor;
mod documents;
mod endpoint;
mod endpoints;
mod failure;
mod hints;
mod history;
mod hosts;
mod input;
mod keyring;
mod keys;
mod lease;
mod leased;
mod lock;
mod migrate;
mod mirror;
mod notify;
mod operate;
mod output;
mod paths;
mod progress;
mod protect;
mod releases;
mod retry;
mod schema;
mod security;
mod server_process;
mod services;
mod signals;
mod snapshot;
mod stop;
mod sys;
mod time;
mod tls;
mod ui;
mod users;
mod value;
mod zookeeper;

use std::process::ExitCode;
use std::time::Duration;

use cfgstore_client::{Address, Client, Options, Selection};
use clap::{CommandFactory, FromArgMatches};

use arguments::{Arguments, Command, Connection, SnapshotCommand, TlsCommand, ZookeeperCommand};
use failure::Failure;
use output::Output;

fn main() -> ExitCode {
    if let Some(code) = cfgstore_process::write_manuals_if_asked(Arguments::command, Some(completion::script))
    {
        return code;
    }
    if let Some(code) = completion::complete_if_asked() {
        return code;
    }
    let mut command = Arguments::command().version(cfgstore_process::version!());
    let arguments = Arguments::from_arg_matches(&command.get_matches_mut())
        .unwrap_or_else(|error| error.format(&mut command).exit());
    let mut output = Output::new(arguments.json);
    // One thread: a command waits for one thing at a time.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::new(&format!("cannot set up: {error}")).report(&output),
    };
    match runtime.block_on(run(arguments, &mut output)) {
        Ok(code) => code,
        Err(failure) => failure.report(&output),
    }
}

async fn run(arguments: Arguments, output: &mut Output) -> Result<ExitCode, Failure> {
    let connection = &match &arguments.command {
        // These use files and no store. A restore must not take its target from a file.
        Command::Tls(_) | Command::Snapshot(SnapshotCommand::Restore(_) | SnapshotCommand::Status { .. }) => {
            arguments.connection
        }
        Command::Browse(arguments::BrowseCommand::Completion { .. }) => arguments.connection,
        // It reports a broken settings file instead of failing on it.
        Command::Doctor(_) => arguments.connection,
        _ => with_host_settings(arguments.connection)?,
    };
    let done = match arguments.command {
        Command::Snapshot(command) => snapshot::run(connection, command, output).await,
        Command::Migrate(migrate) => migrate::run(connection, &migrate, output).await,
        Command::Zookeeper(ZookeeperCommand::Import(import)) => {
            zookeeper::import(connection, &import, output).await
        }
        Command::Mirror(command) => mirror::run(connection, command, output).await,
        Command::Notify(command) => notify::run(connection, command, output).await,
        Command::Service(command) => services::run(connection, command, output).await,
        Command::Schema(command) => schema::run(&connect_with_keyring(connection)?, command, output).await,
        Command::ChangeSet(command) => change_sets::run(connection, command, output).await,
        Command::Release(command) => releases::run(&connect(connection)?, command, output).await,
        Command::Protect(command) => protect::run(&connect(connection)?, command, output).await,
        Command::Auth(command) => users::auth(&connect(connection)?, command, output).await,
        Command::User(command) => {
            users::check_password_options(&command, &connection.security)?;
            users::user(&connect(connection)?, command, output).await
        }
        Command::Role(command) => users::role(&connect(connection)?, command, output).await,
        Command::Operate(command) => operate::run(connection, command, output).await,
        Command::Tls(TlsCommand::Init(init)) => tls::init(&init, output),
        Command::Status => {
            let client = connect_running(connection)?;
            let mut status = client.status().await?;
            let outdated = status.agent.as_ref().and_then(server_process::outdated_warning);
            status.warnings.extend(outdated);
            status.warnings.extend(tls::own_warnings(&client.options().tls));
            output.status(&status).map_err(Failure::from)
        }
        Command::Ui(ui) => ui::run(&connect_with_keyring(connection)?, &ui, output).await,
        Command::Stop(stop) => stop::run(connection, &stop, output).await,
        Command::Hosts => hosts::run(&connect_running(connection)?, output).await,
        Command::Metrics => {
            let page = connect_running(connection)?.metrics().await?;
            output.print(page.trim_end().to_owned(), serde_json::json!({ "metrics": page }))
        }
        Command::History(command) => return history::run(&connect(connection)?, command, output).await,
        Command::Documents(command) => {
            return documents::run(&connect_with_keyring(connection)?, command, output).await;
        }
        Command::Browse(command) => return browse::run(connection, command, output).await,
        Command::Change(command) => return change::run(connection, command, output).await,
        Command::Doctor(command) => return doctor::run(connection, command, output).await,
        Command::Keyring { prefix, command } => keyring::run(connection, &prefix, command, output).await,
        Command::Keys(command) => {
            return keys::run(&connect_with_keyring(connection)?, command, output).await;
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}

/// Applies the host's settings file, unless the arguments choose a store.
fn with_host_settings(mut connection: Connection) -> Result<Connection, Failure> {
    let own = Selection {
        endpoints: connection.endpoints.clone(),
        data_dir: connection.data_dir,
        ..Selection::default()
    };
    let selected = own.or_else(Selection::of_host)?;
    if connection.endpoints.trim().is_empty() {
        // A command reads once, so it needs no agent, and some commands must reach each member.
        connection.endpoints = selected.endpoints.trim_start_matches("agent:").to_owned();
    }
    connection.data_dir = selected.data_dir;
    connection.security.of_host = selected.security;
    Ok(connection)
}

/// Creates a client for --endpoints. It starts the embedded store if necessary, unless --no-start is given.
fn connect(connection: &Connection) -> Result<Client, Failure> {
    Ok(Client::new(options(connection, !connection.no_start)?)?)
}

/// Like `connect`, with the keyring for sealing and decrypting values.
fn connect_with_keyring(connection: &Connection) -> Result<Client, Failure> {
    let options = options(connection, !connection.no_start)?;
    Ok(Client::new(Options {
        keyring: keyring::live(connection)?,
        ..options
    })?)
}

/// Like `connect`, but never starts a server.
fn connect_running(connection: &Connection) -> Result<Client, Failure> {
    let options = options(connection, false)?;
    if matches!(options.address, Address::Embedded | Address::Agent(_)) && has_never_run(&options) {
        return Err(Failure::unreachable(format!(
            "no server has run in {} yet, and this command does not start one; start cfgstored, read or write \
             a key, or name another store with --data-dir or --endpoints",
            options.host_paths().data_dir().display()
        )));
    }
    Ok(Client::new(options)?)
}

/// A server leaves its lock file behind, so the client still waits for one that is restarting.
fn has_never_run(options: &Options) -> bool {
    let paths = options.host_paths();
    [paths.lock(), paths.socket()]
        .iter()
        .all(|path| matches!(path.try_exists(), Ok(false)))
}

fn options(connection: &Connection, autostart: bool) -> Result<Options, Failure> {
    let security = security::of_endpoints(&connection.security)?;
    options_for(connection, &connection.endpoints, security, autostart)
}

fn options_for(
    connection: &Connection,
    address: &str,
    (tls, credentials): security::Resolved,
    autostart: bool,
) -> Result<Options, Failure> {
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

/// The argument parser has already rejected negative and non-finite values.
fn seconds(seconds: f64) -> Duration {
    Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
}
