//! The `Client` class.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{HistoryQuery, LockOptions, Range, TxnOutcome, blocking};
use cfgstore_local::Store;
use cfgstore_local::{NameChange, Writes};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use pyo3::types::PyString;

use crate::argument::{Fallback, Key, Seconds, Ttl, lock_options};
use crate::caller::Caller;
use crate::detach::DetachOnDrop;
use crate::dropped;
use crate::errors::invalid;
use crate::handle::Handle;
use crate::history::{HistoryEntry, unix_ms};
use crate::lock::Lock;
use crate::reader::{Reader, View};
use crate::recipes::{BARRIER_WAIT, DoubleBarrier, Held, Job, LeaderLatch, Share, with_store};
use crate::request::RequestOwner;
use crate::services::Services;
use crate::status::{MirrorStatus, Status};
use crate::transaction::Transaction;
use crate::value;
use crate::value_watch::ValueWatch;
use crate::watch::Watch;

const BLOCKED_LOOP_HINT: &str = "another task of this event loop holds it, and cannot release it while this call \
    blocks the loop, so use `async with await config.aio.lock(…)`";

/// A client of one store, created by cfgstore.open(). Threads may share it, and a with statement closes it.
#[pyclass(frozen, extends = Reader, module = "cfgstore")]
pub(crate) struct Client(Arc<Handle>, RequestOwner);

impl Client {
    pub fn create(py: Python<'_>, handle: Handle) -> PyResult<Py<Client>> {
        let handle = Arc::new(handle);
        Py::new(
            py,
            PyClassInitializer::from(Reader(handle.clone()))
                .add_subclass(Client(handle, RequestOwner::default())),
        )
    }

    /// Takes a lock, of which `permits` holders exclude a further one.
    fn acquire(
        &self,
        py: Python<'_>,
        Key(name): Key,
        permits: i64,
        mut options: LockOptions,
        call: impl FnOnce(&blocking::Client, &[u8], &LockOptions) -> cfgstore_client::Result<blocking::Lock>
        + Send
        + 'static,
    ) -> PyResult<Lock> {
        let caller = Caller::asking(py)?;
        let may_block_loop = !caller.is_carried() && !options.wait.is_zero();
        let Caller { core, runner, .. } = caller;
        let held = self.0.call(py, move |store| {
            let cannot_wait = may_block_loop && store.count_held_in_loop(&core, &name)? as i64 >= permits;
            if cannot_wait {
                options.wait = Duration::ZERO;
            }
            match store.acquire(&core, &name, |client| call(client, &name, &options)) {
                Err(error) if cannot_wait && error.is_busy => Err(error.with_hint(BLOCKED_LOOP_HINT)),
                acquired => acquired,
            }
        })?;
        let lock = Lock::lasting(held, runner);
        // A dropped lock that was lost has ended if this call has taken it again.
        dropped::let_go_of_ended();
        Ok(lock)
    }

    fn change(
        &self,
        py: Python<'_>,
        name: Key,
        change: NameChange,
        if_revision: Option<i64>,
        comment: &str,
    ) -> PyResult<TxnOutcome> {
        let comment = comment.to_owned();
        self.0.write(py, move |store| {
            store.change(&name.0, change.clone(), if_revision, &comment)
        })
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        Python::try_attach(|py| self.0.abandon_request(py));
    }
}

fn range(Key(key): Key, is_prefix: bool) -> Range {
    if is_prefix {
        Range::prefix(key)
    } else {
        Range::key(key)
    }
}

#[pymethods]
impl Client {
    /// Writes a value, as JSON, and returns the new revision. When it returns, the value is durable.
    ///
    /// A name such as "database.host" changes that field of the document "database". If the document lacks the field,
    /// raises InvalidArgument: use set(). Raises Sealed if plaintext would replace an encrypted value.
    ///
    /// With if_revision, raises Conflict unless the key's last change was in that revision. 0 requires that
    /// the key or the field does not exist. comment goes into the history: one line of at most 1,024 bytes.
    ///
    /// The store deletes the key after ttl seconds, even if this process has ended. They must be more than 0 and
    /// at most ten years. Without ttl, the key no longer expires.
    #[pyo3(signature = (key, value, *, if_revision=None, comment="", ttl=None))]
    fn put(
        &self,
        key: Key,
        value: &Bound<'_, PyAny>,
        if_revision: Option<i64>,
        comment: &str,
        ttl: Option<Ttl>,
    ) -> PyResult<i64> {
        let put = NameChange::Put(value::encode(value)?, ttl.map(|ttl| ttl.0));
        Ok(self.change(value.py(), key, put, if_revision, comment)?.revision)
    }

