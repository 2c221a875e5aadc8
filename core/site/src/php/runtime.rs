//! Describes one way in which this host runs PHP: a pool of php-fpm, another web server, or a command line.
//!
//! [`PhpRuntime`] has the facts that decide whether a link works there: the user, the settings, and whether cfgstore's
//! extension is loaded.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::{Options, Selection};

use super::extension::Extension;
use super::finding::{LinkObstacle, version_obstacle};
use super::host::{HostPhp, PhpScope, uses_default_links_file};
use super::program::StoreProgram;
use super::server::{Pool, Server};
use crate::access::{Account, LaunchError, Launcher, find_program};

/// A pool of php-fpm, another web server, or a command line.
#[derive(Clone, Default)]
pub struct PhpRuntime {
    /// How messages name it.
    pub name: String,
    /// `None` unless it is a pool of php-fpm.
    pub pool: Option<PoolOfServer>,
    /// The user of its workers. `None` for a command line, and if there is no single known user.
    pub user: Option<u32>,
    /// When a server began, in milliseconds since the boot. `None` for a command line.
    pub started_ms: Option<u64>,
    /// Why it ignores links. `None` if nothing is known to prevent them.
    pub obstacle: Option<LinkObstacle>,
    /// Its settings, without the prefix `cfgstore.`.
    pub settings: BTreeMap<String, String>,
    /// The variables that a pool sets with `env[NAME]`.
    pub variables: BTreeMap<String, String>,
    /// The store that a command line's settings choose, if they do.
    pub store: Option<Options>,
}

/// A pool, with the master that runs it.
#[derive(Clone)]
pub struct PoolOfServer {
    /// The process of its master.
    pub master: u32,
    pub name: String,
    pub pool: Pool,
}

impl PhpRuntime {
    /// Returns this host's web servers and its command line. A command line that cannot be run is left out.
    pub fn find_all(timeout: Duration) -> Vec<PhpRuntime> {
        let mut all = PhpRuntime::find_servers(None, timeout);
        all.extend(PhpRuntime::query_command_line(Path::new("php"), &[], timeout));
        all
    }

    /// Returns the running web servers and their pools, or only the pools with one name or address.
    pub fn find_servers(pool_selector: Option<&str>, timeout: Duration) -> Vec<PhpRuntime> {
        let scope = PhpScope {
            command_line: false,
            servers: uses_default_links_file() || pool_selector.is_some(),
        };
        let host = HostPhp::examine(scope, &Launcher::new(timeout));

        let mut all = Vec::new();
        for server in &host.servers {
            let is_wanted = |name: &str, pool: &Pool| {
                pool_selector.is_none_or(|selector| host.selects_pool(selector, name, pool))
            };
            all.extend(PhpRuntime::from_pools(server, &host.programs, is_wanted));
        }
        if pool_selector.is_none() {
            let without_pools = host.servers.iter().filter(|server| server.pools.is_empty());
            all.extend(
                HostPhp::find_frankenphp_servers()
                    .iter()
                    .chain(without_pools)
                    .map(PhpRuntime::from_server),
            );
        }
        all
    }

    /// Asks a command-line PHP for its settings. An option can make PHP load code, so the caller must have checked the
    /// `options`.
    pub(crate) fn query_command_line(
        program: &Path,
        options: &[&str],
        timeout: Duration,
    ) -> Result<PhpRuntime, LaunchError> {
        let name = program.display().to_string();
        // The launcher lets root run a program only by its absolute path, so a bare name is looked up first.
        let found = if name.contains('/') {
            None
        } else {
            find_program(&name)
        };
        let program = found.as_deref().unwrap_or(program);

        let Some(Extension { version, settings }) =
            Extension::query(program, options, &Launcher::new(timeout))?
        else {
            return Ok(PhpRuntime {
                obstacle: Some(LinkObstacle::NotInstalled {
                    program: name.clone(),
                }),
                name,
                ..PhpRuntime::default()
            });
        };
        let program = StoreProgram {
            settings,
            ..StoreProgram::with_current_environment(&name)
        };
        let chooses_store = program
            .setting("endpoints")
            .or(program.setting("data_dir"))
            .is_some();
        let obstacle = version_obstacle(&name, &version);

        Ok(PhpRuntime {
            name,
            obstacle,
            settings: values_of_settings(&program),
            store: if chooses_store {
                program.client_options(Selection::of_host()).ok()
            } else {
                None
            },
            ..PhpRuntime::default()
        })
    }

    /// Describes the wanted pools of a server.
    ///
    /// Their field `store` stays `None`, so that root never connects with a pool's settings. Another user may control
    /// those. By setting `password_file` and its own endpoint, that user could make root send it any file.
    fn from_pools(
        server: &Server,
        programs: &[StoreProgram],
        is_wanted: impl Fn(&str, &Pool) -> bool,
    ) -> Vec<PhpRuntime> {
        let obstacle = server.obstacle();
        let master = server.process.id;

        let describe = |(name, pool): (&String, &Pool)| {
            let is_this_pool = |program: &&StoreProgram| {
                program.master == Some(master) && program.pool.as_ref() == Some(name)
            };
            PhpRuntime {
                name: server.pool_display_name(name),
                pool: Some(PoolOfServer {
                    master,
                    name: name.clone(),
                    pool: pool.clone(),
                }),
                user: pool.user(),
                started_ms: Some(server.process.started_ms()),
                obstacle: obstacle.clone().or_else(|| server.pool_obstacle(name, pool)),
                settings: programs
                    .iter()
                    .find(is_this_pool)
                    .map(values_of_settings)
                    .unwrap_or_default(),
                variables: pool.variables(),
                ..PhpRuntime::default()
            }
        };
        server
            .pools
            .iter()
            .filter(|(name, pool)| is_wanted(name, pool))
            .map(describe)
            .collect()
    }

    fn from_server(server: &Server) -> PhpRuntime {
        PhpRuntime {
            name: server.process.name.clone(),
            user: server.user_of_workers(),
            started_ms: Some(server.process.started_ms()),
            obstacle: server.obstacle(),
            ..PhpRuntime::default()
        }
    }

    /// Returns the user and the group of its workers.
    pub fn account(&self) -> Option<Account> {
        match &self.pool {
            Some(PoolOfServer { pool, .. }) => pool.account.clone(),
            None => self.user.map(Account::with_id),
        }
    }

    /// Returns whether it is the pool with this name or address.
    pub fn is_pool(&self, selector: &str) -> bool {
        self.pool
            .as_ref()
            .is_some_and(|own| own.pool.matches_selector(&own.name, selector))
    }

    /// Returns a setting, unless it is empty.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.settings
            .get(name)
            .map(String::as_str)
            .filter(|value| !value.is_empty())
    }
}

fn values_of_settings(program: &StoreProgram) -> BTreeMap<String, String> {
    let values = program
        .settings
        .iter()
        .map(|(name, setting)| (name.clone(), setting.value.clone()));
    values.collect()
}
