//! Connects the evaluation of feature flags to PHP's values.
//!
//! A [`CompiledFlag`] keeps each of a flag's possible results (its variants) as a ready PHP value. [`ContextValue`]
//! lets the flag's rules read the context that the script has passed, without converting it first.

use cfgstore_client::on_spare_stack;
use cfgstore_local::flags::{Context, Flag, FlagError, FlagOutcome, MAX_CONTEXT_BYTES, Shape, VariantKind};
use ext_php_rs::ffi;
use ext_php_rs::types::Zval;

use super::value::Value;
use crate::engine::{sys, zval};
use crate::failure::{Result, invalid};

/// A flag as it is cached.
pub struct CompiledFlag {
    /// The flag, or why its definition is invalid.
    flag: std::result::Result<Flag, FlagError>,
    variants: Vec<Value>,
    /// `None` if the flag must be evaluated at each call. Otherwise its result is always the same: `Some(Some(index))`
    /// is a variant, and `Some(None)` is the caller's default.
    constant: Option<Option<usize>>,
}

impl CompiledFlag {
    pub(super) fn new(name: &[u8], definition: &[u8], outlives_request: bool) -> Result<CompiledFlag> {
        let flag =
            on_spare_stack(|| Flag::compile(name, definition)).map_err(|invalid| FlagError::from(&invalid));
        let variants = flag.iter().flat_map(Flag::variants);
        let variants = variants.map(|variant| Value::decode(variant.json.as_bytes(), outlives_request, None));
        let mut compiled = CompiledFlag {
            variants: variants.collect::<Result<_>>()?,
            constant: None,
            flag,
        };
        if compiled.flag.as_ref().is_ok_and(Flag::is_constant) {
            // Evaluate it once now. The default is null, which accepts a variant of any type, and the context is null
            // too.
            let outcome = compiled.evaluate(&Zval::new(), &Zval::new(), |_| None);
            if outcome.fault().is_none() {
                compiled.constant = Some(outcome.variant.map(|variant| variant.index));
            }
        }
        Ok(compiled)
    }

    pub(super) fn has_request_values(&self) -> bool {
        self.variants.iter().any(Value::has_request_values)
    }

    /// Returns the value if that needs neither an evaluation nor a conversion.
    #[inline(always)]
    pub fn constant<'a>(&'a self, default: &'a Zval) -> Option<&'a Zval> {
        let Some(index) = self.constant? else {
            return (!self.takes_user_for_default(default)).then_some(default);
        };
        let value = &*self.variants.get(index)?.zval;
        (variant_kind_of(value) == variant_kind_of(default) || default.is_null()).then_some(value)
    }

    /// See [`Flag::takes_user_for_default`].
    #[inline(always)]
    pub fn takes_user_for_default(&self, default: &Zval) -> bool {
        zval::type_of(default) > ffi::IS_TRUE
            && self
                .flag
                .as_ref()
                .is_ok_and(|flag| flag.takes_user_for_default(variant_kind_of(default)))
    }

    /// Fails if the default of a call without a context is probably the user's id.
    pub fn check_default_without_context(&self, default: &Zval) -> Result {
        let Ok(flag) = &self.flag else { return Ok(()) };
        flag.check_default_without_context(variant_kind_of(default))
            .map_err(|error| invalid(error.message))
    }

    /// Evaluates the flag. This runs no PHP code, and takes no request memory. `string_of` converts the objects in the
    /// context that are not enums.
    #[inline]
    pub fn evaluate<'a>(
        &self,
        default: &Zval,
        context: &'a Zval,
        string_of: impl Fn(&Zval) -> Option<&'a [u8]> + Copy,
    ) -> FlagOutcome<'_> {
        match &self.flag {
            Ok(flag) => flag.evaluate(
                variant_kind_of(default),
                ContextValue {
                    value: context,
                    string_of,
                },
                cfgstore_os::now_unix_ms,
            ),
            Err(fault) => fault.clone().into(),
        }
    }

    /// Writes the value of one of its outcomes into `result`, without releasing the old content.
    #[inline]
    pub fn write_outcome(&self, outcome: &FlagOutcome, default: &Zval, result: &mut Zval) {
        let value = outcome
            .variant
            .map_or(default, |variant| &self.variants[variant.index].zval);
        zval::copy(result, value);
        // A caller with a float as its default gets a float, even if the variant is an integer.
        if let (VariantKind::Float, Some(integer)) = (variant_kind_of(default), value.long()) {
            result.value.dval = integer as f64;
            result.u1.type_info = ffi::IS_DOUBLE;
        }
    }
}

#[inline(always)]
fn variant_kind_of(value: &Zval) -> VariantKind {
    match zval::type_of(value) {
        ffi::IS_FALSE | ffi::IS_TRUE => VariantKind::Bool,
        ffi::IS_NULL => VariantKind::Null,
        ffi::IS_LONG => VariantKind::Int,
        ffi::IS_DOUBLE => VariantKind::Float,
        ffi::IS_STRING => VariantKind::Text,
        _ => VariantKind::Structure,
    }
}

/// A flag's context, or a value inside it. The properties of an object are refused, because reading them could run PHP
/// code.
struct ContextValue<'a, F> {
    value: &'a Zval,
    string_of: F,
}

impl<'a, F: Fn(&Zval) -> Option<&'a [u8]> + Copy> Context<'a> for ContextValue<'a, F> {
    #[inline]
    fn member(&self, name: &str) -> Option<Self> {
        let member = zval::find(zval::as_array(self.value)?, name.as_bytes())?;
        Some(ContextValue {
            value: member.dereference(),
            ..*self
        })
    }

    /// Returns whether the value is no plain data, but for example an object or a resource.
    fn is_foreign(&self) -> bool {
        zval::type_of(self.value) > ffi::IS_ARRAY
    }

    #[inline]
    fn shape(&self) -> Shape<'a, impl Iterator<Item = Self>> {
        let value = if self.is_foreign() {
            sys::cfg_enum_value(self.value).unwrap_or(self.value)
        } else {
            self.value
        };
        if let Some(text) = zval::as_string(value) {
            return Shape::Text(zval::bytes(text).into());
        }
        match zval::as_array(value) {
            // Testing whether an array is a list may visit every item. A very long array skips that test and counts as
            // a list, because it exceeds the limit on a context in either case.
            Some(array) if array.len() > MAX_CONTEXT_BYTES / 16 || sys::cfg_is_list(array) => {
                Shape::List(zval::entries(array).map(|(_, item)| ContextValue { value: item, ..*self }))
            }
            Some(_) => Shape::Object,
            None if value.is_null() => Shape::Null,
            None => value
                .long()
                .map(Shape::Int)
                .or_else(|| value.bool().map(Shape::Bool))
                .or_else(|| value.double().map(Shape::Float))
                .or_else(|| (self.string_of)(value).map(|text| Shape::Text(text.into())))
                .unwrap_or(Shape::Other),
        }
    }
}
