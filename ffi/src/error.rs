//! Error details.

mod packed_holder;

use std::ffi::c_char;

use cfgstore_client::Error;

use crate::boundary::{optional, set, unfailing};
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
    /// For the library. See cfgstore_error_is_busy() and cfgstore_error_lock_holder().
    pub reserved: [i64; 2],
    /// An English description of the failure and its remedy, as NUL-terminated UTF-8. It never contains a
    /// stored value. A long message is truncated at a character boundary.
    pub message: [c_char; CFGSTORE_MESSAGE_BYTES],
}

/// Who holds a lock, in that process's own words, which nobody has verified. The caller allocates it. It holds
/// nothing to free, and its size never changes.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cfgstore_lock_holder_t {
    /// When the holder asked for the lock, by its own clock. It may have waited since then.
    pub since_unix_ms: i64,
    /// Its process id on its host.
    pub pid: u32,
    /// Whether it is the process that was refused. Locks are not reentrant.
    pub is_this_process: bool,
    /// Zero.
    pub reserved: [i64; 4],
    /// The name of its machine or container, as NUL-terminated printable ASCII.
    pub host: [c_char; 72],
    /// Its `client_name`, as NUL-terminated printable ASCII. It may be empty.
    pub client: [c_char; 136],
}

impl cfgstore_error_t {
    pub(crate) fn of(error: &Error) -> cfgstore_error_t {
        let (message, length) = match &error.holder {
            Some(holder) => packed_holder::pack_after_message(&error.message, holder),
            None => c_message(&error.message),
        };
        cfgstore_error_t {
            status: cfgstore_status_t::of(error),
            message_length: length as u32,
            current_revision: error.conflicts.first().map_or(0, |conflict| conflict.current),
            reserved: [error.is_busy.into(), error.holder.is_some().into()],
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

/// Returns whether a busy lock's holder is known, and then stores it in `holder`, which may be NULL. Of several
/// readers or permits, it is this process, or else the oldest. Returns false for any other failure, and for NULL.
///
/// The holder is unknown if it is a client of etcd.
/// `error` may be a copy of the whole struct.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_error_lock_holder(
    error: *const cfgstore_error_t,
    holder: *mut cfgstore_lock_holder_t,
) -> bool {
    unfailing(false, || match optional(error) {
        Some(error) if error.reserved == [1, 1] => {
            set(holder, packed_holder::unpack(&error.message));
            true
        }
        _ => false,
    })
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
