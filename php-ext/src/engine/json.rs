//! Converts between PHP values and stored bytes by calling the C part.

use std::mem::ManuallyDrop;

use bytes::Bytes;
use cfgstore_client::ErrorKind;
use cfgstore_local::encoding::Repeats;
use ext_php_rs::ffi;
use ext_php_rs::types::Zval;

use super::convert::{ToPhp, Type};
use super::{protect, sys, zval};
use crate::failure::{Failure, Result};

/// Encodes a value as JSON. This runs PHP code if the value contains a `JsonSerializable`.
pub fn encode(value: &Zval) -> Result<Bytes> {
    let mut for_c = RepeatsForC::new();
    // SAFETY: `cfg_encode` returns null or a string that the caller must release.
    let json = unsafe {
        let text = protect(|| sys::cfg_encode(value, (&raw mut for_c).cast()))?;
        let json = for_c
            .repeats
            .expand(zval::bytes(text.as_ref().ok_or(Failure::Pending)?));
        ffi::ext_php_rs_zend_string_release(text);
        json
    };
    json.map_err(|error| match error.kind {
        ErrorKind::InvalidArgument => Failure::encoding(error.to_string()),
        _ => error.into(),
    })
}

/// [`Repeats`] with its methods. `encode.c` declares the functions as `struct repeats`.
#[repr(C)]
struct RepeatsForC {
    position: extern "C" fn(&RepeatsForC, usize) -> usize,
    remember: extern "C" fn(&mut RepeatsForC, usize, usize, usize) -> bool,
    forget: extern "C" fn(&mut RepeatsForC, usize),
    omit: extern "C" fn(&mut RepeatsForC, usize, usize) -> bool,
    fits: extern "C" fn(&RepeatsForC, usize) -> bool,
    repeats: Repeats,
}

impl RepeatsForC {
    fn new() -> RepeatsForC {
        extern "C" fn position(this: &RepeatsForC, written: usize) -> usize {
            this.repeats.position(written)
        }
        extern "C" fn remember(this: &mut RepeatsForC, address: usize, start: usize, written: usize) -> bool {
            this.repeats.remember(address, start, written)
        }
        extern "C" fn forget(this: &mut RepeatsForC, written: usize) {
            this.repeats.forget(written);
        }
        extern "C" fn omit(this: &mut RepeatsForC, address: usize, written: usize) -> bool {
            this.repeats.omit(address, written)
        }
        extern "C" fn fits(this: &RepeatsForC, written: usize) -> bool {
            this.repeats.check_size(written).is_ok()
        }
        RepeatsForC {
            position,
            remember,
            forget,
            omit,
            fits,
            repeats: Repeats::default(),
        }
    }
}

/// Decodes JSON, or returns other bytes as a string.
///
/// At `memory_limit` this bails out. It returns `None` if the engine reports the limit only after the call.
pub fn decode(bytes: &[u8]) -> Option<Zval> {
    let mut value = ManuallyDrop::new(Zval::new());
    // SAFETY: the pointer and the length come from a slice.
    let decoded = unsafe { sys::cfg_decode(&raw mut *value, bytes.as_ptr(), bytes.len()) };
    decoded.then(|| ManuallyDrop::into_inner(value))
}

/// A property that holds a decoded value. `MASK` is its declared type.
pub enum Stored<const MASK: u32 = { ffi::MAY_BE_ANY }> {
    Bytes(Bytes),
    Null,
    /// A sealed value that could not be opened. The property stays uninitialized, so reading it throws.
    Unreadable,
}

impl<const MASK: u32> From<Option<Bytes>> for Stored<MASK> {
    fn from(bytes: Option<Bytes>) -> Self {
        bytes.map_or(Stored::Null, Stored::Bytes)
    }
}

impl<const MASK: u32> ToPhp for Stored<MASK> {
    const TYPE: Type = Type::of(MASK);

    fn to_php(&self) -> Zval {
        match self {
            Stored::Bytes(bytes) => decode(bytes).unwrap_or_default(),
            Stored::Null => Zval::new(),
            Stored::Unreadable => zval::undefined(),
        }
    }
}
