//! A key prefix in a store, or several as layers, with the values that were read below it.

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;

use cfgstore_client::paths::Layers;
use cfgstore_client::{ErrorKind, cause};
use cfgstore_local::flags::FOLDER;
use cfgstore_local::releases::StepOnHost;
use ext_php_rs::types::ZendStr;

use super::Store;
use super::cache::CacheSize;
use super::list::Listing;
use super::slots::{Slot, Slots};
use super::value::Value;
use crate::failure::{Failure, Result, invalid};
use crate::module::globals;

/// Examining more changes for one name would cost more than looking it up.
const MAX_CHANGES_PER_SLOT: usize = 32;

pub struct Scope {
    pub store: Rc<Store>,
    pub layers: Layers,
    /// Whether the registry keeps the scope for later requests.
    pub(super) is_kept: bool,
    /// For a view that the store has left behind: the scope from which it was taken.
    pub(super) origin: Option<Rc<Scope>>,
    pub(super) slots: RefCell<Slots>,
    /// Two views between which no key of the layers has changed.
    unchanged: Cell<(u64, u64)>,
    /// The most recently made one is last.
    pub(super) listings: RefCell<Vec<Listing>>,
    /// Saves an allocation in each lookup in the mirror.
    pub(super) key_buffer: Cell<Vec<u8>>,
    /// Whether some slot or listing holds request memory.
    pub(super) has_request_values: Cell<bool>,
    /// The last view or stamp for which a cache key was made during a release, and its releases with keys in the scope.
    pub(super) releases: RefCell<(u64, Vec<StepOnHost>)>,
    /// Whether the values are compiled as flags instead of decoded.
    pub(super) has_flags: bool,
    flags: OnceCell<Rc<Scope>>,
}

impl Scope {
    pub fn new(store: Rc<Store>, layers: Layers, is_kept: bool) -> Scope {
        Scope {
            unchanged: Cell::new((store.view(), store.view())),
            listings: RefCell::default(),
            store,
            layers,
            is_kept,
            origin: None,
            slots: RefCell::new(Slots::new()),
            key_buffer: Cell::default(),
            has_request_values: Cell::new(false),
            releases: RefCell::default(),
            has_flags: false,
            flags: OnceCell::new(),
        }
    }

    /// Returns the scope of this one's flags. It never merges, because that would combine two rules into one.
    pub(super) fn flags(&self) -> &Rc<Scope> {
        self.flags.get_or_init(|| {
            let layers = self.layers.below(FOLDER.as_bytes()).unmerged();
            let scope = Scope::new(self.store.clone(), layers, self.is_kept);
            Rc::new(Scope {
                has_flags: true,
                ..scope
            })
        })
    }

    /// Returns the scope of this one's flags, if one was read.
    #[inline(always)]
    pub fn known_flags(&self) -> Option<&Scope> {
        self.flags.get().map(Rc::as_ref)
    }

    /// Returns the slot of a name, which may be outdated. This is the fast path.
    ///
    /// # Safety
    /// The scope must not be used otherwise while the result is alive.
    #[inline(always)]
    pub unsafe fn slot(&self, name: &ZendStr) -> Option<&Slot> {
        // SAFETY: no PHP code runs, and so no read starts, while the slots are borrowed mutably.
        unsafe { &*self.slots.as_ptr() }.get_string(name)
    }

    /// Moves a slot to a later view if the scope is known to be unchanged until then. This is the fast path.
    #[inline(always)]
    pub fn carry(&self, slot: &Slot) -> bool {
        let (since, until) = self.unchanged.get();
        let is_unchanged = (since..until).contains(&slot.view.get());
        if is_unchanged {
            slot.view.set(until);
        }
        is_unchanged
    }

    /// Moves the slot of an earlier view to the store's, unless a key that its name depends on may have changed.
    pub(super) fn confirm(&self, slot: &Slot) {
        let (changes, (since, until)) = (self.store.cache.changes.borrow(), self.unchanged.get());
        if until != changes.view() {
            let later = changes.unchanged_since(until, usize::MAX, |key| self.names_of(key).next().is_some());
            self.unchanged
                .set((if later == until { since } else { later }, changes.view()));
        }
        // A path depends on the keys with which it begins.
        let matters = |key: &[u8]| self.names_of(key).any(|name| slot.name().starts_with(name));
        let view = slot.view.get();
        if !self.carry(slot)
            && view < changes.view()
            && changes.unchanged_since(view, MAX_CHANGES_PER_SLOT, matters) == view
        {
            slot.view.set(changes.view());
        }
    }

    /// Returns a full key without its layer, if it is in one.
    pub(super) fn names_of<'a>(&self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        (self.layers.prefixes().iter()).filter_map(|layer| key.strip_prefix(&layer[..]))
    }

    /// Lets go of the values that the cache has dropped, and of those that were last read before a view. Adds the
    /// rest to `load`.
    pub(super) fn prune(&self, oldest_view: u64, load: &mut CacheSize) {
        self.slots.borrow_mut().prune(oldest_view);
        load.items += self.slots.borrow().len();
        (self.listings.borrow_mut()).retain(|listing| listing.survives_prune(oldest_view, load));
    }

    /// Must be called for each value that the scope or its store keeps.
    pub(super) fn note(&self, value: &Value) {
        if value.has_request_values() {
            self.has_request_values.set(true);
            globals().registry.has_request_values.set(true);
        }
    }

    pub fn drop_request_values(&self) {
        if self.has_request_values.take() {
            self.slots.replace(Slots::new());
            self.listings.take();
        }
        if let Some(flags) = self.known_flags() {
            flags.drop_request_values();
        }
    }

    /// Returns the prefix of the first layer, which all calls except reads and watches use.
    pub fn prefix(&self) -> &[u8] {
        &self.layers.prefixes()[0]
    }

    pub fn prefixed(&self, suffix: &[u8]) -> Vec<u8> {
        [self.prefix(), suffix].concat()
    }

    /// Validates a key and returns it with the prefix.
    pub fn full_key(&self, key: &[u8]) -> Result<Vec<u8>> {
        check_key(key)?;
        Ok(self.prefixed(key))
    }
}

/// Returns the words that name prefixes in a message, with a leading space.
pub fn describe(prefixes: &[Vec<u8>]) -> String {
    if prefixes.iter().all(Vec::is_empty) {
        return String::new();
    }
    let quoted = prefixes
        .iter()
        .map(|prefix| format!("\"{}\"", String::from_utf8_lossy(prefix)));
    format!(" below {}", quoted.collect::<Vec<_>>().join(", "))
}

#[cold]
pub(super) fn denied(prefixes: &[Vec<u8>], what: &str, name: &[u8]) -> Failure {
    let message = cause!(
        "this process has no permission to read {what} \"{}\"{}",
        String::from_utf8_lossy(name),
        describe(prefixes),
    );
    let hint = "grant it to one of its roles, or see status()->lastError if it can read nothing";
    Failure::new(ErrorKind::Denied, message.hint(hint))
}

/// Rejects the empty key, which would name the prefix itself.
pub(super) fn check_key(key: &[u8]) -> Result {
    if key.is_empty() {
        return Err(invalid("the key is empty; name at least one byte"));
    }
    Ok(())
}
