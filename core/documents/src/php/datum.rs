//! The values with which the parser of PHP files computes, and PHP's conversions between their types.
//!
//! A conversion fails where PHP would warn, throw or lose a part of the value.
//!
//! When a file is imported with its code skipped (see `partial.rs`), a value can be *partial*: skipped code may have
//! changed some of its items. A wholly unknown value is represented as a partial array without items.

use super::array::Array;
use crate::number::Number;
use crate::value::{MAX_DEPTH, Value};
use crate::wording::php::EvalError;

/// A PHP value. Once a file is parsed, its result becomes a document's [`Value`].
#[derive(Clone, Default)]
pub(crate) enum PhpValue {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    /// A finite float. One that was written and not computed also has its digits, so that `1.50` stays `1.50` in JSON.
    Float(f64, Option<Number>),
    String(String),
    Array(Box<PhpArray>),
}

/// An array as a PHP value, with the parser's metadata.
#[derive(Clone, Default)]
pub(crate) struct PhpArray {
    pub array: Array<PhpValue>,
    /// Whether it was cast to an object.
    pub is_object: bool,
    /// Whether skipped code may have set further items, here or deeper. Such a value cannot be an operand.
    pub is_partial: bool,
    /// An upper bound for the depth of the items. With variables, values can nest deeper than the text does.
    pub inner_depth: usize,
}

impl PhpArray {
    /// Returns the slot in which to store a value of the given depth. Without a key, the slot is appended.
    pub fn slot_for(&mut self, key: Option<String>, depth: usize) -> Result<&mut PhpValue, EvalError> {
        if depth >= MAX_DEPTH {
            return Err(EvalError::TooDeep);
        }
        self.inner_depth = self.inner_depth.max(depth);
        let key = key.map_or_else(|| self.array.next_key(), Ok)?;
        Ok(self.array.entry(key, PhpValue::default))
    }
}

impl PhpValue {
    /// Returns a value of which nothing is known. Items that are assigned to it later are known.
    pub fn unknown() -> PhpValue {
        PhpValue::Array(Box::new(PhpArray {
            is_partial: true,
            ..PhpArray::default()
        }))
    }

    pub fn is_partial(&self) -> bool {
        matches!(self, PhpValue::Array(array_value) if array_value.is_partial)
    }

    pub fn from_float(value: f64) -> Result<PhpValue, EvalError> {
        if !value.is_finite() {
            return Err(EvalError::NotFinite);
        }
        Ok(PhpValue::Float(value, None))
    }

    /// Reads a decimal number that fills the text. An integer beyond 64 bits is a float.
    pub fn parse_numeric(text: &str) -> Option<PhpValue> {
        if numeric_prefix(text) != text {
            return None;
        }
        if let Ok(integer) = text.parse() {
            return Some(PhpValue::Int(integer));
        }
        let value = text.parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(PhpValue::Float(value, Number::of_decimal(text)))
    }

    pub fn depth(&self) -> usize {
        match self {
            PhpValue::Array(array_value) => 1 + array_value.inner_depth,
            _ => 0,
        }
    }

    /// Returns the approximate memory of a copy.
    pub fn memory_bytes(&self) -> usize {
        // This is the assumed overhead of one allocation. A number is charged one too, because it becomes text in the
        // document. The factors for an array and its keys are rough allowances for their containers.
        const ALLOCATION: usize = 32;
        let mut bytes = size_of::<PhpValue>();
        match self {
            PhpValue::Null | PhpValue::Bool(_) => {}
            PhpValue::Int(_) | PhpValue::Float(_, None) => bytes += ALLOCATION,
            PhpValue::Float(_, Some(digits)) => bytes += ALLOCATION + digits.as_str().len(),
            PhpValue::String(text) => bytes += ALLOCATION + text.len(),
            PhpValue::Array(array_value) => {
                bytes += 2 * ALLOCATION + size_of::<PhpArray>();
                bytes += array_value
                    .array
                    .stored_keys()
                    .map(|key| 3 * ALLOCATION + key.len())
                    .sum::<usize>();
                for item in array_value.array.items() {
                    bytes += item.memory_bytes();
                }
            }
        }
        bytes
    }

    /// Converts to a boolean, as a condition does.
    pub fn is_truthy(&self) -> bool {
        match self {
            PhpValue::Null => false,
            PhpValue::Bool(value) => *value,
            PhpValue::Int(value) => *value != 0,
            PhpValue::Float(value, _) => *value != 0.0,
            PhpValue::String(text) => !matches!(&text[..], "" | "0"),
            PhpValue::Array(array_value) => array_value.is_object || !array_value.array.items().is_empty(),
        }
    }

