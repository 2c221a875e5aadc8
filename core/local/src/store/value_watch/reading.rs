//! Reads the name that a [value watch](super::ValueWatch) follows.
//!
//! A [`ValueReading`] is the name's value at one revision. It remembers where it came from, so that the watch can skip
//! a read that would give the same result.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use cfgstore_client::paths::prefix::is_promotion_list;
use cfgstore_client::paths::{json, tree};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{Error, ErrorKind, Result, StoreRevision, on_spare_stack};

use super::name::{KeyStamps, WatchedName};
use super::trigger::AnnouncedWrite;
use crate::is_outage;
use crate::store::state::State;
use crate::store::{ReadGuard, Store};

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
    pub(super) position: StoreRevision,
    /// The key that has the value. It is `None` if [`ValueReading::apply_change`] must not derive the next reading from
    /// a change of that key.
    key: Option<Bytes>,
    origin: Origin,
}

/// The source of a reading, by which a repeated read can be recognised as giving the same result.
enum Origin {
    Mirror {
        /// The name's keys in the newest generation for which the reading is known to hold.
        stamps: ArcSwap<KeyStamps>,
        keyring: Option<Arc<Keyring>>,
    },
    Server,
    /// The reading came from a watched change, was made during a gradual release, or has failed. It is never reused.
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

    /// Returns whether it took a request, as the next reading will.
    pub(super) fn is_from_server(&self) -> bool {
        matches!(self.origin, Origin::Server)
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
            if previous.is_some_and(|previous| previous.is_still_current(name, &state, reason)) {
                return Ok(None);
            }
            ValueReading::read_at(store, name, state).map(Some)
        };

        match read() {
            Err(error) if is_reported_as_value(&error) => Ok(Some(ValueReading {
                value: Err(error),
                entries: None,
                position: previous.map_or_else(StoreRevision::default, |previous| previous.position),
                key: None,
                origin: Origin::Other,
            })),
            read => read,
        }
    }

    /// Returns whether a read of `state` would give this reading again.
    fn is_still_current(&self, name: &WatchedName, state: &State, reason: ReadReason) -> bool {
        // A secret that could not be decrypted is read again at each tick, because only such an attempt looks for its
        // key in a newer keyring. A variable also changes with the host's keys and overrides, which no snapshot shows.
        let is_sealed = self
            .value
            .as_ref()
            .is_err_and(|error| error.kind == ErrorKind::Sealed);
        if (is_sealed || name.may_be_variable) && reason != ReadReason::Unchanged {
            return false;
        }

        let is_unannounced = matches!(reason, ReadReason::Unchanged | ReadReason::Tick);
        match (&self.origin, &state.snapshot) {
            (Origin::Mirror { stamps, keyring }, Some(newest)) => {
                let has_same_keyring =
                    keyring.as_ref().map(Arc::as_ptr) == state.keyring.as_ref().map(Arc::as_ptr);
                let known = stamps.load_full();
                // Only the server's watch announces the changes of keys that the mirror lacks.
                if !has_same_keyring || state.steps.is_some() || !(is_unannounced || known.has_all_keys()) {
                    return false;
                }
                if known.is_of(newest) {
                    return true;
                }
                let present = name.stamps(newest, Some(&known));
                let is_equal = present.equals(&known);
                if is_equal {
                    stamps.store(Arc::new(present));
                }
                is_equal
            }
            (Origin::Server, None) => is_unannounced,
            _ => false,
        }
    }

    /// Reads the name at the revision of `state`.
    fn read_at(store: &Store, name: &WatchedName, mut state: Arc<State>) -> Result<ValueReading> {
        let position = store.shared.position(&state)?;
        let has_releases = state.steps.is_some();
        let origin = match &state.snapshot {
            None => Origin::Server,
            Some(_) if has_releases => Origin::Other,
            Some(snapshot) => Origin::Mirror {
                stamps: ArcSwap::from_pointee(name.stamps(snapshot, None)),
                keyring: state.keyring.clone(),
            },
        };

        // Read at one fixed revision, and outside of any request: the watch outlives requests and jobs, so it must not
        // share the groups that they get in gradual releases.
        let private_state = Arc::make_mut(&mut state);
        private_state.pinned_at = Some(position);
        private_state.skips_journal = true;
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
        let is_stored_form = !store.shared.has_keyring && !name.may_be_variable;
        if !matches!(reading.origin, Origin::Mirror { .. })
            || store.shared.layered.is_some()
            || !is_stored_form
        {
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

        let json =
            on_spare_stack(|| tree::to_json(entries.iter().map(|(key, value)| (&key[..], &value[..]))))?;
        self.value = Ok(Some(json.into()));
        self.entries = Some(entries);
        Ok(())
    }

    /// Derives the next reading from a change, without a read. Returns `None` unless the change only gives the same key
    /// another readable value.
    pub(super) fn apply_change(
        &self,
        store: &Store,
        name: &WatchedName,
        write: AnnouncedWrite,
    ) -> Option<ValueReading> {
        let key = self.key.clone()?;
        let written_key = name.keys()[write.index]
            .start
            .strip_prefix(store.shared.first_layer.bytes());
        if written_key != Some(&key) || is_envelope(&write.value) {
            return None;
        }

        let value = match name.bytes().get(key.len() + 1..) {
            Some(path) => Bytes::copy_from_slice(json::find(&write.value, path)?),
            None => write.value,
        };
        Some(ValueReading {
            value: Ok(Some(value)),
            entries: None,
            position: StoreRevision {
                revision: write.revision,
                ..self.position
            },
            key: Some(key),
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
