//! Declares the C functions with which Laravel's cached configuration is compiled, and with which the web server's PHP
//! is described for a build. They need the engine's macros, so `c/config_cache.c` implements and describes them.

use std::ffi::{c_char, c_void};

use ext_php_rs::types::Zval;

/// A `cfg_each_…` function calls this with its own `context`, once for each name and value.
pub type Visitor = unsafe extern "C" fn(context: *mut c_void, name: *const c_char, value: *const c_char);

unsafe extern "C" {
    pub fn cfg_compile_with_value(text: *const u8, length: usize, value: &Zval) -> *mut c_void;
    pub fn cfg_is_expression_true(text: *const u8, length: usize) -> bool;
    pub fn cfg_unserialize_plain(result: &mut Zval, text: *const u8, length: usize);
    pub fn cfg_each_setting(visit: Visitor, context: *mut c_void);
    pub fn cfg_each_module(visit: Visitor, context: *mut c_void);
    pub fn cfg_each_zend_extension(visit: Visitor, context: *mut c_void);
    pub fn cfg_constant(name: *const c_char) -> *const Zval;
}
