//! Keeps Laravel's `config:cache` from freezing the variables, and from writing secrets to disk.
//!
//! Laravel evaluates `config/` unless the file in `APP_CONFIG_CACHE` exists. The command deletes, writes and then
//! requires that file, and this module pretends the last two steps. Unlike a temporary file, this also holds for
//! `Artisan::call()` in a request, and for a command that is killed.
//!
//! With the option `cache-config`, it also pretends to a web request that the file exists, and has the configuration
//! for that request's values. [`cfgstore_config_cache`] builds it.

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

use cfgstore_config_cache::{STAMP, remove_of_application, write_stamp};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::log_line;
use ext_php_rs::types::ZendStr;

use super::declared::Variant;
use super::facts::{SAPI, Sapi, server_variable};
use super::left_out;
use crate::engine::{is_within_basedir, zval};
use crate::failure::Result;
use crate::module::globals;
use builder::Builder;
pub use functions::wrap_functions;
use memory::{Entry, Memory, Offer};
pub use origin::Origin;

/// It is relative to the application, and so within `open_basedir`. Its folder does not exist, so any other way of
/// writing it fails.
pub const PATH: &str = "bootstrap/cache/config.php.cfgstore/disabled.php";
/// Tells the Composer package that the link has `cache-config`.
pub const VARIABLE: &str = "CFGSTORE_CACHE_CONFIG";

#[derive(Default)]
pub struct ConfigCache {
    /// The variables of a request that may use a cache, until Laravel first asks for one.
    offered: RefCell<Option<Offer>>,
    /// Laravel asks several times, and would fail if the answer changed.
    chosen: RefCell<Option<Rc<Entry>>>,
    memory: Memory,
    builder: OnceCell<Builder>,
}

#[inline]
pub fn is_cache(path: &ZendStr) -> bool {
    zval::bytes(path).ends_with(PATH.as_bytes())
}

fn application_of(cache: &ZendStr) -> &Path {
    let folder = &zval::bytes(cache)[..cache.len - PATH.len()];
    Path::new(OsStr::from_bytes(folder.strip_suffix(b"/").unwrap_or(folder)))
}

/// A script has named the path, so `open_basedir` applies.
fn may_use(file: &Path) -> Result<bool> {
    let path = CString::new(file.as_os_str().as_bytes()).ok();
    let Some(path) = path.filter(|_| file.is_absolute()) else {
        return Ok(false);
    };
    is_within_basedir(&path)
}

impl ConfigCache {
    /// Runs at module startup.
    pub fn startup(&self) {
        if *SAPI != Sapi::CommandLine {
            return;
        }
        // SAFETY: a command has one thread.
        if let Some(builder) = unsafe { Builder::of_process() } {
            self.builder.get_or_init(|| builder);
        }
    }

    #[inline]
    pub fn builder(&self) -> Option<&Builder> {
        self.builder.get()
    }

    /// Lets the request use a cache. Its first script has not run yet.
    pub fn offer(&self, variant: &Rc<Variant>) {
        let process = LazyLock::force(&pool::PROCESS);
        let server_app_env = match variant.app_env {
            Some(_) => None,
            None => server_variable(c"APP_ENV")
                .map(|it| it.to_string_lossy())
                .or_else(|| Some(process.iter().find(|it| it.0 == APP_ENV)?.1.to_string_lossy())),
        };
        self.offered.replace(Some(Offer {
            variant: variant.clone(),
            server_app_env: server_app_env.map(String::from),
        }));
    }

    #[inline]
    pub fn end_request(&self) {
        self.offered.take();
        self.chosen.take();
    }

    fn choose(&self, application: &Path) -> Result {
        let Some(offer) = self.offered.take() else {
            return Ok(());
        };
        let mut entry = self.memory.find(application, &offer);
        if entry.is_none()
            && let Some(place) = globals().env.granted()
        {
            entry = Some(self.memory.keep(fetch::entry(application, &place.link, &offer)?));
        }
        self.chosen.replace(entry.filter(|it| it.configuration.is_some()));
        Ok(())
    }

    fn chosen_for(&self, application: &Path) -> Option<Rc<Entry>> {
        self.chosen
            .borrow()
            .clone()
            .filter(|it| it.application == application.as_os_str())
    }

    /// Compiles the script that takes the place of the cache.
    pub fn compile(&self, cache: &ZendStr) -> Result<*mut c_void> {
        if let Some(builder) = self.builder() {
            return builder.compile();
        }
        let entry = self.chosen_for(application_of(cache));
        match entry.as_ref().and_then(|it| it.configuration.as_ref()) {
            Some(configuration) => configuration.compile(),
            None => configuration::compile_empty(),
        }
    }

    fn write(&self, application: &Path, text: &[u8]) -> Result {
        if let Some(builder) = self.builder() {
            builder.text.replace(text.into());
            return Ok(());
        }
        // The link counts even if this command has none of its variables, as under `cfgctl env run`.
        let decision = globals().env.decision.borrow().clone();
        let has_option = decision.is_some_and(|it| it.link().is_some_and(|link| link.caches_config()));
        let stamp = application.join(STAMP);
        if has_option
            && may_use(&stamp)?
            && let Err(error) = write_stamp(application)
        {
            let cause = format!(
                "Laravel's configuration is not cached anew, because {} cannot be written: {error}",
                stamp.display()
            );
            left_out::tell_user(&log_line(
                &cause,
                "run this command as a user who may write there",
            ));
        }
        Ok(())
    }

    fn clear(&self, application: &Path) -> Result {
        // `Artisan::call('config:cache')` goes on to boot another application, which must read `config/`.
        self.end_request();
        let stamp = application.join(STAMP);
        if may_use(&stamp)? && std::fs::remove_file(stamp).is_ok() {
            remove_of_application(application);
        }
        Ok(())
    }
}
