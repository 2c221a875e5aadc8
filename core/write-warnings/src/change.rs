//! The input of the rules that warn about a write.
//!
//! A caller describes each key that it is about to store as a [`PlannedWrite`]. A `Change` adds the key's present
//! value, and has both values decrypted and parsed. A rule that looks inside documents (JSON values) walks over the
//! changed parts, each a `Field`.
//!
//! An environment is a folder such as `/shop/env/` with one key for each environment variable of an application.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_client::environments::{ResultKind, VariableResult};
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::variables::DOTENV_KEY;
use cfgstore_documents::{Value, join_path};

use crate::likely_secrets::{effective_item_name, effective_member_name, is_secret_location};
use crate::warning::{Warning, WarningKind, key_to_string};

/// The walk does not descend below a path of more bytes than this. Each field has a copy of its path, so long paths
/// would take quadratic time.
const MAX_PATH_BYTES: usize = 512;

/// The write of one key.
#[derive(Debug, Clone, Default)]
pub struct PlannedWrite {
    /// The full key.
    pub key: Bytes,
    /// The new value as the store gets it, which for a secret is sealed (encrypted). `None` deletes the key.
    pub value: Option<Bytes>,
    /// Whether the key gets or keeps a lease.
    pub expires: bool,
    /// Whether the value comes from the history or a change set. If it is sealed, it was then sealed for this key's
    /// name, which decryption requires.
    pub is_from_store: bool,
    /// Whether the key is a variable, even if the writer cannot see its environment yet.
    pub is_variable: bool,
    /// The key's value when a change set was proposed. If it is set, the rules compare with it instead of the present
    /// value.
    pub base: Option<Bytes>,
    /// The key or path that the user has named, or `None` if the key is written as a part of something larger, such as
    /// an import. A warning quotes no other value than the one at this path.
    pub argument: Option<String>,
    /// Whether a change of type is no accident: the user has spelled the type out, or a schema has decided it.
    pub is_type_deliberate: bool,
    /// Whether an earlier value returns, whose types and spellings the programs have had before.
    pub is_undo: bool,
    /// Whether the user has named only some users or conditions of a feature flag, and neither its percentage nor its
    /// whole definition.
    pub edits_part_of_flag: bool,
}

impl PlannedWrite {
    /// Creates a write that leaves the key without a lease.
    pub fn new(key: &[u8], value: Option<Bytes>) -> PlannedWrite {
        let key = Bytes::copy_from_slice(key);
        PlannedWrite {
            key,
            value,
            ..PlannedWrite::default()
        }
    }

