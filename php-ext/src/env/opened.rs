//! Shows the files that a command opens to [`Loads`], and obeys its answers. A web server never installs this hook.

use std::cell::{Cell, RefCell};
use std::ffi::{CStr, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::{Command, Decision, Loaded, Loads, Program, Running};

use super::{Environment, facts, hooks, left_out, sys};
use crate::engine::{current_frame, zval};
use crate::failure::{Result, boundary, ignore_panic};
use crate::module::globals;

#[derive(Default)]
pub struct Opened {
    pub is_watching: Cell<bool>,
    loads: RefCell<Option<Loads>>,
}

impl Opened {
    pub fn watch(&self, command: &Command, decision: &Decision) {
        let loads = Loads::of(command, decision);
        self.is_watching.set(loads.is_some());
        self.loads.replace(loads);
        if self.is_watching.get() {
            // With opcache's file cache, only the compiler hears of an included script.
            hooks::install();
            // SAFETY: a command has one thread, and the extension is never unloaded.
            unsafe { sys::cfg_watch_reads(may_read) };
        }
    }
}

/// Returns whether PHP may go on to read a file.
///
/// # Safety
/// `path` must be a C string. This function can bail out.
pub unsafe extern "C" fn may_read(path: *const c_char) -> bool {
    let env = &globals().env;
    // SAFETY: the caller guarantees this.
    let file = Path::new(OsStr::from_bytes(unsafe { CStr::from_ptr(path) }.to_bytes()));
    let mut is_concerned = false;
    ignore_panic(|| {
        is_concerned = file.is_absolute()
            && env
                .opened
                .loads
                .borrow()
                .as_ref()
                .is_some_and(|it| it.concerns(file));
    });
    !is_concerned || boundary(|| env.before_reading(file)).is_some()
}

impl Environment {
    #[cold]
    fn before_reading(&self, file: &Path) -> Result {
        match self.check_file(file) {
            None | Some(Loaded::Proceed) => Ok(()),
            Some(Loaded::Log(line)) => left_out::write(line),
            Some(Loaded::Stop(line)) => left_out::stop(line),
            Some(Loaded::Decide(decision)) => {
                self.drop_table();
                self.follow(decision);
                self.load_or_fail()
            }
        }
    }

    fn check_file(&self, file: &Path) -> Option<Loaded> {
        let command = self.command.borrow().clone()?;
        let decision = self.decision.borrow().clone()?;
        let links = self.links.known.borrow();
        let stored = self.variant().map(|variant| variant.values());
        // SAFETY: each name is null, or a string that outlasts the running call.
        let [function, class] = unsafe {
            [
                sys::cfg_running_function(),
                sys::cfg_calling_class(current_frame(), 1),
            ]
            .map(|it| it.as_ref().map(zval::bytes).unwrap_or_default())
        };
        let running = Running {
            command: &command,
            facts: &facts::of(Program::Command(&command), &links),
            decision: &decision,
            stored: &stored.unwrap_or_default(),
            app_envs: &present_app_envs(),
            function: &String::from_utf8_lossy(function),
            class,
        };
        Some(self.opened.loads.borrow_mut().as_mut()?.check(file, &running))
    }
}

/// A script may set it in any of three places, and frameworks differ in the one that they prefer.
fn present_app_envs() -> Vec<String> {
    let in_superglobal = |is_server| {
        // SAFETY: the result is null, or a variable of the request.
        let array = zval::as_array(unsafe { sys::cfg_superglobal(is_server).as_ref()? })?;
        let value = zval::as_string(zval::find(array, APP_ENV.as_bytes())?)?;
        Some(String::from_utf8_lossy(zval::bytes(value)).into_owned())
    };
    [
        in_superglobal(true),
        in_superglobal(false),
        std::env::var(APP_ENV).ok(),
    ]
    .into_iter()
    .flatten()
    .collect()
}
