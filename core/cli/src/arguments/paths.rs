//! The arguments for paths and layers.

use clap::Args;

#[derive(Debug, Args)]
pub struct PathWrite {
    /// A key, a dot, and the path in its value; write `\.` for a dot in a name
    pub path: String,
    /// Fail unless the document was last changed at this revision
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub if_revision: Option<i64>,
    /// Do not ask on a terminal before changing a type or breaking a flag
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Args)]
pub struct InLayers {
    /// Read KEY below the first of these prefixes that has it, as a client with layers does
    #[arg(long, value_delimiter = ',', value_name = "PREFIX,…", conflicts_with_all = ["prefix", "keys_only"])]
    pub layers: Vec<String>,
    /// Apply each layer's document to those of the later layers, as a JSON merge patch
    #[arg(long, requires = "layers")]
    pub merge: bool,
    /// Print each path of the value with the layer that it comes from
    #[arg(long, requires = "layers")]
    pub explain: bool,
}
