//! Runs PHP code on the command line as a pool would run it: with its user, version, php.ini, settings and variables.

use std::collections::BTreeMap;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use cfgstore_os::{effective_user_id, group_id};

use super::external::{Runner, find_program, output_of};
use super::{fpm, pools};
use crate::sys::host::Account;
use crate::views::links::{Pool, Script};

/// These serve only web requests, or would write to the site's log.
const OWN_SETTINGS: [(&str, &str); 10] = [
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
/// What tells the command line where its extension and its store are.
const KEPT_VARIABLES: [&str; 5] = [
    "CFGSTORE_CONFIG",
    "CFGSTORE_DATA_DIR",
    "CFGSTORE_LINKS",
    "PHPRC",
    "PHP_INI_SCAN_DIR",
];

/// The code finds a private folder in `CFGSTORE_SCRATCH`.
pub fn run(script: &Script<'_>) -> Result<String, String> {
    let mut account = Account::with_id(script.user);
    let scratch = tempfile::Builder::new()
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir_in(cfgstore_os::scratch_dir())
        .and_then(|it| chown(it.path(), Some(script.user), None).map(|()| it));
    let scratch = scratch.map_err(|it| format!("cannot create a temporary folder: {it}"))?;
    let mut settings = BTreeMap::new();
    let mut command = match script.server.and_then(|it| it.pool.as_ref()) {
        Some(pool) => {
            account.gid = pool
                .directives
                .get("group")
                .and_then(|it| group_id(it))
                .unwrap_or(account.gid);
            like_pool(pool, &Runner::new(script.limit), &mut settings)?
        }
        None => without_variables(&find_program("php").ok_or("php is not in $PATH")?),
    };
    if let Some(folders) = settings.get_mut("open_basedir").filter(|it| !it.is_empty()) {
        *folders = format!("{folders}:{}", scratch.path().display());
    }
    settings.extend(OWN_SETTINGS.map(|(name, value)| (name.into(), value.into())));
    settings
        .entry("cfgstore.environment".into())
        .or_insert_with(|| script.environment.into());
    // Every user can read the arguments, and a pool's setting may have a password.
    for (number, (name, value)) in settings.iter().enumerate() {
        command
            .arg(format!("-d{name}=${{CFGSTORE_SETTING_{number}}}"))
            .env(format!("CFGSTORE_SETTING_{number}"), value);
    }
    command
        .env("USER", &account.name)
        .envs(account.home.iter().map(|it| ("HOME", it)));
    command
        .envs(script.server.iter().flat_map(|it| &it.variables))
        .envs(&script.variables);
    command
        .env("CFGSTORE_SCRATCH", scratch.path())
        .current_dir(script.directory)
        .args(["-r", script.code]);
    if effective_user_id() == 0 {
        account.apply_with_groups(&mut command);
    }
    output_of(&mut command, Vec::new(), script.limit)
        .map_err(|why| format!("{} {why}", command.get_program().display()))
}

fn without_variables(php: &Path) -> Command {
    let mut command = Command::new(php);
    command.env_clear().envs(
        KEPT_VARIABLES
            .iter()
            .filter_map(|it| Some((it, std::env::var_os(it)?))),
    );
    command
}

fn like_pool(
    pool: &Pool,
    runner: &Runner,
    settings: &mut BTreeMap<String, String>,
) -> Result<Command, String> {
    let (program, information) = fpm::information(pool.master, runner)?;
    let shown = |name: &str| {
        let row = information
            .lines()
            .find_map(|it| it.strip_prefix(name)?.strip_prefix(" => "))?;
        row.split(" => ")
            .next()
            .filter(|it| !["(none)", "no value"].contains(it))
    };
    // /usr/sbin/php-fpm8.2 belongs to /usr/bin/php8.2.
    let name = program
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .replace("-fpm", "");
    let php = program
        .ancestors()
        .nth(2)
        .unwrap_or(Path::new("/"))
        .join("bin")
        .join(name);
    let mut command = without_variables(&php);
    command.args(["-c", shown("Loaded Configuration File").unwrap_or("/dev/null")]);
    let scanned = shown("Scan this dir for additional .ini files");
    command.env("PHP_INI_SCAN_DIR", scanned.unwrap_or_default());
    settings.extend(shown("open_basedir").map(|it| ("open_basedir".into(), it.into())));
    for array in ["php_value", "php_flag", "php_admin_value", "php_admin_flag"] {
        settings
            .extend(pools::entries(&pool.directives, array).map(|(name, value)| (name.to_owned(), value)));
    }
    // A pool adds to this list, and cannot shorten it.
    if let Some((own, common)) = settings
        .get_mut("disable_functions")
        .zip(shown("disable_functions"))
    {
        *own = format!("{common},{own}");
    }
    Ok(command)
}
