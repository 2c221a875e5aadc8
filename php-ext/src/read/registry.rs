//! The stores and scopes of one thread. They outlive requests, so that values are decoded only once.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use cfgstore_client::paths::Layers;
use cfgstore_client::paths::prefix::check_client_prefix;
use cfgstore_client::{ErrorKind, RequireEndpoints, SecuritySettings, Selection};
use cfgstore_local::path_setting;
use cfgstore_mirror::workers;
use foldhash::fast::FixedState;

use super::value::RetiredBlocks;
use super::{Scope, Store};
use crate::engine::{sapi_name, sys};
use crate::failure::{Failure, Result, invalid};
use crate::keyring;
use crate::module::globals;
use crate::settings::HOST;

/// Prefixes and endpoints that a script computes must not accumulate in a long-running process. So from these numbers
/// on, the unused ones are dropped when another one is created.
const MAX_SCOPES: usize = 256;
const MAX_STORES: usize = 64;
/// Fewer scopes are kept once this many bytes were decoded for them, because their values may count against `memory_limit`.
const MAX_LARGE_SCOPES: (usize, u64) = (64, 8 << 20);

/// The endpoints, data directory, mirror directory and keyring with which a store was opened, and its identity.
/// The password is a part of the key, so that a wrong one never finds the store of the right one.
type StoreKey = ([Vec<u8>; 4], SecuritySettings);

#[derive(Default)]
pub struct Registry {
    pub retired: Rc<RetiredBlocks>,
    /// The scope of the current settings, once it has been looked up.
    pub default: RefCell<Option<Rc<Scope>>>,
    /// The scope of the last client that differed from those settings only in its prefix.
    pub last_prefixed: RefCell<Option<Rc<Scope>>>,
    /// Whether some scope or look-up holds request memory.
    pub(super) has_request_values: Cell<bool>,
    /// The memory of all values that were ever decoded.
    pub(super) decoded_bytes: Cell<u64>,
    /// Whether the running call may have left a store with a hold on the mirror's files.
    pub(super) may_hold_files: Cell<bool>,
    /// `decoded_bytes` when unused scopes were last dropped.
    decoded_before_scopes: Cell<u64>,
    stores: RefCell<Vec<(StoreKey, Rc<Store>)>>,
    scopes: RefCell<HashMap<(*const Store, Layers), Rc<Scope>, FixedState>>,
    /// Whether the request runs opcache's preload script and has opened a store.
    preloading: Cell<bool>,
}

impl Registry {
    #[inline(always)]
    pub fn default_scope(&self) -> Result<Rc<Scope>> {
        if let Some(scope) = &*self.default.borrow() {
            return Ok(scope.clone());
        }
        let scope = self.open(None, None, None, SecuritySettings::default())?;
        self.default.replace(Some(scope.clone()));
        Ok(scope)
    }

    /// Returns a scope of the current settings, for a caller that does not use its prefix. An invalid `cfgstore.prefix`
    /// is no error here.
    #[inline(always)]
    pub fn scope_of_default_store(&self) -> Result<Rc<Scope>> {
        if let Some(scope) = &*self.default.borrow() {
            return Ok(scope.clone());
        }
        self.open_default_store()
    }

    #[inline(never)]
    fn open_default_store(&self) -> Result<Rc<Scope>> {
        if configured_layers().is_ok() {
            return self.default_scope();
        }
        self.open(
            Some(Layers::single(Vec::new())),
            None,
            None,
            SecuritySettings::default(),
        )
    }

    pub fn reset_default_scope(&self) {
        self.default.take();
        self.last_prefixed.take();
    }

    /// Returns the scope for the current settings, which the arguments override.
    pub fn open(
        &self,
        layers: Option<Layers>,
        endpoints: Option<&[u8]>,
        keyring: Option<&[u8]>,
        security: SecuritySettings,
    ) -> Result<Rc<Scope>> {
        let layers = layers.map_or_else(configured_layers, Ok)?;
        let settings = &globals().settings;
        let store = self.store(
            settings.security.complete(security)?,
            [
                endpoints.unwrap_or(&settings.endpoints.borrow()),
                &settings.data_dir.borrow(),
                &settings.mirror_dir.borrow(),
                keyring.unwrap_or(&settings.keyring.borrow()),
            ],
            keyring.is_some_and(<[u8]>::is_empty),
        )?;
        Ok(self.scope(&store, layers))
    }

    fn store(&self, security: SecuritySettings, key: [&[u8]; 4], keeps_wrappers: bool) -> Result<Rc<Store>> {
        // Another application of this pool may have opened the host's own store.
        let is_allowed = |store: &Store| {
            globals().settings.require_endpoints.get() != RequireEndpoints::On || store.source().is_shared()
        };
        if let Some((_, store)) = self.stores.borrow().iter().find(|(known, store)| {
            known.0 == key
                && known.1 == security
                && store.keeps_wrappers == keeps_wrappers
                && is_allowed(store)
        }) {
            return Ok(store.clone());
        }
        self.add_store(security, key, keeps_wrappers)
    }

