//! Finds `cfgctl set shop/prod NAME=value` where `cfgctl env set` was meant.
//!
//! An environment, such as `shop/prod`, holds the environment variables of an application. It exists once it is
//! declared in the store.
//!
//! Without the word `env`, the command would store the text `NAME=value` in a key `shop/prod`. The application's
//! variable would stay as it was, and a secret would land in the history unencrypted.

use cfgstore_client::environment::{Name, check_name};
use cfgstore_client::seal::is_envelope;
use cfgstore_documents::Value;

use crate::change::{Change, PlannedWrite, parse_document};
use crate::facts::StoreBeforeWrite;

/// A write that was probably meant for a variable of an environment.
pub(crate) struct ForgottenEnv {
    pub environment: Name,
    /// The first variable in the text.
    pub variable: String,
    /// Whether the text is a whole dotenv file.
    pub is_file: bool,
}

/// A text that looks like an argument of `env set`, or like the file of `env import`.
struct Assignments<'a> {
    first_name: &'a str,
    /// Whether a value follows the name. Without one, `env set` would ask for it.
    has_value: bool,
    /// Whether further lines have variables too.
    is_file: bool,
}

/// Returns the environment whose name resembles the written key. Returns `None` unless the user has named the key and
/// given it a value that is no JSON object or list.
fn intended_environment(write: &PlannedWrite) -> Option<Name> {
    let is_document = matches!(write.value.as_deref()?.trim_ascii_start(), [b'{' | b'[', ..]);
    if is_document || write.argument.is_none() || write.is_from_store || write.is_variable {
        return None;
    }
    let key = str::from_utf8(&write.key).ok()?;
    // `shop/prod/env` and `shop/prod/env/` also stand for `shop/prod`.
    let folder = key.strip_suffix('/').unwrap_or(key);
    folder.strip_suffix("/env").unwrap_or(key).parse().ok()
}

/// Returns the environment whose declaration [`check`] must know. It is `None` if the value rules a warning out, so
/// that an ordinary write needs no further read.
pub(crate) fn environment_to_read(write: &PlannedWrite) -> Option<Name> {
    let environment = intended_environment(write)?;
    let value = write.value.as_deref()?;
    // An encrypted value cannot be examined yet, so it may turn out to be an assignment.
    if !is_envelope(value) && parse_assignments(parse_document(value).as_ref()).is_none() {
        return None;
    }
    Some(environment)
}

/// Returns the variable after which a key such as `/shop/prod/DB_HOST` or `shop/prod/env/DB_HOST` is named, if the user
/// has named that key. The variable may not exist.
pub(crate) fn intended_variable(write: &PlannedWrite) -> Option<(Name, &str)> {
    let key = write.argument.as_deref()?;
    if write.value.is_none() || write.key != key {
        return None;
    }
    let (folder, name) = key.rsplit_once('/')?;
    if !is_upper_case(name) || check_name(name.as_bytes()).is_err() {
        return None;
    }
    Some((folder.strip_suffix("/env").unwrap_or(folder).parse().ok()?, name))
}

/// Returns a finding if a new key is named after a variable, or if the key is named like an environment and its new
/// value looks like `NAME=value`.
pub(crate) fn check(change: &Change<'_>, store_state: &StoreBeforeWrite) -> Option<ForgottenEnv> {
    if change.stored.is_none()
        && let Some((environment, name)) = intended_variable(change.write)
        && store_state.value(environment.key(name).as_bytes()).is_some()
    {
        return Some(ForgottenEnv {
            environment,
            variable: name.to_owned(),
            is_file: false,
        });
    }

    let environment = intended_environment(change.write)?;
    let assignments = parse_assignments(change.new.as_ref())?;
    if !store_state.is_declared(&environment) && !assignments.suggest_new_environment(&change.name) {
        return None;
    }
    Some(ForgottenEnv {
        environment,
        variable: assignments.first_name.to_owned(),
        is_file: assignments.is_file,
    })
}

/// Recognises a string whose first line, apart from comments, is `NAME=value`, or which is just an upper-case `NAME`.
fn parse_assignments(value: Option<&Value>) -> Option<Assignments<'_>> {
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
        // A text such as `YQ==` is Base64 with its padding, and no assignment.
        Some((_, rest)) if rest.starts_with('=') && rest.bytes().all(|byte| byte == b'=') => return None,
        Some((name, _)) => (name, true),
        None if first == text && is_upper_case(first) => (first, false),
        None => return None,
    };
    Some(Assignments {
        first_name: check_name(name.as_bytes()).ok()?,
        has_value,
        is_file: lines.any(|line| line.contains('=')),
    })
}

impl Assignments<'_> {
    /// Returns whether the write looks like an `env set` even though the environment does not exist. That command would
    /// create it. The test is narrow: `host=db port=5432` and `CN=admin` are ordinary values, and a key that begins
    /// with a slash may hold a whole dotenv file on purpose.
    fn suggest_new_environment(&self, key: &str) -> bool {
        if !self.has_value || !is_upper_case(self.first_name) {
            return false;
        }
        let is_like_environment = !key.starts_with('/') && key.contains('/');
        // Either the key looks like `shop/prod`, or the text is a single variable with a name like `DB_HOST`.
        is_like_environment || (self.first_name.contains('_') && !self.is_file)
    }
}

fn is_upper_case(name: &str) -> bool {
    !name.bytes().any(|byte| byte.is_ascii_lowercase())
}
