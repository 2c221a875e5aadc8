//! Examines a running master of php-fpm: whether it has cfgstore's extension, and the user, settings and environment of
//! each of its pools.
//!
//! Any user can start a master, or a process with a master's title. So its program is run, and its files are read, only
//! with the rights of its own user.
//!
//! Each pool is described as a [`StoreProgram`] for a *probe*: a process that tries the store with the pool's user and
//! settings.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cfgstore_os::group_id;

use super::extension::{Extension, INVALID_ENDPOINTS, LoadedExtension};
use super::finding::{PhpFinding, ProbeObstacle};
use super::pools::{self, Directives, PoolsError};
use super::program::{Setting, StoreProgram};
use super::server::{Pool, Server, parse_allowed_folders};
use super::service::{self, RestartMethod};
use crate::access::{Account, LaunchError, Launcher, Process, filter_client_variables};

/// The variables that look as if they chose a store, but have no effect in a pool.
const IGNORED_VARIABLES: [&str; 3] = ["CFGSTORE_CONFIG", "CFGSTORE_ENDPOINTS", "CFGSTORE_KEYRING"];

/// A running master process of php-fpm.
pub(super) struct Master {
    process: Process,
    /// How messages name it.
    name: String,
    account: Account,
    /// Its main configuration file, as its title names it.
    config: PathBuf,
}

/// The result of examining one master.
#[derive(Default)]
pub(super) struct ExaminedMaster {
    /// `None` if it runs in a container.
    pub server: Option<Server>,
    /// The pools that load the extension, and whose user and settings are known well enough to try the store as they
    /// would.
    pub programs: Vec<StoreProgram>,
    /// The version of the extension that php.ini names, if the master has loaded an extension.
    pub version: Option<String>,
    pub findings: Vec<PhpFinding>,
}

/// Returns whether a program's name is one of php-fpm's, such as `php-fpm8.2`. The check is narrow because the program
/// of that name is later run. A process that poses as a master must not make root run another tool, such as
/// `phpdismod`.
fn is_php_fpm(name: &str) -> bool {
    name.starts_with("php") && name.contains("fpm")
}

impl Master {
    pub fn find_all() -> Vec<Master> {
        Process::find_by_name(is_php_fpm)
            .into_iter()
            .filter_map(Master::from_process)
            .collect()
    }

    /// Returns `None` unless the process is a master.
    pub fn from_process(process: Process) -> Option<Master> {
        // php-fpm overwrites its command line and environment with a title such as `php-fpm: master process
        // (/etc/php-fpm.conf)`. The path in it is all that remains of its options.
        let display_name = process.read_proc_file("cmdline")?;
        let (config, _) = display_name
            .strip_prefix("php-fpm: master process (")?
            .rsplit_once(')')?;

        // A worker that has just been forked still has the title of its master.
        let parent = process.parent().and_then(Process::find);
        if parent
            .and_then(|parent| parent.read_proc_file("cmdline"))
            .as_ref()
            == Some(&display_name)
        {
            return None;
        }

        Some(Master {
            name: format!("{} (process {})", process.name, process.id),
            account: Account::with_id(process.user()?),
            config: config.into(),
            process,
        })
    }

    pub fn process(&self) -> &Process {
        &self.process
    }

    /// Returns the installed program that it runs.
    pub fn program(&self) -> PathBuf {
        let running = self.process.proc_path("exe").read_link().unwrap_or_default();
        if running
            .file_name()
            .is_some_and(|name| is_php_fpm(&name.to_string_lossy()))
        {
            return running.to_string_lossy().trim_end_matches(" (deleted)").into();
        }

        // The running file is hidden or has another name, so look in the usual places.
        let name = self.process.name.replace('/', "");
        let local = Path::new("/usr/local/sbin").join(&name);
        if local.exists() {
            local
        } else {
            Path::new("/usr/sbin").join(name)
        }
    }

    /// Returns the output of `php-fpm -i`. The invalid setting keeps the extension from opening the store.
    pub fn run_phpinfo(&self, launcher: &Launcher) -> Result<String, LaunchError> {
        let arguments = ["-d", INVALID_ENDPOINTS, "-i"];
        launcher
            .as_user(&self.account)
            .run_installed(&self.program(), &arguments)
    }

