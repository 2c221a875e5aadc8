//! Parses arguments with PHP's own rules and error messages.
//!
//! The conversions of ext-php-rs ignore `strict_types` and reject strings that are not UTF-8. The types here
//! only borrow from the call frame, so a bailout in `__toString()` leaks nothing.

use std::ptr;

use ext_php_rs::class::RegisteredClass;
use ext_php_rs::convert::{FromZvalMut, StubLiteral};
use ext_php_rs::ffi;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendClassObject, ZendHashTable, Zval};
use ext_php_rs::zend::ExecuteData;

use super::convert::{ToPhp, Type, convert};
use super::zval::Shared;
use super::{sys, zval};
use crate::failure::{Result, invalid};

/// Returns the arguments of a call.
#[inline(always)]
pub fn of_frame(frame: &mut ExecuteData) -> &mut [Zval] {
    const HEADER_SLOTS: usize = size_of::<ExecuteData>().div_ceil(size_of::<Zval>());
    // SAFETY: the engine stores the arguments directly after the frame's header.
    unsafe {
        let count = frame.This.u2.num_args as usize;
        std::slice::from_raw_parts_mut(ptr::from_mut(frame).cast::<Zval>().add(HEADER_SLOTS), count)
    }
}

/// Returns the arguments of a call, or throws if there are too few or too many.
#[inline(always)]
pub fn counted(frame: &mut ExecuteData, min: u32, max: u32) -> Option<&mut [Zval]> {
    let arguments = of_frame(frame);
    if !(min..=max).contains(&(arguments.len() as u32)) {
        // SAFETY: a function is running.
        unsafe { ffi::zend_wrong_parameters_count_error(min, max) };
        return None;
    }
    Some(arguments)
}

/// Returns the position of an argument in the running call, starting at 1.
fn position(argument: &Zval) -> u32 {
    // SAFETY: arguments are parsed only while their function is running.
    let first = of_frame(unsafe { &mut *super::current_frame() }).as_ptr();
    ((ptr::from_ref(argument).addr() - first.addr()) / size_of::<Zval>()) as u32 + 1
}

/// Converts an argument in place to one of the types in `mask`, or throws a `TypeError`.
#[inline(always)]
pub fn coerce(argument: &mut Zval, mask: u32) -> Option<&Zval> {
    (Type::allows(mask, argument) || coerce_slowly(argument, mask)).then_some(argument)
}

#[cold]
fn coerce_slowly(argument: &mut Zval, mask: u32) -> bool {
    type Parser<T> = unsafe extern "C" fn(*mut Zval, *mut T, u32) -> bool;
    fn parse<T: Default>(argument: &mut Zval, parser: Parser<T>) -> Option<T> {
        let mut value = T::default();
        let position = position(argument);
        // SAFETY: both pointers are valid, and the argument belongs to the running call.
        unsafe { parser(argument, &raw mut value, position) }.then_some(value)
    }
    let (converted, expected) = match mask & !Type::NULL {
        Type::INT => (
            parse(argument, sys::cfg_parse_long).map(|value| argument.set_long(value)),
            ffi::_zend_expected_type_Z_EXPECTED_LONG,
        ),
        Type::FLOAT => (
            parse(argument, sys::cfg_parse_double).map(|value| argument.set_double(value)),
            ffi::_zend_expected_type_Z_EXPECTED_DOUBLE,
        ),
        Type::BOOL => (
            parse(argument, sys::cfg_parse_bool).map(|value| argument.set_bool(value)),
            ffi::_zend_expected_type_Z_EXPECTED_BOOL,
        ),
        Type::ARRAY => (None, ffi::_zend_expected_type_Z_EXPECTED_ARRAY),
        // The engine converts to a string in place.
        Type::STRING => (
            parse(argument, sys::cfg_parse_string).map(drop),
            ffi::_zend_expected_type_Z_EXPECTED_STRING,
        ),
        _ => (
            parse(argument, sys::cfg_parse_string).map(drop),
            ffi::_zend_expected_type_Z_EXPECTED_ARRAY_OR_STRING,
        ),
    };
    if converted.is_none() {
        // In the engine's list, each type is followed by its nullable variant.
        let expected = expected + u32::from(mask & Type::NULL != 0);
        // SAFETY: the argument belongs to the running call.
        unsafe { sys::zend_wrong_parameter_type_error(position(argument), expected, argument) };
    }
    converted.is_some()
}

/// A Rust type that a parameter can have.
pub trait Parameter<'a>: Sized {
    const MASK: u32;

    /// Returns the value if it has exactly this type.
    fn extract(argument: &'a Zval) -> Option<Self>;
}

macro_rules! parameters {
    ($($rust:ty: $mask:ident, $extract:expr;)*) => {$(
        impl<'a> Parameter<'a> for $rust {
            const MASK: u32 = Type::$mask;

            fn extract(argument: &'a Zval) -> Option<Self> {
                $extract(argument)
            }
        }
    )*};
}

parameters! {
    i64: INT, Zval::long;
    f64: FLOAT, Zval::double;
    bool: BOOL, Zval::bool;
    &'a [u8]: STRING, |argument| zval::as_string(argument).map(zval::bytes);
    Array<'a>: ARRAY, |argument| zval::as_array(argument).map(|_| Array(argument));
    List<'a>: ARRAY, |argument| zval::as_array(argument).map(|array| List(Some(array)));
}

/// An array that is used as a whole.
pub struct Array<'a>(pub &'a Zval);

/// An array whose keys do not matter.
pub struct List<'a>(pub Option<&'a ZendHashTable>);

