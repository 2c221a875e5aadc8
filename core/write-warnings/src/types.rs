//! Finds values that change their type, and misspelt fields.
//!
//! Programs read a setting with a type, and fail if `8080` has become `"8080"`. So each changed field is compared with
//! its old value. A variable is always text, and is judged by what PHP and its frameworks make of that text. Variables
//! are either keys of their own, or the members of a "document of variables": a JSON object in a key such as
//! `/shop/env`.

use std::cell::LazyCell;

use cfgstore_common::closest_spelling;
use cfgstore_documents::{Value, join_path};

use crate::change::{Change, Field, members_by_name};
use crate::facts::StoreBeforeWrite;
use crate::likely_secrets::{contains_word, is_likely_secret, split_into_words};
use crate::value_type::{ValueType, declared_types};
use crate::warning::{Verdict, WarningKind};

const MAX_WARNINGS_PER_KEY: usize = 10;
/// A hint does not quote a longer value.
const MAX_QUOTED_BYTES: usize = 40;
/// A variable whose name ends in one of these words is text, even while it spells a number, as the version 1.9 does.
const LABEL_WORDS: &str =
    "build commit id name password prefix release revision sha tag user username version";
/// A text whose name ends in one of these words is a list, even while it has only one number.
const LIST_WORDS: &str = "codes ids list ports users";
/// What may follow the digits of a size or a duration.
const UNITS: &str = "d g gb h k kb m mb ms s";
/// Frameworks read these texts of a variable as their authors mean them, in place of a boolean or a number.
const UNAMBIGUOUS_TEXTS: [&str; 9] = [
    "true", "false", "1", "0", "", "null", "(true)", "(false)", "(null)",
];

/// A likely mistake in a field. Each `path` begins with the key.
pub(crate) enum TypeFinding {
    /// A typed read that accepts the old value refuses the new one.
    ChangedType(TypeChange),
    /// A string in a document of variables becomes a number or a boolean.
    UnquotedVariable(TypeChange),
    IntegerToFloat {
        path: String,
    },
    InfiniteNumber {
        path: String,
    },
    /// Text that was a number gets a comma.
    DecimalComma {
        path: String,
    },
    /// A variable that spelled a boolean becomes other text.
    NoLongerBoolean {
        path: String,
    },
    /// A variable that spelled a number becomes other text.
    NoLongerNumber {
        path: String,
        /// Only the application knows whether it understands a text such as `1G`.
        has_unit: bool,
    },
    /// A new field is named almost like the existing field `meant`.
    MisspeltField {
        path: String,
        meant: String,
    },
    /// Stands for all findings beyond the limit. It has the kind of the most serious one.
    LimitExceeded(WarningKind),
}

pub(crate) struct TypeChange {
    pub path: String,
    pub old: ValueType,
    pub new: ValueType,
    /// The command-line argument that would keep the old type, such as `'"8080"'` for a string. It is `None` if there
    /// is no evident one, or if the value must not be quoted.
    pub suggested_argument: Option<String>,
}

impl TypeFinding {
    pub fn kind(&self, change: &Change<'_>) -> WarningKind {
        match self {
            Self::ChangedType(_)
            | Self::DecimalComma { .. }
            | Self::NoLongerBoolean { .. }
            | Self::NoLongerNumber { .. }
                if change.write.is_undo =>
            {
                WarningKind::DeliberateType
            }
            Self::NoLongerNumber { has_unit: true, .. } => WarningKind::DeliberateType,
            // Null is never a typing error. It clears a setting, or removes it from a merge of layers.
            Self::ChangedType(changed)
                if change.write.is_type_deliberate || changed.new == ValueType::Null =>
            {
                WarningKind::DeliberateType
            }
            Self::ChangedType(_) => WarningKind::ChangedType,
            Self::UnquotedVariable(_) => WarningKind::UnquotedVariable,
            Self::IntegerToFloat { .. } => WarningKind::IntegerToFloat,
            Self::InfiniteNumber { .. } => WarningKind::InfiniteNumber,
            Self::DecimalComma { .. } | Self::NoLongerBoolean { .. } | Self::NoLongerNumber { .. } => {
                WarningKind::MisreadVariable
            }
            Self::MisspeltField { .. } => WarningKind::MisspeltField,
            Self::LimitExceeded(kind) => *kind,
        }
    }
}

