//! The C library's functions for keys that the store deletes after a time.

use std::ffi::{c_char, c_void};
use std::time::Duration;

use cfgstore_client::{Result, checked_ttl};
use cfgstore_local::{NameChange, Writes};

use crate::boundary::{handle, reading, set, writing};
use crate::error::cfgstore_error_t;
use crate::fenced;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, condition, json_or_text_argument, key_argument};

/// Like cfgstore_put(), but the store deletes the key after `ttl_ms`, even if this process has ended. The time
/// must be positive and at most ten years. After a cfgstore_put(), the key no longer expires.
/// docs/code/values.md#expiring-keys-ttl has the details.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_put_expiring(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    ttl_ms: i64,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = &handle(store, "store")?.store;
        let key = key_argument(key, key_length)?;
        let put = NameChange::Put(
            json_or_text_argument(value, value_length)?,
            Some(ttl_argument(ttl_ms)?),
        );
        set(
            revision,
            fenced::change(store, key, put, condition(if_revision)?)?.revision,
        );
        Ok(())
    })
}

/// Lets a key expire `ttl_ms` from now, and keeps its value. This is a write, so it changes the key's revision.
/// Fails with CFGSTORE_NOT_FOUND if the key does not exist and `if_revision` is CFGSTORE_ANY_REVISION. Otherwise
/// like cfgstore_put_expiring().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_expire(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    ttl_ms: i64,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = &handle(store, "store")?.store;
        let key = key_argument(key, key_length)?;
        let (ttl, if_revision) = (ttl_argument(ttl_ms)?, condition(if_revision)?);
        let written_at = fenced::write(store, |store| store.expire(key, ttl, if_revision))?;
        set(revision, written_at);
        Ok(())
    })
}

/// Asks the server when a key expires. `ttl_ms` receives the remaining time, or -1 if the key does not expire.
/// Fails with CFGSTORE_NOT_FOUND if the key does not exist.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_ttl(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    ttl_ms: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let store = &handle(store, "store")?.store;
        let key = key_argument(key, key_length)?;
        let left = store.ttl(key)?;
        set(ttl_ms, left.map_or(-1, |left| left.as_millis() as i64));
        Ok(())
    })
}

pub(crate) fn ttl_argument(ttl_ms: i64) -> Result<Duration> {
    checked_ttl(ttl_ms as f64 / 1000.0)
}
