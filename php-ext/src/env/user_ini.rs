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
use cfgstore_link_usage::container::announce_from_php;
use cfgstore_link_usage::notes::ContainerFact;
use ext_php_rs::alloc::estrdup;

use super::facts::AT_START;
use super::hooks::Original;
use super::sys::{self, IniVariable};
use crate::engine::sapi_name;
use crate::failure::ignore_panic;

static INI_VARIABLE: Original<IniVariable> = Original::new();
/// The values of the container's start that this worker's pool has got.
static GIVEN: OnceLock<BTreeMap<&str, CString>> = OnceLock::new();
/// The names about which this worker has already told the entrypoint.
static ANNOUNCED: Mutex<Vec<&str>> = Mutex::new(Vec::new());

/// Runs at module startup, in a PHP that a container's entrypoint has started.
pub fn startup() {
    if sapi_name() == "fpm-fcgi" || sapi_name() == "cgi-fcgi" {
        // SAFETY: these servers start one engine, on one thread.
        unsafe { INI_VARIABLE.wrap(&raw mut sys::zend_getenv, ini_variable) };
    }
}

/// Returns the values of the container's start. The first call must come before the worker removes them from its
/// environment. A pool that has cleared its environment gets none.
pub fn remember_given() -> &'static BTreeMap<&'static str, CString> {
    GIVEN.get_or_init(|| {
        let inherited = AT_START.inherited.iter();
        let given = inherited.filter(|(name, value)| env::var_os(name).is_some_and(|own| own == **value));
        given
            .filter_map(|(name, value)| Some((name.to_str()?, CString::new(value.as_encoded_bytes()).ok()?)))
            .collect()
    })
}

/// Wraps the engine's look-up of a `${NAME}`. The parser may free the result, so that must lie in the request's memory.
unsafe extern "C" fn ini_variable(name: *const c_char, length: usize) -> *const c_char {
    // SAFETY: the arguments are the engine's.
    let (found, name) = unsafe {
        let found = INI_VARIABLE.get()(name, length);
        (found, slice::from_raw_parts(name.cast::<u8>(), length))
    };
    // The pools and `parse_ini_file()` use the same parser, but only a `.user.ini` is read while a request starts.
    if !sys::cfg_is_starting_request() {
        return found;
    }

    let mut given = None;
    ignore_panic(|| given = expand(name));

    // The copy is only a fallback for a variable that the process no longer has.
    match given {
        Some(value) if found.is_null() => estrdup(value.to_bytes()),
        _ => found,
    }
}

/// Returns a variable's value from the container's start, and tells the entrypoint that a change of it needs a restart.
fn expand(name: &[u8]) -> Option<&'static CStr> {
    let (&name, value) = remember_given().get_key_value(str::from_utf8(name).ok()?)?;

    let mut announced = ANNOUNCED.lock().ignore_poison();
    if !announced.contains(&name) {
        // After a failure, the next look-up tries again.
        let result = announce_from_php(vec![ContainerFact::Expanded { name: name.into() }]);
        if result.is_ok() {
            announced.push(name);
        }
    }
    Some(value)
}
