//! The names of environments and their variables, and the keys under which the store has them.
//!
//! An *environment* is an application's set of variables. The variable `DB_HOST` of the environment `shop/prod` has the
//! key `/shop/prod/env/DB_HOST`. The key `/shop/prod/env/` holds the *declaration*, which marks that prefix as an
//! environment.

use std::fmt;
use std::str::FromStr;

use cfgstore_common::namespace::is_reserved;

use crate::error::{Error, Problem};

/// The separator between the environment and the variable in a key.
pub(crate) const ENV_SEPARATOR: &str = "/env/";
const MAX_NAME_BYTES: usize = 128;

/// The name of an environment, such as `shop/prod`. No part is `env`, so one environment never contains another.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(String);

impl FromStr for Name {
    type Err = Error;

    /// Also accepts the environment's prefix, `/shop/prod/`.
    fn from_str(text: &str) -> Result<Name, Error> {
        let name = text.strip_prefix('/').unwrap_or(text);
        let name = Name(name.strip_suffix('/').unwrap_or(name).to_owned());

        let is_valid_part = |part: &str| {
            !matches!(part, "" | "env")
                && !part.starts_with(['.', '-'])
                && has_only_allowed_chars(part, b"_.-")
        };
        if name.0.len() > MAX_NAME_BYTES
            || !name.0.split('/').all(is_valid_part)
            || is_reserved(name.prefix().as_bytes())
        {
            return Err(Problem::IllegalEnvironment.of(text));
        }
        Ok(name)
    }
}

impl Name {
    /// Splits a key such as `/shop/prod/env/DB_HOST` into `shop/prod` and `DB_HOST`. It looks only at the key, and does
    /// not know whether that environment exists.
    pub fn of_key(key: &[u8]) -> Option<(Name, &[u8])> {
        // `/env/` begins at most `MAX_NAME_BYTES + 1` bytes into the key, after the leading slash and the longest name.
        let mut windows = key.windows(ENV_SEPARATOR.len()).take(MAX_NAME_BYTES + 2);
        let end = windows.position(|window| window == ENV_SEPARATOR.as_bytes())?;
        let name: Name = str::from_utf8(&key[..end]).ok()?.parse().ok()?;
        let rest = key.strip_prefix(name.folder().as_bytes())?;
        Some((name, rest))
    }

    /// Returns `shop/prod`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns `/shop/prod/`, where its flags and settings live too.
    pub fn prefix(&self) -> String {
        format!("/{}/", self.0)
    }

    /// Returns `/shop/prod/env/`, which is the prefix of its variables and the key of its declaration.
    pub fn folder(&self) -> String {
        self.key("")
    }

    /// Returns the key of a variable.
    pub fn key(&self, variable: &str) -> String {
        format!("/{}{ENV_SEPARATOR}{variable}", self.0)
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// Checks the name of a variable. It needs a letter, because PHP would take a number for an array index.
pub fn check_name(name: &[u8]) -> Result<&str, Error> {
    let is_valid = |name: &&str| {
        name.len() <= MAX_NAME_BYTES
            && has_only_allowed_chars(name, b"_.")
            && name.contains(|character: char| character.is_ascii_alphabetic())
    };
    let valid = str::from_utf8(name).ok().filter(is_valid);
    valid.ok_or_else(|| Problem::IllegalName.of(&String::from_utf8_lossy(name)))
}

/// Returns whether a text has only ASCII letters, digits and these signs.
fn has_only_allowed_chars(text: &str, punctuation: &[u8]) -> bool {
    text.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte))
}
