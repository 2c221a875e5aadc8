//! Finds the keywords of a schema that check nothing, although their author may expect them to.
//!
//! These are unknown keywords, those of another draft, checks beside `$ref` before 2019-09, a keyword without its
//! partner (`then` without `if`), a check for a type that `type` excludes, and descriptions of content such as
//! `format`.
//!
//! A draft is a version of JSON Schema.

use std::collections::{BTreeSet, HashMap};

use serde_json::{Map, Value};

use crate::draft::Draft;
use crate::index::Index;
use crate::json::escape_token;
use crate::message::{clip, clip_to};
use crate::node::Node;
use crate::vocabulary::{KEYWORDS, KeywordRole, KeywordSpec, is_annotation, is_hidden_by_ref};

/// Maximum number of warnings listed per schema. One more counts the rest.
pub const MAX_WARNINGS: usize = 100;
/// Maximum number of locations named in one warning.
const MAX_PLACES: usize = 3;

/// Why a keyword checks nothing.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Cause {
    /// A `$schema` that names JSON Schema, but no draft of it.
    Unversioned,
    /// A `$schema` below an unknown keyword, where no subschema is expected.
    Misplaced(Draft),
    /// In this draft, a `$ref` replaces the checks beside it.
    BesideRef(Draft),
    /// The schema is written for this draft, which lacks the keyword.
    OtherDraft(Draft),
    /// The keyword works only together with the named one, which is missing.
    MissingPartner(&'static str),
    /// The keyword applies only to this type, which `type` excludes.
    OtherType(&'static str),
    /// The keyword only describes a string's content, as `format` does.
    Content,
    /// No draft has the keyword.
    Unknown,
}

/// A keyword that checks nothing, with all places at which it has the same cause.
struct IneffectiveKeyword<'s> {
    keyword: &'s str,
    cause: Cause,
    /// The first places, as quoted JSON pointers.
    places: Vec<String>,
    count: usize,
}

/// The messages about the keywords that check nothing.
pub(crate) struct Warnings {
    pub messages: Vec<String>,
    /// Whether one of them is about a mistake, and not just about what JSON Schema defines as an annotation.
    pub has_mistake: bool,
}

/// Returns the warnings for the compiled subschemas, which include everything that a reference reaches.
pub(crate) fn find_warnings(index: &Index<'_>, nodes: &[Node]) -> Warnings {
    let mut findings = find_ineffective_keywords(index, nodes);
    // Only unknown keywords can be numerous, and they must not displace the others.
    findings.sort_by_key(|finding| finding.cause == Cause::Unknown);

    let mut warnings: Vec<String> = findings
        .iter()
        .take(MAX_WARNINGS)
        .map(IneffectiveKeyword::message)
        .collect();
    if findings.len() > MAX_WARNINGS {
        warnings.push(format!(
            "{} more keywords check nothing",
            findings.len() - MAX_WARNINGS
        ));
    }
    Warnings {
        messages: warnings,
        has_mistake: findings
            .iter()
            .any(|finding| !matches!(finding.cause, Cause::Unversioned | Cause::Content)),
    }
}

/// Finds the keywords that check nothing, in the order in which they first occur.
fn find_ineffective_keywords<'s>(index: &Index<'s>, nodes: &[Node]) -> Vec<IneffectiveKeyword<'s>> {
    // This tells whether a reference leads to a place, or to something inside it.
    let compiled: BTreeSet<&str> = nodes.iter().map(|node| &*node.pointer).collect();
    let contains_ref_target = |at: &str| {
        let inside = format!("{at}/");
        let next = compiled.range(inside.as_str()..).next();
        compiled.contains(at) || next.is_some_and(|pointer| pointer.starts_with(&inside))
    };

    let mut findings: Vec<IneffectiveKeyword<'_>> = Vec::new();
    // This maps a keyword and its cause to their index in `findings`.
    let mut positions = HashMap::new();
    for node in nodes {
        let Some(Value::Object(subschema)) = index.value_at(&node.pointer) else {
            continue;
        };
        let draft = index.scope_at(&node.pointer).draft;
        for keyword in subschema.keys() {
            let Some(cause) = why_ineffective(keyword, subschema, draft) else {
                continue;
            };
            let at = format!("{}/{}", node.pointer, escape_token(keyword));
            // An unknown keyword is not reported if it holds definitions, as `components` does for
            // `{"$ref": "#/components/user"}`.
            if cause == Cause::Unknown && contains_ref_target(&at) {
                continue;
            }

            let position = *positions.entry((keyword, cause)).or_insert(findings.len());
            if position == findings.len() {
                findings.push(IneffectiveKeyword {
                    keyword,
                    cause,
                    places: Vec::new(),
                    count: 0,
                });
            }
            let finding = &mut findings[position];
            finding.count += 1;
            if finding.places.len() < MAX_PLACES {
                finding.places.push(format!("{:?}", clip(&at)));
            }
        }
    }
    findings
}

/// Returns why a keyword of a subschema checks nothing, or `None` if it does what its author expects.
fn why_ineffective(keyword: &str, subschema: &Map<String, Value>, draft: Draft) -> Option<Cause> {
    if is_annotation(keyword) {
        return None;
    }
    match KeywordSpec::of_any_draft(keyword) {
        None => return Some(Cause::Unknown),
        Some(spec) if spec.role == KeywordRole::Content => return Some(Cause::Content),
        Some(_) if KeywordSpec::of(keyword, draft).is_none() => return Some(Cause::OtherDraft(draft)),
        Some(_) if is_hidden_by_ref(keyword, subschema, draft) => return Some(Cause::BesideRef(draft)),
        Some(_) => {}
    }

    if let Some(needed) = type_checked_by(keyword)
        && subschema
            .get("type")
            .is_some_and(|types| !type_allows(types, needed))
    {
        return Some(Cause::OtherType(needed));
    }
    if keyword == "$schema" {
        let uri = subschema[keyword].as_str().unwrap_or_default();
        if Draft::of_uri(uri) != Some(draft) {
            return Some(Cause::Misplaced(draft));
        }
        return Draft::is_unversioned(uri).then_some(Cause::Unversioned);
    }
    missing_partner(keyword, subschema, draft).map(Cause::MissingPartner)
}

