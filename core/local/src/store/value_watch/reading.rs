//! Reads the name that a [value watch](super::ValueWatch) follows.
//!
//! A [`ValueReading`] is the name's value at one revision. It remembers where it came from, so that the watch can skip
//! a read that would give the same result.

use std::sync::Arc;

use arc_swap::Guard;
use bytes::Bytes;
use cfgstore_client::paths::prefix::is_promotion_list;
use cfgstore_client::paths::{json, path, tree};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{Change, ChangeKind, Error, ErrorKind, Result, StoreRevision, WatchOptions};

use crate::is_outage;
use crate::store::state::{Position, State};
use crate::store::{ReadGuard, Store};
use crate::variable::Variable;

/// A key, a path into a key, or the prefix of a tree if it ends in a slash.
pub(super) struct WatchedName(Vec<u8>);

impl WatchedName {
    pub fn new(name: &[u8]) -> Result<WatchedName> {
        if name.is_empty() {
            let message = "the name is empty; name a key, a path, or a prefix that ends in a slash";
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        Ok(WatchedName(name.to_vec()))
    }

    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    fn is_tree(&self) -> bool {
        self.0.ends_with(b"/")
    }

    fn is_variable(&self, store: &Store) -> bool {
        let mut layers = store.shared.layers();
        layers.any(|layer| Variable::of_key(&[layer.bytes(), &self.0].concat()).is_some())
    }

    /// Returns all keys that the value depends on.
    pub fn watched_keys(&self) -> WatchOptions {
        if self.is_tree() {
            return WatchOptions::prefix(&self.0);
        }
        let documents = path::documents(&self.0).map(|(key, _path)| key);
        documents.fold(WatchOptions::key(&self.0), WatchOptions::and)
    }
}

/// The reason for a read, which decides whether the previous reading may be reused.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReadReason {
    /// The server's watch has announced no change.
    Unchanged,
    /// The server's watch has announced no change, and a second has passed.
    Tick,
    /// The server's watch has announced a change, or may have missed one because it was not open.
    MayHaveChanged,
    /// Only the server knows which revision of which store is current.
    ServerPosition,
}

/// The result of one read of a [watched](super::ValueWatch) name.
pub struct ValueReading {
    /// The stored bytes, or JSON for a path and a tree. It is `None` for a missing name, and an error if a read fails.
    pub value: Result<Option<Bytes>>,
    /// For a tree, its keys without the prefix, with their values. Unlike JSON, they can be any bytes.
    pub entries: Option<Vec<(Bytes, Bytes)>>,
    pub(super) position: Position,
    /// The key that has the value. It is `None` if [`ValueReading::apply_change`] must not derive the next reading from
    /// a change of that key.
    key: Option<Bytes>,
    origin: Origin,
}

/// The source of a reading, by which a repeated read can be recognised as giving the same result.
enum Origin {
    Mirror {
        /// The id of the mirror and its generation, which counts its updates.
        snapshot: (u64, u64),
        keyring: Option<Arc<Keyring>>,
    },
    Server {
        /// The newest revision that the process had seen, which its own writes advance.
        last_seen: Position,
    },
    /// The reading came from a watched change, is of a variable, was made during a gradual release, or has failed. It
    /// is never reused.
    Other,
}

/// Returns whether a failure says nothing about the value, and will end by itself.
pub(super) fn is_transient(error: &Error) -> bool {
    is_outage(error) || matches!(error.kind, ErrorKind::Compacted | ErrorKind::Exhausted)
}

impl ValueReading {
    /// Returns the revision that was read. Later unpinned reads of the watch's store include it.
    pub fn revision(&self) -> StoreRevision {
        StoreRevision {
            cluster_id: self.position.cluster_id,
            revision: self.position.revision,
        }
    }

    /// Reads the name at the newest revision, or returns `None` if the `previous` reading still holds.
    pub(super) fn read_if_changed(
        store: &Store,
        name: &WatchedName,
        previous: Option<&ValueReading>,
        reason: ReadReason,
    ) -> Result<Option<ValueReading>> {
        let read = || {
            if reason == ReadReason::ServerPosition {
                store.shared.require_server_position()?;
            }
            let state = store.shared.newest()?;
            if previous.is_some_and(|previous| previous.is_still_current(store, &state, reason)) {
                return Ok(None);
            }
            ValueReading::read_at(store, name, state).map(Some)
        };

        match read() {
            Err(error) if is_reported_as_value(&error) => Ok(Some(ValueReading {
                value: Err(error),
                entries: None,
                position: previous.map_or_else(Position::default, |previous| previous.position),
                key: None,
                origin: Origin::Other,
            })),
            read => read,
        }
    }

    /// Returns whether a read of `state` would give this reading again.
    fn is_still_current(&self, store: &Store, state: &State, reason: ReadReason) -> bool {
        // A secret that could not be decrypted is read again at each tick, because only such an attempt looks for its
        // key in a newer keyring.
        let is_sealed = self
            .value
            .as_ref()
            .is_err_and(|error| error.kind == ErrorKind::Sealed);
        if is_sealed && reason != ReadReason::Unchanged {
            return false;
        }

        match (&self.origin, &state.snapshot) {
            (Origin::Mirror { snapshot, keyring }, Some(newest)) => {
                *snapshot == (newest.mirror_id(), newest.generation())
                    && keyring.as_ref().map(Arc::as_ptr) == state.keyring.as_ref().map(Arc::as_ptr)
                    && state.steps.is_none()
            }
            (Origin::Server { last_seen }, None) => {
                matches!(reason, ReadReason::Unchanged | ReadReason::Tick)
                    && *last_seen == **store.shared.last_seen.load()
            }
            _ => false,
        }
    }

