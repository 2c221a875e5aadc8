//! The store behind a Python client or view, and the ways to call it.
//!
//! A read of a value tries three places: the *memo* of recent reads, which costs one look-up in a dict; the cache of
//! decoded values; and the store. The first two are valid for one *serial*, a number that identifies a state of the
//! store. The store answers from the host's mirror, or else asks a server. The GIL is released only if the read has to
//! block.
//!
//! A *path* is a dotted name such as `database.host`, which selects a part of a key's JSON value.
//!
//! A client follows the store's changes, and a view stays at one revision.

use std::sync::Arc;

use cfgstore_client::{Client, KeyValue, Result};
use cfgstore_local::flags::FOLDER;
use cfgstore_local::{Compiled, Cursor, ReadGuard, Store};
use pyo3::prelude::*;

use crate::argument::borrow_key;
use crate::cache::{Cache, Decoded};
use crate::caller::Caller;
use crate::detach::DetachOnDrop;
use crate::dropped;
use crate::errors::{IntoPython, invalid};
use crate::gil_cell::GilCell;
use crate::memo::{Memo, Memoized, ReadKind};
use crate::wait::{waiting, waiting_untraced, without_gil};

/// A read that copies its result out of the store.
type CopyingRead<T> = fn(&Store, &ReadGuard, &[u8]) -> Result<Option<T>>;

pub(crate) struct Handle {
    /// `None` once it is closed.
    open: GilCell<Option<OpenHandle>>,
    /// Shared with the client's views and pinned clients.
    cache: Arc<Cache>,
}

struct OpenHandle {
    /// The memo that reads try first. It is `None` before the first read, and replaced when the serial changes.
    memo: Option<Arc<Memo>>,
    source: DetachOnDrop<Source>,
}

struct Source {
    store: Store,
    revision: Revision,
}

/// Which revision reads see.
enum Revision {
    /// A client follows its store.
    Following(Cursor),
    /// A view stays at one revision.
    Fixed(ReadGuard),
}

impl Handle {
    pub fn new(store: Store) -> Handle {
        Handle::with_cache(store, None, Arc::default())
    }

    /// Returns a handle that shares this one's cache. It stays at the revision of `view`, or follows `store` if that is
    /// `None`.
    pub fn with_shared_cache(&self, store: Store, view: Option<ReadGuard>) -> Handle {
        Handle::with_cache(store, view, self.cache.clone())
    }

    fn with_cache(store: Store, view: Option<ReadGuard>, cache: Arc<Cache>) -> Handle {
        let revision = view.map_or_else(
            || Revision::Following(Cursor::new(store.clone())),
            Revision::Fixed,
        );
        let open = OpenHandle {
            memo: None,
            source: DetachOnDrop::new(Source { store, revision }),
        };
        Handle {
            open: GilCell::new(Some(open)),
            cache,
        }
    }

    pub fn close(&self, py: Python<'_>) {
        self.abandon_request(py);
        // The store is dropped only after the borrow has ended, because that releases the GIL.
        let open = self.open.borrow_mut(py).take();
        drop(open);
    }

    /// Lets the locks of a client's open request end with their objects, because nothing can end that request any more.
    pub fn abandon_request(&self, py: Python<'_>) {
        if let Some(OpenHandle { source, .. }) = &*self.open.borrow_mut(py)
            && matches!(source.revision, Revision::Following(_))
        {
            source.store.abandon_request();
        }
        dropped::let_go_of_ended();
    }

    /// Runs `step`, which must not block or run Python code. Raises if the handle is closed.
    #[inline]
    fn with_store<T>(&self, py: Python<'_>, step: impl FnOnce(&Store, &Revision) -> T) -> PyResult<T> {
        let done = self
            .open
            .borrow_mut(py)
            .as_ref()
            .map(|open| step(&open.source.store, &open.source.revision));
        done.ok_or_else(|| invalid(py, "the client is closed"))
    }

