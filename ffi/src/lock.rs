//! Locks.

use std::ffi::c_char;
use std::sync::Mutex;

use cfgstore_client::blocking::Lock;
use cfgstore_client::{LockOptions, MAX_KEY_BYTES};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;

use crate::boundary::{bytes, handle, invalid, optional, out, reading, take, unfailing};
use crate::error::cfgstore_error_t;
use crate::options::milliseconds;
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;

/// An acquired lock, which has one holder at a time and is renewed automatically. cfgstore_lock_release()
/// releases it and frees this handle. If the process exits, a lock taken over a unix socket is released
/// immediately, and any other lock after its time to live.
pub struct cfgstore_lock_t {
    token: i64,
    lock: Mutex<Lock>,
    /// Keeps an in-process member running. It must be dropped after the lock.
    _store: Store,
}

/// Acquires the lock `name`. Lock names use the store's prefix but are separate from keys. Later reads
/// include everything that earlier holders wrote.
///
/// `ttl_ms` is how long the lock outlives a holder that crashes, and must be positive. Servers round it up to
/// whole seconds and to their own minimum. `wait_ms` is how long to wait for another holder, and may be 0.
///
/// Fails with CFGSTORE_TIMEOUT if another client still holds the lock after the wait. After any failure, the
/// caller does not hold the lock.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_acquire(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    ttl_ms: i64,
    wait_ms: i64,
    lock: *mut *mut cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let lock = out(lock, "lock")?;
        let store = handle(store, "store")?;
        let name = bytes(name.cast(), name_length, MAX_KEY_BYTES, "name")?;
        let ttl = milliseconds(ttl_ms)
            .ok_or_else(|| invalid(format!("ttl_ms is {ttl_ms}; it must not be negative")))?;
        let wait = milliseconds(wait_ms)
            .ok_or_else(|| invalid(format!("wait_ms is {wait_ms}; it must not be negative")))?;
        let taken = store.store.lock(name, &LockOptions { ttl, wait })?;
        lock.give(cfgstore_lock_t {
            token: taken.token(),
            lock: Mutex::new(taken),
            _store: store.store.clone(),
        });
        Ok(())
    })
}

/// Returns the fencing token, or 0 for NULL. It is greater than the token of every earlier holder. Pass it to
/// the protected resource, which should reject smaller tokens.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_token(lock: *const cfgstore_lock_t) -> i64 {
    unfailing(0, || optional(lock).map_or(0, |lock| lock.token))
}

/// Returns CFGSTORE_OK if the lock is still held, as far as the client knows without a request. Otherwise it
/// returns CFGSTORE_LOCK_LOST with the reason, and the caller must stop the protected work. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_is_held(
    lock: *const cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let lock = handle(lock, "lock")?;
        lock.lock.lock().ignore_poison().check()
    })
}

/// Releases the lock and waits until it is free. The handle is freed even on failure. NULL is allowed.
///
/// Fails with CFGSTORE_LOCK_LOST if the lock was already lost, so that another client may have held it. Any
/// other failure means that the server could not be reached, and the lock expires after its time to live.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_release(
    lock: *mut cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || match take(lock) {
        Some(lock) => lock.lock.into_inner().ignore_poison().release(),
        None => Ok(()),
    })
}
