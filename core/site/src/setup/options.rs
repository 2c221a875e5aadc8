//! The input from which `cfgctl env setup` plans to move a site's variables into the store: the command's options, and
//! the state of the store.

use std::path::PathBuf;

use cfgstore_import::DotenvLibrary;
use cfgstore_links::frameworks::Framework;

use crate::link::LinkOptions;

/// The options of `cfgctl env setup`.
pub struct SetupOptions {
    /// The application's directory, or the one with its releases.
    pub directory: PathBuf,
    /// The options for the link, which gives the variables to the site's PHP. The plan adds what the administrator has
    /// not said, including the directories.
    pub link: LinkOptions,
    /// `None` to detect it.
    pub framework: Option<Framework>,
    /// The dotenv files, below the application. If there are none, they are detected.
    pub files: Vec<String>,
    /// The dotenv library whose syntax applies. `None` to detect it.
    pub reader: Option<DotenvLibrary>,
    /// The `APP_ENV` that chooses the files.
    pub app_env: Option<String>,
    /// Whether an option such as --secret says how to import.
    pub chooses_variables: bool,
    /// Whether --descriptions was given, with which an import stores the files' comments.
    pub takes_descriptions: bool,
    /// Whether a link to another environment may be replaced.
    pub replace: bool,
    /// Whether to go without running the application's code.
    pub no_check: bool,
    /// Whether to link even if the application then gets other values.
    pub allow_changes: bool,
}

/// The facts about the store that a plan needs.
pub struct StoreState {
    /// The user of this host's server.
    pub user: Option<u32>,
    /// The users of web servers that it admits.
    pub web_users: Vec<u32>,
    /// The stored `APP_ENV`.
    pub app_env: Option<String>,
    /// Whether the environment has no variables yet.
    pub is_empty: bool,
}
