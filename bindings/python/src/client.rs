//! The `Client` and `Entry` classes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::{
    DeleteOptions, Error, ErrorKind, KeyValue, LockOptions, PutOptions, WatchOptions, blocking,
};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::{PyBytes, PyDict, PyString};

use crate::argument::{Fallback, Key, Seconds, borrow_key, lock_options};
use crate::cache::Cache;
use crate::detach::DetachOnDrop;
use crate::errors::{IntoPython, invalid, raised};
use crate::lock::Lock;
use crate::recipes::{BARRIER_WAIT, DoubleBarrier, Held, Job, LeaderLatch, with_store};
use crate::status::{MirrorStatus, Status};
use crate::transaction::Transaction;
use crate::value;
use crate::wait::{waiting, waiting_untraced, without_gil};
use crate::watch::Watch;

/// A client of one store, created by cfgstore.open(). Threads may share it, and a with statement closes it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Client {
    /// Never locked while Python code runs, because a thread switch could then cause a deadlock.
    store: Mutex<Option<DetachOnDrop<Store>>>,
    /// Shared with the clients that `pinned` returns.
    cache: Arc<Cache>,
}

impl Client {
    pub fn new(store: Store, cache: Arc<Cache>) -> Client {
        Client {
            store: Mutex::new(Some(DetachOnDrop::new(store))),
            cache,
        }
    }

    fn take_store(&self) -> Option<DetachOnDrop<Store>> {
        self.store.lock().ignore_poison().take()
    }

    fn store(&self, py: Python<'_>) -> PyResult<Store> {
        let store = {
            let store = self.store.lock().ignore_poison();
            store.as_ref().map(|store| Store::clone(store))
        };
        store.ok_or_else(|| invalid(py, "the client is closed"))
    }

    /// See [`waiting`].
    fn call<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&Store) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let store = self.store(py)?;
        // The clone may be the last one by now, so it is also dropped without the GIL.
        waiting(py, move || call(&store))?.into_python(py)
    }

    fn acquire(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&blocking::Client) -> cfgstore_client::Result<blocking::Lock> + Send + 'static,
    ) -> PyResult<Lock> {
        self.call(py, move |store| Ok(Lock::new(store, store.synced(call)?)))
    }

    /// Like [`Client::call`], for a read, which is traced only if it goes to the server.
    fn reading<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&Store) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        self.reading_if(py, Store::is_current, call)
    }

    /// Like [`Client::reading`], for a read of `key`, or of the keys that begin with it.
    fn reading_keys<T: Send + 'static>(
        &self,
        py: Python<'_>,
        key: &[u8],
        call: impl FnOnce(&Store, &[u8]) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let owned = key.to_vec();
        self.reading_if(
            py,
            |store| store.has_in_mirror(key),
            move |store| call(store, &owned),
        )
    }

    fn reading_if<T: Send + 'static>(
        &self,
        py: Python<'_>,
        is_immediate: impl FnOnce(&Store) -> bool,
        call: impl FnOnce(&Store) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let store = self.store(py)?;
        let wait = if is_immediate(&store) {
            without_gil
        } else if store.reads_mirror() {
            waiting_untraced
        } else {
            waiting
        };
        wait(py, move || call(&store))?.into_python(py)
    }

    /// Passes the value of `key` to `convert`, with the id of its snapshot if the value may be cached. Values
    /// from the server and opened secrets are not cached. The GIL is released only if the read has to block.
    #[inline]
    fn read<T>(
        &self,
        py: Python<'_>,
        key: &[u8],
        convert: impl FnOnce(&[u8], Option<(u64, u64)>) -> PyResult<T>,
    ) -> PyResult<Option<T>> {
        let mut store = self.store.lock().ignore_poison();
        let guard = match store.as_ref().and_then(|store| store.try_read()) {
            Some(guard) => guard,
            None => {
                drop(store);
                let guard = self.reading(py, Store::read)?;
                store = self.store.lock().ignore_poison();
                guard
            }
        };
        let mapped = store.as_ref().and_then(|store| store.try_get(&guard, key));
        drop(store);
        match mapped {
            Some(entry) => entry
                .map(|entry| convert(entry.value, guard.snapshot_id()))
                .transpose(),
            None => {
                let copied = self.reading_keys(py, key, move |store, key| store.get(&guard, key))?;
                copied.map(|kv| convert(&kv.value, None)).transpose()
            }
        }
    }
}

