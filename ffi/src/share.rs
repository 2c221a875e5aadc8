//! The C library's functions for shared work: workers divide a fixed number of parts among themselves, and hold a lock
//! for each part that they own.
//!
//! A *standby* of a part is a worker that is next in line to own it.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `unfailing`
//! runs a body that has no status, and returns its first argument after a panic. `handle` borrows the object behind a
//! pointer, and `out` prepares an out-parameter, to which `give` hands a new object.

use std::collections::BTreeMap;
use std::ffi::c_char;
use std::ptr;
use std::sync::{Mutex, MutexGuard, TryLockError};

use cfgstore_client::blocking::Share;
use cfgstore_common::IgnorePoison;

use crate::boundary::{handle, invalid, optional, out, reading, take, unfailing};
use crate::error::cfgstore_error_t;
use crate::lock::{cfgstore_lock_t, duration, named};
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;

/// One worker's place in shared work. It ends like a lock. Free it with cfgstore_share_close().
pub struct cfgstore_share_t {
    share: Share,
    /// Locked until a call has stored its result, so that an older result cannot replace a newer one.
    rebalancing: Mutex<()>,
    results: Mutex<OwnedParts>,
    /// The lock that makes this process a worker. Releasing it gives up all parts.
    worker: cfgstore_lock_t,
}

/// The results of the last two calls of `cfgstore_share_rebalance`, with the lock of each owned part. The C caller has
/// pointers to these locks, so the maps are replaced but never changed.
#[derive(Default)]
struct OwnedParts {
    latest: BTreeMap<i64, Box<cfgstore_lock_t>>,
    previous: BTreeMap<i64, Box<cfgstore_lock_t>>,
    /// The parts for which this worker is a standby.
    standby: Vec<i64>,
}

impl cfgstore_share_t {
    fn results(&self) -> MutexGuard<'_, OwnedParts> {
        self.results.lock().ignore_poison()
    }
}

/// Becomes a worker of the shared work `name`, without waiting for other workers. It has 1 to 1,024 `parts`, each
/// with one owner and up to `standbys` standbys (0 to 4). For `ttl_ms`, see cfgstore_lock_acquire().
/// docs/code/locks.md#sharding-work-across-workers describes the recipe.
///
/// Fails with CFGSTORE_INVALID_ARGUMENT if the present workers use other numbers, and with CFGSTORE_EXHAUSTED if
/// there are 256 workers.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_share_join(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    parts: i64,
    standbys: i64,
    ttl_ms: i64,
    share: *mut *mut cfgstore_share_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let joined = out(share, "share")?;
        let (store, name) = named(store, name, name_length)?;
        let (lock, share) = store
            .client()
            .share(name, parts, standbys, duration(ttl_ms, "ttl_ms")?)?;
        joined.give(cfgstore_share_t {
            share,
            rebalancing: Mutex::default(),
            results: Mutex::default(),
            worker: cfgstore_lock_t::new(store, lock),
        });
        Ok(())
    })
}

/// Takes and hands over parts. It returns as soon as the worker's parts or standby parts have changed, and
/// otherwise with CFGSTORE_OK after `wait_ms`. Later reads include everything that earlier owners wrote.
///
/// A part that must move is first left out of the result, and stays held until the next call. Fails with
/// CFGSTORE_LOCK_LOST once the worker has ended, and with CFGSTORE_INVALID_ARGUMENT while another thread is in this
/// call. After any other failure, the previous result still holds.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_share_rebalance(
    share: *const cfgstore_share_t,
    wait_ms: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let handle = handle(share, "share")?;
        let rebalancing_guard = handle.rebalancing.try_lock();
        if matches!(rebalancing_guard, Err(TryLockError::WouldBlock)) {
            // The mutex is locked either by another thread, or because a forked child has inherited it locked.
            // `standby_parts` is called only for its error: in a forked child, it fails and says so.
            handle.share.standby_parts()?;
            let message = "another call is rebalancing this worker; wait until it returns";
            return Err(invalid(message));
        }

        let parts = handle
            .worker
            .held
            .store()
            .rebalance(&handle.share, duration(wait_ms, "wait_ms")?)?;
        let parts = parts
            .into_iter()
            .map(|(part, held)| (part, Box::new(cfgstore_lock_t { held })));
        let mut results = handle.results();
        results.previous = std::mem::replace(&mut results.latest, parts.collect());
        results.standby = handle.share.standby_parts()?;
        Ok(())
    })
}

/// Returns the lock of `part`, which counts from 0, if the latest successful cfgstore_share_rebalance() gave that
/// part to this worker. Otherwise, and for NULL, returns NULL.
///
/// The lock belongs to the handle, so do not release it. The pointer stays valid until two more calls of
/// cfgstore_share_rebalance() have succeeded, so it can guard a last write for a part that has left the result.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_share_lock(
    share: *const cfgstore_share_t,
    part: i64,
) -> *const cfgstore_lock_t {
    unfailing(ptr::null(), || {
        let lock = optional(share).and_then(|share| Some(&raw const **share.results().latest.get(&part)?));
        lock.unwrap_or(ptr::null())
    })
}

/// Returns whether the latest successful cfgstore_share_rebalance() made this worker a standby of `part`. Returns
/// false for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_share_is_standby(share: *const cfgstore_share_t, part: i64) -> bool {
    unfailing(false, || {
        optional(share).is_some_and(|share| share.results().standby.contains(&part))
    })
}

/// Gives up all parts at once, and frees the handle. Otherwise like cfgstore_lock_release().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_share_close(
    share: *mut cfgstore_share_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        take(share).map_or(Ok(()), |share| share.worker.held.release())
    })
}
