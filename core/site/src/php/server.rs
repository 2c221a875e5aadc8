//! A running web server with PHP, and its pools if it is php-fpm. The methods say as which users it runs, which folders
//! it can serve, and whether its extension obeys links.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. The server's PHP needs cfgstore's
//! extension for that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cfgstore_links::deployment::is_same_file;

use super::extension::LoadedExtension;
use super::finding::{LinkObstacle, version_obstacle};
use super::pools::{self, Directives};
use super::service::RestartMethod;
use crate::access::{Account, Process, resolve_path};

pub(super) const FRANKENPHP: &str = "frankenphp";

/// The main process of php-fpm, Apache or another server with PHP.
pub struct Server {
    pub process: Process,
    /// Its pools by their names. There are none for Apache and FrankenPHP, and if they could not be read.
    pub pools: BTreeMap<String, Pool>,
    /// The version of the extension that its php.ini names. Only php-fpm can be asked for that.
    pub(super) version: Option<String>,
}

/// A pool of php-fpm.
#[derive(Clone)]
pub struct Pool {
    pub directives: Directives,
    /// The user and group that its workers really have. `None` if these do not exist.
    pub account: Option<Account>,
    /// Whether its master runs as root. If not, any user may have written the directives, and may have chosen the name
    /// of a neighbour's pool.
    pub has_root_master: bool,
    /// The folders to which PHP confines its scripts, as written and as real paths. `None` if it does not.
    pub(super) allowed_folders: Option<Vec<PathBuf>>,
}

impl Pool {
    /// Returns the socket or the address on which it listens.
    pub fn address(&self) -> Option<&str> {
        self.directives.get("listen").map(String::as_str)
    }

    /// Returns whether `selector`, a value of `--pool`, matches this pool, whose name is `name`. It may be that name or
    /// the pool's address, also with nginx's prefix `unix:`.
    pub fn matches_selector(&self, name: &str, selector: &str) -> bool {
        let address = selector.trim_start_matches("unix:");
        let is_same_address = |own: &str| {
            own == address || (own.starts_with('/') && is_same_file(own.as_ref(), address.as_ref()))
        };
        name == selector || self.address().is_some_and(is_same_address)
    }

    /// Returns `false` if PHP would refuse every script in these folders.
    pub fn can_reach(&self, folders: &[PathBuf]) -> bool {
        let overlaps = |own: &PathBuf| {
            folders
                .iter()
                .any(|folder| folder.starts_with(own) || own.starts_with(folder))
        };
        self.allowed_folders
            .as_ref()
            .is_none_or(|own| own.iter().any(overlaps))
    }

    /// Returns whether its workers inherit the variables of its master, which php-fpm hides.
    pub fn inherits_master_variables(&self) -> bool {
        let is_off = |value: &String| ["", "0", "no", "off", "false"].contains(&value.as_str());
        self.directives.get("clear_env").is_some_and(is_off)
    }

    /// Returns the names in its `env[NAME]` whose values come from its master.
    pub fn inherited_names(&self) -> Vec<String> {
        let inherited =
            pools::array_entries(&self.directives, "env").filter(|(_, value)| is_inherited(value));
        inherited.map(|(name, _)| name.to_owned()).collect()
    }

    pub fn user(&self) -> Option<u32> {
        self.account.as_ref().map(|account| account.uid)
    }

    /// Returns the variables that it sets with `env[NAME]`. Those whose value comes from the master, as in `$NAME`, are
    /// left out, because php-fpm hides that value.
    pub fn variables(&self) -> BTreeMap<String, String> {
        let known = pools::array_entries(&self.directives, "env").filter(|(_, value)| !is_inherited(value));
        known.map(|(name, value)| (name.to_owned(), value)).collect()
    }
}

fn is_inherited(value: &str) -> bool {
    value.starts_with('$') || value.contains("${")
}

/// Returns the folders of a pool's `chroot`, or else of its `open_basedir`. Returns `None` if it has neither, or if a
/// folder is relative or has a variable, and so may be anywhere.
pub(super) fn parse_allowed_folders(pool: &Directives) -> Option<Vec<PathBuf>> {
    let list = match pool.get("chroot") {
        Some(root) if !root.is_empty() => root,
        _ => pool.get("php_admin_value[open_basedir]")?,
    };
    if list
        .split(':')
        .any(|folder| !folder.starts_with('/') || folder.contains('$'))
    {
        return None;
    }

    let written = Vec::from_iter(list.split(':').map(PathBuf::from));
    let real = Vec::from_iter(written.iter().filter_map(|folder| resolve_path(folder)));
    Some([written, real].concat())
}

impl Server {
    pub(super) fn without_pools(process: Process) -> Server {
        Server {
            process,
            pools: BTreeMap::new(),
            version: None,
        }
    }

    /// Returns the name of one of its pools, for people.
    pub fn pool_display_name(&self, pool: &str) -> String {
        format!("pool {pool} of {}", self.process.name)
    }

    /// Returns the reason why it would ignore links, if one is known.
    pub fn obstacle(&self) -> Option<LinkObstacle> {
        let is_thread_safe = self.process.name == FRANKENPHP;
        let server = format!("{} (process {})", self.process.name, self.process.id);
        let restart = RestartMethod::for_process(&self.process);

        match LoadedExtension::inspect(&self.process) {
            LoadedExtension::Missing => Some(LinkObstacle::NotLoaded {
                server,
                is_thread_safe,
                restart,
            }),
            LoadedExtension::Replaced(_) => Some(LinkObstacle::Replaced { server, restart }),
            LoadedExtension::Present | LoadedExtension::Hidden => {
                version_obstacle(&server, self.version.as_ref()?)
            }
        }
    }

    /// Says why one of its pools would ignore links.
    pub fn pool_obstacle(&self, name: &str, pool: &Pool) -> Option<LinkObstacle> {
        pools::has_chroot(&pool.directives).then(|| LinkObstacle::Chroot {
            pool: self.pool_display_name(name),
        })
    }

    /// Returns the users of the server and its workers. Only its children count as workers, because any process can
    /// take the same name.
    pub fn running_users(&self) -> BTreeSet<u32> {
        let workers = self.process.find_workers();
        workers
            .iter()
            .chain([&self.process])
            .filter_map(Process::user)
            .collect()
    }

    /// Returns the user that serves its pages, or `None` if that is root or there are several, as under Apache's ITK.
    pub fn user_of_workers(&self) -> Option<u32> {
        let mut users = self.running_users();
        users.remove(&0);
        if users.len() == 1 { users.pop_first() } else { None }
    }
}