impl<'a> List<'a> {
    pub fn values(&self) -> impl Iterator<Item = &'a Zval> {
        self.0.into_iter().flat_map(zval::entries).map(|(_, value)| value)
    }

    /// Converts a list of enum cases, without duplicates. `parameter` and `enums` are names for the message.
    pub fn cases<T: ToPhp + Copy>(&self, parameter: &str, all: &[T], enums: &str) -> Result<Vec<T>> {
        let mut unknown: Vec<&Zval> = self.values().collect();
        let mut found = Vec::new();
        for item in all {
            let case = Shared::new(convert(item)?);
            if unknown.extract_if(.., |value| value.is_identical(&case)).count() > 0 {
                found.push(*item);
            }
        }
        match unknown.first().copied().map(zval::type_name) {
            Some(name) => Err(invalid(format!(
                "{parameter} has a value of type {name}; expected cases of {enums}"
            ))),
            None => Ok(found),
        }
    }
}

/// The default `''`.
pub const EMPTY: &[u8] = b"";
/// The default `[]`.
pub const EMPTY_LIST: List = List(None);

/// A required parameter.
pub struct Required<T>(pub T);
/// A parameter whose default is given in `#[php(defaults(…))]`.
pub struct Optional<T>(pub T);
/// A nullable parameter whose default is null.
pub struct Nullable<T>(pub Option<T>);
/// A required object of one of the extension's classes.
pub struct Instance<'a, T>(pub &'a T);
/// A required string.
pub type Text<'a> = Required<&'a [u8]>;

impl<'a, T: Parameter<'a>> FromZvalMut<'a> for Required<T> {
    const TYPE: DataType = Type::of(T::MASK).data_type();

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        T::extract(coerce(argument, T::MASK)?).map(Required)
    }
}

impl<'a, T: Parameter<'a>> FromZvalMut<'a> for Optional<T> {
    const TYPE: DataType = Type::of(T::MASK).data_type();
    // Otherwise ext-php-rs would reject null itself, whereas PHP only deprecates it without `strict_types`.
    // `class::complete_signature` removes `null` from the declared type again.
    const NULLABLE: bool = true;

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        T::extract(coerce(argument, T::MASK)?).map(Optional)
    }
}

impl<'a, T: Parameter<'a>> FromZvalMut<'a> for Nullable<T> {
    const TYPE: DataType = Type::of(T::MASK).data_type();
    const NULLABLE: bool = true;

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        Some(Nullable(T::extract(coerce(argument, T::MASK | Type::NULL)?)))
    }

    fn from_missing() -> Option<Self> {
        Some(Nullable(None))
    }
}

/// A required `Stringable|string|int|null`, as text. `Class::widen_parameter` must add [`Id::SCALARS`] to its type.
pub struct Id<'a>(pub &'a [u8]);

impl Id<'_> {
    pub const SCALARS: u32 = Type::STRING | Type::INT | Type::NULL;
}

impl<'a> FromZvalMut<'a> for Id<'a> {
    const TYPE: DataType = DataType::object("Stringable");

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        if Type::allows(Type::NULL, argument) {
            return Some(Id(EMPTY));
        }
        if Type::allows(Type::INT | Type::OBJECT, argument) {
            let position = position(argument);
            // SAFETY: the argument belongs to the running call. The engine converts it in place, or leaves it for
            // `Text` to reject.
            unsafe { sys::cfg_coerce_to_string(argument, position) };
        }
        Text::from_zval_mut(argument).map(|text| Id(text.0))
    }
}

/// A required `callable` that runs when it is called, and so is no generator.
pub struct Callback<'a>(pub &'a Zval);

impl<'a> FromZvalMut<'a> for Callback<'a> {
    const TYPE: DataType = DataType::Callable;

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        let position = position(argument);
        // SAFETY: the argument belongs to the running call.
        unsafe { sys::cfg_check_callback(argument, position) }.then_some(Callback(argument))
    }
}

/// A class whose objects can be arguments.
pub trait Passed: RegisteredClass {
    /// The declared type. It is wider than the class, so that the method can be a part of an interface.
    const INTERFACE: &str;
}

impl<'a, T: Passed> FromZvalMut<'a> for Instance<'a, T> {
    const TYPE: DataType = DataType::object(T::INTERFACE);

    fn from_zval_mut(argument: &'a mut Zval) -> Option<Self> {
        let object = argument.object().and_then(ZendClassObject::<T>::from_zend_obj);
        if object.is_none() {
            // SAFETY: a class name ends with NUL, and the engine only reads the argument.
            unsafe {
                let class = (*T::get_metadata().ce().name).val.as_ptr();
                sys::zend_wrong_parameter_class_error(
                    position(argument),
                    class,
                    ptr::from_ref(argument).cast_mut(),
                );
            }
        }
        object.map(|object| Instance(&**object))
    }
}

impl<T> From<T> for Optional<T> {
    fn from(default: T) -> Self {
        Optional(default)
    }
}

/// Defines how Reflection shows the defaults of a type.
macro_rules! default_literals {
    ($($rust:ty: $literal:expr;)*) => {$(
        impl StubLiteral for Optional<$rust> {
            fn stub_literal(&self) -> String {
                $literal(&self.0)
            }
        }
    )*};
}

default_literals! {
    i64: i64::stub_literal;
    f64: f64::stub_literal;
    bool: bool::stub_literal;
    &[u8]: |text| String::from_utf8_lossy(text).stub_literal();
    List<'_>: |_| "[]".to_owned();
}
