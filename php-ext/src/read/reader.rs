//! The slow path of a read: looks a name up in the mirror (the host's copy of the store in shared memory), decodes its
//! value, and caches the result.
//!
//! A *name* is a key, or a dotted path into a key's document. A [`Scope`] is the client's key prefix, or several that
//! are read as layers. It has a [`Slot`] for each name, with the number of the *view* (the snapshot) in which the slot
//! was last current. If a gradual release decides the value, the slot has the *stamp* of the request's [`GroupChoice`]
//! instead. The getters use a current slot without coming here.

use std::cell::Ref;
use std::ops::Deref;
use std::rc::Rc;
use std::sync::Arc;

use cfgstore_client::paths::{Place, path};
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Error, ErrorKind};
use cfgstore_local::from_mirror;
use cfgstore_mirror::{Entry, Snapshot};
use ext_php_rs::types::{ZendStr, Zval};
use zeroize::Zeroizing;

use super::cache::{DecodedValue, ValueSource, is_stored};
use super::groups::GroupChoice;
use super::scope::{check_key, denied, describe};
use super::segment::{MIN_TEXT_BYTES, SharedValueSlot};
use super::slots::{Presence, Slot, Slots};
use super::store::NO_VIEW;
use super::value::Value;
use super::version::Version;
use super::{CompiledFlag, Scope, suggestion};
use crate::engine::zval;
use crate::failure::{Failure, Result};
use crate::module::globals;

/// The reads of one call.
pub struct Reader {
    pub scope: Rc<Scope>,
    pub(super) view: u64,
    /// The snapshot and the choice of a reader that stays at one view. If `None`, the view is that of the store, whose
    /// snapshot is fetched only when a slot is outdated.
    fixed_snapshot: Option<(Arc<Snapshot>, Option<Rc<GroupChoice>>)>,
}

/// The snapshot in which one read looks its keys up, and the request's groups in gradual releases.
pub(super) struct ViewContent {
    pub snapshot: Arc<Snapshot>,
    /// `None` if no release runs.
    pub choice: Option<Rc<GroupChoice>>,
}

/// The result of reading a name, which is a key or a path.
pub struct ReadResult<'a> {
    pub value: Option<ReadValue<'a>>,
    /// Length of the part of the name that is an existing key, or 0. The rest is the path.
    pub key_length: usize,
}

/// The value of a name.
pub enum ReadValue<'a> {
    Cached(Ref<'a, Zval>),
    /// The result of [`Reader::unwrap`].
    Unwrapped(Rc<DecodedValue>),
}

impl Deref for ReadValue<'_> {
    type Target = Zval;

    #[inline(always)]
    fn deref(&self) -> &Zval {
        match self {
            ReadValue::Cached(value) => value,
            ReadValue::Unwrapped(decoded) => &decoded.value.zval,
        }
    }
}

impl Reader {
    /// Reads the view of the scope's store, which moves first unless it is fixed.
    #[inline(always)]
    pub fn of(scope: Rc<Scope>) -> Result<Reader> {
        scope.store.ensure_view()?;
        Ok(Reader {
            view: scope.store.view(),
            scope,
            fixed_snapshot: None,
        })
    }

    pub(super) fn at(
        scope: Rc<Scope>,
        view: u64,
        snapshot: Arc<Snapshot>,
        choice: Option<Rc<GroupChoice>>,
    ) -> Reader {
        let fixed_snapshot = Some((snapshot, choice));
        Reader {
            scope,
            view,
            fixed_snapshot,
        }
    }

    pub(super) fn snapshot(&self) -> Result<Arc<Snapshot>> {
        match &self.fixed_snapshot {
            Some((snapshot, _)) => Ok(snapshot.clone()),
            None => self.scope.store.snapshot(),
        }
    }

    /// Returns the view's snapshot if it is at hand. Unlike [`Reader::snapshot`], this runs no PHP code.
    pub(super) fn held_snapshot(&self) -> Option<Arc<Snapshot>> {
        match &self.fixed_snapshot {
            Some((snapshot, _)) => Some(snapshot.clone()),
            None => {
                let snapshot = self.scope.store.held_snapshot()?;
                (self.scope.store.view() == self.view).then_some(snapshot)
            }
        }
    }

    pub(super) fn choice(&self) -> Option<Rc<GroupChoice>> {
        match &self.fixed_snapshot {
            Some((_, choice)) => choice.clone(),
            None => self.scope.store.choice(),
        }
    }

