//! A condition of a feature flag as people write it, such as `country in DE,AT`.
//!
//! A flag stores its rule as JsonLogic. This file parses a typed condition, translates it into JsonLogic and back,
//! and warns of values that may not mean what their author thinks.
//!
//! ```text
//! country in DE,AT    {"in": [{"var": "country"}, ["DE", "AT"]]}
//! age >= 18           {">=": [{"var": ["age", "none"]}, 18]}
//! app version>= 2.10  {"sem_ver": [{"var": "app"}, ">=", "2.10"]}
//! ```
//!
//! An attribute is a property of the user for whom the flag is evaluated. flagd is the flag server whose format we use.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::context::TARGETING_KEY;
use crate::flag::MAX_DEFINITION_BYTES;
use crate::operand::{self, LIST_OPERATORS, Literal, is_keyword, split_first_word};
use crate::outcome::InvalidFlag;
use crate::value::quoted;
use crate::wording::{ConditionError, ConditionWarning, DefinitionError};

const ORDER_OPERATORS: [&str; 4] = ["<", "<=", ">", ">="];

/// A test of one attribute. Its `Display` text parses back to the same condition.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Condition {
    /// A name, or a path such as `user.plan`.
    pub attribute: String,
    /// Such as `=`, `not in` or `version>=`.
    pub operator: String,
    /// As it is typed, with its quotes. A list has commas.
    pub value: String,
}

/// Conditions that were typed with `and` between them.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// The conditions, each in the spelling in which a stored flag would give it back.
    pub all: Vec<Condition>,
    /// See [`Condition::warning`].
    pub warnings: Vec<String>,
}

fn invalid_condition(text: &str, cause: ConditionError) -> InvalidFlag {
    InvalidFlag::at("", format!("{}: {cause}", quoted(text)))
}

impl Condition {
    /// Refuses conditions whose rule would be too large, before that rule is built. `contains` repeats its attribute
    /// for each value, so a short request could otherwise build a huge rule.
    pub(crate) fn check_size(conditions: &[Condition]) -> Result<(), InvalidFlag> {
        let mut rule_bytes = 0;
        for condition in conditions {
            if condition.operator.ends_with("contains") {
                let bytes_per_value =
                    condition.attribute.len() + r#"{"in":["",{"merge":[{"var":""},[]]}]}"#.len();
                rule_bytes += bytes_per_value * condition.value.split(',').count();
            }
        }

        if rule_bytes > MAX_DEFINITION_BYTES {
            return Err(InvalidFlag::at("", DefinitionError::TooManyContainsValues));
        }
        Ok(())
    }

    /// Returns the condition as JsonLogic. It uses only flagd's operators, so that readers of every version can
    /// evaluate the rule.
    pub(crate) fn to_rule(&self) -> Result<Json, InvalidFlag> {
        let invalid = |cause: ConditionError| invalid_condition(&self.to_string(), cause);
        let attribute = self.attribute.trim();
        let operator = self.operator.as_str();
        if attribute.is_empty() {
            return Err(invalid(ConditionError::Malformed));
        }
        Condition::check_size(std::slice::from_ref(self))?;

        let (items, rest) =
            operand::parse_values(&self.value, LIST_OPERATORS.contains(&operator)).map_err(invalid)?;
        // There must be at least one item, and no text after the last.
        let ([first, ..], "") = (&items[..], rest.trim()) else {
            return Err(invalid(ConditionError::TextAfterValue));
        };

        let var = json!({ "var": attribute });
        Ok(match operator {
            // Each equality has a loose and a strict operator in JsonLogic, and `equality_rule` picks one.
            "=" | "==" => equality_rule(["==", "==="], attribute, first),
            "!=" => equality_rule(["!=", "!=="], attribute, first),
            "in" => in_rule(var, &items),
            "not in" => json!({ "!": [in_rule(var, &items)] }),
            "contains" => contains_rule(&var, &items),
            "not contains" => json!({ "!": [contains_rule(&var, &items)] }),
            "starts_with" | "ends_with" => json!({ operator: [var, first.text] }),
            _ if ORDER_OPERATORS.contains(&operator) => {
                let number = first
                    .number()
                    .ok_or_else(|| invalid(ConditionError::NotANumber))?;
                // JsonLogic would take a missing attribute for 0. The default "none" is not a number, so the comparison
                // is false.
                json!({ operator: [{ "var": [attribute, "none"] }, number] })
            }
            _ => match operator.strip_prefix("version") {
                Some(comparison) => json!({ "sem_ver": [var, comparison, first.text] }),
                None => return Err(invalid(ConditionError::Malformed)),
            },
        })
    }

