//! The running masters of php-fpm, and the user, settings and environment of each of their pools.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_os::{effective_user_id, group_id};

use super::external::{self, Runner, check_safe, client_variables};
use super::finding::{Check, Report, Server};
use super::php::{self, AS_ROOT, ENABLE, Extension};
use super::pools::{self, Directives};
use super::program::{Program, Setting};
use super::service;
use crate::server_process::Process;
use crate::sys::host::Account;

/// The variables that look as if they chose a store, but have no effect in a pool.
const IGNORED_VARIABLES: [&str; 3] = ["CFGSTORE_CONFIG", "CFGSTORE_ENDPOINTS", "CFGSTORE_KEYRING"];
const BY_SCRIPT: &str = "read the section cfgstore of phpinfo() in a page of that pool";

struct Master {
    process: Process,
    name: String,
    account: Account,
    config: PathBuf,
}

/// Returns the pools that load the extension.
pub fn pools(runner: &Runner, report: &mut Report) -> Vec<Program> {
    let processes = php::processes(is_php_fpm);
    let masters: Vec<Master> = processes.into_iter().filter_map(Master::of).collect();
    if masters.is_empty() {
        report.ok(Check::Php, "no running php-fpm is visible".to_owned());
    }
    masters
        .iter()
        .flat_map(|master| master.pools(runner, report))
        .collect()
}

/// Returns the program of a running master, and what that prints for `-i`.
pub fn information(id: u32, runner: &Runner) -> Result<(PathBuf, String), String> {
    let master = Process::find(id)
        .and_then(Master::of)
        .ok_or("php-fpm has just stopped")?;
    // With an invalid setting, the option does not open the store.
    let text = runner
        .as_user(&master.account)
        .run(&master.program(), &["-d", "cfgstore.endpoints=agent:", "-i"])?;
    Ok((master.program(), text))
}

/// Any program can take the title of php-fpm, and must not make root run another one, such as `phpdismod`.
fn is_php_fpm(name: &str) -> bool {
    name.starts_with("php") && name.contains("fpm")
}

/// Returns whether the modes of an open file and of the directories above it let `account` read it.
fn is_readable_by(account: &Account, file: &File) -> io::Result<bool> {
    let allows = |found: fs::Metadata, bit: u32| {
        found.uid() == account.uid
            || found.mode() & if found.gid() == account.gid { bit << 3 } else { bit } != 0
    };
    let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
    let mut dirs = path.ancestors().skip(1);
    Ok(allows(file.metadata()?, 0o4) && dirs.all(|dir| dir.metadata().is_ok_and(|found| allows(found, 0o1))))
}

impl Master {
    fn of(process: Process) -> Option<Master> {
        // The title replaces the options and the environment of the process, so these cannot be examined.
        let title = fs::read_to_string(format!("/proc/{}/cmdline", process.id)).ok()?;
        let config = title
            .strip_prefix("php-fpm: master process (")?
            .rsplit_once(')')?
            .0;
        Some(Master {
            name: format!("{} (process {})", process.name, process.id),
            account: Account::with_id(service::status_number(&process, "Uid:")?),
            config: config.into(),
            process,
        })
    }

    fn pools(&self, runner: &Runner, report: &mut Report) -> Vec<Program> {
        let name = &self.name;
        let id = |path: &str| fs::metadata(path).ok().map(|root| (root.dev(), root.ino()));
        if id(&format!("/proc/{}/root", self.process.id)).is_some_and(|root| Some(root) != id("/")) {
            report.unexamined(
                Check::Php,
                format!("{name} runs in a container"),
                "run `cfgctl doctor` in it",
            );
            return Vec::new();
        }
        let server = report.servers.len();
        report.servers.push(Server {
            process: self.process.clone(),
            pools: BTreeMap::new(),
        });
        let restart = service::restart(&self.process);
        let is_loaded = php::has_loaded(&self.process, name, &restart, report);
        if is_loaded.is_none() {
            let message = format!("{name} belongs to another user, so the extension that it runs is unknown");
            report.unexamined(Check::Versions, message, AS_ROOT);
        }
        let program = self.program();
        // Its user may control php.ini, and thereby the code that PHP loads.
        let extension = match Extension::of(&program, &runner.as_user(&self.account)) {
            Ok(extension) => extension,
            Err(why) => {
                report.unexamined(Check::Php, format!("{name}: {why}"), external::REMEDY);
                return Vec::new();
            }
        };
        let pools = self.read_pools(&program).unwrap_or_else(|why| {
            let remedy = if effective_user_id() == 0 {
                BY_SCRIPT
            } else {
                AS_ROOT
            };
            report.unexamined(Check::Php, format!("the pools of {name}: {why}"), remedy);
            BTreeMap::new()
        });
        report.servers[server].pools.clone_from(&pools);
        let has_extension = is_loaded.unwrap_or(extension.is_some());
        let loads_itself = |pool: &Directives| {
            pool.get("php_admin_value[extension]")
                .is_some_and(|file| file.contains("cfgstore"))
        };
        match (&extension, has_extension) {
            (Some(extension), true) => {
                report.ok(Check::Php, format!("{name} loads the extension"));
                report.version(
                    &format!("the extension of {}", self.process.name),
                    &extension.version,
                );
            }
            (Some(_), false) => {
                let message = format!("{name} has not loaded the extension that its php.ini names");
                report.warning(Check::Php, message, &restart);
            }
            (None, false) if !pools.values().any(loads_itself) => {
                let remedy = format!("{ENABLE}; then {restart}");
                report.warning(Check::Php, format!("{name} does not load the extension"), &remedy);
            }
            (None, _) => {
                let message = format!(
                    "{name} does not get the extension from its default php.ini, so only the settings in its pools are known"
                );
                report.unexamined(Check::Php, message, BY_SCRIPT);
            }
        }
        let sets_env = |pool: &Directives| pool.keys().any(|name| name.ends_with("[cfgstore.env]"));
        if !has_extension && pools.values().any(sets_env) {
            let message = format!("a pool of {name} sets cfgstore.env, which needs the extension in php.ini");
            report.problem(Check::Php, message, &format!("{ENABLE}; then {restart}"));
        }
        let settings = extension.map(|extension| extension.settings).unwrap_or_default();
        let users = pools
            .iter()
            .filter(|(_, pool)| has_extension || loads_itself(pool));
        users
            .filter_map(|(name, pool)| self.pool(name, pool, settings.clone(), report))
            .collect()
    }

