//! Writes TOML 1.0, which older readers accept too, with the members in their order.
//!
//! It refuses a top level that is no object, null, `-0`, integers beyond 64 bits, and more than 80 levels.

use std::borrow::Cow;

use cfgstore_common::is_unprintable;
use toml_writer::{ToTomlKey, ToTomlValue, TomlKeyBuilder, TomlStringBuilder};

use crate::error::PrintError;
use crate::toml::MAX_BRACKET_DEPTH;
use crate::value::{Value, join_path};

/// The longest header, such as `[a.b.c]`. Each header repeats the names of all its parents, which could blow up the
/// output, so a table that would need a longer header is written inline.
const MAX_HEADER_BYTES: usize = 200;

pub(crate) fn print(value: &Value) -> Result<String, PrintError> {
    let Value::Object(members) = value else {
        return Err(PrintError::new(
            "",
            "a TOML file is a table, and this value is not an object",
        ));
    };
    check_printable(value, &mut Vec::new())?;
    let mut out = String::new();
    write_table("", members, &mut out);
    Ok(out)
}

/// Refuses the first part of a value that TOML cannot hold. `path` has the names and indexes that lead to the value.
fn check_printable<'a>(value: &'a Value, path: &mut Vec<Cow<'a, str>>) -> Result<(), PrintError> {
    if let Some(problem) = why_unprintable(value, path.len()) {
        let path = path
            .iter()
            .fold(String::new(), |path, name| join_path(&path, name));
        return Err(PrintError::new(path, problem));
    }

    let mut check_child = |name, child| {
        path.push(name);
        check_printable(child, path)?;
        path.pop();
        Ok(())
    };
    match value {
        Value::Array(items) => items
            .iter()
            .enumerate()
            .try_for_each(|(index, item)| check_child(index.to_string().into(), item)),
        Value::Object(members) => members
            .iter()
            .try_for_each(|(name, member)| check_child(name.into(), member)),
        _ => Ok(()),
    }
}

/// Returns why TOML cannot hold a value at this depth, without looking at its children.
fn why_unprintable(value: &Value, depth: usize) -> Option<String> {
    if depth > MAX_BRACKET_DEPTH {
        return Some(format!(
            "not every TOML reader accepts more than {MAX_BRACKET_DEPTH} levels"
        ));
    }
    match value {
        Value::Null => Some("TOML has no null".to_owned()),
        Value::Number(number) if number.as_str() == "-0" => Some("TOML reads the integer -0 as 0".to_owned()),
        Value::Number(number)
            if number.as_integer().is_none() && !number.as_str().contains(['.', 'e', 'E']) =>
        {
            Some("an integer in TOML has at most 64 bits".to_owned())
        }
        _ => None,
    }
}

/// Writes the members of a table. `prefix` is its header and a dot, or empty for the root.
fn write_table(prefix: &str, members: &[(String, Value)], out: &mut String) {
    // A `name = value` pair after a header would belong to that header's table. To keep the order, only the tables at
    // the end get headers, and earlier ones are written inline, as `a = { b = 1 }`.
    let is_pair = |(name, value): &(String, Value)| {
        prefix.len() + name.len() > MAX_HEADER_BYTES || !may_have_header(value)
    };
    let pair_count = members.iter().rposition(is_pair).map_or(0, |last| last + 1);
    let (pairs, sections) = members.split_at(pair_count);

    for (name, value) in pairs {
        write_pair(name, value, out);
        out.push('\n');
    }

    for (name, value) in sections {
        let mut header = prefix.to_owned();
        write_key(name, &mut header);
        let (open, tables, close) = match value {
            Value::Array(items) => ("[[", &items[..], "]]\n"),
            _ => ("[", std::slice::from_ref(value), "]\n"),
        };
        for item in tables {
            if let Value::Object(members) = item {
                out.extend([if out.is_empty() { "" } else { "\n" }, open, &header, close]);
                write_table(&format!("{header}."), members, out);
            }
        }
    }
}

/// Returns whether a value is a table or an array of tables.
fn may_have_header(value: &Value) -> bool {
    match value {
        Value::Object(_) => true,
        Value::Array(items) => !items.is_empty() && items.iter().all(|item| matches!(item, Value::Object(_))),
        _ => false,
    }
}

fn write_pair(name: &str, value: &Value, out: &mut String) {
    write_key(name, out);
    out.push_str(" = ");
    write_inline(value, out);
}

/// Writes a value on one line.
fn write_inline(value: &Value, out: &mut String) {
    match value {
        Value::String(text) => write_printable(&TomlStringBuilder::new(text).as_basic().to_toml_value(), out),
        Value::Array(items) => {
            out.push('[');
            for (i, item) in items.iter().enumerate() {
                out.push_str(if i == 0 { "" } else { ", " });
                write_inline(item, out);
            }
            out.push(']');
        }
        Value::Object(members) if !members.is_empty() => {
            for (i, (name, value)) in members.iter().enumerate() {
                out.push_str(if i == 0 { "{ " } else { ", " });
                write_pair(name, value, out);
            }
            out.push_str(" }");
        }
        _ => out.push_str(&value.to_json()),
    }
}

fn write_key(name: &str, out: &mut String) {
    let builder = TomlKeyBuilder::new(name);
    let key = builder.as_unquoted().unwrap_or_else(|| builder.as_basic());
    write_printable(&key.to_toml_key(), out);
}

/// Writes a key or a basic string. TOML allows some characters in them that could control a terminal, so toml_writer
/// does not escape those.
fn write_printable(token: &str, out: &mut String) {
    for c in token.chars() {
        if is_unprintable(c) {
            out.push_str(&format!("\\u{:04X}", u32::from(c)));
        } else {
            out.push(c);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::parse;

    #[test]
    fn only_tables_at_the_end_get_headers() {
        let value = parse(r#"{"a":{"x":1.10},"b":[],"c.d":{"e":[{"f":"\n"},{}]}}"#).unwrap();
        assert_eq!(
            print(&value).unwrap(),
            "a = { x = 1.10 }\nb = []\n\n[\"c.d\"]\n\n[[\"c.d\".e]]\nf = \"\\n\"\n\n[[\"c.d\".e]]\n"
        );
    }

    #[test]
    fn no_character_can_control_a_terminal() {
        let value = parse(r#"{"\u202e":"\u001b\u009b\"é"}"#).unwrap();
        assert_eq!(
            print(&value).unwrap().trim_end(),
            r#""\u202E" = "\u001B\u009B\"é""#
        );
    }

    #[test]
    fn a_refusal_names_the_member() {
        let deep = format!("{{\"a\":{}{}}}", "[".repeat(100), "]".repeat(100));
        for (json, path, cause) in [
            ("[]", "", "not an object"),
            (r#"{"a":[1,{"b":null}]}"#, "a.1.b", "null"),
            (r#"{"a":9223372036854775808}"#, "a", "64 bits"),
            (&deep, "a.0.0", "80 levels"),
        ] {
            let error = print(&parse(json).unwrap()).unwrap_err();
            assert!(
                error.path.starts_with(path) && error.message.contains(cause),
                "{json}: {error}"
            );
        }
    }
}
