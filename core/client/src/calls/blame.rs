//! Finds the change that last modified each value in a document.

use std::collections::HashMap;

use cfgstore_documents::{Value, leaves};

use crate::calls::history::{HistoryChange, HistoryQuery};
use crate::calls::watch::ChangeKind;
use crate::client::Client;
use crate::data::keyspace::printable;
use crate::data::kv::Range;
use crate::error::{Error, ErrorKind, Result};

/// A document's values, each with the change that last modified it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blame {
    /// The retained changes of the key, newest first.
    pub changes: Vec<HistoryChange>,
    /// The leaves of the current document, in document order.
    pub leaves: Vec<BlamedLeaf>,
}

/// A scalar, empty array or empty object in a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlamedLeaf {
    /// Dot-separated path, as in the PHP extension. Empty for the document root.
    pub path: String,
    /// The value.
    pub value: Value,
    /// Index into [`Blame::changes`], or `None` if the change was pruned or cannot be decrypted.
    pub change: Option<usize>,
}

impl Blame {
    /// Returns the change that last modified `leaf`.
    pub fn change_of(&self, leaf: &BlamedLeaf) -> Option<&HistoryChange> {
        self.changes.get(leaf.change?)
    }
}

impl Client {
    /// Finds the change that last modified each value in the key's document. List items are matched by index.
    ///
    /// # Errors
    /// - [`ErrorKind::NotFound`] if the key does not exist.
    /// - [`ErrorKind::Compacted`] if it has no history.
    /// - [`ErrorKind::InvalidArgument`] if its value is not a document.
    /// - [`ErrorKind::Sealed`] if its value cannot be decrypted.
    pub async fn blame(&self, key: impl AsRef<[u8]>) -> Result<Blame> {
        let key = key.as_ref();
        let query = HistoryQuery {
            newest_first: true,
            ..HistoryQuery::of(Range::key(key))
        };
        let changes = self.history(&query).await?;
        let newest = match changes.first() {
            Some(newest) if newest.kind == ChangeKind::Put => newest,
            None if self.get(key).await?.is_some() => {
                let message = format!(
                    "no history is kept of {}: a retention rule disables it, or the key was created with a \
                     lease",
                    printable(key)
                );
                return Err(Error::new(ErrorKind::Compacted, message));
            }
            _ => {
                let message = format!("key {} does not exist", printable(key));
                return Err(Error::new(ErrorKind::NotFound, message));
            }
        };
        if let Some(error) = &newest.unopened {
            return Err(Error::clone(error));
        }
        let document = Value::of_stored(&newest.value).map_err(|error| {
            Error::invalid(
                cause!("the value of {} is not a document: {error}", printable(key))
                    .hint("see its history instead"),
            )
        })?;
        let leaves = blame_leaves(&document, &changes);
        Ok(Blame { changes, leaves })
    }
}

pub(crate) fn blame_leaves(document: &Value, changes: &[HistoryChange]) -> Vec<BlamedLeaf> {
    let parse = |value| Value::of_stored(value).ok();
    blame_versions(
        document,
        changes
            .iter()
            .map(|it| (it.version, it.previous_value.as_deref().map(parse))),
    )
}

/// Attributes each leaf to the newest change before which it was missing or different.
///
/// The newest change comes first. Each has its version and, if that is kept, the previous value, which is `Some(None)`
/// if it was no document.
pub fn blame_versions(
    document: &Value,
    changes: impl Iterator<Item = (i64, Option<Option<Value>>)>,
) -> Vec<BlamedLeaf> {
    let mut blamed: Vec<BlamedLeaf> = leaves(document)
        .into_iter()
        .map(|(path, leaf)| BlamedLeaf {
            path,
            value: leaf.clone(),
            change: None,
        })
        .collect();
    let mut unattributed: Vec<usize> = (0..blamed.len()).collect();
    for (number, (version, before)) in changes.enumerate() {
        let is_creation = version == 1;
        let Some(before) = before.filter(|_| !is_creation) else {
            if is_creation {
                for &at in &unattributed {
                    blamed[at].change = Some(number);
                }
            }
            break;
        };
        let before: HashMap<String, &Value> = before.iter().flat_map(leaves).collect();
        unattributed.retain(|&at| {
            let leaf = &mut blamed[at];
            let unchanged = before.get(&leaf.path) == Some(&&leaf.value);
            if !unchanged {
                leaf.change = Some(number);
            }
            unchanged
        });
    }
    blamed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::history::Author;

    /// Returns the changes that wrote `values` in order, without the first `pruned` changes.
    fn history(values: &[&'static str], pruned: usize) -> Vec<HistoryChange> {
        let change = |number: usize| HistoryChange {
            kind: ChangeKind::Put,
            key: "k".into(),
            revision: number as i64 + 2,
            time_unix_ms: 0,
            author: Author::default(),
            comment: String::new(),
            value: values[number].into(),
            unopened: None,
            version: number as i64 + 1,
            previous_revision: number as i64 + 1,
            previous_value: (number > pruned).then(|| values[number - 1].into()),
        };
        (pruned..values.len()).rev().map(change).collect()
    }

    fn describe(values: &[&'static str], pruned: usize) -> Vec<String> {
        let changes = history(values, pruned);
        let document = Value::of_stored(values.last().unwrap().as_bytes()).unwrap();
        let describe = |leaf: &BlamedLeaf| {
            let revision = leaf.change.map_or(0, |change| changes[change].revision);
            format!("{} {}", revision, leaf.path)
        };
        blame_leaves(&document, &changes).iter().map(describe).collect()
    }

    #[test]
    fn a_leaf_is_attributed_to_its_last_change() {
        let values = [
            r#"{"host": "db1", "port": 1}"#,
            r#"{"host": "db2", "port": 1}"#,
            r#"{"port": 1, "host": "db2", "pool": [8]}"#,
        ];
        assert_eq!(describe(&values, 0), ["2 port", "3 host", "4 pool.0"]);
        assert_eq!(describe(&values, 1), ["0 port", "0 host", "4 pool.0"]);
        assert_eq!(describe(&["not JSON", "1"], 0), ["3 "]);
    }
}
