//! The cached configurations of Laravel that a web server's worker keeps in its own memory between requests.
//!
//! An application has one for each set of variables. It is dropped as soon as those variables or the application's
//! files have changed, so that no request gets an old password from it.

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
    /// The request's linked variables.
    pub variant: Rc<Variant>,
    /// If no `APP_ENV` is stored, that of the web server chooses the dotenv file.
    pub server_app_env: Option<String>,
}

/// What a worker has found for one application and one set of variables: a configuration, or that there is none.
pub struct CacheAnswer {
    pub application: OsString,
    /// The variables. They are dropped when they change in the store, which makes this answer outdated.
    pub variant: Weak<Variant>,
    pub server_app_env: Option<String>,
    /// The application's files on which the configuration depends, such as `.env`.
    pub inputs: Inputs,
    /// The state of those files when the answer was found.
    pub versions: Option<Versions>,
    pub configuration: Option<Configuration>,
    /// When to look again for a configuration that was missing.
    pub until_ms: u64,
    /// When a request has last used this answer.
    pub used_ms: Cell<u64>,
}

impl CacheAnswer {
    fn has_old_values(&self) -> bool {
        self.variant.strong_count() == 0
    }

    #[inline]
    fn has_old_files(&self) -> bool {
        self.inputs.versions() != self.versions
    }

    #[inline]
    fn is_for(&self, offer: &Offer) -> bool {
        self.variant.as_ptr() == Rc::as_ptr(&offer.variant) && self.server_app_env == offer.server_app_env
    }
}

/// A worker's answers, by the directory of their application.
#[derive(Default)]
pub struct Memory(RefCell<HashMap<OsString, Vec<Rc<CacheAnswer>>, RandomState>>);

impl Memory {
    /// Returns the answer for a request, unless it is missing or outdated.
    pub fn find(&self, application: &Path, offer: &Offer) -> Option<Rc<CacheAnswer>> {
        let by_application = self.0.borrow();
        let answers = by_application.get(application.as_os_str())?;
        let found = answers.iter().find(|answer| answer.is_for(offer)).cloned();
        let has_old_values = answers.iter().any(|answer| answer.has_old_values());
        drop(by_application);

        if has_old_values {
            self.remove(CacheAnswer::has_old_values);
        }

        let found = found?;
        if now_ms() >= found.until_ms || found.has_old_files() {
            self.remove(|answer| std::ptr::eq(answer, &*found));
            return None;
        }
        found.used_ms.set(now_ms());
        Some(found)
    }

    /// Adds an answer, and drops those that are outdated or exceed the limits.
    #[cold]
    pub fn keep(&self, answer: CacheAnswer) -> Rc<CacheAnswer> {
        // No request comes for a release that was deleted, so `find` would never drop its answer.
        self.remove(|other| {
            other.has_old_values() || (other.variant.ptr_eq(&answer.variant) && other.has_old_files())
        });

        let answer = Rc::new(answer);
        self.0
            .borrow_mut()
            .entry(answer.application.clone())
            .or_default()
            .push(answer.clone());

        while let Some(oldest) = self.one_too_many() {
            self.remove(|other| std::ptr::eq(other, &*oldest));
        }
        answer
    }

    /// Returns the answer that has been unused for the longest time, if the memory exceeds a limit.
    fn one_too_many(&self) -> Option<Rc<CacheAnswer>> {
        let by_application = self.0.borrow();
        let answers = || by_application.values().flatten();
        let size_bytes: usize = answers()
            .flat_map(|answer| &answer.configuration)
            .map(Configuration::size_bytes)
            .sum();
        if answers().count() <= MAX_ENTRIES && size_bytes <= MAX_BYTES {
            return None;
        }
        answers().min_by_key(|answer| answer.used_ms.get()).cloned()
    }

    #[cold]
    fn remove(&self, is_meant: impl Fn(&CacheAnswer) -> bool) {
        self.0.borrow_mut().retain(|_, answers| {
            answers.retain(|answer| !is_meant(answer));
            !answers.is_empty()
        });
    }
}
