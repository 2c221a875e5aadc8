//! Gives `${NAME}` in a `.user.ini` the value of the container's start, as in every other ini file.
//!
//! A container's *entrypoint* passes the stored variables to the web server in its environment. A worker removes them
//! from there at its first request, but PHP reads a `.user.ini` again every few minutes. So this module keeps a copy,
//! and wraps the ini parser's look-up of variables.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_char};
use std::sync::{Mutex, OnceLock};
use std::{env, slice};

use cfgstore_common::IgnorePoison;
use cfgstore_link_values::notes::{ContainerFact, save_facts};
use ext_php_rs::alloc::estrdup;

use super::facts::STARTUP_ENV;
use super::hooks::OriginalFn;
use super::sys::{self, IniVariable};
use crate::engine::sapi_name;
use crate::failure::ignore_panic;

static ORIGINAL_INI_LOOKUP: OriginalFn<IniVariable> = OriginalFn::new();
/// The values of the container's start that this worker's pool has got.
static STARTUP_VALUES: OnceLock<BTreeMap<&str, CString>> = OnceLock::new();
/// The names about which this worker has already told the entrypoint.
static REPORTED_NAMES: Mutex<Vec<&str>> = Mutex::new(Vec::new());

/// Runs at module startup, in a PHP that a container's entrypoint has started.
pub fn startup() {
    if sapi_name() == "fpm-fcgi" || sapi_name() == "cgi-fcgi" {
        // SAFETY: these servers start one engine, on one thread.
        unsafe { ORIGINAL_INI_LOOKUP.wrap(&raw mut sys::zend_getenv, ini_lookup_hook) };
    }
}

/// Returns the values of the container's start. The first call must come before the worker removes them from its
/// environment. A pool that has cleared its environment gets none.
pub fn capture_startup_values() -> &'static BTreeMap<&'static str, CString> {
    STARTUP_VALUES.get_or_init(|| {
        let inherited = STARTUP_ENV.inherited.iter();
        let given =
            inherited.filter(|(name, value)| env::var_os(name).is_some_and(|current| current == **value));
        given
            .filter_map(|(name, value)| Some((name.to_str()?, CString::new(value.as_encoded_bytes()).ok()?)))
            .collect()
    })
}

/// Wraps the engine's look-up of a `${NAME}`. The parser may free the result, so that must lie in the request's memory.
unsafe extern "C" fn ini_lookup_hook(name: *const c_char, length: usize) -> *const c_char {
    // SAFETY: the arguments are the engine's.
    let (found, name) = unsafe {
        let found = ORIGINAL_INI_LOOKUP.get()(name, length);
        (found, slice::from_raw_parts(name.cast::<u8>(), length))
    };
    // The pools and `parse_ini_file()` use the same parser, but only a `.user.ini` is read while a request starts.
    if !sys::cfg_is_starting_request() {
        return found;
    }

    let mut given = None;
    ignore_panic(|| given = get_and_report_startup_value(name));

    // The copy is only a fallback for a variable that the process no longer has.
    match given {
        Some(value) if found.is_null() => estrdup(value.to_bytes()),
        _ => found,
    }
}

/// Returns a variable's value from the container's start, and tells the entrypoint that a change of it needs a restart.
fn get_and_report_startup_value(name: &[u8]) -> Option<&'static CStr> {
    let (&name, value) = capture_startup_values().get_key_value(str::from_utf8(name).ok()?)?;

    let mut reported = REPORTED_NAMES.lock().ignore_poison();
    if !reported.contains(&name) {
        // After a failure, the next look-up tries again.
        let result = save_facts(None, [ContainerFact::Expanded { name: name.into() }]);
        if result.is_ok() {
            reported.push(name);
        }
    }
    Some(value)
}
