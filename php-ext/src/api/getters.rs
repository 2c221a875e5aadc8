//! The PHP methods that read one value: `get()`, the typed getters, `has()`, `getBytes()`, `revision()`, and the
//! function `cfgstore_get()`. They are the extension's hottest code, so they are *raw handlers*, which take their
//! arguments straight from PHP's call frame.
//!
//! A [`Scope`] caches each name that was read in a [`Slot`], with the number of the *view* (the snapshot of the store)
//! in which the value was current. A slot may be used in three cases:
//!
//! - Reads are *fixed* at its view, as during a web request.
//! - Reads follow the newest revision, and its view is still the newest.
//! - Its key is in a gradual release, which gives some requests a new value, and the slot holds the value that was
//!   *chosen* for this request. Such a slot has a *stamp*, the number of that choice, in place of a view's number.
//!
//! A getter first tries the slot, which calls no function and cannot fail. Everything else is in separate functions, so
//! that the fast path needs no stack frame. `TYPE` is the mask of the returned type.

use std::ffi::c_void;
use std::ptr;

use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::ffi;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendObject, ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use crate::api::exceptions;
use crate::engine::class::Class;
use crate::engine::convert::{Type, string};
use crate::engine::{arguments, protect, zval};
use crate::failure::{Failure, Result, boundary};
use crate::module::globals;
use crate::read::{Presence, ReadResult, Reader, Scope, Slot, describe};

type Handler = extern "C" fn(&mut ExecuteData, &mut Zval);

/// The source that a getter reads from: a client, a view, or the store that PHP's settings name.
pub trait Origin: 'static {
    /// Whether reads may follow the newest revision.
    const FOLLOWS: bool = true;

    /// # Safety
    /// `object` must be `$this` of a running getter that was registered for this origin.
    unsafe fn of<'a>(object: *mut ZendObject) -> &'a Self;

    /// Returns the scope whose slots the fast path tries.
    ///
    /// # Safety
    /// No PHP code may run, and no scope may be used otherwise, while the result is alive.
    unsafe fn cache(&self) -> Option<&Scope>;

    /// Returns whether a slot of this view may be used without checking for a newer one.
    #[inline(always)]
    fn is_fixed_at(&self, scope: &Scope, view: u64) -> bool {
        scope.store.is_fixed_at(view)
    }

    /// Returns whether the slot of a released key, which has this stamp, holds the value for this origin.
    #[inline(always)]
    fn has_chosen(&self, scope: &Scope, stamp: u64) -> bool {
        scope.store.has_chosen(stamp)
    }

    /// Returns the reader for the slow path.
    fn reader(&self) -> Result<Reader>;
}

/// The origin of `cfgstore_get()`: the store and prefix that PHP's settings name.
struct DefaultOrigin;

impl Origin for DefaultOrigin {
    #[inline(always)]
    unsafe fn of<'a>(_: *mut ZendObject) -> &'a DefaultOrigin {
        &DefaultOrigin
    }

    #[inline(always)]
    unsafe fn cache(&self) -> Option<&Scope> {
        // SAFETY: the caller runs nothing that could change the cell.
        unsafe { (*globals().registry.default.as_ptr()).as_deref() }
    }

    #[inline(always)]
    fn reader(&self) -> Result<Reader> {
        Reader::of(globals().registry.default_scope()?)
    }
}

pub fn signatures<O: Origin>() -> [FunctionBuilder<'static>; 9] {
    fn typed<O: Origin, const TYPE: u32>(name: &str) -> FunctionBuilder<'static> {
        signature(name, get::<O, TYPE>, TYPE)
    }
    [
        typed::<O, { Type::MIXED }>("get"),
        typed::<O, { Type::INT }>("getInt"),
        typed::<O, { Type::FLOAT }>("getFloat"),
        typed::<O, { Type::BOOL }>("getBool"),
        typed::<O, { Type::STRING }>("getString"),
        typed::<O, { Type::ARRAY }>("getArray"),
        signature("getBytes", get_bytes::<O>, Type::STRING),
        FunctionBuilder::new("revision", revision::<O>).returns(DataType::Long, false, false),
        FunctionBuilder::new("has", has::<O>)
            .arg(Arg::new("key", DataType::String))
            .returns(DataType::Bool, false, false),
    ]
}

