//! Gives a request its environment variables from the store. They have one of two sources:
//!
//! - the documents whose keys the setting `cfgstore.env` lists, or else
//! - a *link*, which gives a named set of variables to the scripts in a directory. The setting `cfgstore.environment`
//!   acts as a link of every script.
//!
//! The variables live in one array of the request, which `hooks` lays over `getenv()`, `$_ENV` and `$_SERVER`. They
//! stay out of the process's environment, which threads and later requests share.
//!
//! The variables are read when the request compiles its first script, and not at its startup, for two reasons. An error
//! during startup would end the whole worker. And php-fpm's ping page, which runs no script, would count as a healthy
//! request in a gradual release, which tries new values on some requests first.

mod applied_edits;
mod cache;
mod children;
mod config_cache;
mod container;
mod declared;
mod edited_file;
mod edits;
mod expanded;
mod facts;
mod hooks;
mod host_files;
mod inherited;
mod left_out;
mod linked;
mod links;
mod notes;
mod opened;
mod restart;
mod run;
mod succession;
mod supervision;
mod sys;
mod usage;
mod user_ini;
mod wording;
mod worker;

use std::cell::{Cell, RefCell};
use std::ffi::{c_int, c_void};
use std::rc::Rc;
use std::sync::atomic::Ordering;

use cfgstore_links::{Decision, PhpCommand, log_line};
use ext_php_rs::ffi::{self, zend_ini_entry};
use ext_php_rs::types::{ZendHashTable, ZendStr, Zval};

use crate::api::exceptions;
use crate::engine::sys::{
    FAILURE, INI_STAGE_DEACTIVATE, INI_STAGE_HTACCESS, INI_STAGE_SHUTDOWN, SUCCESS, cfg_is_preload_request,
};
use crate::engine::{protect, zval};
use crate::failure::{Failure, Result, ignore_panic, invalid};
use crate::module::globals;
use crate::settings::{is_by_application, name_and_value, parse_switch};

pub use hooks::startup;

/// The settings and variables of one thread.
#[derive(Default)]
pub struct Environment {
    /// The setting `cfgstore.env`: the keys of the documents that hold the variables.
    document_keys: RefCell<String>,
    /// The setting `cfgstore.env_allow`: the names that a request may get.
    allowed: RefCell<String>,
    /// The setting `cfgstore.env_children`, or `None` if its value is invalid.
    passes_to_children: Cell<Option<bool>>,
    /// Whether this worker has removed the variables that a linked parent has passed on.
    has_removed_inherited: Cell<bool>,
    /// Whether the request's FastCGI parameters have tried to change one of these settings.
    has_fastcgi_setting: Cell<bool>,
    /// Whether the request's `.user.ini`, `.htaccess` or FastCGI parameters have tried to choose the store. See
    /// [`Environment::refuses_store_setting`].
    is_store_overridden: Cell<bool>,
    /// Whether any request has chosen the store with FastCGI parameters. It is never cleared, because php-fpm keeps
    /// such a setting for the requests of other sites.
    is_store_overridden_for_good: Cell<bool>,
    /// Whether the request must still read its variables.
    is_load_pending: Cell<bool>,
    /// The request's variables, or null. Nothing else refers to this array.
    table: Cell<*mut ZendHashTable>,
    /// `None` if no link can concern the request.
    decision: RefCell<Option<Rc<Decision>>>,
    /// `None` in a web server.
    command: RefCell<Option<Rc<PhpCommand>>>,
    /// The linked variables as the request got them, whatever it has set since.
    variable_set: RefCell<Option<Rc<declared::VariableSet>>>,
    /// The same without the edits of the application's settings page.
    stored_set: RefCell<Option<Rc<declared::VariableSet>>>,
    /// Knows those edits.
    applied_edits: applied_edits::EditCache,
    /// The host's links.
    links: links::HostLinks,
    /// Checks the settings files that a command opens.
    file_watch: opened::FileWatch,
    /// The cache of the links' variables.
    environment_cache: declared::EnvironmentCache,
    /// Replaces Laravel's configuration cache.
    config_cache: config_cache::ConfigCache,
    /// Publishes which values this process has.
    usage: usage::UsageReporter,
    /// Reports served requests to the host's status.
    notes: notes::Notes,
    /// Notices writes to dotenv files.
    edits: edits::EditTracker,
    /// Restarts a queue worker after a change.
    worker: worker::WorkerMonitor,
    /// The cache of the variables of `cfgstore.env`.
    document_cache: cache::DocumentCache,
    /// Passes the variables on to child processes.
    children: children::ChildEnviron,
}

/// A mistake in PHP's configuration, because of which a request must not get its variables. `wording` has the messages.
#[derive(Clone, Copy)]
enum Misconfiguration {
    /// FastCGI parameters have tried to choose the variables.
    SetByFastcgi,
    /// A site's own files or parameters have tried to choose the store.
    StoreChosenByRequest,
    /// Only one pool loads the extension, so PHP's functions are not wrapped.
    LoadedTooLate,
    /// `cfgstore.env_children` is neither on nor off.
    InvalidChildrenSetting,
    /// `cfgstore.env_children` is on in a PHP with threads.
    ChildrenWithThreads,
}