    pub fn into_text(self) -> Result<String, EvalError> {
        match self {
            PhpValue::Null | PhpValue::Bool(false) => Ok(String::new()),
            PhpValue::Bool(true) => Ok("1".to_owned()),
            PhpValue::Int(value) => Ok(value.to_string()),
            PhpValue::Float(value, _) => Ok(format_float(value)),
            PhpValue::String(text) => Ok(text),
            PhpValue::Array(_) => Err(EvalError::ArrayAsString),
        }
    }

    /// Converts an operand of arithmetic to an integer or a float.
    pub fn into_number(self) -> Result<PhpValue, EvalError> {
        match self {
            PhpValue::Null => Ok(PhpValue::Int(0)),
            PhpValue::Bool(value) => Ok(PhpValue::Int(value.into())),
            PhpValue::Int(_) | PhpValue::Float(..) => Ok(self),
            PhpValue::String(text) => PhpValue::parse_numeric(text.trim_matches(is_numeric_padding))
                .ok_or(EvalError::NonNumericString),
            PhpValue::Array(_) => Err(EvalError::ArrayAsNumber),
        }
    }

    pub fn into_float(self) -> Result<f64, EvalError> {
        match self {
            PhpValue::Int(value) => Ok(value as f64),
            PhpValue::Float(value, _) => Ok(value),
            other => other.into_number()?.into_float(),
        }
    }

    /// Converts to an integer where that loses nothing.
    pub fn into_integer(self) -> Result<i64, EvalError> {
        match self {
            PhpValue::Int(value) => Ok(value),
            PhpValue::Float(value, _) if value.fract() == 0.0 && value.abs() < i64::MAX as f64 => {
                Ok(value as i64)
            }
            PhpValue::Float(..) => Err(EvalError::FloatAsInteger),
            other => other.into_number()?.into_integer(),
        }
    }

    /// Converts to the key of an array.
    pub fn into_key(self) -> Result<String, EvalError> {
        match self {
            PhpValue::String(text) => Ok(text),
            PhpValue::Null | PhpValue::Array(_) => Err(EvalError::InvalidKey),
            number => Ok(number.into_integer()?.to_string()),
        }
    }

    pub fn into_value(self) -> Value {
        match self {
            PhpValue::Array(array_value) => array_value
                .array
                .into_value(array_value.is_object, PhpValue::into_value),
            PhpValue::Null => Value::Null,
            PhpValue::Bool(value) => Value::Bool(value),
            PhpValue::String(text) => Value::String(text),
            PhpValue::Float(_, Some(digits)) => Value::Number(digits),
            PhpValue::Float(value, None) => json_number(format!("{value:?}")),
            PhpValue::Int(value) => json_number(value.to_string()),
        }
    }
}

fn json_number(text: String) -> Value {
    Value::Number(Number::of_json(&text).expect("Rust prints finite numbers as JSON does"))
}

/// Returns whether PHP allows the character around a number in a string.
pub(super) fn is_numeric_padding(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

/// Returns the longest start of the text that is a decimal number. For `1.5e3px`, that is `1.5e3`.
pub(super) fn numeric_prefix(text: &str) -> &str {
    let after_sign = |at: usize| at + usize::from(text[at..].starts_with(['+', '-']));
    let after_digits = |at: usize| at + text[at..].bytes().take_while(u8::is_ascii_digit).count();
    let mut end = after_digits(after_sign(0));
    if text[end..].starts_with('.') {
        end = after_digits(end + 1);
    }
    if !text[..end].contains(|c: char| c.is_ascii_digit()) {
        return "";
    }

    // An exponent counts only if it has digits.
    if text[end..].starts_with(['e', 'E']) {
        let exponent = after_sign(end + 1);
        if after_digits(exponent) > exponent {
            end = after_digits(exponent);
        }
    }
    &text[..end]
}

/// Prints a float as PHP does with its default `precision` of 14 digits. For example, 0.1 + 0.2 gives `0.3`, and 1e25
/// gives `1.0E+25`.
fn format_float(value: f64) -> String {
    // One digit before the point and 13 after it make 14.
    let rounded = format!("{value:.13e}");
    let (mantissa, exponent) = rounded.split_once('e').expect("the format has an exponent");
    let exponent: i32 = exponent.parse().expect("an exponent is an integer");
    if (-4..14).contains(&exponent) {
        return rounded.parse().unwrap_or(value).to_string();
    }
    let mantissa = mantissa.trim_end_matches('0');
    let zero = if mantissa.ends_with('.') { "0" } else { "" };
    format!("{mantissa}{zero}E{exponent:+}")
}