    fn program(&self) -> PathBuf {
        let running = fs::read_link(format!("/proc/{}/exe", self.process.id)).unwrap_or_default();
        if running
            .file_name()
            .is_some_and(|name| is_php_fpm(&name.to_string_lossy()))
        {
            return running.to_string_lossy().trim_end_matches(" (deleted)").into();
        }
        let name = self.process.name.replace('/', "");
        let local = Path::new("/usr/local/sbin").join(&name);
        if local.exists() {
            local
        } else {
            Path::new("/usr/sbin").join(name)
        }
    }

    fn read_pools(&self, program: &Path) -> Result<BTreeMap<String, Directives>, String> {
        // Any process can claim a configuration. Its settings decide which files a probe reads, and as which user.
        let guard = |path: &Path, file: &File| match self.account.uid {
            0 => check_safe(path),
            uid if uid == effective_user_id() || is_readable_by(&self.account, file).unwrap_or(false) => {
                Ok(())
            }
            _ => Err(format!(
                "{} may not be readable by user {}",
                path.display(),
                self.account.name
            )),
        };
        if self.config.is_relative() {
            return Err(format!(
                "it was started with the relative path {}",
                self.config.display()
            ));
        }
        pools::read(
            &self.config,
            program.ancestors().nth(2).unwrap_or(Path::new("/")),
            &guard,
        )
    }

    fn pool(
        &self,
        pool_name: &str,
        pool: &Directives,
        mut settings: BTreeMap<String, Setting>,
        report: &mut Report,
    ) -> Option<Program> {
        let name = format!("pool {pool_name} of {}", self.process.name);
        let mut environment =
            client_variables(pools::entries(pool, "env").map(|(key, value)| (key.to_owned(), value)));
        for variable in IGNORED_VARIABLES
            .into_iter()
            .filter(|variable| environment.remove(*variable).is_some())
        {
            let remedy =
                "set php_admin_value[cfgstore.endpoints] or php_admin_value[cfgstore.keyring] instead";
            report.warning(
                Check::Php,
                format!("{name} sets env[{variable}], which the extension ignores"),
                remedy,
            );
        }
        // The later arrays take precedence.
        for array in ["php_value", "php_flag", "php_admin_value", "php_admin_flag"] {
            for (key, value) in pools::entries(pool, array) {
                let source = format!("{array}[{key}]");
                settings.extend(
                    key.strip_prefix("cfgstore.")
                        .map(|key| (key.to_owned(), Setting { value, source })),
                );
            }
        }
        let account = self.account_of(pool);
        let obstacle = if pools::has_chroot(pool) {
            Some("runs in a chroot")
        } else if environment
            .values()
            .any(|value| value.starts_with('$') || value.contains("${"))
            || settings.values().any(|setting| setting.value.contains("${"))
        {
            Some("takes settings from the environment of its master, which php-fpm hides")
        } else {
            account.is_none().then_some("has an unknown user or group")
        };
        if let Some(obstacle) = obstacle {
            report.unexamined(Check::Store, format!("{name} {obstacle}"), BY_SCRIPT);
            return None;
        }
        let account = account?;
        if pool
            .get("clear_env")
            .is_some_and(|value| ["", "0", "no", "off", "false"].contains(&value.as_str()))
        {
            let message = format!(
                "{name} has clear_env = no, so a CFGSTORE_DATA_DIR of its master would apply, which php-fpm hides"
            );
            report.unexamined(
                Check::Store,
                message,
                "set the store in the pool, with php_admin_value[cfgstore.data_dir]",
            );
        }
        if let Some(home) = &account.home {
            environment
                .entry("HOME".to_owned())
                .or_insert_with(|| home.clone());
        }
        Some(Program {
            name: format!("{name} (user {})", account.name),
            settings,
            environment: Some(environment),
            pool: Some(pool_name.to_owned()),
            account: Some(account),
            has_root_master: self.account.uid == 0,
            private_dirs: service::private_dirs(&self.process),
            ..Program::default()
        })
    }

    /// Only a master that runs as root can give its pools other users.
    fn account_of(&self, pool: &Directives) -> Option<Account> {
        let Some(user) = pool.get("user").filter(|_| self.account.uid == 0) else {
            return Some(self.account.clone());
        };
        let mut account = Account::named(user)?;
        if let Some(group) = pool.get("group").filter(|group| !group.is_empty()) {
            account.gid = group_id(group)?;
        }
        Some(account)
    }
}
