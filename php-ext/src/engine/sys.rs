//! Declarations of the C part, and of engine items that ext-php-rs does not bind. They are the same in PHP
//! 8.1 to 8.6.

use std::ffi::{c_char, c_int, c_void};
use std::ptr::NonNull;

use ext_php_rs::ffi::{zend_function, zend_type};
use ext_php_rs::types::{ZendHashTable, ZendObject, ZendStr, Zval};
use ext_php_rs::zend::{ClassEntry, ModuleEntry};

const _: () = assert!(
    matches!(ext_php_rs::ffi::ZEND_MODULE_API_NO, 20210902..=20260924),
    "cfgstore supports PHP 8.1 to 8.6; compare this file with the headers before adding a version"
);

pub const SUCCESS: c_int = 0;
pub const FAILURE: c_int = -1;
pub const INI_STAGE_STARTUP: c_int = 1;
pub const INI_STAGE_SHUTDOWN: c_int = 1 << 1;
pub const INI_STAGE_DEACTIVATE: c_int = 1 << 3;
pub const INI_STAGE_RUNTIME: c_int = 1 << 4;
pub const INI_STAGE_HTACCESS: c_int = 1 << 5;
pub const MODULE_DEP_REQUIRED: u8 = 1;
pub const ACC_READONLY: u32 = 1 << 7;
pub const MAY_BE_STATIC: u32 = 1 << 15;

/// The address of a `zend_fiber_context`. The code outside of all fibers has one too.
pub type Fiber = NonNull<c_void>;

// The C part.
unsafe extern "C" {
    pub static mut cfg_encoding_exception: *mut ClassEntry;
    pub safe fn cfg_has_exception() -> bool;
    pub safe fn cfg_has_encoding_exception() -> bool;
    pub safe fn cfg_has_request_method() -> bool;
    pub safe fn cfg_cookie_header() -> *const c_char;
    pub safe fn cfg_is_list(array: &ZendHashTable) -> bool;
    pub fn cfg_bind_environ();
    pub fn cfg_outcome_startup();
    pub fn cfg_outcome_shutdown();
    pub safe fn cfg_take_failed_status() -> bool;
    pub safe fn cfg_last_response() -> Response;
    pub safe fn cfg_has_fatal_exit_status() -> bool;
    pub safe fn cfg_has_fatal_last_error() -> bool;
    pub safe fn cfg_reset_exit_status();
    pub safe fn cfg_peak_memory() -> usize;
    pub safe fn cfg_has_interrupt() -> bool;
    pub safe fn cfg_is_preloading() -> bool;
    pub safe fn cfg_is_true(value: &Zval) -> bool;
    pub safe fn cfg_is_preload_request() -> bool;
    pub fn cfg_master_setting(name: *const c_char) -> *const c_char;
    pub fn cfg_forget_configured(name: *const c_char);
    pub fn cfg_mask_setting(name: *const c_char, mask: u8);
    pub fn cfg_remove_variable(name: *const c_char);
    pub fn cfg_run_interrupt();
    pub fn cfg_dispatch_signals();
    pub safe fn cfg_script_class() -> Option<&'static ZendStr>;
    pub safe fn cfg_current_fiber() -> Option<Fiber>;
    pub fn cfg_fiber_resumer(fiber: Fiber) -> Option<Fiber>;
    pub fn cfg_observe_fibers(on_start: extern "C" fn(Fiber), on_end: extern "C" fn(Fiber, Fiber));
    pub fn cfg_check_callback(callback: *mut Zval, number: u32) -> bool;
    pub fn cfg_call(callback: &Zval, argument: &Zval, result: &mut Zval);
    pub fn cfg_append_exception(exception: &mut Zval);
    pub fn cfg_suspend_exception() -> Option<NonNull<ZendObject>>;
    pub fn cfg_resume_exception(exception: NonNull<ZendObject>);
    pub fn cfg_mark_sensitive(function: *mut zend_function, index: u32);
    pub fn cfg_parameter_name(function: *const zend_function, index: u32) -> *const c_char;
    pub fn cfg_parameter_default(function: *const zend_function, index: u32) -> *const c_char;
    pub fn cfg_parse_long(argument: *mut Zval, result: *mut i64, number: u32) -> bool;
    pub fn cfg_parse_double(argument: *mut Zval, result: *mut f64, number: u32) -> bool;
    pub fn cfg_parse_bool(argument: *mut Zval, result: *mut bool, number: u32) -> bool;
    pub fn cfg_parse_string(argument: *mut Zval, result: *mut *mut ZendStr, number: u32) -> bool;
    pub fn cfg_coerce_to_string(argument: *mut Zval, number: u32);
    pub fn cfg_array_find(array: &ZendHashTable, key: *const u8, length: usize) -> Option<&Zval>;
    pub fn cfg_array_insert(array: &mut ZendHashTable, key: *const u8, length: usize, value: &Zval);
    pub safe fn cfg_enum_value(value: &Zval) -> Option<&Zval>;
    pub fn cfg_string_value(object: &Zval, result: &mut Zval);
    pub fn cfg_encode(value: *const Zval, repeats: *mut c_void) -> *mut ZendStr;
    pub fn cfg_decode(value: *mut Zval, bytes: *const u8, length: usize) -> bool;
    pub safe fn cfg_string_size(length: usize) -> usize;
    pub fn cfg_place_string(
        value: &mut Zval,
        at: *mut ZendStr,
        bytes: *const u8,
        length: usize,
        is_utf8: bool,
    );
    pub safe fn cfg_table_size(elements: u32, is_list: bool) -> usize;
    pub fn cfg_place_table(at: *mut ZendHashTable, elements: u32, is_list: bool);
    pub fn cfg_table_add(table: *mut ZendHashTable, key: Option<&Zval>, value: &Zval);
    pub fn cfg_freeze_table(value: &mut Zval, table: *mut ZendHashTable);
    pub fn cfg_stream_open(result: *mut Zval, descriptor: c_int) -> bool;
    pub fn cfg_trace_startup();
    pub safe fn cfg_may_have_root_span() -> bool;
    pub fn cfg_tag_root_span(revision: i64);
    pub fn cfg_trace_headers(found: &mut [Zval; 2]);
}

