//! Reads a declared environment for each request, and decrypts and resolves it once per change.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::path::Path;
use std::rc::{Rc, Weak};
use std::sync::atomic::Ordering;

use cfgstore_client::Error;
use cfgstore_client::environment::Name;
use cfgstore_link_fallback::SavedCopy;
use cfgstore_link_usage::{Tag, Values};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel::CONFIG_CACHE_VARIABLE;
use cfgstore_links::process::{PARENT_LINK, TOOL_SITE};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, dotenv, mark};
use cfgstore_local::environment::{Resolved, Variables, digest};
use foldhash::fast::RandomState;

use super::config_cache::Origin;
use super::host_files::HostFiles;
use super::{cache, config_cache, facts, inherited, left_out};
use crate::engine::zval;
use crate::failure::{Result, invalid};
use crate::module::globals;
use crate::read::{Reader, Scope, Store, Value};

/// A worker alternates between applications, and between canary and baseline.
const MAX_ENVIRONMENTS: usize = 256;
const MAX_VARIANTS: usize = 8;

#[derive(Default)]
pub struct Cache {
    by_target: RefCell<HashMap<String, Vec<Rc<Known>>, RandomState>>,
    oldest_first: RefCell<VecDeque<Rc<Known>>>,
}

struct Known {
    /// A virtual host with another login has another store, and must not get these values.
    store: Weak<Store>,
    is_of_everything: bool,
    allowed: String,
    name: Name,
    folder: String,
    files: HostFiles,
    variants: RefCell<VecDeque<Rc<Variant>>>,
}

/// The variables for the requests that read the same candidates.
pub struct Variant {
    pub canaries: Vec<i64>,
    /// The last view in which it was current.
    view: Cell<u64>,
    version: [u64; 3],
    /// It changes with the stored values and with the overrides.
    pub digest: u64,
    /// What a process with these variables records.
    pub recorded: Values,
    pub is_saved: bool,
    pub variables: Value,
    pub app_env: Option<String>,
    pub secrets: BTreeSet<String>,
    /// `None` unless its requests may use `cache-config`.
    pub origin: Option<Origin>,
}

impl Variant {
    pub fn values(&self) -> dotenv::Values {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let entries = zval::as_array(&self.variables.zval)
            .into_iter()
            .flat_map(zval::entries);
        entries
            .filter_map(|(name, value)| Some((text(name?), text(zval::bytes(zval::as_string(value)?)))))
            .collect()
    }
}

/// What a command changes about its variables. It reads them only once, so the cache need not tell purposes apart.
pub struct Purpose<'a> {
    /// For Symfony's dump. If the secrets were missing instead, it would copy them from the previous one.
    pub empties_secrets: bool,
    /// The site that a tool passes to its children.
    pub tool_site: Option<&'a Path>,
}

/// Identifies the variables where the mirror does not list its changes, as after the release of a lock. The withdrawal
/// of a permission or an encryption key changes the result too.
fn version(store: &Store, folder: &str, is_canary: bool) -> Result<[u64; 3]> {
    let snapshot = store.snapshot()?;
    let withdrawal = snapshot.withdrawn_before().load(Ordering::Acquire);
    Ok([
        snapshot.mirror_id(),
        withdrawal,
        digest(&snapshot, folder, is_canary)?,
    ])
}

impl Cache {
    pub fn read(&self, link: &Link, allowed: &str, purpose: &Purpose<'_>) -> Result<Rc<Variant>> {
        let scope = globals().registry.default_scope()?;
        let store = &scope.store;
        let known = self.known(store, link, allowed)?;
        if known.files.is_due(store) && known.files.check(store, &known.name)? {
            known.variants.take();
        }
        loop {
            let saved = known.files.saved.borrow().clone();
            if let Some(saved) = saved {
                return known.of_saved(&saved, link, purpose);
            }
            let has_copy = match known.of_mirror(scope.clone(), link, purpose) {
                Err(failure) => known.files.recover(failure, store, &known.name)?,
                variant => return variant,
            };
            if !has_copy {
                store.refresh_mirror()?;
                return known.of_mirror(scope.clone(), link, purpose);
            }
            known.variants.take();
        }
    }

    fn known(&self, store: &Rc<Store>, link: &Link, allowed: &str) -> Result<Rc<Known>> {
        let mut all = self.by_target.borrow_mut();
        let is_wanted = |it: &&Rc<Known>| {
            it.store.as_ptr() == Rc::as_ptr(store)
                && it.is_of_everything == link.is_of_everything()
                && it.allowed == allowed
        };
        if let Some(known) = all.get(&link.target).and_then(|it| it.iter().find(is_wanted)) {
            return Ok(known.clone());
        }
        let name: Name = link.environment().parse().map_err(Error::from)?;
        let mut order = self.oldest_first.borrow_mut();
        if order.len() >= MAX_ENVIRONMENTS
            && let Some(oldest) = order.pop_front()
        {
            all.retain(|_, same_target| {
                same_target.retain(|it| !Rc::ptr_eq(it, &oldest));
                !same_target.is_empty()
            });
        }
        let known = Rc::new(Known {
            store: Rc::downgrade(store),
            is_of_everything: link.is_of_everything(),
            allowed: allowed.into(),
            folder: name.folder(),
            name,
            files: HostFiles::default(),
            variants: RefCell::default(),
        });
        all.entry(link.target.clone()).or_default().push(known.clone());
        order.push_back(known.clone());
        Ok(known)
    }
}

