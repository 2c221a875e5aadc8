//! The configurations that a worker keeps between requests.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::OsString;
use std::path::Path;
use std::rc::{Rc, Weak};

use cfgstore_config_cache::{Inputs, Versions};
use foldhash::fast::RandomState;

use super::configuration::Configuration;
use crate::env::declared::Variant;
use crate::read::now_ms;

const MAX_ENTRIES: usize = 512;
const MAX_BYTES: usize = 32 << 20;

/// What decides a request's configuration, apart from the application.
pub struct Offer {
    pub variant: Rc<Variant>,
    /// If no `APP_ENV` is stored, that of the web server chooses the dotenv file.
    pub server_app_env: Option<String>,
}

/// The answer for one application and one set of values.
pub struct Entry {
    pub application: OsString,
    pub variant: Weak<Variant>,
    pub server_app_env: Option<String>,
    pub inputs: Inputs,
    pub versions: Option<Versions>,
    pub configuration: Option<Configuration>,
    /// When to look again for a configuration that was missing.
    pub until_ms: u64,
    pub used_ms: Cell<u64>,
}

impl Entry {
    fn has_old_values(&self) -> bool {
        self.variant.strong_count() == 0
    }
}

#[derive(Default)]
pub struct Memory(RefCell<HashMap<OsString, Vec<Rc<Entry>>, RandomState>>);

impl Memory {
    pub fn find(&self, application: &Path, offer: &Offer) -> Option<Rc<Entry>> {
        let all = self.0.borrow();
        let entries = all.get(application.as_os_str())?;
        let found = entries
            .iter()
            .find(|it| {
                it.variant.as_ptr() == Rc::as_ptr(&offer.variant) && it.server_app_env == offer.server_app_env
            })
            .cloned();
        let has_old_values = entries.iter().any(|it| it.has_old_values());
        drop(all);
        if has_old_values {
            self.remove(Entry::has_old_values);
        }
        let found = found?;
        if now_ms() >= found.until_ms || found.inputs.versions() != found.versions {
            self.remove(|it| std::ptr::eq(it, &*found));
            return None;
        }
        found.used_ms.set(now_ms());
        Some(found)
    }

    #[cold]
    pub fn keep(&self, entry: Entry) -> Rc<Entry> {
        // No request comes for a release that was deleted.
        self.remove(|it| {
            it.has_old_values() || it.variant.ptr_eq(&entry.variant) && it.inputs.versions() != it.versions
        });
        let entry = Rc::new(entry);
        self.0
            .borrow_mut()
            .entry(entry.application.clone())
            .or_default()
            .push(entry.clone());
        while let Some(oldest) = self.one_too_many() {
            self.remove(|it| std::ptr::eq(it, &*oldest));
        }
        entry
    }

    fn one_too_many(&self) -> Option<Rc<Entry>> {
        let all = self.0.borrow();
        let entries = || all.values().flatten();
        let size_bytes: usize = entries()
            .flat_map(|it| &it.configuration)
            .map(Configuration::size_bytes)
            .sum();
        if entries().count() <= MAX_ENTRIES && size_bytes <= MAX_BYTES {
            return None;
        }
        entries().min_by_key(|it| it.used_ms.get()).cloned()
    }

    #[cold]
    fn remove(&self, is_meant: impl Fn(&Entry) -> bool) {
        self.0.borrow_mut().retain(|_, entries| {
            entries.retain(|it| !is_meant(it));
            !entries.is_empty()
        });
    }
}
