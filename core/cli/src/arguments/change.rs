//! Arguments of the commands that edit, copy and use keys.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

#[derive(Debug, Subcommand)]
pub enum ChangeCommand {
    /// Change a value in $VISUAL or $EDITOR, and print the new revision
    ///
    /// The command checks the syntax and the schema, shows the difference, and asks before it writes if it runs on
    /// a terminal. It never overwrites a change that somebody else has made meanwhile. An edit that is not written
    /// is kept in a file, for --resume. An empty file cancels the edit.
    Edit(Edit),
    /// Copy a key, or every key with a prefix, in one revision
    Cp(SourceAndTarget),
    /// Rename a key, or every key with a prefix, in one revision
    Mv(SourceAndTarget),
    /// Run a program with the keys below a prefix as its environment
    ///
    /// The member "host" of the key PREFIX/mail/smtp becomes MAIL_SMTP_HOST. The members of PREFIX/env, which
    /// `apply` makes of a .env file, keep their names. The exit code is that of the program, 127 if it was not
    /// found, or 126 if it could not be run.
    Exec(Exec),
}

#[derive(Debug, Args)]
pub struct Edit {
    /// The key, which may be new
    pub key: String,
    /// Edit the value in this format [default: json, or text if the value is not JSON]
    #[arg(long, value_enum)]
    pub format: Option<EditFormat>,
    /// Continue with the file that an earlier edit has kept
    #[arg(long, value_name = "FILE")]
    pub resume: Option<PathBuf>,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EditFormat {
    Json,
    Yaml,
    Text,
}

#[derive(Debug, Args)]
pub struct SourceAndTarget {
    /// The key, or with --prefix a key prefix
    pub source: String,
    /// The new name; below a name that ends in /, a key keeps its last part
    pub target: String,
    /// Select all keys below SOURCE; a prefix that ends in a letter or digit gets a /
    #[arg(long)]
    pub prefix: bool,
    /// Replace keys that exist
    #[arg(long)]
    pub force: bool,
    /// Check and print what would change, and write nothing
    #[arg(long, conflicts_with = "propose")]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Args)]
pub struct Exec {
    /// Use the keys below this prefix; of several, the first that has a key wins, as with `get --layers`
    #[arg(long, required = true)]
    pub prefix: Vec<String>,
    /// Apply each prefix's document to those of the later prefixes, as a JSON merge patch
    #[arg(long)]
    pub merge: bool,
    /// Accept these variables, such as PATH or NODE_OPTIONS, although they let a writer of the keys run code
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    pub allow: Vec<String>,
    /// Print the names of the variables, and run nothing
    #[arg(long)]
    pub dry_run: bool,
    /// The program and its arguments
    #[arg(last = true, required_unless_present = "dry_run")]
    pub command: Vec<OsString>,
}
