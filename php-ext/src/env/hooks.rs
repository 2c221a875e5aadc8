//! Wraps the engine's functions through which a script starts, or meets its environment.
//!
//! A request's variables are in an array of their own, and not in the process's environment. These wrappers read them
//! before the first script is compiled, and lay them over `getenv()`, `$_ENV`, `$_SERVER` and the programs that the
//! script starts.
//!
//! The wrapped functions can *bail out*: PHP leaves them with `longjmp` after a fatal error, and no destructor runs. So
//! a wrapper owns nothing while it calls one. `boundary` runs Rust code on behalf of PHP. If that code fails, it raises
//! the error in PHP and returns `None`.
//!
//! The array is `env.table`, which is null in a request without stored variables. They usually come from a *link*,
//! which gives them to the scripts in a directory.

use std::ffi::{CStr, c_char, c_int, c_void};
use std::ptr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicPtr, Ordering};

use cfgstore_common::IgnorePoison;
use cfgstore_links::frameworks::laravel::is_named_like_cache;
use cfgstore_links::frameworks::test_runners::is_phpunit_main_file;
use ext_php_rs::ffi;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::facts::STARTUP_ENV;
use super::sys::{self, CompileFile, CompileString, CreateGlobal, Handler};
use super::{config_cache, edits, inherited, opened, run};
use crate::engine::sys::cfg_has_exception;
use crate::engine::{arguments, protect, zval};
use crate::failure::{boundary, ignore_panic};
use crate::module::globals;

/// The function pointer of type `F` that a wrapper has replaced.
pub struct OriginalFn<F>(AtomicPtr<F>);

impl<F: Copy> OriginalFn<F> {
    pub const fn new() -> OriginalFn<F> {
        OriginalFn(AtomicPtr::new(ptr::null_mut()))
    }

    /// Puts `wrapper` into `slot`, and remembers the function that was there.
    ///
    /// # Safety
    /// `slot` must be null, or hold a function other than the wrapper.
    pub unsafe fn wrap(&self, slot: *mut F, wrapper: F) {
        // SAFETY: `F` is a pointer. Other threads may be calling it, so the original is saved first.
        unsafe {
            if let Some(slot) = slot.cast::<AtomicPtr<F>>().as_ref() {
                self.0.store(slot.load(Ordering::SeqCst), Ordering::SeqCst);
                slot.store(std::mem::transmute_copy(&wrapper), Ordering::SeqCst);
            }
        }
    }

    /// Returns the replaced function.
    ///
    /// # Safety
    /// Only the wrapper may call this.
    #[inline(always)]
    pub unsafe fn get(&self) -> F {
        // SAFETY: `wrap` has stored an `F`.
        unsafe { std::mem::transmute_copy(&self.0.load(Ordering::SeqCst)) }
    }
}

/// The functions of PHP that start another program.
const SPAWN_FUNCTIONS: [(&CStr, Handler); 8] = [
    (c"exec", spawn_hook::<0>),
    (c"passthru", spawn_hook::<1>),
    (c"pcntl_exec", spawn_hook::<2>),
    (c"popen", spawn_hook::<3>),
    (c"proc_open", spawn_hook::<4>),
    (c"shell_exec", spawn_hook::<5>),
    (c"system", spawn_hook::<6>),
    (c"mail", spawn_hook::<7>),
];

static ORIGINAL_SPAWN: [OriginalFn<Handler>; SPAWN_FUNCTIONS.len()] =
    [const { OriginalFn::new() }; SPAWN_FUNCTIONS.len()];
static ORIGINAL_GETENV: OriginalFn<Handler> = OriginalFn::new();
static ORIGINAL_PUTENV: OriginalFn<Handler> = OriginalFn::new();
static ORIGINAL_PHPINFO: OriginalFn<Handler> = OriginalFn::new();
/// The callbacks that create `$_ENV` and `$_SERVER`, in this order.
static ORIGINAL_CREATE_GLOBAL: [OriginalFn<CreateGlobal>; 2] = [const { OriginalFn::new() }; 2];
static ORIGINAL_COMPILE_FILE: OriginalFn<CompileFile> = OriginalFn::new();
static ORIGINAL_COMPILE_STRING: OriginalFn<CompileString> = OriginalFn::new();

