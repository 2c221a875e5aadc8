//! Gives a read of one variable's key the value that `getenv()` would return.
//!
//! The store holds a secret, and a text with references such as `${HOST}`, in a *wrapper*, which no read returns as the
//! value. The result is never cached: it also depends on the host's keys and overrides, which change without a write.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::{Declaration, MAX_VARIABLES, Name, Problem, Stored, check_name, resolve};
use cfgstore_client::paths::sealed;
use cfgstore_client::seal::{Keyring, is_envelope, is_managed};
use cfgstore_client::{Change, Error, ErrorKind, HistoryChange, cause};
use cfgstore_common::quoted_key;
use cfgstore_link_values::disk::SealedOverrides;
use cfgstore_os::data_dir::OVERRIDES;

use crate::Source;

/// Returns whether a value is a variable's wrapper, and so no document. `key` is its whole key.
pub fn is_wrapper(key: &[u8], value: &[u8]) -> bool {
    is_managed(value) || (sealed::is_template(value) && Variable::of_key(key).is_some())
}

/// Fails if a value is still encrypted.
pub fn check_opened(key: &[u8], value: &[u8]) -> Result<(), Error> {
    if is_managed(value) {
        Err(Error::managed_secret(key))
    } else if is_envelope(value) {
        Err(Error::needs_keyring(key))
    } else {
        Ok(())
    }
}

/// Returns the name that a caller may mean by a missing one that is spelled like a variable: `env/DB_HOST` for `DB_HOST`.
pub fn name_in_environment(missing: &[u8]) -> Option<String> {
    let missing = str::from_utf8(missing).ok()?;
    let (folder, name) = missing.split_at(missing.rfind('/').map_or(0, |slash| slash + 1));
    let is_spelled_so = name.starts_with(|first: char| first.is_ascii_uppercase())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
    if !is_spelled_so || folder.ends_with("env/") {
        return None;
    }
    Some(format!("{folder}env/{name}"))
}

/// Returns the advice for a missing name, which is empty unless the name is spelled like a variable.
pub fn hint_for_missing(missing: &[u8]) -> String {
    match name_in_environment(missing) {
        Some(meant) => format!("for a variable of an environment, read {meant:?}"),
        None => String::new(),
    }
}

/// Returns why a change in a watch or in the history has no value, if it has written a wrapper. `key` is its whole key.
fn wrapper_error(key: &[u8], value: &[u8]) -> Option<Box<Error>> {
    if is_wrapper(key, value) {
        let message = cause!(
            "key {} is a variable that is encrypted or has references",
            quoted_key(key)
        )
        .hint("read it with get(), or follow it with a watch of its value");
        return Some(Box::new(Error::new(ErrorKind::Sealed, message)));
    }
    check_opened(key, value).err().map(Box::new)
}

/// Marks the values of a watch's change as not decrypted if they are wrappers. `layer` is the prefix of its key.
pub(crate) fn mark_wrappers(layer: &[u8], change: &mut Change) {
    let key = [layer, &change.key].concat();
    if change.unopened.is_none() {
        change.unopened = wrapper_error(&key, &change.value);
    }
    if let Some(previous) = &mut change.previous
        && previous.unopened.is_none()
    {
        previous.unopened = wrapper_error(&key, &previous.value);
    }
}

/// Marks the value of a past change as not decrypted if it is a wrapper, and drops such a previous value. `prefix` is
/// the part of the key that the change lacks.
pub fn mark_past_wrappers(prefix: &[u8], change: &mut HistoryChange) {
    let key = [prefix, &change.key].concat();
    if change.unopened.is_none() {
        change.unopened = wrapper_error(&key, &change.value);
    }
    change
        .previous_value
        .take_if(|previous| wrapper_error(&key, previous).is_some());
}

impl Source {
    /// Returns false if no environment has ever had overrides on this host.
    pub fn may_have_overrides(&self) -> bool {
        self.host_paths().data_dir().join(OVERRIDES).exists()
    }
}

/// A key that is a variable if its environment exists.
pub struct Variable {
    /// The environment that the key names.
    pub environment: Name,
    name: String,
}

impl Variable {
    /// Looks only at the form of a whole key.
    pub fn of_key(key: &[u8]) -> Option<Variable> {
        let (environment, name) = Name::of_key(key)?;
        let name = check_name(name).ok()?.to_owned();
        Some(Variable { environment, name })
    }

    /// Returns the value as a JSON string, or `None` if there is no such variable.
    ///
    /// `read` returns the stored value of a whole key, always at the same revision. Only this variable and those to
    /// which it refers are read, and `keyring` is called only if something has to be decrypted.
    pub fn value<E: From<Error>>(
        &self,
        overrides: &SealedOverrides,
        keyring: impl Fn() -> Result<Option<Keyring>, E>,
        mut read: impl FnMut(&[u8]) -> Result<Option<Bytes>, E>,
    ) -> Result<Option<Bytes>, E> {
        let environment = &self.environment;
        let declaration = read(environment.folder().as_bytes())?;
        if declaration.is_none_or(|value| Declaration::parse(&value).is_none()) {
            return Ok(None);
        }
        let mut keys = if overrides.is_empty() { None } else { keyring()? };
        let mut overrides = overrides.open(environment, keys.as_ref())?;

        let mut texts = BTreeMap::new();
        let mut wanted = vec![self.name.clone()];
        while let Some(name) = wanted.pop() {
            if texts.contains_key(&name) {
                continue;
            }
            let refusal = |problem: Problem| Error::from(problem.of(&name));
            if texts.len() == MAX_VARIABLES {
                return Err(refusal(Problem::Full).into());
            }
            let key = environment.key(&name);
            let stored = match overrides.remove(&name) {
                Some(stored) => stored,
                None => match read(key.as_bytes())? {
                    Some(value) => Stored::parse(&value).map_err(refusal)?,
                    // `resolve` reports a missing target.
                    None => continue,
                },
            };
            if stored.is_secret() && keys.is_none() {
                keys = keyring()?;
            }
            let text = stored.open(key.as_bytes(), keys.as_ref()).map_err(refusal)?;
            wanted.extend(text.uses().map(str::to_owned));
            texts.insert(name, text);
        }

        let value = resolve(environment, &texts)
            .map_err(Error::from)?
            .remove(&self.name);
        Ok(value.map(|text| serde_json::Value::String(text).to_string().into()))
    }
}