/// Adds null to the type of each getter's `$default`, after the class is registered. Declaring the parameter nullable
/// would make ext-php-rs give it the default value null, but an omitted `$default` must mean "throw".
pub fn make_defaults_nullable(class: Class) {
    for getter in [
        "getInt",
        "getFloat",
        "getBool",
        "getString",
        "getArray",
        "getBytes",
    ] {
        class.widen_parameter(getter, 1, Type::NULL);
    }
}

pub fn cfgstore_get() -> FunctionBuilder<'static> {
    signature("cfgstore_get", get::<DefaultOrigin, { Type::MIXED }>, Type::MIXED)
}

fn signature(name: &str, handler: Handler, mask: u32) -> FunctionBuilder<'static> {
    let returned = Type::of(mask).data_type();
    FunctionBuilder::new(name, handler)
        .arg(Arg::new("key", DataType::String))
        .not_required()
        .arg(Arg::new("default", returned))
        .returns(returned, false, true)
}

#[inline(always)]
pub fn origin<'a, O: Origin>(frame: &ExecuteData) -> &'a O {
    // SAFETY: only getters call this function, with the origin for which they were registered.
    unsafe { O::of(frame.This.value.obj) }
}

/// Returns the slot of a name, which may be outdated, and its scope.
///
/// # Safety
/// See [`Origin::cache`].
#[inline(always)]
unsafe fn find_slot<'a>(origin: &'a impl Origin, name: &Zval) -> Option<(&'a Scope, &'a Slot)> {
    let name = zval::as_string(name)?;
    // SAFETY: the caller guarantees the same.
    unsafe {
        let scope = origin.cache()?;
        Some((scope, scope.slot(name)?))
    }
}

/// Passes the value of a current slot to `present`, or calls `absent` if the name is known not to exist.
///
/// Returns `None` if the slow path is needed: if the callback declines, or if the slot asks for it.
#[inline(always)]
fn with_slot_value<T>(
    scope: &Scope,
    slot: &Slot,
    present: impl FnOnce(&Zval) -> Option<T>,
    absent: impl FnOnce() -> Option<T>,
) -> Option<T> {
    let stats = &scope.store.stats;
    // If a callback declines, the slow path counts the read.
    match slot.value() {
        Some(value) => present(value).inspect(|_| stats.count_read(true)),
        None if slot.needs_slow_path => None,
        None => absent().inspect(|_| stats.count_read(false)),
    }
}

/// Reads a name from the cache if reads are fixed at its slot's view, and otherwise returns `None`. The callbacks are
/// those of [`with_slot_value`], and must not use a scope or run PHP code.
#[inline(always)]
pub fn read_if_view_fixed<T>(
    origin: &impl Origin,
    name: &Zval,
    present: impl FnOnce(&Zval) -> Option<T>,
    absent: impl FnOnce() -> Option<T>,
) -> Option<T> {
    // SAFETY: nothing that could change the scope runs before the callback returns.
    let (scope, slot) = unsafe { find_slot(origin, name) }?;
    // For speed, the view is checked after the look-up. In this order, the compiler needs no stack frame.
    if origin.is_fixed_at(scope, slot.view.get()) {
        with_slot_value(scope, slot, present, absent)
    } else {
        None
    }
}

/// Like [`read_if_view_fixed`], for the other two cases: the slot's view is still the newest, or the slot holds the value of a
/// released key that was chosen for this request.
#[inline(always)]
pub fn read_if_current<O: Origin, T>(
    origin: &O,
    name: &Zval,
    present: impl FnOnce(&Zval) -> Option<T>,
    absent: impl FnOnce() -> Option<T>,
) -> Option<T> {
    // SAFETY: nothing that could change the scope runs before the callback returns.
    let (scope, slot) = unsafe { find_slot(origin, name) }?;
    if (O::FOLLOWS && scope.store.is_newest(slot.view.get())) || origin.has_chosen(scope, slot.view.get()) {
        with_slot_value(scope, slot, present, absent)
    } else {
        None
    }
}

/// Like [`read_if_view_fixed`], for a test of presence.
#[inline(always)]
pub fn presence_if_view_fixed(origin: &impl Origin, name: &Zval) -> Option<Presence> {
    // SAFETY: nothing that could change the scope runs before this returns.
    let (scope, slot) = unsafe { find_slot(origin, name) }?;
    if origin.is_fixed_at(scope, slot.view.get()) {
        presence_in(scope, slot)
    } else {
        None
    }
}

