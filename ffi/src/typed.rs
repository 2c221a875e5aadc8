//! The C library's reads of a string, a number or a boolean, for programs without a JSON library.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `set` writes
//! an out-parameter unless it is NULL.

use std::ffi::c_char;

use cfgstore_client::paths::json;
use cfgstore_client::{Error, ErrorKind, Result};

use crate::boundary::{handle, invalid, reading, set, set_text};
use crate::error::cfgstore_error_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, key_argument, not_found};

/// Reads the string at a key or a path, such as "database.host", into `buffer`, and ends it with a NUL. The name is
/// resolved as in cfgstore_get_path(). A value that is not JSON counts as a string.
///
/// `capacity` is the size of the buffer. `length` may be NULL, and receives the length without the NUL, even if the
/// call fails with CFGSTORE_TOO_LARGE because the buffer is too small. A string that contains a NUL needs `length`.
///
/// Fails with CFGSTORE_NOT_FOUND if there is no such name, and with CFGSTORE_INVALID_ARGUMENT if the value has another
/// type. A failure leaves the buffer as it was, so it can hold a default.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_string(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    buffer: *mut c_char,
    capacity: usize,
    length: *mut usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    let as_string = |value: &[u8]| match json::parse(value) {
        Some(json) => json::unquote(json).map(String::into_bytes),
        None => Some(value.to_vec()),
    };
    reading(error, || {
        let name = key_argument(name, name_length)?;
        let text = read_converted(store, name, error, "a string", as_string)?;
        set(length, text.len());

        if length.is_null() && text.contains(&0) {
            return Err(invalid(format!(
                "the string {} contains a NUL; pass `length` to read it",
                quoted_name(name)
            )));
        }
        if !set_text(buffer, capacity, &text) {
            let message = format!(
                "the string {} needs a buffer of {} bytes",
                quoted_name(name),
                text.len() + 1
            );
            return Err(Error::new(ErrorKind::TooLarge, message));
        }
        Ok(())
    })
}

/// Like cfgstore_get_string(), for an integer. Neither 1.0 nor "1" is one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_int(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    value: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_scalar(store, (name, name_length), value, error, "an integer of 64 bits")
}

/// Like cfgstore_get_string(), for a number. An integer is converted.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_float(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    value: *mut f64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_scalar(store, (name, name_length), value, error, "a number")
}

/// Like cfgstore_get_string(), for true or false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_bool(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    value: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_scalar(store, (name, name_length), value, error, "a boolean")
}

/// Reads an integer, a float or a boolean. `FromStr` of each accepts every JSON value of that type, and no other.
fn read_scalar<T: Copy + std::str::FromStr>(
    store: *const cfgstore_t,
    (name, name_length): (*const c_char, usize),
    value: *mut T,
    error: *mut cfgstore_error_t,
    wanted: &str,
) -> cfgstore_status_t {
    reading(error, || {
        let name = key_argument(name, name_length)?;
        let parse = |stored: &[u8]| json::parse(stored)?.parse().ok();
        set(value, read_converted(store, name, error, wanted, parse)?);
        Ok(())
    })
}

/// Passes the value of a name to `convert`, which returns `None` if it is not of the `wanted` type.
fn read_converted<T>(
    store: *const cfgstore_t,
    name: &[u8],
    error: *mut cfgstore_error_t,
    wanted: &str,
    convert: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T> {
    let store = &handle(store, "store")?.store;
    let guard = store.read()?;

    // Borrow the value from shared memory if possible. `None` means that it takes the general read, which copies.
    let copied;
    let value = match store.try_find(&guard, name) {
        Some(entry) => entry.map(|entry| entry.value),
        None => {
            copied = store.find(&guard, name)?;
            copied.as_ref().map(|found| &found.kv.value[..])
        }
    };

    let value = value.ok_or_else(|| not_found(name, error))?;
    convert(value).ok_or_else(|| wrong_type_error(name, value, wanted))
}

/// Returns the error for a value of another type. Its message never quotes the value, which may be a secret.
fn wrong_type_error(name: &[u8], value: &[u8], wanted: &str) -> Error {
    let found = match json::parse(value).and_then(|json| json.bytes().next()) {
        Some(b'{') => "an object",
        Some(b'[') => "a list",
        Some(b't' | b'f') => "a boolean",
        Some(b'n') => "null",
        Some(b'"') | None => "a string",
        Some(_) => "a number",
    };
    invalid(format!(
        "the value of {} is {found}, not {wanted}; correct it, or read its JSON with cfgstore_get()",
        quoted_name(name)
    ))
}

fn quoted_name(name: &[u8]) -> String {
    cfgstore_common::quoted_key(name)
}
