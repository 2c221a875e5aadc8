//! Arguments of `cfgctl schema`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Bind a JSON Schema (draft-04 to 2020-12) to keys
    ///
    /// The server then rejects values that violate the schema, from any client. An earlier schema for the
    /// same pattern is replaced. If existing values violate the schema, the command lists them and fails.
    /// It warns of each keyword that checks nothing.
    Bind {
        /// A key, or a prefix followed by *
        pattern: String,
        /// The file with the schema, in JSON or as a .yaml file; - reads it from standard input
        #[arg(required_unless_present = "sealed", conflicts_with = "sealed")]
        file: Option<PathBuf>,
        /// Require sealed values instead of a schema
        #[arg(long)]
        sealed: bool,
        /// Only check the schema and the existing values
        #[arg(long)]
        dry_run: bool,
    },
    /// Unbind the schema of a pattern
    Unbind {
        /// The pattern, as it was bound
        pattern: String,
    },
    /// Print the patterns and their schemas
    List,
    /// Validate a value without writing it
    Check {
        /// The key
        key: String,
        /// The file with the value, in JSON or as a .yaml file; - reads it from standard input
        file: PathBuf,
    },
}
