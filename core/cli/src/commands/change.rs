//! Dispatches the commands that edit, copy and use keys: `edit`, `cp`, `mv` and `exec`. The command `cfgctl change` is
//! in `change_sets.rs`.

mod copy;
mod draft;
mod edit;
mod editor;
mod exec;
mod merge;
mod text;
mod wording;

use std::process::ExitCode;

use crate::arguments::{ChangeCommand, Connection};
use crate::clients::connect_with_keyring;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(
    connection: &Connection,
    command: ChangeCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let client = || connect_with_keyring(connection);
    match command {
        ChangeCommand::Edit(arguments) => edit::run(connection, &arguments, output).await,
        ChangeCommand::Cp(arguments) => {
            let moves = false;
            copy::run(&client()?, arguments, moves, output).await
        }
        ChangeCommand::Mv(arguments) => {
            let moves = true;
            copy::run(&client()?, arguments, moves, output).await
        }
        ChangeCommand::Exec(arguments) => exec::run(connection, &arguments, output).await,
    }
}
