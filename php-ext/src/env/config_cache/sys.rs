//! Declares the C functions with which Laravel's cached configuration is compiled, and with which the web server's PHP
//! is described for a build. They need the engine's macros, so `c/config_cache.c` and `c/virtual_folder.c` implement
//! and describe them.

use std::ffi::{c_char, c_int, c_void};

use ext_php_rs::types::Zval;

/// A `cfg_each_…` function calls this with its own `context`, once for each name and value.
pub type Visitor = unsafe extern "C" fn(context: *mut c_void, name: *const c_char, value: *const c_char);

/// The operations on the files of a folder that is not on any file system. Each gets a path as a C string.
#[repr(C)]
pub struct FolderOperations {
    /// Returns whether the path lies in the folder. PHP asks this for every file that it opens.
    pub contains: unsafe extern "C" fn(path: *const c_char) -> bool,
    /// Opens a file with a mode of `fopen()`. Returns a new descriptor, or a negated `errno`.
    pub open: unsafe extern "C" fn(path: *const c_char, mode: *const c_char) -> c_int,
    /// Deletes a file, and returns whether there was one.
    pub remove: unsafe extern "C" fn(path: *const c_char) -> bool,
}

unsafe extern "C" {
    /// Lets PHP open, rename and delete a folder's files through these operations. Only one thread may run.
    pub fn cfg_mount_folder(operations: FolderOperations);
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