impl Known {
    #[inline]
    fn of_mirror(&self, scope: Rc<Scope>, link: &Link, purpose: &Purpose<'_>) -> Result<Rc<Variant>> {
        let reader = Reader::of(scope)?;
        let store = &reader.scope.store;
        let canaries = reader.canaries(&self.folder)?;
        let has_release = canaries.is_some();
        let canaries = canaries.unwrap_or_else(|| {
            self.variants.borrow_mut().retain(|it| it.canaries.is_empty());
            Vec::new()
        });
        let last = self
            .variants
            .borrow()
            .iter()
            .find(|it| it.canaries == canaries)
            .cloned();
        let version = || version(store, &self.folder, !canaries.is_empty());
        let variant = match last {
            Some(last)
                if reader.is_folder_unchanged(last.view.get(), &self.folder)
                    || last.version == version()? =>
            {
                last
            }
            _ => {
                let version = version()?;
                let variables =
                    reader.with_folder(&self.folder, |it| Ok(store.source().variables(&self.name, it)?))?;
                let origin = Origin::is_needed(link)
                    .then(|| Origin::of_mirror(store, &self.name))
                    .transpose()?;
                self.add(variables, canaries, version, origin, link, purpose)?
            }
        };
        variant.view.set(store.view());
        if let Some(origin) = &variant.origin {
            origin.follow_releases(has_release);
        }
        store.stats.count_read(true);
        Ok(variant)
    }

    #[cold]
    fn of_saved(&self, saved: &Rc<SavedCopy>, link: &Link, purpose: &Purpose<'_>) -> Result<Rc<Variant>> {
        if let Some(only) = self.variants.borrow().front() {
            return Ok(only.clone());
        }
        let origin = Origin::is_needed(link).then(|| Origin::of_saved(saved, &self.name));
        self.add(
            Variables::of_saved(&self.name, saved)?,
            Vec::new(),
            [0, 0, saved.digest],
            origin,
            link,
            purpose,
        )
    }

    #[cold]
    fn add(
        &self,
        variables: Variables,
        canaries: Vec<i64>,
        version: [u64; 3],
        origin: Option<Origin>,
        link: &Link,
        purpose: &Purpose<'_>,
    ) -> Result<Rc<Variant>> {
        let own = |name: &str, is_secret| {
            inherited::of_shell(name).or_else(|| (is_secret && purpose.empties_secrets).then(String::new))
        };
        let overrides = self.files.overrides.borrow().clone();
        let variables = variables.overridden_by(&overrides)?;
        let fingerprint = variables.fingerprint();
        let mut resolved = variables.resolve(own)?;
        left_out::log_of_link(link, &resolved.keep_allowed(&self.allowed))?;
        let [.., stored_digest] = version;
        let variant = Rc::new(Variant {
            canaries,
            view: Cell::default(),
            version,
            digest: stored_digest ^ overrides.digest(),
            recorded: Values {
                tag: Tag::of(&self.name),
                fingerprint: if purpose.empties_secrets {
                    fingerprint
                } else {
                    resolved.fingerprint
                },
            },
            is_saved: self.files.saved.borrow().is_some(),
            app_env: resolved.values.get(APP_ENV).cloned(),
            secrets: std::mem::take(&mut resolved.secrets),
            variables: convert(resolved, link, purpose)?,
            origin,
        });
        let mut variants = self.variants.borrow_mut();
        variants.retain(|it| it.canaries != variant.canaries);
        variants.truncate(MAX_VARIANTS - 1);
        variants.push_front(variant.clone());
        Ok(variant)
    }
}

#[cold]
fn convert(resolved: Resolved, link: &Link, purpose: &Purpose<'_>) -> Result<Value> {
    if resolved.values.is_empty() {
        return Err(invalid("cfgstore.env_allow allows none of its variables"));
    }
    let Resolved {
        mut values, left_out, ..
    } = resolved;
    let line = |name| format!("{name} is reserved; run `cfgctl env allow` or `cfgctl env unset`");
    left_out::log_of_link(link, &Vec::from_iter(left_out.iter().map(line)))?;
    values.retain(|name, _| inherited::of_shell(name).is_none());
    // For a directory, `cfgctl env link` has named these. No command sees what a container's start script exports.
    if link.is_of_everything() {
        let replaced = values
            .iter()
            .filter(|(name, value)| inherited::server_has_other(name, value));
        let line = |(name, _)| {
            format!("the web server's own {name} differs from the stored one; remove one of them")
        };
        left_out::log_of_link(link, &Vec::from_iter(replaced.map(line)))?;
    }
    if !link.has(KEEP_CONFIG_CACHE) {
        values.insert(CONFIG_CACHE_VARIABLE.into(), config_cache::PATH.into());
    }
    if Origin::is_needed(link) {
        values.insert(config_cache::VARIABLE.into(), "1".into());
    }
    if globals().env.links.has_setting() {
        values.insert(PARENT_LINK.into(), link.target.clone());
    }
    if let Some(site) = purpose.tool_site {
        values.insert(TOOL_SITE.into(), site.to_string_lossy().into());
    }
    if facts::has_shell() {
        mark::protect_from_files(&mut values);
    }
    mark::add(&mut values);
    cache::value_of(&values)
}
