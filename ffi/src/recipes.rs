//! The reader-writer lock, the semaphore, the leader latch and the double barrier.

use std::ffi::c_char;
use std::ptr;

use cfgstore_client::{DoubleBarrier, Error, ErrorKind, LeaderLatch};
use cfgstore_local::Caller;

use crate::boundary::{handle, invalid, optional, out, reading, set, take};
use crate::error::cfgstore_error_t;
use crate::lock::{cfgstore_lock_t, duration, lock_options, named};
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, value_argument};

/// A candidacy in an election. It ends like a lock. Free it with cfgstore_leader_latch_close().
pub struct cfgstore_leader_latch_t {
    latch: LeaderLatch,
    lock: cfgstore_lock_t,
}

/// A party that has entered a barrier. It ends like a lock. Free it with cfgstore_double_barrier_close().
pub struct cfgstore_double_barrier_t {
    barrier: DoubleBarrier,
    lock: cfgstore_lock_t,
}

/// Like cfgstore_lock_acquire(), for a reader-writer lock. Readers share it, after the writers that arrived
/// earlier. docs/code/locks.md describes this recipe and the following ones.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_read_lock_acquire(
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
        let taken = cfgstore_lock_t::acquire(store, name, |client| client.read_lock(name, &options))?;
        lock.give(taken);
        Ok(())
    })
}

/// Like cfgstore_read_lock_acquire(), but waits for all earlier readers and writers, and excludes later ones.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_write_lock_acquire(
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
        let taken = cfgstore_lock_t::acquire(store, name, |client| client.write_lock(name, &options))?;
        lock.give(taken);
        Ok(())
    })
}

/// Like cfgstore_lock_acquire(), for one of the `permits` of a semaphore. Its callers must pass the same
/// number.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_semaphore_acquire(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    permits: i64,
    ttl_ms: i64,
    wait_ms: i64,
    lock: *mut *mut cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let lock = out(lock, "lock")?;
        let (store, name) = named(store, name, name_length)?;
        let options = lock_options(ttl_ms, wait_ms)?;
        let taken =
            cfgstore_lock_t::acquire(store, name, |client| client.semaphore(name, permits, &options))?;
        lock.give(taken);
        Ok(())
    })
}

/// Becomes a candidate in the election `name`, without waiting for other candidates. While it leads,
/// cfgstore_leader() returns `id`. For `ttl_ms`, see cfgstore_lock_acquire().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_leader_latch_start(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    id: *const c_char,
    id_length: usize,
    ttl_ms: i64,
    latch: *mut *mut cfgstore_leader_latch_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let started = out(latch, "latch")?;
        let (store, name) = named(store, name, name_length)?;
        let (id, ttl) = (value_argument(id.cast(), id_length)?, duration(ttl_ms, "ttl_ms")?);
        let (lock, latch) = store.client().leader_latch(name, &id, ttl)?;
        let lock = cfgstore_lock_t::new(store, lock);
        started.give(cfgstore_leader_latch_t { latch, lock });
        Ok(())
    })
}

/// Waits until the candidate leads, and sets `leadership` to the leader's lock. That lock belongs to the
/// latch, so do not release it. From now on, it fences the writes of the calling thread.
///
/// After `wait_ms`, it returns CFGSTORE_OK with NULL, and the candidate keeps its position. Fails with
/// CFGSTORE_LOCK_LOST if the candidacy has ended.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_leader_latch_await(
    latch: *const cfgstore_leader_latch_t,
    wait_ms: i64,
    leadership: *mut *const cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        if leadership.is_null() {
            return Err(invalid("leadership is NULL; pass the address of a pointer"));
        }
        set(leadership, ptr::null());
        let cfgstore_leader_latch_t { latch, lock } = handle(latch, "latch")?;
        let wait = duration(wait_ms, "wait_ms")?;
        lock.held.check()?;
        if lock
            .held
            .store()
            .synced(|client| client.await_leadership(latch, wait))?
        {
            lock.held.check()?;
            Caller::this_thread().lead(&lock.held)?;
            set(leadership, ptr::from_ref(lock));
        }
        Ok(())
    })
}

/// Ends the candidacy, and with it the leadership, and frees the handle. Otherwise like
/// cfgstore_lock_release().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_leader_latch_close(
    latch: *mut cfgstore_leader_latch_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        take(latch).map_or(Ok(()), |latch| latch.lock.held.release())
    })
}

/// Returns one item, whose value is the id of the leader of the election `name`. Its revisions are 0. Fails
/// with CFGSTORE_NOT_FOUND if the election has no candidate.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_leader(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let (store, name) = named(store, name, name_length)?;
        let Some(value) = store.client().run(async |client| client.leader(name).await)? else {
            let message = format!("the election \"{}\" has no candidate", name.escape_ascii());
            return Err(Error::new(ErrorKind::NotFound, message));
        };
        result.give(cfgstore_result_t::of_value(name, value, 0));
        Ok(())
    })
}

/// Enters the barrier `name` once `parties` callers wait for it, or at once while another party is at work.
/// Otherwise like cfgstore_lock_acquire().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_double_barrier_enter(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    parties: i64,
    ttl_ms: i64,
    wait_ms: i64,
    barrier: *mut *mut cfgstore_double_barrier_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let entered = out(barrier, "barrier")?;
        let (store, name) = named(store, name, name_length)?;
        let options = lock_options(ttl_ms, wait_ms)?;
        let (lock, barrier) = store.synced(|client| client.double_barrier(name, parties, &options))?;
        let lock = cfgstore_lock_t::new(store, lock);
        entered.give(cfgstore_double_barrier_t { barrier, lock });
        Ok(())
    })
}

/// Returns the party's lock. It belongs to the handle, so do not release it. Returns NULL for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_double_barrier_lock(
    barrier: *const cfgstore_double_barrier_t,
) -> *const cfgstore_lock_t {
    optional(barrier).map_or(ptr::null(), |barrier| &raw const barrier.lock)
}

/// Waits until all parties have finished. Later reads include their writes. Fails with CFGSTORE_TIMEOUT after
/// `wait_ms`, and can then be called again. The handle must still be closed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_double_barrier_leave(
    barrier: *const cfgstore_double_barrier_t,
    wait_ms: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let cfgstore_double_barrier_t { barrier, lock } = handle(barrier, "barrier")?;
        let wait = duration(wait_ms, "wait_ms")?;
        lock.held
            .store()
            .synced(|client| client.leave_barrier(barrier, wait))
    })
}

/// Frees the handle. The others no longer wait for this party. Otherwise like cfgstore_lock_release().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_double_barrier_close(
    barrier: *mut cfgstore_double_barrier_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        take(barrier).map_or(Ok(()), |barrier| barrier.lock.held.release())
    })
}
