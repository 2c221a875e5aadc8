//! `cfgctl env`: the commands for environments. An environment is the set of an application's variables and secrets in
//! the store, with a name such as `shop/prod`. This file passes each subcommand to its module.

mod access;
mod clean;
mod explain;
mod export;
mod forget;
mod held;
mod import;
mod keys;
mod links;
mod list;
mod overrides;
mod reading;
mod reveals;
mod run;
mod setup;
mod status;
mod swapped;
mod variables;
mod wording;
mod write;

use std::process::ExitCode;

use crate::arguments::Connection;
use crate::arguments::env::{EnvCommand, FilesCommand};
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(
    connection: &Connection,
    command: EnvCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let swapped_hint = swapped::hint(&command);
    let result = match command {
        EnvCommand::Files(FilesCommand::Run { environment, running }) => {
            return run::run(connection, &environment, &running, output).await;
        }
        EnvCommand::Files(FilesCommand::Import(arguments)) => {
            import::run(connection, &arguments, output).await
        }
        EnvCommand::Files(FilesCommand::Export(arguments)) => {
            export::run(&connect(connection)?, &arguments, output).await
        }
        EnvCommand::Secrets(command) => keys::run(&connect(connection)?, command, output).await,
        EnvCommand::Links(command) => links::run(connection, command, output).await,
        EnvCommand::Setup(arguments) => setup::run(connection, &arguments, output).await,
        EnvCommand::Clean(arguments) => clean::run(connection, &arguments, output).await,
        EnvCommand::Status(arguments) => status::run(connection, &arguments, output).await,
        EnvCommand::Forget(arguments) => forget::run(&connect(connection)?, &arguments, output).await,
        EnvCommand::Override(arguments) => overrides::run(connection, &arguments, output).await,
        EnvCommand::Explain(arguments) => explain::run(connection, &arguments, output),
        EnvCommand::Variables(command) => variables::run(&connect(connection)?, command, output).await,
    };

    match (result, swapped_hint) {
        (Err(failure), Some(hint)) => Err(failure.with_hint(hint)),
        (result, _) => result.map(|()| ExitCode::SUCCESS),
    }
}