    /// Reads the name at the revision of `state`.
    fn read_at(store: &Store, name: &WatchedName, mut state: Arc<State>) -> Result<ValueReading> {
        let position = store.shared.position(&state)?;
        let has_releases = state.steps.is_some();
        let origin = match &state.snapshot {
            None => Origin::Server {
                last_seen: **store.shared.last_seen.load(),
            },
            // A variable also changes with the host's keys and overrides, which no snapshot shows.
            Some(_) if has_releases || name.is_variable(store) => Origin::Other,
            Some(snapshot) => Origin::Mirror {
                snapshot: (snapshot.mirror_id(), snapshot.generation()),
                keyring: state.keyring.clone(),
            },
        };

        // Read at one fixed revision, and outside of any request: the watch outlives requests and jobs, so it must not
        // share the groups that they get in gradual releases.
        let private_state = Arc::make_mut(&mut state);
        private_state.pinned_at = Some(position);
        private_state.request = has_releases.then(Arc::default);
        let guard = ReadGuard(Guard::from_inner(state));

        let mut reading = ValueReading {
            value: Ok(None),
            entries: None,
            position,
            key: None,
            origin,
        };
        let read = if name.is_tree() {
            reading.read_tree(store, &guard, name.bytes())
        } else {
            reading.read_name(store, &guard, name.bytes())
        };
        match read {
            Err(error) if is_reported_as_value(&error) => reading.value = Err(error),
            read => read?,
        }

        // Clearing `key` keeps `apply_change` from deriving the next reading from a change. That shortcut is allowed
        // only without layers, where one key decides the value, and only with a mirror, where a later read can confirm
        // its result without a request.
        if !matches!(reading.origin, Origin::Mirror { .. }) || store.shared.layered.is_some() {
            reading.key = None;
        }
        Ok(reading)
    }

    fn read_name(&mut self, store: &Store, guard: &ReadGuard, name: &[u8]) -> Result<()> {
        let found = match store.try_find_in_covered(guard, name) {
            Some(entry) => entry.map(|entry| {
                let copy = Bytes::copy_from_slice;
                (copy(entry.key), copy(entry.value))
            }),
            None => store
                .find(guard, name)?
                .map(|found| (found.kv.key, found.kv.value)),
        };
        if let Some((key, value)) = found {
            self.key = Some(key);
            self.value = Ok(Some(value));
        }
        Ok(())
    }

    fn read_tree(&mut self, store: &Store, guard: &ReadGuard, prefix: &[u8]) -> Result<()> {
        let mut entries = Vec::new();
        for kv in store.tree_entries(guard, prefix)?.kvs {
            if let Some(error) = kv.unopened {
                return Err(*error);
            }
            let key = kv.key.slice(prefix.len()..);
            // A promotion list is cfgstore's own record of the keys that are not copied between environments, and no
            // part of the configuration.
            if !is_promotion_list(&key, &kv.value) {
                entries.push((key, kv.value));
            }
        }

        let json = tree::to_json(entries.iter().map(|(key, value)| (&key[..], &value[..])))?;
        self.value = Ok(Some(json.into()));
        self.entries = Some(entries);
        Ok(())
    }

    /// Derives the next reading from a change, without a read. Returns `None` unless the change only gives the same key
    /// another readable value.
    pub(super) fn apply_change(&self, name: &WatchedName, change: Change) -> Option<ValueReading> {
        let is_readable = change.unopened.is_none() && !is_envelope(&change.value);
        if self.key.as_ref() != Some(&change.key) || change.kind != ChangeKind::Put || !is_readable {
            return None;
        }

        let value = match name.bytes().get(change.key.len() + 1..) {
            Some(path) => json::find(&change.value, path).map(Bytes::copy_from_slice),
            None => Some(change.value),
        };
        Some(ValueReading {
            value: Ok(value),
            entries: None,
            position: Position {
                revision: change.revision,
                ..self.position
            },
            key: Some(change.key),
            origin: Origin::Other,
        })
    }

    /// Returns whether this reading is of the same store as an `earlier` one, and not of a restored copy.
    pub(super) fn is_same_store_as(&self, earlier: &ValueReading) -> bool {
        self.position.includes(earlier.position)
    }

    /// Returns whether a program would see no difference. `default` is the JSON of its value for a missing name.
    pub(super) fn has_same_value(&self, other: &ValueReading, default: Option<&[u8]>) -> bool {
        let (own, others) = match (&self.value, &other.value) {
            (Ok(own), Ok(others)) => (own.as_deref().or(default), others.as_deref().or(default)),
            (Err(own), Err(others)) => return own.kind == others.kind,
            _ => return false,
        };
        match (own, others) {
            (Some(own), Some(others)) => {
                json::is_same(own, others) && self.binary_entries().eq(other.binary_entries())
            }
            _ => own == others,
        }
    }

    /// Returns the entries of a tree that are not UTF-8, whose differences its JSON may not show.
    fn binary_entries(&self) -> impl Iterator<Item = &(Bytes, Bytes)> {
        let entries = self.entries.iter().flatten();
        entries.filter(|(key, value)| str::from_utf8(key).is_err() || str::from_utf8(value).is_err())
    }
}

/// Returns whether a failure is the name's present state, which is reported like a value. An example is a secret that
/// cannot be decrypted.
fn is_reported_as_value(error: &Error) -> bool {
    !is_transient(error) && error.kind != ErrorKind::Canceled
}
