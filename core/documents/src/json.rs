//! A JSON parser and printer that preserve member order and the digits of numbers.

use std::collections::HashSet;

use serde_json::value::RawValue;

use crate::error::ParseError;
use crate::json_error::{self, OpenBracket};
use crate::number::Number;
use crate::scanner::{Scanner, is_blank};
use crate::value::{MAX_DEPTH, Value, repeated, too_deep};

pub(crate) fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

type ReadNumber = fn(&str) -> Option<Number>;

pub(crate) fn parse(text: &str) -> Result<Value, ParseError> {
    parse_with(text, Number::of_json)
}

pub(crate) fn parse_with(text: &str, number: ReadNumber) -> Result<Value, ParseError> {
    let mut scanner = Scanner::new(text);
    skip(&mut scanner);
    if scanner.peek().is_none() {
        return Err(ParseError::new(
            0,
            "not JSON: the file is empty; write {} or null",
        ));
    }
    let value = value(&mut scanner, 0, number)?;
    skip(&mut scanner);
    match scanner.peek() {
        None => Ok(value),
        Some(_) => Err(json_error::text_after_document(&scanner)),
    }
}

fn skip(scanner: &mut Scanner) {
    scanner.take_while(|c| is_blank(c) || c == '\n');
}

/// This function is recursive, so its stack frame must stay small.
fn value(scanner: &mut Scanner, depth: usize, number: ReadNumber) -> Result<Value, ParseError> {
    match scanner.peek() {
        Some('[' | '{') if depth >= MAX_DEPTH => Err(too_deep(scanner.line())),
        Some('[') => array(scanner, depth, number),
        Some('{') => object(scanner, depth, number),
        Some('"') => string(scanner).map(Value::String),
        _ => word(scanner, number),
    }
}

fn array(scanner: &mut Scanner, depth: usize, number: ReadNumber) -> Result<Value, ParseError> {
    let (open, mut items) = (OpenBracket::open(scanner, ']'), Vec::new());
    while has_more(scanner, open, items.is_empty())? {
        items.push(value(scanner, depth + 1, number)?);
    }
    items.shrink_to_fit();
    Ok(Value::Array(items))
}

fn object(scanner: &mut Scanner, depth: usize, number: ReadNumber) -> Result<Value, ParseError> {
    let (open, mut members, mut seen) = (OpenBracket::open(scanner, '}'), Vec::new(), HashSet::new());
    while has_more(scanner, open, members.is_empty())? {
        let name = name(scanner, open, &mut seen)?;
        members.push((name, value(scanner, depth + 1, number)?));
    }
    members.shrink_to_fit();
    Ok(Value::Object(members))
}

/// Moves to the next item, or past the closing bracket.
fn has_more(scanner: &mut Scanner, open: OpenBracket, is_first: bool) -> Result<bool, ParseError> {
    let end = scanner.offset();
    skip(scanner);
    if scanner.peek() == Some(open.closer) {
        scanner.next();
        return Ok(false);
    }
    let comma = scanner.offset();
    if !is_first && !scanner.eat(",") {
        return Err(json_error::missing_separator(scanner, open, end));
    }
    skip(scanner);
    match scanner.peek() {
        Some(next) if next == open.closer => Err(json_error::trailing_comma(scanner, comma)),
        None | Some(']' | '}') => Err(json_error::unclosed_bracket(scanner, open)),
        Some(_) => Ok(true),
    }
}

/// Reads a name and its colon, and moves to the value.
fn name(scanner: &mut Scanner, open: OpenBracket, seen: &mut HashSet<String>) -> Result<String, ParseError> {
    if scanner.peek() != Some('"') {
        return Err(json_error::expected_name(scanner));
    }
    let start = scanner.offset();
    let name = string(scanner)?;
    if !seen.insert(name.clone()) {
        return Err(scanner.error_at(start, repeated(0, &name).message));
    }
    skip(scanner);
    let has_colon = scanner.eat(":");
    skip(scanner);
    match scanner.peek() {
        None => Err(json_error::unclosed_bracket(scanner, open)),
        Some(_) if has_colon => Ok(name),
        Some(_) => Err(json_error::expected_colon(scanner)),
    }
}

fn word(scanner: &mut Scanner, number: ReadNumber) -> Result<Value, ParseError> {
    let word = scanner.take_while(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.' | '_'));
    match word {
        "null" => Ok(Value::Null),
        "true" => Ok(Value::Bool(true)),
        "false" => Ok(Value::Bool(false)),
        _ => number(word)
            .map(Value::Number)
            .ok_or_else(|| json_error::expected_value(scanner, word)),
    }
}

/// Parses the string whose opening quote comes next.
fn string(scanner: &mut Scanner) -> Result<String, ParseError> {
    let rest = scanner.rest();
    let mut escaped = false;
    let end = rest.bytes().skip(1).position(|byte| {
        let ends = byte == b'"' && !escaped;
        escaped = byte == b'\\' && !escaped;
        ends
    });
    let quoted = end.map_or(rest, |end| &rest[..end + 2]);
    let text = serde_json::from_str(quoted).map_err(|_| json_error::invalid_string(scanner, quoted))?;
    scanner.eat(quoted);
    Ok(text)
}

/// Appends `text` as a JSON string.
pub(crate) fn quote(text: &str, out: &mut String) {
    out.push_str(&serde_json::Value::from(text).to_string());
}

pub(crate) fn print(value: &Value) -> String {
    let mut out = String::new();
    write(value, Some(0), &mut out);
    out.push('\n');
    out
}

/// Appends `value` as JSON, which is compact unless it has a depth of indentation.
pub(crate) fn write(value: &Value, depth: Option<usize>, out: &mut String) {
    let indent = |depth: Option<usize>, out: &mut String| {
        if let Some(depth) = depth {
            out.push('\n');
            out.extend(std::iter::repeat_n("    ", depth));
        }
    };
    let inner = depth.map(|depth| depth + 1);
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Number(number) => out.push_str(number.as_str()),
        Value::String(text) => quote(text, out),
        Value::Array(items) => {
            for (i, item) in items.iter().enumerate() {
                out.push(if i == 0 { '[' } else { ',' });
                indent(inner, out);
                write(item, inner, out);
            }
            indent(depth.filter(|_| !items.is_empty()), out);
            out.push_str(if items.is_empty() { "[]" } else { "]" });
        }
        Value::Object(members) => {
            for (i, (name, value)) in members.iter().enumerate() {
                out.push(if i == 0 { '{' } else { ',' });
                indent(inner, out);
                quote(name, out);
                out.push_str(if depth.is_some() { ": " } else { ":" });
                write(value, inner, out);
            }
            indent(depth.filter(|_| !members.is_empty()), out);
            out.push_str(if members.is_empty() { "{}" } else { "}" });
        }
    }
}
