//! Helpers for building short violation messages.

use serde_json::Value;

use crate::node::Types;
use crate::number::is_integer;

const MAX_QUOTED_BYTES: usize = 200;

/// Truncates `text` for quoting in a message.
pub(crate) fn clip(text: &str) -> String {
    clip_to(text, MAX_QUOTED_BYTES)
}

pub(crate) fn clip_to(text: &str, limit: usize) -> String {
    if text.len() <= limit {
        return text.to_owned();
    }
    let mut end = limit;
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    format!("{}…", &text[..end])
}

/// Returns the type, with its article.
pub(crate) fn with_article(name: &str) -> String {
    match name {
        "null" => "null".to_owned(),
        "integer" | "array" | "object" => format!("an {name}"),
        name => format!("a {name}"),
    }
}

pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

pub(crate) fn types(types: Types, value: &Value) -> String {
    let names: Vec<String> = types.names().map(with_article).collect();
    let is = match (types.names().collect::<Vec<_>>().as_slice(), value) {
        (["integer"], Value::Number(number)) if is_integer(number) => {
            "has a fraction or an exponent, which draft-04 does not allow".to_owned()
        }
        (["integer"], Value::Number(_)) => "has a fraction".to_owned(),
        _ => format!("is {}", with_article(type_name(value))),
    };
    format!("must be {}, but {is}", names.join(" or "))
}

/// Formats a count with its unit, such as "1 item" or "2 items".
pub(crate) fn count(number: u64, unit: &str, units: &str) -> String {
    format!("{number} {}", if number == 1 { unit } else { units })
}
