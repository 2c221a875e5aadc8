//! `cfgctl apply` and `cfgctl export`, which convert between files and keys.

mod apply;
mod consul;
mod difference;
mod directory;
mod export;
mod names;
mod plan;
mod show;
mod source;

use std::process::ExitCode;

use cfgstore_client::Client;

use crate::arguments::DocumentsCommand;
use crate::failure::Failure;
use crate::output::Output;
pub use difference::{JsonDifference, counts};
pub use directory::single_document;
pub use show::{Style, shown, shown_bytes};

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