    /// Finds out whether the master has the extension, and describes its pools.
    pub fn examine(&self, launcher: &Launcher) -> ExaminedMaster {
        let mut examined = ExaminedMaster::default();
        let server = self.name.clone();
        if self.process.is_in_container() {
            examined.findings.push(PhpFinding::InContainer { server });
            return examined;
        }
        let is_loaded = self.check_loaded_extension(&mut examined.findings);

        // PHP is asked as the master's user, because that user may control php.ini, and thereby the code that PHP
        // loads.
        let extension = match Extension::query(&self.program(), &[], &launcher.as_user(&self.account)) {
            Ok(extension) => extension,
            Err(error) => {
                examined
                    .findings
                    .push(PhpFinding::ServerQueryFailed { server, error });
                examined.server = Some(Server::without_pools(self.process.clone()));
                return examined;
            }
        };
        let pools = self.pools().unwrap_or_else(|error| {
            examined.findings.push(PhpFinding::UnknownPools { server, error });
            BTreeMap::new()
        });

        // Trust the files that the running process has loaded. If this user may not see those, assume that it has
        // loaded the extensions that php.ini names.
        let has_extension = is_loaded.unwrap_or(extension.is_some());
        examined
            .findings
            .extend(self.compare_ini_with_loaded(extension.is_some(), has_extension, &pools));
        let mut settings = BTreeMap::new();
        if let Some(extension) = extension {
            examined.version = has_extension.then_some(extension.version);
            settings = extension.settings;
        }

        for (name, pool) in &pools {
            if has_extension || loads_extension_itself(pool) {
                let program = self.describe_pool(name, pool, settings.clone(), &mut examined.findings);
                examined.programs.extend(program);
            }
        }
        examined.server = Some(Server {
            process: self.process.clone(),
            pools,
            version: examined.version.clone(),
        });
        examined
    }

    /// Returns whether the running master has the extension, or `None` if this user may not see that. It adds a finding
    /// if the extension is hidden or has been replaced.
    fn check_loaded_extension(&self, findings: &mut Vec<PhpFinding>) -> Option<bool> {
        let server = self.name.clone();
        match LoadedExtension::inspect(&self.process) {
            LoadedExtension::Hidden => {
                findings.push(PhpFinding::MasterOfOtherUser { server });
                None
            }
            LoadedExtension::Missing => Some(false),
            LoadedExtension::Replaced(file) => {
                let restart = RestartMethod::for_process(&self.process);
                findings.push(PhpFinding::ReplacedExtension {
                    server,
                    file,
                    restart,
                });
                Some(true)
            }
            LoadedExtension::Present => Some(true),
        }
    }

    /// Returns the findings from comparing php.ini with the running master. `is_in_ini` says that php.ini names the
    /// extension now, and `is_loaded` that the master has loaded it.
    fn compare_ini_with_loaded(
        &self,
        is_in_ini: bool,
        is_loaded: bool,
        pools: &BTreeMap<String, Pool>,
    ) -> Vec<PhpFinding> {
        let server = || self.name.clone();
        let restart = || RestartMethod::for_process(&self.process);

        let mut findings = vec![match (is_in_ini, is_loaded) {
            (true, true) => PhpFinding::LoadsExtension { program: server() },
            (true, false) => PhpFinding::NotRestarted {
                server: server(),
                restart: restart(),
            },
            (false, false) if !pools.values().any(loads_extension_itself) => {
                PhpFinding::ServerLacksExtension {
                    server: server(),
                    restart: restart(),
                }
            }
            (false, _) => PhpFinding::LoadedOutsideDefaultIni { server: server() },
        }];

        // `cfgstore.env` names JSON documents in the store from which the pool takes its variables.
        let has_documents = |pool: &Pool| {
            pool.directives
                .keys()
                .any(|name| name.ends_with("[cfgstore.env]"))
        };
        if !is_loaded && pools.values().any(has_documents) {
            findings.push(PhpFinding::DocumentsWithoutExtension {
                server: server(),
                restart: restart(),
            });
        }
        findings
    }

    fn pools(&self) -> Result<BTreeMap<String, Pool>, PoolsError> {
        let program = self.program();
        // Relative paths begin at the installation's prefix, which is `/usr` for `/usr/sbin/php-fpm`.
        let prefix = program.ancestors().nth(2).unwrap_or(Path::new("/"));
        let all = pools::read_pools(&self.config, prefix, &self.account)?;

        let pool = |directives: Directives| Pool {
            account: self.pool_account(&directives),
            has_root_master: self.account.uid == 0,
            allowed_folders: parse_allowed_folders(&directives),
            directives,
        };
        Ok(all
            .into_iter()
            .map(|(name, directives)| (name, pool(directives)))
            .collect())
    }

