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
    ///
    /// `$schema` may have http or https, with or without #, and `http://json-schema.org/schema#` means draft-07. A
    /// subschema may name its own draft. Refused are draft-03, custom dialects, invalid keyword values even in unused
    /// `$defs`, endless recursion, and references that expand exponentially.
    ///
    /// A schema may nest 64 levels, and a value 127. At most 10,000 subschemas apply to one value, in chains of at
    /// most 64. A schema's compiled regular expressions may take 1 MiB. A schema of more than 64 KiB cannot refer
    /// into an annotation. A pattern has at most 4,096 bytes.
    ///
    /// Validation may take 20 million steps for one write, and 1,000 million for the existing values when a schema is
    /// bound. A step is one keyword, or one character for a small regular expression. Up to 100 violations and 100
    /// warnings are listed, and all are counted. With --json, the result has a list `warnings` if there are any.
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
