//! Tells the shell's variables from those that a linked parent has passed on, as Symfony's Process does with `$_ENV`.

use std::env;
use std::ffi::OsString;
use std::sync::LazyLock;

use cfgstore_local::links::mark::{self, MARK, hash};
use cfgstore_local::links::{Link, RUN_ENVIRONMENT, SWITCH};
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;
use ext_php_rs::zend::ExecuteData;

use super::sys;
use crate::engine::{protect, sapi_name, zval};
use crate::failure::Result;

const MAX_MARK_BYTES: usize = 64 << 10;
/// Names the environment of `cfgstore.environment`, which no line of the links file gives to a child.
pub const PARENT_LINK: &str = "CFGSTORE_PARENT_LINK";

/// What PHP was started with. php-fpm clears the variables of its workers.
pub static AT_START: LazyLock<AtStart> = LazyLock::new(|| {
    let mut inherited = Vec::new();
    mark::take_inherited(|name| inherited.extend(env::var_os(&name).map(|value| (name, value))));
    AtStart {
        is_switched_off: env::var_os(SWITCH).is_some_and(|it| it == "off"),
        run_environment: env::var(RUN_ENVIRONMENT).unwrap_or_default(),
        app_env: env::var("APP_ENV")
            .ok()
            .filter(|_| inherited.iter().all(|it| it.0 != "APP_ENV")),
        // A test or a tool marks only Laravel's cache.
        has_linked_parent: has_shell() && env::var(MARK).is_ok_and(|it| it.contains(',')),
        inherited,
    }
});

pub struct AtStart {
    is_switched_off: bool,
    run_environment: String,
    pub app_env: Option<String>,
    /// Whether a linked parent has passed variables to this command.
    pub has_linked_parent: bool,
    inherited: Vec<(OsString, OsString)>,
}

impl AtStart {
    pub fn turns_off(&self, link: &Link) -> bool {
        self.is_switched_off && self.run_environment != link.environment().trim_matches('/')
    }
}

/// Takes the marked variables from a command, which may be a test. Returns the link of a parent with that setting.
pub fn startup() -> Option<Link> {
    LazyLock::force(&AT_START);
    let target = has_shell().then(|| env::var(PARENT_LINK))?;
    drop_marked(false);
    let target = target.ok()?;
    // SAFETY: only one thread runs. The name stays for the commands that a tool such as Composer starts.
    unsafe { env::set_var(PARENT_LINK, &target) };
    Some(Link::of_everything(&target))
}

/// Returns whether the process's own variables outrank the stored ones. Such a PHP has one thread.
pub fn has_shell() -> bool {
    matches!(sapi_name(), "cli" | "cli-server" | "phpdbg")
}

/// Returns the value that outranks a stored one. Another `APP_ENV` does not, but turns the link off.
pub fn of_shell(name: &str) -> Option<String> {
    let value =
        (has_shell() && name != "APP_ENV" && !mark::is_from_files(name)).then(|| env::var_os(name))??;
    Some(value.to_string_lossy().into())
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
