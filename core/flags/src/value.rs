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
    pub fn owned(text: impl Into<Vec<u8>>) -> Value<'a> {
        Value::Text(Cow::Owned(text.into()))
    }

    /// Like `clone`, without a copy of a text.
    #[inline]
    pub fn lend(&'a self) -> Value<'a> {
        match self {
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    /// Returns whether the value counts as true in a condition.
    #[inline]
    pub fn is_true(&self) -> bool {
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
    pub fn number(&self) -> Value<'static> {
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
            Value::List(items) if items.len() < 2 => items.first().map_or(Value::Int(0), Value::number),
            Value::List(_) | Value::Object => Value::Float(f64::NAN),
        }
    }

    /// Converts the value to an integer, unless its [`number`](Value::number) is a float.
    pub fn integer(&self) -> Option<i64> {
        match self.number() {
            Value::Bool(flag) => Some(flag.into()),
            Value::Int(number) => Some(number),
            _ => None,
        }
    }

    pub fn float(&self) -> f64 {
        match self.number() {
            Value::Float(number) => number,
            other => other.integer().unwrap_or_default() as f64,
        }
    }

    /// Converts the value to a text, as the operator `cat` does.
    pub fn text(&self) -> Cow<'_, [u8]> {
        Cow::Owned(match self {
            Value::Text(text) => return Cow::Borrowed(text),
            Value::Null => "null".into(),
            Value::Bool(true) => "True".into(),
            Value::Bool(false) => "False".into(),
            Value::Int(number) => number.to_string().into(),
            Value::Float(number) => fifteen_digits(*number).into(),
            Value::List(items) => Vec::from_iter(items.iter().map(Value::text)).join(&b','),
            Value::Object => "[object Object]".into(),
        })
    }

    /// Returns the value as the name of a variant or as a version. A whole float keeps its `.0`.
    #[inline]
    pub fn word(&self) -> Option<Cow<'_, [u8]>> {
        match self {
            Value::Text(text) => Some(Cow::Borrowed(text)),
            Value::Bool(flag) => Some(Cow::Borrowed(if *flag { b"true" } else { b"false" })),
            Value::Int(_) => Some(self.text()),
            Value::Float(number) => Some(Cow::Owned(format!("{number:?}").into())),
            Value::Null | Value::List(_) | Value::Object => None,
        }
    }

    /// The operator `===`. Booleans count as numbers here, so `1 === 1.0` and `true === 1` both hold.
    #[inline]
    pub fn is_same(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => left == right,
            (Value::Null, Value::Null) => true,
            (Value::List(left), Value::List(right)) => {
                left.len() == right.len()
                    && left.iter().zip(&**right).all(|(left, right)| left.is_same(right))
            }
            _ => self.is_number() && other.is_number() && self.order(other) == Some(Ordering::Equal),
        }
    }

    /// The operator `==`. If either value is a number or a boolean, both are converted to numbers, so `"18" == 18`
    /// holds.
    #[inline]
    pub fn equals(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Text(left), Value::Text(right)) => left == right,
            _ if self.is_number() || other.is_number() => self.order(other) == Some(Ordering::Equal),
            (Value::Null, _) | (_, Value::Null) => self.is_same(other),
            (Value::Text(_), _) | (_, Value::Text(_)) => self.text() == other.text(),
            _ => false,
        }
    }

    /// Compares for `<` and the like. Two texts compare as texts, so `"10" < "9"`. With a number on either side, both
    /// compare as numbers, so `"10" > 9`. Returns `None` if one of them is NaN.
    pub fn order(&self, other: &Value) -> Option<Ordering> {
        let has_text = matches!(self, Value::Text(_)) || matches!(other, Value::Text(_));
        if has_text && !self.is_number() && !other.is_number() {
            return Some(self.text().cmp(&other.text()));
        }

        // Different integers above 2^53 can be equal as floats, so a tie is decided by the exact values.
        let exact = |value: &Value| value.integer().map_or_else(|| value.float() as i128, i128::from);
        let order = self.float().partial_cmp(&other.float())?;
        Some(order.then_with(|| exact(self).cmp(&exact(other))))
    }

    /// Returns a short form for an explanation.
    pub fn shown(&self) -> String {
        match self {
            Value::Text(text) => quoted(&String::from_utf8_lossy(text)),
            Value::List(items) if items.len() > 4 => format!("a list of {} items", items.len()),
            Value::List(items) => format!("[{}]", Vec::from_iter(items.iter().map(Value::shown)).join(", ")),
            Value::Object => "an object".to_owned(),
            other => String::from_utf8_lossy(&other.word().unwrap_or(Cow::Borrowed(b"null"))).into_owned(),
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
fn fifteen_digits(number: f64) -> String {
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