    pub fn store(&self, py: Python<'_>) -> PyResult<Store> {
        self.with_store(py, |store, _| store.clone())
    }

    /// Makes a call that may wait for a server. See [`waiting`].
    pub fn call<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let store = self.store(py)?;
        // The clone may be the last one by now, so it is also dropped without the GIL.
        waiting(py, move || call(&store))?.into_python(py)
    }

    /// Like [`Handle::call`], for a write of keys, which the caller's locks fence.
    pub fn write<T: Send + 'static>(
        &self,
        py: Python<'_>,
        write: impl Fn(&Store) -> Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let locks = Caller::fencing_locks(py)?;
        self.call(py, move |store| store.write_under(locks, write))
    }

    /// Like [`Handle::call`], with the asynchronous client.
    pub fn run<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl AsyncFnOnce(Client) -> Result<T> + Send + 'static,
    ) -> PyResult<T> {
        self.call(py, move |store| store.client().run(call))
    }

    /// Runs a read with the GIL released. It is like [`Handle::call`], except that it is traced only if it goes to the
    /// server.
    pub fn run_read<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> PyResult<T> {
        self.run_read_with(py, Store::is_current, call)
    }

    /// Like [`Handle::run_read`], but `is_immediate` decides whether the read can be answered without any wait. Such a
    /// read only releases the GIL.
    pub fn run_read_with<T: Send + 'static>(
        &self,
        py: Python<'_>,
        is_immediate: impl FnOnce(&Store) -> bool,
        call: impl FnOnce(&Store) -> Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let store = self.store(py)?;
        // Choose the cheapest way to run the read. An immediate read only releases the GIL. A read of the mirror may
        // have to wait, but gets no tracing span. A read from the server may wait and is traced.
        let wait = if is_immediate(&store) {
            without_gil
        } else if store.reads_mirror() {
            waiting_untraced
        } else {
            waiting
        };
        wait(py, move || call(&store))?.into_python(py)
    }

    /// Like [`Handle::run_read`], for a read that copies `key`, or the keys that begin with it, out of the store.
    pub fn run_copying_read<T: Send + 'static>(
        &self,
        py: Python<'_>,
        guard: ReadGuard,
        key: &[u8],
        call: fn(&Store, &ReadGuard, &[u8]) -> Result<T>,
    ) -> PyResult<T> {
        let is_immediate = self.with_store(py, |store, _| store.has_in_mirror(&guard, key))?;
        let key = key.to_vec();
        self.run_read_with(py, |_| is_immediate, move |store| call(store, &guard, &key))
    }

    /// Begins a read, and returns the guard that fixes the state which it sees.
    #[inline]
    pub fn begin_read(&self, py: Python<'_>) -> PyResult<ReadGuard> {
        // `None` means that the read cannot begin without blocking.
        let begun = self.with_store(py, |store, revision| match revision {
            Revision::Following(_) => store.try_read().map(Ok),
            Revision::Fixed(guard) => Some(guard.check().map(|()| guard.clone()).map_err(Box::new)),
        })?;
        match begun {
            Some(begun) => begun.or_else(|error| Err(*error).into_python(py)),
            None => self.run_read(py, Store::read),
        }
    }

    pub fn revision(&self, py: Python<'_>) -> PyResult<i64> {
        let fixed = self.with_store(py, |_, revision| match revision {
            Revision::Following(_) => None,
            Revision::Fixed(guard) => Some(guard.view_revision()),
        })?;
        fixed.map_or_else(|| self.run_read(py, Store::revision), Ok)
    }

    /// Returns the memo's result for a name, or `None` if it has none or is out of date.
    #[inline(always)]
    pub fn memoized<'py>(&self, name: &Bound<'py, PyAny>, read: ReadKind) -> Option<Memoized<'py>> {
        let mut open = self.open.borrow_mut(name.py());
        let OpenHandle { memo, source } = open.as_mut()?;
        let memo = memo.as_ref()?;
        let is_valid = match &mut source.revision {
            Revision::Following(cursor) => cursor.serial() == Some(memo.serial),
            // A view never changes, but it becomes unreadable when the process loses a permission.
            Revision::Fixed(guard) => !guard.is_withdrawn(),
        };
        if is_valid { memo.get(name, read) } else { None }
    }

    /// Returns the memo of a serial, and uses it for the next reads.
    fn memo(&self, py: Python<'_>, serial: u64) -> Arc<Memo> {
        let own = self
            .open
            .borrow_mut(py)
            .as_ref()
            .and_then(|open| open.memo.clone());
        if let Some(memo) = own.filter(|memo| memo.serial == serial) {
            return memo;
        }

        let memo = self.cache.memo(py, serial);
        if let Some(open) = &mut *self.open.borrow_mut(py) {
            open.memo = Some(memo.clone());
        }
        memo
    }

    /// Returns the decoded value of a key or path, or `None` if it does not exist. A `frozen` value is read-only.
    pub fn value<'py>(&self, key: &Bound<'py, PyAny>, frozen: bool) -> PyResult<Option<Bound<'py, PyAny>>> {
        let read = if frozen { ReadKind::Frozen } else { ReadKind::Plain };
        match self.memoized(key, read) {
            Some(Memoized::Value(value)) => return Ok(Some(value)),
            Some(Memoized::Absent) => return Ok(None),
            None => {}
        }

        // The memo lacks it, so try the cache, and then the store.
        let py = key.py();
        let name = borrow_key(key)?;
        let guard = self.begin_read(py)?;
        let mut serial = guard.serial();
        let cached = serial.map(|serial| self.cache.get(py, &name, serial, None, frozen));
        let found = match cached.transpose()?.flatten() {
            Some(cached) => Some(cached),
            None => self.find(py, guard, &name, &mut serial, |encoded, serial| {
                self.cache.decode(py, &name, encoded, serial, frozen)
            })?,
        };

        // Add the result to the memo if all callers can share it. `shared_bytes` is then its size, which is 0 for a
        // missing name. It is `None` for a mutable value such as a dict, of which each caller needs its own copy.
        let (value, shared_bytes) = match found {
            Some(Decoded { value, shared_bytes }) => (Some(value), shared_bytes),
            None => (None, Some(0)),
        };
        if let (Some(serial), Some(shared_bytes)) = (serial, shared_bytes) {
            self.memo(py, serial)
                .insert(key, read, value.as_ref(), name.len() + shared_bytes)?;
        }
        Ok(value)
    }

    pub fn has(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        if let Some(memoized) = self.memoized(key, ReadKind::Presence) {
            return Ok(matches!(memoized, Memoized::Value(_)));
        }

        let py = key.py();
        let name = borrow_key(key)?;
        let guard = self.begin_read(py)?;
        let mut serial = guard.serial();
        let exists = match self.with_store(py, |store, _| store.try_has(&guard, &name))? {
            Some(exists) => exists,
            None => {
                let (exists, may_cache) = self.run_copying_read(py, guard, &name, Store::has)?;
                serial = serial.filter(|_| may_cache);
                exists
            }
        };
        if let Some(serial) = serial {
            let found = exists.then(|| py.None().into_bound(py));
            self.memo(py, serial)
                .insert(key, ReadKind::Presence, found.as_ref(), name.len())?;
        }
        Ok(exists)
    }

    /// Like [`Handle::has`], but a dotted name is never a path.
    pub fn has_exact_key(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        let py = key.py();
        let name = borrow_key(key)?;
        let guard = self.begin_read(py)?;
        match self.with_store(py, |store, _| store.try_has_key(&guard, &name))? {
            Some(exists) => Ok(exists),
            None => Ok(self
                .run_copying_read(py, guard, &name, Store::get_stored)?
                .is_some()),
        }
    }

    /// Passes the JSON of a key or path to `convert`, or returns `None` if it does not exist.
    ///
    /// `convert` also gets the serial under which it may cache its result. This function sets `serial` to `None` if the
    /// result must not be cached. That is the case for results from the server, for decrypted secrets, and for keys
    /// whose new value is being released gradually.
    #[inline]
    fn find<T>(
        &self,
        py: Python<'_>,
        guard: ReadGuard,
        name: &[u8],
        serial: &mut Option<u64>,
        convert: impl FnOnce(&[u8], Option<u64>) -> PyResult<T>,
    ) -> PyResult<Option<T>> {
        // The outer `None` means that the mirror alone cannot answer, and the inner one that the name does not exist.
        let mirrored = self.with_store(py, |store, _| {
            let entry = store.try_find(&guard, name)?;
            store.note_read(&guard, name, entry.map(|entry| entry.key.len()));
            Some(entry)
        })?;
        if let Some(entry) = mirrored {
            return entry.map(|entry| convert(entry.value, *serial)).transpose();
        }

        let found = self.run_copying_read(py, guard, name, Store::find)?;
        if !found.as_ref().is_some_and(|found| found.is_plain) {
            *serial = None;
        }
        found.map(|found| convert(&found.kv.value, *serial)).transpose()
    }

    /// Like [`Handle::find`], but a dotted name is never a path. `convert` gets the name, the JSON, and the serial for
    /// caching. The memo is not used, because it may hold a path's value under the same name.
    pub fn with_exact_key<T>(
        &self,
        key: &Bound<'_, PyAny>,
        copy: CopyingRead<KeyValue>,
        convert: impl FnOnce(&[u8], &[u8], Option<u64>) -> PyResult<T>,
    ) -> PyResult<Option<T>> {
        let py = key.py();
        let name = borrow_key(key)?;
        let guard = self.begin_read(py)?;
        if let Some(entry) = self.with_store(py, |store, _| store.try_get(&guard, &name))? {
            return entry
                .map(|entry| convert(&name, entry.value, guard.serial()))
                .transpose();
        }
        let found = self.run_copying_read(py, guard, &name, copy)?;
        found.map(|kv| convert(&name, &kv.value, None)).transpose()
    }

    /// Returns the decoded value of a key, and never that of a path.
    pub fn exact_value<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        frozen: bool,
    ) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.with_exact_key(key, Store::get, |name, encoded, serial| {
            Ok(self.cache.decode(key.py(), name, encoded, serial, frozen)?.value)
        })
    }

    /// Returns a feature flag with its rules parsed. The GIL is kept if the mirror alone can answer. Otherwise it is
    /// released, because the read may wait for a server or for decryption keys.
    pub fn flag(&self, py: Python<'_>, name: &[u8]) -> PyResult<Compiled> {
        let guard = self.begin_read(py)?;
        let key = [FOLDER.as_bytes(), name].concat();
        let mirrored = self.with_store(py, |store, _| {
            store.try_get(&guard, &key).map(|_| store.flag(&guard, name))
        })?;
        match mirrored {
            Some(compiled) => compiled.into_python(py),
            None => self.run_copying_read(py, guard, &key, |store, guard, key| {
                store.flag(guard, &key[FOLDER.len()..])
            }),
        }
    }

    /// Passes the undecoded bytes of a key or path to `convert`. A variable stays in its stored form.
    #[inline]
    pub fn with_raw_value<T>(
        &self,
        py: Python<'_>,
        key: &[u8],
        convert: impl FnOnce(&[u8]) -> T,
    ) -> PyResult<Option<T>> {
        let guard = self.begin_read(py)?;
        if let Some(entry) = self.with_store(py, |store, _| store.try_find(&guard, key))? {
            return Ok(entry.map(|entry| convert(entry.value)));
        }
        Ok(self
            .run_copying_read(py, guard, key, Store::find_stored)?
            .map(|found| convert(&found.kv.value)))
    }
}