    pub(super) fn content(&self) -> Result<ViewContent> {
        Ok(ViewContent {
            snapshot: self.snapshot()?,
            choice: self.choice(),
        })
    }

    fn stamp(&self) -> u64 {
        match &self.fixed_snapshot {
            Some((_, choice)) => choice.as_ref().map_or(NO_VIEW, |choice| choice.stamp),
            None => self.scope.store.stamp(),
        }
    }

    #[inline(always)]
    pub fn revision(&self) -> i64 {
        self.fixed_snapshot.as_ref().map_or_else(
            || self.scope.store.revision(),
            |(snapshot, _)| snapshot.revision(),
        )
    }

    /// Reads a key or a path. The hash of `name` should be computed already.
    #[inline(always)]
    pub fn read(&self, name: &ZendStr) -> Result<ReadResult<'_>> {
        let slot =
            match self.current_slot(|slots| slots.get_string(name).filter(|slot| !slot.needs_slow_path)) {
                Some(slot) => slot,
                None => self.resolve_and_note(zval::bytes(name))?,
            };
        let key_length = slot.key_length;
        let value = match Ref::filter_map(slot, Slot::value) {
            Ok(value) => Some(ReadValue::Cached(value)),
            Err(slot) => {
                let withheld = slot.value_of_key().cloned();
                drop(slot);
                let unwrapped = withheld.map(|decoded| self.unwrap(zval::bytes(name), decoded));
                unwrapped.transpose()?.map(ReadValue::Unwrapped)
            }
        };
        self.scope.store.stats.count_read(value.is_some());
        Ok(ReadResult { value, key_length })
    }

    /// Returns whether a name exists. A withheld value is not read, and counts as not null.
    pub fn presence(&self, name: &[u8]) -> Result<Presence> {
        let mut slot = self.resolve(name)?;
        if slot.exists() {
            self.scope.store.note_read(self.revision(), |journal, read_at| {
                journal.note_presence(self.scope.prefix(), name, slot.key_length, read_at);
            });
            slot = self.change_slot(slot, Slot::allow_tests);
        } else {
            // This has told all that a read would.
            slot = self.note_slot(name, slot);
        }
        self.scope.store.stats.count_read(slot.exists());
        Ok(slot.presence.expect("the test was just noted"))
    }

    /// Returns a reader of the same view for the scope's feature flags.
    pub fn for_flags(self) -> Reader {
        let scope = self.scope.flags().clone();
        Reader { scope, ..self }
    }

    /// Reads a flag, for a reader from [`Reader::for_flags`].
    pub fn flag(&self, name: &[u8]) -> Result<Option<Ref<'_, CompiledFlag>>> {
        let mut slot = self
            .key_slot(name)?
            .ok_or_else(|| denied(self.scope.layers.prefixes(), "key", name))?;
        if slot.presence.is_none() {
            slot = self.note_slot(name, slot);
        }
        self.scope.store.stats.count_read(slot.flag().is_some());
        Ok(Ref::filter_map(slot, Slot::flag).ok())
    }

    #[inline(never)]
    fn resolve_and_note(&self, name: &[u8]) -> Result<Ref<'_, Slot>> {
        Ok(self.note_slot(name, self.resolve(name)?))
    }

    /// Notes the read of a slot's name, and leaves its further reads to the fast path.
    fn note_slot<'a>(&'a self, name: &[u8], slot: Ref<'a, Slot>) -> Ref<'a, Slot> {
        self.note_read(name, slot.key_length);
        self.change_slot(slot, Slot::allow_reads)
    }

    fn change_slot<'a>(&'a self, slot: Ref<'a, Slot>, change: fn(&mut Slot)) -> Ref<'a, Slot> {
        let index = self.scope.slots.borrow().index_of(&slot);
        drop(slot);
        change(self.scope.slots.borrow_mut().at(index));
        Ref::map(self.scope.slots.borrow(), |slots| slots.by_index(index))
    }

    /// Notes a read, so that a later watch can report what has changed since. See [`ReadResult`] for `key_length`.
    pub fn note_read(&self, name: &[u8], key_length: usize) {
        self.scope.store.note_read(self.revision(), |journal, read_at| {
            let key_length = (key_length > 0).then_some(key_length);
            journal.note_read(self.scope.prefix(), name, key_length, read_at);
        });
    }

    /// Makes the slot of a name current. If it is no key, the longest existing key at its start is the document.
    /// The read is refused if neither the name nor any possible document may be read.
    fn resolve(&self, name: &[u8]) -> Result<Ref<'_, Slot>> {
        let hash = zval::hash(name);
        if let Some(slot) = self.current_slot(|slots| slots.get(name, hash).filter(|slot| slot.is_final)) {
            return Ok(slot);
        }
        if let Some(places) = self.contested_places(name)? {
            return self.resolve_contested(name, &places);
        }

        let mut is_readable = false;
        let mut stamp = self.view;
        // If a release decides any key on the way, the result needs the choice's stamp in place of the view's number.
        // Stamps are higher than the numbers of views, so the maximum gives that.
        let mut key_slot = |key| {
            let slot = self.key_slot(key)?;
            stamp = stamp.max(match &slot {
                Some(slot) => slot.view.get(),
                // The key is unreadable, and has no slot that could tell. So assume that a running release matters.
                None => self.choice().map_or(0, |choice| choice.stamp),
            });
            Result::Ok(slot)
        };

        // The name may be a key itself.
        if let Some(slot) = key_slot(name)? {
            if slot.is_final {
                return Ok(slot);
            }
            is_readable = true;
        }

        // Otherwise find the document.
        let mut document = None;
        for (key, path) in path::documents(name) {
            let Some(slot) = key_slot(key)? else { continue };
            is_readable = true;
            if let Some(source) = slot.value_of_key() {
                document = Some((key, path, source.clone()));
                break;
            }
        }
        if !is_readable {
            return Err(self.unreadable_error(name));
        }

        // Follow the path inside it.
        let mut found = None;
        let mut key_length = 0;
        if let Some((key, path, source)) = &document {
            found = source.field(key, path)?.map(|part| (part, source));
            key_length = key.len();
        }

        self.scope
            .slots
            .borrow_mut()
            .set_path(name, hash, stamp, found, key_length);
        Ok(Ref::map(self.scope.slots.borrow(), |slots| {
            slots.get(name, hash).expect("the slot was just set")
        }))
    }

    /// Makes the slot of a [contested](super::names) name current. Nothing else may fill that slot, because the name
    /// need not have the value of its own key.
    fn resolve_contested(&self, name: &[u8], places: &[Place]) -> Result<Ref<'_, Slot>> {
        let content = self.content()?;
        let mut stamp = self.view;
        let mut key_length = 0;
        let mut decoded = None;
        if let Some((decision, entry)) = self.decide(&content, places, &mut stamp)? {
            key_length = decision.key.len();
            decoded = Some(self.decode_decision(&content, &decision, entry)?);
        }

        let hash = zval::hash(name);
        let is_withheld = decoded.as_ref().is_some_and(|decoded| self.is_withheld(decoded));
        let mut slots = self.scope.slots.borrow_mut();
        if key_length == name.len() {
            slots.set_key(name, hash, stamp, decoded.as_ref(), is_withheld);
        } else {
            let found = decoded.as_ref().map(|decoded| (&*decoded.value.zval, decoded));
            slots.set_path(name, hash, stamp, found, key_length);
        }
        drop(slots);
        Ok(Ref::map(self.scope.slots.borrow(), |slots| {
            slots.get(name, hash).expect("the slot was just set")
        }))
    }

    /// Returns the slot that `find` selects, if it is current or no change since its view concerns it.
    #[inline(always)]
    fn current_slot(&self, find: impl FnOnce(&Slots) -> Option<&Slot>) -> Option<Ref<'_, Slot>> {
        let is_current = |slot: &&Slot| {
            // `confirm` moves an older slot to the store's view if none of its keys can have changed.
            if slot.view.get() < self.view && self.view == self.scope.store.view() {
                self.scope.confirm(slot);
            }
            slot.view.get() == self.view || slot.view.get() == self.stamp()
        };
        Ref::filter_map(self.scope.slots.borrow(), |slots| find(slots).filter(is_current)).ok()
    }

    /// Returns the current slot of a key, or `None` if it may not be read. That is not cached, so the fast path
    /// needs no case for it.
    pub(super) fn key_slot(&self, key: &[u8]) -> Result<Option<Ref<'_, Slot>>> {
        let hash = zval::hash(key);
        if let Some(slot) = self.current_slot(|slots| slots.get(key, hash)) {
            return Ok(Some(slot));
        }

        check_key(key)?;
        let content = self.content()?;
        let mut stamp = self.view;
        let entries = self.entries_of(&content, self.scope.layers.prefixes(), key, &mut stamp)?;
        entries
            .map(|entries| self.update_slot(&content.snapshot, key, hash, &entries, stamp))
            .transpose()
    }

    /// Looks up a key in the layer `prefix`. Returns `None` if it may not be read, and `Some(None)` if it is missing.
    /// Sets `stamp` if the key is in a release.
    pub(super) fn look_up<'a>(
        &self,
        snapshot: &'a Snapshot,
        choice: Option<&'a GroupChoice>,
        prefix: &[u8],
        key: &[u8],
        stamp: &mut u64,
    ) -> Result<Option<Option<Entry<'a>>>> {
        let mut full_key = self.scope.key_buffer.take();
        prefix.clone_into(&mut full_key);
        full_key.extend_from_slice(key);
        let entry = snapshot.covers(&full_key).then(|| snapshot.get(&full_key));
        let mut entry = entry.transpose().map_err(|error| from_mirror(&error))?;
        if let (Some(choice), Some(entry)) = (choice, &mut entry)
            && let Some(candidate) = choice.candidate(snapshot, &full_key)?
        {
            *entry = choice.entry_for_group(&candidate, *entry);
            *stamp = choice.stamp;
        }
        self.scope.key_buffer.set(full_key);
        Ok(entry)
    }

    /// Looks up a key in the first layer, and passes its entry to `body`, or `None` if it is missing.
    pub fn with_entry<T>(&self, key: &[u8], body: impl FnOnce(Option<&Entry>) -> Result<T>) -> Result<T> {
        check_key(key)?;
        let ViewContent { snapshot, choice } = self.content()?;
        let layer = &self.scope.layers.prefixes()[..1];
        // No slot is filled here, so the stamp is not needed.
        let mut unused_stamp = 0;
        let entry = self.look_up(&snapshot, choice.as_deref(), &layer[0], key, &mut unused_stamp)?;
        let entry = entry.ok_or_else(|| denied(layer, "key", key))?;
        self.scope.store.stats.count_read(entry.is_some());
        body(entry.as_ref())
    }

    /// Makes the slot of a key current, given the entries that make up its value. `stamp` is the number of the view,
    /// unless the entries depend on a release.
    fn update_slot(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
        hash: u64,
        entries: &[Entry],
        stamp: u64,
    ) -> Result<Ref<'_, Slot>> {
        let find = || Ref::filter_map(self.scope.slots.borrow(), |slots| slots.get(key, hash)).ok();
        let is_unchanged = |slot: &Ref<Slot>| {
            slot.value_of_key().is_some_and(|known| {
                !known.is_dropped() && known.matches(snapshot, self.value_source(key, entries))
            })
        };
        if let Some(slot) = find().filter(is_unchanged) {
            slot.view.set(stamp);
            return Ok(slot);
        }

        let value = if entries.is_empty() {
            None
        } else {
            Some(self.get_or_decode(snapshot, key, entries)?)
        };
        let is_withheld = value.as_ref().is_some_and(|value| self.is_withheld(value));
        self.scope
            .slots
            .borrow_mut()
            .set_key(key, hash, stamp, value.as_ref(), is_withheld);
        Ok(find().expect("the slot was just set"))
    }

    fn value_source<'a>(&self, key: &[u8], entries: &'a [Entry<'a>]) -> ValueSource<'a> {
        ValueSource {
            entries,
            flag_name_length: self.scope.has_flags.then_some(key.len()),
        }
    }

    /// Returns the value that some entries of `snapshot` make up. It is decoded only if the cache lacks it.
    pub(super) fn get_or_decode(
        &self,
        snapshot: &Snapshot,
        key: &[u8],
        entries: &[Entry],
    ) -> Result<Rc<DecodedValue>> {
        let cache = &self.scope.store.cache;
        let source = self.value_source(key, entries);
        let decoded = match cache.get(snapshot, source) {
            Some(known) => known,
            None => {
                let version = Version::new(snapshot, entries);
                let place = if is_shareable(entries) {
                    SharedValueSlot::of(&version.shared_id(snapshot, entries))
                } else {
                    None
                };
                // A scope that is kept for later requests always caches its values. Any other may belong to a PHP
                // `View` of an older snapshot. Its value is cached only if the entries are still current, so that it
                // cannot replace a newer one.
                let are_current = |newest: Arc<Snapshot>| {
                    entries
                        .iter()
                        .all(|entry| is_stored(&newest, entry.key, entry.mod_revision))
                };
                let is_kept = self.scope.is_kept || self.scope.store.held_snapshot().is_some_and(are_current);

                let value = self.decode(key, entries, place, is_kept)?;
                let decoded = Rc::new(DecodedValue::new(source, version, value));
                if is_kept {
                    let is_released = |entry: &Entry| self.scope.store.is_released(entry.key);
                    cache.insert(source, decoded.clone(), entries.iter().any(is_released));
                }
                decoded
            }
        };
        self.scope.note(&decoded.value);
        Ok(decoded)
    }

    /// Decrypts, merges and decodes the entries of a key. With `is_kept`, the value must outlive the request. With a
    /// `place`, other workers can share it.
    fn decode(
        &self,
        key: &[u8],
        entries: &[Entry],
        place: Option<SharedValueSlot>,
        is_kept: bool,
    ) -> Result<Value> {
        self.scope.store.stats.count_decode();
        self.with_text(entries, |bytes| {
            if !self.scope.has_flags {
                return Value::decode(bytes, is_kept, place);
            }
            if is_envelope(bytes) {
                return Err(Error::needs_keyring(entries[0].key).into());
            }
            CompiledFlag::new(key, bytes, is_kept).map(Value::of_flag)
        })
    }

    /// Passes the bytes of a value to `body`. A sealed value is opened first, and wiped afterwards.
    pub fn with_plaintext<T>(&self, entry: &Entry, body: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
        let Some(keyring) = &self.scope.store.keyring else {
            return body(entry.value);
        };
        match keyring.open(entry.key, entry.value).map_err(Error::from)? {
            Some(plaintext) => body(&Zeroizing::new(plaintext)),
            None => body(entry.value),
        }
    }

    /// Returns the failure for a name that may not be read. It adds a hint for a common cause: the client's prefix is
    /// `/shop`, and its permission is for `/shop/`.
    #[cold]
    fn unreadable_error(&self, name: &[u8]) -> Failure {
        denied(self.scope.layers.prefixes(), "key", name)
    }

    /// Returns the failure for a missing name. See [`ReadResult`] for `key_length`.
    #[cold]
    pub fn not_found_error(&self, name: &[u8], key_length: usize) -> Failure {
        self.not_found_error_in(self.scope.layers.prefixes(), name, key_length)
    }

    /// Fails as `get()` does if a name is missing.
    pub fn check_exists(&self, name: &[u8]) -> Result {
        let slot = self.resolve(name)?;
        let exists = slot.exists();
        let key_length = slot.key_length;
        drop(slot);
        if exists {
            return Ok(());
        }
        Err(self.not_found_error(name, key_length))
    }

    pub(super) fn not_found_error_in(&self, prefixes: &[Vec<u8>], name: &[u8], key_length: usize) -> Failure {
        let path = match &name[..key_length] {
            [] => String::new(),
            key => format!(
                ", nor that path in the value of \"{}\"",
                String::from_utf8_lossy(key)
            ),
        };
        let advice = match self.suggest(prefixes, name, key_length) {
            Err(failure @ (Failure::Bailout | Failure::Pending)) => return failure,
            advice => advice.ok().flatten(),
        };
        let message = format!(
            "key \"{}\" does not exist{} at revision {}{path}; {}",
            String::from_utf8_lossy(name),
            describe(prefixes),
            self.revision(),
            advice.as_deref().unwrap_or("put it, or give get() a default"),
        );
        Failure::new(ErrorKind::NotFound, message)
    }

    /// Returns advice that names a key or field which is similar to the missing name.
    fn suggest(&self, prefixes: &[Vec<u8>], name: &[u8], key_length: usize) -> Result<Option<String>> {
        if key_length == 0 {
            return Ok(suggestion::for_key(&*self.snapshot()?, prefixes, name));
        }

        let key = &name[..key_length];
        let path = name.get(key_length + 1..);
        // Messages end up in logs, so they must not reveal the names inside a secret.
        for prefix in prefixes {
            let snapshot = self.snapshot()?;
            let entry = snapshot
                .get(&[prefix, key].concat())
                .map_err(|error| from_mirror(&error))?;
            if entry.is_some_and(|entry| is_envelope(entry.value)) {
                return Ok(None);
            }
        }

        let document = self.key_slot(key)?.and_then(|slot| slot.value_of_key().cloned());
        let (Some(document), Some(path)) = (document, path) else {
            return Ok(None);
        };
        Ok(suggestion::for_path(key, &document.value.zval, path))
    }
}

/// Returns whether a value may go into memory that other workers share. It must be large enough, and no secret, because
/// decrypted secrets stay in their process.
fn is_shareable(entries: &[Entry]) -> bool {
    globals().settings.shared_values.get()
        && entries.iter().map(|entry| entry.value.len()).sum::<usize>() >= MIN_TEXT_BYTES
        && !entries.iter().any(|entry| is_envelope(entry.value))
}
