//! Compares two revisions key by key.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::calls::history::KeyAt;
use crate::client::Client;
use crate::data::key_difference::KeyDifference;
use crate::data::kv::Range;
use crate::error::Result;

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
        let keys = differing_keys(before, after);
        Ok(Diff { to, keys })
    }
}

/// The states of one key at the two revisions. `None` means that it did not exist.
#[derive(Default)]
struct BeforeAndAfter {
    before: Option<KeyAt>,
    after: Option<KeyAt>,
}

/// Pairs the keys of two revisions by name, and returns those that differ.
fn differing_keys(before: Vec<KeyAt>, after: Vec<KeyAt>) -> Vec<KeyDifference> {
    let mut keys: BTreeMap<Bytes, BeforeAndAfter> = BTreeMap::new();
    for state in before {
        let states = keys.entry(state.key.clone()).or_default();
        states.before = Some(state);
    }
    for state in after {
        let states = keys.entry(state.key.clone()).or_default();
        states.after = Some(state);
    }

    let all = keys.into_iter().map(|(key, BeforeAndAfter { before, after })| {
        // `unopened` is the error of a value that could not be decrypted. The first such error is kept.
        let unopened = |state: &Option<KeyAt>| state.as_ref()?.unopened.clone();
        KeyDifference {
            key,
            unopened: unopened(&before).or_else(|| unopened(&after)),
            before: before.map(|state| state.value),
            after: after.map(|state| state.value),
        }
    });
    // `is_none` means that the key has no difference, apart from the formatting of its document.
    all.filter(|difference| !difference.is_none()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::key_difference::DifferenceKind;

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
        let kinds: Vec<_> = differing_keys(before, after)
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
