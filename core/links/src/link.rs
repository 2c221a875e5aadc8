//! A link, which gives the variables of an environment to the PHP scripts in a directory. Each is one line of the
//! host's file of links, with options after the environment's name:
//!
//! ```text
//! /var/www/blog = blog/prod tool:wp user:blog
//! /srv/shop/releases/* = shop/prod keep-config-cache no-restart
//! ```
//!
//! An *environment* is an application's set of variables in the store. A mistake in a line fails only the scripts of
//! its directory. Unknown options are ignored, for later versions. Every version splits a line at its last `=`, so an
//! option must never contain one.

use std::path::{Path, PathBuf};

use crate::frameworks::laravel;

/// The option that lets Laravel use its own configuration cache on disk, which a link otherwise hides from it.
pub const KEEP_CONFIG_CACHE: &str = "keep-config-cache";
/// The option with which the extension caches Laravel's configuration in memory, once for each set of values.
pub const CACHE_CONFIG: &str = "cache-config";
/// The option with which workers keep running after a change.
pub const NO_RESTART: &str = "no-restart";
/// The option with which `exec()` and its relatives do not pass the variables on.
pub const NO_CHILDREN: &str = "no-children";
/// The option for a directory that is named through a symbolic link, which readers must resolve.
pub const SYMLINK: &str = "symlink";
/// The start of an option that gives the path of Laravel's configuration cache below the application, as in
/// `cache-file:storage/config.php`. It goes with [`KEEP_CONFIG_CACHE`], and is absent for the usual path.
pub const CACHE_FILE_PREFIX: &str = "cache-file:";
/// The placeholder after [`CACHE_FILE_PREFIX`] for a path that an option cannot hold, such as one with a space.
pub const UNKNOWN_FILE: &str = "?";
/// The start of an option that names a php-fpm pool which serves the site, as `--pool` does. PHP ignores it.
pub const POOL_PREFIX: &str = "pool:";
/// The start of an option that names a tool, as in `tool:wp`.
pub const TOOL_PREFIX: &str = "tool:";
/// The start of an option that names a unix user of the site. The server has [its own list](crate::site_users).
pub const USER_PREFIX: &str = "user:";
/// The start of an option that names a unix user who may also change the variables.
pub const WRITER_PREFIX: &str = "writer:";

/// One line of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// An absolute path, in which a part `*` stands for any release.
    pub directory: PathBuf,
    /// The environment's name, and the options after it. `cfgstore.environment` has the same form.
    pub target: String,
}

impl Link {
    /// Returns a link for all scripts, and for code without a file.
    pub fn for_all_scripts(target: &str) -> Link {
        Link {
            directory: "/".into(),
            target: target.into(),
        }
    }

    /// Returns whether the link covers all scripts. Its directory is `/` then, the only absolute path of one byte.
    #[inline]
    pub fn covers_all_scripts(&self) -> bool {
        self.directory.as_os_str().len() == 1
    }

    /// Parses a line of the file. Returns `None` for a comment, and for any other line that begins with no absolute
    /// path.
    pub fn parse(line: &str) -> Option<Link> {
        // A line without `=` becomes a link without an environment, which fails the scripts of its directory.
        let (directory, target) = line.rsplit_once('=').unwrap_or((line, ""));
        let link = Link {
            directory: directory.trim().into(),
            target: target.trim().into(),
        };
        link.directory.is_absolute().then_some(link)
    }

    /// Formats the link as a line of the file. This is the inverse of [`Link::parse`].
    pub fn to_line(&self) -> String {
        format!("{} = {}", self.directory.display(), self.target)
    }

    /// Returns the name of the environment, which may be invalid.
    pub fn environment(&self) -> &str {
        self.target.split_ascii_whitespace().next().unwrap_or_default()
    }

    /// Returns the options, which are the words after the environment's name.
    pub fn options(&self) -> impl Iterator<Item = &str> {
        self.target.split_ascii_whitespace().skip(1)
    }

    /// Returns whether the link has an option.
    pub fn has_option(&self, option: &str) -> bool {
        self.options().any(|word| word == option)
    }

    /// Returns whether [`CACHE_CONFIG`] applies. If a link also has [`KEEP_CONFIG_CACHE`], that option wins.
    pub fn caches_config(&self) -> bool {
        self.has_option(CACHE_CONFIG) && !self.has_option(KEEP_CONFIG_CACHE)
    }

    /// Returns whether a word can be written into an option without breaking the syntax of the line.
    pub fn is_valid_option_value(word: &str) -> bool {
        let is_special =
            |character: char| character == '=' || character.is_whitespace() || character.is_control();
        !word.is_empty() && !word.contains(is_special)
    }

    /// Returns the value of the option [`CACHE_FILE_PREFIX`]: a path below the application, or [`UNKNOWN_FILE`]. `None`
    /// stands for the usual file.
    pub fn cache_file(&self) -> Option<&str> {
        self.options()
            .find_map(|option| option.strip_prefix(CACHE_FILE_PREFIX))
    }

    /// Returns the path of Laravel's own cache in one copy of the application, unless it is unknown.
    pub fn config_cache_in(&self, application: &Path) -> Option<PathBuf> {
        match self.cache_file() {
            Some(UNKNOWN_FILE) => None,
            file => Some(application.join(file.unwrap_or(laravel::CONFIG_CACHE))),
        }
    }

    /// Returns whether `file` is the configuration cache that [`KEEP_CONFIG_CACHE`] lets Laravel use. If the link does
    /// not know its path, any file may be that cache.
    pub fn keeps_cache_at(&self, file: &Path) -> bool {
        let is_kept_file = match self.cache_file() {
            Some(UNKNOWN_FILE) => true,
            named => file.ends_with(named.unwrap_or(laravel::CONFIG_CACHE)),
        };
        is_kept_file && self.has_option(KEEP_CONFIG_CACHE)
    }

    /// Returns the names or addresses of the pools that the administrator has chosen for the site.
    pub fn pools(&self) -> impl Iterator<Item = &str> {
        self.options()
            .filter_map(|option| option.strip_prefix(POOL_PREFIX))
    }

    /// Returns the names of the tools that get the variables.
    pub fn tools(&self) -> impl Iterator<Item = &str> {
        self.options()
            .filter_map(|option| option.strip_prefix(TOOL_PREFIX))
    }

    /// Returns the site's unix users, and whether each may change the variables.
    pub fn users(&self) -> impl Iterator<Item = (&str, bool)> {
        self.options()
            .filter_map(|option| match option.strip_prefix(WRITER_PREFIX) {
                Some(name) => Some((name, true)),
                None => Some((option.strip_prefix(USER_PREFIX)?, false)),
            })
    }

    /// Returns whether both give the same variables, whatever their directories and options.
    pub fn has_same_environment(&self, other: &Link) -> bool {
        self.environment().trim_matches('/') == other.environment().trim_matches('/')
    }
}
