//! `get()`, the typed getters, `has()`, `getBytes()`, `revision()` and `cfgstore_get()`.
//!
//! A getter first tries [`read_cached`], which calls no function and cannot fail. Everything else is in a
//! separate function, so that the fast path needs no stack frame. `TYPE` is the mask of the returned type.

use std::cell::RefCell;
use std::rc::Rc;

use ext_php_rs::args::Arg;
use ext_php_rs::builders::FunctionBuilder;
use ext_php_rs::ffi;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendStr, Zval};
use ext_php_rs::zend::ExecuteData;

use super::Client;
use crate::api::exceptions;
use crate::engine::convert::{Type, string};
use crate::engine::{arguments, class, protect, zval};
use crate::failure::{Failure, Result, boundary};
use crate::module::globals;
use crate::read::{Found, Scope};

type Handler = extern "C" fn(&mut ExecuteData, &mut Zval);

pub fn signatures() -> [FunctionBuilder<'static>; 9] {
    fn typed<const TYPE: u32>(name: &str) -> FunctionBuilder<'static> {
        signature(name, get::<TYPE>, TYPE)
    }
    [
        typed::<{ Type::MIXED }>("get"),
        typed::<{ Type::INT }>("getInt"),
        typed::<{ Type::FLOAT }>("getFloat"),
        typed::<{ Type::BOOL }>("getBool"),
        typed::<{ Type::STRING }>("getString"),
        typed::<{ Type::ARRAY }>("getArray"),
        signature("getBytes", get_bytes, Type::STRING | Type::NULL),
        FunctionBuilder::new("revision", revision).returns(DataType::Long, false, false),
        FunctionBuilder::new("has", has)
            .arg(Arg::new("key", DataType::String))
            .returns(DataType::Bool, false, false),
    ]
}

pub fn cfgstore_get() -> FunctionBuilder<'static> {
    signature("cfgstore_get", get_from_default_scope, Type::MIXED)
}

fn signature(name: &str, handler: Handler, mask: u32) -> FunctionBuilder<'static> {
    let returned = Type::of(mask).data_type();
    FunctionBuilder::new(name, handler)
        .arg(Arg::new("key", DataType::String))
        .not_required()
        .arg(Arg::new("default", returned))
        .returns(returned, false, mask & Type::NULL != 0)
}

#[inline(always)]
fn this<'a>(frame: &ExecuteData) -> &'a Client {
    // SAFETY: only methods of `Client` call this function, and their frame keeps the object alive.
    unsafe { class::native(frame.This.value.obj) }
}

/// Passes the cached value of `key` to `present`, or calls `absent` if the key is known not to exist. Returns
/// `None` if the cache has no current result. The callbacks must not use a scope or run PHP code.
#[inline(always)]
pub fn with_cached<T>(
    scope: &RefCell<Option<Rc<Scope>>>,
    key: &Zval,
    present: impl FnOnce(&Zval) -> Option<T>,
    absent: impl FnOnce() -> Option<T>,
) -> Option<T> {
    let key = zval::as_string(key)?;
    // SAFETY: nothing that could change the cell or the scope runs before the callback returns.
    let (scope, slot) = unsafe {
        let scope = (*scope.as_ptr()).as_ref()?;
        (scope, scope.cached(key)?)
    };
    let stats = &scope.store.stats;
    // If a callback declines, the slow path counts the read.
    match slot.value() {
        Some(value) => present(value).inspect(|_| stats.count_read(true)),
        None if slot.has_dot => None,
        None => absent().inspect(|_| stats.count_read(false)),
    }
}

#[inline(always)]
fn read_cached<const TYPE: u32>(
    scope: &RefCell<Option<Rc<Scope>>>,
    frame: &mut ExecuteData,
    result: &mut Zval,
) -> Option<()> {
    match arguments::of_frame(frame) {
        [key] => with_cached(scope, key, |value| copy_as::<TYPE>(result, value), || None),
        [key, default] => {
            let present = |value: &Zval| copy_as::<TYPE>(result, value).map(|()| true);
            let absent = || Type::allows(TYPE, default).then_some(false);
            if !with_cached(scope, key, present, absent)? {
                zval::copy(result, default);
            }
            Some(())
        }
        _ => None,
    }
}

#[inline(always)]
fn copy_as<const TYPE: u32>(result: &mut Zval, value: &Zval) -> Option<()> {
    Type::allows(TYPE, value).then(|| zval::copy(result, value))
}

