//! Watches.

use std::ffi::{c_char, c_int};
use std::os::fd::AsRawFd;
use std::sync::{Mutex, MutexGuard};

use cfgstore_client::{ChangeBatch, ChangeKind, Error, ErrorKind, KeyValue, MAX_KEY_BYTES};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Watch;

use crate::boundary::{bytes, handle, invalid, out, reading, set, take, unfailing};
use crate::error::cfgstore_error_t;
use crate::options::milliseconds;
use crate::result::{cfgstore_item_kind_t, cfgstore_result_t};
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;

/// The keys that a watch covers.
#[repr(C)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum cfgstore_watch_scope_t {
    /// One key.
    CFGSTORE_WATCH_KEY = 1,
    /// All keys that begin with the given prefix, which may be empty.
    CFGSTORE_WATCH_PREFIX = 2,
}

/// A watch delivers every change of a key or prefix once and in order. It reconnects automatically, to
/// another member if possible, and resumes without a gap. Changes that have not been fetched wait on the
/// server. Free it with cfgstore_watch_close().
pub struct cfgstore_watch_t {
    watch: Mutex<Watch>,
}

/// Starts a watch of events. To follow a setting, cfgstore_value_watch_open() is simpler.
///
/// With layers, it reports the changes of all of them, each with its key below its layer. While `key` is a field
/// of a document, each change is one of what cfgstore_get_path() gives for that name.
///
/// `scope` is a cfgstore_watch_scope_t. The watch starts with the changes of `from_revision`, which may be in
/// the past. If `from_revision` is 0, it first reports what has changed since `store` read each key, or since its
/// last watch of this name was closed. If that history is gone, it reports the present state of each such key.
/// For other keys, it starts with the first change after this call. The call then requests the server's
/// revision, and fails if no server responds.
///
/// Otherwise nothing is sent before the first cfgstore_watch_next() or cfgstore_watch_fd().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_watch_open(
    store: *const cfgstore_t,
    scope: i32,
    key: *const c_char,
    key_length: usize,
    from_revision: i64,
    watch: *mut *mut cfgstore_watch_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let watch = out(watch, "watch")?;
        let store = handle(store, "store")?;
        let key = bytes(key.cast(), key_length, MAX_KEY_BYTES, "key")?;
        let is_prefix = match scope {
            1 => false,
            2 => true,
            other => {
                return Err(invalid(format!(
                    "scope is {other}, which is not a cfgstore_watch_scope_t"
                )));
            }
        };
        let opened = store
            .store
            .watch(key, is_prefix, (from_revision != 0).then_some(from_revision))?;
        watch.give(cfgstore_watch_t {
            watch: Mutex::new(opened),
        });
        Ok(())
    })
}

/// Fetches the next changes: those of one revision, in the order in which they were made, at least one.
///
/// `timeout_ms` is the maximum wait. 0 does not wait, and a negative value waits forever. For a wait that can
/// be cancelled, use poll() on cfgstore_watch_fd() and a descriptor of your own.
///
/// Fails with CFGSTORE_TIMEOUT if no change arrives in time, and with CFGSTORE_UNAVAILABLE if no server has
/// been reached yet. The watch remains usable in both cases. Any other failure is final, and later calls
/// repeat it. CFGSTORE_COMPACTED means that changes were missed, because the history was compacted or the
/// store was replaced. Then call cfgstore_sync(), read the state with cfgstore_range(), and open a new watch
/// from there.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_watch_next(
    watch: *const cfgstore_watch_t,
    timeout_ms: i64,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let watch = handle(watch, "watch")?;
        match watch.locked().next(milliseconds(timeout_ms))? {
            Some(batch) => result.give(changes(batch)),
            None => return Err(timeout_error(timeout_ms)),
        }
        Ok(())
    })
}

/// Returns a descriptor for poll(), select() or an event loop. When it is readable, call
/// cfgstore_watch_next() with timeout 0 until that returns CFGSTORE_TIMEOUT. It may be readable without a
/// change. The watch owns it, so do not read, write or close it. A forked child must call this function
/// again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_watch_fd(
    watch: *const cfgstore_watch_t,
    fd: *mut c_int,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let watch = handle(watch, "watch")?;
        set(fd, watch.locked().fd()?.as_raw_fd());
        Ok(())
    })
}

/// Ends a watch and frees it. NULL is allowed. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_watch_close(watch: *mut cfgstore_watch_t) {
    unfailing((), || drop(take(watch)));
}

impl cfgstore_watch_t {
    fn locked(&self) -> MutexGuard<'_, Watch> {
        self.watch.lock().ignore_poison()
    }
}

fn changes(batch: ChangeBatch) -> cfgstore_result_t {
    let items = batch.changes.into_iter().map(|change| {
        let kind = match change.kind {
            ChangeKind::Put => cfgstore_item_kind_t::CFGSTORE_ITEM_PUT,
            ChangeKind::Delete => cfgstore_item_kind_t::CFGSTORE_ITEM_DELETE,
        };
        let kv = KeyValue {
            key: change.key,
            value: change.value,
            unopened: change.unopened,
            create_revision: change.create_revision,
            mod_revision: change.revision,
            version: change.version,
            lease: change.lease,
        };
        (kind, kv)
    });
    cfgstore_result_t::new(items.collect(), batch.revision, false)
}

pub(crate) fn timeout_error(timeout_ms: i64) -> Error {
    Error::new(ErrorKind::Timeout, format!("no change within {timeout_ms} ms"))
}
