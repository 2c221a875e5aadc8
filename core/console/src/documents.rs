//! The call `/console/documents`, which merges, compares and searches values and schemas with the code of `cfgctl`, so
//! that the console's page needs no second implementation in JavaScript.
//!
//! The request brings the values, which the page has read with its user's rights. The call reaches no store, and keeps
//! nothing between requests.

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::documents::{Format, Value as Document};
use cfgstore_client::shell_word;
use cfgstore_common::{Pattern, prefix_range_end};
use cfgstore_promotion::{apply_change, is_same_value};
use cfgstore_schema::{MAX_SCHEMA_BYTES, Schema, Steps, find_label, infer};
use cfgstore_write_warnings::{SealedParts, hide_likely_secrets, replaces_sealed_with_plaintext};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use crate::calls::invalid_argument;
use crate::versions;

const MAX_PATTERNS: usize = 32;
const MAX_NAMES: usize = 10_000;

/// The body of a request. Its one JSON member names the variant.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Question {
    /// Combines two edits. The versions are the base, the user's and the stored one.
    Merge { key: String, versions: [String; 3] },
    /// Drafts a schema for a value, as `cfgctl schema infer` does.
    Infer { value: String },
    /// Matches names as a schema's `patternProperties` do. The answer has the indexes of the names for each pattern.
    Match {
        patterns: Vec<String>,
        names: Vec<Value>,
    },
    /// Finds the change that has set each field, as `cfgctl blame` does. `changes` has the newest first. Each is the
    /// key's version after the change, and the value before it, or `None` if that is no longer kept.
    Blame {
        value: String,
        changes: Vec<(i64, Option<String>)>,
    },
    /// The range of keys that each schema's pattern covers, in base64.
    Ranges(Vec<String>),
    /// Whether writing one value over the other would change nothing.
    Same(String, String),
    /// Whether plaintext replaces an encrypted value, for each pair of an old and a new value.
    Unseals(Vec<[String; 2]>),
    /// Whether a value seems to have an unencrypted secret, for each pair of a key and its value.
    Exposes(Vec<[String; 2]>),
    /// A path as one word of a shell command.
    ShellPath(String),
    /// Finds a text in the labels of schemas, as `cfgctl search --schemas` does.
    Search {
        schemas: Vec<String>,
        text: String,
        case_sensitive: bool,
    },
}

pub(crate) fn handle_documents(request: Question) -> Result<Value, Status> {
    match request {
        // The answer is null if the versions cannot be merged.
        Question::Merge { key, versions } => Ok(merge_versions(&key, &versions).unwrap_or_default()),
        Question::Infer { value } => match infer(value.as_bytes()) {
            // The schema is sent as text, because JavaScript would reorder the numeric names of an object.
            Ok(schema) => Ok(schema.to_string().into()),
            Err(error) => Err(Status::invalid_argument(error.to_string())),
        },
        Question::Match { patterns, names } => match_patterns(&patterns, &names),
        Question::Blame { value, changes } => Ok(versions::blame_fields(&value, &changes).into()),
        Question::Ranges(patterns) => patterns.iter().map(|pattern| key_range(pattern)).collect(),
        Question::Same(one, other) => Ok(is_same_value(&Some(one.into()), &Some(other.into())).into()),
        Question::Unseals(pairs) => {
            let results = pairs
                .iter()
                .map(|[old, new]| replaces_sealed_with_plaintext(old.as_bytes(), new.as_bytes()));
            Ok(results.collect())
        }
        Question::Exposes(pairs) => Ok(pairs
            .iter()
            .map(|[key, value]| would_be_masked(key, value))
            .collect()),
        Question::ShellPath(path) => Ok(match path.strip_prefix("~/") {
            // The shell does not expand a quoted tilde.
            Some(rest) => format!("~/{}", shell_word(rest)).into(),
            None => shell_word(path).into(),
        }),
        Question::Search {
            schemas,
            text,
            case_sensitive,
        } => search_labels(&schemas, &text, case_sensitive),
    }
}

fn would_be_masked(key: &str, value: &str) -> bool {
    hide_likely_secrets(key.as_bytes(), value.as_bytes(), None, &SealedParts::default()).is_some()
}

/// Returns for each schema one of its labels that contains the text, or null if none does.
fn search_labels(schemas: &[String], text: &str, case_sensitive: bool) -> Result<Value, Status> {
    if text.len() > cfgstore_client::browse::MAX_TEXT_BYTES {
        return Err(Status::invalid_argument("the text to find is too long"));
    }
    let labels = schemas.iter().map(|schema| {
        let label = find_label(schema.as_bytes(), text, case_sensitive)?;
        Some(json!({ "path": label.path, "text": label.text }))
    });
    Ok(labels.collect())
}

/// Returns the start and the end of the keys that a pattern covers. The end is empty for a single key.
fn key_range(pattern: &str) -> Result<Value, Status> {
    let stem = pattern.trim_end_matches('*').as_bytes();
    // Find out whether the pattern is a prefix, as `/shop/*` is, by testing it on a key that is one byte longer than
    // the stem `/shop/`.
    let longer_key = [stem, b"\0"].concat();
    let is_prefix = Pattern::parse(pattern)
        .map_err(invalid_argument)?
        .matches(&longer_key);
    let end = if is_prefix {
        prefix_range_end(stem)
    } else {
        Default::default()
    };
    Ok(json!([BASE64_STANDARD.encode(stem), BASE64_STANDARD.encode(end)]))
}

/// Returns for each pattern the indexes of the names that it matches. An invalid pattern matches none.
fn match_patterns(patterns: &[String], names: &[Value]) -> Result<Value, Status> {
    if patterns.len() > MAX_PATTERNS || patterns.concat().len() > MAX_SCHEMA_BYTES || names.len() > MAX_NAMES
    {
        return Err(Status::invalid_argument(
            "there are too many patterns or names for a form",
        ));
    }

    // Each pattern is wrapped in a schema, so that it matches exactly as it does in validation. All patterns together
    // get the budget of steps that one write has.
    let mut steps = Steps::new(Steps::PER_WRITE);
    let indexes_by_pattern = patterns.iter().map(|pattern| {
        let Ok(schema) = Schema::compile(json!({ "pattern": pattern }).to_string().as_bytes()) else {
            return Value::Array(Vec::new());
        };
        let matches = |&index: &usize| schema.validate(&names[index], &mut steps).is_empty();
        Value::from_iter((0..names.len()).filter(matches))
    });
    Ok(indexes_by_pattern.collect())
}

/// Merges the user's edit and the stored version, which both began from the base. Where they overlap, the user's wins.
/// Returns `None` unless all three are JSON objects, because nothing else has parts to combine.
fn merge_versions(key: &str, versions: &[String; 3]) -> Option<Value> {
    let is_object = |text: &String| matches!(Format::Json.parse(text.as_bytes()), Ok(Document::Object(_)));
    if !versions.iter().all(is_object) {
        return None;
    }
    let [base, mine, theirs] = versions.clone().map(|version| Some(version.into()));
    let overwrites_conflicts = true;
    let merged = apply_change(key.as_bytes(), [&base, &mine], &theirs, overwrites_conflicts);
    let text = Format::Json.parse(&merged.value?).ok()?.to_json();
    Some(json!({ "overlaps": !merged.conflicts.is_empty(), "text": text }))
}
