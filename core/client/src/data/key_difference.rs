//! How one key differs between two states.

use bytes::Bytes;
use cfgstore_documents::Value;
use cfgstore_seal::is_envelope;

use crate::data::keyspace::Keyspace;
use crate::error::Error;

/// A key that differs, with its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDifference {
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// The old value, decrypted if sealed, or `None` if the key did not exist.
    pub before: Option<Bytes>,
    /// The new value, decrypted if sealed, or `None` if the key was deleted.
    pub after: Option<Bytes>,
    /// Set if one of the values could not be decrypted. That value is returned as stored.
    pub unopened: Option<Box<Error>>,
}

/// How a key, or a path in its document, changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DifferenceKind {
    /// It exists only in the new revision.
    Added,
    /// Its value differs.
    Changed,
    /// It exists only in the old revision.
    Deleted,
}

impl DifferenceKind {
    /// Classifies a difference by which of the two values exist.
    pub fn of<T>(before: Option<T>, after: Option<T>) -> DifferenceKind {
        match (before, after) {
            (None, _) => DifferenceKind::Added,
            (_, Some(_)) => DifferenceKind::Changed,
            (_, None) => DifferenceKind::Deleted,
        }
    }

    /// Returns the lowercase name.
    pub fn name(self) -> &'static str {
        match self {
            DifferenceKind::Added => "added",
            DifferenceKind::Changed => "changed",
            DifferenceKind::Deleted => "deleted",
        }
    }
}

impl KeyDifference {
    /// Creates a difference from stored values, decrypting sealed ones.
    pub(crate) fn opened(
        keyspace: &Keyspace,
        key: Bytes,
        before: Option<Bytes>,
        after: Option<Bytes>,
    ) -> KeyDifference {
        let mut unopened = None;
        let mut open = |value: Option<Bytes>| {
            let (value, error) = keyspace.open(&key, value?);
            unopened = unopened.take().or(error);
            Some(value)
        };
        let (before, after) = (open(before), open(after));
        KeyDifference {
            key: keyspace.strip(key),
            before,
            after,
            unopened,
        }
    }

    /// Returns whether plaintext replaces an encrypted value. Both values must be as they are stored.
    pub(crate) fn removes_encryption(&self) -> bool {
        self.before.as_deref().is_some_and(is_envelope)
            && self.after.as_deref().is_some_and(|after| !is_envelope(after))
    }

    /// Returns how the key changed.
    pub fn kind(&self) -> DifferenceKind {
        DifferenceKind::of(self.before.as_ref(), self.after.as_ref())
    }

    /// Returns the old and new documents for [`diff`](cfgstore_documents::diff()), or `None` unless both
    /// values are documents.
    pub fn documents(&self) -> Option<(Value, Value)> {
        let document = |value: &Option<Bytes>| Value::of_stored(value.as_deref()?).ok();
        Some((document(&self.before)?, document(&self.after)?))
    }

    /// Returns whether the values are equal apart from formatting.
    pub fn is_none(&self) -> bool {
        self.before == self.after || self.documents().is_some_and(|(before, after)| before == after)
    }
}
