//! The values with which the parser of PHP files computes, and PHP's conversions between their types.
//!
//! A conversion fails where PHP would warn, throw or lose a part of the value.
//!
//! When a file is imported with its code skipped (see `partial.rs`), a value can be *partial*: skipped code may have
//! changed some of its items. A wholly unknown value is represented as a partial array without items.

use super::array::Array;
use crate::number::Number;
use crate::value::{MAX_DEPTH, Value};

/// An error message that says why PHP's rules give no certain result. The parser adds the position.
pub(crate) type Refusal = &'static str;

pub(super) const TOO_DEEP: Refusal = "nested deeper than 512 levels";
const _: () = assert!(MAX_DEPTH == 512);

pub(super) const UNCERTAIN: Refusal = "this depends on a value that other code may set";

const NOT_FINITE: Refusal = "the number is beyond the range of a float, or is not a number";

/// A PHP value. Once a file is parsed, its result becomes a document's [`Value`].
#[derive(Clone, Default)]
pub(crate) enum Datum {
    #[default]
    Null,
    Bool(bool),
    Int(i64),
    /// A finite float. One that was written and not computed also has its digits, so that `1.50` stays `1.50` in JSON.
    Float(f64, Option<Number>),
    String(String),
    Array(Box<ArrayDatum>),
}

/// An array as a PHP value, with the parser's metadata.
#[derive(Clone, Default)]
pub(crate) struct ArrayDatum {
    pub array: Array<Datum>,
    /// Whether it was cast to an object.
    pub is_object: bool,
    /// Whether skipped code may have set further items, here or deeper. Such a value cannot be an operand.
    pub is_partial: bool,
    /// An upper bound for the depth of the items. With variables, values can nest deeper than the text does.
    pub inner_depth: usize,
}

impl ArrayDatum {
    /// Returns the slot in which to store a value of the given depth. Without a key, the slot is appended.
    pub fn slot_for(&mut self, key: Option<String>, depth: usize) -> Result<&mut Datum, Refusal> {
        if depth >= MAX_DEPTH {
            return Err(TOO_DEEP);
        }
        self.inner_depth = self.inner_depth.max(depth);
        let key = key.map_or_else(|| self.array.next_key(), Ok)?;
        Ok(self.array.entry(key, Datum::default))
    }
}

impl Datum {
    /// Returns a value of which nothing is known. Items that are assigned to it later are known.
    pub fn unknown() -> Datum {
        Datum::Array(Box::new(ArrayDatum {
            is_partial: true,
            ..ArrayDatum::default()
        }))
    }

    pub fn is_partial(&self) -> bool {
        matches!(self, Datum::Array(nested) if nested.is_partial)
    }

    pub fn of_float(value: f64) -> Result<Datum, Refusal> {
        if !value.is_finite() {
            return Err(NOT_FINITE);
        }
        Ok(Datum::Float(value, None))
    }

    /// Reads a decimal number that fills the text. An integer beyond 64 bits is a float.
    pub fn of_numeric(text: &str) -> Option<Datum> {
        if numeric_prefix(text) != text {
            return None;
        }
        if let Ok(integer) = text.parse() {
            return Some(Datum::Int(integer));
        }
        let value = text.parse().ok().filter(|value: &f64| value.is_finite())?;
        Some(Datum::Float(value, Number::of_decimal(text)))
    }

    pub fn depth(&self) -> usize {
        match self {
            Datum::Array(nested) => 1 + nested.inner_depth,
            _ => 0,
        }
    }

