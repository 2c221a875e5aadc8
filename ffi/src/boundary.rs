//! Conversions between C pointers and Rust values. This is the only unsafe code in the crate.
//!
//! Every unsafe block relies on one rule: these functions receive only unchanged arguments of an extern
//! function, and the header requires each pointer to be NULL or valid for the duration of the call. That is
//! why the extern functions are `unsafe`.

use std::any::Any;
use std::ffi::{c_char, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::ptr::NonNull;

use cfgstore_client::{Error, ErrorKind, Result};

use crate::error::cfgstore_error_t;
use crate::status::cfgstore_status_t;

/// Runs the body of a function that does not write. Converts errors and panics to a status and a message.
pub(crate) fn reading(error: *mut cfgstore_error_t, body: impl FnOnce() -> Result<()>) -> cfgstore_status_t {
    finish(error, caught(body, false))
}

/// Like [`reading`], but a panic is reported as a write that may have been committed.
pub(crate) fn writing(error: *mut cfgstore_error_t, body: impl FnOnce() -> Result<()>) -> cfgstore_status_t {
    finish(error, caught(body, true))
}

/// Runs the body of a function that cannot fail. Returns `otherwise` after a panic.
#[inline(always)]
pub(crate) fn unfailing<T>(otherwise: T, body: impl FnOnce() -> T) -> T {
    // The closure's state is discarded after a panic, and the client protects the state of the handle.
    catch_unwind(AssertUnwindSafe(body)).unwrap_or(otherwise)
}

fn caught(body: impl FnOnce() -> Result<()>, is_write: bool) -> Result<()> {
    catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| {
        let message = format!(
            "internal error in cfgstore, please report it: {}",
            panic_message(&*panic)
        );
        Err(Error {
            maybe_committed: is_write,
            ..Error::new(ErrorKind::Internal, message)
        })
    })
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message")
}

#[inline(always)]
fn finish(error: *mut cfgstore_error_t, result: Result<()>) -> cfgstore_status_t {
    match result {
        Ok(()) => cfgstore_status_t::CFGSTORE_OK,
        Err(failure) => report(error, failure),
    }
}

#[cold]
fn report(error: *mut cfgstore_error_t, failure: Error) -> cfgstore_status_t {
    if !error.is_null() {
        set(error, cfgstore_error_t::of(&failure));
    }
    cfgstore_status_t::of(&failure)
}

/// Writes an optional out-parameter.
pub(crate) fn set<T: Copy>(to: *mut T, value: T) {
    if !to.is_null() {
        // SAFETY: not NULL, so by the rule above valid and aligned for a write; `T: Copy`, so nothing is leaked.
        unsafe { to.write(value) };
    }
}

/// Copies a text and a NUL into the caller's buffer. Returns false, and writes nothing, if they do not fit.
pub(crate) fn set_text(buffer: *mut c_char, capacity: usize, text: &[u8]) -> bool {
    if buffer.is_null() || text.len() >= capacity {
        return false;
    }
    // SAFETY: not NULL, so by the rule above writable for `capacity` bytes. The text is the library's own memory.
    unsafe {
        std::ptr::copy_nonoverlapping(text.as_ptr(), buffer.cast(), text.len());
        buffer.add(text.len()).write(0);
    }
    true
}

pub(crate) fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Borrows `length` bytes at `pointer`, which may be NULL if `length` is 0. Checks `limit` first.
#[inline(always)]
pub(crate) fn bytes<'a>(pointer: *const c_void, length: usize, limit: usize, name: &str) -> Result<&'a [u8]> {
    match valid_bytes(pointer, length, limit) {
        Some(bytes) => Ok(bytes),
        None if length == 0 => Ok(&[]),
        None => Err(invalid_bytes(pointer, length, limit, name)),
    }
}

#[cold]
fn invalid_bytes(pointer: *const c_void, length: usize, limit: usize, name: &str) -> Error {
    if pointer.is_null() {
        return invalid(format!("{name} is NULL, but its length is {length}"));
    }
    let message = format!("{name} has {length} bytes; at most {limit} are possible");
    Error::new(ErrorKind::TooLarge, message)
}

/// Borrows `length` bytes at `pointer`, unless it is NULL or they are more than `limit`.
#[inline(always)]
pub(crate) fn valid_bytes<'a>(pointer: *const c_void, length: usize, limit: usize) -> Option<&'a [u8]> {
    // SAFETY: not NULL, so by the rule above readable for `length` bytes, which is below isize::MAX, while the
    // call lasts; callers copy what they keep.
    (!pointer.is_null() && length <= limit)
        .then(|| unsafe { std::slice::from_raw_parts(pointer.cast(), length) })
}

/// Borrows `count` structs at `pointer`. Checks `limit` first.
pub(crate) fn array<'a, T>(pointer: *const T, count: usize, limit: usize, name: &str) -> Result<&'a [T]> {
    if pointer.is_null() || count > limit {
        return Err(invalid(format!(
            "{name} must point to at most {limit} items, but is NULL or has {count}"
        )));
    }
    // SAFETY: not NULL, so by the rule above aligned and readable for `count` items while the call lasts.
    Ok(unsafe { std::slice::from_raw_parts(pointer, count) })
}

