//! Wraps the functions of PHP with which Laravel looks for its configuration cache, writes it and deletes it.
//!
//! When Laravel gets its variables from the store, it also gets a path for that cache which does not exist, so that no
//! secret reaches the disk. For this *virtual path*, the wrappers act as if the file were there. Every other call
//! goes to PHP's own function.
//!
//! `boundary` runs Rust code on behalf of PHP. If that code fails, it raises the error in PHP and returns `None`.

use cfgstore_links::frameworks::laravel::FOUNDATION_NAMESPACE;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::{application_of, is_virtual_cache_path};
use crate::engine::{arguments, zval};
use crate::env::hooks::OriginalFn;
use crate::env::sys::{self, Handler};
use crate::failure::boundary;
use crate::module::globals;

/// The suffix that turns the path of Laravel's real cache into the virtual one, [`super::VIRTUAL_CACHE_PATH`].
const VIRTUAL_PATH_SUFFIX: &str = ".cfgstore/disabled.php";

/// PHP's own `is_file()` and `file_exists()`, in this order.
static ORIGINAL_EXISTS: [OriginalFn<Handler>; 2] = [const { OriginalFn::new() }; 2];
static ORIGINAL_WRITE: OriginalFn<Handler> = OriginalFn::new();
static ORIGINAL_UNLINK: OriginalFn<Handler> = OriginalFn::new();

/// Installs the wrappers.
///
/// # Safety
/// It may be called only once for an engine.
pub unsafe fn wrap_functions() {
    // SAFETY: the names are C strings.
    unsafe {
        ORIGINAL_EXISTS[0].wrap(sys::cfg_function_handler(c"is_file".as_ptr()), exists_hook::<0>);
        ORIGINAL_EXISTS[1].wrap(
            sys::cfg_function_handler(c"file_exists".as_ptr()),
            exists_hook::<1>,
        );
        ORIGINAL_WRITE.wrap(
            sys::cfg_function_handler(c"file_put_contents".as_ptr()),
            write_hook,
        );
        ORIGINAL_UNLINK.wrap(sys::cfg_function_handler(c"unlink".as_ptr()), unlink_hook);
    }
}

/// Returns an argument if it is the virtual path of the cache.
#[inline]
fn as_virtual_cache_path(argument: &Zval) -> Option<&ZendStr> {
    zval::as_string(argument).filter(|path| is_virtual_cache_path(path))
}

/// Wraps `is_file()` and `file_exists()`. `INDEX` chooses the original.
unsafe extern "C" fn exists_hook<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let Some(path) = arguments::of_frame(&mut *frame)
            .first()
            .and_then(as_virtual_cache_path)
            && has_cached_configuration(frame, path)
        {
            return (*result).set_bool(true);
        }
        ORIGINAL_EXISTS[INDEX].get()(frame, result);
    }
}

/// Returns whether the request gets a cached configuration from this path. Laravel's first question decides that.
///
/// # Safety
/// `frame` must be that of the running function. This function can bail out.
#[inline(never)]
unsafe fn has_cached_configuration(frame: *mut ExecuteData, path: &ZendStr) -> bool {
    let cache = &globals().env.config_cache;
    // SAFETY: the caller guarantees the frame.
    let caller = unsafe { sys::cfg_calling_class(frame, sys::DIRECT_CALLER).as_ref() };
    // Only a call from Laravel may choose the application, because a build runs the `artisan` at this path. Other code
    // may be testing a path that comes from the HTTP client.
    let is_laravel = caller.is_some_and(|class| zval::bytes(class).starts_with(FOUNDATION_NAMESPACE));
    let check = || {
        if is_laravel {
            cache.select_configuration(application_of(path))?;
        }
        Ok(cache.selected_for(application_of(path)).is_some())
    };
    boundary(check) == Some(true)
}

/// Wraps `file_put_contents()`. It reports a write of the cache as done, although nothing reaches that path.
unsafe extern "C" fn write_hook(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let [path, content, ..] = &*arguments::of_frame(&mut *frame)
            && let Some(path) = as_virtual_cache_path(path)
            && let Some(content) = zval::as_string(content)
        {
            boundary(|| {
                globals()
                    .env
                    .config_cache
                    .handle_cache_write(application_of(path), zval::bytes(content))
            });
            return zval::copy(&mut *result, &zval::integer(content.len as i64));
        }
        ORIGINAL_WRITE.get()(frame, result);
    }
}

/// Wraps `unlink()`. For the virtual cache, it deletes Laravel's real one, which may be from before the link.
/// `config:clear` and `config:cache` do the same without a link.
unsafe extern "C" fn unlink_hook(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's. The frame owns the path, which is copied before it is released.
    unsafe {
        if let Some(argument) = arguments::of_frame(&mut *frame).first_mut()
            && let Some(path) = as_virtual_cache_path(argument)
        {
            let cache = &globals().env.config_cache;
            // A background build must not clear the cache that it is filling.
            if cache.builder().is_some() {
                return (*result).set_bool(true);
            }
            boundary(|| cache.handle_cache_delete(application_of(path)));

            // Cut the suffix off the argument, so that PHP's own `unlink()` below deletes the real cache.
            let real_path = zval::bytes(path).as_ptr();
            let real_length = path.len - VIRTUAL_PATH_SUFFIX.len();
            sys::cfg_replace_with_string(argument, real_path, real_length);
        }
        ORIGINAL_UNLINK.get()(frame, result);
    }
}