/// If a keyword works only together with another one that the subschema lacks, this names the other one.
fn missing_partner(keyword: &str, subschema: &Map<String, Value>, draft: Draft) -> Option<&'static str> {
    let has = |name| subschema.contains_key(name);
    let (works, partner) = match keyword {
        "if" => (has("then") || has("else"), "\"then\" or \"else\""),
        "then" | "else" => (has("if"), "\"if\""),
        "minContains" | "maxContains" => (has("contains"), "\"contains\""),
        "additionalItems" => (
            subschema.get("items").is_some_and(Value::is_array),
            "a list in \"items\"",
        ),
        "exclusiveMinimum" if draft == Draft::V4 => (has("minimum"), "\"minimum\""),
        "exclusiveMaximum" if draft == Draft::V4 => (has("maximum"), "\"maximum\""),
        _ => return None,
    };
    (!works).then_some(partner)
}

/// Returns the only type that a keyword checks, such as `string` for `minLength`. Values of other types always pass it.
/// Returns `None` for a keyword without such a type.
fn type_checked_by(keyword: &str) -> Option<&'static str> {
    Some(match keyword {
        "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => "number",
        "minLength" | "maxLength" | "pattern" => "string",
        "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" | "minItems" | "maxItems"
        | "uniqueItems" | "contains" | "minContains" | "maxContains" => "array",
        "properties"
        | "patternProperties"
        | "additionalProperties"
        | "unevaluatedProperties"
        | "propertyNames"
        | "minProperties"
        | "maxProperties"
        | "required"
        | "dependencies"
        | "dependentRequired"
        | "dependentSchemas" => "object",
        _ => return None,
    })
}

/// Returns whether the value of a `type` keyword allows some values of the type `name`.
fn type_allows(types: &Value, name: &str) -> bool {
    match types {
        Value::Array(list) => list.iter().any(|one| type_allows(one, name)),
        one => one == name || (one == "integer" && name == "number"),
    }
}

impl IneffectiveKeyword<'_> {
    fn message(&self) -> String {
        let mut places = self.places.join(", ");
        if self.count > self.places.len() {
            places += &format!(" and {} more", self.count - self.places.len());
        }

        let why = match self.cause {
            Cause::Unversioned => {
                let uri = Draft::V7.uri();
                return format!(
                    "at {places}: \"$schema\" names no draft, so draft-07 applies; write \"{uri}#\""
                );
            }
            Cause::Misplaced(draft) => {
                format!(" below an unknown keyword, so {draft} applies; move the subschema into \"$defs\"")
            }
            Cause::BesideRef(draft) => {
                format!(" beside \"$ref\" in {draft}; move the \"$ref\" into an \"allOf\"")
            }
            Cause::OtherDraft(draft) => format!(" in {draft}; {}", other_draft_remedy(self.keyword, draft)),
            Cause::MissingPartner(partner) => format!(" without {partner} beside it"),
            Cause::OtherType(needed) => {
                format!(", as it applies only to {needed}s, which \"type\" excludes; correct one of the two")
            }
            Cause::Content => {
                ", as it is only an annotation; use \"pattern\" to restrict a string".to_owned()
            }
            Cause::Unknown => format!(", as {}", unknown_keyword_message(self.keyword)),
        };
        format!("at {places}: {:?} checks nothing{why}", clip_to(self.keyword, 60))
    }
}

/// Returns the remedy for a keyword that `draft` lacks.
fn other_draft_remedy(keyword: &str, draft: Draft) -> String {
    let replacement = match keyword {
        "dependencies" => "write \"dependentRequired\" or \"dependentSchemas\", or ",
        "dependentRequired" | "dependentSchemas" => "write \"dependencies\", or ",
        "additionalItems" => "write \"prefixItems\" and \"items\", or ",
        "prefixItems" => "write a list in \"items\", or ",
        "const" => "write \"enum\", or ",
        "id" => "write \"$id\", or ",
        "$id" => "write \"id\", or ",
        _ => "",
    };
    let nearest = KeywordSpec::of_any_draft(keyword)
        .map_or(draft, |spec| draft.clamp(spec.first_draft, spec.last_draft));
    format!(
        "{replacement}set \"$schema\" to \"{}\" if the schema is written for that draft",
        nearest.uri()
    )
}

/// Explains a keyword that no supported draft has.
fn unknown_keyword_message(keyword: &str) -> String {
    let (origin, remedy) = match keyword {
        "nullable" | "x-nullable" => ("OpenAPI", "add \"null\" to \"type\" to allow null"),
        "discriminator" => ("OpenAPI", "use \"oneOf\" with \"const\""),
        "divisibleBy" => ("draft-03", "write \"multipleOf\""),
        "disallow" => ("draft-03", "write \"not\""),
        "extends" => ("draft-03", "write \"allOf\""),
        _ => {
            return match cfgstore_common::closest_spelling(keyword, KEYWORDS.iter().map(|spec| spec.name)) {
                Some(name) => format!("it is not a keyword; did you mean {name:?}?"),
                None => "it is not a keyword; put a member under \"properties\", and start an annotation with \"x-\"".to_owned(),
            };
        }
    };
    format!("it belongs to {origin}; {remedy}")
}