    /// Returns the user and group of a pool's workers, or `None` if they do not exist. Only a master that runs as root
    /// can give its pools another user or group. Others ignore these directives.
    fn pool_account(&self, pool: &Directives) -> Option<Account> {
        let user = match pool.get("user") {
            Some(user) if self.account.uid == 0 => user,
            _ => return Some(self.account.clone()),
        };

        let mut account = Account::find_by_name_or_id(user)?;
        if let Some(group) = pool.get("group").filter(|group| !group.is_empty()) {
            account.gid = group_id(group)?;
        }
        Some(account)
    }

    /// Describes a pool so that a probe can imitate it, or adds the reason why none can. `settings` are those of
    /// php.ini, which the pool may override.
    fn describe_pool(
        &self,
        name: &str,
        pool: &Pool,
        mut settings: BTreeMap<String, Setting>,
        findings: &mut Vec<PhpFinding>,
    ) -> Option<StoreProgram> {
        let display_name = format!("pool {name} of {}", self.process.name);
        let variables =
            pools::array_entries(&pool.directives, "env").map(|(key, value)| (key.to_owned(), value));
        let mut environment = filter_client_variables(variables);
        for variable in IGNORED_VARIABLES {
            if environment.remove(variable).is_some() {
                let pool = display_name.clone();
                findings.push(PhpFinding::IgnoredVariable { pool, variable });
            }
        }

        for (array, key, value) in pools::php_settings(&pool.directives) {
            if let Some(short_name) = key.strip_prefix("cfgstore.") {
                let source = format!("{array}[{key}]");
                settings.insert(short_name.to_owned(), Setting { value, source });
            }
        }
        if let Some(obstacle) = find_probe_obstacle(pool, &environment, &settings) {
            findings.push(PhpFinding::UnknownStore {
                pool: display_name,
                obstacle,
            });
            return None;
        }

        if pool.inherits_master_variables() {
            findings.push(PhpFinding::KeepsMastersVariables {
                pool: display_name.clone(),
            });
        }

        let account = pool.account.clone()?;
        if let Some(home) = &account.home {
            environment
                .entry("HOME".to_owned())
                .or_insert_with(|| home.clone());
        }
        Some(StoreProgram {
            name: format!("{display_name} (user {})", account.name),
            settings,
            environment: Some(environment),
            pool: Some(name.to_owned()),
            master: Some(self.process.id),
            account: Some(account),
            has_root_master: pool.has_root_master,
            private_dirs: service::private_dirs(&self.process),
            ..StoreProgram::default()
        })
    }
}

/// Returns the value of the row `name => value` in the output of [`Master::run_phpinfo`], unless it is empty.
pub(super) fn phpinfo_value<'a>(phpinfo: &'a str, name: &str) -> Option<&'a str> {
    let mut rows = phpinfo.lines();
    let row = rows.find_map(|line| line.strip_prefix(name)?.strip_prefix(" => "))?;
    let value = row.split(" => ").next()?;
    (!["(none)", "no value"].contains(&value)).then_some(value)
}

fn loads_extension_itself(pool: &Pool) -> bool {
    let file = pool.directives.get("php_admin_value[extension]");
    file.is_some_and(|file| file.contains("cfgstore"))
}

/// Returns the reason why no probe can imitate a pool, if there is one. `$NAME` and `${NAME}` take a value from the
/// master's environment, which php-fpm hides.
fn find_probe_obstacle(
    pool: &Pool,
    environment: &BTreeMap<String, String>,
    settings: &BTreeMap<String, Setting>,
) -> Option<ProbeObstacle> {
    let has_variable_of_master = environment
        .values()
        .any(|value| value.starts_with('$') || value.contains("${"));
    let has_setting_of_master = settings.values().any(|setting| setting.value.contains("${"));

    if pools::has_chroot(&pool.directives) {
        Some(ProbeObstacle::Chroot)
    } else if has_variable_of_master || has_setting_of_master {
        Some(ProbeObstacle::SettingsFromMaster)
    } else if pool.account.is_none() {
        Some(ProbeObstacle::UnknownAccount)
    } else {
        None
    }
}