impl Environment {
    /// Finds out whether the request gets variables. They are read later, when it compiles its first script.
    #[inline]
    pub fn begin_request(&self) {
        // A background build of Laravel's configuration gets its variables from its parent, and needs no decision.
        if self.config_cache.builder().is_some() {
            self.is_load_pending.set(true);
            return hooks::install_compiler_hooks();
        }

        // A refused FastCGI setting counts too, so that the request goes on to `load`, and fails there with a message.
        let has_documents = !self.document_keys.borrow().is_empty() || self.has_fastcgi_setting.get();
        // Stop here if nothing can give variables. opcache's preload script gets none either, because all pools would
        // inherit them.
        if !(has_documents || self.may_be_linked()) || cfg_is_preload_request() {
            return;
        }

        // A container's entrypoint has passed the stored variables on to the web server. A worker drops them at its
        // first request, while the master keeps them for its own configuration.
        if !ext_php_rs::PHP_ZTS && !self.has_removed_inherited.get() {
            self.has_removed_inherited.set(true);
            if !facts::is_cli_or_cli_server() {
                user_ini::capture_startup_values();
                let has_own_source = has_documents || self.links.has_setting();
                inherited::remove_inherited(has_own_source);
            }
        }

        if has_documents {
            self.is_load_pending.set(true);
            hooks::install_compiler_hooks();
        } else {
            self.decide_by_links();
        }
    }

    /// Rereads the links if that is due, and returns whether any link could concern this PHP. That includes the
    /// `cfgstore.environment` of a command's parent.
    #[inline]
    fn may_be_linked(&self) -> bool {
        self.links.reload_if_due();
        !self.links.cached.borrow().is_empty()
            || (facts::STARTUP_ENV.parent_link.is_some() && facts::is_cli_or_cli_server())
    }

    /// Runs after the script, before PHP frees its resources.
    #[inline]
    pub fn end_script(&self) {
        self.worker.end_script();
    }

    /// Runs after all PHP code.
    #[inline]
    pub fn end_request(&self) {
        self.is_load_pending.set(false);
        self.has_fastcgi_setting.set(false);
        self.is_store_overridden.set(false);

        self.edits.end_request();
        self.config_cache.folder.clear();
        if self.decision.take().is_some() {
            self.worker.retry_if_failed();
            self.variable_set.take();
            self.stored_set.take();
            self.applied_edits.end_request();
            self.config_cache.end_request();
            self.usage.end_request();
        }
        self.drop_table();
    }

    /// Frees the request's variables.
    #[inline]
    fn drop_table(&self) {
        let table = self.table.take();
        if !table.is_null() {
            self.children.restore_environ();
            // SAFETY: this is the only reference, and request memory still exists.
            unsafe { ffi::zend_array_destroy(table) };
        }
    }

    /// Records a change of a setting that selects the store or the login, and returns whether it must be refused.
    ///
    /// A site's own files and parameters must not choose the store, because they would so choose their variables. The
    /// change is refused at once if a source of variables is set already. But Apache may set `cfgstore.env` only
    /// afterwards, so the attempt is remembered in any case, and [`Environment::load`] then fails.
    pub fn refuses_store_setting(&self, entry: &zend_ini_entry, stage: c_int) -> bool {
        let is_by_request = stage == INI_STAGE_HTACCESS || sys::cfg_is_fastcgi_change(entry, stage);
        // Forget the attempt when the setting is undone. Waiting for `end_request` would not do, because Apache also
        // applies and undoes a directory's settings for a static file, for which no PHP request runs.
        let is_undone = matches!(stage, INI_STAGE_DEACTIVATE | INI_STAGE_SHUTDOWN);
        self.is_store_overridden
            .set(is_by_request || (self.is_store_overridden.get() && !is_undone));

        let is_refused =
            is_by_request && (!self.document_keys.borrow().is_empty() || self.links.has_setting());
        // php-fpm never undoes an accepted FastCGI setting.
        if !is_refused && sys::cfg_is_fastcgi_change(entry, stage) {
            self.is_store_overridden_for_good.set(true);
        }
        is_refused
    }

    /// Reads the variables. It ends the request on failure, because an application's defaults could select another
    /// database.
    fn load_or_fail(&self) -> Result {
        // Clear `is_load_pending` first, because a tracing extension may compile code during the read, which must not
        // start a second read. Set it again after a failure, because such an extension may swallow the error, and the
        // next script must then fail too.
        self.is_load_pending.set(false);
        let result = self.load();
        self.is_load_pending.set(result.is_err());
        let Err(Failure::Store(error)) = result else {
            return result;
        };

        let message = if let Some(linked_path) = self.granted_path() {
            // Count the failure in the statistics. If only the users of one access rule lack an encryption key, the
            // host looks healthy, and this count is the cluster's only sign of the problem.
            crate::stats::count_exception(exceptions::class_name(error.kind));
            log_line(
                &format!("link to {}: {}", linked_path.link.environment(), error.message),
                "",
            )
        } else if self.decision.borrow().is_some() {
            log_line(&error.message, "")
        } else {
            format!("cfgstore.env: {}", error.message)
        };
        left_out::abort_request(message)
    }