    /// Returns the approximate memory of a copy.
    pub fn memory_bytes(&self) -> usize {
        // This is the assumed overhead of one allocation. A number is charged one too, because it becomes text in the
        // document. The factors for an array and its keys are rough allowances for their containers.
        const ALLOCATION: usize = 32;
        let mut bytes = size_of::<Datum>();
        match self {
            Datum::Null | Datum::Bool(_) => {}
            Datum::Int(_) | Datum::Float(_, None) => bytes += ALLOCATION,
            Datum::Float(_, Some(digits)) => bytes += ALLOCATION + digits.as_str().len(),
            Datum::String(text) => bytes += ALLOCATION + text.len(),
            Datum::Array(nested) => {
                bytes += 2 * ALLOCATION + size_of::<ArrayDatum>();
                bytes += nested
                    .array
                    .stored_keys()
                    .map(|key| 3 * ALLOCATION + key.len())
                    .sum::<usize>();
                for item in nested.array.items() {
                    bytes += item.memory_bytes();
                }
            }
        }
        bytes
    }

    /// Converts to a boolean, as a condition does.
    pub fn is_true(&self) -> bool {
        match self {
            Datum::Null => false,
            Datum::Bool(value) => *value,
            Datum::Int(value) => *value != 0,
            Datum::Float(value, _) => *value != 0.0,
            Datum::String(text) => !matches!(&text[..], "" | "0"),
            Datum::Array(nested) => nested.is_object || !nested.array.items().is_empty(),
        }
    }

    pub fn into_text(self) -> Result<String, Refusal> {
        match self {
            Datum::Null | Datum::Bool(false) => Ok(String::new()),
            Datum::Bool(true) => Ok("1".to_owned()),
            Datum::Int(value) => Ok(value.to_string()),
            Datum::Float(value, _) => Ok(float_text(value)),
            Datum::String(text) => Ok(text),
            Datum::Array(_) => Err("an array cannot be used as a string"),
        }
    }

    /// Converts an operand of arithmetic to an integer or a float.
    pub fn into_number(self) -> Result<Datum, Refusal> {
        match self {
            Datum::Null => Ok(Datum::Int(0)),
            Datum::Bool(value) => Ok(Datum::Int(value.into())),
            Datum::Int(_) | Datum::Float(..) => Ok(self),
            Datum::String(text) => Datum::of_numeric(text.trim_matches(is_space))
                .ok_or("arithmetic on a string that is not a number; strings are joined with a dot"),
            Datum::Array(_) => Err("an array cannot be used as a number"),
        }
    }

    pub fn into_float(self) -> Result<f64, Refusal> {
        match self {
            Datum::Int(value) => Ok(value as f64),
            Datum::Float(value, _) => Ok(value),
            other => other.into_number()?.into_float(),
        }
    }

    /// Converts to an integer where that loses nothing.
    pub fn into_integer(self) -> Result<i64, Refusal> {
        match self {
            Datum::Int(value) => Ok(value),
            Datum::Float(value, _) if value.fract() == 0.0 && value.abs() < i64::MAX as f64 => {
                Ok(value as i64)
            }
            Datum::Float(..) => {
                Err("an integer is needed here, and this float has a fraction or exceeds 64 bits")
            }
            other => other.into_number()?.into_integer(),
        }
    }

    /// Converts to the key of an array.
    pub fn into_key(self) -> Result<String, Refusal> {
        match self {
            Datum::String(text) => Ok(text),
            Datum::Null | Datum::Array(_) => Err("expected a string or an integer as a key"),
            number => Ok(number.into_integer()?.to_string()),
        }
    }

    pub fn into_value(self) -> Value {
        match self {
            Datum::Array(nested) => nested.array.into_value(nested.is_object, Datum::into_value),
            Datum::Null => Value::Null,
            Datum::Bool(value) => Value::Bool(value),
            Datum::String(text) => Value::String(text),
            Datum::Float(_, Some(digits)) => Value::Number(digits),
            Datum::Float(value, None) => number(format!("{value:?}")),
            Datum::Int(value) => number(value.to_string()),
        }
    }
}

fn number(text: String) -> Value {
    Value::Number(Number::of_json(&text).expect("Rust prints finite numbers as JSON does"))
}

/// Returns whether PHP allows the character around a number in a string.
pub(super) fn is_space(c: char) -> bool {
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
fn float_text(value: f64) -> String {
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
