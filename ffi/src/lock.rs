//! Locks.

use std::ffi::c_char;
use std::time::Duration;

use cfgstore_client::blocking::{Client, Lock};
use cfgstore_client::{LockOptions, MAX_KEY_BYTES, Result};
use cfgstore_local::{Caller, HeldLock, Store};

use crate::boundary::{bytes, handle, invalid, optional, out, reading, take, unfailing};
use crate::error::cfgstore_error_t;
use crate::options::milliseconds;
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;

/// An acquired lock, which is renewed automatically. cfgstore_lock_release() releases it and frees this
/// handle. If the process exits, a lock taken over a unix socket is released immediately, and any other lock
/// after its time to live.
pub struct cfgstore_lock_t {
    pub(crate) held: HeldLock,
}

impl cfgstore_lock_t {
    /// Wraps the lock of a candidacy, a barrier, a job or shared work.
    pub(crate) fn new(store: &Store, lock: Lock) -> cfgstore_lock_t {
        cfgstore_lock_t {
            held: store.hold(lock, Caller::this_thread().id()),
        }
    }

    /// Takes a lock that fences the writes of this thread.
    pub(crate) fn acquire(
        store: &Store,
        name: &[u8],
        call: impl FnOnce(&Client) -> Result<Lock>,
    ) -> Result<cfgstore_lock_t> {
        let held = store.acquire(&Caller::this_thread(), name, call)?;
        Ok(cfgstore_lock_t { held })
    }
}

/// Converts the first arguments of a function that names a lock or a recipe.
pub(crate) fn named<'a>(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
) -> Result<(&'a Store, &'a [u8])> {
    let store = &handle(store, "store")?.store;
    Ok((store, bytes(name.cast(), name_length, MAX_KEY_BYTES, "name")?))
}

pub(crate) fn lock_options(ttl_ms: i64, wait_ms: i64) -> Result<LockOptions> {
    Ok(LockOptions {
        ttl: duration(ttl_ms, "ttl_ms")?,
        wait: duration(wait_ms, "wait_ms")?,
    })
}

pub(crate) fn duration(ms: i64, name: &str) -> Result<Duration> {
    milliseconds(ms).ok_or_else(|| invalid(format!("{name} is {ms}; it must not be negative")))
}

/// Acquires the lock `name`. Lock names use the store's prefix but are separate from keys. Later reads
/// include everything that earlier holders wrote.
///
/// `ttl_ms` is how long the lock outlives a holder that crashes, and must be positive. Servers round it up to
/// whole seconds and to their own minimum. `wait_ms` is how long to wait for another holder, and may be 0.
///
/// Fails with CFGSTORE_TIMEOUT if another client still holds the lock after the wait, and
/// cfgstore_error_is_busy() is then true. After any failure, the caller does not hold the lock.
///
/// The lock fences the writes of the calling thread: see "Locks" above.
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
        let (store, name) = named(store, name, name_length)?;
        let options = lock_options(ttl_ms, wait_ms)?;
        let taken = cfgstore_lock_t::acquire(store, name, |client| client.lock(name, &options))?;
        lock.give(taken);
        Ok(())
    })
}

/// Returns the fencing token, or 0 for NULL. It is greater than the token of every earlier holder. Pass it to
/// the protected resource, which should reject smaller tokens.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_token(lock: *const cfgstore_lock_t) -> i64 {
    unfailing(0, || optional(lock).map_or(0, |lock| lock.held.token()))
}

/// Returns CFGSTORE_OK if the lock is still held. Before its lease can have expired, it returns
/// CFGSTORE_LOCK_LOST with the reason, and the caller must stop the protected work. Does not wait, except
/// for at most a second after this process was paused for about the lock's time to live.
///
/// While another thread upgrades or downgrades the lock, this makes one request. If that fails, its status is
/// returned, and it is unknown whether the lock is held.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_is_held(
    lock: *const cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || handle(lock, "lock")?.held.check())
}

/// Turns a read lock into a write lock, once the other readers have left. It goes ahead of waiting writers, and
/// keeps its token. A write lock stays as it is.
///
/// Fails with CFGSTORE_TIMEOUT and cfgstore_error_is_busy() if other readers remain after `wait_ms`, or if one
/// of them waits for this holder. The read lock is then still held. Fails with CFGSTORE_INVALID_ARGUMENT if this
/// is not a reader-writer lock, or if another thread is changing it. The end of the lock's request cancels
/// the wait with CFGSTORE_LOCK_LOST.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_upgrade(
    lock: *const cfgstore_lock_t,
    wait_ms: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        handle(lock, "lock")?.held.upgrade(duration(wait_ms, "wait_ms")?)
    })
}

/// Turns a write lock into a read lock, without letting another writer in between. See cfgstore_lock_upgrade().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_downgrade(
    lock: *const cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || handle(lock, "lock")?.held.downgrade())
}

/// Releases the lock and waits until it is free. The handle is freed even on failure. NULL is allowed.
///
/// Fails with CFGSTORE_LOCK_LOST if the lock was already lost, so that another client may have held it. Any
/// other failure means that the server could not be reached. That says nothing against the work under the lock, so do
/// not repeat it. The lock ends once the server responds, or after its time to live.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_lock_release(
    lock: *mut cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || match take(lock) {
        Some(lock) => lock.held.release(),
        None => Ok(()),
    })
}
