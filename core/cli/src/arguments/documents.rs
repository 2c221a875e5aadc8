//! Arguments of `apply` and `export`.

use std::path::PathBuf;

use cfgstore_documents::Format;
use clap::{Args, Subcommand, ValueEnum};

use super::Wait;

#[derive(Debug, Subcommand)]
pub enum DocumentsCommand {
    /// Set keys from the files in a directory, in one revision
    ///
    /// Each .json, .yaml, .yml, .ini, .env or .php file is the value of one key: payment/limits.json sets
    /// payment/limits. Other files are skipped with a warning. Hidden files are ignored, except .env, which
    /// sets the key `env`. Only keys that differ are written.
    Apply(Apply),
    /// Write keys to a directory, one file each, for `apply` to read
    Export(Export),
}

#[derive(Debug, Args)]
pub struct Apply {
    /// Directory to read
    #[arg(short = 'f', long = "folder", value_name = "DIR")]
    pub directory: PathBuf,
    /// Prefix to prepend to each key, for example /shop/
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: String,
    /// Delete keys under the prefix that have no file
    #[arg(long, requires = "prefix")]
    pub prune: bool,
    /// Allow --prune to delete all existing keys under the prefix
    #[arg(long, requires = "prune")]
    pub yes: bool,
    /// Only show the changes; exit with 1 if there are any, otherwise with 0
    #[arg(long, conflicts_with = "wait")]
    pub dry_run: bool,
    /// Reason for the change, recorded in the history
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    pub comment: String,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Debug, Args)]
pub struct Export {
    /// Directory to write to; created if necessary
    #[arg(short = 'o', long = "output", value_name = "DIR")]
    pub directory: PathBuf,
    /// Export only keys with this prefix, and omit it from the file names
    #[arg(long, default_value = "", hide_default_value = true, value_name = "PREFIX")]
    pub prefix: String,
    /// File format
    #[arg(long, value_enum, default_value = "json")]
    pub format: FormatName,
    /// Read at this revision [default: current]
    #[arg(long, visible_alias = "rev", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    /// Allow a non-empty directory; files with the same names are replaced
    #[arg(long)]
    pub force: bool,
}

/// A format, as it is named on the command line.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum FormatName {
    Json,
    Yaml,
    Ini,
    Env,
    Php,
}

impl From<FormatName> for Format {
    fn from(name: FormatName) -> Format {
        match name {
            FormatName::Json => Format::Json,
            FormatName::Yaml => Format::Yaml,
            FormatName::Ini => Format::Ini,
            FormatName::Env => Format::Env,
            FormatName::Php => Format::Php,
        }
    }
}