/// Like [`bytes()`], but requires UTF-8.
pub(crate) fn text<'a>(pointer: *const c_char, length: usize, limit: usize, name: &str) -> Result<&'a str> {
    std::str::from_utf8(bytes(pointer.cast(), length, limit, name)?)
        .map_err(|error| invalid(format!("{name} is not UTF-8: {error}")))
}

/// Borrows the object behind a handle that must not be NULL.
pub(crate) fn handle<'a, T>(pointer: *const T, name: &str) -> Result<&'a T> {
    // SAFETY: by the rule above, the pointer is NULL or came from `Out::give`, and is not freed during the
    // call.
    unsafe { pointer.as_ref() }.ok_or_else(|| invalid(format!("{name} is NULL")))
}

/// Borrows the object behind a handle that may be NULL.
pub(crate) fn optional<'a, T>(pointer: *const T) -> Option<&'a T> {
    // SAFETY: as in `handle`.
    unsafe { pointer.as_ref() }
}

/// Takes a handle back from the caller, to be dropped.
pub(crate) fn take<T>(pointer: *mut T) -> Option<Box<T>> {
    // SAFETY: by the rule above, the pointer came from `Out::give`, and the caller transfers its ownership.
    (!pointer.is_null()).then(|| unsafe { Box::from_raw(pointer) })
}

/// An out-parameter that receives a new object.
pub(crate) struct Out<T>(NonNull<*mut T>);

/// Sets the out-parameter to NULL and returns it. Call this before anything else can fail.
pub(crate) fn out<T>(to: *mut *mut T, name: &str) -> Result<Out<T>> {
    set(to, std::ptr::null_mut());
    NonNull::new(to).map(Out).ok_or_else(|| {
        invalid(format!(
            "{name} is NULL; pass the address of a pointer to receive the result"
        ))
    })
}

impl<T> Out<T> {
    /// Gives the object to the caller, who owns it until it comes back through [`take`].
    pub fn give(self, object: T) {
        set(self.0.as_ptr(), Box::into_raw(Box::new(object)));
    }
}

/// Copies an options struct whose first field is its size in the caller's version of the header.
///
/// Fields that a caller of an older version does not have are zero. Fields that this version does not know must be
/// zero. `T` must be made of integers and pointers only, so that zeros are a value of it.
pub(crate) fn sized_struct<T: PlainOptions>(pointer: *const T, name: &str) -> Result<Option<T>> {
    if pointer.is_null() {
        return Ok(None);
    }
    // SAFETY: not NULL, so by the rule above it points to such a struct, which begins with its size.
    let size = unsafe { pointer.cast::<usize>().read() };
    if size < T::FIRST_SIZE || size > LARGEST_OPTIONS || size % align_of::<T>() != 0 {
        return Err(invalid(format!(
            "{name}->size is {size}, which no version of the struct has; initialize the struct with its _INIT macro"
        )));
    }
    // SAFETY: the caller states that its struct has `size` bytes, which is at most LARGEST_OPTIONS.
    let given = unsafe { std::slice::from_raw_parts(pointer.cast::<u8>(), size) };
    let known = size.min(size_of::<T>());
    if given[known..].iter().any(|&byte| byte != 0) {
        let message =
            format!("{name} sets an option that this version of the library ({size} bytes) does not know");
        return Err(Error::new(ErrorKind::Unsupported, message));
    }
    let mut copy = std::mem::MaybeUninit::<T>::zeroed();
    // SAFETY: both are valid for `known` bytes and do not overlap. Any bytes are a valid `PlainOptions`.
    Ok(Some(unsafe {
        std::ptr::copy_nonoverlapping(given.as_ptr(), copy.as_mut_ptr().cast(), known);
        copy.assume_init()
    }))
}

/// Structs of options in the header that begin with their size.
///
/// # Safety
/// `repr(C)`, a `usize` first, and only integers and raw pointers after it.
pub(crate) unsafe trait PlainOptions: Copy {
    /// Size in the first version that had it.
    const FIRST_SIZE: usize;
}

// SAFETY: `repr(C)`, `size: usize` first, integers and raw pointers after it.
unsafe impl PlainOptions for crate::options::cfgstore_options_t {
    const FIRST_SIZE: usize = crate::options::FIRST_SIZE;
}

// SAFETY: as above.
unsafe impl PlainOptions for crate::lookup::cfgstore_lookup_t {
    const FIRST_SIZE: usize = std::mem::offset_of!(Self, all) + size_of::<i32>();
}

/// No version will exceed this size, so a larger one means that the field was not initialized.
const LARGEST_OPTIONS: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_becomes_a_status_and_a_message() {
        let mut error = std::mem::MaybeUninit::<cfgstore_error_t>::zeroed();
        let status = reading(error.as_mut_ptr(), || panic!("words {}", 7));
        assert_eq!(status, cfgstore_status_t::CFGSTORE_INTERNAL);
        // SAFETY: written by `reading`; zeros are a value of it anyway.
        let error = unsafe { error.assume_init() };
        let message: Vec<u8> = error
            .message
            .iter()
            .map(|&c| c as u8)
            .take_while(|&b| b != 0)
            .collect();
        assert!(String::from_utf8(message).unwrap().ends_with("words 7"));
        let status = writing(std::ptr::null_mut(), || panic!("x"));
        assert_eq!(status, cfgstore_status_t::CFGSTORE_INTERNAL_MAYBE_COMMITTED);
        assert_eq!(unfailing(5, || panic!("x")), 5);
    }
}
