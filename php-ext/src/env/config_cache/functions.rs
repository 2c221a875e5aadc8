//! Wraps the parts of PHP with which Laravel looks for its configuration cache, writes it and deletes it.
//!
//! When Laravel gets its variables from the store, it also gets a *virtual path* for that cache, in a folder that is
//! not on disk. PHP's layer of streams opens, renames and deletes that folder's files in [`super::folder`]. The few
//! functions that bypass this layer have wrappers of their own. For every other path, PHP works as usual.
//!
//! `boundary` runs Rust code on behalf of PHP. If that code fails, it raises the error in PHP and returns `None`.

use std::ffi::{CStr, c_char, c_int};
use std::os::fd::IntoRawFd;
use std::os::unix::ffi::OsStrExt;

use cfgstore_links::frameworks::laravel::FOUNDATION_NAMESPACE;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::sys::{FolderOperations, cfg_mount_folder};
use super::{application_of, as_path, is_in_virtual_folder, is_virtual_cache_path, is_virtual_folder};
use crate::engine::{arguments, protect, zval};
use crate::env::hooks::OriginalFn;
use crate::env::sys::{self, Handler};
use crate::failure::boundary;
use crate::module::globals;

/// PHP's own `is_file()` and `file_exists()`, in this order.
static ORIGINAL_EXISTS: [OriginalFn<Handler>; 2] = [const { OriginalFn::new() }; 2];
static ORIGINAL_TEMPNAM: OriginalFn<Handler> = OriginalFn::new();
static ORIGINAL_CHMOD: OriginalFn<Handler> = OriginalFn::new();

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
        ORIGINAL_TEMPNAM.wrap(sys::cfg_function_handler(c"tempnam".as_ptr()), tempnam_hook);
        ORIGINAL_CHMOD.wrap(sys::cfg_function_handler(c"chmod".as_ptr()), chmod_hook);
        cfg_mount_folder(FolderOperations {
            contains: contains_file,
            open: open_file,
            remove: remove_file,
        });
    }
}

/// Returns the first argument of a function if it is a string.
///
/// # Safety
/// `frame` must be that of the running function.
#[inline]
unsafe fn path_argument<'a>(frame: *mut ExecuteData) -> Option<&'a ZendStr> {
    // SAFETY: the caller guarantees the frame, which owns its arguments.
    zval::as_string(unsafe { arguments::of_frame(&mut *frame) }.first()?)
}

/// Wraps `is_file()` and `file_exists()`. `INDEX` chooses the original. The cache exists only for a request that gets a
/// cached configuration, and not because `config:cache` has just written it.
unsafe extern "C" fn exists_hook<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if let Some(path) = path_argument(frame)
            && is_virtual_cache_path(zval::bytes(path))
        {
            return (*result).set_bool(has_cached_configuration(frame, path));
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
    let application = application_of(zval::bytes(path));
    let check = || {
        if is_laravel {
            cache.select_configuration(application)?;
        }
        Ok(cache.selected_for(application).is_some())
    };
    boundary(check) == Some(true)
}

/// Wraps `tempnam()`. PHP's own must never get the virtual folder, because it would fall back to `/tmp`.
unsafe extern "C" fn tempnam_hook(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's, and the path comes with its length.
    unsafe {
        let Some(folder) = path_argument(frame)
            .map(zval::bytes)
            .filter(|path| is_virtual_folder(path))
        else {
            return ORIGINAL_TEMPNAM.get()(frame, result);
        };
        (*result).set_bool(false);
        boundary(|| {
            let cache = &globals().env.config_cache;
            // Like PHP's own function, this returns false if it cannot create a file.
            let Ok(path) = cache.folder.create_temporary(as_path(folder)) else {
                return Ok(());
            };
            let path = path.as_os_str().as_bytes();
            protect(|| sys::cfg_replace_with_string(result, path.as_ptr(), path.len()))
        });
    }
}

/// Wraps `chmod()`. A file in the virtual folder stays private, whatever mode Laravel asks for.
unsafe extern "C" fn chmod_hook(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if path_argument(frame).is_some_and(|path| is_in_virtual_folder(zval::bytes(path))) {
            return (*result).set_bool(true);
        }
        ORIGINAL_CHMOD.get()(frame, result);
    }
}

unsafe extern "C" fn contains_file(path: *const c_char) -> bool {
    // SAFETY: the engine passes a C string.
    is_in_virtual_folder(unsafe { CStr::from_ptr(path) }.to_bytes())
}

unsafe extern "C" fn open_file(path: *const c_char, mode: *const c_char) -> c_int {
    // SAFETY: the engine passes C strings.
    let (path, mode) = unsafe { (CStr::from_ptr(path).to_bytes(), CStr::from_ptr(mode).to_bytes()) };
    match boundary(|| globals().env.config_cache.open_file(path, mode)) {
        Some(Ok(file)) => file.into_raw_fd(),
        Some(Err(error)) => -error.raw_os_error().unwrap_or(libc::EIO),
        None => -libc::EIO,
    }
}

unsafe extern "C" fn remove_file(path: *const c_char) -> bool {
    // SAFETY: the engine passes a C string.
    let path = unsafe { CStr::from_ptr(path) }.to_bytes();
    boundary(|| globals().env.config_cache.remove_file(path)) == Some(true)
}