fn missing<'py>(py: Python<'py>, key: &[u8], fallback: Fallback) -> PyResult<Bound<'py, PyAny>> {
    match fallback {
        Fallback::Value(value) => Ok(value.into_bound(py)),
        Fallback::Raise => Err(not_found(py, key)?),
    }
}

#[pymethods]
impl Client {
    /// Returns the decoded value of a key. If the key does not exist, returns default, or raises NotFound if no
    /// default is given.
    ///
    /// The value is a copy that the caller may modify. With frozen=True it is a shared read-only value, whose
    /// cost does not depend on its size: objects are types.MappingProxyType, and arrays are tuples.
    #[pyo3(
        signature = (key, default=Fallback::Raise, *, frozen=false),
        text_signature = "($self, key, default=..., *, frozen=False)"
    )]
    pub fn get<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        default: Fallback,
        frozen: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (py, key) = (key.py(), borrow_key(key)?);
        let found = self.read(py, &key, |value, snapshot_id| {
            self.cache.decode(py, &key, value, snapshot_id, frozen)
        })?;
        found.map_or_else(|| missing(py, &key, default), Ok)
    }

    /// Like get(), but returns the value as bytes without decoding it.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    pub fn get_bytes<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        let (py, key) = (key.py(), borrow_key(key)?);
        let found = self.read(py, &key, |value, _| Ok(PyBytes::new(py, value).into_any()))?;
        found.map_or_else(|| missing(py, &key, default), Ok)
    }

    /// Returns an Entry with the key's value and revisions. Raises NotFound if the key does not exist.
    fn entry(&self, py: Python<'_>, key: Key) -> PyResult<Entry> {
        match self.reading_keys(py, &key.0, |store, key| store.get(&store.read()?, key))? {
            Some(kv) => Ok(Entry { kv }),
            None => Err(not_found(py, &key.0)?),
        }
    }

    /// Returns whether the key exists.
    pub fn has(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        Ok(self.read(key.py(), &borrow_key(key)?, |_, _| Ok(()))?.is_some())
    }

    fn __contains__(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        self.has(key)
    }

    fn __getitem__<'py>(&self, key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        self.get(key, Fallback::Raise, false)
    }

    /// Returns a dict of all keys that begin with prefix and their decoded values, in ascending order and at
    /// one revision. Raises Sealed if a value cannot be opened.
    #[pyo3(signature = (prefix=Key::default()), text_signature = "($self, prefix='')")]
    fn all<'py>(&self, py: Python<'py>, prefix: Key) -> PyResult<Bound<'py, PyDict>> {
        let found = self.reading_keys(py, &prefix.0, |store, prefix| store.range(prefix, 0, 0))?;
        let all = PyDict::new(py);
        for kv in &found.kvs {
            if let Some(error) = &kv.unopened {
                return Err(raised(py, error));
            }
            all.set_item(value::key(py, &kv.key)?, value::decode(py, &kv.value)?)?;
        }
        Ok(all)
    }

    /// Writes a value, as JSON, and returns the new revision. When it returns, the value is durable.
    ///
    /// With if_revision, raises Conflict unless the key's last change was in that revision. 0 requires that
    /// the key does not exist.
    #[pyo3(signature = (key, value, *, if_revision=None))]
    fn put(
        &self,
        py: Python<'_>,
        key: Key,
        value: &Bound<'_, PyAny>,
        if_revision: Option<i64>,
    ) -> PyResult<i64> {
        let encoded = value::encode(value)?;
        let options = PutOptions {
            if_revision,
            ..PutOptions::default()
        };
        self.call(py, move |store| store.put(&key.0, encoded, &options))
    }

    /// Writes bytes as they are; otherwise like put().
    #[pyo3(signature = (key, value, *, if_revision=None))]
    fn put_bytes(
        &self,
        py: Python<'_>,
        key: Key,
        value: PyBackedBytes,
        if_revision: Option<i64>,
    ) -> PyResult<i64> {
        let options = PutOptions {
            if_revision,
            ..PutOptions::default()
        };
        let value = bytes::Bytes::copy_from_slice(&value);
        self.call(py, move |store| store.put(&key.0, value, &options))
    }

    /// Deletes a key, and returns whether it existed. if_revision is as in put().
    #[pyo3(signature = (key, *, if_revision=None))]
    fn delete(&self, py: Python<'_>, key: Key, if_revision: Option<i64>) -> PyResult<bool> {
        let options = DeleteOptions {
            if_revision,
            ..DeleteOptions::default()
        };
        Ok(self
            .call(py, move |store| store.delete(&key.0, &options))?
            .deleted)
    }

    /// Returns an empty Transaction.
    fn transaction(&self, py: Python<'_>) -> PyResult<Transaction> {
        Ok(Transaction::new(self.store(py)?))
    }

    /// Watches every key that begins with prefix: each change, in order, once. Iterate over it, or call next().
    ///
    /// The watch starts with the first change after this call, or at from_revision, which may be in the past.
    /// Iteration stops after timeout seconds without a change; None waits forever. The watch reconnects
    /// automatically.
    #[pyo3(
        signature = (prefix=Key::default(), *, from_revision=None, timeout=None),
        text_signature = "($self, prefix='', *, from_revision=None, timeout=None)"
    )]
    fn watch(
        &self,
        py: Python<'_>,
        prefix: Key,
        from_revision: Option<i64>,
        timeout: Option<Seconds>,
    ) -> PyResult<Watch> {
        let options = WatchOptions::prefix(&prefix.0);
        let watch = self.call(py, move |store| store.watch(options, from_revision))?;
        Ok(Watch::new(watch, timeout.map(|timeout| timeout.0)))
    }

    /// Acquires and returns the lock name. A with statement releases it. Later reads include everything that
    /// earlier holders wrote.
    ///
    /// ttl is how many seconds the lock outlives a holder that crashes. wait is how many seconds to wait for
    /// another holder before raising Timeout.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(LockOptions::default().wait)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(py, move |client| client.lock(name.0, &lock_options(ttl, wait)))
    }

    /// Like lock(), for a reader-writer lock. Readers share it, after the writers that arrived earlier.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn read_lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(py, move |client| {
            client.read_lock(&name.0, &lock_options(ttl, wait))
        })
    }

    /// Like read_lock(), but waits for all earlier readers and writers, and excludes later ones.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn write_lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(py, move |client| {
            client.write_lock(&name.0, &lock_options(ttl, wait))
        })
    }

    /// Like lock(), for one of the permits of a semaphore. All callers should pass the same number.
    #[pyo3(
        signature = (name, permits, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, name, permits, *, ttl=10.0, wait=0.0)"
    )]
    fn semaphore(
        &self,
        py: Python<'_>,
        name: Key,
        permits: i64,
        ttl: Seconds,
        wait: Seconds,
    ) -> PyResult<Lock> {
        self.acquire(py, move |client| {
            client.semaphore(&name.0, permits, &lock_options(ttl, wait))
        })
    }

    /// Becomes a candidate in an election, without waiting. While the candidate leads, leader() returns id.
    #[pyo3(
        signature = (name, id=Key::default(), *, ttl=Seconds(LockOptions::default().ttl)),
        text_signature = "($self, name, id='', *, ttl=10.0)"
    )]
    fn leader_latch(&self, py: Python<'_>, name: Key, id: Key, ttl: Seconds) -> PyResult<LeaderLatch> {
        let started = self.call(py, move |store| {
            let started = store.client().leader_latch(&name.0, &id.0, ttl.0)?;
            Ok(with_store(store, started))
        })?;
        Held::new(py, started).map(LeaderLatch)
    }

    /// Returns the id of an election's leader, or None if it has no candidate.
    fn leader<'py>(&self, py: Python<'py>, name: Key) -> PyResult<Option<Bound<'py, PyString>>> {
        let id = self.call(py, move |store| store.client().leader(&name.0))?;
        id.map(|id| value::key(py, &id)).transpose()
    }

    /// Enters a barrier once this many parties wait for it, or at once while another party is at work. Raises
    /// Timeout after wait seconds.
    #[pyo3(
        signature = (name, parties, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(BARRIER_WAIT)),
        text_signature = "($self, name, parties, *, ttl=10.0, wait=60.0)"
    )]
    fn double_barrier(
        &self,
        py: Python<'_>,
        name: Key,
        parties: i64,
        ttl: Seconds,
        wait: Seconds,
    ) -> PyResult<DoubleBarrier> {
        let entered = self.call(py, move |store| {
            let entered =
                store.synced(|client| client.double_barrier(&name.0, parties, &lock_options(ttl, wait)))?;
            Ok(with_store(store, entered))
        })?;
        Held::new(py, entered).map(DoubleBarrier)
    }

    /// Appends a job to a queue and returns its id. The value is encoded as in put().
    fn put_job(&self, py: Python<'_>, queue: Key, value: &Bound<'_, PyAny>) -> PyResult<String> {
        let encoded = value::encode(value)?;
        self.call(py, move |store| store.client().put_job(&queue.0, encoded))
    }

    /// Takes the oldest available Job of a queue, or returns None after wait seconds. ttl is as in lock().
    #[pyo3(
        signature = (queue, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, queue, *, ttl=10.0, wait=0.0)"
    )]
    fn take_job(&self, py: Python<'_>, queue: Key, ttl: Seconds, wait: Seconds) -> PyResult<Option<Job>> {
        let taken = self.call(py, move |store| {
            let taken = store.synced(|client| client.take_job(&queue.0, &lock_options(ttl, wait)))?;
            Ok(taken.map(|taken| with_store(store, taken)))
        })?;
        taken.map(|taken| Held::new(py, taken).map(Job)).transpose()
    }

    /// Returns the number of jobs that are not completed, including those that workers hold.
    fn count_jobs(&self, py: Python<'_>, queue: Key) -> PyResult<i64> {
        self.call(py, move |store| store.client().count_jobs(&queue.0))
    }

    /// Returns the revision that reads see.
    fn revision(&self, py: Python<'_>) -> PyResult<i64> {
        self.reading(py, Store::revision)
    }

    /// Moves reads, even pinned ones, to the newest revision on this host, and returns it.
    fn refresh(&self, py: Python<'_>) -> PyResult<i64> {
        self.reading(py, Store::refresh)
    }

    /// Like refresh(), but later reads include every write that completed on any host before this call. It
    /// costs one request, and fails if the cluster is unavailable.
    fn sync(&self, py: Python<'_>) -> PyResult<i64> {
        self.call(py, Store::sync)
    }

    /// Keeps reads at the revision that they see now until unpin(), and returns that revision. The pin applies
    /// to all threads that use this client; see pinned() for a private one.
    ///
    /// A write, a Conflict or a lock through this client moves the pin forward, as do refresh() and sync().
    fn pin(&self, py: Python<'_>) -> PyResult<i64> {
        self.reading(py, Store::pin)
    }

    /// Lets reads see the newest revision again.
    fn unpin(&self, py: Python<'_>) -> PyResult<()> {
        self.store(py)?.unpin();
        Ok(())
    }

    /// Returns a client that shares this client's connection and cache and has its own pin, at the newest
    /// revision. Use it in a with statement for the reads of one request or task.
    fn pinned(&self, py: Python<'_>) -> PyResult<Client> {
        Ok(Client::new(self.reading(py, Store::pinned)?, self.cache.clone()))
    }

    /// Returns the state of this host's mirror. This starts nothing and contacts only the host's agent, for at
    /// most half a second.
    fn mirror_status(&self, py: Python<'_>) -> PyResult<MirrorStatus> {
        self.reading_if(
            py,
            |_| false,
            |store| Ok(MirrorStatus::new(store.mirror_status())),
        )
    }

    /// Requests the server's Status.
    fn status(&self, py: Python<'_>) -> PyResult<Status> {
        Ok(Status::new(self.call(py, move |store| store.client().status())?))
    }

    /// Closes the client. Closing it again does nothing. Its watches, locks and pinned clients remain usable,
    /// and keep an in-process member running until they are closed.
    fn close(&self) {
        drop(self.take_store());
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __exit__(&self, _kind: &Bound<'_, PyAny>, _error: &Bound<'_, PyAny>, _trace: &Bound<'_, PyAny>) {
        self.close();
    }
}