/// Checks each changed field of a key that is no variable of an environment. Beyond [`MAX_WARNINGS_PER_KEY`], one
/// [`TypeFinding::LimitExceeded`] stands for the remaining findings.
pub(crate) fn check(change: &Change<'_>, store_state: &StoreBeforeWrite) -> Vec<TypeFinding> {
    // Of a feature flag, only the variants are checked. The operands of its rule change their types in ordinary edits.
    let checked_prefix = if change.is_flag() {
        join_path(&change.name, "variants")
    } else {
        String::new()
    };
    let schemas = LazyCell::new(|| store_state.schemas_of(&change.write.key));
    // An integer may become a float without a warning if a schema declares the field as a `number`.
    let allows_float = |field: &Field<'_>| {
        let path_in_document = field
            .path
            .strip_prefix(&change.name)
            .and_then(|rest| rest.strip_prefix('.'));
        matches!(field.new, Value::Number(_))
            && !is_infinite(field.new)
            && declared_types(&schemas, path_in_document.map(str::as_bytes))
                .is_some_and(|types| types.contains(&ValueType::Float))
    };

    let mut findings = Vec::new();
    // This is `None` until the limit is exceeded, and then the kind of the summarising finding.
    let mut kind_beyond_limit = None;
    // Variables that lose their quotes have a limit of their own. Their warning is mild, and must not displace others.
    let mut unquoted = Vec::new();
    change.visit(|field| {
        if !field.path.starts_with(&checked_prefix) {
            return;
        }

        let finding = match field.old {
            Some(old) if is_variable(change, field, old) => {
                let loses_quotes = matches!(old, Value::String(_)) && !is_compatible(old, field.new);
                if loses_quotes && unquoted.len() < MAX_WARNINGS_PER_KEY {
                    unquoted.push(TypeFinding::UnquotedVariable(new_type_change(change, field, old)));
                }
                check_variable_text(&field.path, old, field.new)
            }
            Some(Value::Number(_)) if allows_float(field) => None,
            _ => check_field(change, field),
        };
        match finding {
            Some(finding) if findings.len() < MAX_WARNINGS_PER_KEY => findings.push(finding),
            // Advice must not displace a refusal.
            Some(finding)
                if kind_beyond_limit.is_none() || finding.kind(change).verdict() == Verdict::Refuse =>
            {
                kind_beyond_limit = Some(finding.kind(change));
            }
            _ => {}
        }
    });

    findings.extend(kind_beyond_limit.map(TypeFinding::LimitExceeded));
    findings.extend(unquoted);
    findings
}

/// Checks a field that programs read with its type.
fn check_field(change: &Change<'_>, field: &Field<'_>) -> Option<TypeFinding> {
    let path = || field.path.clone();
    match (field.old, field.new) {
        (_, new) if is_infinite(new) => Some(TypeFinding::InfiniteNumber { path: path() }),
        (Some(old @ Value::Number(_)), new @ Value::Number(_)) if !is_compatible(old, new) => {
            Some(TypeFinding::IntegerToFloat { path: path() })
        }
        (Some(old), new) if !is_compatible(old, new) => {
            Some(TypeFinding::ChangedType(new_type_change(change, field, old)))
        }
        (Some(Value::String(old)), Value::String(new)) => check_decimal_comma(&field.path, old, new),
        _ => check_misspelt_member(change, field),
    }
}

/// Returns whether a field is a scalar in a document of variables, before and after the write. PHP gets such a field as
/// text whatever its JSON type. Only `getString()` and a dotenv export need it to be a string.
fn is_variable(change: &Change<'_>, field: &Field<'_>, old: &Value) -> bool {
    let is_scalar = |value: &Value| matches!(value, Value::String(_) | Value::Number(_) | Value::Bool(_));
    field.depth == 1 && change.is_variables_document() && is_scalar(old) && is_scalar(field.new)
}

/// Checks the write of a variable of an environment.
pub(crate) fn check_environment_variable(change: &Change<'_>) -> Option<TypeFinding> {
    let name = change.name.rsplit('/').next()?;
    // Frameworks take even a missing `APP_DEBUG` for a boolean, and a misspelt value shows secrets on error pages.
    let new = change.new.as_ref()?;
    let is_debug = name == "APP_DEBUG" && change.old.as_ref() != Some(new);
    let implied = is_debug.then(|| Value::String("false".into()));
    let old = implied.as_ref().or(change.old.as_ref())?;
    match (old, new) {
        (Value::String(_), Value::String(_)) => check_variable_text(name, old, new),
        _ => None,
    }
}

/// Finds a string that changes from a number to one with a comma, as from "0.05" to "0,07", which PHP casts to 0.
/// Numbers are strings in variables, and in documents that come from INI and properties files.
fn check_decimal_comma(path: &str, old: &str, new: &str) -> Option<TypeFinding> {
    let is_number = |text: &str| text.trim().parse::<f64>().is_ok();
    if name_ends_in(path, LIST_WORDS)
        || !is_number(old)
        || !new.contains(',')
        || !is_number(&new.replacen(',', "", 1))
    {
        return None;
    }
    Some(TypeFinding::DecimalComma {
        path: path.to_owned(),
    })
}