/// Whether PHP's functions are wrapped. If the extension was loaded too late for that, no request gets variables.
pub static ARE_FUNCTIONS_WRAPPED: AtomicBool = AtomicBool::new(false);
static IS_COMPILER_WRAPPED: Mutex<bool> = Mutex::new(false);

/// Runs at module startup. When Apache reloads, it runs again with a fresh engine.
///
/// PHP's functions can only be wrapped now, because threads copy the engine's tables, and the JIT puts a function's
/// address into code that all pools share. So they are wrapped whatever the settings are. If only one pool loads the
/// extension, the engine has started already, and they are not wrapped at all.
pub fn startup() {
    globals().env.worker.startup();
    globals().env.config_cache.startup();
    super::left_out::startup();
    super::applied_edits::startup();
    inherited::startup();
    super::container::startup();
    globals().env.links.reload();

    *IS_COMPILER_WRAPPED.lock().ignore_poison() = false;
    let is_early = !sys::php_get_module_initialized();
    ARE_FUNCTIONS_WRAPPED.store(is_early, Ordering::Relaxed);
    if is_early {
        wrap_functions();
    }
}

/// Wraps the compiler, unless that is done already. The first request with variables calls this. At startup it would be
/// too early: opcache wraps the compiler later, and does not call the inner wrappers for a cached script.
pub fn install_compiler_hooks() {
    let mut is_wrapped = IS_COMPILER_WRAPPED.lock().ignore_poison();
    if *is_wrapped {
        return;
    }
    *is_wrapped = true;
    // SAFETY: this happens once for an engine.
    unsafe {
        ORIGINAL_COMPILE_FILE.wrap(&raw mut sys::zend_compile_file, compile_file);
        ORIGINAL_COMPILE_STRING.wrap(&raw mut sys::zend_compile_string, compile_string);
    }
}

fn wrap_functions() {
    // SAFETY: this happens once for an engine, and the names are C strings.
    unsafe {
        edits::wrap_functions();
        config_cache::wrap_functions();
        ORIGINAL_GETENV.wrap(sys::cfg_function_handler(c"getenv".as_ptr()), getenv_hook);
        ORIGINAL_PUTENV.wrap(sys::cfg_function_handler(c"putenv".as_ptr()), putenv_hook);
        ORIGINAL_PHPINFO.wrap(sys::cfg_function_handler(c"phpinfo".as_ptr()), phpinfo_hook);
        ORIGINAL_CREATE_GLOBAL[0].wrap(
            sys::cfg_superglobal_callback(c"_ENV".as_ptr()),
            create_superglobal::<false>,
        );
        ORIGINAL_CREATE_GLOBAL[1].wrap(
            sys::cfg_superglobal_callback(c"_SERVER".as_ptr()),
            create_superglobal::<true>,
        );
        for (original, (name, wrapper)) in ORIGINAL_SPAWN.iter().zip(SPAWN_FUNCTIONS) {
            original.wrap(sys::cfg_function_handler(name.as_ptr()), wrapper);
        }
    }
}

/// Reads the request's variables if that is still pending, and then compiles. Returns null if the read has failed.
#[inline(always)]
fn load_variables_then(compile: impl FnOnce() -> *mut c_void) -> *mut c_void {
    // Another thread may just have installed this wrapper, and the engine reads the wrapper's address without any
    // ordering. The fence ensures that this thread also sees the saved original.
    std::sync::atomic::fence(Ordering::Acquire);
    let env = &globals().env;
    if env.is_load_pending.get() && boundary(|| env.load_or_fail()).is_none() {
        return ptr::null_mut();
    }
    compile()
}