    /// Converts a rule back into a condition, as the inverse of [`Condition::to_rule`]. A rule that somebody wrote by
    /// hand may only resemble a condition, so the caller must check that the result has the same rule. The header of
    /// this file has examples of the shapes that are matched.
    pub(crate) fn guess_from_rule(rule: &Json) -> Option<Condition> {
        let (name, arguments) = rule.as_object()?.iter().next()?;
        // A rule that compares the attribute as a text wraps it in `cat`.
        let inside_cat = arguments[0].pointer("/cat/0");
        let compares_text = inside_cat.is_some();
        let mut var = &inside_cat.unwrap_or(&arguments[0])["var"];
        // This writes values with commas. With `may_be_number`, a text such as "18" needs no quotes, because the rule
        // treats it like the number.
        let list = |items: &mut dyn Iterator<Item = &Json>, may_be_number| {
            let texts = items.filter_map(Json::as_str);
            Vec::from_iter(texts.map(|text| operand::format_value(text, may_be_number))).join(",")
        };

        let (operator, value) = match (name.as_str(), &arguments[1]) {
            ("!", _) => {
                let mut negated = Condition::guess_from_rule(&arguments[0])?;
                negated.operator.insert_str(0, "not ");
                return Some(negated);
            }
            // `contains` has one test for each value, and each test names the attribute.
            ("or", _) => {
                var = &arguments[0]["in"][1]["merge"][0]["var"];
                let mut items = arguments.as_array()?.iter().map(|test| &test["in"][0]);
                ("contains".to_owned(), list(&mut items, true))
            }
            ("in", Json::Array(items)) => ("in".to_owned(), list(&mut items.iter(), compares_text)),
            ("sem_ver", Json::String(comparison)) => (
                format!("version{comparison}"),
                operand::format_value(arguments[2].as_str()?, true),
            ),
            (name, value) => {
                let operator = match name {
                    "==" | "===" => "=",
                    "!==" => "!=",
                    other => other,
                };
                let text = value
                    .as_str()
                    .map(|text| operand::format_value(text, compares_text));
                (operator.to_owned(), text.unwrap_or_else(|| value.to_string()))
            }
        };

        // A `var` with a default is a list, which begins with the name.
        let attribute = var.get(0).unwrap_or(var).as_str()?;
        Some(Condition {
            attribute: attribute.to_owned(),
            operator,
            value,
        })
    }

    /// Returns a newly typed condition in its canonical spelling, which it would have after being stored and read back.
    pub(crate) fn normalized(mut self) -> Result<Condition, InvalidFlag> {
        // As numbers, the versions 2.1 and 2.10 are equal. So `app_version = 2.10` gets quotes around its value, and
        // `app_version >= 2.10` is refused. `to_rule` still allows the number, so that stored rules stay editable.
        if self.compares_version_with_decimal() {
            if !ORDER_OPERATORS.contains(&&*self.operator) {
                self.value = Json::from(self.value.trim()).to_string();
            } else if self.attribute.contains("version") {
                // Only the lower-case word is refused. A name such as `appVersion` only gets a warning, because
                // existing scripts rely on it.
                return Err(invalid_condition(&self.to_string(), ConditionError::NotANumber));
            }
        }
        Ok(Condition::guess_from_rule(&self.to_rule()?).unwrap_or(self))
    }