extern "C" fn get<const TYPE: u32>(frame: &mut ExecuteData, result: &mut Zval) {
    #[inline(never)]
    extern "C" fn uncached<const TYPE: u32>(frame: &mut ExecuteData, result: &mut Zval) {
        let client = this(frame);
        read::<TYPE>(|| client.scope(), frame, result);
    }
    if read_cached::<TYPE>(&this(frame).scope, frame, result).is_none() {
        uncached::<TYPE>(frame, result);
    }
}

extern "C" fn get_from_default_scope(frame: &mut ExecuteData, result: &mut Zval) {
    #[inline(never)]
    extern "C" fn uncached(frame: &mut ExecuteData, result: &mut Zval) {
        read::<{ Type::MIXED }>(|| globals().registry.default_scope(), frame, result);
    }
    if read_cached::<{ Type::MIXED }>(&globals().registry.default, frame, result).is_none() {
        uncached(frame, result);
    }
}

/// Returns the key and, if `default_type` allows one, the default. Throws if the arguments are invalid.
#[inline(always)]
fn parse(frame: &mut ExecuteData, default_type: Option<u32>) -> Option<(&ZendStr, Option<&Zval>)> {
    let max = 1 + u32::from(default_type.is_some());
    let (key, rest) = arguments::counted(frame, 1, max)?.split_first_mut()?;
    let key = zval::as_hashed_string(arguments::coerce(key, Type::STRING)?)?;
    match rest {
        [default] => Some((key, Some(arguments::coerce(default, default_type?)?))),
        _ => Some((key, None)),
    }
}

#[inline(always)]
fn read<const TYPE: u32>(
    scope: impl FnOnce() -> Result<Rc<Scope>>,
    frame: &mut ExecuteData,
    result: &mut Zval,
) {
    let Some((name, default)) = parse(frame, Some(TYPE)) else {
        return;
    };
    boundary(|| {
        let scope = scope()?;
        let Found { value, key_length } = scope.read(name)?;
        let name = zval::bytes(name);
        let value = value
            .as_deref()
            .or(default)
            .ok_or_else(|| scope.not_found(name, key_length))?;
        if Type::allows(TYPE, value) {
            zval::copy(result, value);
        } else if TYPE == Type::FLOAT
            && let Some(integer) = value.long()
        {
            result.value.dval = integer as f64;
            result.u1.type_info = ffi::IS_DOUBLE;
        } else {
            return Err(wrong_type(&scope, name, key_length, value, TYPE));
        }
        Ok(())
    });
}

#[cold]
fn wrong_type(scope: &Scope, name: &[u8], key_length: usize, value: &Zval, expected: u32) -> Failure {
    let describe = |mask| match mask {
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
        scope.describe_prefix(),
        describe(1 << zval::type_of(value)),
        path.map(|path| format!(" at \"{path}\"")).unwrap_or_default(),
        describe(expected),
    );
    Failure::of_class(exceptions::WRONG_TYPE, message)
}

extern "C" fn has(frame: &mut ExecuteData, result: &mut Zval) {
    #[inline(never)]
    fn uncached(frame: &mut ExecuteData) -> Option<bool> {
        let client = this(frame);
        let (name, _) = parse(frame, None)?;
        boundary(|| Ok(client.scope()?.read(name)?.value.is_some()))
    }
    let client = this(frame);
    let cached = match arguments::of_frame(frame) {
        [key] => with_cached(&client.scope, key, |_| Some(true), || Some(false)),
        _ => None,
    };
    if let Some(exists) = cached.or_else(|| uncached(frame)) {
        result.u1.type_info = if exists { ffi::IS_TRUE } else { ffi::IS_FALSE };
    }
}

extern "C" fn revision(frame: &mut ExecuteData, result: &mut Zval) {
    if arguments::counted(frame, 0, 0).is_some()
        && let Some(revision) = boundary(|| this(frame).scope()?.store.current_revision())
    {
        zval::init(result, zval::integer(revision));
    }
}

extern "C" fn get_bytes(frame: &mut ExecuteData, result: &mut Zval) {
    let client = this(frame);
    let Some((key, default)) = parse(frame, Some(Type::STRING | Type::NULL)) else {
        return;
    };
    let key = zval::bytes(key);
    boundary(|| {
        let scope = client.scope()?;
        scope.store.ensure_view()?;
        let value = scope.with_entry(key, |entry| match entry {
            Some(entry) => scope.with_plaintext(entry, |bytes| protect(|| string(bytes))),
            None => default
                .map(Zval::shallow_clone)
                .ok_or_else(|| scope.not_found(key, 0)),
        })?;
        zval::init(result, value);
        Ok(())
    });
}
