//! The options of `cfgctl env link`.

use std::path::PathBuf;

use cfgstore_client::environment::Name;
use cfgstore_links::{CACHE_CONFIG, KEEP_CONFIG_CACHE, NO_CHILDREN, NO_RESTART};

/// The options of `cfgctl env link`.
#[derive(Clone)]
pub struct LinkOptions {
    pub environment: Name,
    /// The directories to link, of which there is at least one.
    pub directories: Vec<PathBuf>,
    /// The unix users that may read the variables.
    pub users: Vec<String>,
    /// The unix users that may also change them.
    pub writers: Vec<String>,
    /// The users to remove from an existing link.
    pub removed_users: Vec<String>,
    /// Further command-line tools that get the variables, such as `wp`.
    pub tools: Vec<String>,
    pub removed_tools: Vec<String>,
    /// The only pools of php-fpm to check. The link records them.
    pub pools: Vec<String>,
    /// Whether PHP's extension is to cache Laravel's configuration, and renew that after a change.
    pub cache_config: bool,
    /// Whether to remove `cache_config` from an existing link, which otherwise keeps it.
    pub no_cache_config: bool,
    /// Whether Laravel keeps using its own cache, which follows no change.
    pub keep_config_cache: bool,
    /// Where the application has that cache, if a check has found out.
    pub cache_file: Option<String>,
    /// Whether queue workers keep running after a change.
    pub no_restart: bool,
    /// Whether the programs that PHP starts go without the variables.
    pub no_children: bool,
    /// Whether to link without any check and without a store.
    pub force: bool,
}

impl LinkOptions {
    /// Returns the options of the link that take no value.
    pub fn enabled_flags(&self) -> Vec<&'static str> {
        let all = [
            (self.cache_config, CACHE_CONFIG),
            (self.keep_config_cache, KEEP_CONFIG_CACHE),
            (self.no_restart, NO_RESTART),
            (self.no_children, NO_CHILDREN),
        ];
        all.into_iter()
            .filter_map(|(is_on, name)| is_on.then_some(name))
            .collect()
    }
}
