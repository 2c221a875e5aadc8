//! The types of values, and those that a JSON schema declares for a field.

use cfgstore_client::paths::path::{index, segments};
use cfgstore_documents::Value;
use serde_json::Value as Json;

/// At most this many parts of a schema are visited for one field, because references may form a cycle.
const MAX_VISITS: usize = 10_000;
/// References and alternatives are followed to this depth.
const MAX_NESTING: usize = 32;

/// A type, as PHP's typed reads tell them apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    /// `null`
    Null,
    /// `true` or `false`
    Boolean,
    /// A whole number of 64 bits.
    Integer,
    /// Any other number.
    Float,
    /// A JSON string, or text that is not JSON.
    String,
    /// A JSON list.
    List,
    /// A JSON object.
    Object,
}

impl ValueType {
    const ALL: [ValueType; 7] = [
        Self::Null,
        Self::Boolean,
        Self::Integer,
        Self::Float,
        Self::String,
        Self::List,
        Self::Object,
    ];

    /// Returns the type that readers get for stored bytes. To them, everything but JSON is a string.
    pub fn of_stored(value: &[u8]) -> ValueType {
        Value::of_stored(value).map_or(ValueType::String, |value| ValueType::of(&value))
    }

    pub(crate) fn of(value: &Value) -> ValueType {
        match value {
            Value::Null => ValueType::Null,
            Value::Bool(_) => ValueType::Boolean,
            Value::Number(number) if number.as_str().parse::<i64>().is_ok() => ValueType::Integer,
            Value::Number(_) => ValueType::Float,
            Value::String(_) => ValueType::String,
            Value::Array(_) => ValueType::List,
            Value::Object(_) => ValueType::Object,
        }
    }

    /// Returns whether a schema's keyword `type` admits this type by that name.
    fn has_schema_name(self, name: &Json) -> bool {
        match self {
            Self::Null => name == "null",
            Self::Boolean => name == "boolean",
            Self::Integer => name == "integer" || name == "number",
            Self::Float => name == "number",
            Self::String => name == "string",
            Self::List => name == "array",
            Self::Object => name == "object",
        }
    }
}

/// Returns the types that all schemas allow at a path, or `None` if they allow every type. The path `None` is the whole
/// document.
pub(crate) fn declared_types(schemas: &[Json], path: Option<&[u8]>) -> Option<Vec<ValueType>> {
    let segments = path.into_iter().flat_map(segments);
    let names = Vec::from_iter(segments.map(|segment| String::from_utf8_lossy(&segment).into_owned()));
    let is_allowed = |value_type: &ValueType| {
        schemas.iter().all(|root| {
            let mut search = Search {
                root,
                value_type: *value_type,
                visits: 0,
            };
            search.allows(root, &names, 0)
        })
    };
    let allowed = Vec::from_iter(ValueType::ALL.into_iter().filter(is_allowed));
    if allowed.len() == ValueType::ALL.len() {
        return None;
    }
    Some(allowed)
}

/// Finds out whether one schema allows one type. In doubt it does, because the server validates the value anyway.
struct Search<'a> {
    root: &'a Json,
    value_type: ValueType,
    visits: usize,
}

impl Search<'_> {
    fn allows(&mut self, schema: &Json, path: &[String], nesting: usize) -> bool {
        self.visits += 1;
        if !schema.is_object() || self.visits > MAX_VISITS || nesting > MAX_NESTING {
            return true;
        }

        let pointer = schema["$ref"]
            .as_str()
            .and_then(|target| target.strip_prefix('#'));
        let referenced = pointer.and_then(|pointer| self.root.pointer(pointer));
        let mut required = referenced
            .into_iter()
            .chain(schema["allOf"].as_array().into_iter().flatten());
        if !required.all(|part| self.allows(part, path, nesting + 1)) {
            return false;
        }
        for keyword in ["anyOf", "oneOf"] {
            if let Some(alternatives) = schema[keyword].as_array()
                && !alternatives
                    .iter()
                    .any(|part| self.allows(part, path, nesting + 1))
            {
                return false;
            }
        }

        let [name, rest @ ..] = path else {
            return keywords_allow(schema, self.value_type);
        };
        // An alternative such as `{"type": "null"}` has no fields.
        let has_fields = keywords_allow(schema, ValueType::Object) || keywords_allow(schema, ValueType::List);
        has_fields && self.allows(schema_of_child(schema, name), rest, nesting + 1)
    }
}

/// Returns whether the keywords `type`, `enum` and `const` allow a type.
fn keywords_allow(schema: &Json, value_type: ValueType) -> bool {
    let has_type = |value: &Json| ValueType::of_stored(value.to_string().as_bytes()) == value_type;
    let is_named = match &schema["type"] {
        Json::Null => true,
        Json::Array(names) => names.iter().any(|name| value_type.has_schema_name(name)),
        name => value_type.has_schema_name(name),
    };
    is_named
        && schema.get("const").is_none_or(has_type)
        && schema["enum"]
            .as_array()
            .is_none_or(|values| values.iter().any(has_type))
}

/// Returns the schema of a member or an item, which is null if there is none.
fn schema_of_child<'a>(schema: &'a Json, name: &str) -> &'a Json {
    if let Some(property) = schema["properties"].get(name) {
        return property;
    }
    if let Some(position) = index(name.as_bytes())
        && let Some(item) = schema["prefixItems"].get(position).or(schema.get("items"))
    {
        return item;
    }
    // `additionalProperties` does not apply to a name that one of the patterns matches.
    if schema.get("patternProperties").is_some() {
        return &Json::Null;
    }
    &schema["additionalProperties"]
}
