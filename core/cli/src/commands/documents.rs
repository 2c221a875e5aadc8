//! `cfgctl apply` and `cfgctl export`, which convert between files and keys.

mod apply;
mod consul;
mod directory;
mod export;
mod live_edits;
mod names;
mod plan;
mod source;
mod wording;

use std::process::ExitCode;

use cfgstore_client::Client;

use crate::arguments::DocumentsCommand;
use crate::failure::Failure;
use crate::output::Output;

pub async fn run(
    client: &Client,
    command: DocumentsCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    match command {
        DocumentsCommand::Apply(arguments) => apply::run(client, &arguments, output).await,
        DocumentsCommand::Export(arguments) => export::run(client, &arguments, output).await,
    }
}
