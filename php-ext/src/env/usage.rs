//! Records which values of an environment this process has, so that `cfgctl env status` can name those with old ones.
//!
//! A web request writes one packed [`ValuesId`], a hash of the environment's name and values, into its worker's *slot*
//! in shared memory, which costs no system call. A command, and a request without a slot, keeps a [`UsageRecord`]. That
//! is a lock on a file, and so works without the shared memory.
//!
//! With the link's option `keep-config-cache`, Laravel runs on the values in its *kept cache* on disk instead.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::sync::Once;

use cfgstore_link_values::notes::{file_version, kept_cache};
use cfgstore_link_values::{Fingerprint, UsageRecord, ValuesId};
use cfgstore_links::deployment::is_same_file;
use cfgstore_links::frameworks::{self, laravel};
use cfgstore_links::{KEEP_CONFIG_CACHE, LinkedPath, PhpCommand, Role};

use super::declared::VariableSet;
use super::facts::{SAPI, STARTUP_ENV, Sapi};
use super::sys;
use crate::engine::zval;
use crate::failure::Result;
use crate::module::globals;
use crate::read::Store;

/// The id in the slot of a worker that has no values.
const NO_VALUES: u64 = 0;

thread_local! {
    /// Whether this thread runs a linked command. Another extension's thread may fork too, and has none of PHP's
    /// globals.
    static IS_COMMAND: Cell<bool> = const { Cell::new(false) };
}

/// This thread's slot and record for the running request or command.
#[derive(Default)]
pub struct UsageReporter {
    /// The store whose slot shows the request's values, and the id to write there when the request ends.
    slot: Cell<Option<(Weak<Store>, u64)>>,
    record: RefCell<Option<UsageRecord>>,
    /// Set while a command runs that may write the kept cache.
    caching_command: Cell<Option<Box<CachingCommand>>>,
}

/// A command that may write Laravel's own configuration cache.
struct CachingCommand {
    cache: PathBuf,
    /// The version of that file when the command started.
    previous_version: Option<String>,
    /// The values that a new cache will have.
    values: Fingerprint,
}

impl UsageReporter {
    /// Records the values of a web request. `has_setting` says whether its link is the pool's `cfgstore.environment`.
    #[inline]
    pub fn begin_request(
        &self,
        linked_path: &LinkedPath,
        variable_set: &VariableSet,
        has_setting: bool,
    ) -> Result {
        let store = &globals().registry.scope_of_default_store()?.store;
        let values = variable_set.values_id;

        // The script of a FrankenPHP worker is one endless request, which keeps its values like a command.
        if *SAPI == Sapi::FrankenPhp && is_frankenphp_worker() {
            let role = if linked_path.path.ends_with(laravel::FRANKENPHP_SCRIPT) {
                Role::Octane
            } else {
                Role::FrankenPhp
            };
            self.create_record(store, values_in_effect(linked_path, values), role);
            return Ok(());
        }

        // Choose the id that the slot shows between requests. A pool with `cfgstore.environment` keeps naming its
        // environment, because it is not in the file of links, and the server would not know of it otherwise.
        let idle_id = if has_setting {
            values.with_fingerprint(Fingerprint::NONE).pack()
        } else {
            NO_VALUES
        };
        self.slot.set(Some((Rc::downgrade(store), idle_id)));
        // A request that runs on the host's saved copy, as during an outage, uses a record instead of the slot.
        let is_in_slot = !variable_set.is_saved && store.stats.report_variables(values.pack());
        if !is_in_slot {
            self.create_record(store, values, Role::Request);
        }
        Ok(())
    }

    /// Records the values of a command, and returns its role.
    #[cold]
    pub fn begin_command(
        &self,
        linked_path: &LinkedPath,
        command: &PhpCommand,
        values: ValuesId,
    ) -> Result<Role> {
        let base_role = Role::of(command, &STARTUP_ENV);
        let effective = values_in_effect(linked_path, values);

        // A worker restarts by itself only if no outdated cache would give its successor old values. Laravel's also
        // needs pcntl.
        // SAFETY: the name is a C string.
        let has_pcntl = unsafe { !sys::cfg_function_handler(c"pcntl_signal".as_ptr()).is_null() };
        let has_outdated_cache = effective != values;
        let role = if has_outdated_cache {
            base_role
        } else if has_pcntl || base_role == Role::ManualRestartMessenger {
            base_role.with_auto_restart(&linked_path.link)
        } else if base_role.with_auto_restart(&linked_path.link) == Role::Worker {
            Role::WithoutPcntl
        } else {
            base_role
        };

        self.create_record(
            &globals().registry.scope_of_default_store()?.store,
            effective,
            role,
        );

        // If this command may build the kept cache, remember that file's version. `end_command` sees from it whether
        // the cache was rebuilt, and then records the values in it.
        if frameworks::applies_dotenv(command)
            && let Some(cache) = kept_cache_path(linked_path)
        {
            self.caching_command.set(Some(Box::new(CachingCommand {
                previous_version: file_version(&cache).ok(),
                cache,
                values: values.fingerprint,
            })));
        }

        // A forked child needs a record of its own, or it would only appear under the id of its parent.
        IS_COMMAND.set(true);
        static REGISTER_FORK_HANDLER: Once = Once::new();
        REGISTER_FORK_HANDLER.call_once(|| _ = cfgstore_os::on_fork_in_child(renew_record_after_fork));
        Ok(role)
    }

