//! Declares the functions of `c/worker.c`, which describes them.

use std::ffi::{CStr, c_char, c_int};

use ext_php_rs::types::Zval;
use ext_php_rs::zend::ExecuteData;

use crate::engine::protect;
use crate::env::sys::Handler;
use crate::failure::Result;

/// The function with which an extension ends a request.
pub type RequestShutdown = unsafe extern "C" fn(c_int, c_int) -> c_int;

unsafe extern "C" {
    fn cfg_count_calls(class: *const u8, length: usize, method: *const c_char) -> u32;
    fn cfg_property(object: *const Zval, name: *const c_char) -> *mut Zval;
    fn cfg_variable_of(class: *const u8, length: usize, name: *const c_char) -> *mut Zval;
    fn cfg_set_number(value: *mut Zval, number: f64);
    fn cfg_call_with_loop(class: *const u8, length: usize, code: *const c_char) -> bool;
    pub fn cfg_number(value: *const Zval) -> f64;
    pub fn cfg_first_argument(frame: *mut ExecuteData) -> *mut Zval;
    pub fn cfg_caller_is_own_code(frame: *mut ExecuteData) -> bool;
    pub safe fn cfg_handles_signal(signal: c_int) -> bool;
    pub safe fn cfg_pcntl_request_shutdown() -> *mut RequestShutdown;
    pub fn cfg_constructor_handler(class: *const c_char) -> *mut Handler;
}

/// A local variable or a property in the application. It must not be kept while PHP code runs.
pub struct Variable(*mut Zval);

impl Variable {
    /// Finds a variable of the class's outermost running method, or a property of an object of the class.
    pub fn of(class: &[u8], name: &CStr) -> Option<Variable> {
        // SAFETY: the class comes with its length, and the name is a C string.
        Variable::new(unsafe { cfg_variable_of(class.as_ptr(), class.len(), name.as_ptr()) })
    }

    fn new(value: *mut Zval) -> Option<Variable> {
        if value.is_null() {
            None
        } else {
            Some(Variable(value))
        }
    }

    pub fn property(&self, name: &CStr) -> Option<Variable> {
        // SAFETY: the variable exists, and the name is a C string.
        Variable::new(unsafe { cfg_property(self.0, name.as_ptr()) })
    }

    /// A boolean counts as 0 or 1, and an array as its size.
    pub fn number(&self) -> Option<f64> {
        // SAFETY: the variable exists.
        let number = unsafe { cfg_number(self.0) };
        if number.is_finite() { Some(number) } else { None }
    }

    pub fn set(&self, number: f64) {
        // SAFETY: the variable exists.
        unsafe { cfg_set_number(self.0, number) };
    }
}

/// Returns the value of [`Variable::of`], if that is a number.
pub fn number_in(class: &[u8], name: &CStr) -> Option<f64> {
    Variable::of(class, name)?.number()
}

/// Returns how often a method is on the call stack.
pub fn count_calls(class: &[u8], method: &CStr) -> u32 {
    // SAFETY: the class comes with its length, and the method is a C string.
    unsafe { cfg_count_calls(class.as_ptr(), class.len(), method.as_ptr()) }
}

/// Calls the closure in `code` with the running object of a class, and returns whether its result is true.
pub fn call_with_loop(class: &[u8], code: &CStr) -> Result<bool> {
    // SAFETY: the class comes with its length, and the code is a C string.
    protect(|| unsafe { cfg_call_with_loop(class.as_ptr(), class.len(), code.as_ptr()) })
}
