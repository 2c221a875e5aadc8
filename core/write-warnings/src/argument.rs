//! Reads a value that somebody has typed, such as the argument of `cfgctl set`.
//!
//! `1.10` is a number to a price, and text to a version. So the type of the value's place says how it is read. Where
//! there is no such type, nothing of what was typed may get lost.

use std::fmt;

use cfgstore_client::paths::json;
use serde_json::value::RawValue;

use crate::value_type::ValueType;

/// A float holds every integer up to this size exactly.
const MAX_EXACT_INTEGER: u64 = 1 << 53;

/// What the store says about the type of a value that is about to be written.
#[derive(Debug, Clone, Default)]
pub struct ExpectedType {
    /// The type of the present value, if there is one that the writer can read.
    pub present: Option<ValueType>,
    /// The types that the schemas allow, unless they allow all.
    pub declared: Option<Vec<ValueType>>,
    /// Whether its name is like `version`, for which 1.10 is not 1.1.
    pub is_label: bool,
}

/// Why an argument has no meaning in its place. No message quotes it, because it may be a secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ArgumentError {
    /// It begins like an object or a list, but has this syntax error.
    BrokenJson(String),
    /// It does not spell a value of this type.
    WrongType(ValueType),
    /// It looks like a version, and would replace a float.
    LostDigits,
}

impl fmt::Display for ArgumentError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let expected = match self {
            Self::BrokenJson(error) => return write!(f, "the value is not valid JSON: {error}"),
            Self::LostDigits => return f.write_str("it is a float, which would read 1.10 as 1.1"),
            Self::WrongType(ValueType::Null) => "null",
            Self::WrongType(ValueType::Boolean) => "true or false",
            Self::WrongType(ValueType::Integer) => "an integer of 64 bits, without leading zeros",
            Self::WrongType(ValueType::Float) => "a number such as 1.5, which a float can hold",
            Self::WrongType(ValueType::String) => "a string",
            Self::WrongType(ValueType::List) => "a JSON list",
            Self::WrongType(ValueType::Object) => "a JSON object",
        };
        write!(f, "the value must be {expected}")
    }
}

impl std::error::Error for ArgumentError {}

/// Returns whether an argument is a quoted JSON string or `null`, which mean the same in every place.
pub fn spells_its_type(text: &str) -> bool {
    let text = text.trim_ascii();
    text == "null" || (text.starts_with('"') && is_json(text))
}

/// Converts an argument to JSON.
///
/// # Errors
/// Fails for broken JSON, and for an argument that does not spell the expected type.
pub fn read_argument(text: &str, expected: &ExpectedType) -> Result<String, ArgumentError> {
    if text.trim_ascii_start().starts_with(['{', '[']) {
        return read_json(text);
    }
    if spells_its_type(text) {
        return Ok(text.to_owned());
    }

    match (&expected.declared, expected.present) {
        (Some(declared), present) => read_declared(text, declared, present),
        // Null stands for a setting that has no value yet.
        (None, None | Some(ValueType::Null)) => Ok(read_new(text)),
        // A ratio of 1 may become 0.5. A warning mentions that.
        (None, Some(ValueType::Integer)) if survives_as_float(text.trim_ascii()) => Ok(read_new(text)),
        // The version 1.9 has become a float, because nothing of it was lost.
        (None, Some(ValueType::Float))
            if expected.is_label
                && text.contains(['.', 'e', 'E'])
                && !survives_as_float(text.trim_ascii()) =>
        {
            read_as(text, ValueType::Float).and(Err(ArgumentError::LostDigits))
        }
        (None, Some(present)) => read_as(text, present),
    }
}

/// Reads an attribute of the user for whom a feature flag is tried out.
///
/// # Errors
/// Fails for broken JSON.
pub fn read_attribute(text: &str) -> Result<serde_json::Value, ArgumentError> {
    let json = read_argument(text, &ExpectedType::default())?;
    serde_json::from_str(&json).map_err(|error| ArgumentError::BrokenJson(error.to_string()))
}

