//! Turns the options of `cfgctl env link` into lines for the file of links.
//!
//! A line has a directory, an environment, and words for options, tools, users and pools. A command that repeats a link
//! keeps that link's tools, users, pools and `cache-config`, unless it removes them.
//!
//! In a [`Link`], all words after the directory are its `target`. A *tool* is a command-line program such as `wp` that
//! gets the variables too, and the pools are those of php-fpm that serve the site.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_links::deployment::{LinkDirectory, is_same_file_in_site, list_copies};
use cfgstore_links::frameworks::laravel;
use cfgstore_links::site_users::check_name;
use cfgstore_links::{
    CACHE_CONFIG, CACHE_FILE_PREFIX, KEEP_CONFIG_CACHE, Link, Links, NO_CHILDREN, NO_RESTART, POOL_PREFIX,
    SYMLINK, TOOL_PREFIX, USER_PREFIX, WRITER_PREFIX, tools,
};
use cfgstore_os::User;

use super::finding::LinkFinding;
use super::folders::{find_escaping_symlink, is_covered_by_link};
use super::options::LinkOptions;
use crate::application::{DirectoryArgument, resolve_link_directory};

/// The lines that one command adds to the file of links, and those that it removes.
pub struct NewLines {
    /// One for each directory, and so at least one. All have the same tools and users.
    pub new: Vec<Link>,
    /// The present lines for these directories.
    pub replaced: Vec<Link>,
}

/// Returns the directory for a new line.
///
/// A directory whose `current` points out of the site is normally refused. It is accepted if it has a link already,
/// because a site must not be able to keep root from changing that link's users.
fn directory_to_link(named: &Path, current_links: &[Link]) -> Result<LinkDirectory, Error> {
    resolve_link_directory(named, "link").or_else(|error| {
        let absolute = DirectoryArgument::new(named).absolute;
        match current_links
            .iter()
            .find(|link| link.directory == absolute && find_escaping_symlink(link).is_some())
        {
            Some(link) => Ok(LinkDirectory {
                path: absolute,
                is_symlink: link.has_option(SYMLINK),
            }),
            None => Err(error),
        }
    })
}

impl NewLines {
    /// Builds a line for each directory in `options`. `current_links` are the links that the file has now.
    pub(super) fn plan(options: &LinkOptions, current_links: &[Link]) -> Result<NewLines, Error> {
        let mut directories: Vec<LinkDirectory> = Vec::new();
        for named in &options.directories {
            let directory = directory_to_link(named, current_links)?;
            if directories.iter().all(|known| known.path != directory.path) {
                directories.push(directory);
            }
        }
        let mut replaced = current_links.to_vec();
        replaced.retain(|old| {
            directories
                .iter()
                .any(|new| is_same_file_in_site(&old.directory, &new.path))
        });

        // A replaced link is *repeated* if the new one has the same environment. Its options carry over, because a
        // deployment's script may run a `link` command that was written before they were added.
        let placeholder_link = Link::for_all_scripts(options.environment.as_str());
        let repeated = Vec::from_iter(
            replaced
                .iter()
                .filter(|old| old.has_same_environment(&placeholder_link)),
        );
        let wants_cache = options.cache_config || repeated.iter().any(|old| old.caches_config());
        let caches_config = wants_cache && !options.no_cache_config && !options.keep_config_cache;

        let tools = merge_tools(options, &repeated)?
            .into_iter()
            .map(|name| format!("{TOOL_PREFIX}{name}"));
        let users = merge_users(options, &repeated)?
            .into_iter()
            .map(|(name, writes)| {
                let prefix = if writes { WRITER_PREFIX } else { USER_PREFIX };
                format!("{prefix}{name}")
            });
        let pools = merge_pools(options, &repeated)
            .into_iter()
            .map(|pool| format!("{POOL_PREFIX}{pool}"));
        let cache_file =
            merge_cache_file(options, &repeated).map(|file| format!("{CACHE_FILE_PREFIX}{file}"));
        let named_options = Vec::from_iter(tools.chain(users).chain(pools).chain(cache_file));

        let line = |LinkDirectory { path, is_symlink }| {
            let switches = [
                caches_config.then_some(CACHE_CONFIG),
                options.keep_config_cache.then_some(KEEP_CONFIG_CACHE),
                options.no_restart.then_some(NO_RESTART),
                options.no_children.then_some(NO_CHILDREN),
                is_symlink.then_some(SYMLINK),
            ];
            let mut words = vec![options.environment.as_str()];
            words.extend(switches.into_iter().flatten());
            words.extend(named_options.iter().map(String::as_str));
            Link {
                directory: path,
                target: words.join(" "),
            }
        };
        Ok(NewLines {
            new: directories.into_iter().map(line).collect(),
            replaced,
        })
    }

    /// Returns the line whose place a new one takes.
    pub fn replaced_link(&self, new: &Link) -> Option<&Link> {
        self.replaced
            .iter()
            .find(|old| is_same_file_in_site(&old.directory, &new.directory))
    }

