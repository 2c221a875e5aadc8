//! The input from which `cfgctl env setup` plans to move a site's variables into the store: the command's options, and
//! the state of the store.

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
    /// Whether a link to another environment may be replaced.
    pub replace: bool,
    /// Whether to go without running the application's code.
    pub no_check: bool,
    /// Whether to link even if the application then gets other values.
    pub allow_changes: bool,
}

/// What a plan needs to know of the store.
pub struct StoreState {
    /// The user of this host's server.
    pub user: Option<u32>,
    /// The stored `APP_ENV`.
    pub app_env: Option<String>,
    /// Whether the environment has no variables yet.
    pub is_empty: bool,
}
