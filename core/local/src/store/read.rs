//! Reads that the mirror can answer without blocking or copying.

use std::sync::Arc;

use cfgstore_client::paths::{json, path, sealed};
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{MAX_KEY_BYTES, RESERVED_PREFIX};
use cfgstore_mirror::{Entry, KeyPrefix, Snapshot};

use super::{ReadGuard, Store};
use crate::variable::Variable;

/// Whether a lookup reads the whole value of a key for the program. Only such a lookup is noted in the journal.
const WHOLE: bool = true;
const PEEK: bool = false;

/// What the mirror says about a key.
pub(super) enum Mapped<'a> {
    Found(Entry<'a>),
    Missing,
    /// The mirror does not cover the key, so this process probably may not read it.
    Uncovered,
    /// The read needs the server, the keyring, a merge, a release's group or a variable's value, or the key is invalid.
    Unknown,
}

impl<'a> Mapped<'a> {
    #[inline(always)]
    pub(super) fn answer(self) -> Option<Option<Entry<'a>>> {
        match self {
            Mapped::Found(entry) => Some(Some(entry)),
            Mapped::Missing => Some(None),
            Mapped::Uncovered | Mapped::Unknown => None,
        }
    }
}

impl Store {
    /// Looks up a key or a field in the first layer. The key of the entry does not include the prefix.
    ///
    /// Returns `Some(None)` if the key does not exist. Returns `None` if the read needs the server, the
    /// keyring or a release's group, or if the key is invalid. The caller must then use [`Store::entry`].
    #[inline(always)]
    pub fn try_entry<'a>(&self, guard: &'a ReadGuard, name: &[u8]) -> Option<Option<Entry<'a>>> {
        let layer = &self.shared.first_layer;
        match self.plain::<WHOLE>(guard, layer, name).answer()? {
            None => self.at_path_in(guard, name, |key| self.plain::<PEEK>(guard, layer, key)),
            found => Some(found),
        }
    }

    /// Like [`Store::try_entry`], for [`Store::get`].
    #[inline(always)]
    pub fn try_get<'a>(&self, guard: &'a ReadGuard, key: &[u8]) -> Option<Option<Entry<'a>>> {
        match &self.shared.layered {
            None => self.plain::<WHOLE>(guard, &self.shared.first_layer, key).answer(),
            Some(_) => self.in_layers::<WHOLE>(guard, key).answer(),
        }
    }

    /// Returns the value that [`Store::try_get`] would find, if it is in the first layer and has been read before.
    /// Without the other cases, the caller keeps nearly everything in registers.
    #[inline(always)]
    pub fn usual_value<'a>(&self, guard: &'a ReadGuard, key: &[u8]) -> Option<&'a [u8]> {
        let is_enough = |snapshot: &&Snapshot| {
            (self.shared.layered.as_ref()).is_none_or(|layered| layered.first_layer_decides(snapshot))
        };
        let snapshot = guard.0.snapshot.as_deref().filter(is_enough)?;
        let entry = snapshot.try_get_marked_below(&self.shared.first_layer, key)??;
        let may_differ = guard.0.needs_checks
            && (guard.0.steps.is_some()
                || entry.key.starts_with(RESERVED_PREFIX)
                || self.needs_keyring(guard, &entry)
                || guard.may_be_overridden(&entry));
        let is_usual = entry.key.len() <= MAX_KEY_BYTES && !sealed::is_envelope_or_template(entry.value);
        (is_usual && !may_differ).then_some(entry.value)
    }

    /// Like [`Store::try_get`], but returns `None` if another layer may have the name as a field.
    #[inline(always)]
    pub fn try_find_key<'a>(&self, guard: &'a ReadGuard, name: &[u8]) -> Option<Option<Entry<'a>>> {
        match &self.shared.layered {
            None => self.try_get(guard, name),
            Some(_) => self.uncontested::<WHOLE>(guard, name).answer(),
        }
    }

    /// Like [`Store::try_entry`], for [`Store::find`].
    #[inline(always)]
    pub fn try_find<'a>(&self, guard: &'a ReadGuard, name: &[u8]) -> Option<Option<Entry<'a>>> {
        match self.try_find_key(guard, name)? {
            None => self.at_path(guard, name),
            found => Some(found),
        }
    }

    /// Like [`Store::try_entry`], for [`Store::has`].
    pub fn try_has(&self, guard: &ReadGuard, name: &[u8]) -> Option<bool> {
        let look_up = |key: &[u8]| match &self.shared.layered {
            None => self.plain::<PEEK>(guard, &self.shared.first_layer, key),
            Some(_) => self.uncontested::<PEEK>(guard, key),
        };
        let found = match look_up(name).answer()? {
            None => at_path(name, look_up)?,
            found => found,
        };
        let at = guard.0.snapshot_position()?;
        self.note_test_at(at, name, found.as_ref().map(|entry| entry.key.len()));
        Some(found.is_some())
    }

    /// Like [`Store::try_has`], but the name is only a key.
    pub fn try_has_key(&self, guard: &ReadGuard, key: &[u8]) -> Option<bool> {
        let exists = self.in_layers::<PEEK>(guard, key).answer()?.is_some();
        if exists {
            self.note_test_at(guard.0.snapshot_position()?, key, Some(key.len()));
        }
        Some(exists)
    }

    /// Like [`Store::try_find`], and also finds a field if this process may read only the key of its document.
    pub(super) fn try_find_in_covered<'a>(
        &self,
        guard: &'a ReadGuard,
        name: &[u8],
    ) -> Option<Option<Entry<'a>>> {
        match self.in_layers::<PEEK>(guard, name) {
            Mapped::Uncovered => self.at_path(guard, name).filter(Option::is_some),
            _ => self.try_find(guard, name),
        }
    }

    #[inline(never)]
    fn at_path<'a>(&self, guard: &'a ReadGuard, name: &[u8]) -> Option<Option<Entry<'a>>> {
        match &self.shared.layered {
            None => {
                let layer = &self.shared.first_layer;
                self.at_path_in(guard, name, |key| self.plain::<PEEK>(guard, layer, key))
            }
            Some(_) => self.at_path_in(guard, name, |key| self.uncontested::<PEEK>(guard, key)),
        }
    }

    /// Calls [`at_path`], and notes the read if it is the first of this name in the snapshot.
    #[inline(always)]
    fn at_path_in<'a>(
        &self,
        guard: &'a ReadGuard,
        name: &[u8],
        look_up: impl Fn(&[u8]) -> Mapped<'a>,
    ) -> Option<Option<Entry<'a>>> {
        let is_new = !self.has_noted(guard.0.snapshot_position()?, name);
        let found = at_path(name, look_up)?;
        if is_new {
            self.note_read(guard, name, found.as_ref().map(|entry| entry.key.len()));
        }
        Some(found)
    }

    /// Like [`Store::in_layers`], but does not decide between a key and a shorter one of which it may be a field.
    #[inline(never)]
    fn uncontested<'a, const IS_WHOLE: bool>(&self, guard: &'a ReadGuard, key: &[u8]) -> Mapped<'a> {
        let may_exist = |document: &[u8]| {
            self.shared.layers().any(|layer| {
                matches!(guard.stored(layer, document), Mapped::Found(_) | Mapped::Unknown)
                    || guard.is_released(layer, document)
            })
        };
        match self.in_layers::<IS_WHOLE>(guard, key) {
            Mapped::Found(_) if path::documents(key).any(|(document, _)| may_exist(document)) => {
                Mapped::Unknown
            }
            mapped => mapped,
        }
    }

    /// Returns [`Mapped::Uncovered`] only if no covered layer has the key.
    #[inline(never)]
    fn in_layers<'a, const IS_WHOLE: bool>(&self, guard: &'a ReadGuard, key: &[u8]) -> Mapped<'a> {
        let mut all = Mapped::Missing;
        for prefix in self.shared.layers() {
            all = match all {
                Mapped::Found(entry) => match guard.stored(prefix, key) {
                    Mapped::Missing if self.shared.merges() && guard.is_released(prefix, key) => {
                        return Mapped::Unknown;
                    }
                    Mapped::Missing => Mapped::Found(entry),
                    Mapped::Found(_) if !self.shared.merges() => Mapped::Found(entry),
                    _ => return Mapped::Unknown,
                },
                earlier => match (earlier, self.plain::<IS_WHOLE>(guard, prefix, key)) {
                    (_, Mapped::Unknown) | (Mapped::Uncovered, Mapped::Found(_)) => return Mapped::Unknown,
                    (earlier, Mapped::Missing) => earlier,
                    (_, this) => this,
                },
            };
        }
        all
    }

    /// Returns whether a read would now find all keys that begin with `prefix` in the mirror, and so need not
    /// wait.
    pub fn has_in_mirror(&self, guard: &ReadGuard, prefix: &[u8]) -> bool {
        (self.shared.layers()).all(|layer| guard.covering(&[layer.bytes(), prefix].concat()).is_some())
    }

    /// Like [`ReadGuard::stored`], for a read of the whole value. Only the first such read of each stored value is
    /// noted in the journal, and a mark in the snapshot tells it from later ones.
    #[inline(always)]
    pub(super) fn stored_and_noted<'a>(
        &self,
        guard: &'a ReadGuard,
        prefix: &KeyPrefix,
        key: &[u8],
    ) -> Mapped<'a> {
        guard.look_up(
            prefix,
            key,
            #[inline(always)]
            |snapshot| {
                let first_read = || self.first_read(guard, snapshot, prefix, key);
                snapshot.try_get_marked_below(prefix, key).or_else(first_read)
            },
        )
    }

    #[inline(never)]
    fn first_read<'a>(
        &self,
        guard: &ReadGuard,
        snapshot: &'a Snapshot,
        prefix: &KeyPrefix,
        key: &[u8],
    ) -> Option<Option<Entry<'a>>> {
        if guard.0.skips_journal {
            return snapshot.get_below(prefix, key).ok();
        }
        let entry = snapshot.get_and_mark_below(prefix, key).ok()?;
        if entry.is_some() {
            self.note_read(guard, key, Some(key.len()));
        }
        Some(entry)
    }

    #[inline(always)]
    fn plain<'a, const IS_WHOLE: bool>(
        &self,
        guard: &'a ReadGuard,
        prefix: &KeyPrefix,
        key: &[u8],
    ) -> Mapped<'a> {
        let stored = if IS_WHOLE {
            self.stored_and_noted(guard, prefix, key)
        } else {
            guard.stored(prefix, key)
        };
        match stored {
            Mapped::Found(entry)
                if sealed::is_envelope_or_template(entry.value)
                    || (guard.0.needs_checks
                        && (self.needs_keyring(guard, &entry)
                            || guard.is_released(prefix, key)
                            || guard.may_be_overridden(&entry))) =>
            {
                Mapped::Unknown
            }
            Mapped::Missing if guard.0.needs_checks && guard.is_released(prefix, key) => Mapped::Unknown,
            Mapped::Found(entry) => Mapped::Found(Entry {
                key: &entry.key[prefix.bytes().len()..],
                ..entry
            }),
            other => other,
        }
    }

    /// Returns whether the keyring has to open the value, or might reject it for being in plaintext.
    #[inline(always)]
    pub(super) fn needs_keyring(&self, guard: &ReadGuard, entry: &Entry<'_>) -> bool {
        let keyring = guard.0.keyring.as_ref();
        self.shared.has_keyring
            && (is_envelope(entry.value)
                || keyring.is_none_or(|keyring| keyring.requires_sealed() && keyring.covers(entry.key)))
    }
}

