//! The cached configurations of Laravel that a web server's worker keeps in its own memory between requests.
//!
//! An application has one for each set of variables. It is dropped as soon as those variables or the application's
//! files have changed, so that no request gets an old password from it.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::OsString;
use std::path::Path;
use std::rc::{Rc, Weak};

use cfgstore_config_cache::{InputFiles, InputVersions};
use foldhash::fast::RandomState;

use super::configuration::Configuration;
use crate::env::declared::VariableSet;
use crate::read::now_ms;

const MAX_ENTRIES: usize = 512;
const MAX_BYTES: usize = 32 << 20;

/// The inputs of a request that select its configuration, apart from the application.
pub struct CacheKey {
    /// The request's variables from the store.
    pub variable_set: Rc<VariableSet>,
    /// The web server's `APP_ENV`, which chooses the dotenv file. It is `None` if one is stored, or if the server has
    /// none.
    pub server_app_env: Option<String>,
}

/// The result of one look-up for an application and a set of variables. A miss is remembered too.
pub struct CacheEntry {
    pub application: OsString,
    /// The variables. The thread's cache of variables drops them when they change in the store, so a dead reference
    /// means that this entry is outdated.
    pub variable_set: Weak<VariableSet>,
    pub server_app_env: Option<String>,
    /// The application's files on which the configuration depends, such as `.env`.
    pub inputs: InputFiles,
    /// The state of those files when the entry was found. It is `None` if no `config:cache` has turned caching on.
    pub versions: Option<InputVersions>,
    /// `None` if requests must run without a cache.
    pub configuration: Option<Configuration>,
    /// When the entry expires, as it does while a build is running. `u64::MAX` means never.
    pub expires_ms: u64,
    /// When a request has last used this entry.
    pub last_used_ms: Cell<u64>,
}

impl CacheEntry {
    fn has_outdated_values(&self) -> bool {
        self.variable_set.strong_count() == 0
    }

    #[inline]
    fn has_outdated_files(&self) -> bool {
        self.inputs.read_versions() != self.versions
    }

    #[inline]
    fn matches_key(&self, key: &CacheKey) -> bool {
        self.variable_set.as_ptr() == Rc::as_ptr(&key.variable_set)
            && self.server_app_env == key.server_app_env
    }
}

/// A worker's entries, by the directory of their application.
#[derive(Default)]
pub struct MemoryCache(RefCell<HashMap<OsString, Vec<Rc<CacheEntry>>, RandomState>>);

impl MemoryCache {
    /// Returns the entry for a request, unless it is missing or outdated.
    pub fn find(&self, application: &Path, key: &CacheKey) -> Option<Rc<CacheEntry>> {
        let by_application = self.0.borrow();
        let entries = by_application.get(application.as_os_str())?;
        let found = entries.iter().find(|entry| entry.matches_key(key)).cloned();
        let has_outdated_values = entries.iter().any(|entry| entry.has_outdated_values());
        drop(by_application);

        // Old values may be old passwords, so they are dropped at once, for all applications.
        if has_outdated_values {
            self.remove_where(CacheEntry::has_outdated_values);
        }

        let found = found?;
        if now_ms() >= found.expires_ms || found.has_outdated_files() {
            self.remove_where(|entry| std::ptr::eq(entry, &*found));
            return None;
        }
        found.last_used_ms.set(now_ms());
        Some(found)
    }

    /// Adds an entry, and drops those that are outdated or exceed the limits.
    #[cold]
    pub fn insert(&self, entry: CacheEntry) -> Rc<CacheEntry> {
        // Also check the files of the other entries for these variables. A deployment deletes old directories, for
        // which no request comes any more, so `find` would never drop their entries.
        self.remove_where(|other| {
            other.has_outdated_values()
                || (other.variable_set.ptr_eq(&entry.variable_set) && other.has_outdated_files())
        });

        let entry = Rc::new(entry);
        self.0
            .borrow_mut()
            .entry(entry.application.clone())
            .or_default()
            .push(entry.clone());

        while let Some(oldest) = self.next_to_evict() {
            self.remove_where(|other| std::ptr::eq(other, &*oldest));
        }
        entry
    }

    /// Returns the entry that has been unused for the longest time, if the memory exceeds a limit.
    fn next_to_evict(&self) -> Option<Rc<CacheEntry>> {
        let by_application = self.0.borrow();
        let entries = || by_application.values().flatten();
        let size_bytes: usize = entries()
            .flat_map(|entry| &entry.configuration)
            .map(Configuration::size_bytes)
            .sum();
        if entries().count() <= MAX_ENTRIES && size_bytes <= MAX_BYTES {
            return None;
        }
        entries().min_by_key(|entry| entry.last_used_ms.get()).cloned()
    }

    #[cold]
    fn remove_where(&self, should_remove: impl Fn(&CacheEntry) -> bool) {
        self.0.borrow_mut().retain(|_, entries| {
            entries.retain(|entry| !should_remove(entry));
            !entries.is_empty()
        });
    }
}