    /// Writes bytes as they are, and refuses a field; otherwise like put().
    #[pyo3(signature = (key, value, *, if_revision=None, comment="", ttl=None))]
    fn put_bytes(
        &self,
        py: Python<'_>,
        key: Key,
        value: PyBackedBytes,
        if_revision: Option<i64>,
        comment: &str,
        ttl: Option<Ttl>,
    ) -> PyResult<i64> {
        let put = NameChange::PutBytes(Bytes::copy_from_slice(&value), ttl.map(|ttl| ttl.0));
        Ok(self.change(py, key, put, if_revision, comment)?.revision)
    }

    /// Deletes a key or a field, and returns whether it existed. if_revision and comment are as in put().
    #[pyo3(signature = (key, *, if_revision=None, comment=""))]
    fn delete(&self, py: Python<'_>, key: Key, if_revision: Option<i64>, comment: &str) -> PyResult<bool> {
        Ok(self
            .change(py, key, NameChange::Delete, if_revision, comment)?
            .deleted)
    }

    /// Writes a value at a path, such as "database.port", and returns the new revision. Every other byte of the
    /// document stays. The write is atomic beside other writers, and a key that expires keeps its time.
    ///
    /// The name is resolved as in get(). Missing objects on the way are created, and the index after a list's last item
    /// appends. A name that is a key, or that has no dot, is written whole. if_revision refers to the document. An
    /// inherited field gets an override in the first layer, which needs merge=True.
    ///
    /// Raises NotFound if no key matches the start of the path, and InvalidArgument if the path has an empty part,
    /// leads through a scalar or beyond a list, or if the key's value is not JSON.
    #[pyo3(signature = (path, value, *, if_revision=None, comment=""))]
    fn set(
        &self,
        path: Key,
        value: &Bound<'_, PyAny>,
        if_revision: Option<i64>,
        comment: &str,
    ) -> PyResult<i64> {
        let set = NameChange::Set(value::encode(value)?);
        Ok(self.change(value.py(), path, set, if_revision, comment)?.revision)
    }

    /// Removes the member or list item at a path, and returns the new revision. A name that is a key deletes it.
    /// Raises NotFound if there is nothing at the path. See set().
    #[pyo3(signature = (path, *, if_revision=None, comment=""))]
    fn remove(&self, py: Python<'_>, path: Key, if_revision: Option<i64>, comment: &str) -> PyResult<i64> {
        Ok(self
            .change(py, path, NameChange::Remove, if_revision, comment)?
            .revision)
    }

    /// Lets a key expire ttl seconds from now, keeps its value, and returns its new revision. Raises NotFound if
    /// the key does not exist and there is no if_revision.
    #[pyo3(signature = (key, ttl, *, if_revision=None))]
    fn expire(&self, py: Python<'_>, key: Key, ttl: Ttl, if_revision: Option<i64>) -> PyResult<i64> {
        self.0
            .write(py, move |store| store.expire(&key.0, ttl.0, if_revision))
    }

    /// Asks the server in how many seconds a key expires. Returns None if it does not, and raises NotFound if the
    /// key does not exist.
    fn ttl(&self, py: Python<'_>, key: Key) -> PyResult<Option<f64>> {
        let left = self.0.call(py, move |store| store.ttl(&key.0))?;
        Ok(left.map(|left| left.as_secs_f64()))
    }

    /// Asks the server for the retained changes of a key, and returns a list of HistoryEntry, newest first. For a field
    /// such as "database.host", it has only that field's changes. Raises InvalidArgument if both a key and a field of
    /// that name have a history.
    ///
    /// limit is their maximum number, or 0 for all. With prefix=True, key is a prefix and may be empty. from_time
    /// and to_time are inclusive Unix times in seconds. Raises Unsupported if the server is etcd.
    #[pyo3(signature = (key, *, limit=0, prefix=false, from_time=None, to_time=None, author=""))]
    #[allow(clippy::too_many_arguments, reason = "keyword arguments of Python")]
    fn history(
        &self,
        py: Python<'_>,
        key: Key,
        limit: i64,
        prefix: bool,
        from_time: Option<f64>,
        to_time: Option<f64>,
        author: &str,
    ) -> PyResult<Vec<HistoryEntry>> {
        let negative = |_| invalid(py, format_args!("the limit is {limit}; it must be 0 or more"));
        let query = HistoryQuery {
            limit: limit.try_into().map_err(negative)?,
            from_time_unix_ms: unix_ms(py, from_time)?,
            to_time_unix_ms: unix_ms(py, to_time)?,
            author: author.to_owned(),
            newest_first: true,
            ..HistoryQuery::of(range(key, prefix))
        };
        let changes = self.0.call(py, move |store| store.history(&query))?;
        Ok(changes.into_iter().map(HistoryEntry).collect())
    }

