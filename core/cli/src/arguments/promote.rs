//! Arguments of `cfgctl compare` and `cfgctl promote`.

use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum PromoteCommand {
    /// Print how two prefixes differ, by key and by path
    ///
    /// Each line says what would make TARGET equal to SOURCE. The command exits with 1 if there are differences, apart
    /// from those that it lists as skipped.
    Compare(Environments),
    /// Propose the differences of one prefix to another, as a change set
    ///
    /// The keys and paths that belong to the target stay as they are. Name them with --except, or once and for all
    /// with `cfgctl put TARGET '{"not_promoted": ["database.host"]}'`, where TARGET ends in its slash.
    Promote(Promote),
}

#[derive(Debug, Args)]
pub struct Environments {
    /// The prefix with the new values; a prefix that ends in a letter or digit gets a /
    pub source: String,
    /// The prefix that would get them
    pub target: String,
    /// Take only this key, folder or path, named without the prefix; may be repeated
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub only: Vec<String>,
    /// Skip this key, folder or path; may be repeated
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub except: Vec<String>,
    /// Include sealed values, which --keyring opens, and seals for the target; they are never printed
    #[arg(long)]
    pub secrets: bool,
    /// Read SOURCE from this cluster, which gets none of the target's credentials
    #[arg(long, help_heading = "Source", value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    pub from_endpoints: Option<String>,
    /// Open the source's sealed values with this keyring [default: --keyring]
    #[arg(long, help_heading = "Source", value_name = "SOURCE", requires = "secrets")]
    pub from_keyring: Option<OsString>,
    #[command(flatten)]
    pub source_security: super::SourceSecurity,
}

#[derive(Debug, Args)]
pub struct Promote {
    /// Description of the change set, to which the source and its revision are added
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    pub comment: Option<String>,
    /// Only add the keys and paths that the target lacks
    #[arg(long, conflicts_with = "prune")]
    pub missing: bool,
    /// Also delete the keys and paths that the source lacks
    #[arg(long)]
    pub prune: bool,
    /// Print what would be proposed, and exit with 1 if there is anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub environments: Environments,
}
