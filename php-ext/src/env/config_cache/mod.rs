//! Keeps Laravel's `config:cache` from freezing the variables, and from writing secrets to disk.
//!
//! Laravel evaluates `config/` unless the file in `APP_CONFIG_CACHE` exists. `config:cache` deletes that file, writes
//! it, and then requires it. This module only pretends to write and to load it. A temporary file would not do, because
//! it could stay behind after `Artisan::call()` in a request, or after a command that is killed.
//!
//! With the option `cache-config`, the module also tells a web request that the file exists, and serves a configuration
//! that was built from that request's values. [`cfgstore_config_cache`] builds it.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. `cache-config` is an option of a link. A request that has it goes through these steps:
//!
//! 1. [`ConfigCache::enable_for_request`] remembers its variables before its first script runs.
//! 2. Laravel asks whether the file exists, and [`ConfigCache::select_configuration`] looks for a configuration with
//!    these variables.
//! 3. If there is one, Laravel requires the file, and [`ConfigCache::compile`] returns a script that yields it.

mod builder;
mod configuration;
mod fetch;
mod functions;
mod memory;
mod origin;
mod pool;
mod sys;

use std::cell::{OnceCell, RefCell};
use std::ffi::{CString, OsStr, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::LazyLock;

use cfgstore_config_cache::{MARKER_FILE, remove_application_records, write_marker_file};
use cfgstore_links::app_env::APP_ENV;
use ext_php_rs::types::ZendStr;

use super::declared::VariableSet;
use super::facts::{SAPI, Sapi, server_variable};
use super::{left_out, wording};
use crate::engine::{is_within_basedir, zval};
use crate::failure::Result;
use crate::module::globals;
use builder::Builder;
pub use functions::wrap_functions;
use memory::{CacheEntry, CacheKey, MemoryCache};
pub use origin::Origin;

/// The virtual path of the cache, which a link gives to Laravel in `APP_CONFIG_CACHE`.
///
/// It is relative to the application, and so within `open_basedir`. Its folder does not exist, so any other way of
/// writing it fails.
pub const VIRTUAL_CACHE_PATH: &str = "bootstrap/cache/config.php.cfgstore/disabled.php";
/// The variable that tells our Composer package that the link has `cache-config`.
pub const CACHE_CONFIG_VARIABLE: &str = "CFGSTORE_CACHE_CONFIG";

/// One PHP thread's state of Laravel's configuration cache.
#[derive(Default)]
pub struct ConfigCache {
    /// The variables of a request that may use a cache, until Laravel first asks for one.
    pending_key: RefCell<Option<CacheKey>>,
    /// The configuration of the running request. Laravel asks several times, and would fail if the answer changed.
    selected: RefCell<Option<Rc<CacheEntry>>>,
    /// The configurations that this thread keeps between requests.
    memory: MemoryCache,
    /// It is set only in the command that builds a cache for a web server.
    builder: OnceCell<Builder>,
}

/// Returns whether a path is the virtual one of some application's cache.
#[inline]
pub fn is_virtual_cache_path(path: &ZendStr) -> bool {
    zval::bytes(path).ends_with(VIRTUAL_CACHE_PATH.as_bytes())
}

/// Returns the application's directory from a path for which [`is_virtual_cache_path`] holds.
fn application_of(cache: &ZendStr) -> &Path {
    let folder = &zval::bytes(cache)[..cache.len - VIRTUAL_CACHE_PATH.len()];
    Path::new(OsStr::from_bytes(folder.strip_suffix(b"/").unwrap_or(folder)))
}

/// Returns whether the extension may touch a file of an application. A script has named the path, so `open_basedir`
/// applies.
fn may_access_file(file: &Path) -> Result<bool> {
    let Ok(path) = CString::new(file.as_os_str().as_bytes()) else {
        return Ok(false);
    };
    if !file.is_absolute() {
        return Ok(false);
    }
    is_within_basedir(&path)
}

impl ConfigCache {
    /// Runs at module startup, and finds out whether this process is a part of a background build.
    pub fn startup(&self) {
        if *SAPI != Sapi::CommandLine {
            return;
        }
        // SAFETY: a command has one thread.
        if let Some(builder) = unsafe { Builder::init_for_process() } {
            self.builder.get_or_init(|| builder);
        }
    }

    /// Returns `Some` if this process is a *builder*: the `config:cache` that a web server runs in the background.
    #[inline]
    pub fn builder(&self) -> Option<&Builder> {
        self.builder.get()
    }

    /// Lets the request use a cache. Its first script has not run yet.
    pub fn enable_for_request(&self, variable_set: &Rc<VariableSet>) {
        // The process's variables must be read now, before a script can change them.
        let process_variables = LazyLock::force(&pool::PROCESS_VARIABLES);
        let app_env_of_process = || {
            let (_, value) = process_variables.iter().find(|(name, _)| name == APP_ENV)?;
            Some(value.to_string_lossy())
        };

        // A stored APP_ENV outranks that of the web server, which then does not matter.
        let server_app_env = match variable_set.app_env {
            Some(_) => None,
            None => server_variable(c"APP_ENV")
                .map(|value| value.to_string_lossy())
                .or_else(app_env_of_process),
        };
        self.pending_key.replace(Some(CacheKey {
            variable_set: variable_set.clone(),
            server_app_env: server_app_env.map(String::from),
        }));
    }

    #[inline]
    pub fn end_request(&self) {
        self.pending_key.take();
        self.selected.take();
    }

    /// Chooses the request's configuration when Laravel first asks for its cache. Later calls change nothing.
    fn select_configuration(&self, application: &Path) -> Result {
        // Taking the key ensures that only the first call chooses.
        let Some(key) = self.pending_key.take() else {
            return Ok(());
        };

        let mut entry = self.memory.find(application, &key);
        if entry.is_none()
            && let Some(linked_path) = globals().env.granted_path()
        {
            let fetched = fetch::look_up_configuration(application, &linked_path.link, &key)?;
            entry = Some(self.memory.insert(fetched));
        }
        self.selected
            .replace(entry.filter(|entry| entry.configuration.is_some()));
        Ok(())
    }

    /// Returns the request's configuration, if it has one and that belongs to this application.
    fn selected_for(&self, application: &Path) -> Option<Rc<CacheEntry>> {
        self.selected
            .borrow()
            .clone()
            .filter(|entry| entry.application == application.as_os_str())
    }

    /// Compiles the script that takes the place of the cache.
    pub fn compile(&self, cache: &ZendStr) -> Result<*mut c_void> {
        if let Some(builder) = self.builder() {
            return builder.compile();
        }
        let selected = self.selected_for(application_of(cache));
        match selected.as_ref().and_then(|entry| entry.configuration.as_ref()) {
            Some(configuration) => configuration.compile(),
            None => configuration::compile_empty(),
        }
    }

    /// Handles the write of `config:cache`. A builder keeps the text, and any other command discards it. If the link
    /// has `cache-config`, such a command writes an empty marker file instead, which asks the web server to build a
    /// new cache.
    fn handle_cache_write(&self, application: &Path, text: &[u8]) -> Result {
        if let Some(builder) = self.builder() {
            builder.text.replace(text.into());
            return Ok(());
        }

        // The link counts even if this command has none of its variables, as under `cfgctl env run`.
        let decision = globals().env.decision.borrow().clone();
        let has_option =
            decision.is_some_and(|decision| decision.link().is_some_and(|link| link.caches_config()));
        let marker = application.join(MARKER_FILE);
        if has_option
            && may_access_file(&marker)?
            && let Err(error) = write_marker_file(application)
        {
            left_out::print_to_stderr(&wording::marker_not_written(&marker, &error));
        }
        Ok(())
    }

    /// Handles the deletion of the cache: removes the marker file, and the application's builds with it.
    fn handle_cache_delete(&self, application: &Path) -> Result {
        // Forget the request's configuration. `Artisan::call('config:cache')` goes on to boot a second application,
        // which must read `config/`.
        self.end_request();
        let marker = application.join(MARKER_FILE);
        if may_access_file(&marker)? && std::fs::remove_file(marker).is_ok() {
            remove_application_records(application);
        }
        Ok(())
    }
}
