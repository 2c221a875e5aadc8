//! Declares the C functions through which the extension reaches a request's variables, superglobals and call stack.
//!
//! `c/env.c` implements and describes those that begin with `cfg_`, because they need the engine's macros. The items at
//! the end are the engine's own.

use std::ffi::{c_char, c_int, c_void};

use ext_php_rs::ffi::zend_ini_entry;
use ext_php_rs::types::{ZendHashTable, ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

/// One of PHP's built-in functions. It gets the frame with its arguments, and the place for its result.
pub type Handler = unsafe extern "C" fn(*mut ExecuteData, *mut Zval);
/// The callback that fills a superglobal such as `$_ENV`.
pub type CreateGlobal = unsafe extern "C" fn(*mut ZendStr) -> bool;
/// The engine's compiler of files.
pub type CompileFile = unsafe extern "C" fn(*mut c_void, c_int) -> *mut c_void;
/// The function with which the parser of ini files looks up a `${NAME}`.
pub type IniVariable = unsafe extern "C" fn(*const c_char, usize) -> *const c_char;
/// The engine's compiler of strings.
///
/// PHP 8.1 lacks the last parameter. It is a register on all supported processors, and is only passed on.
pub type CompileString = unsafe extern "C" fn(*mut ZendStr, *const c_char, c_int) -> *mut c_void;

/// The argument with which `cfg_superglobal` returns `$_SERVER`.
pub const SERVER_GLOBAL: bool = true;
/// The argument with which `cfg_superglobal` returns `$_ENV`.
pub const ENV_GLOBAL: bool = false;
/// The depth at which `cfg_calling_class` returns the class of the frame itself.
pub const OWN_FRAME: u32 = 0;
/// The depth at which `cfg_calling_class` returns the class of the frame's caller.
pub const DIRECT_CALLER: u32 = 1;

unsafe extern "C" {
    pub fn cfg_function_handler(name: *const c_char) -> *mut Handler;
    pub fn cfg_superglobal_callback(name: *const c_char) -> *mut CreateGlobal;
    pub safe fn cfg_superglobal(is_server: bool) -> *mut Zval;
    pub fn cfg_reserve(array: *mut Zval, more: u32) -> *mut ZendHashTable;
    pub fn cfg_replace_with_copy(value: *mut Zval, table: *mut ZendHashTable);
    pub fn cfg_replace_with_string(value: *mut Zval, bytes: *const u8, length: usize);
    pub safe fn cfg_is_fastcgi_change(entry: &zend_ini_entry, stage: c_int) -> bool;
    pub safe fn cfg_set_response_code(code: c_int);
    pub safe fn cfg_script_path() -> *const c_char;
    pub fn cfg_argument(position: c_int) -> *const c_char;
    pub fn cfg_script_filename() -> *const c_char;
    pub fn cfg_server_variable(name: *const c_char, length: usize) -> *const c_char;
    pub fn cfg_set_variable(
        table: *mut ZendHashTable,
        name: *const u8,
        name_length: usize,
        value: *const u8,
        value_length: usize,
    );
    pub fn cfg_remove_hidden(array: *mut Zval, table: *mut ZendHashTable);
    pub fn cfg_watch_reads(may_read_file: unsafe extern "C" fn(*const c_char) -> bool);
    pub safe fn cfg_prints_fatal_errors() -> bool;
    pub fn cfg_file_name(file: *mut c_void) -> *const ZendStr;
    pub fn cfg_running_function() -> *const ZendStr;
    pub fn cfg_calling_class(frame: *mut ExecuteData, depth: u32) -> *const ZendStr;
    pub fn cfg_caller_has(frame: *mut ExecuteData, name: *const c_char, wanted: bool) -> bool;
    pub fn cfg_caller_got_object(frame: *mut ExecuteData) -> bool;
    pub fn cfg_frame_is(frame: *mut ExecuteData, name: *const c_char) -> bool;
    pub fn cfg_caller_is(frame: *mut ExecuteData, name: *const c_char) -> bool;
    pub fn cfg_phpinfo_without_variables(frame: *mut ExecuteData, result: *mut Zval);
    pub safe fn cfg_exit_status() -> c_int;
    pub safe fn cfg_main_ini_file() -> *const c_char;
    pub safe fn cfg_further_ini_files() -> *const c_char;
    pub safe fn cfg_ini_arguments() -> *const c_char;
    pub safe fn cfg_is_starting_request() -> bool;
    pub fn cfg_string_constant(name: *const c_char) -> *const c_char;

    pub static mut environ: *mut *const c_char;
    pub static mut zend_compile_file: CompileFile;
    pub static mut zend_compile_string: CompileString;
    pub static mut zend_getenv: IniVariable;
    /// Older versions return 0 or 1 as an `int`.
    pub safe fn php_get_module_initialized() -> bool;
    pub fn zend_hash_copy(
        target: *mut ZendHashTable,
        source: *mut ZendHashTable,
        copied: unsafe extern "C" fn(*mut Zval),
    );
    pub fn zval_add_ref(value: *mut Zval);
}