/// Converts an argument to JSON of one type.
///
/// # Errors
/// Fails if the argument does not spell that type.
pub fn read_as(text: &str, value_type: ValueType) -> Result<String, ArgumentError> {
    let word = text.trim_ascii();
    let json = match value_type {
        ValueType::String => Some(serde_json::Value::from(text).to_string()),
        ValueType::Boolean => read_boolean(word).map(|value| value.to_string()),
        ValueType::Integer => read_integer(word).map(|value| value.to_string()),
        ValueType::Float => read_float(word),
        _ if ValueType::of_stored(word.as_bytes()) == value_type => Some(word.to_owned()),
        _ => None,
    };
    json.ok_or(ArgumentError::WrongType(value_type))
}

/// Takes an argument as the JSON that it is.
///
/// # Errors
/// Fails if it is not JSON.
pub fn read_json(text: &str) -> Result<String, ArgumentError> {
    match serde_json::from_str::<&RawValue>(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(error) => Err(ArgumentError::BrokenJson(error.to_string())),
    }
}

/// Reads an argument whose place has no type.
fn read_new(text: &str) -> String {
    let word = text.trim_ascii();
    if word == "true" || word == "false" || read_integer(word).is_some() || survives_as_float(word) {
        return word.to_owned();
    }
    serde_json::Value::from(text).to_string()
}

/// Reads an argument as one of the types that a schema allows. The present type comes first, and then the one that a
/// new value would get.
fn read_declared(
    text: &str,
    declared: &[ValueType],
    present: Option<ValueType>,
) -> Result<String, ArgumentError> {
    use ValueType::{Boolean, Float, Integer, List, Object};

    let as_new = ValueType::of_stored(read_new(text).as_bytes());
    let mut candidates = Vec::new();
    for preferred in present.into_iter().chain([as_new]) {
        match preferred {
            // Under the schema's `number`, an integer is as good as a float, and so keeps its spelling.
            Integer | Float => candidates.extend([Integer, Float]),
            other => candidates.push(other),
        }
    }
    candidates.extend([Integer, Float, Boolean, ValueType::String, List, Object]);
    candidates.retain(|candidate| declared.contains(candidate));

    let mut last_error = ArgumentError::WrongType(ValueType::Null);
    for candidate in candidates {
        match read_as(text, candidate) {
            Ok(json) => return Ok(json),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

fn read_boolean(word: &str) -> Option<bool> {
    match word.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Accepts only the usual spelling, because `007` and `+49` are more likely codes than numbers.
fn read_integer(word: &str) -> Option<i64> {
    word.parse::<i64>()
        .ok()
        .filter(|number| number.to_string() == word)
}

/// Returns the JSON of a float, unless the nearest float has other digits.
fn read_float(word: &str) -> Option<String> {
    if let Some(integer) = read_integer(word) {
        if integer.unsigned_abs() > MAX_EXACT_INTEGER {
            return None;
        }
        return Some(format!("{integer}.0"));
    }

    let number: f64 = word.parse().ok()?;
    if !is_json(word) || !number.is_finite() {
        return None;
    }
    let digits = significant_digits(word);
    // `0e12345` is a commit hash.
    let is_zero_with_exponent = digits.is_empty() && word.contains(['e', 'E']);
    if is_zero_with_exponent || digits != significant_digits(&number.to_string()) {
        return None;
    }
    Some(word.to_owned())
}

/// Returns a number's digits without its exponent, and without zeros at either end.
fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.replace(['-', '.'], "").trim_matches('0').to_owned()
}

/// Returns whether a program that reads this as a float prints the same digits. PHP prints `1.10` as 1.1, and `2.0` as
/// 2.
fn survives_as_float(word: &str) -> bool {
    word.contains('.') && word.parse::<f64>().is_ok_and(|number| number.to_string() == word)
}

fn is_json(text: &str) -> bool {
    json::parse(text.as_bytes()).is_some()
}
