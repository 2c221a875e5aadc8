//! The module entry, and the life cycle of processes, threads and requests.

use std::ffi::CStr;
use std::ptr;

use ext_php_rs::builders::ModuleBuilder;
use ext_php_rs::ffi::_zend_module_dep;
use ext_php_rs::internal::startup_guard;
use ext_php_rs::zend::{ModuleEntry, ModuleGlobal, ModuleGlobals, StaticModuleEntry};

use crate::api::{self, lock::RequestLocks};
use crate::engine::sys::{self, SUCCESS};
use crate::env::{self, Environment};
use crate::failure::ignore_panic;
use crate::interrupts::InterruptState;
use crate::read::{GroupAssigner, Registry, share_values, use_vdso_clock};
use crate::settings::{self, Settings};
use crate::stats::RequestStats;
use crate::trace::TraceState;
use crate::unit::{self, UnitOfWork};

/// The state of one PHP thread.
#[derive(Default)]
pub struct Globals {
    pub settings: Settings,
    pub registry: Registry,
    pub env: Environment,
    pub group_assigner: GroupAssigner,
    pub locks: RequestLocks,
    pub interrupts: InterruptState,
    pub stats: RequestStats,
    pub trace: TraceState,
    pub unit: UnitOfWork,
}

impl ModuleGlobal for Globals {
    /// PHP may call this on another thread, so no destructor may use [`globals`].
    fn gshutdown(&mut self) {
        ignore_panic(|| self.registry.close());
    }
}

static GLOBALS: ModuleGlobals<Globals> = ModuleGlobals::new();

/// Returns the state of the current thread.
#[inline(always)]
pub fn globals() -> &'static Globals {
    GLOBALS.get()
}

const fn required(name: &'static CStr) -> _zend_module_dep {
    _zend_module_dep {
        name: name.as_ptr(),
        type_: sys::MODULE_DEP_REQUIRED,
        ..END
    }
}

const END: _zend_module_dep = _zend_module_dep {
    name: ptr::null(),
    rel: ptr::null(),
    version: ptr::null(),
    type_: 0,
};
const DEPENDENCIES: &[_zend_module_dep] = &[required(c"json"), required(c"spl"), END];

/// Returns the module entry. PHP calls this function when it loads the extension.
///
/// `#[php_module]` cannot declare dependencies, and without them SPL may start after this module.
#[cfg_attr(not(test), unsafe(no_mangle))]
pub extern "C" fn get_module() -> *mut ModuleEntry {
    static ENTRY: StaticModuleEntry = StaticModuleEntry::new();
    ENTRY.get_or_init(|| {
        // SAFETY: no other code of this library has run yet.
        unsafe { sys::cfg_bind_environ() };
        let (mut entry, _, allocations): (ModuleEntry, _, _) =
            ModuleBuilder::new("cfgstore", env!("CARGO_PKG_VERSION"))
                .globals(&GLOBALS)
                .function(api::getters::cfgstore_get())
                .startup_function(startup)
                .shutdown_function(shutdown)
                .request_startup_function(request_startup)
                .request_shutdown_function(request_shutdown)
                .post_deactivate_function(after_request)
                .info_function(crate::info::print)
                .try_into()
                .expect("the constant names above are valid");
        entry.deps = DEPENDENCIES.as_ptr();
        (entry, allocations)
    })
}

/// Runs once per process, and again when Apache reloads. It must leave no connection or file open.
extern "C" fn startup(_type: i32, module: i32) -> i32 {
    startup_guard(|| {
        settings::register(module)?;
        // SAFETY: only one thread runs at startup.
        unsafe {
            sys::cfg_trace_startup();
            sys::cfg_outcome_startup();
        }
        unit::install_frankenphp_hooks();
        api::lock::observe_fibers();
        env::startup();
        use_vdso_clock();
        cfgstore_local::share_outages();
        if settings::variables_end_with_request() {
            share_values();
        }
        api::register()
    })
}

extern "C" fn shutdown(_type: i32, module: i32) -> i32 {
    // SAFETY: only one thread runs at shutdown.
    unsafe { sys::cfg_outcome_shutdown() };
    // SAFETY: `startup` registered the entries under this number.
    unsafe { sys::zend_unregister_ini_entries(module) };
    SUCCESS
}

extern "C" fn request_startup(_type: i32, _module: i32) -> i32 {
    sys::cfg_reset_exit_status();
    globals().unit.begin_php_request();
    globals().group_assigner.begin();
    ignore_panic(|| globals().stats.begin());
    ignore_panic(|| globals().settings.begin_request());
    ignore_panic(|| globals().settings.security.hide_passwords());
    ignore_panic(|| globals().registry.retired.free_expired());
    ignore_panic(|| globals().env.begin_request());
    SUCCESS
}

extern "C" fn request_shutdown(_type: i32, _module: i32) -> i32 {
    // PHP forgets the last error before the request ends.
    let is_fatal = sys::cfg_has_fatal_exit_status() || sys::cfg_has_fatal_last_error();
    globals().stats.set_outcome(is_fatal);
    ignore_panic(|| globals().locks.release_all());
    ignore_panic(|| globals().registry.drop_request_values());
    ignore_panic(|| globals().env.end_script());
    SUCCESS
}

/// Runs after all PHP code. A session handler can still read after `request_shutdown`.
extern "C" fn after_request() -> i32 {
    let reported_failure = globals().unit.end_php_request();
    let has_failed = sys::cfg_take_failed_status() || globals().stats.has_failed() || reported_failure;
    globals().stats.set_outcome(has_failed);
    ignore_panic(|| globals().locks.release_all());
    ignore_panic(|| globals().group_assigner.end(has_failed));
    ignore_panic(|| globals().stats.end());
    ignore_panic(|| globals().registry.end_request());
    ignore_panic(|| globals().env.end_request());
    SUCCESS
}
