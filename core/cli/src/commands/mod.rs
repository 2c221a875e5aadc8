//! Dispatches the command line. Each command or family of commands has a module. None imports another: shared code
//! belongs in `steps` or below.

mod backup;
mod browse;
mod change;
mod change_sets;
mod cluster_status;
mod console;
mod doctor;
mod documents;
pub mod entrypoint;
mod env;
mod flags;
mod history;
mod hosts;
mod invite;
mod join;
mod keyring;
mod keys;
mod login;
mod migrate;
mod mirror;
mod notify;
mod operate;
mod promote;
mod protect;
mod releases;
mod schema;
mod services;
mod snapshot;
mod start_fresh;
mod status;
mod stop;
mod tls;
mod token;
mod ui;
mod users;
mod zookeeper;

use std::process::ExitCode;

use crate::arguments::{
    Arguments, BrowseCommand, ClusterCommand, Command, SnapshotCommand, TlsCommand, ZookeeperCommand,
};
use crate::clients::{apply_host_settings, connect, connect_with_keyring, connect_without_starting};
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(arguments: Arguments, output: &mut Output) -> Result<ExitCode, Failure> {
    // Most commands apply the host's settings file, which may choose the store. The first four arms are the exceptions.
    let connection = &match &arguments.command {
        // These use files and no store. A restore must take its data directory from the arguments, and not from the
        // settings.
        Command::Tls(_) | Command::Snapshot(SnapshotCommand::Restore(_) | SnapshotCommand::Status { .. }) => {
            arguments.connection
        }
        Command::Cluster(ClusterCommand::Init(_)) | Command::Browse(BrowseCommand::Completion { .. }) => {
            arguments.connection
        }
        Command::Login { .. } | Command::Context(_) => arguments.connection,
        // `doctor` reports a broken settings file instead of failing on it.
        Command::Doctor(_) => arguments.connection,
        _ => apply_host_settings(arguments.connection)?,
    };

    // Most commands yield `Ok(())` for success. Those that `return` here choose their own exit code.
    let done = match arguments.command {
        Command::Snapshot(command) => snapshot::run(connection, command, output).await,
        Command::Backup(command) => return backup::run(connection, command, output).await,
        Command::Migrate(migrate) => migrate::run(connection, &migrate, output).await,
        Command::Zookeeper(ZookeeperCommand::Import(import)) => {
            zookeeper::import(connection, &import, output).await
        }
        Command::Mirror(command) => mirror::run(connection, command, output).await,
        Command::Notify(command) => notify::run(connection, command, output).await,
        Command::Service(command) => services::run(connection, command, output).await,
        Command::Schema(command) => schema::run(connection, command, output).await,
        Command::ChangeSet(command) => change_sets::run(connection, command, output).await,
        Command::Release(command) => releases::run(&connect(connection)?, command, output).await,
        Command::Protect(command) => protect::run(&connect(connection)?, command, output).await,
        Command::Auth(command) => users::auth(connection, command, output).await,
        Command::User(command) => {
            users::check_password_options(&command, &connection.security)?;
            users::user(&connect(connection)?, command, output).await
        }
        Command::Invite(command) => invite::run(&connect(connection)?, command, output).await,
        Command::Role(command) => users::role(&connect(connection)?, command, output).await,
        Command::Operate(command) => operate::run(connection, command, output).await,
        Command::Tls(TlsCommand::Init(init)) => tls::init(&init, output),
        Command::Cluster(ClusterCommand::Init(init)) => tls::cluster::init(&init, output),
        Command::Cluster(ClusterCommand::Create(create)) => join::create(connection, create, output).await,
        Command::Cluster(ClusterCommand::Remove { name }) => {
            join::remove(&connect(connection)?, name, output).await
        }
        Command::Cluster(ClusterCommand::RotateCa) => join::rotate_ca(&connect(connection)?, output).await,
        Command::Leave { force, yes } => join::leave(connection, force, yes, output).await,
        Command::StartFresh => start_fresh::run(connection, output).await,
        Command::Join(arguments) => join::join(connection, arguments, output).await,
        Command::Login { token, name } => login::login(token.as_ref(), &name, output).await,
        Command::Context(command) => login::context(command, output),
        Command::Token(command) => token::run(&connect(connection)?, command, output).await,
        Command::Status => status::run(&connect_without_starting(connection)?, output).await,
        Command::Ui {
            command: Some(command),
            ..
        } => console::run(connection, command, output).await,
        Command::Ui { ui, .. } => ui::run(&connect_with_keyring(connection)?, &ui, output).await,
        Command::Stop(stop) => stop::run(connection, &stop, output).await,
        Command::Hosts => hosts::run(&connect_without_starting(connection)?, output).await,
        Command::Metrics => {
            let page = connect_without_starting(connection)?.metrics().await?;
            output.print(page.trim_end().to_owned(), serde_json::json!({ "metrics": page }))
        }
        Command::History(command) => return history::run(connection, command, output).await,
        Command::Documents(command) => {
            return documents::run(&connect_with_keyring(connection)?, command, output).await;
        }
        Command::Flag(command) => {
            return flags::run(&connect_with_keyring(connection)?, command, output).await;
        }
        Command::Env(command) => return env::run(connection, command, output).await,
        // `main` handles this command before it starts the async runtime.
        Command::Entrypoint(_) => unreachable!("it runs without a runtime"),
        Command::Promote(command) => return promote::run(connection, command, output).await,
        Command::Browse(command) => return browse::run(connection, command, output).await,
        Command::Change(command) => return change::run(connection, command, output).await,
        Command::Cluster(ClusterCommand::Status) => {
            return cluster_status::run(&connect_without_starting(connection)?, output).await;
        }
        Command::Doctor(command) => return doctor::run(connection, command, output).await,
        Command::Keyring { prefix, command } => keyring::run(connection, &prefix, command, output).await,
        Command::Keys(command) => {
            return keys::run(&connect_with_keyring(connection)?, command, output).await;
        }
    };
    done.map(|()| ExitCode::SUCCESS)
}
