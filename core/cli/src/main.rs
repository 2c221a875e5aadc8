//! `cfgctl`, the command line of cfgstore.

mod arguments;
mod documents;
mod endpoint;
mod endpoints;
mod failure;
mod history;
mod hosts;
mod keyring;
mod lease;
mod lock;
mod migrate;
mod mirror;
mod notify;
mod operate;
mod output;
mod paths;
mod retry;
mod schema;
mod security;
mod server_process;
mod signals;
mod snapshot;
mod stop;
mod sys;
mod time;
mod tls;
mod users;
mod value;
mod zookeeper;

use std::process::ExitCode;
use std::time::Duration;

use cfgstore_client::{
    Address, Client, DeleteOptions, Error, Options, PutOptions, Range, Selection, WatchOptions,
};
use clap::{CommandFactory, FromArgMatches};

use arguments::{Arguments, Command, Connection, KeysCommand, SnapshotCommand, TlsCommand, ZookeeperCommand};
use failure::Failure;
use hosts::Waiter;
use output::Output;

fn main() -> ExitCode {
    if let Some(code) = cfgstore_process::write_manuals_if_asked(Arguments::command) {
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
        Command::Schema(command) => schema::run(&connect_with_keyring(connection)?, command, output).await,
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
        Command::Keyring { prefix, command } => keyring::run(connection, &prefix, command, output).await,
        Command::Keys(command) => return keys(&connect_with_keyring(connection)?, command, output).await,
    };
    done.map(|()| ExitCode::SUCCESS)
}

async fn keys(client: &Client, command: KeysCommand, output: &mut Output) -> Result<ExitCode, Failure> {
    match command {
        KeysCommand::Get { key, rev, from, .. } if !from.layers.is_empty() => {
            paths::get(client, &key, rev.unwrap_or(0), from, output).await?;
        }
        KeysCommand::Set { target, value } => {
            paths::write(client, target, Some(value::read(&value)?), output).await?;
        }
        KeysCommand::Unset(target) => paths::write(client, target, None, output).await?,
        KeysCommand::Get {
            key,
            prefix,
            rev,
            limit,
            keys_only,
            ..
        } => {
            let mut range = if prefix {
                Range::prefix(&key)
            } else {
                Range::key(&key)
            };
            range = range.revision(rev.unwrap_or(0)).limit(limit.unwrap_or(0));
            if keys_only {
                range = range.keys_only();
            }
            let found = client.range(&range).await?;
            if prefix {
                output.range(&found, keys_only)?;
                if found.kvs.iter().any(|kv| kv.unopened.is_some()) {
                    return Ok(Failure::code_of_unopened());
                }
            } else {
                let kv = found.kvs.first().ok_or_else(|| Failure::not_found(&key))?;
                if let Some(error) = &kv.unopened {
                    return Err(Error::clone(error).into());
                }
                output.value(kv, keys_only)?;
            }
        }
        KeysCommand::Put {
            key,
            value,
            if_revision,
            if_absent,
            ttl,
            comment,
            wait,
        } => {
            let value = value::read(&value)?;
            let json_error = value::json_error(&value);
            let if_revision = if if_absent { Some(0) } else { if_revision };
            let waiter = Waiter::prepare(client, &Range::key(&key), &wait).await?;
            let revision = client
                .put(
                    &key,
                    value,
                    &PutOptions {
                        if_revision,
                        comment,
                        ttl: ttl.map(seconds),
                        ..PutOptions::default()
                    },
                )
                .await?;
            if let Some(error) = json_error {
                eprintln!("cfgctl: warning: the value was stored, but it is not valid JSON: {error}");
            }
            paths::warn_if_shadowing(client, &key).await;
            // A closed output ends the command successfully, so it must not skip the wait.
            let printed = output.written(revision);
            if let Some(waiter) = waiter {
                waiter.wait(revision, output).await?;
            }
            printed?;
        }
        KeysCommand::Del {
            key,
            if_revision,
            comment,
        } => {
            let options = DeleteOptions { if_revision, comment };
            let deleted = client.delete(&key, &options).await?;
            if !deleted.deleted {
                return Err(Failure::not_found(&key));
            }
            output.written(deleted.revision)?;
        }
        KeysCommand::Watch {
            key,
            prefix,
            from_revision,
            max_changes,
        } => {
            let options = if prefix {
                WatchOptions::prefix(&key)
            } else {
                WatchOptions::key(&key)
            };
            let mut watch = client.watch(options.from_revision(from_revision.unwrap_or(0)))?;
            let mut left = max_changes.unwrap_or(u64::MAX);
            while left > 0 {
                for change in watch
                    .next()
                    .await?
                    .changes
                    .iter()
                    .take(left.try_into().unwrap_or(usize::MAX))
                {
                    output.change(change)?;
                    left -= 1;
                }
            }
        }
        KeysCommand::Lock {
            name,
            ttl,
            wait,
            command,
        } => {
            let options = cfgstore_client::LockOptions {
                ttl: seconds(ttl),
                wait: seconds(wait),
            };
            return lock::run(client, &name, &options, &command, output).await;
        }
    }
    Ok(ExitCode::SUCCESS)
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
    let paths = options.host_paths();
    // A server leaves its lock file behind, so the client still waits for one that is restarting.
    let is_unused = || {
        [paths.lock(), paths.socket()]
            .iter()
            .all(|path| matches!(path.try_exists(), Ok(false)))
    };
    if matches!(options.address, Address::Embedded | Address::Agent(_)) && is_unused() {
        return Err(Failure::unreachable(format!(
            "no server has run in {} yet, and this command does not start one; start cfgstored, read or write \
             a key, or name another store with --data-dir or --endpoints",
            paths.data_dir().display()
        )));
    }
    Ok(Client::new(options)?)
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
