//! The table of JSON Schema's keywords: in which drafts each exists, what kind of value it holds, and what it is for.
//!
//! Code that walks through a schema, the warnings and the meta-schemas all read this one table.

use serde_json::{Map, Value};

use crate::draft::Draft::{self, V4, V6, V7, V2019, V2020};
use crate::json::escape_token;

/// The kind of value that a keyword has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Holds {
    Schema,
    SchemaList,
    SchemaOrList,
    SchemaMap,
    /// An object whose members are schemas or lists of names.
    Dependencies,
    Any,
    /// A list of any values.
    Values,
    Text,
    /// A boolean.
    Flag,
    Number,
    /// A number above 0.
    Positive,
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
pub(crate) enum Role {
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
pub(crate) struct Term {
    pub name: &'static str,
    pub first: Draft,
    pub last: Draft,
    pub holds: Holds,
    pub role: Role,
}

const fn term(name: &'static str, first: Draft, last: Draft, holds: Holds, role: Role) -> Term {
    Term {
        name,
        first,
        last,
        holds,
        role,
    }
}

pub(crate) const TERMS: &[Term] = {
    use Holds::*;
    use Role::*;
    &[
        term("$schema", V4, V2020, Text, Structure),
        term("id", V4, V4, Text, Structure),
        term("$id", V6, V2020, Text, Structure),
        term("$anchor", V2019, V2020, Text, Structure),
        term("$recursiveAnchor", V2019, V2019, Flag, Structure),
        term("$dynamicAnchor", V2020, V2020, Text, Structure),
        term("$vocabulary", V2019, V2020, Vocabularies, Structure),
        term("definitions", V4, V2020, SchemaMap, Structure),
        term("$defs", V2019, V2020, SchemaMap, Structure),
        term("$ref", V4, V2020, Text, Check),
        term("$recursiveRef", V2019, V2019, Text, Check),
        term("$dynamicRef", V2020, V2020, Text, Check),
        term("type", V4, V2020, Types, Check),
        term("enum", V4, V2020, Values, Check),
        term("const", V6, V2020, Any, Check),
        term("multipleOf", V4, V2020, Positive, Check),
        term("maximum", V4, V2020, Number, Check),
        term("minimum", V4, V2020, Number, Check),
        term("exclusiveMaximum", V4, V4, Flag, Check),
        term("exclusiveMaximum", V6, V2020, Number, Check),
        term("exclusiveMinimum", V4, V4, Flag, Check),
        term("exclusiveMinimum", V6, V2020, Number, Check),
        term("maxLength", V4, V2020, Count, Check),
        term("minLength", V4, V2020, Count, Check),
        term("pattern", V4, V2020, Text, Check),
        term("items", V4, V2019, SchemaOrList, Check),
        term("items", V2020, V2020, Schema, Check),
        term("additionalItems", V4, V2019, Schema, Check),
        term("prefixItems", V2020, V2020, SchemaList, Check),
        term("unevaluatedItems", V2019, V2020, Schema, Check),
        term("maxItems", V4, V2020, Count, Check),
        term("minItems", V4, V2020, Count, Check),
        term("uniqueItems", V4, V2020, Flag, Check),
        term("contains", V6, V2020, Schema, Check),
        term("maxContains", V2019, V2020, Count, Check),
        term("minContains", V2019, V2020, Count, Check),
        term("properties", V4, V2020, SchemaMap, Check),
        term("patternProperties", V4, V2020, SchemaMap, Check),
        term("additionalProperties", V4, V2020, Schema, Check),
        term("unevaluatedProperties", V2019, V2020, Schema, Check),
        term("propertyNames", V6, V2020, Schema, Check),
        term("maxProperties", V4, V2020, Count, Check),
        term("minProperties", V4, V2020, Count, Check),
        term("required", V4, V2020, Names, Check),
        term("dependencies", V4, V7, Dependencies, Check),
        term("dependentRequired", V2019, V2020, NameLists, Check),
        term("dependentSchemas", V2019, V2020, SchemaMap, Check),
        term("allOf", V4, V2020, SchemaList, Check),
        term("anyOf", V4, V2020, SchemaList, Check),
        term("oneOf", V4, V2020, SchemaList, Check),
        term("not", V4, V2020, Schema, Check),
        term("if", V7, V2020, Schema, Check),
        term("then", V7, V2020, Schema, Check),
        term("else", V7, V2020, Schema, Check),
        term("format", V4, V2020, Text, Content),
        term("contentEncoding", V7, V2020, Text, Content),
        term("contentMediaType", V7, V2020, Text, Content),
        term("contentSchema", V2019, V2020, Schema, Content),
        term("title", V4, V2020, Text, Annotation),
        term("description", V4, V2020, Text, Annotation),
        term("default", V4, V2020, Any, Annotation),
        term("examples", V6, V2020, Values, Annotation),
        term("$comment", V7, V2020, Text, Annotation),
        term("readOnly", V7, V2020, Flag, Annotation),
        term("writeOnly", V7, V2020, Flag, Annotation),
        term("deprecated", V2019, V2020, Flag, Annotation),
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

impl Term {
    pub fn is_in(&self, draft: Draft) -> bool {
        (self.first..=self.last).contains(&draft)
    }

    /// Returns the keyword `name` of `draft`. `$defs` is accepted in every draft, because authors use it there, and it
    /// cannot change a result.
    pub fn of(name: &str, draft: Draft) -> Option<&'static Term> {
        TERMS
            .iter()
            .find(|term| term.name == name && (term.is_in(draft) || name == "$defs"))
    }

    /// Returns the keyword `name` of the first draft that has it.
    pub fn of_any_draft(name: &str) -> Option<&'static Term> {
        TERMS.iter().find(|term| term.name == name)
    }

    /// Returns the subschemas in this keyword's `value`, each with its pointer relative to the value.
    pub fn subschemas<'v>(&self, value: &'v Value) -> Vec<(String, &'v Value)> {
        match (self.holds, value) {
            (Holds::SchemaList | Holds::SchemaOrList, Value::Array(list)) => {
                let items = list.iter().enumerate();
                items.map(|(at, item)| (format!("/{at}"), item)).collect()
            }
            (Holds::Schema | Holds::SchemaOrList, value) => vec![(String::new(), value)],
            (Holds::SchemaMap | Holds::Dependencies, Value::Object(map)) => {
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
    match Term::of_any_draft(name) {
        Some(term) => term.role == Role::Annotation,
        None => OTHER_ANNOTATIONS.contains(&name) || (name.starts_with("x-") && name != "x-nullable"),
    }
}

/// Returns whether the keyword `name` of a subschema is a check that a `$ref` beside it replaces. Before draft 2019-09,
/// `{"$ref": "#/a", "minimum": 1}` ignores its `minimum`.
pub(crate) fn is_hidden_by_ref(name: &str, subschema: &Map<String, Value>, draft: Draft) -> bool {
    draft.ref_stands_alone()
        && name != "$ref"
        && subschema.contains_key("$ref")
        && Term::of(name, draft).is_some_and(|term| term.role == Role::Check)
}

/// Removes the annotations of a schema and of its subschemas.
pub(crate) fn remove_annotations(schema: &mut Value) {
    let Value::Object(keywords) = schema else { return };
    keywords.retain(|name, _| !is_annotation(name));
    for (name, value) in keywords {
        match (Term::of_any_draft(name).map(|term| term.holds), value) {
            (Some(Holds::SchemaList | Holds::SchemaOrList), Value::Array(list)) => {
                list.iter_mut().for_each(remove_annotations);
            }
            (Some(Holds::Schema | Holds::SchemaOrList), value) => remove_annotations(value),
            (Some(Holds::SchemaMap | Holds::Dependencies), Value::Object(map)) => {
                map.values_mut().for_each(remove_annotations);
            }
            _ => {}
        }
    }
}
