//! Transactions.

use std::sync::Mutex;

use bytes::Bytes;
use cfgstore_client::{Txn, checked_comment};
use cfgstore_common::IgnorePoison;
use cfgstore_local::{Store, Writes};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;

use crate::aio;
use crate::argument::{Key, Ttl};
use crate::caller::Caller;
use crate::detach::DetachOnDrop;
use crate::errors::IntoPython;
use crate::lock::Lock;
use crate::value;
use crate::wait::waiting;

/// Conditions and writes that happen all in one revision, or not at all; Client.transaction() begins one. Each step
/// returns the transaction, so that steps can be chained. Nothing is sent before commit(). As in Client.put(), a key may
/// be a field of a document.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Transaction {
    store: DetachOnDrop<Store>,
    txn: Mutex<Txn>,
}

impl Transaction {
    pub fn new(store: Store) -> Transaction {
        Transaction {
            store: DetachOnDrop::new(store),
            txn: Mutex::default(),
        }
    }

    fn add(slf: Py<Self>, step: impl FnOnce(Txn) -> Txn) -> Py<Self> {
        {
            let mut txn = slf.get().txn.lock().ignore_poison();
            *txn = step(std::mem::take(&mut *txn));
        }
        slf
    }
}

#[pymethods]
impl Transaction {
    /// Requires that the key's last change was in this revision. 0 requires that the key does not exist.
    fn if_revision(slf: Py<Self>, key: Key, revision: i64) -> Py<Self> {
        Transaction::add(slf, |txn| txn.if_revision(key.0, revision))
    }

    /// Requires that the key exists.
    fn if_exists(slf: Py<Self>, key: Key) -> Py<Self> {
        Transaction::add(slf, |txn| txn.if_exists(key.0))
    }

    /// Requires that the key does not exist.
    fn if_absent(slf: Py<Self>, key: Key) -> Py<Self> {
        Transaction::add(slf, |txn| txn.if_absent(key.0))
    }

    /// Requires that the lock is still held. Otherwise commit() raises LockLost.
    fn if_held(slf: Py<Self>, lock: &Lock) -> Py<Self> {
        Transaction::add(slf, |txn| lock.guard(txn))
    }

    /// Writes a value, as JSON. ttl is as in Client.put(), and counts from the commit.
    #[pyo3(signature = (key, value, *, ttl=None))]
    fn put(slf: Py<Self>, key: Key, value: &Bound<'_, PyAny>, ttl: Option<Ttl>) -> PyResult<Py<Self>> {
        let (encoded, ttl) = (value::encode(value)?, ttl.map(|ttl| ttl.0));
        Ok(Transaction::add(slf, |txn| txn.put_expiring(key.0, encoded, ttl)))
    }

    /// Writes bytes as they are; otherwise like put().
    #[pyo3(signature = (key, value, *, ttl=None))]
    fn put_bytes(slf: Py<Self>, key: Key, value: PyBackedBytes, ttl: Option<Ttl>) -> Py<Self> {
        let (value, ttl) = (Bytes::copy_from_slice(&value), ttl.map(|ttl| ttl.0));
        Transaction::add(slf, |txn| txn.put_bytes(key.0, value, ttl))
    }

    /// Sets the comment for the history, replacing any earlier one. See Client.put().
    fn comment(slf: Py<Self>, py: Python<'_>, text: &str) -> PyResult<Py<Self>> {
        checked_comment(text.as_bytes()).into_python(py)?;
        Ok(Transaction::add(slf, |txn| txn.comment(text)))
    }

    /// Deletes a key, if it exists.
    fn delete(slf: Py<Self>, key: Key) -> Py<Self> {
        Transaction::add(slf, |txn| txn.delete(key.0))
    }

    /// The methods of this object as coroutines, such as `await transaction.aio.commit()`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    /// Commits and returns the revision of the writes. If a condition is false, raises Conflict and writes
    /// nothing.
    fn commit(&self, py: Python<'_>) -> PyResult<i64> {
        let txn = self.txn.lock().ignore_poison().clone();
        let store = Store::clone(&self.store);
        let locks = Caller::fencing_locks(py)?;
        let outcome = waiting(py, move || {
            store.write_under(locks, |store| store.commit(txn.clone()))
        })?;
        Ok(outcome.into_python(py)?.revision)
    }
}
