//! Compares two revisions key by key.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_documents::Value;

use crate::client::Client;
use crate::error::{Error, Result};
use crate::history::KeyAt;
use crate::keyspace::Keyspace;
use crate::kv::Range;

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

/// The differences between two revisions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Diff {
    /// The later revision, resolved to a number if the caller passed `None`.
    pub to: i64,
    /// The keys that differ, in order.
    pub keys: Vec<KeyDifference>,
}

impl Client {
    /// Compares a range at two revisions, ignoring document formatting. `to` defaults to the current
    /// revision. Fails like [`Client::keys_at`].
    pub async fn diff(&self, range: &Range, from: i64, to: Option<i64>) -> Result<Diff> {
        let to = match to {
            Some(to) => to,
            None => self.revision().await?,
        };
        let before = self.keys_at(range, from).await?;
        let after = self.keys_at(range, to).await?;
        let keys = differences(before, after);
        Ok(Diff { to, keys })
    }
}

fn differences(before: Vec<KeyAt>, after: Vec<KeyAt>) -> Vec<KeyDifference> {
    let mut keys: BTreeMap<Bytes, (Option<KeyAt>, Option<KeyAt>)> = BTreeMap::new();
    for at in before {
        let key = at.key.clone();
        keys.entry(key).or_default().0 = Some(at);
    }
    for at in after {
        let key = at.key.clone();
        keys.entry(key).or_default().1 = Some(at);
    }
    let each = keys.into_iter().map(|(key, (before, after))| {
        let unopened = |at: &Option<KeyAt>| at.as_ref()?.unopened.clone();
        KeyDifference {
            key,
            unopened: unopened(&before).or_else(|| unopened(&after)),
            before: before.map(|at| at.value),
            after: after.map(|at| at.value),
        }
    });
    each.filter(|difference| !difference.is_none()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(keys: &[(&'static str, &'static str)]) -> Vec<KeyAt> {
        let key_at = |&(key, value): &(&'static str, &'static str)| KeyAt {
            key: key.into(),
            value: value.into(),
            unopened: None,
            mod_revision: 2,
            version: 1,
        };
        keys.iter().map(key_at).collect()
    }

    #[test]
    fn differences_are_matched_by_key() {
        let before = at(&[("a", "1"), ("same", "{\"x\": 1}"), ("z", "gone")]);
        let after = at(&[("a", "2"), ("b", "null"), ("same", "{\"x\":1}")]);
        let kinds: Vec<_> = differences(before, after)
            .iter()
            .map(|difference| (difference.key.clone(), difference.kind()))
            .collect();
        let key = Bytes::from_static;
        assert_eq!(
            kinds,
            [
                (key(b"a"), DifferenceKind::Changed),
                (key(b"b"), DifferenceKind::Added),
                (key(b"z"), DifferenceKind::Deleted)
            ]
        );
    }
}