    /// Returns whether the attribute's name suggests a version, and the value is one number such as 2.10.
    fn compares_version_with_decimal(&self) -> bool {
        let is_decimal =
            serde_json::from_str(&self.value).is_ok_and(|number: serde_json::Number| number.is_f64());
        if !is_decimal || LIST_OPERATORS.contains(&&*self.operator) {
            return false;
        }
        // The word "conversion" contains "version" by accident.
        let name = self.attribute.to_lowercase().replace("conversion", "");
        name.contains("version")
    }

    /// Warns of a typed value with a second reading, such as 2.10, which is right for a price and wrong for a version.
    pub fn warning(&self) -> Option<String> {
        let operator = self.operator.as_str();
        let value = self.value.trim();
        let is_list = LIST_OPERATORS.contains(&operator);
        let (items, _) = operand::parse_values(value, is_list).ok()?;

        if let Some(text) = operand::find_ambiguous_value(&items, is_list) {
            return Some(ConditionWarning::TakenAsOneString { text }.into());
        }
        if operator.ends_with("contains") && value.starts_with(['@', '.', '/']) {
            return Some(ConditionWarning::ContainsComparesWholeItems.into());
        }

        // The last check is for a decimal number that may be meant as a version.
        let number = value.parse::<f64>().ok()?;
        let (_, decimals) = value.split_once('.')?;
        // As a number, 2.10 becomes 2.1, which would be another version. The zero of 2.0 does no harm.
        let loses_zero = decimals.ends_with('0') && !decimals.starts_with('0');
        let is_doubtful = match operator {
            "=" | "==" | "!=" => loses_zero && !self.compares_version_with_decimal(),
            _ => ORDER_OPERATORS.contains(&operator) && (loses_zero || self.compares_version_with_decimal()),
        };
        if !is_doubtful {
            return None;
        }
        let operator = operator.replace("==", "=");
        Some(
            ConditionWarning::NumberMayBeVersion {
                value,
                number,
                operator: &operator,
            }
            .into(),
        )
    }

    /// Parses the first condition of a text, and also returns the text after it.
    fn parse_first(text: &str) -> Result<(Condition, &str), InvalidFlag> {
        let (attribute, rest) = match (operand::split_quoted_string(text), split_first_word(text)) {
            (Some((quoted_name, rest)), _) => (quoted_name, rest),
            (None, (name, rest)) if !name.starts_with(['(', '!']) && !name.contains("->") => {
                (name.to_owned(), rest)
            }
            _ => return Err(invalid_condition(text, ConditionError::Malformed)),
        };

        let (operator, value) = match split_first_word(rest) {
            (not, rest) if is_keyword(not, &["not"]) => {
                let (negated, value) = split_first_word(rest);
                (format!("not {negated}"), value)
            }
            (operator, rest) => (operator.to_owned(), rest),
        };
        if value.is_empty() {
            return Err(invalid_condition(text, ConditionError::Malformed));
        }
        let operator = operator.to_ascii_lowercase();

        // The value is kept as it was typed, so it is parsed here only to find its end.
        let (_, rest) = operand::parse_values(value, LIST_OPERATORS.contains(&&*operator))
            .map_err(|cause| invalid_condition(text, cause))?;
        let value = value[..value.len() - rest.len()].trim().to_owned();
        let condition = Condition {
            attribute,
            operator,
            value,
        };
        Ok((condition, rest))
    }
}

/// Returns whether an attribute needs no quotes. One such as `count(roles)` needs them, because it looks like an
/// expression.
fn is_plain_attribute(text: &str) -> bool {
    let is_syntax = |letter| "$()[]{}=<>!&|,+*%'\"`‘“„".contains(letter);
    !text.strip_prefix('$').unwrap_or(text).contains(is_syntax)
}

