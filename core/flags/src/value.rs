//! The values with which the rule of a flag computes, and how they convert and compare.
//!
//! JsonLogic converts between types freely, much as JavaScript does. Where its implementations differ, this follows
//! flagd's evaluator for Python, so that a user gets the same variant from both.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub(crate) enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    /// PHP's strings need not be UTF-8.
    Text(Cow<'a, [u8]>),
    List(Arc<[Value<'a>]>),
    /// An object, without its content. A rule reaches its members only by their paths.
    Object,
}

impl<'a> Value<'a> {
    /// Returns a text that owns its bytes.
    pub fn owned_text(text: impl Into<Vec<u8>>) -> Value<'a> {
        Value::Text(Cow::Owned(text.into()))
    }

    /// Like `clone`, without a copy of a text.
    #[inline]
    pub fn borrowed(&'a self) -> Value<'a> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    /// Returns whether the value counts as true in a condition.
    #[inline]
    pub fn is_truthy(&self) -> bool {
        match self {
            Value::Null => false,
            Value::Bool(flag) => *flag,
            Value::Int(number) => *number != 0,
            Value::Float(number) => *number != 0.0 && !number.is_nan(),
            Value::Text(text) => !text.is_empty(),
            Value::List(items) => !items.is_empty(),
            Value::Object => true,
        }
    }

    fn is_number(&self) -> bool {
        matches!(self, Value::Bool(_) | Value::Int(_) | Value::Float(_))
    }

    /// Converts the value to a boolean, an integer or a float. A value without a numeric meaning becomes NaN.
    pub fn to_number(&self) -> Value<'static> {
        match self {
            Value::Null => Value::Int(0),
            Value::Bool(flag) => Value::Bool(*flag),
            Value::Int(number) => Value::Int(*number),
            Value::Float(number) => Value::Float(*number),
            Value::Text(text) => {
                let text = str::from_utf8(text).unwrap_or_default().trim();
                // Rust would also parse the word `inf`.
                if text.ends_with(['f', 'F']) {
                    return Value::Float(f64::NAN);
                }
                Value::Float(text.parse().unwrap_or(f64::NAN))
            }
            Value::List(items) if items.len() < 2 => items.first().map_or(Value::Int(0), Value::to_number),
            Value::List(_) | Value::Object => Value::Float(f64::NAN),
        }
    }

    /// Converts the value to an integer, unless its [`to_number`](Value::to_number) is a float.
    pub fn to_integer(&self) -> Option<i64> {
        match self.to_number() {
            Value::Bool(flag) => Some(flag.into()),
            Value::Int(number) => Some(number),
            _ => None,
        }
    }

    pub fn to_float(&self) -> f64 {
        match self.to_number() {
            Value::Float(number) => number,
            other => other.to_integer().unwrap_or_default() as f64,
        }
    }

    /// Converts the value to a text, as the operator `cat` does.
    pub fn to_text(&self) -> Cow<'_, [u8]> {
        Cow::Owned(match self {
            Value::Text(text) => return Cow::Borrowed(text),
            Value::Null => "null".into(),
            Value::Bool(true) => "True".into(),
            Value::Bool(false) => "False".into(),
            Value::Int(number) => number.to_string().into(),
            Value::Float(number) => format_float(*number).into(),
            Value::List(items) => Vec::from_iter(items.iter().map(Value::to_text)).join(&b','),
            Value::Object => "[object Object]".into(),
        })
    }

    /// Returns the value as the name of a variant or as a version. A whole float keeps its `.0`.
    #[inline]
    pub fn to_name(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Value::Text(text) => Some(Cow::Borrowed(text)),
            Value::Bool(flag) => Some(Cow::Borrowed(if *flag { b"true" } else { b"false" })),
            Value::Int(_) => Some(self.to_text()),
            Value::Float(number) => Some(Cow::Owned(format!("{number:?}").into())),
            Value::Null | Value::List(_) | Value::Object => None,
        }
    }

    /// The operator `===`. Booleans count as numbers here, so `1 === 1.0` and `true === 1` both hold.
    #[inline]
    pub fn strict_eq(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => left == right,
            (Value::Null, Value::Null) => true,
            (Value::List(left), Value::List(right)) => {
                left.len() == right.len()
                    && left
                        .iter()
                        .zip(&**right)
                        .all(|(left, right)| left.strict_eq(right))
            }
            _ => self.is_number() && other.is_number() && self.compare(other) == Some(Ordering::Equal),
        }
    }

    /// The operator `==`. If either value is a number or a boolean, both are converted to numbers, so `"18" == 18`
    /// holds.
    #[inline]
    pub fn loose_eq(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => left == right,
            _ if self.is_number() || other.is_number() => self.compare(other) == Some(Ordering::Equal),
            (Value::Null, _) | (_, Value::Null) => self.strict_eq(other),
            (Value::Text(_), _) | (_, Value::Text(_)) => self.to_text() == other.to_text(),
            _ => false,
        }
    }

    /// Compares for `<` and the like. Two texts compare as texts, so `"10" < "9"`. With a number on either side, both
    /// compare as numbers, so `"10" > 9`. Returns `None` if one of them is NaN.
    pub fn compare(&self, other: &Value) -> Option<Ordering> {
        let has_text = matches!(self, Value::Text(_)) || matches!(other, Value::Text(_));
        if has_text && !self.is_number() && !other.is_number() {
            return Some(self.to_text().cmp(&other.to_text()));
        }

        // Different integers above 2^53 can be equal as floats, so a tie is decided by the exact values.
        let exact = |value: &Value| {
            value
                .to_integer()
                .map_or_else(|| value.to_float() as i128, i128::from)
        };
        let order = self.to_float().partial_cmp(&other.to_float())?;
        Some(order.then_with(|| exact(self).cmp(&exact(other))))
    }

    /// Returns a short form for an explanation.
    pub fn to_short_string(&self) -> String {
        match self {
            Value::Text(text) => quoted(&String::from_utf8_lossy(text)),
            Value::List(items) if items.len() > 4 => format!("a list of {} items", items.len()),
            Value::List(items) => format!(
                "[{}]",
                Vec::from_iter(items.iter().map(Value::to_short_string)).join(", ")
            ),
            Value::Object => "an object".to_owned(),
            other => String::from_utf8_lossy(&other.to_name().unwrap_or(Cow::Borrowed(b"null"))).into_owned(),
        }
    }
}

/// Returns the start of a text as a JSON string, for a message.
pub(crate) fn quoted(text: &str) -> String {
    let start = match text.char_indices().nth(60) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    };
    serde_json::Value::from(start).to_string()
}

/// Prints a float as C's `%.15g` does.
fn format_float(number: f64) -> String {
    let scientific = format!("{number:.14e}");
    let Some((digits, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    match exponent.parse::<i32>().unwrap_or_default() {
        -4..15 => scientific.parse().unwrap_or(number).to_string(),
        exponent => format!(
            "{}e{exponent:+03}",
            digits.trim_end_matches('0').trim_end_matches('.')
        ),
    }
}
