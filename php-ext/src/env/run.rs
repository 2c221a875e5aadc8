//! Adds the variables of `cfgctl env run` to `$_ENV`, which the recommended `variables_order` leaves empty.
//!
//! That command starts a program with stored variables in its environment. CodeIgniter and other readers fill the gaps
//! in `$_ENV` from `.env`, and would so use the file's database instead.

use std::collections::BTreeMap;
use std::ffi::OsStr;

use ext_php_rs::ffi;

use super::facts::STARTUP_ENV;
use super::{merge_into_array, sys};
use crate::engine::protect;
use crate::failure::Result;

/// Copies the process's variables with these names into `$_ENV`. It must follow the engine's creation of that array.
#[cold]
pub fn copy_to_env_superglobal(names: &[String]) -> Result {
    let value_of = |name: &str| {
        // Prefer the present value, because the variables may have changed since the start, as when php-fpm clears
        // them. With threads, another one may be changing them right now, so only the copy from the start is safe.
        if ext_php_rs::PHP_ZTS {
            STARTUP_ENV.own.get(OsStr::new(name)).cloned()
        } else {
            std::env::var_os(name)
        }
    };
    let values = BTreeMap::from_iter(names.iter().filter_map(|name| Some((name, value_of(name)?))));

    // SAFETY: each pointer comes with its length, `$_ENV` is writable, and nothing else refers to the new array.
    protect(|| unsafe {
        let table = ffi::_zend_new_array(0);
        for (name, value) in &values {
            let value = value.as_encoded_bytes();
            sys::cfg_set_variable(table, name.as_ptr(), name.len(), value.as_ptr(), value.len());
        }
        merge_into_array(sys::cfg_superglobal(sys::ENV_GLOBAL), table);
        ffi::zend_array_destroy(table);
    })
}