    /// Returns the first mistake in PHP's configuration, if there is one.
    #[inline]
    fn misconfiguration(&self) -> Option<Misconfiguration> {
        if self.has_fastcgi_setting.get() {
            return Some(Misconfiguration::SetByFastcgi);
        }
        if self.is_store_overridden.get() || self.is_store_overridden_for_good.get() {
            return Some(Misconfiguration::StoreChosenByRequest);
        }
        if !hooks::ARE_FUNCTIONS_WRAPPED.load(Ordering::Relaxed) {
            return Some(Misconfiguration::LoadedTooLate);
        }
        match self.passes_to_children.get() {
            None => Some(Misconfiguration::InvalidChildrenSetting),
            Some(true) if ext_php_rs::PHP_ZTS => Some(Misconfiguration::ChildrenWithThreads),
            Some(_) => None,
        }
    }

    /// Reads the variables from their source, and adds them to `$_SERVER` and `$_ENV`.
    fn load(&self) -> Result {
        if let Some(problem) = self.misconfiguration() {
            return Err(invalid(problem.message()));
        }

        if self.table.get().is_null() {
            let document_keys = self.document_keys.borrow().clone();
            let allowed = self.allowed.borrow().clone();
            let decision = self.decision.borrow().clone();
            let table = match (decision, self.config_cache.builder()) {
                (Some(decision), _) => self.load_linked_variables(&decision, &allowed)?,
                (None, Some(builder)) => builder.variables()?,
                (None, None) => self.document_cache.read(&document_keys, &allowed)?,
            };
            self.table.set(table);

            if inherited::must_hide_inherited() && !self.table.get().is_null() {
                // SAFETY: these are the request's variables.
                unsafe { inherited::hide_inherited(self.table.get())? };
            }
        }

        // SAFETY: each pointer is null or a variable of the request.
        protect(|| unsafe {
            self.add_variables_to(sys::cfg_superglobal(sys::SERVER_GLOBAL));
            self.add_variables_to(sys::cfg_superglobal(sys::ENV_GLOBAL));
        })
    }

    /// Adds the variables to `value` if that is an array.
    ///
    /// # Safety
    /// `value` must be null or writable. This function can bail out.
    unsafe fn add_variables_to(&self, value: *mut Zval) {
        let table = self.table.get();
        // SAFETY: the caller guarantees `value`, and it holds an array once it was merged.
        unsafe {
            if table.is_null() {
                return;
            }
            let is_array = merge_into_array(value, table);
            // With threads, the table has `false` for each inherited variable that the request must not see.
            if is_array && inherited::must_hide_inherited() {
                sys::cfg_remove_hidden(value, table);
            }
        }
    }
}

/// Copies the entries of `table` into `value`, and returns whether that is an array.
///
/// # Safety
/// `value` must be null or writable, and `table` an array. This function can bail out.
#[inline]
unsafe fn merge_into_array(value: *mut Zval, table: *mut ZendHashTable) -> bool {
    // SAFETY: the caller guarantees both pointers.
    unsafe {
        match value.as_ref().and_then(zval::as_array) {
            None => return false,
            // An empty array is replaced instead of filled. The engine shares it, and php-fpm would use a filled one in
            // place of the request's parameters.
            Some(array) if array.nNumOfElements == 0 => sys::cfg_replace_with_copy(value, table),
            Some(_) => sys::zend_hash_copy(
                sys::cfg_reserve(value, (*table).nNumOfElements),
                table,
                sys::zval_add_ref,
            ),
        }
    }
    true
}

/// The engine calls this when one of the settings about variables changes. Only an administrator may change them.
///
/// Any value is stored. An invalid one fails on use, because the default would hide the mistake.
pub unsafe extern "C" fn on_modify(
    entry: *mut zend_ini_entry,
    value: *mut ZendStr,
    _: *mut c_void,
    _: *mut c_void,
    _: *mut c_void,
    stage: c_int,
) -> c_int {
    let env = &globals().env;
    // SAFETY: the engine passes a registered entry, and a string or null.
    let (name, value) = unsafe { name_and_value(entry, value) };
    // SAFETY: the engine passes a registered entry.
    let is_fastcgi = sys::cfg_is_fastcgi_change(unsafe { &*entry }, stage);
    if is_fastcgi {
        env.has_fastcgi_setting.set(true);
    }
    if is_fastcgi || is_by_application(stage) {
        return FAILURE;
    }

    ignore_panic(|| match name {
        b"cfgstore.env" => *env.document_keys.borrow_mut() = String::from_utf8_lossy(value).into(),
        b"cfgstore.environment" => env
            .links
            .cached
            .borrow_mut()
            .set_ini_setting(&String::from_utf8_lossy(value)),
        b"cfgstore.env_allow" => *env.allowed.borrow_mut() = String::from_utf8_lossy(value).into(),
        // The only other setting is `cfgstore.env_children`.
        _ => env.passes_to_children.set(parse_switch(value).ok()),
    });
    SUCCESS
}
