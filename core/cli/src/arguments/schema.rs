//! Arguments of `cfgctl schema`.

use std::path::PathBuf;

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub enum SchemaCommand {
    /// Validate a key or a prefix with a JSON Schema
    ///
    /// The server then rejects invalid values from every client. The schema replaces an earlier one for the same
    /// pattern. If stored values are invalid, the command lists them and fails. It refuses a keyword that checks nothing,
    /// because it is misspelt, misplaced or from another draft. It warns about `format`, which is only an annotation;
    /// with --json, in the list `warnings`.
    ///
    /// Drafts 04 to 2020-12 are supported. `$schema` may use http or https, with or without #, and
    /// `http://json-schema.org/schema#` means draft-07. A subschema may name its own draft. The command rejects
    /// draft-03, custom dialects, invalid keyword values (even in unused `$defs`), endless recursion, and references
    /// that expand exponentially.
    ///
    /// Limits: a schema may nest 64 levels, and a value 127. At most 10,000 subschemas apply to one value, in chains
    /// of at most 64. A schema's compiled regular expressions may take 1 MiB. A schema of more than 64 KiB cannot refer
    /// into an annotation. A pattern has at most 4,096 bytes.
    ///
    /// Validation may take 20 million steps for one write, and 1,000 million for the stored values when a schema is
    /// bound. A step is one keyword, or one character for a small regular expression. Up to 100 violations and 100
    /// warnings are listed, and all are counted.
    Bind {
        /// A key, or a prefix followed by *
        pattern: String,
        /// The file with the schema, in JSON or as a .yaml file; - reads it from standard input
        #[arg(required_unless_present = "sealed", conflicts_with = "sealed")]
        file: Option<PathBuf>,
        /// Require encrypted secrets (sealed values) instead of a schema
        #[arg(long)]
        sealed: bool,
        /// Check the schema and the stored values, but do not bind it
        #[arg(long)]
        dry_run: bool,
    },
    /// Draft a schema from the current value of a key
    ///
    /// Prints a JSON Schema that checks the type of each field, and changes nothing. Every number may have decimals,
    /// no field is required, and new fields are allowed. A field that is null, and the items of an empty list, may
    /// have any type. Edit the draft to add titles, descriptions, limits and required fields.
    ///
    /// The draft contains the names of the fields, but no values. Encrypted secrets are refused.
    Infer {
        /// The key
        key: String,
    },
    /// Remove the schema of a key or a prefix
    Unbind {
        /// The pattern, as it was bound
        pattern: String,
    },
    /// List the patterns and their schemas
    List,
    /// Validate a value without writing it
    ///
    /// The command exits with 1 if the key neither exists nor has a schema.
    Check {
        /// The key
        key: String,
        /// The file with the value, in JSON or as a .yaml file; - reads it from standard input
        file: PathBuf,
    },
}
