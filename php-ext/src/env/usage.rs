//! Records which values of an environment this process has, so that `cfgctl env status` can name those with old ones.
//!
//! A web request writes one *word*, a hash of the environment's name and values, into its worker's *slot* in shared
//! memory, which costs no system call. A command, and a request without a slot, keeps a [`Record`]. That is a lock on a
//! file, and so works without the shared memory.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. With the option `keep-config-cache`, Laravel runs on the values in its *kept cache* on disk instead.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Once;

use cfgstore_link_usage::{Fingerprint, Record, ValuesId, kept_cache};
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

/// The word in the slot of a worker that has no values.
const NO_VALUES: u64 = 0;

thread_local! {
    /// Whether this thread runs a linked command. Another extension's thread may fork too, and has none of PHP's
    /// globals.
    static IS_COMMAND: Cell<bool> = const { Cell::new(false) };
}

/// This thread's slot and record for the running request or command.
#[derive(Default)]
pub struct Usage {
    /// The store whose slot shows the request's values, and the word to write there when the request ends.
    slot: Cell<Option<(Weak<Store>, u64)>>,
    record: RefCell<Option<Record>>,
    /// Set while a command runs that may write the kept cache.
    caching: Cell<Option<Box<CachingCommand>>>,
}

/// A command that may write Laravel's own configuration cache.
struct CachingCommand {
    cache: PathBuf,
    /// The version of that file when the command started.
    former_version: Option<String>,
    /// The values that a new cache will have.
    values: Fingerprint,
}

impl Usage {
    /// Records the values of a web request. `has_setting` says whether its link is the pool's `cfgstore.environment`.
    #[inline]
    pub fn begin_request(&self, place: &Place, variant: &Variant, has_setting: bool) -> Result {
        let store = &globals().registry.default_scope()?.store;
        let values = variant.recorded;

        // The script of a FrankenPHP worker is one endless request, which keeps its values like a command.
        if *SAPI == Sapi::FrankenPhp && is_frankenphp_worker() {
            let role = if place.path.ends_with(laravel::FRANKENPHP_SCRIPT) {
                Role::Octane
            } else {
                Role::FrankenPhp
            };
            self.keep_record(store, values_in_effect(place, values), role);
            return Ok(());
        }

        // Choose the word that the slot shows between requests. A pool with `cfgstore.environment` keeps naming its
        // environment, because it is not in the file of links, and the server would not know of it otherwise.
        let word_afterwards = if has_setting {
            values.with(Fingerprint::NONE).word()
        } else {
            NO_VALUES
        };
        self.slot.set(Some((Rc::downgrade(store), word_afterwards)));
        // A request that runs on the host's saved copy, as during an outage, uses a record instead of the slot.
        let is_in_slot = !variant.is_saved && store.stats.report_variables(values.word());
        if !is_in_slot {
            self.keep_record(store, values, Role::Request);
        }
        Ok(())
    }

    /// Records the values of a command, and returns its role.
    #[cold]
    pub fn begin_command(&self, place: &Place, command: &Command, values: ValuesId) -> Result<Role> {
        let plain_role = Role::of(command, &AT_START);
        let effective = values_in_effect(place, values);

        // A worker stops by itself only with pcntl, and only if no outdated cache would give its successor old values.
        // SAFETY: the name is a C string.
        let has_pcntl = unsafe { !sys::cfg_function_handler(c"pcntl_signal".as_ptr()).is_null() };
        let has_outdated_cache = effective != values;
        let role = if has_outdated_cache {
            plain_role
        } else if has_pcntl {
            plain_role.stopping_under(&place.link)
        } else if plain_role.stopping_under(&place.link) == Role::Worker {
            Role::WithoutPcntl
        } else {
            plain_role
        };

        // Symfony's Messenger may lack the listeners through which it stops on SIGTERM. So it is recorded as a worker
        // that stays, until `worker.rs` has seen that it handles the signal.
        let is_unproven = plain_role == Role::StayingMessenger && role == Role::Worker;
        let recorded_role = if is_unproven { Role::StayingMessenger } else { role };
        self.keep_record(
            &globals().registry.default_scope()?.store,
            effective,
            recorded_role,
        );

        // If this command may build the kept cache, remember that file's version. `end_command` sees from it whether
        // the cache was rebuilt, and then records the values in it.
        if frameworks::applies_dotenv(command)
            && let Some(cache) = kept_cache_of(place)
        {
            self.caching.set(Some(Box::new(CachingCommand {
                former_version: kept_cache::version(&cache).unwrap_or_default(),
                cache,
                values: values.fingerprint,
            })));
        }

        // A forked child needs a record of its own, or it would only appear under the id of its parent.
        IS_COMMAND.set(true);
        static FOLLOW_FORKS: Once = Once::new();
        FOLLOW_FORKS.call_once(|| _ = cfgstore_os::on_fork_in_child(record_fork));
        Ok(role)
    }

    /// Records that a command has no values, because it asks for another `APP_ENV`. Without a record, it would look
    /// like a command from before the link. It gets the role of a launcher, which the status does not count as a user
    /// of the values.
    #[cold]
    pub fn decline(&self, values: ValuesId) -> Result {
        self.keep_record(
            &globals().registry.default_scope()?.store,
            values.with(Fingerprint::NONE),
            Role::Launcher,
        );
        Ok(())
    }

    /// Keeps a record of these values until the request or command ends.
    #[cold]
    fn keep_record(&self, store: &Rc<Store>, values: ValuesId, role: Role) {
        let record = Record::new(&store.source().socket_dir(), values, role);
        // An older server has no file for records. The slot serves instead, which the server reads after its upgrade.
        if record.is_err() {
            store.stats.report_variables(values.word());
            self.slot.set(Some((Rc::downgrade(store), NO_VALUES)));
        }
        self.record.replace(record.ok());
    }

    /// Changes the process's record, if it has one.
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

/// Runs in the child after a fork.
extern "C" fn record_fork() {
    if IS_COMMAND.get() {
        globals()
            .env
            .usage
            .with_record(|record| record.renew(record.role().of_fork()));
    }
}

/// Returns whether the script runs in FrankenPHP's worker mode.
fn is_frankenphp_worker() -> bool {
    // SAFETY: the result is null or a variable of the request.
    let server = unsafe { sys::cfg_superglobal(sys::SERVER_GLOBAL).as_ref() }.and_then(zval::as_array);
    server.is_some_and(|variables| zval::find(variables, b"FRANKENPHP_WORKER").is_some())
}

/// Returns the cache of the Laravel application around a script, if its link keeps that.
fn kept_cache_of(place: &Place) -> Option<PathBuf> {
    if !place.link.has(KEEP_CONFIG_CACHE) {
        return None;
    }
    let application = place.path.ancestors().find(|folder| laravel::is_in_use(folder))?;
    place.link.config_cache_in(application)
}

/// Records that the kept cache now has these values, if it is the file that this process has `written`.
pub fn note_if_kept_cache(place: &Place, written: &Path, values: ValuesId) {
    if let Some(cache) = kept_cache_of(place)
        && is_same(&cache, written)
        && let Ok(Some(version)) = kept_cache::version(&cache)
    {
        // Without the note, the cache counts as outdated.
        let _ = kept_cache::note(&cache, &version, values.fingerprint);
    }
}

/// Returns the values with which the application really runs. A cache that its link keeps outranks the variables.
#[cold]
fn values_in_effect(place: &Place, values: ValuesId) -> ValuesId {
    let cached = kept_cache_of(place).and_then(|cache| kept_cache::values(&cache).ok()?);
    cached.map_or(values, |fingerprint| values.with(fingerprint))
}
