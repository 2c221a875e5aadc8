//! Compares a new value with the one that it replaces, and warns of what would break its readers: another type, a
//! misspelt field, an invalid flag, or a reserved variable.

use std::collections::HashMap;

use cfgstore_client::paths::json;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::variables::{DOTENV_KEY, php};
use cfgstore_client::{Client, KeyDifference, Range, Transfer, Transferred};
use cfgstore_common::closest;
use cfgstore_documents::{Value, join_path};
use cfgstore_flags::Flag;
use cfgstore_promotion::is_flag;

use crate::clients::seals;
use crate::stderr;
use crate::value::{quoted, to_line};

const MAX_WARNINGS_PER_KEY: usize = 10;
const MAX_QUOTED_BYTES: usize = 40;
const TO_FLOAT: &str = "changes from an integer to a float, which a read of an integer refuses";
const NEW_FIELD: &str = "is a new field; did you mean";

/// The write of one key.
pub struct Write<'a> {
    pub key: &'a [u8],
    pub before: Option<&'a [u8]>,
    pub after: Option<&'a [u8]>,
    /// Whether the warnings must reveal nothing of the values, not even the names of their members.
    pub is_secret: bool,
    /// The key or path whose value was an argument. Only that value is ever quoted.
    pub argument: Option<&'a str>,
}

impl<'a> Write<'a> {
    /// `client` is the one that has decrypted the values.
    pub fn new(
        client: &Client,
        key: &'a [u8],
        before: Option<&'a [u8]>,
        after: Option<&'a [u8]>,
    ) -> Write<'a> {
        let is_secret = seals(client, key) || before.is_some_and(is_envelope);
        Write {
            key,
            before,
            after,
            is_secret,
            argument: None,
        }
    }

    pub fn of(client: &Client, change: &'a KeyDifference) -> Write<'a> {
        Write::new(
            client,
            &change.key,
            change.before.as_deref(),
            change.after.as_deref(),
        )
    }

    pub fn secret(self, is_secret: bool) -> Write<'a> {
        Write {
            is_secret: self.is_secret || is_secret,
            ..self
        }
    }

    pub fn warn(&self) {
        print(&self.warnings());
    }

    pub fn warnings(&self) -> Vec<String> {
        let [before, after] = [self.before, self.after].map(|value| value.filter(|it| !is_envelope(it)));
        let (key, Some(after)) = (to_line(self.key), after) else {
            return Vec::new();
        };
        if !before
            .into_iter()
            .chain([after])
            .any(|value| is_flag(self.key, value))
        {
            let types = self.type_changes(&key, before, Some(after));
            return [types, self.refused_variables(&key, before, after)].concat();
        }
        let variants = |value| json::find(value, b"variants");
        match Flag::compile(self.key, after).and_then(|flag| flag.check()) {
            Err(_) if self.is_secret => vec![format!("the new value of {key} is not a valid flag")],
            Err(invalid) => vec![format!(
                "the new value of {key} is not a valid flag: {}",
                to_line(invalid.to_string().as_bytes())
            )],
            // The operands of a rule change their types in ordinary edits.
            Ok(()) => self.type_changes(
                &format!("{key}.variants"),
                before.and_then(variants),
                variants(after),
            ),
        }
    }

    /// Reports only new problems, because `cfgstore.env_allow` may accept the stored names.
    fn refused_variables(&self, key: &str, before: Option<&[u8]>, after: &[u8]) -> Vec<String> {
        if self.key.rsplit(|&byte| byte == b'/').next() != Some(DOTENV_KEY) {
            return Vec::new();
        }
        let [old, new] = [before.unwrap_or(b"{}"), after].map(|value| php::problems(key, value, "*"));
        let hidden = "a new variable is reserved or invalid; `sudo cfgctl doctor` names it";
        new.iter()
            .filter(|problem| problem.name.is_some() && !old.contains(problem))
            .take(MAX_WARNINGS_PER_KEY)
            .map(|problem| {
                let result = match problem.fails_requests() {
                    true => "every PHP request fails",
                    false => "a variable is left out",
                };
                let cause = if self.is_secret { hidden } else { &problem.message };
                format!("if cfgstore.env lists {key}, {result}: {cause}")
            })
            .collect()
    }

    fn type_changes(&self, name: &str, before: Option<&[u8]>, after: Option<&[u8]>) -> Vec<String> {
        // Readers get binary data as a string.
        let decode = |value: Option<&[u8]>| Value::of_stored(String::from_utf8_lossy(value?).as_bytes()).ok();
        let mut warnings = Vec::new();
        if let Some(old) = decode(before)
            && let Some(new) = decode(after)
        {
            self.compare(name, &old, &new, &mut warnings);
        }
        if let Some(last) = warnings.get_mut(MAX_WARNINGS_PER_KEY) {
            *last = format!("more values in {name} change their type");
        }
        warnings.dedup();
        warnings
    }

    fn compare(&self, path: &str, old: &Value, new: &Value, warnings: &mut Vec<String>) {
        match (old, new) {
            _ if warnings.len() > MAX_WARNINGS_PER_KEY => {}
            (Value::Object(old), Value::Object(new)) => {
                let old: HashMap<_, _> = old.iter().map(|(name, value)| (name, value)).collect();
                for (name, new) in new {
                    if let Some(old) = old.get(name).filter(|old| **old != new) {
                        self.compare(&join_path(path, name), old, new, warnings);
                    } else if !self.is_secret
                        && !old.contains_key(name)
                        && let Some(field) = self.argument.filter(|it| *it == join_path(path, name))
                        && let Some(meant) = closest(name, old.keys().map(|it| it.as_str()))
                    {
                        warnings.push(format!("{} {NEW_FIELD} {meant:?}?", to_line(field.as_bytes())));
                    }
                }
            }
            // After an insertion or a removal, the items no longer correspond.
            (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
                for (index, (old, new)) in old
                    .iter()
                    .zip(new)
                    .enumerate()
                    .filter(|(_, (old, new))| old != new)
                {
                    self.compare(&format!("{path}.{index}"), old, new, warnings);
                }
            }
            _ if is_compatible(old, new) => {}
            _ => warnings.push(self.describe(path, old, new)),
        }
    }

    fn describe(&self, path: &str, old: &Value, new: &Value) -> String {
        let place = match self.is_secret {
            true => format!("a sealed value in {}", to_line(self.key)),
            false => to_line(path.as_bytes()),
        };
        if let (Value::Number(_), Value::Number(_)) = (old, new) {
            return format!("{place} {TO_FLOAT}");
        }
        let meant = spelling(old, new)
            .filter(|it| !self.is_secret && self.argument == Some(path) && it.len() <= MAX_QUOTED_BYTES);
        let advice = meant.as_deref().unwrap_or(match old {
            Value::Bool(_) => "true or false",
            Value::Number(_) if is_integer(old) => "only digits",
            Value::Number(_) => "it like 1.5, without quotes",
            Value::Array(_) => "a valid JSON list",
            Value::Object(_) => "a valid JSON object",
            Value::String(_) | Value::Null => "it in double quotes",
        });
        let (from, to) = (type_name(old), type_name(new));
        format!("{place} changes from {from} to {to}; to keep the type, write {advice}")
    }
}

