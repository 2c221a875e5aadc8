//! Values that change their type, and misspelt fields.

use std::cell::LazyCell;

use cfgstore_client::paths::path::segments;
use cfgstore_common::closest;
use cfgstore_documents::{Value, join_path};
use serde_json::Value as Json;

use crate::change::{Change, Field, members};
use crate::facts::Facts;
use crate::warning::{Kind, Warning};

const MAX_WARNINGS_PER_KEY: usize = 10;
const MAX_QUOTED_BYTES: usize = 40;

pub(crate) fn check(change: &Change<'_>, facts: &Facts) -> Vec<Warning> {
    // The operands of a flag's rule change their types in ordinary edits.
    let scope = if change.is_flag() {
        join_path(&change.name, "variants")
    } else {
        String::new()
    };
    let is_text = |value: &Value| matches!(value, Value::String(_) | Value::Number(_) | Value::Bool(_));
    let schemas = LazyCell::new(|| {
        let bound = facts.schemas.iter().filter(|it| it.0.matches(&change.write.key));
        Vec::<Json>::from_iter(bound.filter_map(|it| serde_json::from_slice(&it.1).ok()))
    });
    let allows_float = |field: &Field<'_>| {
        let path = field
            .path
            .strip_prefix(&change.name)
            .and_then(|it| it.strip_prefix('.'));
        matches!(field.new, Value::Number(_))
            && !is_infinite(field.new)
            && schemas.iter().any(|it| declares_number(it, path))
    };
    // A variable arrives as text, whatever its type here. Only `getString()` and a dotenv export need a string.
    let is_variable = |field: &Field<'_>, old: &Value| {
        field.depth == 1 && change.has_variables() && is_text(old) && is_text(field.new)
    };
    let mut warnings = Vec::<Warning>::new();
    // These have their own limit, so that they displace no warning that asks or that `--strict` refuses.
    let mut unquoted = Vec::new();
    change.visit(|field| match field.old {
        _ if !field.path.starts_with(&scope) => {}
        // The last warning stands for the rest, and its kind decides whether the user is asked.
        old if warnings.len() > MAX_WARNINGS_PER_KEY => {
            if old.is_some_and(|old| {
                !(is_variable(field, old) || is_compatible(old, field.new) || allows_float(field))
            }) {
                warnings[MAX_WARNINGS_PER_KEY].kind = Kind::ChangedType;
            }
        }
        Some(old) if is_variable(field, old) => {
            warnings.extend(changed_variable(change, &field.path, old, field.new));
            if matches!(old, Value::String(_))
                && !is_compatible(old, field.new)
                && unquoted.len() < MAX_WARNINGS_PER_KEY
            {
                unquoted.push(Warning {
                    kind: Kind::UnquotedVariable,
                    ..changed_type(change, field, old)
                });
            }
        }
        Some(Value::Number(_)) if allows_float(field) => {}
        Some(old) if !is_compatible(old, field.new) => warnings.push(changed_type(change, field, old)),
        Some(Value::String(old)) => {
            if let Value::String(new) = field.new {
                warnings.extend(decimal_comma(change, &field.path, old, new));
            }
        }
        _ if is_infinite(field.new) => {
            let cause = format!(
                "{} is too large for a number, so programs read infinity",
                change.place(&field.path)
            );
            warnings.push(
                change
                    .warning(Kind::InfiniteNumber, cause)
                    .with_hint("write text in double quotes"),
            );
        }
        _ => warnings.extend(misspelt_member(change, field)),
    });
    if let Some(last) = warnings.get_mut(MAX_WARNINGS_PER_KEY) {
        let verdict = match last.kind {
            Kind::ChangedType => "change their type",
            _ => "may be mistakes",
        };
        *last = change.warning(last.kind, format!("more values in {} {verdict}", change.name));
    }
    warnings.extend(unquoted);
    warnings
}

/// Programs expect a float where the schema says `number`. A field within alternatives is not found, and keeps its warning.
fn declares_number<'a>(root: &'a Json, path: Option<&str>) -> bool {
    let resolve = |it: &'a Json| {
        it["$ref"]
            .as_str()
            .and_then(|to| root.pointer(to.strip_prefix('#')?))
            .unwrap_or(it)
    };
    let names = path.into_iter().flat_map(|it| segments(it.as_bytes()));
    let field = names.fold(resolve(root), |parent, name| {
        let named = parent["properties"].get(&*String::from_utf8_lossy(&name));
        resolve(
            named
                .or(parent.get("items"))
                .unwrap_or(&parent["additionalProperties"]),
        )
    });
    field["type"] == "number"
        || field["type"]
            .as_array()
            .is_some_and(|it| it.contains(&"number".into()))
}

pub(crate) fn declared_variable(change: &Change<'_>) -> Option<Warning> {
    let name = change.name.rsplit('/').next()?;
    // Frameworks take a missing one for a boolean, and its misspelling shows secrets on error pages.
    let implied = (name == "APP_DEBUG").then(|| Value::String("false".into()));
    match (change.old.as_ref().or(implied.as_ref())?, change.new.as_ref()?) {
        (old @ Value::String(_), new @ Value::String(_)) => changed_variable(change, name, old, new),
        _ => None,
    }
}

