//! Arguments of `cfgctl env`.

mod files;
mod keys;
mod links;
mod setup;
mod variables;

use clap::Subcommand;

pub use files::{ExportVariables, FilesCommand, ImportVariables};
pub use keys::{Grants, SecretsCommand};
pub use links::{Explain, Forget, LinksCommand, NewLink, Status};
pub use setup::{Clean, Setup};
pub use variables::{Override, SetVariables, VariablesCommand, Writing};

#[derive(Debug, Subcommand)]
pub enum EnvCommand {
    /// Move an application's .env into the store, and check that it gets the same values
    ///
    /// It finds the framework, files, directories, unix users and tools, and shows that plan. Then it imports and links.
    /// For Laravel and Symfony, it first loads the configuration both ways, as the site's user, and links nothing if that
    /// differs. It changes no dotenv file, and is safe to repeat. If the environment has variables already, it only links.
    Setup(Box<Setup>),
    /// Finish a move: remove the lines from the application's files whose values the store has
    ///
    /// It keeps the lines that are still needed, and files that git tracks. It refuses without a saved recovery key and a
    /// backup, and while some of the site's PHP still depends on the files.
    Clean(Clean),
    #[command(flatten)]
    Files(FilesCommand),
    #[command(flatten)]
    Variables(VariablesCommand),
    #[command(flatten)]
    Secrets(SecretsCommand),
    #[command(flatten)]
    Links(LinksCommand),
    /// Say which variables a site or a command gets, from where, and how to change that
    ///
    /// It applies the same rules as PHP, to this host's copy of the store, so it also works during an outage. It runs
    /// none of the application's code, and prints no secret. A command is judged with the user, the working directory
    /// and the variables of this shell. The exit code is 0 whatever the answer is.
    Explain(Explain),
    /// Say whether every host and process has the stored values, and what to do about the others
    ///
    /// It needs the permission to change the environment. The exit code is 8 unless all hosts are current. With sudo, it
    /// also finds this host's PHP that lacks the extension.
    Status(Status),
    /// Stop waiting for an exported copy, a stopped host or a worker that will not return
    ///
    /// `cfgctl env status` prints this command beside each finding to which it applies. It needs the permission to change
    /// the environment. A host that has joined the cluster for good is removed with `cfgctl cluster remove` instead.
    Forget(Forget),
    /// Change variables on this host alone, even while the store is down
    ///
    /// An override outranks the store and canaries, and survives a reboot. `cfgctl cluster status` warns until you remove
    /// it. Without variables, the command lists this host's overrides.
    Override(Override),
}