/// Like [`read_if_current`], for a test of presence.
#[inline(always)]
pub fn presence_if_current<O: Origin>(origin: &O, name: &Zval) -> Option<Presence> {
    // SAFETY: nothing that could change the scope runs before this returns.
    let (scope, slot) = unsafe { find_slot(origin, name) }?;
    if (O::FOLLOWS && scope.store.is_newest(slot.view.get())) || origin.has_chosen(scope, slot.view.get()) {
        presence_in(scope, slot)
    } else {
        None
    }
}

#[inline(always)]
fn presence_in(scope: &Scope, slot: &Slot) -> Option<Presence> {
    let stats = &scope.store.stats;
    match slot.presence? {
        Presence::Absent => stats.count_read(false),
        Presence::Null | Presence::NotNull => stats.count_read(true),
    }
    slot.presence
}

/// Like [`read_if_current`], but only for a name that exists.
#[inline(always)]
pub fn read_existing_if_current(
    origin: &impl Origin,
    name: &Zval,
    present: impl FnOnce(&Zval),
) -> Option<()> {
    // SAFETY: nothing that could change the scope runs before the callback returns.
    let (scope, slot) = unsafe { find_slot(origin, name) }?;
    let present = |value: &Zval| {
        present(value);
        Some(())
    };
    if scope.store.is_newest(slot.view.get()) || origin.has_chosen(scope, slot.view.get()) {
        with_slot_value(scope, slot, present, || None)
    } else {
        None
    }
}

/// Sets the result of a getter with one or two arguments from a current slot, unless that needs the slow path.
#[inline(always)]
fn try_set_result<const TYPE: u32>(
    scope: &Scope,
    slot: &Slot,
    frame: &mut ExecuteData,
    result: &mut Zval,
) -> Option<()> {
    let default = || {
        let default = arguments::of_frame(frame).get(1)?;
        Type::allows(TYPE | Type::NULL, default).then_some(ptr::from_ref(default))
    };
    let stored = |value: &Zval| Type::allows(TYPE, value).then_some(ptr::from_ref(value));
    // SAFETY: the value is in the slot or in the frame, and both are unchanged.
    zval::copy(result, unsafe {
        &*with_slot_value(scope, slot, stored, default)?
    });
    Some(())
}

/// The handler of `get()` and the typed getters.
extern "C" fn get<O: Origin, const TYPE: u32>(frame: &mut ExecuteData, result: &mut Zval) {
    /// The second try, for a slot that is not of the fixed view.
    #[inline(never)]
    extern "C" fn get_from_unfixed_slot<O: Origin, const TYPE: u32>(
        frame: &mut ExecuteData,
        result: &mut Zval,
        scope: *const c_void,
        slot: *const c_void,
    ) {
        // SAFETY: `get` passes what it has found, and has run nothing since.
        let scope = unsafe { &*scope.cast::<Scope>() };
        // SAFETY: the same holds.
        let slot = unsafe { &*slot.cast::<Slot>() };
        let view = slot.view.get();
        let origin = origin::<O>(frame);
        // As a last resort, `carry` moves the slot to a later view if none of the scope's keys has changed since.
        let is_current = (O::FOLLOWS && scope.store.is_newest(view))
            || origin.has_chosen(scope, view)
            || (scope.carry(slot) && origin.is_fixed_at(scope, slot.view.get()));
        if !is_current || try_set_result::<TYPE>(scope, slot, frame, result).is_none() {
            get_slow_path::<O, TYPE>(frame, result);
        }
    }

    let origin = origin::<O>(frame);
    if let [name] | [name, _] = arguments::of_frame(frame)
        // SAFETY: nothing that could change the scope runs before the result is set.
        && let Some((scope, slot)) = unsafe { find_slot(origin, name) }
    {
        if origin.is_fixed_at(scope, slot.view.get()) {
            if try_set_result::<TYPE>(scope, slot, frame, result).is_some() {
                return;
            }
        } else {
            return get_from_unfixed_slot::<O, TYPE>(
                frame,
                result,
                ptr::from_ref(scope).cast(),
                ptr::from_ref(slot).cast(),
            );
        }
    }
    get_slow_path::<O, TYPE>(frame, result);
}

/// Returns the key and the default, if one was given. `default_type` is the mask of its allowed types, or `None` if the
/// method takes no default. For invalid arguments, this throws and returns `None`.
#[inline(always)]
fn parse_key_and_default(
    frame: &mut ExecuteData,
    default_type: Option<u32>,
) -> Option<(&ZendStr, Option<&Zval>)> {
    let max = 1 + u32::from(default_type.is_some());
    let (key, rest) = arguments::counted(frame, 1, max)?.split_first_mut()?;
    let key = zval::as_hashed_string(arguments::coerce(key, Type::STRING)?)?;
    match rest {
        [default] => Some((key, Some(arguments::coerce(default, default_type?)?))),
        _ => Some((key, None)),
    }
}

