//! `cfgctl env`: an application's variables and secrets.

mod list;
mod variables;
mod write;

use std::process::ExitCode;

use crate::arguments::Connection;
use crate::arguments::env::EnvCommand;
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(
    connection: &Connection,
    command: EnvCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let done = match command {
        EnvCommand::Variables(command) => variables::run(&connect(connection)?, command, output).await,
    };
    done.map(|()| ExitCode::SUCCESS)
}
