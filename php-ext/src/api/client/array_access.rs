//! `$client['key']`. The engine calls these object handlers directly, without a method call.
//!
//! An offset of `None` stands for `$client[]`.

use std::ffi::c_int;
use std::ptr;

use cfgstore_local::NameChange;
use ext_php_rs::ffi;
use ext_php_rs::types::{ZendObject, ZendStr, Zval};
use ext_php_rs::zend::ZendObjectHandlers;

use super::Client;
use crate::api::getters::{
    Origin, presence_if_current, presence_if_view_fixed, read_existing_if_current, read_if_current,
    read_if_view_fixed,
};
use crate::engine::class::native;
use crate::engine::convert::convert;
use crate::engine::sys;
use crate::engine::zval::{self, Shared};
use crate::failure::{Failure, Result, boundary};
use crate::read::Presence;

/// An ordinary read.
const READ: c_int = ffi::BP_VAR_R.cast_signed();
/// A read on the left of `??`, for which a missing key is not an error.
const READ_IF_SET: c_int = ffi::BP_VAR_IS.cast_signed();

pub fn install(handlers: &mut ZendObjectHandlers) {
    handlers.read_dimension = Some(read_dimension);
    handlers.has_dimension = Some(has_dimension);
    handlers.write_dimension = Some(write_dimension);
    handlers.unset_dimension = Some(unset_dimension);
}

/// A key with its own reference, because a signal handler may overwrite the variable that it came from.
struct Key(Shared);

impl Key {
    #[inline(always)]
    fn new(offset: Option<&Zval>) -> Result<Key> {
        match offset {
            Some(offset) if zval::type_of(offset) == ffi::IS_STRING => Ok(Key(Shared::copy_of(offset))),
            _ => Key::convert(offset),
        }
    }

    #[cold]
    fn convert(offset: Option<&Zval>) -> Result<Key> {
        let missing = || Failure::of_class("Error", "A key is required: $config[] is not supported");
        let offset = offset.ok_or_else(missing)?.dereference();
        match offset.long() {
            Some(number) => Ok(Key(Shared::new(convert(&number.to_string())?))),
            None if offset.is_string() => Ok(Key(Shared::copy_of(offset))),
            None => {
                let message = format!("A key must be a string, {} given", zval::type_name(offset));
                Err(Failure::of_class("TypeError", message))
            }
        }
    }

    #[inline(always)]
    fn string(&self) -> &ZendStr {
        zval::as_hashed_string(&self.0).expect("a key is a string")
    }

    fn bytes(&self) -> &[u8] {
        zval::bytes(self.string())
    }
}

#[inline(always)]
pub fn get(client: &Client, offset: Option<&Zval>, must_exist: bool, result: &mut Zval) -> Result {
    let key = Key::new(offset)?;
    let reader = client.reader()?;
    let found = reader.read(key.string())?;
    match found.value {
        Some(value) => zval::copy(result, &value),
        None if must_exist => return Err(reader.not_found_error(key.bytes(), found.key_length)),
        None => zval::init(result, Zval::new()),
    }
    Ok(())
}

/// Implements `isset()`, or `!empty()` if `must_be_true` is set.
#[inline(always)]
pub fn exists(client: &Client, offset: Option<&Zval>, must_be_true: bool) -> Result<bool> {
    if !must_be_true {
        let cached = |key| presence_if_view_fixed(client, key).or_else(|| presence_if_current(client, key));
        if let Some(presence) = offset.and_then(cached) {
            return Ok(presence == Presence::NotNull);
        }
        let key = Key::new(offset)?;
        return Ok(client.reader()?.presence(key.bytes())? == Presence::NotNull);
    }

    let (present, absent) = (|value: &Zval| Some(sys::cfg_is_true(value)), || Some(false));
    let cached = |key| {
        read_if_view_fixed(client, key, present, absent)
            .or_else(|| read_if_current(client, key, present, absent))
    };
    if let Some(cached) = offset.and_then(cached) {
        return Ok(cached);
    }
    let key = Key::new(offset)?;
    let reader = client.reader()?;
    let value = reader.read(key.string())?.value;
    Ok(value.is_some_and(|value| sys::cfg_is_true(&value)))
}

pub fn set(client: &Client, offset: Option<&Zval>, value: &Zval) -> Result {
    let key = Key::new(offset)?;
    let (json, session) = client.encode(value)?;
    session
        .change_name(key.bytes(), NameChange::Put(json, None), None, b"")
        .map(drop)
}

pub fn unset(client: &Client, offset: Option<&Zval>) -> Result {
    let key = Key::new(offset)?;
    client
        .session()?
        .change_name(key.bytes(), NameChange::Delete, None, b"")
        .map(drop)
}

/// Returns a copy and not the cached value itself. In `$client['k'] .= $x`, the engine keeps the result while
/// it converts `$x`, which may run code that changes the cache.
unsafe extern "C" fn read_dimension(
    object: *mut ZendObject,
    offset: *mut Zval,
    mode: c_int,
    result: *mut Zval,
) -> *mut Zval {
    // SAFETY: the engine passes a client, an offset or null, and a location for the result.
    unsafe {
        let copy = |value: &Zval| {
            zval::copy(&mut *result, value);
            Some(())
        };
        if matches!(mode, READ | READ_IF_SET)
            && let Some(key) = offset.as_ref()
            && read_if_view_fixed(native::<Client>(object), key, copy, || None).is_some()
        {
            return result;
        }
        read_uncached(object, offset, mode, result)
    }
}

#[inline(never)]
unsafe extern "C" fn read_uncached(
    object: *mut ZendObject,
    offset: *mut Zval,
    mode: c_int,
    result: *mut Zval,
) -> *mut Zval {
    // SAFETY: the arguments are those of `read_dimension`.
    unsafe {
        if matches!(mode, READ | READ_IF_SET)
            && let Some(key) = offset.as_ref()
            && read_existing_if_current(native::<Client>(object), key, |value| {
                zval::copy(&mut *result, value)
            })
            .is_some()
        {
            return result;
        }
    }
    let done = boundary(|| {
        if !matches!(mode, READ | READ_IF_SET) {
            let message = "A stored value cannot be changed in place: \
                read it into a variable, change that, and put() it back";
            return Err(Failure::of_class("Error", message));
        }
        // SAFETY: the arguments are those of `read_dimension`.
        unsafe { get(native(object), offset.as_ref(), mode == READ, &mut *result) }
    });
    done.map_or(ptr::null_mut(), |()| result)
}

unsafe extern "C" fn has_dimension(object: *mut ZendObject, offset: *mut Zval, check_empty: c_int) -> c_int {
    // SAFETY: the engine passes a client and an offset.
    boundary(|| unsafe { exists(native(object), offset.as_ref(), check_empty != 0) }).map_or(0, c_int::from)
}

unsafe extern "C" fn write_dimension(object: *mut ZendObject, offset: *mut Zval, value: *mut Zval) {
    // SAFETY: the engine passes a client, an offset or null, and a value.
    boundary(|| unsafe { set(native(object), offset.as_ref(), &*value) });
}

unsafe extern "C" fn unset_dimension(object: *mut ZendObject, offset: *mut Zval) {
    // SAFETY: the engine passes a client and an offset.
    boundary(|| unsafe { unset(native(object), offset.as_ref()) });
}