    /// Returns the writes that a dry run has planned for an environment.
    pub fn of_variables(environment: &Name, results: &[VariableResult]) -> Vec<PlannedWrite> {
        let written = results.iter().filter(|result| is_written(result));
        let writes = written.map(|result| PlannedWrite {
            key: environment.key(&result.name).into(),
            value: (result.kind() != ResultKind::Deleted).then(|| result.stored.clone()),
            is_variable: true,
            ..PlannedWrite::default()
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

/// A write together with the value that it replaces.
pub(crate) struct Change<'a> {
    pub write: &'a PlannedWrite,
    /// The key as text.
    pub name: String,
    /// The value before the write, as the store holds it.
    pub stored: Option<&'a Bytes>,
    /// Whether the old or the new value is sealed (encrypted).
    pub is_secret: bool,
    /// Whether the key's name or the keyring says that it is meant for secrets, whether or not its value is sealed.
    pub is_secret_location: bool,
    /// The old plaintext. It is `None` if the value does not exist, or cannot be decrypted.
    pub before: Option<Bytes>,
    /// The new plaintext, with `None` in the same cases.
    pub after: Option<Bytes>,
    /// `before`, parsed as a document.
    pub old: Option<Value>,
    /// `after`, parsed as a document.
    pub new: Option<Value>,
}

impl<'a> Change<'a> {
    /// Decrypts and parses both values. `stored` is the key's present value, which the write's `base` overrides.
    pub fn new(write: &'a PlannedWrite, stored: Option<&'a Bytes>, keyring: Option<&Keyring>) -> Change<'a> {
        let stored = write.base.as_ref().or(stored);
        let values = [stored, write.value.as_ref()];
        let [before, after] = values.map(|value| decrypt_if_sealed(&write.key, value?, keyring));
        Change {
            write,
            name: key_to_string(&write.key),
            stored,
            is_secret_location: is_secret_location(&key_to_string(&write.key), keyring),
            is_secret: values.into_iter().flatten().any(|value| is_envelope(value)),
            old: before.as_deref().and_then(parse_document),
            new: after.as_deref().and_then(parse_document),
            before,
            after,
        }
    }

    /// Creates a warning about the written key.
    pub fn warning(&self, kind: WarningKind, cause: impl AsRef<str>) -> Warning {
        Warning::new(kind, &self.write.key, cause)
    }

    /// Returns whether the old or the new value is a feature flag.
    pub fn is_flag(&self) -> bool {
        let mut plaintexts = self.before.iter().chain(&self.after);
        plaintexts.any(|value| cfgstore_promotion::is_flag(&self.write.key, value))
    }

    /// Returns whether the key is named like a document of variables, such as `/shop/env`.
    pub fn is_variables_document(&self) -> bool {
        self.write.key.rsplit(|&byte| byte == b'/').next() == Some(DOTENV_KEY)
    }

    /// Visits the new value and each of its parts, from the outside in, unless they are unchanged.
    pub fn visit(&self, mut visitor: impl FnMut(&Field<'_>)) {
        let Some(new) = &self.new else { return };
        if self.new == self.old {
            return;
        }

        let root = Field {
            path: self.name.clone(),
            name: &self.name,
            depth: 0,
            old: self.old.as_ref(),
            new,
        };
        root.visit(&mut visitor);
    }
}

/// A changed part of the new value, or the whole of it.
pub(crate) struct Field<'a> {
    /// The key, followed by the path within the document, as in `/shop/db.port`.
    pub path: String,
    /// The name that says what the field holds. It may be that of a parent, as for the items of a list.
    pub name: &'a str,
    /// This is 0 for the whole value, and 1 for its members.
    pub depth: usize,
    /// The value at the same path before the write. It is `None` if there was none, or if it cannot be matched up.
    pub old: Option<&'a Value>,
    pub new: &'a Value,
}

impl Field<'_> {
    /// Calls the visitor for this field, and then recursively for each changed member or item.
    fn visit(&self, visitor: &mut dyn FnMut(&Field<'_>)) {
        visitor(self);

        let mut descend = |segment: &str, name, old, new| {
            if old != Some(new) && self.path.len() <= MAX_PATH_BYTES {
                let child = Field {
                    path: join_path(&self.path, segment),
                    name,
                    depth: self.depth + 1,
                    old,
                    new,
                };
                child.visit(visitor);
            }
        };
        match self.new {
            Value::Object(new_members) => {
                let old_members = members_by_name(self.old);
                for member @ (segment, value) in new_members {
                    let name = effective_member_name(self.name, new_members, member);
                    descend(segment, name, old_members.get(segment.as_str()).copied(), value);
                }
            }
            Value::Array(new_items) => {
                // After an insertion or a removal, the items no longer correspond.
                let old_items = match self.old {
                    Some(Value::Array(old_items)) if old_items.len() == new_items.len() => &old_items[..],
                    _ => &[],
                };
                for (index, value) in new_items.iter().enumerate() {
                    descend(
                        &index.to_string(),
                        effective_item_name(self.name),
                        old_items.get(index),
                        value,
                    );
                }
            }
            _ => {}
        }
    }
}

/// Returns the members of an object by name. Any other value has none.
pub(crate) fn members_by_name(value: Option<&Value>) -> HashMap<&str, &Value> {
    match value {
        Some(Value::Object(members)) => members
            .iter()
            .map(|(name, member)| (name.as_str(), member))
            .collect(),
        _ => HashMap::new(),
    }
}

/// Decrypts a value if it is sealed. Returns `None` if there is no keyring that can.
pub(crate) fn decrypt_if_sealed(key: &[u8], value: &Bytes, keyring: Option<&Keyring>) -> Option<Bytes> {
    if !is_envelope(value) {
        return Some(value.clone());
    }
    keyring?.open(key, value).ok().map(Bytes::from)
}

/// Parses a value as readers get it. To them, binary data is a string.
pub(crate) fn parse_document(value: &[u8]) -> Option<Value> {
    Value::of_stored(String::from_utf8_lossy(value).as_bytes()).ok()
}