    #[cold]
    fn add_store(
        &self,
        security: SecuritySettings,
        key: [&[u8]; 4],
        keeps_wrappers: bool,
    ) -> Result<Rc<Store>> {
        if sys::cfg_is_preloading() {
            self.preloading.set(true);
        }
        let settings = &globals().settings;
        let [endpoints, data_dir, mirror_dir, keyring] = key;
        let endpoints = str::from_utf8(endpoints).map_err(|_| invalid("cfgstore.endpoints is not UTF-8"))?;
        let own = Selection {
            endpoints: endpoints.to_owned(),
            data_dir: path_setting(data_dir),
            security: security.clone(),
            require_endpoints: settings.require_endpoints.get(),
        };
        let selected = own.or_else(|| HOST.clone())?;
        let store = Rc::new(Store::new(
            cfgstore_local::Settings {
                endpoints: selected.endpoints,
                security: selected.security,
                data_dir: selected.data_dir,
                mirror_dir: path_setting(mirror_dir),
                cfgstored: path_setting(&settings.cfgstored.borrow()),
                seed: path_setting(&settings.seed.borrow()),
                keyring: keyring::at(keyring)?,
                client_name: match &settings.client_name.borrow()[..] {
                    [] => format!("php-{}", sapi_name()),
                    name => String::from_utf8_lossy(name).into_owned(),
                },
                autostart: settings.autostart.get() && !self.is_preloading_as_root(),
                require_endpoints: selected.require_endpoints,
            },
            keeps_wrappers,
        )?);
        if self.preloading.get() && store.source().has_rules() {
            let message = "a preload script must not use the store as root or as its owner on a host with \
                --local-access rules, because all pools inherit what it reads; read in requests instead";
            return Err(Failure::new(ErrorKind::Denied, message.to_owned()));
        }
        if self.stores.borrow().len() >= MAX_STORES {
            self.drop_unused_scopes();
            (self.stores.borrow_mut()).retain(|(_, store)| Rc::strong_count(store) > 1);
        }
        self.stores
            .borrow_mut()
            .push(((key.map(<[u8]>::to_vec), security), store.clone()));
        Ok(store)
    }

    pub fn scope(&self, store: &Rc<Store>, layers: Layers) -> Rc<Scope> {
        let key = (Rc::as_ptr(store), layers);
        if let Some(scope) = self.scopes.borrow().get(&key) {
            return scope.clone();
        }
        let (count, bytes) = (
            self.scopes.borrow().len(),
            self.decoded_bytes.get() - self.decoded_before_scopes.get(),
        );
        if count >= MAX_SCOPES || (count >= MAX_LARGE_SCOPES.0 && bytes >= MAX_LARGE_SCOPES.1) {
            self.drop_unused_scopes();
        }
        let scope = Rc::new(Scope::new(store.clone(), key.1.clone(), true));
        self.scopes.borrow_mut().insert(key, scope.clone());
        scope
    }

    fn drop_unused_scopes(&self) {
        self.decoded_before_scopes.set(self.decoded_bytes.get());
        (self.scopes.borrow_mut()).retain(|_, scope| Rc::strong_count(scope) > 1);
        (self.stores.borrow().iter()).for_each(|(_, store)| store.cache.trim());
    }

    pub(super) fn each_scope_of(&self, store: &Store, mut visit: impl FnMut(&Scope)) {
        for scope in self.scopes.borrow().values() {
            if std::ptr::eq(&*scope.store, store) {
                visit(scope);
                scope.known_flags().map(&mut visit);
            }
        }
    }

    /// Such a script must not start the store, which would then belong to root and not to the pool's user.
    pub fn is_preloading_as_root(&self) -> bool {
        self.preloading.get() && cfgstore_os::effective_user_id() == 0
    }

    /// Drops the cached values that live in request memory.
    #[inline]
    pub fn drop_request_values(&self) {
        if self.has_request_values.take() {
            self.scopes
                .borrow()
                .values()
                .for_each(|scope| scope.drop_request_values());
            for (_, store) in self.stores.borrow().iter() {
                store.cache.drop_request_values();
                store.services.drop_request_values();
            }
        }
    }

    /// Calls `count` with the slot of the first store that has one, so that each request is counted once.
    #[inline]
    pub fn with_stats_slot(&self, count: impl FnOnce(&workers::Slot)) {
        if let Some(slot) = self
            .stores
            .borrow()
            .iter()
            .find_map(|(_, store)| store.stats.slot())
        {
            count(&slot);
        }
    }

    /// Makes the next read of each store apply the settings again.
    pub fn reconsider(&self) {
        self.stores
            .borrow()
            .iter()
            .for_each(|(_, store)| store.apply_settings());
    }

    /// Parks the stores that follow the newest view, because a script may sleep after any call.
    #[inline(always)]
    pub fn end_call(&self) {
        #[inline(never)]
        fn park(registry: &Registry) {
            for (_, store) in registry.stores.borrow().iter() {
                store.park();
            }
        }
        if self.may_hold_files.take() {
            park(self);
        }
    }

    pub fn end_unit(&self) {
        self.stores
            .borrow()
            .iter()
            .for_each(|(_, store)| store.end_unit());
    }

    pub fn end_request(&self) {
        self.drop_request_values();
        for (_, store) in self.stores.borrow().iter() {
            store.end_request();
        }
        if self.preloading.take() {
            // The master of php-fpm must keep nothing open that its workers would inherit.
            self.close();
        }
    }

    /// Closes all stores and frees all values. It may be called only when no PHP variable is left.
    #[cold]
    pub fn close(&self) {
        self.reset_default_scope();
        self.scopes.take();
        self.stores.take();
        self.retired.free_all();
    }
}

/// Returns `cfgstore.prefix`. It is checked when a client uses it, because PHP would replace a refused setting by the
/// empty prefix, and the client would read other keys.
fn configured_layers() -> Result<Layers> {
    let prefix = globals().settings.prefix.borrow().clone();
    check_client_prefix(&prefix).map_err(|error| invalid(format!("cfgstore.prefix: {error}")))?;
    Ok(Layers::single(prefix))
}
