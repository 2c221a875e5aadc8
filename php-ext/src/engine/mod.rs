//! The parts of the PHP engine that ext-php-rs does not cover, or covers with other rules than PHP's own.
//!
//! Everything here must be called on a PHP thread, from a callback of the engine.

pub mod arguments;
pub mod class;
pub mod convert;
pub mod immutable;
pub mod interface;
pub mod json;
pub mod sys;
pub mod zval;

use std::ffi::{CStr, CString};
use std::panic::AssertUnwindSafe;

use ext_php_rs::ffi;
use ext_php_rs::zend::{CatchError, ExecuteData, try_catch};

use crate::failure::{Failure, Result};

/// Runs engine calls that may bail out, and turns a bailout into an error.
///
/// The jump skips the destructors inside `body`, so `body` must own nothing except request memory.
pub fn protect<T>(body: impl FnOnce() -> T) -> Result<T> {
    try_catch(AssertUnwindSafe(body)).map_err(|error| match error {
        CatchError::Bailout => Failure::Bailout,
        panic => Failure::internal(&panic.to_string()),
    })
}

/// Returns whether `open_basedir` lets the running script name an absolute path.
pub fn is_within_basedir(path: &CStr) -> Result<bool> {
    // SAFETY: `path` is a C string.
    protect(|| unsafe { sys::php_check_open_basedir_ex(path.as_ptr(), 0) } == 0)
}

/// Returns the frame of the running function, or null outside of a script.
pub fn current_frame() -> *mut ExecuteData {
    // SAFETY: every PHP thread has executor globals.
    unsafe { (*ffi::ext_php_rs_executor_globals()).current_execute_data }
}

/// Returns the value of `PHP_SAPI`.
pub fn sapi_name() -> &'static str {
    // SAFETY: the server sets this constant C string before it loads modules.
    let name = unsafe { CStr::from_ptr((*ffi::ext_php_rs_sapi_module()).name) };
    name.to_str().unwrap_or_default()
}

/// Returns the first cookie with this name as the browser has sent it, without decoding it.
pub fn cookie(name: &[u8]) -> Option<Vec<u8>> {
    // SAFETY: the header is null, or a C string that lasts for the request.
    let header = unsafe { CStr::from_ptr(sys::cfg_cookie_header().as_ref()?) }.to_bytes();
    let mut cookies = header.split(|byte| *byte == b';').filter(|_| !name.is_empty());
    let value = cookies.find_map(|cookie| cookie.trim_ascii().strip_prefix(name)?.strip_prefix(b"="));
    value.map(<[u8]>::to_vec)
}

/// Writes a warning to the web server's log. Unlike `error_log()`, this takes no request memory, so it cannot bail out.
pub fn log(message: &str) {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the server sets this function before it loads modules, and it takes a C string.
    unsafe {
        if let Some(log) = (*ffi::ext_php_rs_sapi_module()).log_message {
            log(message.as_ptr(), libc::LOG_WARNING);
        }
    }
}

/// Writes a line to PHP's error log, as `error_log()` does.
pub fn error_log(message: String) -> Result {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the message is a C string.
    protect(|| unsafe { sys::php_log_err_with_severity(message.as_ptr(), libc::LOG_WARNING) })
}

/// Raises a warning, which may run the script's error handler.
pub fn warn(level: u32, message: String) -> Result {
    let message = CString::new(message).unwrap_or_default();
    // SAFETY: the format takes one C string.
    protect(|| unsafe { sys::zend_error(level.cast_signed(), c"%s".as_ptr(), message.as_ptr()) })
}
