//! The table of JSON Schema's keywords: in which drafts each exists, what kind of value it holds, and what it is for.
//!
//! Code that walks through a schema, the warnings and the meta-schemas all read this one table.

use serde_json::{Map, Value};

use crate::draft::Draft::{self, V4, V6, V7, V2019, V2020};
use crate::json::escape_token;

/// The kind of value that a keyword has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Schema,
    SchemaList,
    SchemaOrList,
    SchemaMap,
    /// An object whose members are schemas or lists of names.
    Dependencies,
    Any,

    AnyList,
    Text,

    Boolean,
    Number,

    PositiveNumber,
    /// An integer that is not negative.
    Count,
    /// The name of a type, or a list of such names.
    Types,
    /// A list of the names of properties.
    Names,
    /// An object whose members are such lists.
    NameLists,
    /// An object whose members are booleans.
    Vocabularies,
}

/// The purpose of a keyword.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeywordRole {
    /// It decides whether a value is valid.
    Check,
    /// It names subschemas, or stores them for references.
    Structure,
    /// It describes a string's content. The drafts allow validators to ignore it.
    Content,
    /// It is for people and editors.
    Annotation,
}

/// A keyword, with the first and the last draft in which it has this form.
pub(crate) struct KeywordSpec {
    pub name: &'static str,
    pub first_draft: Draft,
    pub last_draft: Draft,
    pub value_kind: ValueKind,
    pub role: KeywordRole,
}

const fn keyword(
    name: &'static str,
    first_draft: Draft,
    last_draft: Draft,
    value_kind: ValueKind,
    role: KeywordRole,
) -> KeywordSpec {
    KeywordSpec {
        name,
        first_draft,
        last_draft,
        value_kind,
        role,
    }
}

pub(crate) const KEYWORDS: &[KeywordSpec] = {
    use KeywordRole::*;
    use ValueKind::*;
    &[
        keyword("$schema", V4, V2020, Text, Structure),
        keyword("id", V4, V4, Text, Structure),
        keyword("$id", V6, V2020, Text, Structure),
        keyword("$anchor", V2019, V2020, Text, Structure),
        keyword("$recursiveAnchor", V2019, V2019, Boolean, Structure),
        keyword("$dynamicAnchor", V2020, V2020, Text, Structure),
        keyword("$vocabulary", V2019, V2020, Vocabularies, Structure),
        keyword("definitions", V4, V2020, SchemaMap, Structure),
        keyword("$defs", V2019, V2020, SchemaMap, Structure),
        keyword("$ref", V4, V2020, Text, Check),
        keyword("$recursiveRef", V2019, V2019, Text, Check),
        keyword("$dynamicRef", V2020, V2020, Text, Check),
        keyword("type", V4, V2020, Types, Check),
        keyword("enum", V4, V2020, AnyList, Check),
        keyword("const", V6, V2020, Any, Check),
        keyword("multipleOf", V4, V2020, PositiveNumber, Check),
        keyword("maximum", V4, V2020, Number, Check),
        keyword("minimum", V4, V2020, Number, Check),
        keyword("exclusiveMaximum", V4, V4, Boolean, Check),
        keyword("exclusiveMaximum", V6, V2020, Number, Check),
        keyword("exclusiveMinimum", V4, V4, Boolean, Check),
        keyword("exclusiveMinimum", V6, V2020, Number, Check),
        keyword("maxLength", V4, V2020, Count, Check),
        keyword("minLength", V4, V2020, Count, Check),
        keyword("pattern", V4, V2020, Text, Check),
        keyword("items", V4, V2019, SchemaOrList, Check),
        keyword("items", V2020, V2020, Schema, Check),
        keyword("additionalItems", V4, V2019, Schema, Check),
        keyword("prefixItems", V2020, V2020, SchemaList, Check),
        keyword("unevaluatedItems", V2019, V2020, Schema, Check),
        keyword("maxItems", V4, V2020, Count, Check),
        keyword("minItems", V4, V2020, Count, Check),
        keyword("uniqueItems", V4, V2020, Boolean, Check),
        keyword("contains", V6, V2020, Schema, Check),
        keyword("maxContains", V2019, V2020, Count, Check),
        keyword("minContains", V2019, V2020, Count, Check),
        keyword("properties", V4, V2020, SchemaMap, Check),
        keyword("patternProperties", V4, V2020, SchemaMap, Check),
        keyword("additionalProperties", V4, V2020, Schema, Check),
        keyword("unevaluatedProperties", V2019, V2020, Schema, Check),
        keyword("propertyNames", V6, V2020, Schema, Check),
        keyword("maxProperties", V4, V2020, Count, Check),
        keyword("minProperties", V4, V2020, Count, Check),
        keyword("required", V4, V2020, Names, Check),
        keyword("dependencies", V4, V7, Dependencies, Check),
        keyword("dependentRequired", V2019, V2020, NameLists, Check),
        keyword("dependentSchemas", V2019, V2020, SchemaMap, Check),
        keyword("allOf", V4, V2020, SchemaList, Check),
        keyword("anyOf", V4, V2020, SchemaList, Check),
        keyword("oneOf", V4, V2020, SchemaList, Check),
        keyword("not", V4, V2020, Schema, Check),
        keyword("if", V7, V2020, Schema, Check),
        keyword("then", V7, V2020, Schema, Check),
        keyword("else", V7, V2020, Schema, Check),
        keyword("format", V4, V2020, Text, Content),
        keyword("contentEncoding", V7, V2020, Text, Content),
        keyword("contentMediaType", V7, V2020, Text, Content),
        keyword("contentSchema", V2019, V2020, Schema, Content),
        keyword("title", V4, V2020, Text, Annotation),
        keyword("description", V4, V2020, Text, Annotation),
        keyword("default", V4, V2020, Any, Annotation),
        keyword("examples", V6, V2020, AnyList, Annotation),
        keyword("$comment", V7, V2020, Text, Annotation),
        keyword("readOnly", V7, V2020, Boolean, Annotation),
        keyword("writeOnly", V7, V2020, Boolean, Annotation),
        keyword("deprecated", V2019, V2020, Boolean, Annotation),
    ]
};

