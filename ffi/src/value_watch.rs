//! The C library's functions that watch one value. They wrap [`ValueWatch`], which does the work.
//!
//! A *pin* fixes the revision that a store's reads see. A *candidate* is a new value that a gradual release gives to
//! some requests.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `handle`
//! borrows the object behind a pointer, and `out` prepares an out-parameter, to which `give` hands a new object.

use std::ffi::{c_char, c_int};
use std::time::{Duration, Instant};

use cfgstore_client::{Error, ErrorKind};
use cfgstore_local::ValueWatch;

use crate::boundary::{handle, optional, out, reading, set, take, unfailing};
use crate::error::cfgstore_error_t;
use crate::options::milliseconds;
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, key_argument, not_found};
use crate::watch::timeout_error;

/// Follows what a read of one name would return. It may skip values in between, but never misses the newest one, and
/// it outlives restarts, outages and restores. Free it with cfgstore_value_watch_close().
pub struct cfgstore_value_watch_t {
    watch: ValueWatch,
}

/// Watches a key or a path, as cfgstore_get_path() reads it. A name that ends in a slash is a prefix, as in
/// cfgstore_tree(). This does not block. The watch ignores cfgstore_pin() and the candidates of single requests.
/// All value watches of a store share one connection.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_value_watch_open(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    watch: *mut *mut cfgstore_value_watch_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let watch = out(watch, "watch")?;
        let store = &handle(store, "store")?.store;
        let no_default = None;
        watch.give(cfgstore_value_watch_t {
            watch: store.watch_value(key_argument(name, name_length)?, no_default)?,
        });
        Ok(())
    })
}

/// Reports the present value at the first call, and waits for another one at each later call. Unpinned reads are then
/// at least as new, so `result` may be NULL, and the caller can go on with cfgstore_get_string() and its like.
///
/// Otherwise the result has one item, with the name and its JSON. The item's revisions are 0, and the result's is that
/// of the read. `timeout_ms` is the maximum wait: 0 does not wait, and a negative value waits forever.
///
/// Fails with CFGSTORE_TIMEOUT if nothing changes in time, and with CFGSTORE_CANCELED after
/// cfgstore_value_watch_stop(). If the name cannot be read, it fails once as a read would, for example with
/// CFGSTORE_NOT_FOUND, and the next call waits for a change. Only a watch without a first value reports an outage.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_value_watch_next(
    watch: *const cfgstore_value_watch_t,
    timeout_ms: i64,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        // `result` may be NULL here, so that error is ignored.
        let result = out(result, "result").ok();
        let watch = &handle(watch, "watch")?.watch;
        let deadline = milliseconds(timeout_ms).and_then(|timeout| Instant::now().checked_add(timeout));

        let found = loop {
            let left = deadline.map_or(Duration::MAX, |deadline| {
                deadline.saturating_duration_since(Instant::now())
            });
            if watch.wait(left)?
                && let Some(found) = watch.take()
            {
                break found;
            }
            if watch.is_stopped() {
                return Err(Error::new(ErrorKind::Canceled, "the watch was stopped"));
            }
            if left.is_zero() {
                return Err(timeout_error(timeout_ms));
            }
        };

        let value = found
            .value
            .clone()?
            .ok_or_else(|| not_found(watch.name(), error))?;
        if let Some(result) = result {
            result.give(cfgstore_result_t::of_value(
                watch.name(),
                value,
                found.revision().revision,
            ));
        }
        Ok(())
    })
}

/// Returns a descriptor for poll(), select() or an event loop. When it is readable, call cfgstore_value_watch_next()
/// with timeout 0. It is readable for the first value, about once a second without a change, and for good once the
/// watch is stopped. The watch owns it, so do not read, write or close it. A forked child must call this function again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_value_watch_fd(
    watch: *const cfgstore_value_watch_t,
    fd: *mut c_int,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        set(fd, handle(watch, "watch")?.watch.fd()?);
        Ok(())
    })
}

/// Ends the present and all later waits of a watch. Another thread may call it, and so may a signal handler. NULL is
/// allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_value_watch_stop(watch: *const cfgstore_value_watch_t) {
    if let Some(watch) = optional(watch) {
        watch.watch.stop();
    }
}

/// Ends a watch and frees it. No call may be using it, so stop it first and wait for its thread. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_value_watch_close(watch: *mut cfgstore_value_watch_t) {
    unfailing((), || drop(take(watch)));
}
