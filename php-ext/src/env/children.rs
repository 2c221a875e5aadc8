//! Passes a request's variables on to the programs that it starts with `exec()` and its relatives.
//!
//! A request's variables from the store are not in the process's environment, which later requests share. So libc's
//! `environ` is replaced only while PHP starts a program. That would be a data race in a PHP with threads, which never
//! uses this module.

use std::cell::Cell;
use std::ffi::{CStr, c_char};
use std::ptr;

use ext_php_rs::types::ZendHashTable;
use zeroize::Zeroizing;

use super::sys;
use crate::engine::zval;

/// Holds the replacement of `environ` while it is in use, and `None` at any other time.
#[derive(Default)]
pub struct ChildEnviron(Cell<Option<EnvironOverride>>);

/// Owns the list to which `environ` points, and the lines in it. They hold secrets, and are wiped when they are
/// dropped.
struct EnvironOverride {
    /// The former value of `environ`.
    original: *mut *const c_char,
    _pointers: Vec<*const c_char>,
    _lines: Vec<Zeroizing<Vec<u8>>>,
}

impl ChildEnviron {
    /// Adds the variables to the process's environment until [`ChildEnviron::restore_environ`].
    pub fn override_environ(&self, variables: &ZendHashTable) {
        self.restore_environ();

        // Format each variable as the C string `NAME=VALUE`.
        let lines: Vec<_> = zval::entries(variables)
            .filter_map(|(name, value)| {
                Some([name?, b"=", zval::bytes(zval::as_string(value)?), b"\0"].concat())
            })
            .map(Zeroizing::new)
            .collect();
        let mut pointers: Vec<*const c_char> = lines.iter().map(|line| line.as_ptr().cast()).collect();

        // Add the process's own variables, unless the request has one of the same name, and then swap the lists.
        // SAFETY: no other thread runs, and `environ` is null or a list of C strings that ends with null.
        let original = unsafe {
            let mut next = sys::environ;
            while let Some(&line) = next.as_ref().filter(|line| !line.is_null()) {
                let name = CStr::from_ptr(line).to_bytes().split(|&byte| byte == b'=').next();
                if name.and_then(|name| zval::find(variables, name)).is_none() {
                    pointers.push(line);
                }
                next = next.add(1);
            }
            pointers.push(ptr::null());
            ptr::replace(&raw mut sys::environ, pointers.as_mut_ptr())
        };

        self.0.set(Some(EnvironOverride {
            original,
            _pointers: pointers,
            _lines: lines,
        }));
    }

    /// Puts the process's own environment back. Returns whether it was overridden.
    pub fn restore_environ(&self) -> bool {
        let Some(replacement) = self.0.take() else {
            return false;
        };
        // SAFETY: no other thread runs. The original is intact, because the wrapper of `putenv()` calls this function
        // before anything can change `environ`.
        unsafe { sys::environ = replacement.original };
        true
    }
}
