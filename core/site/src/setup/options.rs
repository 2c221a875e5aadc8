//! What a plan starts from.

use std::path::PathBuf;

use cfgstore_import::Reader;
use cfgstore_links::frameworks::Framework;

use crate::link::LinkOptions;

/// The options of `cfgctl env setup`.
pub struct SetupOptions {
    /// The application's directory, or the one with its releases.
    pub directory: PathBuf,
    /// What the administrator has said about the link. The plan adds the rest, and finds missing directories.
    pub link: LinkOptions,
    pub framework: Option<Framework>,
    pub files: Vec<String>,
    pub reader: Option<Reader>,
    pub app_env: Option<String>,
    /// Whether an option such as --secret says how to import.
    pub chooses_variables: bool,
    pub takes_descriptions: bool,
    pub replace: bool,
    pub no_check: bool,
    pub allow_changes: bool,
}

/// What a plan needs to know of the store.
pub struct StoreFacts {
    /// The user of this host's server.
    pub user: Option<u32>,
    pub app_env: Option<String>,
    /// Whether the environment has no variables yet.
    pub is_empty: bool,
}
