//! Prints a value as a PHP file that returns a literal.

use super::array::is_list;
use crate::value::Value;

pub(crate) fn print(value: &Value) -> String {
    let mut out = String::from("<?php\n\nreturn ");
    print_value(value, 0, &mut out);
    out.push_str(";\n");
    out
}

fn print_value(value: &Value, depth: usize, out: &mut String) {
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(true) => out.push_str("true"),
        Value::Bool(false) => out.push_str("false"),
        Value::Number(number) => out.push_str(match number.as_str() {
            // As literals, the first would be a float and the second an integer, unlike in JSON.
            "-9223372036854775808" => "PHP_INT_MIN",
            "-0" => "(float) '-0'",
            digits => digits,
        }),
        Value::String(text) => print_string(text, out),
        Value::Array(items) => print_items(items.iter().map(|item| (None, item)), depth, out),
        Value::Object(members) => {
            // Without the cast, PHP would read these keys as a list.
            if is_list(members) {
                out.push_str("(object) ");
            }
            print_items(
                members.iter().map(|(name, value)| (Some(name), value)),
                depth,
                out,
            );
        }
    }
}

fn print_items<'a>(
    items: impl ExactSizeIterator<Item = (Option<&'a String>, &'a Value)>,
    depth: usize,
    out: &mut String,
) {
    if items.len() == 0 {
        out.push_str("[]");
        return;
    }
    out.push_str("[\n");
    for (name, value) in items {
        out.extend(std::iter::repeat_n("    ", depth + 1));
        if let Some(name) = name {
            print_string(name, out);
            out.push_str(" => ");
        }
        print_value(value, depth + 1, out);
        out.push_str(",\n");
    }
    out.extend(std::iter::repeat_n("    ", depth));
    out.push(']');
}

/// Prints a single-quoted string, or a double-quoted one if control characters need escaping.
fn print_string(text: &str, out: &mut String) {
    if !text.contains(char::is_control) {
        out.push('\'');
        out.push_str(&text.replace('\\', "\\\\").replace('\'', "\\'"));
        out.push('\'');
        return;
    }
    out.push('"');
    for c in text.chars() {
        match c {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '"' | '\\' | '$' => out.extend(['\\', c]),
            c if c.is_control() => out.push_str(&format!("\\u{{{:x}}}", u32::from(c))),
            c => out.push(c),
        }
    }
    out.push('"');
}