/// The slow path of [`get`], which converts the arguments, reads the mirror if necessary, and throws.
#[inline(never)]
extern "C" fn get_slow_path<O: Origin, const TYPE: u32>(frame: &mut ExecuteData, result: &mut Zval) {
    let origin = origin::<O>(frame);
    let Some((name, default)) = parse_key_and_default(frame, Some(TYPE | Type::NULL)) else {
        return;
    };
    boundary(|| {
        let reader = origin.reader()?;
        let ReadResult { value, key_length } = reader.read(name)?;
        let name = zval::bytes(name);
        let value = value
            .as_deref()
            .or(default)
            .ok_or_else(|| reader.not_found_error(name, key_length))?;

        // A getter whose default is null also accepts a stored null, and `getFloat()` converts an integer.
        if Type::allows(TYPE, value) || (value.is_null() && default.is_some_and(Zval::is_null)) {
            zval::copy(result, value);
        } else if TYPE == Type::FLOAT
            && let Some(integer) = value.long()
        {
            result.value.dval = integer as f64;
            result.u1.type_info = ffi::IS_DOUBLE;
        } else {
            return Err(wrong_type_error(&reader.scope, name, key_length, value, TYPE));
        }
        Ok(())
    });
}

#[cold]
fn wrong_type_error(scope: &Scope, name: &[u8], key_length: usize, value: &Zval, expected: u32) -> Failure {
    let type_name = |mask| match mask {
        Type::NULL => "null",
        Type::INT => "an int",
        Type::FLOAT => "a float",
        Type::STRING => "a string",
        Type::ARRAY => "an array",
        _ => "a bool",
    };
    let path = name.get(key_length + 1..).map(String::from_utf8_lossy);
    let message = format!(
        "key \"{}\"{} holds {}{}, not {}; put the other type there, or read it with get()",
        String::from_utf8_lossy(&name[..key_length]),
        describe(scope.layers.prefixes()),
        type_name(1 << zval::type_of(value)),
        path.map(|path| format!(" at \"{path}\"")).unwrap_or_default(),
        type_name(expected),
    );
    Failure::of_class(exceptions::WRONG_TYPE, message)
}

extern "C" fn has<O: Origin>(frame: &mut ExecuteData, result: &mut Zval) {
    #[inline(never)]
    fn has_slow_path<O: Origin>(frame: &mut ExecuteData) -> Option<bool> {
        let origin = origin::<O>(frame);
        if let [key] = arguments::of_frame(frame)
            && let Some(presence) = presence_if_current(origin, key)
        {
            return Some(presence != Presence::Absent);
        }
        let (name, _) = parse_key_and_default(frame, None)?;
        boundary(|| Ok(origin.reader()?.presence(zval::bytes(name))? != Presence::Absent))
    }

    let origin = origin::<O>(frame);
    let cached = match arguments::of_frame(frame) {
        [key] => presence_if_view_fixed(origin, key).map(|presence| presence != Presence::Absent),
        _ => None,
    };
    if let Some(exists) = cached.or_else(|| has_slow_path::<O>(frame)) {
        result.u1.type_info = if exists { ffi::IS_TRUE } else { ffi::IS_FALSE };
    }
}

extern "C" fn revision<O: Origin>(frame: &mut ExecuteData, result: &mut Zval) {
    if arguments::counted(frame, 0, 0).is_some()
        && let Some(revision) = boundary(|| Ok(origin::<O>(frame).reader()?.revision()))
    {
        zval::init(result, zval::integer(revision));
    }
}

extern "C" fn get_bytes<O: Origin>(frame: &mut ExecuteData, result: &mut Zval) {
    let origin = origin::<O>(frame);
    let Some((key, default)) = parse_key_and_default(frame, Some(Type::STRING | Type::NULL)) else {
        return;
    };
    let key = zval::bytes(key);
    boundary(|| {
        let reader = origin.reader()?;
        let value = reader
            .with_bytes(key, |bytes| protect(|| string(bytes)))?
            .or_else(|| default.map(Zval::shallow_clone))
            .ok_or_else(|| reader.not_found_error(key, 0))?;
        zval::init(result, value);
        Ok(())
    });
}
