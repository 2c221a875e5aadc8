//! Watches the files that a command opens, so that it cannot mix one site's variables with another site's settings.
//!
//! [`OpenedFiles`] judges each file, and this module obeys: it logs a line, stops the command, or gives it the
//! variables of the site that the file has revealed. A web server never installs this hook.
//!
//! A *site* is one application with its database. A tool such as wp-cli may reveal the site on which it works only by
//! loading its `.env` or `wp-config.php`.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::{CommandState, Decision, FileVerdict, OpenedFiles, PhpCommand, Program};

use super::{Environment, facts, hooks, left_out, sys};
use crate::engine::{current_frame, zval};
use crate::failure::{Result, boundary, ignore_panic};
use crate::module::globals;

/// The watch over one command's files.
#[derive(Default)]
pub struct FileWatch {
    /// Whether `files` is set. The compiler's wrapper asks this for every script.
    pub is_watching: Cell<bool>,
    files: RefCell<Option<OpenedFiles>>,
}

impl FileWatch {
    /// Starts the watch, unless no file can change what the command gets.
    pub fn watch(&self, command: &PhpCommand, decision: &Decision) {
        let files = OpenedFiles::for_command(command, decision);
        self.is_watching.set(files.is_some());
        self.files.replace(files);

        if self.is_watching.get() {
            // Two hooks are needed. opcache's file cache can include a script without opening it, and only the
            // compiler's hook sees that.
            hooks::install_compiler_hooks();
            // SAFETY: a command has one thread, and the extension is never unloaded.
            unsafe { sys::cfg_watch_reads(may_read_file) };
        }
    }
}

/// Returns whether PHP may go on to read a file.
///
/// # Safety
/// `path` must be a C string. This function can bail out.
pub unsafe extern "C" fn may_read_file(path: *const c_char) -> bool {
    let env = &globals().env;
    // SAFETY: the caller guarantees this.
    let file = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()));

    let mut needs_check = false;
    ignore_panic(|| {
        if file.is_absolute()
            && let Some(files) = env.file_watch.files.borrow().as_ref()
        {
            needs_check = files.needs_check(file);
        }
    });
    // `boundary` returns `None` if the check has failed, and has raised that error in PHP.
    !needs_check || boundary(|| env.apply_file_verdict(file)).is_some()
}

impl Environment {
    /// Obeys the verdict about a file that the command is about to read.
    #[cold]
    fn apply_file_verdict(&self, file: &Path) -> Result {
        match self.check_file(file) {
            None | Some(FileVerdict::Proceed) => Ok(()),
            Some(FileVerdict::Log(line)) => left_out::log_error(line),
            Some(FileVerdict::Stop(line)) => left_out::abort_request(line),
            Some(FileVerdict::Decide(decision)) => {
                // Replace the variables of the former decision at once, before the file is read.
                self.drop_table();
                self.set_pending_decision(decision);
                self.load_or_fail()
            }
        }
    }

    /// Collects the command's present state from the engine, and asks for a verdict about a file. Returns `None` if no
    /// command is being watched.
    fn check_file(&self, file: &Path) -> Option<FileVerdict> {
        let command = self.command.borrow().clone()?;
        let decision = self.decision.borrow().clone()?;
        let links = self.links.cached.borrow();
        let stored = self.variable_set().map(|variable_set| variable_set.values());
        // SAFETY: each name is null, or a string that outlasts the running call.
        let [function, class] = unsafe {
            [
                sys::cfg_running_function(),
                sys::cfg_calling_class(current_frame(), sys::DIRECT_CALLER),
            ]
            .map(|name| name.as_ref().map(zval::bytes).unwrap_or_default())
        };

        let state = CommandState {
            command: &command,
            facts: &facts::program_facts(Program::Command(&command), &links),
            decision: &decision,
            stored: &stored.unwrap_or_default(),
            app_envs: &current_app_envs(),
            function: &String::from_utf8_lossy(function),
            class,
        };
        Some(self.file_watch.files.borrow_mut().as_mut()?.check(file, &state))
    }
}

/// Returns `APP_ENV` from `$_SERVER`, `$_ENV` and the process. A script may set it in any of them, and frameworks
/// differ in the one that they prefer.
fn current_app_envs() -> Vec<String> {
    let in_superglobal = |is_server| {
        // SAFETY: the result is null, or a variable of the request.
        let array = zval::as_array(unsafe { sys::cfg_superglobal(is_server).as_ref()? })?;
        let value = zval::as_string(zval::find(array, APP_ENV.as_bytes())?)?;
        Some(String::from_utf8_lossy(zval::bytes(value)).into_owned())
    };
    [
        in_superglobal(sys::SERVER_GLOBAL),
        in_superglobal(sys::ENV_GLOBAL),
        std::env::var(APP_ENV).ok(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
