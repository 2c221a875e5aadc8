//! Reads the JSON bodies of Consul's API as Go does: names match without regard to case, and `null` is the same as no
//! field.
//!
//! A parser takes the fields that it knows out of [`Fields`], and then refuses whatever else is set.

use std::time::Duration;

use cfgstore_common::duration;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::response::{ApiError, quoted, sanitize};

/// The fields of an object that have not been taken yet.
#[derive(Debug, Default)]
pub(crate) struct Fields(Map<String, Value>);

impl Fields {
    /// An empty body has no fields.
    pub fn parse(body: &[u8]) -> Result<Fields, ApiError> {
        match body.trim_ascii() {
            [] => Ok(Fields::default()),
            json => Fields::from_value(serde_json::from_slice(json).map_err(decode_error)?),
        }
    }

    pub fn from_value(value: Value) -> Result<Fields, ApiError> {
        match value {
            Value::Null => Ok(Fields::default()),
            Value::Object(fields) => Ok(Fields(fields)),
            _ => Err(decode_error("expected a JSON object")),
        }
    }

    /// Takes a field out. Underscores in its name do not count, because Consul also accepts the spelling of its
    /// configuration files, such as `tls_skip_verify`.
    pub fn take_value(&mut self, name: &str) -> Option<Value> {
        let mut found = None;
        // All spellings of the name are removed. The last one that is not null gives the value.
        self.0.retain(|spelling, value| {
            let letters = spelling.bytes().filter(|byte| *byte != b'_');
            let is_match = letters
                .map(|byte| byte.to_ascii_lowercase())
                .eq(name.bytes().map(|byte| byte.to_ascii_lowercase()));
            if is_match && !value.is_null() {
                found = Some(value.take());
            }
            !is_match
        });
        found
    }

    /// Takes a field out and deserializes it. Returns `None` if it is missing or null.
    pub fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, ApiError> {
        let read = |value| T::deserialize(value).map_err(|error| decode_error(format!("{name}: {error}")));
        self.take_value(name).map(read).transpose()
    }

    /// Like [`Fields::take`], with Go's zero value for a missing field.
    pub fn take_or_default<T: DeserializeOwned + Default>(&mut self, name: &str) -> Result<T, ApiError> {
        Ok(self.take(name)?.unwrap_or_default())
    }

    /// Takes text in Go's syntax, or a number of nanoseconds. Empty text and zero count as none.
    pub fn take_duration(&mut self, name: &str) -> Result<Option<Duration>, ApiError> {
        let time = match self.take_value(name) {
            None => return Ok(None),
            Some(Value::String(text)) if text.is_empty() => return Ok(None),
            Some(Value::String(text)) => duration::parse(&text).ok(),
            Some(other) => other.as_u64().map(Duration::from_nanos),
        };
        let time = time.ok_or_else(|| decode_error(format!("{name} is not a duration such as \"30s\"")))?;
        Ok(Some(time).filter(|time| !time.is_zero()))
    }

    /// Returns whether all remaining fields have Go's zero value.
    pub fn is_all_zero(&self) -> bool {
        self.0.values().all(is_zero)
    }

    /// Takes out an unsupported field, and fails with `reason` if it has any value but Go's zero value.
    pub fn reject_if_set(&mut self, name: &str, reason: &str) -> Result<(), ApiError> {
        match self.take_value(name).filter(|value| !is_zero(value)) {
            Some(_) => Err(ApiError::bad_request(format!(
                "the field {name} is not supported: {reason}"
            ))),
            None => Ok(()),
        }
    }

    /// Refuses any remaining field that is set. Go's client sends many fields with their zero value.
    pub fn finish(self) -> Result<(), ApiError> {
        match self.0.iter().find(|(_, value)| !is_zero(value)) {
            Some((name, _)) => Err(decode_error(format!(
                "the field {} is unknown or not supported",
                quoted(name)
            ))),
            None => Ok(()),
        }
    }
}

/// Returns whether a value is what Go sends for a field that is not set. The parser has limited the depth of this
/// recursion.
fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_zero),
    }
}

/// Returns the refusal of a body.
pub(crate) fn decode_error(reason: impl ToString) -> ApiError {
    ApiError::bad_request(format!(
        "Request decode failed: {}",
        sanitize(&reason.to_string())
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_in_any_case_and_only_set_fields_remain() {
        let json =
            br#"{"name":"a","NAME":"b","ttl":"15.0s","Time_out":2000,"Port":null,"New":{"A":[]},"X":0}"#;
        let mut fields = Fields::parse(json).unwrap();
        assert_eq!(fields.take_or_default::<String>("Name").unwrap(), "b");
        assert_eq!(
            fields.take_duration("TTL").unwrap(),
            Some(Duration::from_secs(15))
        );
        assert_eq!(
            fields.take_duration("Timeout").unwrap(),
            Some(Duration::from_micros(2))
        );
        assert_eq!(fields.take::<u16>("Port").unwrap(), None);
        fields.finish().unwrap();
        let error = Fields::parse(br#"{"New":{"A":1}}"#)
            .unwrap()
            .finish()
            .unwrap_err();
        assert!(error.text.contains("\"New\""), "{}", error.text);
        assert!(Fields::parse(b"[]").is_err() && Fields::parse(b" ").unwrap().is_all_zero());
    }
}