/// Wraps the compiler of files. It returns null after it has stopped the request.
///
/// The guards of the arms run checks, each of which may log or stop the request. If a check passes, its guard is false,
/// and the file goes on to the next arm and finally to PHP's compiler.
unsafe extern "C" fn compile_file(file: *mut c_void, kind: c_int) -> *mut c_void {
    // SAFETY: the arguments are the engine's.
    load_variables_then(|| unsafe {
        match sys::cfg_file_name(file).as_ref() {
            // Laravel requires its configuration cache, which exists only in memory.
            Some(name) if config_cache::is_virtual_cache_path(zval::bytes(name)) => {
                compile_config_cache(name)
            }
            // A script that has the variables must not go on to run tests.
            Some(name)
                if is_phpunit_main_file(zval::bytes(name))
                    && boundary(|| globals().env.abort_if_linked_test()).is_none() =>
            {
                ptr::null_mut()
            }
            // Laravel may be loading a cache from disk, which no change of the variables reaches.
            Some(name) if is_named_like_cache(zval::bytes(name)) && !report_unexpected_cache(name) => {
                ptr::null_mut()
            }
            // A command may be including the settings of another site.
            Some(name)
                if globals().env.file_watch.is_watching.get()
                    && !opened::may_read_file(name.val.as_ptr()) =>
            {
                ptr::null_mut()
            }
            _ => ORIGINAL_COMPILE_FILE.get()(file, kind),
        }
    })
}

/// Compiles the script that stands for Laravel's cache. It is not inlined, because [`compile_file`] runs for every
/// script and must stay small.
#[inline(never)]
fn compile_config_cache(name: &ZendStr) -> *mut c_void {
    boundary(|| globals().env.config_cache.compile(zval::bytes(name))).unwrap_or(ptr::null_mut())
}

/// Reports it if Laravel is loading this file as a cache that its link does not know. Returns whether PHP may go on.
#[inline(never)]
fn report_unexpected_cache(name: &ZendStr) -> bool {
    boundary(|| globals().env.notes.report_unexpected_cache(zval::bytes(name))).is_some()
}

/// Wraps the compiler of strings, through which `php -r` starts.
unsafe extern "C" fn compile_string(code: *mut ZendStr, name: *const c_char, position: c_int) -> *mut c_void {
    // SAFETY: the arguments are the engine's.
    load_variables_then(|| unsafe { ORIGINAL_COMPILE_STRING.get()(code, name, position) })
}

/// Wraps the callback with which the engine creates `$_SERVER` or `$_ENV`, and adds the variables to the new array.
unsafe extern "C" fn create_superglobal<const IS_SERVER: bool>(name: *mut ZendStr) -> bool {
    let env = &globals().env;
    // SAFETY: the argument is the engine's, and the superglobal is writable.
    unsafe {
        // The result tells the engine whether to call again at the next use, and is only passed on.
        let is_armed = ORIGINAL_CREATE_GLOBAL[usize::from(IS_SERVER)].get()(name);
        // The variables of `cfgctl env run` are in the process's environment, which PHP may leave out of `$_ENV`.
        if !IS_SERVER && let Some(run) = &STARTUP_ENV.run {
            boundary(|| run::copy_to_env_superglobal(&run.names));
        }
        if !env.table.get().is_null() {
            env.add_variables_to(sys::cfg_superglobal(IS_SERVER));
        }
        is_armed
    }
}

/// Wraps `getenv()`. A request without stored variables goes straight to PHP's own function.
unsafe extern "C" fn getenv_hook(frame: *mut ExecuteData, result: *mut Zval) {
    // SAFETY: the arguments are the engine's.
    unsafe {
        if globals().env.table.get().is_null() {
            ORIGINAL_GETENV.get()(frame, result);
        } else {
            getenv_with_variables(frame, result);
        }
    }
}

/// Answers `getenv()` from the request's variables, and from the process for any other name.
#[inline(never)]
unsafe extern "C" fn getenv_with_variables(frame: *mut ExecuteData, result: *mut Zval) {
    let env = &globals().env;
    // SAFETY: the arguments are the engine's, and the table lasts for the request.
    unsafe {
        // If the first argument names one of the request's variables, this sets the result and returns `Some`.
        let answer_from_table = move || {
            let name = zval::as_string(arguments::of_frame(&mut *frame).first()?)?;
            let value = ffi::zend_hash_find(env.table.get(), ptr::from_ref(name).cast_mut()).as_ref()?;
            if ext_php_rs::PHP_ZTS && zval::type_of(value) == ffi::IS_FALSE {
                // With threads, the process cannot remove an inherited variable. A `false` in the table hides it.
                (*result).set_bool(false);
            } else if zval::is_refcounted(value) || zval::is_refcounted(&*result) {
                // Return a copy, because the JIT assumes that getenv() returns no string with several references.
                let text = zval::bytes(zval::as_string(value)?);
                sys::cfg_replace_with_string(result, text.as_ptr(), text.len());
            } else {
                zval::copy(&mut *result, value);
            }
            Some(())
        };

        // The fast path: a plain `getenv(NAME)` of one of the request's variables.
        if arguments::of_frame(&mut *frame).len() == 1 && answer_from_table().is_some() {
            return;
        }

        // PHP's own function checks the arguments, and converts the name to a string in place. Without a name, it
        // returns an array, to which the request's variables are added.
        ORIGINAL_GETENV.get()(frame, result);
        if !cfg_has_exception() && answer_from_table().is_none() {
            env.add_variables_to(result);
        }
    }
}

