//! The call `/console/variables`, which converts between the stored form of an environment's variable and what people
//! read and type.
//!
//! A variable's text is a template, in which `${NAME}` refers to another variable, and a secret is stored encrypted.
//! The page leaves those rules to this call. The request brings all values, so the call reaches no store.

use std::collections::BTreeMap;

use cfgstore_client::documents::{Dialect, EnvAssignment as DotenvLine, IfEmpty, ValuePiece, env_entries};
use cfgstore_client::environment::{MAX_VARIABLES, Part, Stored, Text, check_name};
use cfgstore_client::environments::Variables;
use cfgstore_write_warnings::{EnteredVariable, is_secret_variable};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;

use crate::calls::{decode_base64, invalid_argument};

/// The body of a request. Stored values are in base64.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Question {
    /// Describes stored values. The result is null for a value that is not a valid variable.
    Read(Vec<String>),
    /// Describes the templates of secrets that the server has decrypted.
    Templates(Vec<String>),
    /// Checks a typed value beside the `stored` variables, as the prompt of `cfgctl env set` does.
    Typed {
        #[serde(flatten)]
        edit: Edit,
        stored: BTreeMap<String, String>,
    },
    /// Checks several typed values of one environment, and also says which look like secrets.
    Edits {
        edits: Vec<Edit>,
        stored: BTreeMap<String, String>,
    },
    /// Reads pasted `NAME=value` lines.
    Lines(String),
}

/// A value that the user has typed for a variable.
#[derive(Deserialize)]
pub(crate) struct Edit {
    name: String,
    text: String,
    /// Whether `${` in the text is meant as it stands, and not as a reference.
    literal: bool,
}

pub(crate) fn handle_variables(request: Question) -> Result<Value, Status> {
    match request {
        Question::Read(values) | Question::Templates(values) if values.len() > MAX_VARIABLES => {
            Err(too_many_variables_error())
        }
        Question::Edits { edits, .. } if edits.len() > MAX_VARIABLES => Err(too_many_variables_error()),
        Question::Read(values) => {
            let descriptions = values
                .into_iter()
                .map(|value| parse_stored(value).map(describe_variable));
            Ok(descriptions.collect())
        }
        Question::Templates(templates) => {
            let descriptions = templates.iter().map(|template| {
                let text = Text::parse(template).ok()?;
                Some(describe_variable(Stored::Plain(text)))
            });
            Ok(descriptions.collect())
        }
        Question::Typed { edit, stored } => check_edit(&edit, &parse_stored_variables(stored)),
        Question::Edits { edits, stored } => {
            let stored = parse_stored_variables(stored);
            let results = edits.iter().map(|edit| {
                let mut result = check_edit(edit, &stored)?;
                result["looks_secret"] = is_secret_variable(&edit.name, &Text::literal(&edit.text)).into();
                Ok(result)
            });
            results.collect()
        }
        Question::Lines(text) => {
            let entries = env_entries(text.as_bytes(), Dialect::Common).map_err(invalid_argument)?;
            if entries.len() > MAX_VARIABLES {
                return Err(too_many_variables_error());
            }
            entries.into_iter().map(convert_pasted_line).collect()
        }
    }
}

fn too_many_variables_error() -> Status {
    invalid_argument(format!("a request has at most {MAX_VARIABLES} variables"))
}

fn parse_stored(value: String) -> Option<Stored> {
    Stored::parse(&decode_base64(value).ok()?).ok()
}

/// Parses the stored variables by their names, and skips the invalid ones.
fn parse_stored_variables(stored: BTreeMap<String, String>) -> Variables {
    let valid = stored
        .into_iter()
        .filter(|(name, _)| check_name(name.as_bytes()).is_ok());
    let parsed = valid.filter_map(|(name, value)| Some((name, parse_stored(value)?)));
    parsed.take(MAX_VARIABLES).collect()
}

/// Returns the `warnings` about a typed value, and in `escape` how the page turns the text into a template. If some
/// of the warnings need a confirmation, `refusals` repeats those.
///
/// `escape` is null if the text is a template already. Otherwise it is a pair of `${` and its escaped form, and the
/// page replaces the first with the second.
fn check_edit(Edit { name, text, literal }: &Edit, stored: &Variables) -> Result<Value, Status> {
    let name = check_name(name.as_bytes()).map_err(invalid_argument)?;
    let typed = EnteredVariable { name, text, stored };
    let is_template = !literal && typed.has_references();
    // The text may be a secret, so the answer does not have its escaped form, but only says what to replace in it.
    let escape = (!is_template).then(|| json!(["${", Text::literal("${").template()]));
    let mut answer = json!({ "escape": escape, "warnings": typed.warnings() });
    let refusals = typed.refusals();
    if !refusals.is_empty() {
        answer["refusals"] = refusals.into();
    }
    Ok(answer)
}

/// Converts one pasted line to a name and a template. It fails for the syntax that a paste does not support.
fn convert_pasted_line(DotenvLine { name, pieces }: DotenvLine) -> Result<Value, Status> {
    // A line without `=` may be a part of a password, so the error does not quote it.
    let pieces = pieces.ok_or_else(|| invalid_argument("each line must have the form NAME=value"))?;
    check_name(name.as_bytes()).map_err(invalid_argument)?;

    let parts = pieces.into_iter().map(|piece| match piece {
        ValuePiece::Text(text) => Ok(Part::Literal(text)),
        ValuePiece::Reference(name, IfEmpty::Nothing) => Ok(Part::Reference {
            name,
            default: String::new(),
        }),
        ValuePiece::Reference(..) | ValuePiece::Command => Err(invalid_argument(format!(
            "{name} has a default or a command; write out its value, or put it in single quotes"
        ))),
    });
    let text: Text = parts.collect::<Result<_, _>>()?;

    let template = text.template();
    let looks_secret = is_secret_variable(&name, &text);
    Ok(
        json!({ "name": name, "template": template, "literal": text.as_literal(), "looks_secret": looks_secret }),
    )
}

/// Describes a variable for the page. A secret has no text.
pub(crate) fn describe_variable(stored: Stored) -> Value {
    let (template, literal) = match &stored {
        Stored::Plain(text) => (Some(text.template()), text.as_literal()),
        Stored::Secret { .. } => (None, None),
    };
    json!({
        "secret": stored.is_secret(),
        "empty": stored.is_empty(),
        "uses": stored.uses(),
        "template": template,
        "literal": literal,
    })
}