    /// Finds the inner links that lack a tool of the new ones. The innermost link decides, so a tool that is added to
    /// `shop` does not reach `shop/releases/*`.
    pub(super) fn check_inner_link_tools(&self, all_links: &Links) -> Vec<LinkFinding> {
        let hides_tool = |inner: &Link, new: &Link| {
            inner.directory.starts_with(&new.directory)
                && inner.has_same_environment(new)
                && new.tools().any(|tool| inner.tools().all(|own| own != tool))
        };
        let hiding = all_links
            .lines()
            .iter()
            .filter(|inner| self.new.iter().any(|new| hides_tool(inner, new)));
        hiding
            .map(|inner| LinkFinding::InnerLinkLacksTools(inner.directory.clone()))
            .collect()
    }

    /// Returns a warning for each user for whom `--no-unix-user` has had no effect: either another link of the
    /// environment still names it, or the replaced links never did. `all_links` are the links after the change.
    pub(super) fn check_removed_users(&self, options: &LinkOptions, all_links: &Links) -> Vec<LinkFinding> {
        let check_user = |user: &String| {
            let has_user = |link: &Link| link.users().any(|(name, _)| is_same_user(name, user));
            let mut own = all_links
                .lines()
                .iter()
                .filter(|link| link.environment() == options.environment.as_str());
            match own.find(|link| has_user(link)) {
                Some(other) => Some(LinkFinding::KeepsAccess {
                    user: user.clone(),
                    directory: other.directory.clone(),
                }),
                None if self.replaced.iter().any(has_user) => None,
                None => Some(LinkFinding::HadNoUser(user.clone())),
            }
        };
        options.removed_users.iter().filter_map(check_user).collect()
    }
}

/// Returns the existing copies of the application that get their variables from a link.
pub fn covered_copies(link: &Link, all_links: &Links) -> Vec<PathBuf> {
    let copies = list_copies(&link.directory).into_iter();
    copies
        .filter(|copy| copy.is_dir() && is_covered_by_link(link, all_links, copy))
        .collect()
}

/// Returns the tools of a new line. `repeated` are the lines that it replaces and that have the same environment.
fn merge_tools(options: &LinkOptions, repeated: &[&Link]) -> Result<BTreeSet<String>, Error> {
    let mut names = BTreeSet::from_iter(
        repeated
            .iter()
            .flat_map(|link| link.tools())
            .map(tools::normalize_name),
    );
    names.extend(options.tools.iter().map(String::as_str));

    for removed in &options.removed_tools {
        let name = tools::check_name(removed).unwrap_or_else(|_| removed.clone());
        if options.tools.contains(&name) {
            return Err(invalid_argument(
                cause!("both --tool and --no-tool name {name}").hint("give only one of them"),
            ));
        }
        names.remove(name.as_str());
    }
    Ok(names.into_iter().map(String::from).collect())
}

/// Returns the pools of a new line. `--pool` replaces the earlier choice. If the file's syntax cannot hold one of the
/// names, the line gets no pools at all, because a partial list would mislead.
fn merge_pools<'a>(options: &'a LinkOptions, repeated: &[&'a Link]) -> BTreeSet<&'a str> {
    if options.pools.is_empty() {
        repeated.iter().flat_map(|link| link.pools()).collect()
    } else if options.pools.iter().all(|pool| Link::is_valid_option_value(pool)) {
        options.pools.iter().map(String::as_str).collect()
    } else {
        BTreeSet::new()
    }
}

/// Returns where Laravel keeps its own cache, if the line must say so because that is not the usual place.
fn merge_cache_file<'a>(options: &'a LinkOptions, repeated: &[&'a Link]) -> Option<&'a str> {
    let earlier = repeated.iter().find_map(|link| link.cache_file());
    let file = options.cache_file.as_deref().or(earlier)?;
    (options.keep_config_cache && file != laravel::CONFIG_CACHE).then_some(file)
}

/// Returns the users of a new line, and whether each may change the variables.
fn merge_users(options: &LinkOptions, repeated: &[&Link]) -> Result<BTreeMap<String, bool>, Error> {
    let is_removed = |name: &str| {
        options
            .removed_users
            .iter()
            .any(|removed| is_same_user(removed, name))
    };
    let earlier = repeated.iter().flat_map(|link| link.users());
    let mut users = BTreeMap::from_iter(earlier.map(|(name, writes)| (name.to_owned(), writes)));
    users.retain(|name, _| !is_removed(name));

    let readers = options.users.iter().map(|name| (name, false));
    let writers = options.writers.iter().map(|name| (name, true));
    for (name, writes) in readers.chain(writers) {
        // `u32::MAX` is the id -1, which no real user can have.
        let Some(uid) = User::id_of(name).filter(|uid| *uid != u32::MAX) else {
            let message = cause!("the unix user {name} does not exist");
            return Err(invalid_argument(
                message.hint("name the user of the site's pool, cron jobs or deployments"),
            ));
        };
        if is_removed(name) {
            let message = cause!("the command both adds and removes the unix user {name}");
            return Err(invalid_argument(message.hint("give only one of these options")));
        }

        // Write a user by its name in the user database, however it was typed. The server would take a second spelling
        // for a different user, and close the connections of the first.
        users.retain(|known, _| !is_same_user(known, name));
        users.insert(
            check_name(&User::name_of(uid)).unwrap_or_else(|_| name.clone()),
            writes,
        );
    }
    Ok(users)
}

fn is_same_user(one: &str, other: &str) -> bool {
    one == other || User::id_of(one).is_some_and(|uid| Some(uid) == User::id_of(other))
}

fn invalid_argument(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
