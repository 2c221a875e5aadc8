//! Tells the shell's variables from those that a linked parent has passed on, as Symfony's Process does with `$_ENV`.

use std::env;
use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::sync::LazyLock;

use cfgstore_links::frameworks::laravel::DOTENV_NAMESPACE;
use cfgstore_links::mark::{MARK, hash};
use cfgstore_links::process::{PARENT_LINK, TOOL_SITE};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;
use ext_php_rs::zend::ExecuteData;

use super::facts::{AT_START, has_shell, server_variable};
use super::sys;
use crate::engine::{protect, zval};
use crate::failure::Result;

const MAX_MARK_BYTES: usize = 64 << 10;

/// Takes the marked variables from a command, which may be a test.
pub fn startup() {
    LazyLock::force(&AT_START);
    if !has_shell() {
        return;
    }
    super::supervision::startup();
    drop_marked(false);
    // SAFETY: only one thread runs. This command sets the name again if it is a tool itself.
    unsafe { env::remove_var(TOOL_SITE) };
    if let Some(link) = &AT_START.parent_link {
        // SAFETY: only one thread runs. The name stays for the commands that a tool such as Composer starts.
        unsafe { env::set_var(PARENT_LINK, &link.target) };
    }
}

/// Returns the value that outranks a stored one.
pub fn of_shell(name: &str) -> Option<String> {
    if has_shell() {
        AT_START.of_shell(name)
    } else {
        None
    }
}

/// Returns whether the web server's process has its own value. A threaded one cannot drop the inherited values to tell.
pub fn server_has_other(name: &str, stored: &str) -> bool {
    !ext_php_rs::PHP_ZTS && !has_shell() && env::var_os(name).is_some_and(|it| it != stored)
}

/// Marks a value from `.env`. A child would take it for the shell's, and miss a variable that is stored later.
///
/// # Safety
/// `frame` must be that of a running `putenv()`, and `table` the request's variables.
pub unsafe fn mark_if_from_file(
    frame: *mut ExecuteData,
    table: *mut ZendHashTable,
    name: &[u8],
    value: &[u8],
) -> Result {
    // SAFETY: the caller guarantees its pointers, and each superglobal is null or writable.
    unsafe {
        let caller = sys::cfg_calling_class(frame, 1).as_ref().map(zval::bytes);
        let is_from_file = caller.is_some_and(|it| it.starts_with(DOTENV_NAMESPACE));
        let mark = zval::find(&*table, MARK.as_bytes())
            .and_then(zval::as_string)
            .map(zval::bytes);
        let Some(mark) = mark.filter(|it| is_from_file && it.len() < MAX_MARK_BYTES) else {
            return Ok(());
        };
        let mark = [mark, b",", hash(name, value).as_bytes()].concat();
        protect(|| {
            let superglobals = [true, false].into_iter().map(|it| sys::cfg_superglobal(it));
            let arrays = superglobals.filter(|it| it.as_ref().and_then(zval::as_array).is_some());
            for array in arrays.map(|it| sys::cfg_reserve(it, 0)).chain([table]) {
                if let Some(old) = ffi::zend_hash_str_find(array, MARK.as_ptr().cast(), MARK.len()).as_mut() {
                    sys::cfg_replace_with_string(old, mark.as_ptr(), mark.len());
                }
            }
        })
    }
}

/// Removes the marked variables from the process, which must have one thread.
pub fn drop_marked(has_own_source: bool) {
    // A pool's `env[NAME] = $NAME` passes a variable on without the mark. A pool with its own source of variables
    // more likely sets the same value by itself, and would not get it back.
    if has_own_source && env::var_os(MARK).is_none() {
        return;
    }
    for (name, value) in &AT_START.inherited {
        if env::var_os(name).is_some_and(|it| it == *value) {
            // SAFETY: only one thread runs.
            unsafe { env::remove_var(name) };
        }
    }
}

/// Returns whether the process has marked variables that it cannot remove, because its threads share them.
#[inline]
pub fn must_hide() -> bool {
    ext_php_rs::PHP_ZTS && !AT_START.inherited.is_empty() && !has_shell()
}

/// Adds `false`, which is `getenv()`'s answer for a missing name, for each such variable that the request's link lacks.
/// Otherwise `cfgctl env unset` would bring back the value with which a container has started.
///
/// # Safety
/// `table` must be the request's variables.
pub unsafe fn hide_marked(table: *mut ZendHashTable) -> Result {
    for (name, value) in &AT_START.inherited {
        let name = name.as_bytes();
        // SAFETY: the caller guarantees the table.
        if zval::find(unsafe { &*table }, name).is_some() {
            continue;
        }
        let of_server = CString::new(name).ok().and_then(|it| server_variable(&it));
        if of_server.is_none_or(|it| it.to_bytes() == value.as_bytes()) {
            // SAFETY: as above, and the name comes with its length.
            protect(|| unsafe {
                sys::cfg_set_variable(table, name.as_ptr(), name.len(), std::ptr::null(), 0)
            })?;
        }
    }
    Ok(())
}