/// Wraps `putenv()`, so that a script can also change or remove one of the request's variables.
unsafe extern "C" fn putenv_hook(frame: *mut ExecuteData, result: *mut Zval) {
    let env = &globals().env;
    let table = env.table.get();
    // While a child is being started, `environ` is replaced with a list that has the request's variables. An output
    // handler may call putenv() during that time, as under system(). PHP must change the real `environ`, so the
    // replacement is undone now, and made again at the end.
    let was_overridden = env.children.restore_environ();

    // SAFETY: the arguments are the engine's. The table lasts for the request, and exists if `environ` was overridden.
    unsafe {
        ORIGINAL_PUTENV.get()(frame, result);
        if !table.is_null()
            && zval::type_of(&*result) == ffi::IS_TRUE
            && let Some(line) = arguments::of_frame(&mut *frame).first().and_then(zval::as_string)
        {
            let mut parts = CStr::from_ptr(line.val.as_ptr())
                .to_bytes()
                .splitn(2, |&byte| byte == b'=');
            let name = parts.next().unwrap_or_default();
            let stored = ffi::zend_hash_str_find(table, name.as_ptr().cast(), name.len());
            match parts.next() {
                // The name is none of the request's variables, but phpdotenv may be setting it from `.env`. A child
                // must then not mistake it for a variable of the shell.
                Some(value) if stored.is_null() && env.is_linked_command() => {
                    boundary(|| inherited::mark_if_set_by_dotenv(frame, table, name, value));
                }
                _ if stored.is_null() => {}
                // `NAME=VALUE` replaces one of the request's variables, and `NAME` removes it.
                Some(value) => sys::cfg_replace_with_string(stored, value.as_ptr(), value.len()),
                None => _ = ffi::zend_hash_str_del(table, name.as_ptr().cast(), name.len()),
            }
        }

        if was_overridden {
            ignore_panic(|| env.children.override_environ(&*table));
        }
    }
}

/// Wraps `phpinfo()`, and leaves out its list of variables in a request with stored ones. A forgotten `info.php` never
/// loaded `.env`, so neither a link nor `cfgstore.env` must make it print the secrets.
unsafe extern "C" fn phpinfo_hook(frame: *mut ExecuteData, result: *mut Zval) {
    let env = &globals().env;
    // SAFETY: the arguments are the engine's.
    unsafe {
        if !env.table.get().is_null() || env.granted_path().is_some() {
            sys::cfg_phpinfo_without_variables(frame, result);
        } else {
            ORIGINAL_PHPINFO.get()(frame, result);
        }
    }
}

/// Wraps one of [`SPAWN_FUNCTIONS`], so that the new program inherits the request's variables.
unsafe extern "C" fn spawn_hook<const INDEX: usize>(frame: *mut ExecuteData, result: *mut Zval) {
    let env = &globals().env;
    // SAFETY: the arguments are the engine's.
    let call = || unsafe { ORIGINAL_SPAWN[INDEX].get()(frame, result) };
    // Passing the variables on means replacing `environ` during the call. With threads, other requests would see that.
    if ext_php_rs::PHP_ZTS || env.table.get().is_null() || !env.exports_to_children() {
        return call();
    }

    boundary(|| {
        // An output handler may start a program while another one runs. The outer call then restores `environ`.
        let is_nested = env.children.restore_environ();
        // SAFETY: the table lasts for the request.
        env.children.override_environ(unsafe { &*env.table.get() });
        let outcome = protect(call);
        if !is_nested {
            env.children.restore_environ();
        }
        outcome
    });
}
