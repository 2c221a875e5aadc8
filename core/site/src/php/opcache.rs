//! Finds out how long opcache lets a pool run the old content of a changed PHP file.
//!
//! Symfony's compiled `.env.local.php` is such a file. After `cfgctl env unlink --restore-files` has written the values
//! back into it, the site must go on getting them from the store for that long.

use std::time::Duration;

use super::fpm::{Master, phpinfo_value};
use super::pools;
use super::runtime::PhpRuntime;
use crate::access::{Launcher, Process};

/// PHP's default for `opcache.revalidate_freq`.
const DEFAULT_REVALIDATE_SECS: u64 = 2;

/// Returns the time after which the server notices a changed file, or `None` if it keeps the old content until it is
/// reloaded. A server whose settings are unknown counts as having the default.
pub fn revalidation_time(server: &PhpRuntime, launcher: &Launcher) -> Option<Duration> {
    let Some(pool) = &server.pool else {
        return Some(Duration::from_secs(DEFAULT_REVALIDATE_SECS));
    };
    let master = Process::find(pool.master).and_then(Master::from_process);
    let phpinfo = master.and_then(|master| master.run_phpinfo(launcher).ok());

    // The pool's own setting outranks that of php.ini.
    let setting = |wanted: &str| {
        let pool_values = pools::php_settings(&pool.pool.directives).filter(|(_, name, _)| *name == wanted);
        let ini_value = || Some(phpinfo_value(phpinfo.as_ref()?, wanted)?.to_owned());
        pool_values.last().map(|(_, _, value)| value).or_else(ini_value)
    };
    let is_off = |name: &str| setting(name).is_some_and(|value| ["", "0", "Off"].contains(&value.as_str()));

    if is_off("opcache.enable") {
        Some(Duration::ZERO)
    } else if is_off("opcache.validate_timestamps") {
        None
    } else {
        let secs = setting("opcache.revalidate_freq").and_then(|secs| secs.parse().ok());
        Some(Duration::from_secs(secs.unwrap_or(DEFAULT_REVALIDATE_SECS)))
    }
}