    /// Restores a key to its state at a revision, as a new change. A key that did not exist then is deleted.
    /// Returns the new revision, or the current one if nothing changed.
    ///
    /// For a field, only that field is restored or removed, and later changes of other fields stay. Raises Sealed if
    /// plaintext would replace an encrypted value.
    ///
    /// With prefix=True, all keys that begin with key are restored in one revision. A prefix that ends in a letter or
    /// digit means that key and the folder below it. Raises Compacted if that state is no
    /// longer retained, and Unsupported if the server is etcd.
    #[pyo3(signature = (key, revision, *, comment="", prefix=false))]
    fn rollback(
        &self,
        py: Python<'_>,
        key: Key,
        revision: i64,
        comment: &str,
        prefix: bool,
    ) -> PyResult<i64> {
        let (range, comment) = (range(key, prefix), comment.to_owned());
        self.0
            .write(py, move |store| store.rollback(&range, revision, &comment))
    }

    /// Calls a method of the server's JSON gateway, for administration. method is its path below /v3/, in upper or
    /// lower case, such as "history/listretention". Bytes are base64, and 64-bit numbers are strings. This is the raw
    /// protocol, so the caller's locks do not fence its writes.
    ///
    /// Returns a dict, or for a stream the list of its messages, from at most 64 MiB of JSON. Neither the prefix nor
    /// the keyring applies, and reads may include a write only after sync(). Raises Unsupported if the server or agent
    /// has no such method, and InvalidArgument for a stream that never ends.
    #[pyo3(signature = (method, request=None))]
    fn call<'py>(
        &self,
        py: Python<'py>,
        method: Key,
        request: Option<&Bound<'_, PyAny>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let json = request.map(value::encode).transpose()?.unwrap_or_default();
        let response = self
            .0
            .run(py, async move |client| client.call_json(&method.0, json).await)?;
        value::decode(py, &response)
    }

    /// Returns an empty Transaction.
    fn transaction(&self, py: Python<'_>) -> PyResult<Transaction> {
        Ok(Transaction::new(self.0.store(py)?))
    }

    /// Watches every key that begins with prefix: each change, in order, once. While prefix is a field, each change is one
    /// of what get() gives for it. Iterate over it, or call next(). To follow a setting, watch_value() is simpler.
    ///
    /// The watch starts at from_revision, which may be in the past. Without that, it first reports what has changed since
    /// this client read each key, or since its last watch of this name ended. If that history is gone, it reports the
    /// present state of each such key. For other keys, it starts with the first change after this call.
    ///
    /// Iteration stops after timeout seconds without a change; None waits forever. The watch reconnects
    /// automatically, and covers all layers.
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
        let is_prefix = true;
        let watch = self
            .0
            .call(py, move |store| store.watch(&prefix.0, is_prefix, from_revision))?;
        Ok(Watch::new(watch, timeout.map(|timeout| timeout.0)))
    }

    /// Returns a ValueWatch, which yields what get(name) would return: first the present value, and then each new one.
    /// A name that ends in a slash gives what tree() returns.
    ///
    /// It may skip values in between, but never misses the newest one. It outlives restarts, outages and restores. Once it
    /// has yielded a value, unpinned reads are at least as new. default stands in for a missing value. Without it, the
    /// watch raises as get() does, and can then be used again. Iteration stops after timeout seconds without a new value.
    ///
    /// With release="request", it yields the stored value, because a candidate belongs to one unit of work.
    #[pyo3(
        signature = (name, default=Fallback::Raise, *, timeout=None),
        text_signature = "($self, name, default=..., *, timeout=None)"
    )]
    fn watch_value(
        &self,
        py: Python<'_>,
        name: Key,
        default: Fallback,
        timeout: Option<Seconds>,
    ) -> PyResult<ValueWatch> {
        let timeout = timeout.map(|timeout| timeout.0);
        ValueWatch::new(py, &self.0.store(py)?, &name.0, default, timeout)
    }

    /// Acquires and returns the lock name. A with statement releases it. Later reads include everything that
    /// earlier holders wrote.
    ///
    /// ttl is how many seconds the lock outlives a holder that crashes. wait is how many seconds to wait for
    /// another holder before raising LockBusyError. In a coroutine, use aio.lock(): this call blocks the event loop, so
    /// it does not wait for another task of that loop.
    ///
    /// The lock fences the caller's writes, and dropping its object does not release it. See help(cfgstore.Lock). Raises
    /// InvalidArgument while the caller holds a lock, of any name, whose object it has dropped.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(LockOptions::default().wait)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(
            py,
            name,
            1,
            lock_options(ttl, wait),
            move |client, name, options| client.lock(name, options),
        )
    }

    /// Like lock(), for a reader-writer lock. Readers share it, after the writers that arrived earlier.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn read_lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(
            py,
            name,
            1,
            lock_options(ttl, wait),
            move |client, name, options| client.read_lock(name, options),
        )
    }

    /// Like read_lock(), but waits for all earlier readers and writers, and excludes later ones.
    #[pyo3(
        signature = (name, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, name, *, ttl=10.0, wait=0.0)"
    )]
    fn write_lock(&self, py: Python<'_>, name: Key, ttl: Seconds, wait: Seconds) -> PyResult<Lock> {
        self.acquire(
            py,
            name,
            1,
            lock_options(ttl, wait),
            move |client, name, options| client.write_lock(name, options),
        )
    }

    /// Like lock(), for one of the permits of a semaphore. Its callers must pass the same number.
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
        self.acquire(
            py,
            name,
            permits,
            lock_options(ttl, wait),
            move |client, name, options| client.semaphore(name, permits, options),
        )
    }

    /// Becomes a candidate in an election, without waiting. While the candidate leads, leader() returns id.
    #[pyo3(
        signature = (name, id=Key::default(), *, ttl=Seconds(LockOptions::default().ttl)),
        text_signature = "($self, name, id='', *, ttl=10.0)"
    )]
    fn leader_latch(&self, py: Python<'_>, name: Key, id: Key, ttl: Seconds) -> PyResult<LeaderLatch> {
        let caller = Caller::asking(py)?.core.id();
        let started = self.0.call(py, move |store| {
            let started = store.client().leader_latch(&name.0, &id.0, ttl.0)?;
            Ok(with_store(store, caller, started))
        })?;
        Held::new(py, started).map(LeaderLatch)
    }

    /// Returns the id of an election's leader, or None if it has no candidate.
    fn leader<'py>(&self, py: Python<'py>, name: Key) -> PyResult<Option<Bound<'py, PyString>>> {
        let id = self.0.run(py, async move |client| client.leader(&name.0).await)?;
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
        let caller = Caller::asking(py)?.core.id();
        let entered = self.0.call(py, move |store| {
            let entered =
                store.synced(|client| client.double_barrier(&name.0, parties, &lock_options(ttl, wait)))?;
            Ok(with_store(store, caller, entered))
        })?;
        Held::new(py, entered).map(DoubleBarrier)
    }

    /// Appends a job to a queue and returns its id. The value is encoded as in put().
    fn put_job(&self, py: Python<'_>, queue: Key, value: &Bound<'_, PyAny>) -> PyResult<String> {
        let encoded = value::encode(value)?;
        self.0
            .run(py, async move |client| client.put_job(&queue.0, encoded).await)
    }

    /// Takes the oldest available Job of a queue, or returns None after wait seconds. ttl is as in lock().
    #[pyo3(
        signature = (queue, *, ttl=Seconds(LockOptions::default().ttl), wait=Seconds(Duration::ZERO)),
        text_signature = "($self, queue, *, ttl=10.0, wait=0.0)"
    )]
    fn take_job(&self, py: Python<'_>, queue: Key, ttl: Seconds, wait: Seconds) -> PyResult<Option<Job>> {
        let caller = Caller::asking(py)?.core.id();
        let taken = self.0.call(py, move |store| {
            let taken = store.synced(|client| client.take_job(&queue.0, &lock_options(ttl, wait)))?;
            Ok(taken.map(|taken| with_store(store, caller, taken)))
        })?;
        taken.map(|taken| Held::new(py, taken).map(Job)).transpose()
    }

    /// Returns the number of jobs that are not completed, including those that workers hold.
    fn count_jobs(&self, py: Python<'_>, queue: Key) -> PyResult<i64> {
        self.0
            .run(py, async move |client| client.count_jobs(&queue.0).await)
    }

    /// Becomes a worker of shared work, without waiting for other workers, and returns its Share. The work has 1 to
    /// 1,024 parts, each with one owner and 0 to 4 standbys. ttl is as in lock(). Raises InvalidArgument if the
    /// present workers use other numbers, and Exhausted if there are 256 workers.
    #[pyo3(
        signature = (name, parts, *, standbys=0, ttl=Seconds(LockOptions::default().ttl)),
        text_signature = "($self, name, parts, *, standbys=0, ttl=10.0)"
    )]
    fn share(&self, py: Python<'_>, name: Key, parts: i64, standbys: i64, ttl: Seconds) -> PyResult<Share> {
        let caller = Caller::asking(py)?.core.id();
        let joined = self.0.call(py, move |store| {
            let (lock, share) = store.client().share(&name.0, parts, standbys, ttl.0)?;
            Ok(with_store(store, caller, (lock, DetachOnDrop::new(share))))
        })?;
        Held::new(py, joined).map(Share)
    }

    /// Returns the calls of service discovery. They use this client's connection and pin.
    fn services(&self) -> Services {
        Services::new(self.0.clone())
    }

    /// Moves reads, even pinned ones, to the newest revision on this host, and returns it.
    fn refresh(&self, py: Python<'_>) -> PyResult<i64> {
        self.0.run_read(py, Store::refresh)
    }

    /// Like refresh(), but later reads include every write that completed on any host before this call. It
    /// costs one request, and fails if the cluster is unavailable.
    fn sync(&self, py: Python<'_>) -> PyResult<i64> {
        self.0.call(py, Store::sync)
    }

    /// Keeps reads at the revision that they see now until unpin(), and returns that revision. The pin applies
    /// to all threads that use this client; see pinned() for a private one.
    ///
    /// A write, a Conflict or a lock through this client moves the pin forward, as do refresh() and sync().
    fn pin(&self, py: Python<'_>) -> PyResult<i64> {
        self.0.run_read(py, Store::pin)
    }

    /// Lets reads see the newest revision again.
    fn unpin(&self, py: Python<'_>) -> PyResult<()> {
        self.0.store(py)?.unpin();
        Ok(())
    }

    /// Returns a client that shares this client's connection and cache and has its own pin, at the newest
    /// revision. Use it in a with statement for the reads of one request or task.
    fn pinned(&self, py: Python<'_>) -> PyResult<Py<Client>> {
        Client::create(
            py,
            self.0
                .with_shared_cache(self.0.run_read(py, Store::pinned)?, None),
        )
    }

    /// Returns a read-only View of the revision that reads see now. Nothing moves it, so each task or thread can
    /// have its own.
    fn view(&self, py: Python<'_>) -> PyResult<Py<View>> {
        let (store, guard) = self.0.run_read(py, |store| Ok((store.clone(), store.view()?)))?;
        View::create(py, self.0.with_shared_cache(store, Some(guard)))
    }

    /// Begins a request or job, and ends the previous one. All its reads see the same revision as the first, as with
    /// pin(). The call reads nothing, and works without a server.
    ///
    /// The pin applies to all threads and tasks that use this client. So this raises InvalidArgument while another
    /// thread or task has a request open on it. Give each of them a client from pinned().
    fn begin_request(&self, py: Python<'_>) -> PyResult<()> {
        self.1.begin(py, &self.0)
    }

    /// Identifies the user of the current job, in at most 4096 bytes. A release with steps such as users:10% then
    /// gives all their jobs the same values. Call it before the first read. Outside a job, it does nothing.
    fn set_subject(&self, py: Python<'_>, subject: Key) -> PyResult<()> {
        self.0
            .run_read_with(py, |_| true, move |store| store.set_subject(&subject.0))
    }

    /// Ends the current request or job, if any. It unpins the client, and releases the locks, queue jobs, leader
    /// latches and barriers that the request's thread or task acquired through the client during it. So it does with the
    /// locks that a thread or task has dropped before it ended. Raises InvalidArgument if the request is that of another
    /// thread or task.
    ///
    /// A client from pinned() belongs to one job. Any thread or task may end its request, which releases everything
    /// that was acquired through that client.
    ///
    /// If the job has read a key of a canary release, its success or failure counts towards the automatic rollback. A
    /// job that is never ended counts as failed.
    #[pyo3(signature = (failed=false))]
    fn end_request(&self, py: Python<'_>, failed: bool) -> PyResult<()> {
        self.1.end(py, &self.0, failed)
    }

    /// Returns the state of this host's mirror. This starts nothing and contacts only the host's agent, for at
    /// most half a second.
    fn mirror_status(&self, py: Python<'_>) -> PyResult<MirrorStatus> {
        self.0.run_read_with(
            py,
            |_| false,
            |store| Ok(MirrorStatus::new(store.mirror_status())),
        )
    }

    /// Requests the server's Status.
    fn status(&self, py: Python<'_>) -> PyResult<Status> {
        Ok(Status::new(
            self.0.call(py, move |store| store.client().status())?,
        ))
    }
}
