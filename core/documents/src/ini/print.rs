//! Prints a value as an INI file, or says why INI cannot hold it.
//!
//! It refuses nesting beyond sections and flat arrays, CR and zero bytes, negative floats, exponents, and integers
//! beyond 64 bits.

use super::value::{is_constant_keyword, is_number};
use super::{is_name_character, why_php_misreads_name};
use crate::error::PrintError;
use crate::php::array::is_list;
use crate::php::constants::lookup_builtin_constant;
use crate::value::{Value, join_path};
use crate::wording::ini::IniPrintError;

fn print_error(path: &str, reason: IniPrintError) -> PrintError {
    PrintError::new(path, reason)
}

pub(crate) fn print(value: &Value) -> Result<String, PrintError> {
    let Value::Object(members) = value else {
        return Err(print_error("", IniPrintError::NotAnObject));
    };
    check_not_list("", members)?;

    // A setting after a section would belong to that section. To keep the order, only the objects at the end become
    // sections, and earlier ones are written as `name[key] = value`.
    let is_section = |(_, value): &&(String, Value)| matches!(value, Value::Object(_));
    let section_count = members.iter().rev().take_while(is_section).count();
    let (plain, sections) = members.split_at(members.len() - section_count);

    let mut out = String::new();
    print_members("", plain, &mut out)?;
    for (name, value) in sections {
        let Value::Object(members) = value else { continue };
        if !out.is_empty() {
            out.push('\n');
        }
        let path = join_path("", name);
        out.extend(["[", &format_bracketed(&path, name)?, "]\n"]);
        check_not_list(&path, members)?;
        print_members(&path, members, &mut out)?;
    }
    Ok(out)
}

/// Refuses an object that PHP could not tell from a list.
fn check_not_list(path: &str, members: &[(String, Value)]) -> Result<(), PrintError> {
    if !members.is_empty() && is_list(members) {
        return Err(print_error(path, IniPrintError::ObjectLooksLikeList));
    }
    Ok(())
}

fn print_members(path: &str, members: &[(String, Value)], out: &mut String) -> Result<(), PrintError> {
    for (name, value) in members {
        // The full path is built only for an error. Building it for each member would copy a long section name each
        // time.
        print_member(name, value, out).map_err(|error| {
            let separator = if error.path.is_empty() { "" } else { "." };
            let path = format!("{}{separator}{}", join_path(path, name), error.path);
            PrintError { path, ..error }
        })?;
    }
    Ok(())
}

/// Prints one setting, or one line for each item of an array. The path of an error is relative to the member.
fn print_member(name: &str, value: &Value, out: &mut String) -> Result<(), PrintError> {
    let is_name = !name.is_empty()
        && name.trim() == name
        && !name.starts_with('#')
        && name.chars().all(is_name_character);
    if !is_name || why_php_misreads_name(name, value.is_nested()).is_some() {
        return Err(print_error("", IniPrintError::InvalidName));
    }

    match value {
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                out.extend([name, "[] = ", &format_scalar(&index.to_string(), item)?, "\n"]);
            }
        }
        Value::Object(members) if !members.is_empty() => {
            check_not_list("", members)?;
            for (index, item) in members {
                let path = join_path("", index);
                let key = format_bracketed(&path, index)?;
                out.extend([name, "[", &key, "] = ", &format_scalar(&path, item)?, "\n"]);
            }
        }
        value => out.extend([name, " = ", &format_scalar("", value)?, "\n"]),
    }
    Ok(())
}

/// Returns a section's name or an array's key as it must stand in brackets. One that PHP would take for a constant gets
/// quotes.
fn format_bracketed(path: &str, name: &str) -> Result<String, PrintError> {
    if name.is_empty() {
        return Err(print_error(path, IniPrintError::EmptyName));
    }
    let is_plain = name.trim() == name && name.chars().all(|c| c.is_alphanumeric() || "-_.:/ ".contains(c));
    if is_plain && lookup_builtin_constant(name).is_none() && !is_constant_keyword(name) {
        Ok(name.to_owned())
    } else {
        quote_text(path, name)
    }
}

fn format_scalar(path: &str, value: &Value) -> Result<String, PrintError> {
    match value {
        Value::Null => Ok("null".to_owned()),
        Value::Bool(value) => Ok(value.to_string()),
        Value::Number(number) if is_number(number.as_str()) && number.as_str() != "-0" => {
            Ok(number.as_str().to_owned())
        }
        Value::Number(_) => Err(print_error(path, IniPrintError::UnsupportedNumber)),
        Value::String(text) => quote_text(path, text),
        Value::Array(_) | Value::Object(_) => Err(print_error(path, IniPrintError::UnsupportedNesting)),
    }
}

/// Quotes a text. Single quotes have no escapes, so a text with an apostrophe needs double quotes.
fn quote_text(path: &str, text: &str) -> Result<String, PrintError> {
    if text.contains('\0') {
        return Err(print_error(path, IniPrintError::ZeroByte));
    }
    if text.contains('\r') {
        return Err(print_error(path, IniPrintError::CarriageReturn));
    }

    if !text.contains('\'') {
        return Ok(format!("'{text}'"));
    }
    let escaped = text
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('$', "\\$");
    // At the end of a line, PHP takes `\"` for a backslash and the closing quote, as in `"C:\temp\"`. So `""` is put
    // between that quote and the line break. It closes the text and opens another, and PHP joins the two.
    Ok(format!("\"{}\"", escaped.replace("\"\n", "\"\"\"\n")))
}
