//! Stores the holder of a lock inside the error that a C caller gets when the lock is refused.
//!
//! The error's struct is released and cannot grow. It can hold no pointer either, because callers copy it and never
//! free it. So the holder's fields are packed into the end of the message's buffer, behind the message's NUL.
//!
//! ```text
//! message, NUL, unused | is_this_process | pid | since | host | client
//! ```

use std::ffi::c_char;
use std::ops::Range;

use cfgstore_client::LockHolder;

use super::{CFGSTORE_MESSAGE_BYTES, c_message, cfgstore_lock_holder_t};

type Buffer = [c_char; CFGSTORE_MESSAGE_BYTES];

// The fields are laid out backwards from the end of the buffer.
const CLIENT: Range<usize> = range_ending_at(CFGSTORE_MESSAGE_BYTES, LockHolder::MAX_CLIENT_BYTES);
const HOST: Range<usize> = range_ending_at(CLIENT.start, LockHolder::MAX_HOST_BYTES);
const SINCE: Range<usize> = range_ending_at(HOST.start, size_of::<i64>());
const PID: Range<usize> = range_ending_at(SINCE.start, size_of::<u32>());
const IS_THIS_PROCESS: usize = PID.start - 1;
/// One byte remains for the NUL.
const MAX_MESSAGE_BYTES: usize = IS_THIS_PROCESS - 1;

/// Returns the range of `size_bytes` that ends at `end`.
const fn range_ending_at(end: usize, size_bytes: usize) -> Range<usize> {
    end - size_bytes..end
}

/// Returns a buffer with the message and the holder, and the length of the message.
pub(super) fn pack_after_message(message: &str, holder: &LockHolder) -> (Buffer, usize) {
    // The message quotes all names, so it has no NUL that `c_message` would replace with more bytes.
    let mut end = message.len().min(MAX_MESSAGE_BYTES);
    while !message.is_char_boundary(end) {
        end -= 1;
    }
    let (mut buffer, length) = c_message(&message[..end]);

    buffer[IS_THIS_PROCESS] = holder.is_this_process.into();
    write_field(&mut buffer[PID], &holder.pid.to_ne_bytes());
    write_field(&mut buffer[SINCE], &holder.since_unix_ms.to_ne_bytes());
    write_field(&mut buffer[HOST], holder.host.as_bytes());
    write_field(&mut buffer[CLIENT], holder.client.as_bytes());
    (buffer, length)
}

pub(super) fn unpack(buffer: &Buffer) -> cfgstore_lock_holder_t {
    cfgstore_lock_holder_t {
        since_unix_ms: i64::from_ne_bytes(field_bytes(&buffer[SINCE])),
        pid: u32::from_ne_bytes(field_bytes(&buffer[PID])),
        is_this_process: buffer[IS_THIS_PROCESS] != 0,
        reserved: [0; 4],
        host: to_c_string(&buffer[HOST]),
        client: to_c_string(&buffer[CLIENT]),
    }
}

fn write_field(field: &mut [c_char], bytes: &[u8]) {
    for (to, from) in field.iter_mut().zip(bytes) {
        *to = c_char::from_ne_bytes([*from]);
    }
}

fn field_bytes<const N: usize>(field: &[c_char]) -> [u8; N] {
    std::array::from_fn(|index| field[index].to_ne_bytes()[0])
}

/// Copies a text into a larger array, whose rest is zero.
fn to_c_string<const N: usize>(field: &[c_char]) -> [c_char; N] {
    let mut text = [0; N];
    text[..field.len()].copy_from_slice(field);
    text
}
