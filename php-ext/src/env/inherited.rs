//! Separates a process's own variables from those that a *linked* parent, which has got its variables from the store,
//! has passed on. Symfony's Process passes on all of `$_ENV`, for example.
//!
//! A shell's variables outrank the stored ones. Those of a linked parent must not: they may be old, belong to another
//! site, or give a test the real database. The parent *marks* them with a list of hashes in one more variable, and this
//! process drops them.

use std::env;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;

use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_links::dotenv::Values;
use cfgstore_links::frameworks::laravel::DOTENV_NAMESPACE;
use cfgstore_links::mark::{MARKER_VARIABLE, hash_variable};
use cfgstore_links::process::{PARENT_LINK_VARIABLE, TOOL_SITE_VARIABLE};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;
use ext_php_rs::zend::ExecuteData;

use super::facts::{STARTUP_ENV, is_cli_or_cli_server, server_variable};
use super::sys;
use crate::engine::{protect, zval};
use crate::failure::Result;

const MAX_MARKER_BYTES: usize = 64 << 10;

/// Runs at module startup. A command loses the marked variables right away, because it may be a test.
pub fn startup() {
    LazyLock::force(&STARTUP_ENV);
    if !is_cli_or_cli_server() {
        return;
    }
    let has_own_source = false;
    remove_inherited(has_own_source);

    // A tool such as wp-cli names its site to its children in this variable. AT_START has read it.
    // SAFETY: only one thread runs. This command sets the name again if it is a tool itself.
    unsafe { env::remove_var(TOOL_SITE_VARIABLE) };
    if let Some(link) = &STARTUP_ENV.parent_link {
        // SAFETY: only one thread runs. The name stays for the commands that a tool such as Composer starts.
        unsafe { env::set_var(PARENT_LINK_VARIABLE, &link.target) };
    }
}

/// Returns the shell's value of a variable, which outranks the stored one. A web server has none, and a value with which
/// the `container` was started does not count.
pub fn shell_override(container: &ContainerVariables, name: &str) -> Option<String> {
    if is_cli_or_cli_server() {
        container.own_value(&STARTUP_ENV, name)
    } else {
        None
    }
}

/// Fails if this is a command, and its `container` was started with other values than the `stored` ones.
pub fn check_command(container: &ContainerVariables, stored: &Values) -> cfgstore_client::Result<()> {
    if !is_cli_or_cli_server() {
        return Ok(());
    }
    container.check_command(&STARTUP_ENV, stored)
}

/// Returns whether the web server's process has another value for a variable than the stored one. With threads it
/// cannot drop the inherited values, and so cannot tell.
pub fn server_value_differs(name: &str, stored: &str) -> bool {
    !ext_php_rs::PHP_ZTS && !is_cli_or_cli_server() && env::var_os(name).is_some_and(|own| own != stored)
}

/// Adds a variable to the marker if phpdotenv has just set it from `.env`. Otherwise a child would take the value for
/// the shell's, and would miss a variable of that name that is stored later.
///
/// # Safety
/// `frame` must be that of a running `putenv()`, and `table` the request's variables.
pub unsafe fn mark_if_set_by_dotenv(
    frame: *mut ExecuteData,
    table: *mut ZendHashTable,
    name: &[u8],
    value: &[u8],
) -> Result {
    // SAFETY: the caller guarantees its pointers, and each superglobal is null or writable.
    unsafe {
        let caller = sys::cfg_calling_class(frame, sys::DIRECT_CALLER)
            .as_ref()
            .map(zval::bytes);
        if !caller.is_some_and(|class| class.starts_with(DOTENV_NAMESPACE)) {
            return Ok(());
        }

        let marker = zval::find(&*table, MARKER_VARIABLE.as_bytes())
            .and_then(zval::as_string)
            .map(zval::bytes);
        let Some(marker) = marker.filter(|marker| marker.len() < MAX_MARKER_BYTES) else {
            return Ok(());
        };
        let marker = [marker, b",", hash_variable(name, value).as_bytes()].concat();

        // A child may get its variables from `$_SERVER`, `$_ENV` or the table, so each needs the new marker.
        protect(|| {
            // `cfg_reserve` makes the array writable, here without room for further entries.
            let superglobals = [sys::SERVER_GLOBAL, sys::ENV_GLOBAL]
                .into_iter()
                .map(|is_server| sys::cfg_superglobal(is_server))
                .filter(|global| global.as_ref().and_then(zval::as_array).is_some())
                .map(|global| sys::cfg_reserve(global, 0));
            for array in superglobals.chain([table]) {
                if let Some(old) =
                    ffi::zend_hash_str_find(array, MARKER_VARIABLE.as_ptr().cast(), MARKER_VARIABLE.len())
                        .as_mut()
                {
                    sys::cfg_replace_with_string(old, marker.as_ptr(), marker.len());
                }
            }
        })
    }
}

/// Removes the marked variables from the process, which must have one thread.
///
/// `has_own_source` says whether the pool has `cfgstore.env` or `cfgstore.environment`.
pub fn remove_inherited(has_own_source: bool) {
    // If the marker is gone, php-fpm has cleared the environment, and every remaining variable comes from an
    // `env[NAME]` line of the pool. Such a line may copy the inherited value, or set the same value on purpose. In a
    // pool with its own source of variables, the second is more likely, and nothing would bring a removed variable
    // back. So all stay.
    if has_own_source && env::var_os(MARKER_VARIABLE).is_none() {
        return;
    }
    for (name, value) in &STARTUP_ENV.inherited {
        // A variable that has been given another value since the start is no longer the inherited one.
        if env::var_os(name).is_some_and(|current| current == *value) {
            // SAFETY: only one thread runs.
            unsafe { env::remove_var(name) };
        }
    }
}

/// Returns whether the process has marked variables that it cannot remove, because its threads share them.
#[inline]
pub fn must_hide_inherited() -> bool {
    ext_php_rs::PHP_ZTS && !STARTUP_ENV.inherited.is_empty() && !is_cli_or_cli_server()
}

/// Hides inherited variables from a request in a PHP with threads, which cannot remove them from the process. For each
/// one that the link lacks, it adds `false` to the table, which is `getenv()`'s answer for a missing name.
///
/// Without this, deleting a variable from the store would uncover the value with which the container has started.
///
/// # Safety
/// `table` must be the request's variables.
pub unsafe fn hide_inherited(table: *mut ZendHashTable) -> Result {
    for (name, value) in &STARTUP_ENV.inherited {
        let name = name.as_bytes();
        // SAFETY: the caller guarantees the table.
        if zval::find(unsafe { &*table }, name).is_some() {
            continue;
        }

        // If the web server sets another value for this request, that one stays visible.
        let server_value = CString::new(name).ok().and_then(|name| server_variable(&name));
        if server_value.is_none_or(|text| text.to_bytes() == value.as_bytes()) {
            // SAFETY: as above, and the name comes with its length.
            protect(|| unsafe {
                sys::cfg_set_variable(table, name.as_ptr(), name.len(), std::ptr::null(), 0)
            })?;
        }
    }
    Ok(())
}
