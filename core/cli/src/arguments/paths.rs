//! The arguments for one field of a JSON value, and for a key that is looked up below several prefixes, called layers.

use clap::{Args, ValueEnum};

/// The values of --type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TypeChoice {
    String,
    #[value(alias = "int")]
    Integer,
    Float,
    #[value(alias = "bool")]
    Boolean,
    Json,
}

#[derive(Debug, Args)]
pub struct PathWrite {
    /// The field in dot notation, such as database.port; `\.` puts a dot into the name of a new field
    pub path: String,
    /// Fail unless the key was last changed at this revision (compare-and-swap)
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub if_revision: Option<i64>,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Args)]
pub struct InLayers {
    /// Look for KEY under each of these prefixes in turn, and use the first match
    #[arg(long, value_delimiter = ',', value_name = "PREFIX,…", conflicts_with_all = ["prefix", "keys_only"])]
    pub layers: Vec<String>,
    /// Merge the values of all layers (JSON merge patch); earlier layers win
    #[arg(long, requires = "layers")]
    pub merge: bool,
    /// Show which layer each field comes from
    #[arg(long, requires = "layers")]
    pub explain: bool,
}
