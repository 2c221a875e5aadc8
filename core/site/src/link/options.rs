//! What an administrator asks of a link.

use std::path::PathBuf;

use cfgstore_client::environment::Name;

/// The options of `cfgctl env link`.
#[derive(Clone)]
pub struct LinkOptions {
    pub environment: Name,
    /// There is at least one.
    pub directories: Vec<PathBuf>,
    pub users: Vec<String>,
    pub writers: Vec<String>,
    pub removed_users: Vec<String>,
    pub tools: Vec<String>,
    pub removed_tools: Vec<String>,
    /// The only pools to check. The link records them.
    pub pools: Vec<String>,
    pub cache_config: bool,
    pub no_cache_config: bool,
    pub keep_config_cache: bool,
    /// Where the application has that cache, if a check has found out.
    pub cache_file: Option<String>,
    pub no_restart: bool,
    pub no_children: bool,
    /// Whether to link without any check and without a store.
    pub force: bool,
}
