//! The version of the library.

use std::ffi::{CStr, c_char};

const VERSION: &CStr = match CStr::from_bytes_with_nul(concat!(env!("CARGO_PKG_VERSION"), "\0").as_bytes()) {
    Ok(version) => version,
    Err(_) => unreachable!(),
};

/// Returns the version of the library, such as "0.1.0". The string is static and NUL-terminated.
#[unsafe(no_mangle)]
pub extern "C" fn cfgstore_version() -> *const c_char {
    VERSION.as_ptr()
}

/// Returns the version as one number: major * 10000 + minor * 100 + patch.
#[unsafe(no_mangle)]
pub extern "C" fn cfgstore_version_number() -> i32 {
    const PARTS: [&str; 3] = [
        env!("CARGO_PKG_VERSION_MAJOR"),
        env!("CARGO_PKG_VERSION_MINOR"),
        env!("CARGO_PKG_VERSION_PATCH"),
    ];
    PARTS
        .iter()
        .fold(0, |number, part| number * 100 + part.parse::<i32>().unwrap_or(0))
}