/// PHP casts `0,07` to 0. Numbers are also text in documents from INI and properties files.
fn decimal_comma(change: &Change<'_>, path: &str, old: &str, new: &str) -> Option<Warning> {
    let is_number = |text: &str| text.trim().parse::<f64>().is_ok();
    if !is_number(old) || !new.contains(',') || !is_number(&new.replacen(',', "", 1)) {
        return None;
    }
    let cause = format!(
        "{} changes from a number to text with a comma, at which PHP cuts a number off",
        change.place(path)
    );
    let hint = "write it with a decimal point and without separators, like 1234.5";
    Some(change.warning(Kind::MisreadVariable, cause).with_hint(hint))
}

/// Frameworks take `flase` and `off` for true, and PHP casts `3O` to 3.
fn changed_variable(change: &Change<'_>, path: &str, old: &Value, new: &Value) -> Option<Warning> {
    let [old, new] = [old, new].map(|value| match value {
        Value::String(text) => text.to_lowercase(),
        other => other.to_json(),
    });
    if let Some(warning) = decimal_comma(change, path, &old, &new) {
        return Some(warning);
    }
    let is_boolean = |text: &str| ["true", "false", "1", "0", ""].contains(&text);
    // A longer one is rather an id or a commit hash.
    let is_number = |text: &str| text.len() < 7 && text.parse::<f64>().is_ok();
    let (was, advice) = match old.as_str() {
        _ if is_boolean(&new) => return None,
        "true" | "false" => ("a boolean", "true or false"),
        _ if is_number(&old) && new.parse::<f64>().is_err() => ("a number", "it like 1.5"),
        _ => return None,
    };
    let cause = format!("{} changes from {was} to other text", change.place(path));
    Some(
        change
            .warning(Kind::MisreadVariable, cause)
            .with_hint(format!("to keep the type, write {advice}")),
    )
}

fn misspelt_member(change: &Change<'_>, field: &Field<'_>) -> Option<Warning> {
    let path = change
        .write
        .argument
        .as_ref()
        .filter(|it| it.starts_with(&field.path))?;
    let old = members(field.old);
    let name = (members(Some(field.new)).into_keys())
        .find(|name| !old.contains_key(name) && join_path(&field.path, name) == *path)?;
    let meant = closest(name, old.into_keys())?;
    let hint = match change.is_secret {
        true => "check its spelling, because the secret has a similar one".to_owned(),
        false => format!("did you mean {meant:?}?"),
    };
    Some(
        change
            .warning(
                Kind::MisspeltField,
                format!("{} is a new field", change.place(path)),
            )
            .with_hint(hint),
    )
}

fn changed_type(change: &Change<'_>, field: &Field<'_>, old: &Value) -> Warning {
    let (place, new) = (change.place(&field.path), field.new);
    if let (Value::Number(_), Value::Number(_)) = (old, new) {
        let cause = format!("{place} changes from an integer to a float, which a read of an integer refuses");
        return change.warning(Kind::IntegerToFloat, cause);
    }
    let may_quote = !change.is_secret
        && !change.is_place_for_secrets
        && change.write.argument.as_ref() == Some(&field.path)
        && ![old, new]
            .iter()
            .any(|it| crate::likely_secrets::is_likely(field.name, it));
    let meant = spelling(old, new).filter(|it| may_quote && it.len() <= MAX_QUOTED_BYTES);
    let advice = meant.as_deref().unwrap_or(match old {
        Value::Bool(_) => "true or false",
        Value::Number(_) if is_integer(old) => "only digits",
        Value::Number(_) => "it like 1.5, without quotes",
        Value::Array(_) => "a valid JSON list",
        Value::Object(_) => "a valid JSON object",
        Value::String(_) | Value::Null => "it in double quotes",
    });
    let cause = format!("{place} changes from {} to {}", type_name(old), type_name(new));
    change
        .warning(Kind::ChangedType, cause)
        .with_hint(format!("to keep the type, write {advice}"))
}

/// Returns whether a typed read that accepts `old` also accepts `new`.
fn is_compatible(old: &Value, new: &Value) -> bool {
    match (old, new) {
        // Null stands for a setting that has no value yet.
        (Value::Null, _) => true,
        (Value::Number(_), Value::Number(_)) => is_integer(new) || !is_integer(old),
        // PHP writes an empty map as a list.
        (Value::Array(items), Value::Object(_)) | (Value::Object(_), Value::Array(items)) => items.is_empty(),
        _ => type_name(old) == type_name(new),
    }
}

fn is_infinite(value: &Value) -> bool {
    matches!(value, Value::Number(_)) && value.to_json().parse().is_ok_and(f64::is_infinite)
}

fn is_integer(number: &Value) -> bool {
    number.to_json().parse::<i64>().is_ok()
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    }
}

/// Returns the shell argument that gives `new` the type of `old`, if that is evident.
fn spelling(old: &Value, new: &Value) -> Option<String> {
    let text = match new {
        Value::String(text) => text.trim().to_owned(),
        Value::Array(_) | Value::Object(_) => return None,
        scalar => scalar.to_json(),
    };
    match (old, text.to_lowercase().as_str()) {
        (Value::String(_), _) => Some(format!("'\"{text}\"'")),
        (Value::Bool(_), "true" | "yes" | "on" | "1") => Some("true".to_owned()),
        (Value::Bool(_), "false" | "no" | "off" | "0") => Some("false".to_owned()),
        // The comma of 1,000 may separate thousands.
        (Value::Number(_), _) if text.split_once(',').is_none_or(|(_, rest)| rest.len() != 3) => {
            let number = text.replace(',', ".");
            is_compatible(old, &Value::of_stored(number.as_bytes()).ok()?).then_some(number)
        }
        _ => None,
    }
}