fn not_found(py: Python<'_>, key: &[u8]) -> PyResult<PyErr> {
    let shown = value::key(py, key)?.repr()?;
    Ok(raised(
        py,
        &Error::new(
            ErrorKind::NotFound,
            format!("key {} does not exist", shown.to_string_lossy()),
        ),
    ))
}

/// A key with its value and revisions.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Entry {
    kv: KeyValue,
}

#[pymethods]
impl Entry {
    /// The key.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyString>> {
        value::key(py, &self.kv.key)
    }

    /// The decoded value. Each access returns a new copy.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        value::decode(py, &self.kv.value)
    }

    /// The value as bytes.
    #[getter]
    fn raw<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.kv.value)
    }

    /// Revision of the last change.
    #[getter]
    fn revision(&self) -> i64 {
        self.kv.mod_revision
    }

    /// Revision in which the key was created.
    #[getter]
    fn create_revision(&self) -> i64 {
        self.kv.create_revision
    }

    /// Number of changes since it was created; 1 for a new key.
    #[getter]
    fn version(&self) -> i64 {
        self.kv.version
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let key = value::key(py, &self.kv.key)?.repr()?;
        Ok(format!(
            "<cfgstore.Entry {} at revision {}>",
            key.to_string_lossy(),
            self.kv.mod_revision
        ))
    }
}
