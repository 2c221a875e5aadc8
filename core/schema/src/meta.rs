//! Builds the meta-schema of each draft of JSON Schema, which is the schema that valid schemas satisfy.
//!
//! A user's schema may refer to a meta-schema by its URI. Nothing is ever downloaded, so each one is derived from the
//! table of keywords in `vocabulary.rs`.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};

use crate::draft::Draft;
use crate::node::Types;
use crate::vocabulary::{Holds, TERMS};

/// Returns a schema that accepts the valid schemas of `draft`.
pub(crate) fn schema(draft: Draft) -> &'static Value {
    static ALL: LazyLock<[Value; 5]> = LazyLock::new(|| Draft::ALL.map(build));
    &ALL[draft as usize]
}

fn build(draft: Draft) -> Value {
    // Each keyword of the draft is a property, whose schema follows from the kind of its value.
    let schema_of = |holds| value_of(holds, draft);
    let terms = TERMS.iter().filter(|term| term.is_in(draft));
    let mut properties: Map<String, Value> = terms
        .map(|term| (term.name.to_owned(), schema_of(term.holds)))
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
                properties[keyword] = json!({ "anyOf": [{ "type": "boolean" }, schema_of(Holds::Schema)] });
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
        properties.insert("dependencies".to_owned(), schema_of(Holds::Dependencies));
    } else {
        // The official meta-schemas of these drafts have these definitions, and other schemas refer to them by name.
        let count = if draft == Draft::V4 {
            "positiveInteger"
        } else {
            "nonNegativeInteger"
        };
        meta["definitions"] = json!({
            count: schema_of(Holds::Count),
            format!("{count}Default0"): schema_of(Holds::Count),
            "schemaArray": schema_of(Holds::SchemaList),
            "simpleTypes": { "enum": Types::NAMES },
            "stringArray": schema_of(Holds::Names),
        });
    }

    meta["properties"] = properties.into();
    meta
}

/// Returns the schema of a keyword's value.
fn value_of(holds: Holds, draft: Draft) -> Value {
    let schema_of = |holds| value_of(holds, draft);
    let map = |members: Value| json!({ "type": "object", "additionalProperties": members });
    let set = |items: Value, least: u8| json!({ "type": "array", "items": items, "minItems": least, "uniqueItems": true });
    match holds {
        // A subschema is checked by the meta-schema itself, and each draft has its own way to refer to that.
        Holds::Schema => match draft {
            Draft::V2020 => json!({ "$dynamicRef": "#meta" }),
            Draft::V2019 => json!({ "$recursiveRef": "#" }),
            _ => json!({ "$ref": "#" }),
        },
        Holds::SchemaList => json!({ "type": "array", "items": schema_of(Holds::Schema), "minItems": 1 }),
        Holds::SchemaOrList => json!({ "anyOf": [schema_of(Holds::Schema), schema_of(Holds::SchemaList)] }),
        Holds::SchemaMap => map(schema_of(Holds::Schema)),
        Holds::Dependencies => map(json!({ "anyOf": [schema_of(Holds::Schema), schema_of(Holds::Names)] })),
        Holds::Any => json!({}),
        Holds::Values => json!({ "type": "array" }),
        Holds::Text => json!({ "type": "string" }),
        Holds::Flag => json!({ "type": "boolean" }),
        Holds::Number => json!({ "type": "number" }),
        Holds::Positive => json!({ "type": "number", "not": { "maximum": 0 } }),
        Holds::Count => json!({ "type": "integer", "minimum": 0 }),
        Holds::Types => {
            let name = json!({ "enum": Types::NAMES });
            json!({ "anyOf": [name, set(name.clone(), 1)] })
        }
        // Only draft 4 forbids an empty list of names.
        Holds::Names => set(schema_of(Holds::Text), u8::from(draft == Draft::V4)),
        Holds::NameLists => map(schema_of(Holds::Names)),
        Holds::Vocabularies => map(schema_of(Holds::Flag)),
    }
}
