//! Units of work: the jobs and requests of a process that PHP sees as one long request.
//!
//! Like a web request, each unit reads one revision, is assigned its own groups in gradual releases, and releases its
//! locks at its end.
//!
//! A script marks them with `beginRequest()` and `endRequest()`. FrankenPHP's worker mode also serves many HTTP
//! requests within one PHP request. It calls the `activate` and `deactivate` hooks of the SAPI (PHP's interface to its
//! server) for each, so this file replaces those hooks.

use std::cell::Cell;
use std::ffi::c_int;
use std::sync::{LazyLock, Mutex};

use cfgstore_common::IgnorePoison;
use cfgstore_local::releases::ReleaseMode;
use ext_php_rs::ffi;

use crate::engine::{sapi_name, sys};
use crate::failure::ignore_panic;
use crate::module::globals;
use crate::settings::is_web_request;

#[derive(Clone, Copy, Default, PartialEq)]
enum State {
    /// PHP runs no request on this thread.
    #[default]
    Idle,
    /// PHP's own request is the only unit so far.
    Request,
    /// A worker is between units.
    BetweenUnits,
    /// The script has begun a unit.
    ScriptUnit,
    /// FrankenPHP's worker serves a request.
    ServerUnit,
}

/// The unit of work that this thread is in.
#[derive(Default)]
pub struct UnitOfWork {
    state: Cell<State>,
    /// Set by `endRequest(failed: true)` in a request that the script cannot end.
    reported_failure: Cell<bool>,
}

impl UnitOfWork {
    pub fn begin_php_request(&self) {
        self.state.set(State::Request);
    }

    /// Ends PHP's own request, and returns whether the script has reported a failure in it.
    pub fn end_php_request(&self) -> bool {
        self.state.set(State::Idle);
        self.reported_failure.take()
    }

    /// Returns whether reads stay at the revision of the first one.
    #[inline(always)]
    pub fn stays_at_revision(&self) -> bool {
        globals().settings.revision_per_request.get() || self.state.get() == State::ScriptUnit
    }

    /// Returns `cfgstore.fail_fast`, with "auto" resolved. A queue's worker waits, because it would otherwise fail
    /// all its jobs within seconds.
    pub fn fails_fast(&self) -> bool {
        // RoadRunner sets `RR_MODE` for its workers, and Laravel Octane sets `LARAVEL_OCTANE`.
        static SERVES_HTTP: LazyLock<bool> = LazyLock::new(|| {
            std::env::var_os("RR_MODE").map_or_else(
                || std::env::var_os("LARAVEL_OCTANE").is_some(),
                |mode| mode == "http",
            )
        });
        let automatic = || is_web_request() || (self.state.get() == State::ScriptUnit && *SERVES_HTTP);
        globals().settings.fail_fast.get().unwrap_or_else(automatic)
    }

    /// Returns `cfgstore.release`, with "auto" resolved.
    pub fn release_mode(&self) -> ReleaseMode {
        let automatic = || {
            if self.stays_at_revision() {
                ReleaseMode::Request
            } else {
                ReleaseMode::Off
            }
        };
        globals().settings.release.get().unwrap_or_else(automatic)
    }

    /// Returns whether a request or job runs that keeps its groups in gradual releases to its end, and whose result is
    /// counted.
    pub fn assigns_groups(&self) -> bool {
        match self.state.get() {
            State::Idle | State::BetweenUnits => false,
            State::ScriptUnit | State::ServerUnit => true,
            State::Request => {
                is_web_request() || self.stays_at_revision() || self.release_mode() == ReleaseMode::Request
            }
        }
    }

    /// Implements `beginRequest()`. Frameworks call it under every server. Inside a real web request it does nothing,
    /// because that request already is the unit.
    pub fn begin(&self) {
        match self.state.get() {
            State::Idle | State::ServerUnit => {}
            State::Request if is_web_request() => {}
            _ => self.begin_unit(State::ScriptUnit),
        }
    }

    /// Implements `endRequest()`.
    pub fn end(&self, has_failed: bool) {
        if self.state.get() == State::ScriptUnit {
            self.end_unit(has_failed);
        } else if has_failed && self.assigns_groups() {
            self.reported_failure.set(true);
        }
    }

    /// Begins a unit. Whatever ran before it ends as a success, unless the script has reported a failure.
    fn begin_unit(&self, state: State) {
        let has_failed = false;
        self.end_unit(has_failed);
        self.state.set(state);
        globals().group_assigner.begin();
        globals().stats.begin();
        globals().locks.begin_unit();
    }

    /// Ends the present unit, or the stretch before or between units, and moves to [`State::BetweenUnits`].
    fn end_unit(&self, has_failed: bool) {
        let globals = globals();
        let has_failed = self.reported_failure.take() || has_failed;
        match self.state.get() {
            State::ServerUnit => globals.group_assigner.end(has_failed),
            _ => globals.group_assigner.end_without_response(has_failed),
        }
        let previous = self.state.replace(State::BetweenUnits);
        if matches!(previous, State::ScriptUnit | State::ServerUnit) {
            globals.stats.set_outcome(has_failed);
            globals.stats.end();
            globals.locks.end_unit();
        }
        globals.registry.end_unit();
    }
}

type Hook = Option<unsafe extern "C" fn() -> c_int>;

/// The SAPI's own `activate` and `deactivate`, at the two indexes below.
static ORIGINAL_HOOKS: Mutex<[Hook; 2]> = Mutex::new([None; 2]);
const ACTIVATE: usize = 0;
const DEACTIVATE: usize = 1;

/// Hooks FrankenPHP. It may be called only during module startup.
pub fn install_frankenphp_hooks() {
    if sapi_name() == "frankenphp" {
        // SAFETY: only one thread runs during startup, and PHP copies the SAPI's table again before it restarts.
        let sapi = unsafe { &mut *ffi::ext_php_rs_sapi_module() };
        *ORIGINAL_HOOKS.lock().ignore_poison() = [
            sapi.activate.replace(activate),
            sapi.deactivate.replace(deactivate),
        ];
    }
}

/// Begins a unit for a request of FrankenPHP's worker. PHP also calls this hook before each of its own requests, when
/// the state is still `Idle`. Only a call in another state comes from a worker.
extern "C" fn activate() -> c_int {
    let status = call_original_hook(ACTIVATE);
    ignore_panic(|| {
        let globals = globals();
        if globals.unit.state.get() != State::Idle {
            sys::cfg_reset_exit_status();
            globals.unit.begin_unit(State::ServerUnit);
            let is_serving = true;
            globals.settings.follow_request(is_serving);
        }
    });
    status
}

/// Ends the unit that [`activate`] has begun.
extern "C" fn deactivate() -> c_int {
    ignore_panic(|| {
        let globals = globals();
        if globals.unit.state.get() != State::Idle {
            // A worker outlives an uncaught exception, so the last error may be that of an earlier request.
            let has_failed = sys::cfg_take_failed_status() || sys::cfg_has_fatal_exit_status();
            globals.unit.end_unit(has_failed);
            // The request that started the worker is not counted.
            globals.stats.forget();
            let is_serving = false;
            globals.settings.follow_request(is_serving);
        }
    });
    call_original_hook(DEACTIVATE)
}

fn call_original_hook(index: usize) -> c_int {
    let hook = ORIGINAL_HOOKS.lock().ignore_poison()[index];
    // SAFETY: PHP would have called the hook at this point.
    hook.map_or(sys::SUCCESS, |hook| unsafe { hook() })
}
