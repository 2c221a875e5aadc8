//! `cfgctl apply` and `cfgctl export`, which convert between files and keys.

mod abandoned;
mod apply;
mod commit;
mod consul;
mod directory;
mod export;
mod git;
mod history;
mod leftovers;
mod merge;
mod names;
mod owner;
mod partial;
mod plan;
mod record;
mod source;
mod wording;

use std::process::ExitCode;

use cfgstore_client::Client;

use crate::arguments::DocumentsCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::with_trailing_slash;

pub async fn run(
    client: &Client,
    command: DocumentsCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    match command {
        DocumentsCommand::Apply(mut arguments) => {
            if !arguments.exact_prefix {
                arguments.prefix = with_trailing_slash(&arguments.prefix);
            }
            apply::run(client, &arguments, output).await
        }
        DocumentsCommand::Export(mut arguments) => {
            export::make_prefix_a_folder(client, &mut arguments).await?;
            export::run(client, &arguments, output).await
        }
    }
}
