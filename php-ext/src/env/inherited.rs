//! Tells the shell's variables from those that a linked parent has passed on, as Symfony's Process does with `$_ENV`.

use std::collections::BTreeSet;
use std::env;
use std::os::unix::ffi::OsStrExt;

use cfgstore_local::links::mark::{MARK, hash};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;
use ext_php_rs::zend::ExecuteData;

use super::sys;
use crate::engine::{protect, sapi_name, zval};
use crate::failure::Result;

const MAX_MARK_BYTES: usize = 64 << 10;
/// Symfony's own list of what it has loaded from files.
const FROM_FILES: &str = "SYMFONY_DOTENV_VARS";

/// Returns whether the process's own variables outrank the stored ones. Such a PHP has one thread.
pub fn has_shell() -> bool {
    matches!(sapi_name(), "cli" | "cli-server" | "phpdbg")
}

/// Returns the value that outranks a stored one. Another `APP_ENV` does not, but turns the link off.
pub fn of_shell(name: &str) -> Option<String> {
    let value = (has_shell() && name != "APP_ENV").then(|| env::var_os(name))??;
    Some(value.to_string_lossy().into())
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
        let is_from_file = caller.is_some_and(|it| it.starts_with(br"Dotenv\"));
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
pub fn drop_marked() {
    let Ok(mark) = env::var(MARK) else { return };
    let hashes = BTreeSet::from_iter(mark.split(','));
    let from_files = env::var(FROM_FILES).unwrap_or_default();
    // A parent may have changed APP_ENV for a test.
    let names = from_files
        .split(',')
        .filter(|it| *it != "APP_ENV")
        .chain([MARK, FROM_FILES]);
    for (name, value) in env::vars_os() {
        if names.clone().any(|it| name == it) || hashes.contains(&*hash(name.as_bytes(), value.as_bytes())) {
            // SAFETY: only one thread runs.
            unsafe { env::remove_var(name) };
        }
    }
}