    /// Records that a command has no values, because it asks for another `APP_ENV`. Without a record, it would look
    /// like a command from before the link. It gets the role of a launcher, which the status does not count as a user
    /// of the values.
    #[cold]
    pub fn record_without_values(&self, values: ValuesId) -> Result {
        self.create_record(
            &globals().registry.scope_of_default_store()?.store,
            values.with_fingerprint(Fingerprint::NONE),
            Role::Launcher,
        );
        Ok(())
    }

    /// Keeps a record of these values until the request or command ends.
    #[cold]
    fn create_record(&self, store: &Rc<Store>, values: ValuesId, role: Role) {
        let record = UsageRecord::new(&store.source().socket_dir(), values, role);
        // The server may have been unable to create the file for records, as on a full disk. The slot serves instead.
        if record.is_err() {
            store.stats.report_variables(values.pack());
            self.slot.set(Some((Rc::downgrade(store), NO_VALUES)));
        }
        self.record.replace(record.ok());
    }

    /// Changes the process's record, if it has one.
    pub fn with_record(&self, change: impl FnOnce(&mut UsageRecord)) {
        if let Ok(Some(record)) = self.record.try_borrow_mut().as_deref_mut() {
            change(record);
        }
    }

    pub fn drop_record(&self) {
        self.record.take();
    }

    #[inline]
    pub fn end_request(&self) {
        if let Some((store, packed_id)) = self.slot.take()
            && let Some(store) = store.upgrade()
        {
            store.stats.report_variables(packed_id);
        }
        if *SAPI == Sapi::CommandLine {
            self.end_command();
        }
        self.drop_record();
    }

    #[cold]
    fn end_command(&self) {
        IS_COMMAND.set(false);
        globals().env.worker.end_command();
        if let Some(caching_command) = self.caching_command.take()
            && file_version(&caching_command.cache).ok() != caching_command.previous_version
        {
            note_cached_values(&caching_command.cache, caching_command.values);
        }
    }
}

/// Runs in the child after a fork.
extern "C" fn renew_record_after_fork() {
    if IS_COMMAND.get() {
        globals()
            .env
            .usage
            .with_record(|record| record.relock_as(record.role().for_forked_child()));
    }
}

/// Returns whether the script runs in FrankenPHP's worker mode.
fn is_frankenphp_worker() -> bool {
    // SAFETY: the result is null or a variable of the request.
    let server = unsafe { sys::cfg_superglobal(sys::SERVER_GLOBAL).as_ref() }.and_then(zval::as_array);
    server.is_some_and(|variables| zval::find(variables, b"FRANKENPHP_WORKER").is_some())
}

/// Returns the cache of the Laravel application around a script, if its link keeps that.
fn kept_cache_path(linked_path: &LinkedPath) -> Option<PathBuf> {
    if !linked_path.link.has_option(KEEP_CONFIG_CACHE) {
        return None;
    }
    let application = linked_path
        .path
        .ancestors()
        .find(|folder| laravel::is_in_use(folder))?;
    linked_path.link.config_cache_in(application)
}

/// Records that the kept cache now has these values, if it is the file that this process has `written`.
pub fn record_if_kept_cache(linked_path: &LinkedPath, written: &Path, values: ValuesId) {
    if let Some(cache) = kept_cache_path(linked_path)
        && is_same_file(&cache, written)
    {
        note_cached_values(&cache, values.fingerprint);
    }
}

/// Notes that a kept cache was just built from the `stored` values, unless the edits of a settings page have replaced some.
fn note_cached_values(cache: &Path, stored: Fingerprint) {
    let has_edits = globals().env.applied_edits.is_any_applied();
    let values = if has_edits { Fingerprint::UNKNOWN } else { stored };
    // Without the note, the cache counts as outdated.
    let _ = kept_cache::write_fingerprint(cache, values);
}

/// Returns the values with which the application really runs. A cache that its link keeps outranks the variables.
#[cold]
fn values_in_effect(linked_path: &LinkedPath, values: ValuesId) -> ValuesId {
    let cached = kept_cache_path(linked_path).and_then(|cache| kept_cache::read_fingerprint(&cache).ok()?);
    cached.map_or(values, |fingerprint| values.with_fingerprint(fingerprint))
}
