//! Wraps the functions of PHP with which Laravel looks for its configuration cache, writes it and deletes it.
//!
//! When Laravel gets its variables from the store, it also gets a path for that cache which does not exist, so that no
//! secret reaches the disk. For this *pretended path*, the wrappers act as if the file were there. Every other call
//! goes to PHP's own function.
//!
//! `boundary` runs Rust code on behalf of PHP. If that code fails, it raises the error in PHP and returns `None`.

use cfgstore_links::frameworks::laravel::FOUNDATION_NAMESPACE;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::{application_of, is_cache};
use crate::engine::{arguments, zval};
use crate::env::hooks::Original;
use crate::env::sys::{self, Handler};
use crate::failure::boundary;
use crate::module::globals;

/// The suffix that turns the path of Laravel's real cache into the pretended one, [`super::PATH`].
const SUFFIX: &str = ".cfgstore/disabled.php";

/// PHP's own `is_file()` and `file_exists()`, in this order.
static EXISTS: [Original<Handler>; 2] = [const { Original::new() }; 2];
static WRITE: Original<Handler> = Original::new();
static UNLINK: Original<Handler> = Original::new();

/// Installs the wrappers.
///
/// # Safety
/// It may be called only once for an engine.
pub unsafe fn wrap_functions() {
    // SAFETY: the names are C strings.
    unsafe {
        EXISTS[0].wrap(sys::cfg_function_handler(c"is_file".as_ptr()), exists::<0>);
        EXISTS[1].wrap(sys::cfg_function_handler(c"file_exists".as_ptr()), exists::<1>);
        WRITE.wrap(sys::cfg_function_handler(c"file_put_contents".as_ptr()), write);
        UNLINK.wrap(sys::cfg_function_handler(c"unlink".as_ptr()), unlink);
    }
}

/// Returns an argument if it is the pretended path of the cache.
#[inline]
fn as_cache(argument: &Zval) -> Option<&ZendStr> {
    zval::as_string(argument).filter(|path| is_cache(path))
}

/// Wraps `is_file()` and `file_exists()`. `INDEX` chooses the original.
unsafe extern "C" fn exists<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let Some(path) = arguments::of_frame(&mut *frame).first().and_then(as_cache)
            && is_served(frame, path)
        {
            return (*result).set_bool(true);
        }
        EXISTS[INDEX].get()(frame, result);
    }
}

/// Returns whether the request gets a cached configuration from this path. Laravel's first question decides that.
///
/// # Safety
/// `frame` must be that of the running function. This function can bail out.
#[inline(never)]
unsafe fn is_served(frame: *mut ExecuteData, path: &ZendStr) -> bool {
    let cache = &globals().env.config_cache;
    // SAFETY: the caller guarantees the frame.
    let caller = unsafe { sys::cfg_calling_class(frame, sys::DIRECT_CALLER).as_ref() };
    // Only a call from Laravel may choose the application, because a build runs the `artisan` at this path. Other code
    // may be testing a path that comes from the HTTP client.
    let is_laravel = caller.is_some_and(|class| zval::bytes(class).starts_with(FOUNDATION_NAMESPACE));
    let answer = || {
        if is_laravel {
            cache.choose(application_of(path))?;
        }
        Ok(cache.chosen_for(application_of(path)).is_some())
    };
    boundary(answer) == Some(true)
}

/// Wraps `file_put_contents()`. It reports a write of the cache as done, although nothing reaches that path.
unsafe extern "C" fn write(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let [path, content, ..] = &*arguments::of_frame(&mut *frame)
            && let Some(path) = as_cache(path)
            && let Some(content) = zval::as_string(content)
        {
            boundary(|| {
                globals()
                    .env
                    .config_cache
                    .write(application_of(path), zval::bytes(content))
            });
            return zval::copy(&mut *result, &zval::integer(content.len as i64));
        }
        WRITE.get()(frame, result);
    }
}

/// Wraps `unlink()`. For the pretended cache, it deletes Laravel's real one, which may be from before the link.
/// `config:clear` and `config:cache` do the same without a link.
unsafe extern "C" fn unlink(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's. The frame owns the path, which is copied before it is released.
    unsafe {
        if let Some(argument) = arguments::of_frame(&mut *frame).first_mut()
            && let Some(path) = as_cache(argument)
        {
            let cache = &globals().env.config_cache;
            // A background build must not clear the cache that it is filling.
            if cache.builder().is_some() {
                return (*result).set_bool(true);
            }
            boundary(|| cache.clear(application_of(path)));

            // Cut the suffix off the argument, so that PHP's own `unlink()` below deletes the real cache.
            let real_path = zval::bytes(path).as_ptr();
            let real_length = path.len - SUFFIX.len();
            sys::cfg_replace_with_string(argument, real_path, real_length);
        }
        UNLINK.get()(frame, result);
    }
}
