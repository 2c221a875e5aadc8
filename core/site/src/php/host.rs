//! Finds and examines all PHP of this host: the command line, php-fpm's masters and pools, Apache's module, and
//! FrankenPHP. `doctor` and the checks of links start from the result.
//!
//! A *link* is a line in the host's file of links that gives an environment's variables to the PHP scripts in a
//! directory. cfgstore's PHP extension reads that file.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use cfgstore_links::file;

use super::extension::{Extension, LoadedExtension};
use super::finding::PhpFinding;
use super::fpm::Master;
use super::program::StoreProgram;
use super::server::{FRANKENPHP, Pool, Server};
use super::service::RestartMethod;
use crate::access::{Launcher, Process, find_program};

/// The kinds of PHP to examine.
#[derive(Clone, Copy)]
pub struct PhpScope {
    pub command_line: bool,
    pub servers: bool,
}

/// The result of examining this host's PHP.
#[derive(Default)]
pub struct HostPhp {
    /// The command line and the pools that load the extension.
    pub programs: Vec<StoreProgram>,
    /// The masters of php-fpm, and Apache with its module.
    pub servers: Vec<Server>,
    /// The version of the command line's extension.
    pub version: Option<String>,
    /// The version of each master's extension, by the name of its program.
    pub server_versions: BTreeMap<String, String>,
    pub findings: Vec<PhpFinding>,
}

/// Returns whether this command uses the host's usual file of links, and not one that `CFGSTORE_LINKS` names. The web
/// servers are assumed to read the usual file, because php-fpm hides its environment. So they matter only in this case.
pub fn uses_default_links_file() -> bool {
    file::path() == Path::new(file::DEFAULT_PATH)
}

impl HostPhp {
    pub fn examine(scope: PhpScope, launcher: &Launcher) -> HostPhp {
        let mut host = HostPhp::default();
        if scope.command_line {
            host.examine_command_line(launcher);
        }
        if scope.servers {
            host.examine_fpm(launcher);
            host.examine_apache();
        }
        host
    }

    /// Returns the users of all pools that load the extension. An idle pool may have no process.
    pub fn pool_users(&self) -> BTreeSet<u32> {
        let pools = self.programs.iter().filter(|program| program.pool.is_some());
        pools.filter_map(StoreProgram::uid).collect()
    }

    /// Returns whether `selector`, a value of `--pool`, selects this pool by its name or address.
    ///
    /// Any user can start a master with a pool of the same name. So a pool whose master is not root's is selected only
    /// if no pool of a root master matches.
    pub fn selects_pool(&self, selector: &str, name: &str, pool: &Pool) -> bool {
        let matches_root_pool =
            |(name, pool): (&String, &Pool)| pool.has_root_master && pool.matches_selector(name, selector);
        let has_root_match = || {
            self.servers
                .iter()
                .flat_map(|server| &server.pools)
                .any(matches_root_pool)
        };
        pool.matches_selector(name, selector) && (pool.has_root_master || !has_root_match())
    }

    /// Returns whether any pool has this name or address.
    pub fn has_pool(&self, selector: &str) -> bool {
        let mut pools = self.servers.iter().flat_map(|server| &server.pools);
        pools.any(|(name, pool)| pool.matches_selector(name, selector))
    }

    /// Returns the value of `--pool` that selects only this pool: its name, or its address if another pool has that
    /// name too.
    pub fn pool_selector(&self, name: &str, pool: &Pool) -> String {
        let same_named = self
            .servers
            .iter()
            .filter(|server| server.pools.contains_key(name));
        match pool.address() {
            Some(address) if same_named.count() > 1 => address.into(),
            _ => name.into(),
        }
    }

    /// Examines the first `php` in `$PATH`.
    fn examine_command_line(&mut self, launcher: &Launcher) {
        let Some(php) = find_program("php") else {
            return self.findings.push(PhpFinding::NoCommandLine);
        };

        match Extension::query(&php, &[], launcher) {
            Ok(Some(Extension { version, settings })) => {
                let program = php.display().to_string();
                self.findings.push(PhpFinding::LoadsExtension { program });
                self.version = Some(version);
                self.programs.push(StoreProgram {
                    settings,
                    ..StoreProgram::with_current_environment("php")
                });
            }
            Ok(None) => self.findings.push(PhpFinding::CommandLineLacksExtension { php }),
            Err(error) => self.findings.push(PhpFinding::CommandLineQueryFailed(error)),
        }
    }

    fn examine_fpm(&mut self, launcher: &Launcher) {
        let masters = Master::find_all();
        if masters.is_empty() {
            self.findings.push(PhpFinding::NoFpm);
        }

        for master in masters {
            let examined = master.examine(launcher);
            if let Some(version) = examined.version {
                self.server_versions
                    .insert(master.process().name.clone(), version);
            }
            self.servers.extend(examined.server);
            self.programs.extend(examined.programs);
            self.findings.extend(examined.findings);
        }
    }

    /// Finds out whether Apache has PHP and the extension. Its PHP cannot be asked for its settings.
    fn examine_apache(&mut self) {
        let processes = Process::find_by_name(|name| matches!(name, "apache2" | "httpd"));
        let is_worker = |process: &Process| {
            let parent = process.parent();
            processes.iter().any(|other| Some(other.id) == parent)
        };

        for process in processes.iter().filter(|process| !is_worker(process)) {
            if has_apache_module(process) {
                self.servers.push(Server::without_pools(process.clone()));
            }

            let server = format!("Apache (process {})", process.id);
            match LoadedExtension::inspect(process) {
                LoadedExtension::Missing => {}
                LoadedExtension::Hidden => self.findings.push(PhpFinding::ApacheOfOtherUser { server }),
                LoadedExtension::Present => self.findings.push(PhpFinding::ApacheHidesSettings { server }),
                LoadedExtension::Replaced(file) => self.findings.extend([
                    PhpFinding::ReplacedExtension {
                        server: server.clone(),
                        file,
                        restart: RestartMethod::for_process(process),
                    },
                    PhpFinding::ApacheHidesSettings { server },
                ]),
            }
        }
    }

    /// Returns the running servers of FrankenPHP that read the same file of links as this command. Unlike php-fpm, they
    /// show their environment.
    pub fn find_frankenphp_servers() -> Vec<Server> {
        // Two processes read the same file if they have the same root directory, and the same value of the variable
        // that can name another file.
        let links_file_identity = |id: u32| {
            let mut variables = cfgstore_links::ProcessEnv::with_id(id)?.own;
            let root = Path::new(&format!("/proc/{id}/root")).metadata().ok()?;
            Some((
                root.dev(),
                root.ino(),
                variables.remove(OsStr::new(file::PATH_VARIABLE)),
            ))
        };

        let mut processes = Process::find_by_name(|name| name == FRANKENPHP);
        processes
            .retain(|process| links_file_identity(process.id) == links_file_identity(std::process::id()));
        processes.into_iter().map(Server::without_pools).collect()
    }
}

/// Returns whether a process of Apache runs PHP itself.
pub(crate) fn has_apache_module(process: &Process) -> bool {
    let files = process.read_mapped_files().unwrap_or_default();
    files.iter().any(|file| file.contains("/libphp"))
}
