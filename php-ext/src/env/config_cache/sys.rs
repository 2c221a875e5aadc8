//! Declares the C functions with which Laravel's cached configuration is compiled, and with which the web server's PHP
//! is described for a build. They need the engine's macros, so `c/config_cache.c` implements and describes them.

use std::ffi::{c_char, c_void};

use ext_php_rs::types::Zval;

/// A `cfg_each_…` function calls this with its own `context`, once for each name and value.
pub type Visitor = unsafe extern "C" fn(context: *mut c_void, name: *const c_char, value: *const c_char);

unsafe extern "C" {
    /// Compiles PHP code whose first literal `'CFGSTORE_VALUE'` stands for `value`. The result is a `zend_op_array`.
    pub fn cfg_compile_with_value(text: *const u8, length: usize, value: &Zval) -> *mut c_void;
    /// Evaluates a PHP expression, and returns whether it is true.
    pub fn cfg_is_expression_true(text: *const u8, length: usize) -> bool;
    /// Unserializes a text into `result`, unless it has more than arrays and scalars. A zero byte must follow the text.
    pub fn cfg_unserialize_plain(result: &mut Zval, text: *const u8, length: usize);
    /// Visits the name and the value of each ini setting.
    pub fn cfg_each_setting(visit: Visitor, context: *mut c_void);
    /// Visits the name and the file of each extension that is not built in.
    pub fn cfg_each_module(visit: Visitor, context: *mut c_void);
    /// Visits the name and the file of each Zend extension.
    pub fn cfg_each_zend_extension(visit: Visitor, context: *mut c_void);
    /// Returns the value of one of PHP's constants, or null.
    pub fn cfg_constant(name: *const c_char) -> *const Zval;
}
