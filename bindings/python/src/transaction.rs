//! Transactions.

use std::sync::Mutex;

use bytes::Bytes;
use cfgstore_client::Txn;
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;

use crate::argument::Key;
use crate::detach::DetachOnDrop;
use crate::errors::IntoPython;
use crate::lock::Lock;
use crate::value;
use crate::wait::waiting;

/// Conditions and writes that happen all in one revision, or not at all; Client.transaction() begins one. Each step
/// returns the transaction, so that steps can be chained. Nothing is sent before commit().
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

    /// Writes a value, as JSON.
    fn put(slf: Py<Self>, key: Key, value: &Bound<'_, PyAny>) -> PyResult<Py<Self>> {
        let encoded = value::encode(value)?;
        Ok(Transaction::add(slf, |txn| txn.put(key.0, encoded)))
    }

    /// Writes bytes as they are.
    fn put_bytes(slf: Py<Self>, key: Key, value: PyBackedBytes) -> Py<Self> {
        Transaction::add(slf, |txn| txn.put(key.0, Bytes::copy_from_slice(&value)))
    }

    /// Deletes a key, if it exists.
    fn delete(slf: Py<Self>, key: Key) -> Py<Self> {
        Transaction::add(slf, |txn| txn.delete(key.0))
    }

    /// Commits and returns the revision of the writes. If a condition is false, raises Conflict and writes
    /// nothing.
    fn commit(&self, py: Python<'_>) -> PyResult<i64> {
        let txn = self.txn.lock().ignore_poison().clone();
        let store = Store::clone(&self.store);
        let outcome = waiting(py, move || store.txn(txn))?;
        Ok(outcome.into_python(py)?.revision)
    }
}
