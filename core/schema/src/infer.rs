//! Writes a first JSON Schema for a key from its present value, as a starting point that people then tighten.

use std::collections::HashMap;

use serde_json::{Map, Value, json};

use crate::error::SchemaError;
use crate::json;
use crate::message::type_name;
use crate::schema::{MAX_SCHEMA_DEPTH, Schema};
use crate::schemas::is_sealed;

/// A level of the value takes two levels of the schema. Deeper parts may have any type.
const MAX_DEPTH: usize = MAX_SCHEMA_DEPTH / 2 - 1;

/// The reason why [`infer`] has no schema for a value.
#[derive(Debug, thiserror::Error)]
pub enum InferError {
    /// Every schema rejects such a value. The text names the fault, and quotes no value.
    #[error("a schema can check only JSON, and the value is not valid JSON: {0}")]
    NotJson(String),
    /// A schema would reveal the names in the value, and reject its encrypted form.
    #[error("the value is an encrypted secret, which the server cannot check; {hint}", hint = self.hint())]
    Sealed,
    /// The inferred schema exceeds a limit.
    #[error("the value has too many different fields; {hint}", hint = self.hint())]
    TooLarge(SchemaError),
}

impl InferError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::Sealed => "to require encryption, use `cfgctl schema bind --sealed`",
            Self::TooLarge(error) => &format!("split it, or write a schema by hand ({error})"),
            _ => "",
        };
        hint.to_owned()
    }
}

/// Returns a schema that accepts `value` and checks the types of its parts. It contains names, but no values.
///
/// One example cannot show what is meant to be forbidden. So every number may have a fraction, no field is required,
/// further fields are allowed, and `null` or an empty list says nothing about the type that belongs there.
///
/// # Errors
///
/// Fails if the value is not JSON or is sealed (encrypted), or if the resulting schema is too large to compile.
pub fn infer(value: &[u8]) -> Result<Value, InferError> {
    let value = json::parse(value).map_err(InferError::NotJson)?;
    if is_sealed(&value) {
        return Err(InferError::Sealed);
    }
    let schema = infer_from_values(&[&value], 0);
    Schema::compile(schema.to_string().as_bytes()).map_err(InferError::TooLarge)?;
    Ok(schema)
}

/// Returns one schema for all the values at one place, such as the items of a list.
fn infer_from_values(values: &[&Value], depth: usize) -> Value {
    if depth == MAX_DEPTH {
        return json!({});
    }

    let mut types = Vec::from_iter(values.iter().copied().map(type_name));
    types.sort_unstable();
    types.dedup();
    let mut schema = match types[..] {
        [] | ["null"] => return json!({}),
        // PHP writes an empty map as `[]`.
        ["array"] if values.iter().all(|value| **value == json!([])) => {
            json!({ "type": ["array", "object"] })
        }
        [only] => json!({ "type": only }),
        _ => json!({ "type": types }),
    };

    // The members of all objects are grouped by name. `properties` keeps the order in which the names first occur.
    let mut properties = Map::new();
    let mut members = HashMap::<&str, Vec<&Value>>::new();
    for (name, member) in values.iter().filter_map(|value| value.as_object()).flatten() {
        properties.entry(name).or_insert(Value::Null);
        members.entry(name).or_default().push(member);
    }
    for (name, property) in &mut properties {
        *property = infer_from_values(&members[name.as_str()], depth + 1);
    }
    if !properties.is_empty() {
        schema["properties"] = properties.into();
    }

    let items = Vec::from_iter(values.iter().filter_map(|value| value.as_array()).flatten());
    if !items.is_empty() {
        schema["items"] = infer_from_values(&items, depth + 1);
    }
    schema
}