/// Finds a variable that stops being a boolean or a number. Frameworks take `flase` and `off` for true, and PHP casts
/// `3O` to 3.
fn check_variable_text(path: &str, old: &Value, new: &Value) -> Option<TypeFinding> {
    let [old, new] = [old, new].map(|value| match value {
        Value::String(text) => text.to_lowercase(),
        other => other.to_json(),
    });
    if let Some(finding) = check_decimal_comma(path, &old, &new) {
        return Some(finding);
    }
    if UNAMBIGUOUS_TEXTS.contains(&new.as_str()) {
        return None;
    }

    if matches!(old.as_str(), "true" | "false" | "(true)" | "(false)") {
        return Some(TypeFinding::NoLongerBoolean {
            path: path.to_owned(),
        });
    }
    // A longer number is more likely an id or a commit hash.
    let was_number = old.len() < 7 && old.parse::<f64>().is_ok();
    let is_text = name_ends_in(path, LABEL_WORDS) || name_ends_in(path, LIST_WORDS);
    if was_number && !is_text && new.parse::<f64>().is_err() {
        let unit = new.trim_start_matches(|character: char| character.is_ascii_digit());
        return Some(TypeFinding::NoLongerNumber {
            path: path.to_owned(),
            has_unit: unit.len() < new.len() && contains_word(UNITS, unit),
        });
    }
    None
}

/// Returns whether a name such as `app_version` stands for text, even while its value spells a number.
pub fn is_label(name: &str) -> bool {
    name_ends_in(name.rsplit(['/', '.']).next().unwrap_or(name), LABEL_WORDS)
}

fn name_ends_in(path: &str, words: &str) -> bool {
    split_into_words(path)
        .last()
        .is_some_and(|word| contains_word(words, word))
}

/// If the user has named a path that adds a member to this field, looks for an existing member with a similar name.
fn check_misspelt_member(change: &Change<'_>, field: &Field<'_>) -> Option<TypeFinding> {
    let named_path = change.write.argument.as_ref()?;
    if !named_path.starts_with(&field.path) {
        return None;
    }

    let old_members = members_by_name(field.old);
    let mut new_names = members_by_name(Some(field.new)).into_keys();
    let added = new_names
        .find(|name| !old_members.contains_key(name) && join_path(&field.path, name) == *named_path)?;
    let meant = closest_spelling(added, old_members.into_keys())?;
    Some(TypeFinding::MisspeltField {
        path: named_path.clone(),
        meant: meant.to_owned(),
    })
}

fn new_type_change(change: &Change<'_>, field: &Field<'_>, old: &Value) -> TypeChange {
    // A hint quotes only the value that the user has named, and never a possible secret.
    let may_quote = !change.is_secret
        && !change.is_secret_location
        && change.write.argument.as_ref() == Some(&field.path)
        && !is_likely_secret(field.name, old)
        && !is_likely_secret(field.name, field.new);
    let suggested_argument = if may_quote {
        argument_keeping_type(old, field.new).filter(|argument| argument.len() <= MAX_QUOTED_BYTES)
    } else {
        None
    };
    TypeChange {
        path: field.path.clone(),
        old: ValueType::of(old),
        new: ValueType::of(field.new),
        suggested_argument,
    }
}

/// Returns whether a typed read that accepts `old` also accepts `new`.
fn is_compatible(old: &Value, new: &Value) -> bool {
    match (old, new) {
        // Null stands for a setting that has no value yet.
        (Value::Null, _) => true,
        (Value::Number(_), Value::Number(_)) => is_integer(new) || !is_integer(old),
        // PHP writes an empty map as a list.
        (Value::Array(items), Value::Object(_)) | (Value::Object(_), Value::Array(items)) => items.is_empty(),
        _ => ValueType::of(old) == ValueType::of(new),
    }
}

fn is_infinite(value: &Value) -> bool {
    matches!(value, Value::Number(_)) && value.to_json().parse().is_ok_and(f64::is_infinite)
}

fn is_integer(number: &Value) -> bool {
    ValueType::of(number) == ValueType::Integer
}

/// Returns the shell argument that gives `new` the type of `old`, if that is evident.
fn argument_keeping_type(old: &Value, new: &Value) -> Option<String> {
    let text = match new {
        Value::String(text) => text.trim().to_owned(),
        Value::Array(_) | Value::Object(_) => return None,
        scalar => scalar.to_json(),
    };
    match (old, text.to_lowercase().as_str()) {
        (Value::String(_), _) => Some(format!("'\"{text}\"'")),
        (Value::Bool(_), "true" | "yes" | "on" | "1") => Some("true".to_owned()),
        (Value::Bool(_), "false" | "no" | "off" | "0") => Some("false".to_owned()),
        // A decimal comma becomes a point. But with three digits after it, as in 1,000, it may separate thousands.
        (Value::Number(_), _) if text.split_once(',').is_none_or(|(_, rest)| rest.len() != 3) => {
            let number = text.replace(',', ".");
            is_compatible(old, &Value::of_stored(number.as_bytes()).ok()?).then_some(number)
        }
        _ => None,
    }
}
