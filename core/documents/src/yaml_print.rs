//! Prints YAML that versions 1.1 and 1.2 and Symfony Yaml all read as the same value.
//!
//! It refuses the name `<<`, names beyond 1,024 characters, and integers beyond 64 bits.

use cfgstore_common::is_unprintable;

use crate::error::PrintError;
use crate::json;
use crate::number::Number;
use crate::value::{Value, join_path};

/// A longer name, with its quotes and escapes, needs the syntax `? name`, which Symfony Yaml does not read.
const MAX_NAME_CHARACTERS: usize = 1024;

pub(crate) fn print(value: &Value) -> Result<String, PrintError> {
    let mut out = String::new();
    print_value(value, 0, &mut out)?;
    Ok(out)
}

/// Prints a value and a line end. The caller has already indented the first line.
fn print_value(value: &Value, depth: usize, out: &mut String) -> Result<(), PrintError> {
    match value {
        Value::Array(items) if !items.is_empty() => {
            for (i, item) in items.iter().enumerate() {
                if i > 0 {
                    indent(depth, out);
                }
                out.push_str("- ");
                print_value(item, depth + 1, out).map_err(|error| below(&i.to_string(), error))?;
            }
            return Ok(());
        }
        Value::Object(members) if !members.is_empty() => {
            for (i, (name, value)) in members.iter().enumerate() {
                if i > 0 {
                    indent(depth, out);
                }
                print_name(name, out)?;
                if value.is_nested() {
                    out.push_str(":\n");
                    indent(depth + 1, out);
                } else {
                    out.push_str(": ");
                }
                print_value(value, depth + 1, out).map_err(|error| below(name, error))?;
            }
            return Ok(());
        }
        Value::String(text) => print_text(text, out),
        Value::Number(number) => print_number(number, out)?,
        value => out.push_str(&value.to_json()),
    }
    out.push('\n');
    Ok(())
}

fn below(name: &str, error: PrintError) -> PrintError {
    let mut path = join_path("", name);
    if !error.path.is_empty() {
        path = format!("{path}.{}", error.path);
    }
    PrintError { path, ..error }
}

fn print_name(name: &str, out: &mut String) -> Result<(), PrintError> {
    let start = out.len();
    print_text(name, out);
    let problem = if name == "<<" {
        "Symfony Yaml reads the name << as a merge key, even in quotes".to_owned()
    } else if out[start..].chars().count() > MAX_NAME_CHARACTERS {
        format!("a name in YAML has at most {MAX_NAME_CHARACTERS} characters")
    } else {
        return Ok(());
    };
    Err(PrintError::with_hint("", problem, "use JSON"))
}

fn print_number(number: &Number, out: &mut String) -> Result<(), PrintError> {
    let text = number.as_str();
    let needs_tag = match text.split_once(['e', 'E']) {
        // YAML 1.1 reads an exponent as a string, unless there are a point and a sign.
        Some((mantissa, exponent)) => !mantissa.contains('.') || !exponent.starts_with(['+', '-']),
        None if !text.contains('.') && number.as_integer().is_none() => {
            let cause = "Symfony Yaml reads an integer beyond 64 bits as a string";
            return Err(PrintError::with_hint("", cause, "use JSON"));
        }
        // Symfony Yaml reads this as a string.
        None => text == "-0",
    };
    if needs_tag {
        out.push_str("!!float ");
    }
    out.push_str(text);
    Ok(())
}

fn indent(depth: usize, out: &mut String) {
    out.extend(std::iter::repeat_n("  ", depth));
}

/// Prints a string, quoted unless no parser could read it as another type.
fn print_text(text: &str, out: &mut String) {
    let word = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '/' | '-' | '@');
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || matches!(c, '_' | '/'))
        && text.chars().all(word)
        && !matches!(
            text.to_ascii_lowercase().as_str(),
            "null" | "true" | "false" | "yes" | "no" | "on" | "off" | "y" | "n"
        );
    if is_plain {
        out.push_str(text);
        return;
    }
    let mut quoted = String::new();
    json::quote(text, &mut quoted);
    for c in quoted.chars() {
        // YAML treats these characters as line breaks or as unprintable.
        if is_unprintable(c) || matches!(c, '\u{feff}' | '\u{fffe}' | '\u{ffff}') {
            out.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
}
