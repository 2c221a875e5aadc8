//! Describes the web server's PHP: its version, extensions, settings and variables.
//!
//! Laravel's configuration is cached by a *builder*, a command-line PHP in the background. That runs the site's code,
//! and so must have the same store and the same restrictions as the site's pool.

use std::collections::BTreeMap;
use std::ffi::{CStr, OsStr, OsString, c_char, c_void};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use cfgstore_client::{PASSWORD_VARIABLE, SecuritySettings};
use cfgstore_config_cache::Pool;
use ext_php_rs::types::Zval;

use super::sys::{self, Visitor};
use crate::engine::sys::php_ini_get_configuration_hash;
use crate::engine::zval;
use crate::env::facts::STARTUP_ENV;
use crate::env::sys::cfg_function_handler;
use crate::failure::Result;
use crate::module::globals;

/// php-fpm clears these variables in its workers, after its master has used them. A builder needs them too.
const MASTER_VARIABLES: [&str; 3] = ["CFGSTORE_CONFIG", "CFGSTORE_LINKS", "LD_LIBRARY_PATH"];
/// The dangerous functions that usually only the command line has. A pool's `disable_functions` need not name them, so
/// a builder must have them disabled if the pool lacks them.
const COMMAND_LINE_FUNCTIONS: [&CStr; 2] = [c"pcntl_exec", c"pcntl_fork"];

/// The variables of this process. They are read before any script runs, which could `putenv()` an `LD_PRELOAD`.
pub static PROCESS_VARIABLES: LazyLock<Vec<(OsString, OsString)>> = LazyLock::new(|| {
    let mut variables = STARTUP_ENV.own.clone();
    // A thread-safe PHP keeps the variables of its start, because scripts in other threads may have changed the present
    // ones.
    if !ext_php_rs::PHP_ZTS {
        // Take the worker's present variables, and add those that php-fpm has cleared.
        variables.retain(|name, _| MASTER_VARIABLES.iter().any(|kept| name == kept));
        variables.extend(std::env::vars_os());
    }
    // The builder gets the store's password as a setting instead; see `add_login_settings`.
    variables.remove(OsStr::new(PASSWORD_VARIABLE));
    variables.into_iter().collect()
});

/// Describes this PHP as the running request finds it.
pub fn describe_current() -> Result<Pool> {
    let path = |bytes: &[u8]| PathBuf::from(OsStr::from_bytes(bytes));
    let text = |name| {
        php_constant(name)
            .and_then(zval::as_string)
            .map_or(&[][..], zval::bytes)
    };
    let number = |name| php_constant(name).and_then(Zval::long).unwrap_or_default() as u32;

    // Look for the `php` program beside the web server's program, and then in the installation's folder for programs.
    let server = path(text(c"PHP_BINARY"));
    let mut program_folders = Vec::from_iter(server.parent().map(Path::to_owned));
    program_folders.push(path(text(c"PHP_BINDIR")));
    program_folders.retain(|folder| folder.is_absolute());

    let modules = collect_pairs(sys::cfg_each_module);
    let own_module = modules.iter().find(|(name, _)| name == "cfgstore");
    let cfgstore_extension = own_module.map(|(_, file)| path(file));
    let zend_extensions = collect_pairs(sys::cfg_each_zend_extension);
    let mut extensions = Vec::from_iter(
        zend_extensions
            .iter()
            .map(|(_, file)| ("zend_extension", path(file))),
    );
    extensions.extend(modules.iter().map(|(_, file)| ("extension", path(file))));

    Ok(Pool {
        version: [number(c"PHP_MAJOR_VERSION"), number(c"PHP_MINOR_VERSION")],
        program_folders,
        env_vars: PROCESS_VARIABLES.clone(),
        cfgstore_extension: cfgstore_extension.unwrap_or_default(),
        extensions,
        settings: effective_settings()?,
    })
}

/// Returns PHP's settings, corrected where their visible values do not tell all.
fn effective_settings() -> Result<BTreeMap<String, Vec<u8>>> {
    let mut settings = BTreeMap::from_iter(collect_pairs(sys::cfg_each_setting));
    add_disabled_lists(&mut settings);

    // A link's options decide whether child processes get the variables. A builder has no link, so the outcome for this
    // request is passed to it as a setting.
    let exports_to_children = !ext_php_rs::PHP_ZTS && globals().env.exports_to_children();
    settings.insert(
        "cfgstore.env_children".into(),
        exports_to_children.to_string().into(),
    );

    add_login_settings(&mut settings)?;
    Ok(settings)
}

/// Completes the lists of disabled functions and classes, so that a builder can do no more than a request.
fn add_disabled_lists(settings: &mut BTreeMap<String, Vec<u8>>) {
    let mut disable = |name: &str, more: &[u8]| {
        settings
            .entry(name.into())
            .or_default()
            .extend([b",", more].concat())
    };

    // A pool's list adds to that of php.ini, but the setting then shows only the pool's.
    for name in ["disable_functions", "disable_classes"] {
        // SAFETY: the parsed php.ini no longer changes.
        let configured = zval::find(unsafe { &*php_ini_get_configuration_hash() }, name.as_bytes());
        disable(
            name,
            configured.and_then(zval::as_string).map_or(&[], zval::bytes),
        );
    }

    for function in COMMAND_LINE_FUNCTIONS {
        // SAFETY: the name is a C string.
        if unsafe { cfg_function_handler(function.as_ptr()) }.is_null() {
            disable("disable_functions", function.to_bytes());
        }
    }
}

/// Adds the settings with which a builder logs in to the store. PHP's visible settings are not enough: the login may
/// come from variables that the pool has cleared, and the password's setting hides its value.
fn add_login_settings(settings: &mut BTreeMap<String, Vec<u8>>) -> Result {
    let login = globals()
        .settings
        .security
        .complete(SecuritySettings::default())?;
    let path_bytes = |file: Option<PathBuf>| file.map(|path| path.into_os_string().into_vec());
    for (name, value) in [
        ("user", login.user.map(Vec::from)),
        (
            "password",
            login.password.map(|password| password.expose().into()),
        ),
        ("password_file", path_bytes(login.password_file)),
        ("ca_file", path_bytes(login.ca_file)),
        ("cert_file", path_bytes(login.cert_file)),
        ("key_file", path_bytes(login.key_file)),
        ("server_name", login.server_name.map(Vec::from)),
    ] {
        settings.insert(format!("cfgstore.{name}"), value.unwrap_or_default());
    }
    Ok(())
}

/// Returns the value of one of PHP's constants.
fn php_constant(name: &CStr) -> Option<&Zval> {
    // SAFETY: the name is a C string, and PHP's own constants outlast every request.
    unsafe { sys::cfg_constant(name.as_ptr()).as_ref() }
}

type Pairs = Vec<(String, Vec<u8>)>;

/// Collects the names and values that one of the `cfg_each_…` functions visits.
fn collect_pairs(each: unsafe extern "C" fn(Visitor, *mut c_void)) -> Pairs {
    unsafe extern "C" fn add(pairs: *mut c_void, name: *const c_char, value: *const c_char) {
        // SAFETY: the context is the list below, and the others are C strings.
        let (pairs, name, value) = unsafe {
            (
                &mut *pairs.cast::<Pairs>(),
                CStr::from_ptr(name),
                CStr::from_ptr(value),
            )
        };
        pairs.push((name.to_string_lossy().into(), value.to_bytes().into()));
    }

    let mut pairs = Pairs::new();
    // SAFETY: the function uses the context only during the call.
    unsafe { each(add, (&raw mut pairs).cast()) };
    pairs
}