// The engine.
unsafe extern "C" {
    pub safe fn gc_protect(protect: bool) -> bool;
    pub fn display_ini_entries(module: *mut ModuleEntry);
    pub fn object_init_ex(result: *mut Zval, class: *mut ClassEntry) -> c_int;
    pub fn php_check_open_basedir_ex(path: *const c_char, warn: c_int) -> c_int;
    pub fn php_log_err_with_severity(message: *const c_char, severity: c_int);
    pub fn php_ini_get_configuration_hash() -> *mut ZendHashTable;
    pub fn zend_declare_typed_property(
        class: *mut ClassEntry,
        name: *mut ZendStr,
        default: *mut Zval,
        flags: u32,
        comment: *mut ZendStr,
        declared: zend_type,
    ) -> *mut c_void;
    pub fn zend_error(level: c_int, format: *const c_char, ...);
    pub fn zend_hash_func(bytes: *const u8, length: usize) -> u64;
    pub fn zend_hash_get_current_key_ex(
        array: &ZendHashTable,
        key: &mut *const ZendStr,
        index: &mut u64,
        position: &mut u32,
    ) -> c_int;
    pub safe fn zend_memory_usage(real_usage: bool) -> usize;
    pub fn zend_objects_not_comparable(left: *mut Zval, right: *mut Zval) -> c_int;
    pub fn zend_string_hash_func(string: *mut ZendStr) -> u64;
    pub fn zend_unregister_ini_entries(module: c_int);
    pub fn zend_update_property(
        scope: *mut ClassEntry,
        object: *mut ZendObject,
        name: *const u8,
        length: usize,
        value: &Zval,
    );
    pub fn zend_wrong_parameter_class_error(number: u32, class: *const c_char, argument: *mut Zval);
    pub fn zend_wrong_parameter_type_error(number: u32, expected: u32, argument: *mut Zval);
    pub fn zend_zval_type_name(value: &Zval) -> *const c_char;
}

/// `cfg_response` of `outcome.c`.
#[repr(C)]
pub struct Response {
    pub body_bytes: u64,
    /// 0 if PHP has sent no response, as on the command line.
    pub status: u16,
    pub is_head: bool,
}
