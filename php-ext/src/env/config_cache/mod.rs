//! Keeps Laravel's `config:cache` from freezing the variables, and from writing secrets to disk.
//!
//! Laravel evaluates `config/` unless the file in `APP_CONFIG_CACHE` exists. `config:cache` deletes that file, writes
//! it, and then requires it. That file lies in a [`folder`] that only the writing process has, in its memory, and is
//! dropped when Laravel requires it.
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
mod folder;
mod functions;
mod memory;
mod origin;
mod pool;
mod sys;

use std::cell::{OnceCell, RefCell};
use std::ffi::{CString, OsStr, c_void};
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::rc::Rc;
use std::sync::LazyLock;

use cfgstore_config_cache::{MARKER_FILE, remove_application_records, write_marker_file};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::frameworks::laravel;

use super::declared::VariableSet;
use super::facts::{SAPI, Sapi, server_variable};
use super::{left_out, wording};
use crate::engine::is_within_basedir;
use crate::failure::Result;
use crate::module::globals;
use builder::Builder;
use folder::VirtualFolder;
pub use functions::wrap_functions;
use memory::{CacheEntry, CacheKey, MemoryCache};
pub use origin::Origin;

/// The virtual path of the cache, which a link gives to Laravel in `APP_CONFIG_CACHE`.
///
/// It is relative to the application, and so within `open_basedir`. Its folder does not exist on disk.
pub const VIRTUAL_CACHE_PATH: &str = "bootstrap/cache/config.php.cfgstore/disabled.php";
/// The folder of [`VIRTUAL_CACHE_PATH`].
const VIRTUAL_FOLDER_PATH: &str = "bootstrap/cache/config.php.cfgstore";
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
    /// The files that `config:cache` is writing.
    pub(super) folder: VirtualFolder,
    /// It is set only in the command that builds a cache for a web server.
    builder: OnceCell<Builder>,
}

/// Returns whether a path is the virtual one of some application's cache.
#[inline]
pub fn is_virtual_cache_path(path: &[u8]) -> bool {
    path.ends_with(VIRTUAL_CACHE_PATH.as_bytes())
}

/// Returns whether a path is some application's virtual folder.
fn is_virtual_folder(path: &[u8]) -> bool {
    let path = path.strip_suffix(b"/").unwrap_or(path);
    path.ends_with(VIRTUAL_FOLDER_PATH.as_bytes())
}

/// Returns whether a path names a file in some application's virtual folder.
#[inline]
fn is_in_virtual_folder(path: &[u8]) -> bool {
    let last_slash = path.iter().rposition(|byte| *byte == b'/');
    last_slash.is_some_and(|position| is_virtual_folder(&path[..position]))
}

/// Returns the application's directory from a path that ends with [`VIRTUAL_CACHE_PATH`].
fn application_of(cache: &[u8]) -> &Path {
    let folder = &cache[..cache.len() - VIRTUAL_CACHE_PATH.len()];
    as_path(folder.strip_suffix(b"/").unwrap_or(folder))
}

fn as_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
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
    pub fn compile(&self, cache: &[u8]) -> Result<*mut c_void> {
        // Only a builder needs what `config:cache` has written. Any other process drops it here.
        let written = self.folder.remove(as_path(cache));
        if let Some(builder) = self.builder() {
            return builder.compile(written);
        }
        let selected = self.selected_for(application_of(cache));
        match selected.as_ref().and_then(|entry| entry.configuration.as_ref()) {
            Some(configuration) => configuration.compile(),
            None => configuration::compile_empty(),
        }
    }

    /// Opens a file of the virtual folder with a mode of `fopen()`. The inner error is for the script.
    fn open_file(&self, path: &[u8], mode: &[u8]) -> Result<io::Result<File>> {
        let is_cache_write = is_virtual_cache_path(path) && !mode.starts_with(b"r");
        if is_cache_write && self.builder().is_none() {
            self.request_new_cache(application_of(path))?;
        }
        Ok(self.folder.open(as_path(path), mode))
    }

    /// Deletes a file of the virtual folder, and returns whether there was anything to delete.
    fn remove_file(&self, path: &[u8]) -> Result<bool> {
        let was_written = self.folder.remove(as_path(path)).is_some();
        // A background build must not clear the cache that it is filling.
        if !is_virtual_cache_path(path) || self.builder().is_some() {
            return Ok(was_written);
        }
        Ok(self.clear_caches(application_of(path))? || was_written)
    }

    /// If the link has `cache-config`, writes the empty marker file that asks the web server to build a new cache.
    fn request_new_cache(&self, application: &Path) -> Result {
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

    /// Deletes the marker file, and the application's builds with it. It also deletes Laravel's real cache, which may be
    /// from before the link, as `config:clear` does without a link. Returns whether either file existed.
    fn clear_caches(&self, application: &Path) -> Result<bool> {
        // Forget the request's configuration. `Artisan::call('config:cache')` goes on to boot a second application,
        // which must read `config/`.
        self.end_request();

        let remove = |file: &str| -> Result<bool> {
            let file = application.join(file);
            Ok(may_access_file(&file)? && std::fs::remove_file(file).is_ok())
        };
        let had_marker = remove(MARKER_FILE)?;
        if had_marker {
            remove_application_records(application);
        }
        Ok(remove(laravel::CONFIG_CACHE)? || had_marker)
    }
}