/// Returns the rule for `=` or `!=`. `loose` is JsonLogic's operator that converts types, and `strict` the one that
/// does not.
fn equality_rule([loose, strict]: [&str; 2], attribute: &str, value: &Literal) -> Json {
    let var = json!({ "var": attribute });
    let text = &value.text;
    // A whole number with more than 15 digits may not fit in a float, so it counts as an id too.
    let is_id = attribute == TARGETING_KEY || (text.len() > 15 && !text.contains('.'));
    match value.scalar() {
        Some(Json::Null) => json!({ strict: [var, null] }),
        // An id is compared as a text, because JsonLogic would compare it as a float, which loses digits.
        Some(Json::Number(_)) if is_id => {
            json!({ strict: [{ "cat": [var] }, text] })
        }
        Some(scalar) => json!({ loose: [var, scalar] }),
        None => json!({ loose: [var, text] }),
    }
}

/// Returns the rule that the attribute is one of the items.
fn in_rule(var: Json, items: &[Literal]) -> Json {
    // `in` compares types, and programs hold an id as a number or as a text. `cat` turns either into a text.
    let is_number = |item: &Literal| item.text.parse::<i64>().is_ok() || item.number().is_some();
    let var = if items.iter().any(is_number) {
        json!({ "cat": [var] })
    } else {
        var
    };
    json!({ "in": [var, Vec::from_iter(items.iter().map(|item| &item.text))] })
}

/// Returns the rule that the attribute, which is a list, has one of the items.
fn contains_rule(var: &Json, items: &[Literal]) -> Json {
    // A rule cannot convert the items of a list, so it looks for a number in both types.
    let spellings = items.iter().flat_map(|Literal { text, .. }| {
        let number = text
            .parse::<serde_json::Number>()
            .ok()
            .filter(|number| number.to_string() == *text);
        std::iter::once(json!(text)).chain(number.map(Json::Number))
    });
    // `merge` wraps an attribute that is a single string in a list. Without it, `in` would search for a substring, and
    // find "admin" inside "nonadmin".
    json!({ "or": Vec::from_iter(spellings.map(|item| json!({ "in": [item, { "merge": [var, []] }] }))) })
}

impl FromStr for Conditions {
    type Err = InvalidFlag;

    fn from_str(mut text: &str) -> Result<Conditions, InvalidFlag> {
        let mut conditions = Conditions::default();
        loop {
            let (typed, rest) = Condition::parse_first(text.trim())?;

            let name = &typed.attribute;
            let (first_word, _) = split_first_word(text);
            let is_unquoted = first_word == name;
            let looks_like_variable = name.starts_with('$') && !name.starts_with("$flagd.");
            if is_unquoted && (!is_plain_attribute(name) || looks_like_variable) {
                conditions
                    .warnings
                    .push(ConditionWarning::TakenAsAttributeName { name }.into());
            }
            conditions.warnings.extend(typed.warning());
            conditions.all.push(typed.normalized()?);

            match split_first_word(rest) {
                ("", _) => return Ok(conditions),
                (conjunction, next) if is_keyword(conjunction, &["and", "&&"]) => text = next,
                _ => {
                    return Err(invalid_condition(rest.trim(), ConditionError::MissingAnd));
                }
            }
        }
    }
}

impl FromStr for Condition {
    type Err = InvalidFlag;

    fn from_str(text: &str) -> Result<Condition, InvalidFlag> {
        match Condition::parse_first(text.trim())? {
            (typed, "") => typed.normalized(),
            _ => Err(invalid_condition(text, ConditionError::SeveralConditions)),
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Condition {
            attribute,
            operator,
            value,
        } = self;
        if operand::is_printable_word(attribute) && is_plain_attribute(attribute) {
            write!(f, "{attribute} {operator} {value}")
        } else {
            write!(f, "{} {operator} {value}", json!(attribute))
        }
    }
}
