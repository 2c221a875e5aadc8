//! A condition as people write it, such as `country in DE,AT`, and its JsonLogic.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::context::TARGETING_KEY;
use crate::outcome::Invalid;
use crate::value::quoted;

const EXPECTED: &str = "expected ATTRIBUTE OPERATOR VALUE with spaces between them, such as 'country = DE'; the \
    operators are =, !=, <, <=, >, >=, in, starts_with, ends_with, and version>= and the like";

/// A test of one attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// A name, or a path such as `user.plan`.
    pub attribute: String,
    /// Such as `=`, `in` or `version>=`.
    pub operator: String,
    /// A list for `in` has commas.
    pub value: String,
}

impl Condition {
    pub(crate) fn to_rule(&self) -> Result<Json, Invalid> {
        let invalid = |cause| Invalid::at("", format!("{}: {cause}", quoted(&self.to_string())));
        let (attribute, operator, value) = (self.attribute.trim(), &*self.operator, self.value.trim());
        let (var, scalar) = (json!({ "var": attribute }), scalar(value));
        // An id is a text, and JsonLogic would compare it as a float.
        let is_id =
            scalar.is_number() && (attribute == TARGETING_KEY || value.len() > 15 && !value.contains('.'));
        let is_several = scalar == value && [",", " and ", " or "].iter().any(|joint| value.contains(joint));
        Ok(match operator {
            _ if attribute.is_empty() || value.is_empty() => return Err(invalid(EXPECTED)),
            "=" | "==" | "!=" | "starts_with" | "ends_with" if is_several => {
                return Err(invalid(
                    "expected one value; use `in`, a further condition, or double quotes",
                ));
            }
            "=" | "==" if is_id => json!({ "===": [{ "cat": [var] }, value] }),
            "!=" if is_id => json!({ "!==": [{ "cat": [var] }, value] }),
            "=" | "==" => json!({ "==": [var, scalar] }),
            "!=" => json!({ "!=": [var, scalar] }),
            // JsonLogic would take a missing attribute for 0.
            "<" | "<=" | ">" | ">="
                if scalar.is_number() && !(attribute.contains("version") && scalar.is_f64()) =>
            {
                json!({ operator: [{ "var": [attribute, "none"] }, scalar] })
            }
            "<" | "<=" | ">" | ">=" => {
                return Err(invalid(
                    "expected a number; to compare versions, write version>= and the like",
                ));
            }
            "in" => {
                let items = Vec::from_iter(value.split(',').map(str::trim));
                if value.contains('"')
                    || items
                        .iter()
                        .any(|item| ["", "true", "false", "null"].contains(item))
                {
                    return Err(invalid(
                        "expected texts or numbers with commas between them, and no quotes",
                    ));
                }
                // `in` compares types, and programs hold an id as a number or as a text.
                let has_number = items.iter().any(|item| item.parse::<i64>().is_ok());
                json!({ "in": [if has_number { json!({ "cat": [var] }) } else { var }, items] })
            }
            "starts_with" | "ends_with" => json!({ operator: [var, text(value)] }),
            _ => match operator.strip_prefix("version") {
                Some(comparison) => json!({ "sem_ver": [var, comparison, value] }),
                None => return Err(invalid(EXPECTED)),
            },
        })
    }

    /// Returns the condition that may have this rule. The caller must compare the two.
    pub(crate) fn guess(rule: &Json) -> Option<Condition> {
        let (name, arguments) = rule.as_object()?.iter().next()?;
        let var = &arguments[0].pointer("/cat/0").unwrap_or(&arguments[0])["var"];
        let written = |value: &Json| match value.as_str() {
            Some(text) if scalar(text) == *value && text.chars().all(is_plain) && !text.is_empty() => {
                text.to_owned()
            }
            _ => value.to_string(),
        };
        let (operator, value) = match (name.as_str(), &arguments[1]) {
            ("===", Json::String(id)) => ("=".to_owned(), id.clone()),
            ("!==", Json::String(id)) => ("!=".to_owned(), id.clone()),
            ("==", value) => ("=".to_owned(), written(value)),
            ("in", Json::Array(items)) => {
                let items = items.iter().map(Json::as_str).collect::<Option<Vec<_>>>()?;
                ("in".to_owned(), items.join(","))
            }
            ("sem_ver", Json::String(comparison)) => {
                (format!("version{comparison}"), arguments[2].as_str()?.into())
            }
            (name, value) => (name.to_owned(), written(value)),
        };
        Some(Condition {
            attribute: var.get(0).unwrap_or(var).as_str()?.to_owned(),
            operator,
            value,
        })
    }
}

/// Numbers, booleans and quoted texts are JSON, and all else is a text.
fn scalar(value: &str) -> Json {
    let is_scalar = !value.starts_with(['[', '{']) && value != "null";
    let parsed = is_scalar.then(|| serde_json::from_str(value).ok());
    parsed.flatten().unwrap_or_else(|| value.into())
}

fn is_plain(letter: char) -> bool {
    !letter.is_whitespace() && letter != ','
}

fn text(value: &str) -> String {
    scalar(value).as_str().unwrap_or(value).to_owned()
}

impl FromStr for Condition {
    type Err = Invalid;

    /// Returns the condition as a stored flag would give it back, so that the two are equal.
    fn from_str(text: &str) -> Result<Condition, Invalid> {
        let (attribute, rest) = text.trim().split_once(' ').unwrap_or((text, ""));
        let (operator, value) = rest.trim().split_once(' ').unwrap_or((rest, ""));
        let [attribute, operator, value] = [attribute, operator, value].map(str::to_owned);
        let typed = Condition {
            attribute,
            operator,
            value,
        };
        Ok(Condition::guess(&typed.to_rule()?).unwrap_or(typed))
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(format!("{} {} {}", self.attribute, self.operator, self.value).trim())
    }
}