/// Looks up a name that is no key in the longest key at its start.
#[inline(always)]
fn at_path<'a>(name: &[u8], look_up: impl Fn(&[u8]) -> Mapped<'a>) -> Option<Option<Entry<'a>>> {
    for (key, path) in path::documents(name) {
        match look_up(key) {
            Mapped::Found(entry) => {
                return Some(json::find(entry.value, path).map(|value| Entry { value, ..entry }));
            }
            Mapped::Missing | Mapped::Uncovered => {}
            Mapped::Unknown => return None,
        }
    }
    Some(None)
}

impl ReadGuard {
    /// Returns whether the host may have another value for an entry, which has its full key.
    #[inline(always)]
    fn may_be_overridden(&self, entry: &Entry<'_>) -> bool {
        self.0.may_have_overrides && Variable::of_key(entry.key).is_some()
    }

    /// Returns an entry as it is stored, with its full key. Invalid keys are left to the client core, which
    /// reports them. A damaged entry is read from the server too.
    #[inline(always)]
    pub(super) fn stored(&self, prefix: &KeyPrefix, key: &[u8]) -> Mapped<'_> {
        self.look_up(
            prefix,
            key,
            #[inline(always)]
            |snapshot| {
                let read_slowly = || snapshot.get_below(prefix, key).ok();
                snapshot.try_get_below(prefix, key).or_else(read_slowly)
            },
        )
    }

    /// `get` looks the key up in the snapshot, and returns `None` for damage.
    #[inline(always)]
    fn look_up<'a>(
        &'a self,
        prefix: &KeyPrefix,
        key: &[u8],
        get: impl FnOnce(&'a Snapshot) -> Option<Option<Entry<'a>>>,
    ) -> Mapped<'a> {
        let Some(snapshot) = self.0.snapshot.as_deref().filter(|_| !key.is_empty()) else {
            return Mapped::Unknown;
        };
        match get(snapshot) {
            Some(Some(entry)) if is_mirrored(entry.key) => Mapped::Found(entry),
            Some(None) => absence(snapshot, prefix.bytes(), key),
            _ => Mapped::Unknown,
        }
    }

    /// Returns the snapshot if it can list the keys that begin with `start`.
    pub(super) fn covering(&self, start: &[u8]) -> Option<&Arc<Snapshot>> {
        (self.0.snapshot.as_ref()).filter(|snapshot| is_mirrored(start) && snapshot.lists_prefix(start))
    }
}

/// Returns what it means that a snapshot lacks a key.
#[inline(never)]
fn absence(snapshot: &Snapshot, prefix: &[u8], key: &[u8]) -> Mapped<'static> {
    let is_reserved = match RESERVED_PREFIX.strip_prefix(prefix) {
        Some(rest) => key.starts_with(rest),
        None => prefix.starts_with(RESERVED_PREFIX),
    };
    if is_reserved || prefix.len() + key.len() > MAX_KEY_BYTES {
        Mapped::Unknown
    } else if snapshot.covers_prefix(prefix) || snapshot.covers(&[prefix, key].concat()) {
        Mapped::Missing
    } else {
        Mapped::Uncovered
    }
}

#[inline(always)]
fn is_mirrored(full_key: &[u8]) -> bool {
    full_key.len() <= MAX_KEY_BYTES && !full_key.starts_with(RESERVED_PREFIX)
}