/// Annotations that editors and OpenAPI define.
const OTHER_ANNOTATIONS: [&str; 10] = [
    "defaultSnippets",
    "deprecationMessage",
    "doNotSuggest",
    "enumDescriptions",
    "errorMessage",
    "example",
    "externalDocs",
    "markdownDescription",
    "markdownEnumDescriptions",
    "patternErrorMessage",
];

impl KeywordSpec {
    pub fn is_in(&self, draft: Draft) -> bool {
        (self.first_draft..=self.last_draft).contains(&draft)
    }

    /// Returns the keyword `name` of `draft`. `$defs` is accepted in every draft, because authors use it there, and it
    /// cannot change a result.
    pub fn of(name: &str, draft: Draft) -> Option<&'static KeywordSpec> {
        KEYWORDS
            .iter()
            .find(|spec| spec.name == name && (spec.is_in(draft) || name == "$defs"))
    }

    /// Returns the keyword `name` of the first draft that has it.
    pub fn of_any_draft(name: &str) -> Option<&'static KeywordSpec> {
        KEYWORDS.iter().find(|spec| spec.name == name)
    }

    /// Returns the subschemas in this keyword's `value`, each with its pointer relative to the value.
    pub fn subschemas<'v>(&self, value: &'v Value) -> Vec<(String, &'v Value)> {
        match (self.value_kind, value) {
            (ValueKind::SchemaList | ValueKind::SchemaOrList, Value::Array(list)) => {
                let items = list.iter().enumerate();
                items.map(|(at, item)| (format!("/{at}"), item)).collect()
            }
            (ValueKind::Schema | ValueKind::SchemaOrList, value) => vec![(String::new(), value)],
            (ValueKind::SchemaMap | ValueKind::Dependencies, Value::Object(map)) => {
                let members = map.iter();
                members
                    .map(|(name, member)| (format!("/{}", escape_token(name)), member))
                    .collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Returns whether a keyword is an annotation, which nobody expects to check a value. That includes extensions such as
/// `x-order`, but not `x-nullable`, whose author does expect it to allow null.
pub(crate) fn is_annotation(name: &str) -> bool {
    match KeywordSpec::of_any_draft(name) {
        Some(spec) => spec.role == KeywordRole::Annotation,
        None => OTHER_ANNOTATIONS.contains(&name) || (name.starts_with("x-") && name != "x-nullable"),
    }
}

/// Returns whether the keyword `name` of a subschema is a check that a `$ref` beside it replaces. Before draft 2019-09,
/// `{"$ref": "#/a", "minimum": 1}` ignores its `minimum`.
pub(crate) fn is_hidden_by_ref(name: &str, subschema: &Map<String, Value>, draft: Draft) -> bool {
    draft.ref_stands_alone()
        && name != "$ref"
        && subschema.contains_key("$ref")
        && KeywordSpec::of(name, draft).is_some_and(|spec| spec.role == KeywordRole::Check)
}

/// Removes the annotations of a schema and of its subschemas.
pub(crate) fn remove_annotations(schema: &mut Value) {
    let Value::Object(keywords) = schema else { return };
    keywords.retain(|name, _| !is_annotation(name));
    for (name, value) in keywords {
        match (KeywordSpec::of_any_draft(name).map(|spec| spec.value_kind), value) {
            (Some(ValueKind::SchemaList | ValueKind::SchemaOrList), Value::Array(list)) => {
                list.iter_mut().for_each(remove_annotations);
            }
            (Some(ValueKind::Schema | ValueKind::SchemaOrList), value) => remove_annotations(value),
            (Some(ValueKind::SchemaMap | ValueKind::Dependencies), Value::Object(map)) => {
                map.values_mut().for_each(remove_annotations);
            }
            _ => {}
        }
    }
}
