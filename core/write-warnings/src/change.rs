//! A write, and the decrypted and parsed form in which the rules see it.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::environments::{ResultKind, VariableResult};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::variables::DOTENV_KEY;
use cfgstore_documents::{Value, join_path};

use crate::warning::{Kind, Warning, shown};

/// Below a long name, a path for every field would take quadratic time.
const MAX_PATH_BYTES: usize = 512;

/// The write of one key.
#[derive(Debug, Clone, Default)]
pub struct Write {
    /// The full key.
    pub key: Bytes,
    /// The new value as the store gets it, which for a secret is sealed. `None` deletes the key.
    pub value: Option<Bytes>,
    /// Whether the key gets or keeps a lease.
    pub expires: bool,
    /// Whether the value comes from the history or a change set, and so was sealed for this key, if at all.
    pub is_from_store: bool,
    /// Whether the key is a variable, even if the writer cannot see its environment yet.
    pub is_variable: bool,
    /// The value on which a change set is based. Its review describes that change, even if the key has another by now.
    pub base: Option<Bytes>,
    /// The key or path that the user has named. Only its value is ever quoted.
    pub argument: Option<String>,
}

impl Write {
    /// Creates a write that leaves the key without a lease.
    pub fn new(key: &[u8], value: Option<Bytes>) -> Write {
        let key = Bytes::copy_from_slice(key);
        Write {
            key,
            value,
            ..Write::default()
        }
    }

    /// Returns the writes that a dry run has planned for an environment.
    pub fn of_variables(environment: &Name, results: &[VariableResult]) -> Vec<Write> {
        let writes = results.iter().filter(|it| is_written(it)).map(|it| Write {
            key: environment.key(&it.name).into(),
            value: (it.kind() != ResultKind::Deleted).then(|| it.stored.clone()),
            is_variable: true,
            ..Write::default()
        });
        writes.collect()
    }
}

/// Returns whether a variable is added, changed or deleted.
pub fn is_written(result: &VariableResult) -> bool {
    matches!(
        result.kind(),
        ResultKind::Added | ResultKind::Changed | ResultKind::Deleted
    )
}

pub(crate) struct Change<'a> {
    pub write: &'a Write,
    pub name: String,
    pub stored: Option<&'a Bytes>,
    pub is_secret: bool,
    /// Whether the key is where secrets belong, sealed or not.
    pub is_place_for_secrets: bool,
    /// The plaintexts. One is `None` if it does not exist, or cannot be decrypted.
    pub before: Option<Bytes>,
    pub after: Option<Bytes>,
    /// The same as documents.
    pub old: Option<Value>,
    pub new: Option<Value>,
}

impl<'a> Change<'a> {
    pub fn new(write: &'a Write, stored: Option<&'a Bytes>, keyring: Option<&Keyring>) -> Change<'a> {
        let stored = write.base.as_ref().or(stored);
        let values = [stored, write.value.as_ref()];
        let [before, after] = values.map(|value| plaintext(&write.key, value?, keyring));
        Change {
            write,
            name: shown(&write.key),
            stored,
            is_place_for_secrets: crate::likely_secrets::is_place_for_secrets(&shown(&write.key), keyring),
            is_secret: values.into_iter().flatten().any(|it| is_envelope(it)),
            old: before.as_deref().and_then(document),
            new: after.as_deref().and_then(document),
            before,
            after,
        }
    }

    pub fn warning(&self, kind: Kind, cause: impl AsRef<str>) -> Warning {
        Warning::new(kind, &self.write.key, cause)
    }

    /// Names a path, unless that would reveal a part of a secret.
    pub fn place(&self, path: &str) -> String {
        match self.is_secret {
            true => format!("a sealed value in {}", self.name),
            false => path.to_owned(),
        }
    }

    pub fn is_flag(&self) -> bool {
        (self.before.iter().chain(&self.after))
            .any(|value| cfgstore_promotion::is_flag(&self.write.key, value))
    }

    pub fn has_variables(&self) -> bool {
        self.write.key.rsplit(|&byte| byte == b'/').next() == Some(DOTENV_KEY)
    }

    /// Visits the new value and each of its parts, from the outside in, unless they are unchanged.
    pub fn visit(&self, mut visitor: impl FnMut(&Field<'_>)) {
        if let Some(new) = self.new.as_ref().filter(|_| self.new != self.old) {
            let (path, name, old) = (self.name.clone(), &self.name, self.old.as_ref());
            Field {
                path,
                name,
                depth: 0,
                old,
                new,
            }
            .visit(&mut visitor);
        }
    }
}

/// A part of the new value.
pub(crate) struct Field<'a> {
    /// It begins with the key.
    pub path: String,
    /// The name that says what it holds.
    pub name: &'a str,
    pub depth: usize,
    pub old: Option<&'a Value>,
    pub new: &'a Value,
}

impl Field<'_> {
    fn visit(&self, visitor: &mut dyn FnMut(&Field<'_>)) {
        visitor(self);
        let mut descend = |segment: &str, name, old, new| {
            if old != Some(new) && self.path.len() <= MAX_PATH_BYTES {
                let (path, depth) = (join_path(&self.path, segment), self.depth + 1);
                Field {
                    path,
                    name,
                    depth,
                    old,
                    new,
                }
                .visit(visitor);
            }
        };
        match self.new {
            Value::Object(new) => {
                let old = members(self.old);
                for member @ (name, value) in new {
                    descend(
                        name,
                        crate::likely_secrets::telling_name(self.name, new, member),
                        old.get(name.as_str()).copied(),
                        value,
                    );
                }
            }
            Value::Array(new) => {
                // After an insertion or a removal, the items no longer correspond.
                let old = match self.old {
                    Some(Value::Array(old)) if old.len() == new.len() => &old[..],
                    _ => &[],
                };
                for (index, value) in new.iter().enumerate() {
                    descend(
                        &index.to_string(),
                        crate::likely_secrets::name_of_items(self.name),
                        old.get(index),
                        value,
                    );
                }
            }
            _ => {}
        }
    }
}

pub(crate) fn members(value: Option<&Value>) -> HashMap<&str, &Value> {
    match value {
        Some(Value::Object(members)) => members.iter().map(|(name, it)| (name.as_str(), it)).collect(),
        _ => HashMap::new(),
    }
}

pub(crate) fn plaintext(key: &[u8], value: &Bytes, keyring: Option<&Keyring>) -> Option<Bytes> {
    match is_envelope(value) {
        true => keyring?.open(key, value).ok().map(Bytes::from),
        false => Some(value.clone()),
    }
}

/// Readers get binary data as a string.
pub(crate) fn document(value: &[u8]) -> Option<Value> {
    Value::of_stored(String::from_utf8_lossy(value).as_bytes()).ok()
}
