//! Transactions.

use std::ffi::{c_char, c_void};
use std::sync::Mutex;

use cfgstore_client::{Result, Txn};
use cfgstore_common::IgnorePoison;
use cfgstore_local::{Store, Writes};

use crate::boundary::{handle, out, reading, set, take, unfailing, writing};
use crate::error::cfgstore_error_t;
use crate::expiry::ttl_argument;
use crate::fenced;
use crate::lock::cfgstore_lock_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, condition, json_or_text_argument, key_argument, value_argument};

/// A transaction is a list of conditions and writes. Either all writes happen in one revision, or no write
/// does. Nothing is sent before cfgstore_txn_commit(). Free it with cfgstore_txn_free().
pub struct cfgstore_txn_t {
    store: Store,
    txn: Mutex<Txn>,
}

impl cfgstore_txn_t {
    fn add(&self, step: impl FnOnce(Txn) -> Txn) {
        let mut txn = self.txn.lock().ignore_poison();
        *txn = step(std::mem::take(&mut *txn));
    }
}

/// Creates an empty transaction. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_new(
    store: *const cfgstore_t,
    txn: *mut *mut cfgstore_txn_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let txn = out(txn, "txn")?;
        let store = handle(store, "store")?.store.clone();
        txn.give(cfgstore_txn_t {
            store,
            txn: Mutex::default(),
        });
        Ok(())
    })
}

/// Adds the condition that the key's last change was in `revision`. CFGSTORE_PRESENT and CFGSTORE_ABSENT are
/// allowed too, and CFGSTORE_ANY_REVISION adds no condition. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_if_revision(
    txn: *const cfgstore_txn_t,
    key: *const c_char,
    key_length: usize,
    revision: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let key = key_argument(key, key_length)?.to_vec();
        let condition = condition(revision)?;
        Ok(move |txn: Txn| match condition {
            None => txn,
            Some(revision) => txn.if_revision(key, revision),
        })
    })
}

/// Adds the condition that `lock` is still held. Otherwise the commit fails with CFGSTORE_LOCK_LOST. The
/// transaction does not keep the pointer. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_if_held(
    txn: *const cfgstore_txn_t,
    lock: *const cfgstore_lock_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let lock = handle(lock, "lock")?;
        Ok(move |txn: Txn| lock.held.guard(txn))
    })
}

/// Adds a write of a value. Does not wait. A key may be written once in a transaction.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_put(
    txn: *const cfgstore_txn_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let key = key_argument(key, key_length)?.to_vec();
        let value = json_or_text_argument(value, value_length)?;
        Ok(move |txn: Txn| txn.put(key, value))
    })
}

/// Like cfgstore_txn_put(), for a key that expires `ttl_ms` after the commit. See cfgstore_put_expiring().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_put_expiring(
    txn: *const cfgstore_txn_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    ttl_ms: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let key = key_argument(key, key_length)?.to_vec();
        let (value, ttl) = (json_or_text_argument(value, value_length)?, ttl_argument(ttl_ms)?);
        Ok(move |txn: Txn| txn.put_expiring(key, value, Some(ttl)))
    })
}

/// Like cfgstore_txn_put_expiring(), for any bytes. With a `ttl_ms` of 0, the key does not expire. See
/// cfgstore_put_bytes().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_put_bytes(
    txn: *const cfgstore_txn_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    ttl_ms: i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let key = key_argument(key, key_length)?.to_vec();
        let value = value_argument(value, value_length)?;
        let ttl = if ttl_ms == 0 {
            None
        } else {
            Some(ttl_argument(ttl_ms)?)
        };
        Ok(move |txn: Txn| txn.put_bytes(key, value, ttl))
    })
}

/// Adds the deletion of a key, which need not exist. Does not wait.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_delete(
    txn: *const cfgstore_txn_t,
    key: *const c_char,
    key_length: usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    change(txn, error, || {
        let key = key_argument(key, key_length)?.to_vec();
        Ok(move |txn: Txn| txn.delete(key))
    })
}

/// Commits a transaction. The handle is unchanged: it can be committed again, and must still be freed.
///
/// `revision` receives the revision of the writes and may be NULL. Fails with CFGSTORE_CONFLICT, and writes
/// nothing, if a condition is false. Fails with CFGSTORE_TOO_LARGE above the server's limit, which by default
/// is 128 conditions or writes. Other failures are those of cfgstore_put().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_commit(
    txn: *const cfgstore_txn_t,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let txn = handle(txn, "txn")?;
        let committed = txn.txn.lock().ignore_poison().clone();
        let outcome = fenced::write(&txn.store, |store| store.commit(committed.clone()))?;
        set(revision, outcome.revision);
        Ok(())
    })
}

/// Frees a transaction without committing it. NULL is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_txn_free(txn: *mut cfgstore_txn_t) {
    unfailing((), || drop(take(txn)));
}

fn change<Step: FnOnce(Txn) -> Txn>(
    txn: *const cfgstore_txn_t,
    error: *mut cfgstore_error_t,
    step: impl FnOnce() -> Result<Step>,
) -> cfgstore_status_t {
    reading(error, || {
        let txn = handle(txn, "txn")?;
        txn.add(step()?);
        Ok(())
    })
}
