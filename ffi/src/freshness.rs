//! Choosing the revision that reads see, and checking how fresh it is.

use std::ffi::c_char;
use std::time::Duration;

use cfgstore_client::Result;
use cfgstore_local::releases::MAX_SUBJECT_BYTES;
use cfgstore_local::{Caller, Store};

use crate::boundary::{bytes, handle, invalid, optional, out, reading, set, unfailing};
use crate::error::{CFGSTORE_MESSAGE_BYTES, c_message, cfgstore_error_t};
use crate::status::cfgstore_status_t;
use crate::store::cfgstore_t;

/// The state of this host's mirror. The caller allocates it. It holds nothing to free, and its size never changes.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_mirror_status_t {
    /// Whether there is a snapshot that reads use. If not, they go to the server.
    pub synced: bool,
    /// Whether the snapshot is a seed or the last copy from disk that no member has confirmed yet.
    pub restored: bool,
    /// Whether the agent sent a heartbeat in the last three seconds.
    pub agent_alive: bool,
    /// The process id that the agent reports, or 0.
    pub agent_pid: u32,
    /// Revision of the snapshot that reads saw last, or 0.
    pub revision: i64,
    /// Generation of that snapshot, or 0.
    pub generation: u64,
    /// Number of keys in that snapshot, under all prefixes.
    pub keys: u64,
    /// Time since the agent's last heartbeat, or -1 if it is unknown.
    pub silent_ms: i64,
    /// Time since the mirror was last known to be current, or -1 if it never was.
    pub stale_ms: i64,
    /// Zero.
    pub reserved: [i64; 4],
    /// Why the mirror is not current or not used, as NUL-terminated UTF-8. Empty if there is no error.
    pub last_error: [c_char; CFGSTORE_MESSAGE_BYTES],
}

/// Stores the revision that reads see in `revision`, which may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_revision(
    store: *const cfgstore_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    report_revision(store, revision, error, Store::revision)
}

/// Moves reads, even pinned ones, to the newest revision on this host. `revision` receives it and may be NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_refresh(
    store: *const cfgstore_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    report_revision(store, revision, error, Store::refresh)
}

/// Like cfgstore_refresh(), but later reads include every write that completed on any host before this call.
/// It costs one request, and fails if the cluster is unavailable.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_sync(
    store: *const cfgstore_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    report_revision(store, revision, error, Store::sync)
}

/// Keeps the reads of this store at the revision that they see now, until cfgstore_unpin(). `revision` receives
/// it and may be NULL. The pin applies to all threads; see cfgstore_pinned() for a private one.
///
/// A write, a conflict or a lock through this store moves the pin forward, as do cfgstore_refresh() and
/// cfgstore_sync().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_pin(
    store: *const cfgstore_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    report_revision(store, revision, error, Store::pin)
}

/// Lets reads see the newest revision again. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_unpin(store: *const cfgstore_t) {
    unfailing((), || {
        if let Some(store) = optional(store) {
            store.store.unpin();
        }
    });
}

/// Creates a store that shares the connection of `store` and has its own pin, at the newest revision. This is
/// cheap enough to do for each request that a program serves. Free it with cfgstore_close().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_pinned(
    store: *const cfgstore_t,
    pinned: *mut *mut cfgstore_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let pinned = out(pinned, "pinned")?;
        let store = handle(store, "store")?.store.pinned()?;
        pinned.give(cfgstore_t { store });
        Ok(())
    })
}

/// Begins a request or job, and ends the previous one. Reads of this store stay at the revision of
/// the first read, as with cfgstore_pin(). The call reads nothing, and works without a server. NULL is allowed.
///
/// The pin applies to all threads. Give each thread with its own requests a store from cfgstore_pinned().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_begin_request(store: *const cfgstore_t) {
    unfailing(None, || {
        optional(store).map(|store| store.store.begin_request(Caller::this_thread().id()))
    });
}

/// Identifies the user of the current request, in at most 4096 bytes. A release with steps such as users:10% then gives
/// all their requests the same values. Call it before the first read. Outside a request, it does nothing.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_set_subject(
    store: *const cfgstore_t,
    subject: *const c_char,
    subject_length: usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let subject = bytes(subject.cast(), subject_length, MAX_SUBJECT_BYTES, "subject")?;
        handle(store, "store")?.store.set_subject(subject)
    })
}

/// Ends the current request, if there is one. It unpins the store, and releases the locks, jobs, candidacies and
/// barriers that were acquired through it during the request. Their handles must still be freed. NULL is allowed.
///
/// On a store from cfgstore_open(), it releases only what the calling thread has acquired, and at most 1,024 threads
/// can have a request open. A store from cfgstore_pinned() belongs to one job, so it releases what any thread has
/// acquired through it.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_end_request(store: *const cfgstore_t) {
    unfailing(None, || {
        optional(store).map(|store| store.store.end_request(Caller::this_thread().id(), &[], false))
    });
}

/// Like cfgstore_end_request(), for a request that has failed. If it has read a key of a canary release,
/// that release counts the failure. A request that is never ended counts as failed too.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_fail_request(store: *const cfgstore_t) {
    unfailing(None, || {
        optional(store).map(|store| store.store.end_request(Caller::this_thread().id(), &[], true))
    });
}

/// Reports the state of this host's mirror. This starts nothing and contacts only the host's agent, for at most
/// half a second. It fails only if `store` or `status` is NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_mirror_status(
    store: *const cfgstore_t,
    status: *mut cfgstore_mirror_status_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        if status.is_null() {
            return Err(invalid("status is NULL"));
        }
        let mirror = handle(store, "store")?.store.mirror_status();
        let millis = |age: Option<Duration>| age.map_or(-1, |age| age.as_millis() as i64);
        let converted = cfgstore_mirror_status_t {
            synced: mirror.synced,
            restored: mirror.restored,
            agent_alive: mirror.agent_alive,
            agent_pid: mirror.agent_pid,
            revision: mirror.revision,
            generation: mirror.generation,
            keys: mirror.keys,
            silent_ms: millis(mirror.silence),
            stale_ms: millis(mirror.staleness),
            reserved: [0; 4],
            last_error: c_message(&mirror.last_error.unwrap_or_default()).0,
        };
        set(status, converted);
        Ok(())
    })
}

fn report_revision(
    store: *const cfgstore_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
    call: fn(&Store) -> Result<i64>,
) -> cfgstore_status_t {
    reading(error, || {
        set(revision, call(&handle(store, "store")?.store)?);
        Ok(())
    })
}
