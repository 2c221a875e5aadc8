//! Keeps Laravel's `config:cache` from freezing the variables, and from writing secrets to disk.
//!
//! Laravel evaluates `config/` unless the file in `APP_CONFIG_CACHE` exists. The command deletes, writes and then
//! requires that file, and these wrappers pretend the last two steps. Unlike a temporary file, this also holds for
//! `Artisan::call()` in a request, and for a command that is killed.

use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::hooks::Original;
use super::sys::{self, Handler};
use crate::engine::{arguments, zval};

/// It is relative to the application, and so within `open_basedir`. Its folder does not exist, so any other way of
/// writing it fails.
pub const PATH: &str = "bootstrap/cache/config.php.cfgstore/disabled.php";
/// What [`PATH`] adds to Laravel's own.
const SUFFIX: &str = ".cfgstore/disabled.php";

static WRITE: Original<Handler> = Original::new();
static UNLINK: Original<Handler> = Original::new();

/// # Safety
/// It may be called only once for an engine.
pub unsafe fn wrap_functions() {
    // SAFETY: the names are C strings.
    unsafe {
        WRITE.wrap(sys::cfg_function_handler(c"file_put_contents".as_ptr()), write);
        UNLINK.wrap(sys::cfg_function_handler(c"unlink".as_ptr()), unlink);
    }
}

#[inline]
pub fn is_cache(path: &ZendStr) -> bool {
    zval::bytes(path).ends_with(PATH.as_bytes())
}

unsafe extern "C" fn write(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let [path, content, ..] = &*arguments::of_frame(&mut *frame)
            && zval::as_string(path).is_some_and(is_cache)
            && let Some(content) = zval::as_string(content)
        {
            return zval::copy(&mut *result, &zval::integer(content.len as i64));
        }
        WRITE.get()(frame, result);
    }
}

/// Deletes a cache from before the link, as `config:clear` and `config:cache` always did.
unsafe extern "C" fn unlink(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's. The frame owns the path, which is copied before it is released.
    unsafe {
        if let Some(argument) = arguments::of_frame(&mut *frame).first_mut()
            && let Some(path) = zval::as_string(argument)
                .filter(|it| is_cache(it))
                .map(zval::bytes)
        {
            let (bytes, length) = (path.as_ptr(), path.len() - SUFFIX.len());
            sys::cfg_replace_with_string(argument, bytes, length);
        }
        UNLINK.get()(frame, result);
    }
}
