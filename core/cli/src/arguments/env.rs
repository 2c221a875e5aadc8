//! Arguments of `cfgctl env`.

mod files;
mod keys;
mod links;
mod variables;

use clap::Subcommand;

pub use files::{ExportVariables, FilesCommand, ImportVariables};
pub use keys::{Grants, SecretsCommand};
pub use links::{LinksCommand, NewLink};
pub use variables::{SetVariables, VariablesCommand, Writing};

#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    #[command(flatten)]
    Files(FilesCommand),
    #[command(flatten)]
    Variables(VariablesCommand),
    #[command(flatten)]
    Secrets(SecretsCommand),
    #[command(flatten)]
    Links(LinksCommand),
}
