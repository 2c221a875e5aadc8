//! Arguments of `cfgctl env`.

mod variables;

use clap::Subcommand;

pub use variables::{SetVariables, VariablesCommand, Writing};

#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    #[command(flatten)]
    Variables(VariablesCommand),
}
