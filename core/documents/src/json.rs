//! Reads JSON with serde_json and prints it, and preserves member order and the digits of numbers.

use std::collections::HashSet;
use std::fmt;

use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::error::ParseError;
use crate::json_error::{self, Progress, Token};
use crate::number::Number;
use crate::value::{MAX_DEPTH, Value, repeated, too_deep};

pub(crate) fn is_json(text: &str) -> bool {
    serde_json::from_str::<&RawValue>(text).is_ok()
}

type ReadNumber = fn(&str) -> Option<Number>;

pub(crate) fn parse(text: &str) -> Result<Value, ParseError> {
    parse_with(text, Number::of_json)
}

pub(crate) fn parse_with(text: &str, read_number: ReadNumber) -> Result<Value, ParseError> {
    // After an error, `from_str` would count the lines of the whole text again for each open bracket.
    let mut deserializer = serde_json::Deserializer::from_reader(text.as_bytes());
    deserializer.disable_recursion_limit();
    let mut builder = ValueBuilder {
        text,
        read_number,
        progress: Progress::default(),
        refusal: None,
    };
    let value = builder.deserialize(&mut deserializer);
    match value.and_then(|value| deserializer.end().map(|()| value)) {
        Ok(value) => Ok(value),
        Err(_) => Err(builder
            .refusal
            .unwrap_or_else(|| json_error::explain(text, &builder.progress))),
    }
}

/// Builds a [`Value`] from what serde_json reads.
///
/// serde_json gives the digits of a number only as a raw value. Taking arrays and objects in that way too would read
/// their content once for each level. So the builder follows the position in the text, and looks at what comes next.
struct ValueBuilder<'a> {
    text: &'a str,
    read_number: ReadNumber,
    progress: Progress,
    /// The error, if the text is JSON so far, but breaks a rule of documents.
    refusal: Option<ParseError>,
}

impl ValueBuilder<'_> {
    /// Returns the offset of the next token. serde_json checks the separators before it.
    fn next_offset(&self) -> usize {
        let rest = &self.text.as_bytes()[self.progress.end..];
        let separators = rest
            .iter()
            .take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n' | b',' | b':'));
        self.progress.end + separators.count()
    }

    /// Records that the next token, which has `length` bytes, was read.
    fn advance(&mut self, token: Token, length: usize) {
        self.progress.end = self.next_offset() + length;
        self.progress.last = token;
    }

    fn refuse<E: de::Error>(&mut self, refusal: ParseError) -> E {
        self.refusal = Some(refusal);
        E::custom("refused")
    }

    fn open_bracket<E: de::Error>(&mut self) -> Result<(), E> {
        let offset = self.next_offset();
        if self.progress.open_brackets.len() == MAX_DEPTH {
            let line = 1 + self.text[..offset].matches('\n').count();
            return Err(self.refuse(too_deep(line)));
        }
        self.progress.open_brackets.push(offset);
        self.advance(Token::OpeningBracket, 1);
        Ok(())
    }

    fn close_bracket(&mut self) {
        self.progress.open_brackets.pop();
        self.advance(Token::Value, 1);
    }

    fn read_scalar<'de, D: Deserializer<'de>>(&mut self, deserializer: D) -> Result<Value, D::Error> {
        let raw = Box::<RawValue>::deserialize(deserializer)?;
        let value = match raw.get() {
            "null" => Value::Null,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            quoted if quoted.starts_with('"') => {
                Value::String(serde_json::from_str(quoted).map_err(de::Error::custom)?)
            }
            digits => {
                Value::Number((self.read_number)(digits).ok_or_else(|| de::Error::custom("out of range"))?)
            }
        };
        self.advance(Token::Value, raw.get().len());
        Ok(value)
    }

    fn read_name<'de, A: MapAccess<'de>>(
        &mut self,
        object: &mut A,
        seen: &mut HashSet<String>,
    ) -> Result<Option<String>, A::Error> {
        let Some(raw) = object.next_key::<Box<RawValue>>()? else {
            return Ok(None);
        };
        let name: String = serde_json::from_str(raw.get()).map_err(de::Error::custom)?;
        if !seen.insert(name.clone()) {
            let message = repeated(0, &name).message;
            return Err(self.refuse(ParseError::at_offset(self.text, self.next_offset(), message)));
        }
        self.advance(Token::Name, raw.get().len());
        Ok(Some(name))
    }
}

// The methods of these two traits are recursive, so their stack frames must stay small.
impl<'de> DeserializeSeed<'de> for &mut ValueBuilder<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        match self.text.as_bytes().get(self.next_offset()) {
            Some(b'[') => deserializer.deserialize_seq(self),
            Some(b'{') => deserializer.deserialize_map(self),
            _ => self.read_scalar(deserializer),
        }
    }
}

impl<'de> Visitor<'de> for &mut ValueBuilder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Value, A::Error> {
        self.open_bracket()?;
        let mut items = Vec::new();
        while let Some(item) = array.next_element_seed(&mut *self)? {
            items.push(item);
        }
        self.close_bracket();
        items.shrink_to_fit();
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        self.open_bracket()?;
        let mut members = Vec::new();
        let mut seen = HashSet::new();
        while let Some(name) = self.read_name(&mut object, &mut seen)? {
            members.push((name, object.next_value_seed(&mut *self)?));
        }
        self.close_bracket();
        members.shrink_to_fit();
        Ok(Value::Object(members))
    }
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
