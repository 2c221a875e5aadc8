//! The C library's views, whose reads all see one revision, and return pointers to values without copying them.
//!
//! A *snapshot* is one state of the host's mirror. A value is *sealed* if it is encrypted, *merged* if it combines the
//! documents of several key prefixes, and *released* if a gradual release decides it.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `handle`
//! borrows the object behind a pointer, and `out` prepares an out-parameter, to which `give` hands a new object. `set`
//! writes an out-parameter unless it is NULL.

use std::collections::HashMap;
use std::ffi::c_char;
use std::ptr;
use std::sync::Mutex;

use bytes::Bytes;
use cfgstore_client::{MAX_KEY_BYTES, Result};
use cfgstore_common::IgnorePoison;
use cfgstore_local::{ReadGuard, Store};

use crate::boundary::{handle, invalid, optional, out, reading, set, take, unfailing, valid_bytes};
use crate::error::cfgstore_error_t;
use crate::path::tree;
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, key_argument, not_found, prefix_argument};

/// A read-only view of one revision. Nothing moves it, not even the program's own writes and locks. It keeps its
/// snapshot in memory. Free it with cfgstore_view_close().
///
/// Once a permission of this process is withdrawn, its reads fail with CFGSTORE_DENIED.
pub struct cfgstore_view_t {
    guard: ReadGuard,
    /// The values that were found at a path, by name. They point into the snapshot. This mutex is only taken with
    /// `try_lock`, because a forked child may inherit it locked.
    paths: Mutex<HashMap<Box<[u8]>, *const [u8]>>,
    /// The values that had to be copied, by name. None is ever removed.
    copies: Mutex<HashMap<Box<[u8]>, Bytes>>,
    store: Store,
}

impl Drop for cfgstore_view_t {
    fn drop(&mut self) {
        if self.paths.try_lock().is_err() {
            // A forked child may have inherited the mutex locked. The fork may then have interrupted a change of the
            // map, so the map is leaked instead of freed.
            std::mem::forget(std::mem::take(&mut self.paths));
        }
    }
}

/// Creates a view of the revision that reads of `store` see now. This is cheap enough to do for each request
/// that a program serves.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_open(
    store: *const cfgstore_t,
    view: *mut *mut cfgstore_view_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let view = out(view, "view")?;
        let store = handle(store, "store")?.store.clone();
        view.give(cfgstore_view_t {
            guard: store.view()?,
            paths: Mutex::default(),
            copies: Mutex::default(),
            store,
        });
        Ok(())
    })
}

/// Reads a key or a path like cfgstore_get_path(), but returns only the value. This is the fastest read.
///
/// `value` receives bytes that are not NUL-terminated, and that stay valid until the view is closed. On
/// failure, it receives NULL and `value_length` 0. Neither may be NULL.
///
/// A key in the mirror needs no allocation. The view remembers where it has found a path, and keeps one copy of
/// each value that is sealed, merged, released or from the server. No other thread may read such a copy during fork().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_get(
    view: *const cfgstore_view_t,
    name: *const c_char,
    name_length: usize,
    value: *mut *const c_char,
    value_length: *mut usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    // The fast path, for valid arguments and a key whose value can be borrowed from the snapshot. It builds no
    // `Result`, and leaves every other case to `get_slow_path`.
    if let Some(view) = optional(view)
        && !(value.is_null() || value_length.is_null() || view.guard.is_withdrawn())
        && let Some(name) = valid_bytes(name.cast(), name_length, MAX_KEY_BYTES)
        && let Some(found) = unfailing(None, || view.store.usual_value(&view.guard, name))
    {
        set(value, found.as_ptr().cast());
        set(value_length, found.len());
        return cfgstore_status_t::CFGSTORE_OK;
    }
    get_slow_path(view, name, name_length, value, value_length, error)
}

/// The general case of [`cfgstore_view_get`]: paths, values that need a copy, and all failures.
#[inline(never)]
fn get_slow_path(
    view: *const cfgstore_view_t,
    name: *const c_char,
    name_length: usize,
    value: *mut *const c_char,
    value_length: *mut usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        set(value, ptr::null());
        set(value_length, 0);
        if value.is_null() || value_length.is_null() {
            return Err(invalid(
                "value or value_length is NULL; pass the addresses that receive the result",
            ));
        }
        let view = readable_view(view)?;
        let name = key_argument(name, name_length)?;
        let found = view.find(name)?.ok_or_else(|| not_found(name, error))?;
        set(value, found.cast());
        set(value_length, found.len());
        Ok(())
    })
}

impl cfgstore_view_t {
    /// Returns a value that lives as long as this view.
    fn find(&self, name: &[u8]) -> Result<Option<*const [u8]>> {
        // The name may be a key whose value can be borrowed from the snapshot.
        if let Some(Some(entry)) = self.store.try_find_key(&self.guard, name) {
            return Ok(Some(entry.value));
        }

        // A path is searched only once.
        if let Ok(paths) = self.paths.try_lock()
            && let Some(&value) = paths.get(name)
        {
            return Ok(Some(value));
        }
        if let Some(entry) = self.store.try_find(&self.guard, name) {
            let value = entry.map(|entry| ptr::from_ref(entry.value));
            if let (Some(value), Ok(mut paths)) = (value, self.paths.try_lock()) {
                paths.insert(name.into(), value);
            }
            return Ok(value);
        }

        // The value cannot be borrowed from the snapshot, because it must be decrypted, merged, chosen in a release or
        // fetched. So the view keeps a copy.
        if let Some(copy) = self.copies.lock().ignore_poison().get(name) {
            return Ok(Some(&copy[..]));
        }
        Ok(self.store.find(&self.guard, name)?.map(|found| {
            let mut copies = self.copies.lock().ignore_poison();
            ptr::from_ref(&copies.entry(name.into()).or_insert(found.kv.value)[..])
        }))
    }
}

/// Returns the view behind a pointer, unless a permission has been withdrawn since it was opened.
fn readable_view<'a>(view: *const cfgstore_view_t) -> Result<&'a cfgstore_view_t> {
    let view = handle(view, "view")?;
    view.guard.check().map(|()| view)
}

/// Like cfgstore_range(), at the revision of the view.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_range(
    view: *const cfgstore_view_t,
    prefix: *const c_char,
    prefix_length: usize,
    limit: u32,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let view = readable_view(view)?;
        let prefix = prefix_argument(prefix, prefix_length)?;
        let range = view.store.range(&view.guard, prefix, limit)?;
        result.give(cfgstore_result_t::of_range(range));
        Ok(())
    })
}

/// Like cfgstore_tree(), at the revision of the view.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_tree(
    view: *const cfgstore_view_t,
    prefix: *const c_char,
    prefix_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let view = readable_view(view)?;
        let prefix = prefix_argument(prefix, prefix_length)?;
        result.give(tree(&view.store, &view.guard, prefix)?);
        Ok(())
    })
}

/// Returns the revision of a view, or 0 for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_revision(view: *const cfgstore_view_t) -> i64 {
    optional(view).map_or(0, |view| view.guard.view_revision())
}

/// Frees a view, which ends the life of the values from cfgstore_view_get(). NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_view_close(view: *mut cfgstore_view_t) {
    unfailing((), || drop(take(view)));
}
