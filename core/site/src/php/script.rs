//! Runs PHP code on the command line as a pool of php-fpm would run it: with its user, version, php.ini, settings and
//! variables. `cfgctl env setup` loads an application's configuration this way, to compare it with and without a
//! *link*, which gives a site the variables of a stored environment.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::fpm::{Master, phpinfo_value};
use super::pools;
use super::runtime::{PhpRuntime, PoolOfServer};
use crate::access::{Account, CommandSpec, LaunchError, Launcher, Process, find_program};

/// These settings replace the pool's values, which suit only web requests, or would write to the site's log.
const FORCED_SETTINGS: [(&str, &str); 10] = [
    ("auto_append_file", ""),
    ("auto_prepend_file", ""),
    ("cfgstore.autostart", "0"),
    ("cfgstore.stats", "0"),
    ("display_errors", "0"),
    ("error_log", "/dev/null"),
    ("memory_limit", "512M"),
    ("opcache.enable_cli", "0"),
    ("output_handler", ""),
    ("session.auto_start", "0"),
];
/// The variables of this process that PHP inherits, because they tell it where its extension and its store are.
const INHERITED_VARIABLES: [&str; 5] = [
    "CFGSTORE_CONFIG",
    "CFGSTORE_DATA_DIR",
    "CFGSTORE_LINKS",
    "PHPRC",
    "PHP_INI_SCAN_DIR",
];

type Settings = BTreeMap<String, String>;

/// PHP code that runs as a site's user, and with the settings of its web server as far as those are known.
pub struct Script<'a> {
    /// The code, which finds a private folder in the variable `CFGSTORE_SCRATCH`.
    pub code: &'a str,
    /// The user to run as, unless `server` has its own user and group.
    pub user: u32,
    /// The web server to imitate. With `None`, the code runs in the `php` of `$PATH`.
    pub server: Option<&'a PhpRuntime>,
    /// The working directory.
    pub directory: &'a Path,
    /// The environment whose variables the code gets, as the setting `cfgstore.environment`. It is empty for none.
    pub environment: &'a str,
    /// Further environment variables, which outrank the pool's.
    pub variables: BTreeMap<String, String>,
    pub timeout: Duration,
}

#[derive(Debug)]
pub enum ScriptError {
    /// Root never runs a site's code.
    AsRoot,
    /// The private folder could not be created.
    ScratchDirFailed(io::Error),
    NoPhp,
    MasterStopped,
    Launch(LaunchError),
}

impl Script<'_> {
    /// Runs the code, and returns its standard output.
    pub fn run(&self) -> Result<String, ScriptError> {
        let account = self
            .server
            .and_then(PhpRuntime::account)
            .unwrap_or_else(|| Account::with_id(self.user));
        if account.uid == 0 {
            return Err(ScriptError::AsRoot);
        }
        let launcher = Launcher::with_output_timeout(self.timeout).as_user(&account);
        let scratch = launcher
            .create_scratch_dir(&[])
            .map_err(ScriptError::ScratchDirFailed)?;

        let (mut spec, mut settings) = match self.server.and_then(|server| server.pool.as_ref()) {
            Some(pool) => php_command_for_pool(pool, self.timeout)?,
            None => (
                php_command(find_program("php").ok_or(ScriptError::NoPhp)?),
                Settings::new(),
            ),
        };

        // If the pool confines its scripts, the code must still reach its private folder.
        if let Some(folders) = settings
            .get_mut("open_basedir")
            .filter(|folders| !folders.is_empty())
        {
            *folders = format!("{folders}:{}", scratch.path().display());
        }
        settings.extend(FORCED_SETTINGS.map(|(name, value)| (name.into(), value.into())));
        // The setting `cfgstore.environment` stands in for the link. If the pool has that setting itself, its value
        // stays, because it would outrank a real link too.
        let environment = settings.entry("cfgstore.environment".into());
        environment.or_insert_with(|| self.environment.into());

        // Each setting becomes `-dNAME=${VARIABLE}`, which PHP expands. The values are passed in variables because
        // every user can read the arguments, and a pool's setting may have a password.
        for (number, (name, value)) in settings.iter().enumerate() {
            let variable = format!("CFGSTORE_SETTING_{number}");
            spec.arguments.push(format!("-d{name}=${{{variable}}}").into());
            spec.set_env(variable, value);
        }
        spec.arguments.extend(["-r".into(), self.code.into()]);

        spec.set_env("USER", &account.name);
        if let Some(home) = &account.home {
            spec.set_env("HOME", home);
        }
        let server_variables = self.server.iter().flat_map(|server| &server.variables);
        for (name, value) in server_variables.chain(&self.variables) {
            spec.set_env(name, value);
        }
        spec.set_env("CFGSTORE_SCRATCH", scratch.path());

        spec.directory = self.directory.into();
        launcher.run(spec).map_err(ScriptError::Launch)
    }
}

fn php_command(php: PathBuf) -> CommandSpec {
    let mut spec = CommandSpec::new(php, &[]);
    for name in INHERITED_VARIABLES {
        if let Some(value) = std::env::var_os(name) {
            spec.set_env(name, value);
        }
    }
    spec
}

/// Returns the command line of a pool's PHP with its php.ini, and the pool's own settings.
fn php_command_for_pool(
    pool: &PoolOfServer,
    timeout: Duration,
) -> Result<(CommandSpec, Settings), ScriptError> {
    let master = Process::find(pool.master).and_then(Master::from_process);
    let master = master.ok_or(ScriptError::MasterStopped)?;
    let phpinfo = master
        .run_phpinfo(&Launcher::with_output_timeout(timeout))
        .map_err(ScriptError::Launch)?;
    let ini_value = |name: &str| phpinfo_value(&phpinfo, name);

    let mut spec = php_command(cli_binary_for(&master.program()));
    let ini = ini_value("Loaded Configuration File").unwrap_or("/dev/null");
    spec.arguments.extend(["-c".into(), ini.into()]);
    spec.set_env(
        "PHP_INI_SCAN_DIR",
        ini_value("Scan this dir for additional .ini files").unwrap_or_default(),
    );

    let mut settings =
        Settings::from_iter(ini_value("open_basedir").map(|folders| ("open_basedir".into(), folders.into())));
    settings
        .extend(pools::php_settings(&pool.pool.directives).map(|(_, name, value)| (name.to_owned(), value)));
    // In php-fpm, a pool's `disable_functions` adds to the list in php.ini. `-d` would replace that list, so the two
    // are joined.
    if let Some((pool_list, ini_list)) = settings
        .get_mut("disable_functions")
        .zip(ini_value("disable_functions"))
    {
        *pool_list = format!("{ini_list},{pool_list}");
    }
    Ok((spec, settings))
}

/// Returns the command line of the same PHP: `/usr/bin/php8.2` for `/usr/sbin/php-fpm8.2`.
fn cli_binary_for(fpm: &Path) -> PathBuf {
    let name = fpm
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .replace("-fpm", "");
    let prefix = fpm.ancestors().nth(2).unwrap_or(Path::new("/"));
    prefix.join("bin").join(name)
}
