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

/// The inputs of a request that select its configuration, apart from the application.
pub struct Offer {
    /// The request's variables from the store.
    pub variant: Rc<Variant>,
    /// The web server's `APP_ENV`, which chooses the dotenv file. It is `None` if one is stored, or if the server has
    /// none.
    pub server_app_env: Option<String>,
}

/// The result of one look-up for an application and a set of variables. A miss is remembered too.
pub struct CacheAnswer {
    pub application: OsString,
    /// The variables. The thread's cache of variables drops them when they change in the store, so a dead reference
    /// means that this answer is outdated.
    pub variant: Weak<Variant>,
    pub server_app_env: Option<String>,
    /// The application's files on which the configuration depends, such as `.env`.
    pub inputs: Inputs,
    /// The state of those files when the answer was found. It is `None` if no `config:cache` has turned caching on.
    pub versions: Option<Versions>,
    /// `None` if requests must run without a cache.
    pub configuration: Option<Configuration>,
    /// When the answer expires, as it does while a build is running. `u64::MAX` means never.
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

        // Old values may be old passwords, so they are dropped at once, for all applications.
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
        // Also check the files of the other answers for these variables. A deployment deletes old directories, for
        // which no request comes any more, so `find` would never drop their answers.
        self.remove(|other| {
            other.has_old_values() || (other.variant.ptr_eq(&answer.variant) && other.has_old_files())
        });

        let answer = Rc::new(answer);
        self.0
            .borrow_mut()
            .entry(answer.application.clone())
            .or_default()
            .push(answer.clone());

        while let Some(oldest) = self.next_to_evict() {
            self.remove(|other| std::ptr::eq(other, &*oldest));
        }
        answer
    }

    /// Returns the answer that has been unused for the longest time, if the memory exceeds a limit.
    fn next_to_evict(&self) -> Option<Rc<CacheAnswer>> {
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
    fn remove(&self, should_remove: impl Fn(&CacheAnswer) -> bool) {
        self.0.borrow_mut().retain(|_, answers| {
            answers.retain(|answer| !should_remove(answer));
            !answers.is_empty()
        });
    }
}
