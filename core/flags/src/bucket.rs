//! The hash that places a user in a percentage rollout. As in flagd, the flag server whose format we use, it is the
//! MurmurHash3 of the input in deterministic CBOR (RFC 8949, section 4.2).
//!
//! The result must never change, because that would move users between variants. `tests/flags.rs` has frozen vectors.

use std::borrow::Cow;

use smallvec::SmallVec;

use crate::value::Value;

/// An encoded value. A usual one needs no allocation.
type Cbor = SmallVec<[u8; 128]>;

// The major types of CBOR, which fill the upper three bits of an item's first byte.
const UNSIGNED_INTEGER: u8 = 0;
const NEGATIVE_INTEGER: u8 = 1;
const TEXT: u8 = 3;
const ARRAY: u8 = 4;

/// Returns the number that decides to which group of a gradual release a subject, such as a user, belongs.
pub fn hash_of_subject(release: i64, subject: &[u8]) -> u32 {
    hash_of_pair(&Value::Int(release), subject)
}

/// Hashes the list `[first, text]` without building it.
pub(crate) fn hash_of_pair(first: &Value, text: &[u8]) -> u32 {
    let mut cbor = Cbor::new();
    write_header(&mut cbor, ARRAY, 2);
    encode(first, &mut cbor);
    encode(&Value::Text(Cow::Borrowed(text)), &mut cbor);
    murmur3::murmur3_32_of_slice(&cbor, 0)
}

/// Hashes any value. Returns `None` if the value contains an object.
pub(crate) fn hash(value: &Value) -> Option<u32> {
    let mut cbor = Cbor::new();
    encode(value, &mut cbor).then(|| murmur3::murmur3_32_of_slice(&cbor, 0))
}

/// Appends the CBOR of a value. Returns false if the value contains an object.
fn encode(value: &Value, out: &mut Cbor) -> bool {
    match value {
        // In CBOR, false, true and null are the single bytes 0xf4, 0xf5 and 0xf6.
        Value::Null => out.push(0xf6),
        Value::Bool(flag) => out.push(0xf4 + u8::from(*flag)),
        Value::Int(number) => write_integer(out, (*number).into()),
        // A whole float is encoded as an integer, so that 7.0 and 7 have one hash.
        Value::Float(number)
            if number.fract() == 0.0 && (i64::MIN as f64..u64::MAX as f64).contains(number) =>
        {
            write_integer(out, *number as i128);
        }
        Value::Float(number) => write_float(out, *number),
        Value::Text(text) => {
            write_header(out, TEXT, text.len() as u64);
            out.extend_from_slice(text);
        }
        Value::List(items) => {
            write_header(out, ARRAY, items.len() as u64);
            return items.iter().all(|item| encode(item, out));
        }
        Value::Object => return false,
    }
    true
}

fn write_integer(out: &mut Cbor, number: i128) {
    match u64::try_from(number) {
        Ok(number) => write_header(out, UNSIGNED_INTEGER, number),
        Err(_) => write_header(out, NEGATIVE_INTEGER, (-1 - number) as u64),
    }
}

/// Appends the start of an item: its major type, and its number or length in as few bytes as possible.
fn write_header(out: &mut Cbor, major_type: u8, argument: u64) {
    // A number below 24 fits in the first byte. The codes 24 to 27 say that 1, 2, 4 or 8 bytes follow.
    let (code, size) = match argument {
        0..24 => (argument as u8, 0),
        24..=0xff => (24, 1),
        0x100..=0xffff => (25, 2),
        0x1_0000..=0xffff_ffff => (26, 4),
        _ => (27, 8),
    };
    out.push(major_type << 5 | code);
    for byte in &argument.to_be_bytes()[8 - size..] {
        out.push(*byte);
    }
}

/// Appends a float in the shortest of the three widths that keeps its value.
fn write_float(out: &mut Cbor, number: f64) {
    if let Some(bits) = to_half_float(number) {
        out.push(0xf9);
        out.extend(bits.to_be_bytes());
    } else if f64::from(number as f32) == number {
        out.push(0xfa);
        out.extend((number as f32).to_be_bytes());
    } else {
        out.push(0xfb);
        out.extend(number.to_be_bytes());
    }
}

/// Returns the bits of the number as a 16-bit float (IEEE 754's binary16), or `None` if that would change its value.
fn to_half_float(number: f64) -> Option<u16> {
    let sign = u16::from(number < 0.0) << 15;
    if !number.is_finite() {
        return Some(if number.is_nan() { 0x7e00 } else { sign | 0x7c00 });
    }

    // A binary16 has ten bits of fraction, and exponents from -14 to 15. The number fits if its significand, scaled by
    // 2^10, is whole.
    let exponent = ((number.abs().to_bits() >> 52) as i32 - 1023).max(-14);
    let significand = number.abs() * 2_f64.powi(10 - exponent);
    let fits = exponent <= 15 && significand.fract() == 0.0;
    // The leading bit of a normal number carries into the exponent's field, so the bias is 14 instead of 15.
    fits.then(|| sign | ((((exponent + 14) as u16) << 10) + significand as u16))
}
