//! Error details.

use std::ffi::c_char;

use cfgstore_client::Error;

use crate::boundary::optional;
use crate::status::cfgstore_status_t;

/// Capacity of a message, including its terminating NUL.
pub const CFGSTORE_MESSAGE_BYTES: usize = 992;

/// The details of a failure. The caller allocates it, usually on the stack, and reads it if a function does
/// not return CFGSTORE_OK. It needs no initialization, is written only on failure, and holds nothing to free.
/// Its size never changes.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_error_t {
    /// The status that the function returned.
    pub status: cfgstore_status_t,
    /// Length of the message in bytes, without the NUL after it.
    pub message_length: u32,
    /// For CFGSTORE_CONFLICT, the revision of the last change of the first conflicting key, or 0 if that key
    /// does not exist. Otherwise 0.
    pub current_revision: i64,
    /// For the library. See cfgstore_error_is_busy().
    pub reserved: [i64; 2],
    /// An English description of the failure and its remedy, as NUL-terminated UTF-8. It never contains a
    /// stored value. A long message is truncated at a character boundary.
    pub message: [c_char; CFGSTORE_MESSAGE_BYTES],
}

impl cfgstore_error_t {
    pub(crate) fn of(error: &Error) -> cfgstore_error_t {
        let (message, length) = c_message(&error.message);
        cfgstore_error_t {
            status: cfgstore_status_t::of(error),
            message_length: length as u32,
            current_revision: error.conflicts.first().map_or(0, |conflict| conflict.current),
            reserved: [error.is_busy.into(), 0],
            message,
        }
    }
}

/// Returns whether a failure with CFGSTORE_TIMEOUT means that another client holds the lock or all permits, and
/// not that the store did not respond. Returns false for any other failure, and for NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_error_is_busy(error: *const cfgstore_error_t) -> bool {
    optional(error).is_some_and(|error| error.reserved[0] == 1)
}

/// Returns `text` as a NUL-terminated string, truncated if necessary, and its length.
pub(crate) fn c_message(text: &str) -> ([c_char; CFGSTORE_MESSAGE_BYTES], usize) {
    // C would treat an embedded NUL as the end of the string.
    let text = text.replace('\0', "\u{fffd}");
    let limit = text.len().min(CFGSTORE_MESSAGE_BYTES - 1);
    let length = (0..=limit)
        .rev()
        .find(|&length| text.is_char_boundary(length))
        .unwrap_or(0);
    let mut message = [0; CFGSTORE_MESSAGE_BYTES];
    for (to, from) in message.iter_mut().zip(&text.as_bytes()[..length]) {
        *to = from.cast_signed() as c_char;
    }
    (message, length)
}

#[cfg(test)]
mod tests {
    use cfgstore_client::ErrorKind;

    use super::*;

    fn message_of(text: String) -> String {
        let error = cfgstore_error_t::of(&Error::new(ErrorKind::Internal, text));
        let bytes: Vec<u8> = error.message.iter().map(|&c| c as u8).collect();
        assert_eq!(
            bytes.iter().position(|&b| b == 0),
            Some(error.message_length as usize)
        );
        String::from_utf8(bytes[..error.message_length as usize].to_vec()).unwrap()
    }

    #[test]
    fn the_struct_has_the_documented_size() {
        assert_eq!(size_of::<cfgstore_error_t>(), 1024);
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        assert_eq!(message_of("é".repeat(1000)), "é".repeat(495));
        assert_eq!(message_of("x".repeat(991)).len(), 991);
        assert_eq!(message_of("a\0b".into()), "a\u{fffd}b");
        assert_eq!(message_of(String::new()), "");
    }
}
