//! Builds the meta-schema of each draft of JSON Schema, which is the schema that valid schemas satisfy.
//!
//! A user's schema may refer to a meta-schema by its URI. Nothing is ever downloaded, so each one is derived from the
//! table of keywords in `vocabulary.rs`.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use crate::draft::Draft;
use crate::node::Types;
use crate::vocabulary::{KEYWORDS, ValueKind};

/// Returns a schema that accepts the valid schemas of `draft`.
pub(crate) fn schema(draft: Draft) -> &'static Value {
    static ALL: LazyLock<[Value; 5]> = LazyLock::new(|| Draft::ALL.map(build_meta_schema));
    &ALL[draft as usize]
}

fn build_meta_schema(draft: Draft) -> Value {
    // Each keyword of the draft is a property, whose schema follows from the kind of its value.
    let schema_of = |value_kind| schema_for_value(value_kind, draft);
    let specs = KEYWORDS.iter().filter(|spec| spec.is_in(draft));
    let mut properties: Map<String, Value> = specs
        .map(|spec| (spec.name.to_owned(), schema_of(spec.value_kind)))
        .collect();
    let mut meta = json!({ "type": ["object", "boolean"] });
    meta[draft.id_keyword()] = draft.uri().into();

    // Each draft has a few rules that the table does not express.
    let matching = |pattern: &str| json!({ "type": "string", "pattern": pattern });
    match draft {
        Draft::V4 => {
            meta["type"] = "object".into();
            meta["dependencies"] =
                json!({ "exclusiveMaximum": ["maximum"], "exclusiveMinimum": ["minimum"] });
            properties["enum"] = json!({ "type": "array", "minItems": 1, "uniqueItems": true });
            for keyword in ["additionalItems", "additionalProperties"] {
                properties[keyword] =
                    json!({ "anyOf": [{ "type": "boolean" }, schema_of(ValueKind::Schema)] });
            }
        }
        Draft::V6 | Draft::V7 => {}
        Draft::V2019 => {
            meta["$recursiveAnchor"] = true.into();
            properties["$anchor"] = matching(r"^[A-Za-z][\w.:-]*$");
        }
        Draft::V2020 => {
            meta["$dynamicAnchor"] = "meta".into();
            for keyword in ["$anchor", "$dynamicAnchor"] {
                properties[keyword] = matching(r"^[A-Za-z_][\w.-]*$");
            }
        }
    }

    if draft >= Draft::V2019 {
        properties["$id"] = matching("^[^#]*#?$");
        properties.insert("dependencies".to_owned(), schema_of(ValueKind::Dependencies));
    } else {
        // The official meta-schemas of these drafts have these definitions, and other schemas refer to them by name.
        let count = if draft == Draft::V4 {
            "positiveInteger"
        } else {
            "nonNegativeInteger"
        };
        meta["definitions"] = json!({
            count: schema_of(ValueKind::Count),
            format!("{count}Default0"): schema_of(ValueKind::Count),
            "schemaArray": schema_of(ValueKind::SchemaList),
            "simpleTypes": { "enum": Types::NAMES },
            "stringArray": schema_of(ValueKind::Names),
        });
    }

    meta["properties"] = properties.into();
    meta
}

/// Returns the schema of a keyword's value.
fn schema_for_value(value_kind: ValueKind, draft: Draft) -> Value {
    let schema_of = |value_kind| schema_for_value(value_kind, draft);
    let map = |members: Value| json!({ "type": "object", "additionalProperties": members });
    let set = |items: Value, min_items: u8| json!({ "type": "array", "items": items, "minItems": min_items, "uniqueItems": true });
    match value_kind {
        // A subschema is checked by the meta-schema itself, and each draft has its own way to refer to that.
        ValueKind::Schema => match draft {
            Draft::V2020 => json!({ "$dynamicRef": "#meta" }),
            Draft::V2019 => json!({ "$recursiveRef": "#" }),
            _ => json!({ "$ref": "#" }),
        },
        ValueKind::SchemaList => {
            json!({ "type": "array", "items": schema_of(ValueKind::Schema), "minItems": 1 })
        }
        ValueKind::SchemaOrList => {
            json!({ "anyOf": [schema_of(ValueKind::Schema), schema_of(ValueKind::SchemaList)] })
        }
        ValueKind::SchemaMap => map(schema_of(ValueKind::Schema)),
        ValueKind::Dependencies => {
            map(json!({ "anyOf": [schema_of(ValueKind::Schema), schema_of(ValueKind::Names)] }))
        }
        ValueKind::Any => json!({}),
        ValueKind::AnyList => json!({ "type": "array" }),
        ValueKind::Text => json!({ "type": "string" }),
        ValueKind::Boolean => json!({ "type": "boolean" }),
        ValueKind::Number => json!({ "type": "number" }),
        ValueKind::PositiveNumber => json!({ "type": "number", "not": { "maximum": 0 } }),
        ValueKind::Count => json!({ "type": "integer", "minimum": 0 }),
        ValueKind::Types => {
            let name = json!({ "enum": Types::NAMES });
            json!({ "anyOf": [name, set(name.clone(), 1)] })
        }
        // Only draft 4 forbids an empty list of names.
        ValueKind::Names => set(schema_of(ValueKind::Text), u8::from(draft == Draft::V4)),
        ValueKind::NameLists => map(schema_of(ValueKind::Names)),
        ValueKind::Vocabularies => map(schema_of(ValueKind::Boolean)),
    }
}
