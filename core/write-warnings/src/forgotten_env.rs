//! Finds `cfgctl set shop/prod NAME=value` where `cfgctl env set` was meant.

use cfgstore_client::environment::{Name, check_name};
use cfgstore_client::seal::is_envelope;
use cfgstore_client::shell_word;
use cfgstore_documents::Value;

use crate::change::{Change, Write, document};
use crate::facts::Facts;
use crate::warning::{Kind, Warning};

/// A text that looks like an argument of `env set`, or like the file of `env import`.
struct Variables<'a> {
    first_name: &'a str,
    /// Without a value, `env set` would ask for one.
    has_value: bool,
    /// Whether further lines have variables too.
    is_file: bool,
}

/// Returns the environment that the user may have meant with the key of a text.
fn meant_environment(write: &Write) -> Option<Name> {
    let is_document = matches!(write.value.as_deref()?.trim_ascii_start(), [b'{' | b'[', ..]);
    if is_document || write.argument.is_none() || write.is_from_store || write.is_variable {
        return None;
    }
    let key = str::from_utf8(&write.key).ok()?;
    let folder = key.strip_suffix('/').unwrap_or(key);
    folder.strip_suffix("/env").unwrap_or(key).parse().ok()
}

/// Like [`meant_environment`], unless the value rules a warning out. An ordinary write then needs no further read.
pub(crate) fn environment_to_read(write: &Write) -> Option<Name> {
    let environment = meant_environment(write)?;
    let value = write.value.as_deref()?;
    if !is_envelope(value) {
        variables_in(document(value).as_ref())?;
    }
    Some(environment)
}

pub(crate) fn check(change: &Change<'_>, facts: &Facts) -> Option<Warning> {
    let environment = meant_environment(change.write)?;
    let variables = variables_in(change.new.as_ref())?;
    if !facts.is_declared(&environment) && !variables.suggest_new_environment(&change.name) {
        return None;
    }

    let cause = format!(
        "this changes no variable of the environment {environment}, because it stores the text{} in the key {}",
        if change.is_secret { "" } else { " unencrypted" },
        change.name
    );
    let command = if variables.is_file {
        format!("cfgctl env import {environment} FILE")
    } else if change.is_secret {
        format!("cfgctl env set {environment} NAME")
    } else {
        format!("cfgctl env set {environment} {}", variables.first_name)
    };
    let hint = format!(
        "if you meant a variable, run `{command}`, and {}",
        removal(change, facts)
    );
    Some(change.warning(Kind::ForgottenEnv, cause).with_hint(hint))
}

/// Says how to undo the write, without destroying a value that the key had before.
fn removal(change: &Change<'_>, facts: &Facts) -> String {
    if facts.is_change_set {
        return "drop this proposal with `cfgctl change discard ID`".to_owned();
    }
    let key = shell_word(&change.name);
    let undo = match facts.stored.get(&change.write.key) {
        Some(old) if variables_in(change.old.as_ref()).is_none() => {
            format!(
                "restore the key with `cfgctl rollback {key} --to {}`",
                old.mod_revision
            )
        }
        _ => format!("remove the stray key with `cfgctl del {key}`"),
    };
    format!("{undo}. After that, `cfgctl redact {key}` removes a secret from the history")
}

fn variables_in(value: Option<&Value>) -> Option<Variables<'_>> {
    let Value::String(text) = value? else {
        return None;
    };
    let mut lines = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    let first = lines.next()?;
    let first = first.strip_prefix("export ").unwrap_or(first);

    let (name, has_value) = match first.split_once('=') {
        // Base64 ends with its padding.
        Some((_, rest)) if rest.starts_with('=') && rest.bytes().all(|byte| byte == b'=') => return None,
        Some((name, _)) => (name, true),
        None if first == text && is_upper_case(first) => (first, false),
        None => return None,
    };
    Some(Variables {
        first_name: check_name(name.as_bytes()).ok()?,
        has_value,
        is_file: lines.any(|line| line.contains('=')),
    })
}

impl Variables<'_> {
    /// `env set` also creates an environment. But `host=db port=5432` and `CN=admin` are ordinary values, and a key
    /// that begins with a slash may hold a whole dotenv file on purpose.
    fn suggest_new_environment(&self, key: &str) -> bool {
        if !self.has_value || !is_upper_case(self.first_name) {
            return false;
        }
        let is_like_environment = !key.starts_with('/') && key.contains('/');
        is_like_environment || (self.first_name.contains('_') && !self.is_file)
    }
}

fn is_upper_case(name: &str) -> bool {
    !name.bytes().any(|byte| byte.is_ascii_lowercase())
}
