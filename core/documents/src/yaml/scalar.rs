//! Decides whether a YAML scalar is a string, a number, a boolean or null.
//!
//! The types are those of YAML 1.2's core schema, with the further numbers of Symfony Yaml. A scalar on which common
//! readers disagree is refused. The caller adds the position to an error. A "plain" scalar is one
//! without quotes.

use cfgstore_common::printable;
use saphyr_parser::Tag;

use crate::number::Number;
use crate::value::{Value, as_index};
use crate::wording::yaml::YamlError;

/// Returns the name of a standard tag, such as `int` for `!!int`.
pub(super) fn standard_tag_name(tag: &Tag) -> Option<&str> {
    match tag.handle.as_str() {
        "" => tag.suffix.strip_prefix("tag:yaml.org,2002:"),
        _ => tag.is_yaml_core_schema().then_some(&tag.suffix),
    }
}

/// Returns the message for a tag that is unknown, or that does not fit its value.
pub(super) fn wrong_tag_message(tag: &Tag) -> String {
    let written = match standard_tag_name(tag) {
        Some(name @ ("str" | "int" | "float" | "bool" | "null" | "seq" | "map")) => {
            return format!(
                "the value does not fit its tag !!{name}; correct it, or leave out the tag and quote text"
            );
        }
        Some(name) => format!("!!{name}"),
        None => format!("{}{}", tag.handle, tag.suffix),
    };
    let written: String = written.chars().take(60).collect();
    format!(
        "the tag {} has no meaning here; write the value that it stands for, or quote text that begins with !",
        printable(&written)
    )
}

/// Returns the value of a scalar, which may have a tag such as `!!int`.
pub(super) fn parse_typed(text: &str, is_plain: bool, tag: Option<&Tag>) -> Result<Value, String> {
    let Some(tag) = tag else {
        return Ok(if is_plain {
            parse_plain(text)?
        } else {
            Value::String(text.to_owned())
        });
    };

    let value = match standard_tag_name(tag) {
        Some("str") => Some(Value::String(text.to_owned())),
        Some("null") => Some(parse_plain(text)?).filter(|value| *value == Value::Null),
        Some("bool") => Some(parse_plain(text)?).filter(|value| matches!(value, Value::Bool(_))),
        Some("int") => parse_number(text)?
            .filter(|number| !number.as_str().contains(['.', 'e', 'E']))
            .map(Value::Number),
        // `!!float` is accepted only without quotes. Symfony Yaml casts the raw text, so quotes or underscores would
        // give another number. An integer gets a fraction: `!!float 5` is `5.0`.
        Some("float") if is_plain => match as_index(text.trim_start_matches('+')) {
            Some(_) => Number::of_decimal(&format!("{text}.0")),
            None => Number::of_decimal(text),
        }
        .map(Value::Number),
        // An unknown tag without a value is probably a password that begins with `!`, which a message must not show.
        None if is_plain && text.is_empty() => {
            return Err(YamlError::TextTakenForTag.into());
        }
        _ => None,
    };
    value.ok_or_else(|| wrong_tag_message(tag))
}

/// Returns the scalar as a string, unless it is an unquoted null.
pub(super) fn parse_untyped(text: &str, is_plain: bool, tag: Option<&Tag>) -> Value {
    let may_be_null = is_plain && tag.is_none_or(|tag| standard_tag_name(tag) == Some("null"));
    match text {
        "" | "~" | "null" if may_be_null => Value::Null,
        _ => Value::String(text.to_owned()),
    }
}

/// Returns the value of a plain scalar without a tag. `~` is null, `0x1F` is 31, `yes` is a string, and `tRUE` is
/// refused.
pub(super) fn parse_plain(text: &str) -> Result<Value, YamlError> {
    let is_any_of = |words: &[&str]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    Ok(match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => Value::Bool(true),
        "false" | "False" | "FALSE" => Value::Bool(false),
        _ if is_any_of(&["null", "true", "false"]) => {
            return Err(YamlError::MixedCaseKeyword);
        }
        _ if is_any_of(&[".inf", "-.inf", ".nan"]) || matches!(text, "+.inf" | "+.Inf" | "+.INF") => {
            return Err(YamlError::NotFinite);
        }
        _ => parse_number(text)?.map_or_else(|| Value::String(text.to_owned()), Value::Number),
    })
}

/// Returns whether Symfony Yaml reads an unquoted name as an integer with other digits: 16 for `0x10`.
pub(super) fn is_number_like_name(name: &str) -> bool {
    let unsigned = name.strip_prefix('-').unwrap_or(name);
    let is_octal = unsigned.len() > 1 && unsigned.starts_with('0') && has_digits(unsigned, 8);
    let has_underscore = unsigned.contains('_') && !unsigned.starts_with('_') && has_digits(unsigned, 10);
    is_octal || has_underscore || split_base_prefix(name).is_some()
}

/// Returns whether the text has only digits and underscores, and is not empty.
fn has_digits(text: &str, base: u32) -> bool {
    !text.is_empty() && text.chars().all(|c| c == '_' || c.is_digit(base))
}

/// Returns the digits and the base of a hexadecimal or octal integer. Only the latter may have a sign.
fn split_base_prefix(text: &str) -> Option<(&str, u32)> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let hexadecimal = text.strip_prefix("0x").map(|digits| (digits, 16));
    let found = hexadecimal.or_else(|| Some((unsigned.strip_prefix("0o")?, 8)));
    found.filter(|&(digits, base)| has_digits(digits, base))
}

/// Returns `None` for text that is no number, and an error for a number on which readers disagree.
fn parse_number(text: &str) -> Result<Option<Number>, YamlError> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !unsigned.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
        return Ok(None);
    }

    if text
        .strip_prefix("0X")
        .is_some_and(|digits| has_digits(digits, 16))
    {
        return Err(YamlError::AmbiguousNumber);
    }

    if let Some((digits, base)) = split_base_prefix(text) {
        let digits = digits.replace('_', "");
        let error = if digits.is_empty() {
            YamlError::AmbiguousNumber
        } else {
            YamlError::NumberOutOfRange
        };
        return Number::of_digits(text.starts_with('-'), &digits, base)
            .map(Some)
            .ok_or(error);
    }

    if !text.contains('_') {
        // Rust's floats have the grammar of the core schema, once words such as `inf` are excluded.
        return match text.parse::<f64>() {
            Ok(_) => parse_decimal(text).map(Some),
            Err(_) => Ok(None),
        };
    }

    // Symfony Yaml also allows underscores between decimal digits, as in 1_000.
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, "0"));
    if !has_digits(whole, 10) || !has_digits(fraction, 10) {
        return Ok(None);
    }
    let number = parse_decimal(&text.replace('_', ""))?;
    match number.as_str() {
        "-0" => Err(YamlError::AmbiguousNumber),
        digits if digits.contains('.') || number.as_integer().is_some() => Ok(Some(number)),
        _ => Err(YamlError::NumberOutOfRange),
    }
}

fn parse_decimal(text: &str) -> Result<Number, YamlError> {
    Number::of_decimal(text).ok_or(match text.trim_start_matches(['+', '-']).as_bytes() {
        [b'0', b'0'..=b'9', ..] => YamlError::LeadingZero,
        _ => YamlError::NumberOutOfRange,
    })
}