/// A ratio that goes from 1 to 1.5 is an ordinary edit, and so is `hosts` beside `host`.
pub fn deserves_question(warning: &str) -> bool {
    !warning.ends_with(TO_FLOAT)
        && !warning.contains(NEW_FIELD)
        && !warning.ends_with(super::scheduled::IF_SAME_FIELD)
}

pub fn print(warnings: &[String]) {
    for warning in warnings {
        stderr::say(&format!("warning: {warning}"));
    }
}

/// Warns about the keys that `cp` or `mv` has replaced. A failed read only costs the warnings.
pub async fn warn_of_transfer(client: &Client, transfer: &Transfer, done: &Transferred) {
    if !done.keys.iter().any(|key| key.replaced) {
        return;
    }
    let mut values = HashMap::new();
    for name in [&transfer.source, &transfer.target] {
        let range = if transfer.is_prefix {
            Range::prefix(name)
        } else {
            Range::key(name)
        };
        if let Ok(found) = client
            .range(&range.revision(done.revision - i64::from(!transfer.dry_run)))
            .await
        {
            values.extend(found.kvs.into_iter().map(|kv| (kv.key, kv.value)));
        }
    }
    for key in &done.keys {
        let [before, after] = [&key.target, &key.source].map(|name| values.get(name).map(|value| &value[..]));
        Write::new(client, &key.target, before, after).warn();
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
        _ => type_name(old) == type_name(new),
    }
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
        (Value::String(_), _) => Some(quoted(format!("\"{text}\""))),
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
