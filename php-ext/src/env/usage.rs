//! Records which values this process has, for `cfgctl env status`.
//!
//! A web request writes one word into its slot of the workers page, which costs no system call. Everything else, and a
//! request without a slot, keeps a [`Record`], which outlasts the mirror.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Once;

use cfgstore_link_usage::{Fingerprint, Record, Values, kept_cache};
use cfgstore_links::deployment::is_same;
use cfgstore_links::frameworks::{self, laravel};
use cfgstore_links::{Command, KEEP_CONFIG_CACHE, Place, Role};

use super::declared::Variant;
use super::facts::{AT_START, SAPI, Sapi};
use super::sys;
use crate::engine::zval;
use crate::failure::Result;
use crate::module::globals;
use crate::read::Store;

thread_local! {
    /// Another extension's thread may fork, and has none of PHP's globals.
    static IS_COMMAND: Cell<bool> = const { Cell::new(false) };
}

#[derive(Default)]
pub struct Usage {
    /// The store whose slot shows the request's values, and the word that follows them.
    slot: Cell<Option<(Weak<Store>, u64)>>,
    record: RefCell<Option<Record>>,
    caching: Cell<Option<Box<Caching>>>,
}

/// A command that may write Laravel's own configuration cache.
struct Caching {
    cache: PathBuf,
    former_version: Option<String>,
    values: Fingerprint,
}

impl Usage {
    #[inline]
    pub fn begin_request(&self, place: &Place, variant: &Variant, has_setting: bool) -> Result {
        let (store, values) = (&globals().registry.default_scope()?.store, variant.recorded);
        if *SAPI == Sapi::FrankenPhp && is_frankenphp_worker() {
            let role = if place.path.ends_with(laravel::FRANKENPHP_SCRIPT) {
                Role::Octane
            } else {
                Role::FrankenPhp
            };
            self.keep(store, in_effect(place, values), role);
            return Ok(());
        }
        // No line of the links tells the server that such a pool uses the environment.
        let afterwards = if has_setting {
            values.with(Fingerprint::NONE).word()
        } else {
            0
        };
        self.slot.set(Some((Rc::downgrade(store), afterwards)));
        if variant.is_saved || !store.stats.report_variables(values.word()) {
            self.keep(store, values, Role::Request);
        }
        Ok(())
    }

    #[cold]
    pub fn begin_command(&self, place: &Place, command: &Command, values: Values) -> Result<Role> {
        let (mut role, effective) = (Role::of(command, &AT_START), in_effect(place, values));
        // SAFETY: the name is a C string.
        let has_pcntl = unsafe { !sys::cfg_function_handler(c"pcntl_signal".as_ptr()).is_null() };
        if has_pcntl && effective == values {
            role = role.stopping_under(&place.link);
        } else if effective == values && role.stopping_under(&place.link) == Role::Worker {
            role = Role::WithoutPcntl;
        }
        // Messenger's loop may lack the listeners through which it stops. The worker says so once it has met them.
        let is_unproven = Role::of(command, &AT_START) == Role::StayingMessenger && role == Role::Worker;
        let recorded = if is_unproven { Role::StayingMessenger } else { role };
        self.keep(&globals().registry.default_scope()?.store, effective, recorded);
        if frameworks::applies_dotenv(command)
            && let Some(cache) = kept_cache_of(place)
        {
            self.caching.set(Some(Box::new(Caching {
                former_version: kept_cache::version(&cache).unwrap_or_default(),
                cache,
                values: values.fingerprint,
            })));
        }
        IS_COMMAND.set(true);
        static FOLLOW_FORKS: Once = Once::new();
        // Otherwise a child only appears under the id of its parent.
        FOLLOW_FORKS.call_once(|| _ = cfgstore_os::on_fork_in_child(record_fork));
        Ok(role)
    }

    /// Without a record, a command for another `APP_ENV` would look like one from before the link.
    #[cold]
    pub fn decline(&self, values: Values) -> Result {
        self.keep(
            &globals().registry.default_scope()?.store,
            values.with(Fingerprint::NONE),
            Role::Launcher,
        );
        Ok(())
    }

    #[cold]
    fn keep(&self, store: &Rc<Store>, values: Values, role: Role) {
        let record = Record::new(&store.source().socket_dir(), values, role);
        // An older server has no such file, and its successor will read the slot.
        if record.is_err() {
            store.stats.report_variables(values.word());
            self.slot.set(Some((Rc::downgrade(store), 0)));
        }
        self.record.replace(record.ok());
    }

    pub fn with_record(&self, change: impl FnOnce(&mut Record)) {
        if let Ok(Some(record)) = self.record.try_borrow_mut().as_deref_mut() {
            change(record);
        }
    }

    #[inline]
    pub fn end_request(&self) {
        if let Some((store, word)) = self.slot.take()
            && let Some(store) = store.upgrade()
        {
            store.stats.report_variables(word);
        }
        if *SAPI == Sapi::CommandLine {
            self.end_command();
        }
        self.record.take();
    }

    #[cold]
    fn end_command(&self) {
        IS_COMMAND.set(false);
        globals().env.worker.end_command();
        if let Some(caching) = self.caching.take()
            && let Ok(Some(version)) = kept_cache::version(&caching.cache)
            && caching.former_version.as_ref() != Some(&version)
        {
            // Without the note, the cache counts as outdated.
            let _ = kept_cache::note(&caching.cache, &version, caching.values);
        }
    }
}

extern "C" fn record_fork() {
    if IS_COMMAND.get() {
        globals()
            .env
            .usage
            .with_record(|it| it.renew(it.role().of_fork()));
    }
}

fn is_frankenphp_worker() -> bool {
    // SAFETY: the result is null or a variable of the request.
    let server = unsafe { sys::cfg_superglobal(true).as_ref() }.and_then(zval::as_array);
    server.is_some_and(|it| zval::find(it, b"FRANKENPHP_WORKER").is_some())
}

/// Returns the cache of the Laravel application around a script, if its link keeps that.
fn kept_cache_of(place: &Place) -> Option<PathBuf> {
    if !place.link.has(KEEP_CONFIG_CACHE) {
        return None;
    }
    let application = place.path.ancestors().find(|folder| laravel::is_in_use(folder))?;
    place.link.config_cache_in(application)
}

/// Says that the kept cache has these values now, if it is the file that this process has written.
pub fn note_if_kept_cache(place: &Place, written: &Path, values: Values) {
    if let Some(cache) = kept_cache_of(place)
        && is_same(&cache, written)
        && let Ok(Some(version)) = kept_cache::version(&cache)
    {
        // Without the note, the cache counts as outdated.
        let _ = kept_cache::note(&cache, &version, values.fingerprint);
    }
}

/// Such a cache outranks the variables.
#[cold]
fn in_effect(place: &Place, values: Values) -> Values {
    let cached = kept_cache_of(place).and_then(|cache| kept_cache::values(&cache).ok()?);
    cached.map_or(values, |it| values.with(it))
}
