//! Converts results to PHP values.
//!
//! The `IntoZval` trait of ext-php-rs consumes its value, which leaks if the engine bails out during the
//! conversion. [`ToPhp`] only borrows it.

use std::marker::PhantomData;

use bytes::Bytes;
use ext_php_rs::convert::IntoZval;
use ext_php_rs::ffi;
use ext_php_rs::flags::DataType;
use ext_php_rs::types::{ZendHashTable, ZendStr, Zval};

use super::zval::{self, Shared};
use super::{protect, sys};
use crate::failure::{Result, boundary};

/// A type declaration: a set of basic types and at most one class.
#[derive(Clone, Copy)]
pub struct Type {
    pub mask: u32,
    pub class: Option<&'static str>,
}

impl Type {
    pub const NULL: u32 = 1 << ffi::IS_NULL;
    pub const BOOL: u32 = ffi::MAY_BE_BOOL;
    pub const INT: u32 = 1 << ffi::IS_LONG;
    pub const FLOAT: u32 = 1 << ffi::IS_DOUBLE;
    pub const STRING: u32 = 1 << ffi::IS_STRING;
    pub const ARRAY: u32 = 1 << ffi::IS_ARRAY;
    pub const OBJECT: u32 = 1 << ffi::IS_OBJECT;
    pub const VOID: u32 = 1 << ffi::IS_VOID;
    pub const MIXED: u32 = ffi::MAY_BE_ANY;

    pub const fn of(mask: u32) -> Type {
        Type { mask, class: None }
    }

    pub const fn class(name: &'static str) -> Type {
        Type {
            mask: 0,
            class: Some(name),
        }
    }

    /// Returns whether a value has one of the types in `mask`.
    #[inline(always)]
    pub fn allows(mask: u32, value: &Zval) -> bool {
        match mask {
            Type::MIXED => true,
            // For a constant mask, this is a single comparison.
            _ if mask.is_power_of_two() => zval::type_of(value) == mask.ilog2(),
            _ => mask & (1 << zval::type_of(value)) != 0,
        }
    }

    /// Returns the type as ext-php-rs represents it, without `null`.
    pub const fn data_type(self) -> DataType {
        if let Some(class) = self.class {
            return DataType::object(class);
        }
        match self.mask & !Type::NULL {
            Type::BOOL => DataType::Bool,
            Type::INT => DataType::Long,
            Type::FLOAT => DataType::Double,
            Type::STRING => DataType::String,
            Type::ARRAY => DataType::Array,
            Type::OBJECT => DataType::ANY_OBJECT,
            Type::VOID => DataType::Void,
            _ => DataType::Mixed,
        }
    }
}

/// A Rust value that can be a return value or a property.
pub trait ToPhp {
    const TYPE: Type;

    /// Creates the PHP value. This runs inside [`protect`], so it must not allocate Rust memory.
    fn to_php(&self) -> Zval;
}

/// Converts a value whose conversion by ext-php-rs cannot fail and owns no Rust memory.
pub fn plain(value: impl IntoZval) -> Zval {
    value.into_zval(false).unwrap_or_default()
}

pub fn string(bytes: impl AsRef<[u8]>) -> Zval {
    let mut value = Zval::new();
    value.set_zend_string(ZendStr::new(bytes, false));
    value
}

macro_rules! to_php {
    ($($rust:ty: $mask:ident, |$value:ident| $convert:expr;)*) => {$(
        impl ToPhp for $rust {
            const TYPE: Type = Type::of(Type::$mask);

            fn to_php(&self) -> Zval {
                let $value = self;
                $convert
            }
        }
    )*};
}

to_php! {
    (): VOID, |_unit| Zval::new();
    bool: BOOL, |flag| plain(*flag);
    i64: INT, |number| zval::integer(*number);
    u64: INT, |number| zval::integer(number.cast_signed());
    f64: FLOAT, |number| plain(*number);
    &str: STRING, |text| string(text);
    String: STRING, |text| string(text);
    Bytes: STRING, |bytes| string(bytes);
    Shared: MIXED, |value| value.shallow_clone();
}

impl<T: ToPhp> ToPhp for Option<T> {
    const TYPE: Type = Type {
        mask: T::TYPE.mask | Type::NULL,
        ..T::TYPE
    };

    fn to_php(&self) -> Zval {
        self.as_ref().map_or_else(Zval::new, T::to_php)
    }
}

impl<T: ToPhp> ToPhp for Vec<T> {
    const TYPE: Type = Type::of(Type::ARRAY);

    fn to_php(&self) -> Zval {
        let mut list = ZendHashTable::with_capacity(self.len() as u32);
        for item in self {
            list.push(item.to_php()).expect("a zval needs no conversion");
        }
        plain(list)
    }
}

/// An associative array.
pub struct Map<'a>(pub &'a [(&'a [u8], Shared)]);

impl ToPhp for Map<'_> {
    const TYPE: Type = Type::of(Type::ARRAY);

    fn to_php(&self) -> Zval {
        let mut array = ZendHashTable::with_capacity(self.0.len() as u32);
        for (key, value) in self.0 {
            // SAFETY: the pointer and the length come from a slice.
            unsafe { sys::cfg_array_insert(&mut array, key.as_ptr(), key.len(), value) };
        }
        plain(array)
    }
}

/// The PHP value of a `T` that was converted earlier.
pub struct Converted<T>(Shared, PhantomData<T>);

impl<T> Converted<T> {
    pub fn new(value: Zval) -> Self {
        Converted(Shared::new(value), PhantomData)
    }
}

impl<T> Clone for Converted<T> {
    fn clone(&self) -> Self {
        Converted::new(self.0.shallow_clone())
    }
}

impl<T: ToPhp> ToPhp for Converted<T> {
    const TYPE: Type = T::TYPE;

    fn to_php(&self) -> Zval {
        self.0.to_php()
    }
}

/// The return value `$this`, declared as `static`.
pub struct This;

impl ToPhp for This {
    const TYPE: Type = Type::of(Type::OBJECT);

    fn to_php(&self) -> Zval {
        // SAFETY: only methods return `This`, and their frame holds the object.
        plain(unsafe { &mut *(*super::current_frame()).This.value.obj })
    }
}

/// The return type of every method in a `#[php_impl]` block. `T` determines the declared PHP type.
pub struct Return<T = ()>(Zval, PhantomData<T>);

/// Runs the body of a method inside the [`boundary`], and converts its result.
pub fn method<T: ToPhp>(body: impl FnOnce() -> Result<T>) -> Return<T> {
    let value = boundary(|| convert(&body()?));
    Return(value.unwrap_or_else(Zval::new), PhantomData)
}

/// Converts a value inside [`protect`], unless it is a scalar, which needs no allocation.
pub fn convert<T: ToPhp>(value: &T) -> Result<Zval> {
    match T::TYPE.mask {
        Type::VOID | Type::BOOL | Type::INT => Ok(value.to_php()),
        _ => protect(|| value.to_php()),
    }
}

impl<T: ToPhp> IntoZval for Return<T> {
    const TYPE: DataType = T::TYPE.data_type();
    const NULLABLE: bool = T::TYPE.mask & Type::NULL != 0;

    fn set_zval(self, target: &mut Zval, _persistent: bool) -> ext_php_rs::error::Result<()> {
        zval::init(target, self.0);
        Ok(())
    }
}
