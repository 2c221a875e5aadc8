//! Turns the changes of documents into the changes of one field.
//!
//! A dotted name such as `database.host` may be a key, the start of other keys, or a field, and that can change at any
//! revision. So its watch also receives the keys that could be its document, and keeps their latest values.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_paths::name::is_document;
use cfgstore_paths::{Layers, Place, json, path, sealed};

use super::{Change, ChangeKind};
use crate::data::kv::KeyValue;
use crate::error::Error;

#[derive(Clone)]
pub(super) struct FieldTracker {
    name: Bytes,
    /// Whether the other keys that begin with the name are watched too.
    is_prefix: bool,
    layers: Layers,
    /// The last write of each existing key that can hold the value, by its layer and key.
    holders: HashMap<(usize, Bytes), Change>,
    /// The name's value, as a write of a key with that name.
    value: Option<Change>,
    is_field: bool,
}

impl FieldTracker {
    pub fn new(name: &[u8], is_prefix: bool, layers: Layers) -> FieldTracker {
        FieldTracker {
            name: Bytes::copy_from_slice(name),
            is_prefix,
            layers,
            holders: HashMap::new(),
            value: None,
            is_field: false,
        }
    }

    /// Takes the changes of one revision, and returns those that the caller is to see.
    pub fn apply(&mut self, revision: i64, mut changes: Vec<Change>) -> Vec<Change> {
        let (was_field, before) = (self.is_field, self.value.clone());
        let has_changed = self.update(&changes);
        if !was_field && !self.is_field {
            changes.retain(|change| self.is_watched(&change.key));
            return changes;
        }

        // While the field has a value, the name means nothing else.
        let has_value = before.is_some() || self.value.is_some();
        changes.retain(|change| !has_value && change.key != self.name && self.is_watched(&change.key));
        if !has_changed {
            return changes;
        }
        let change = match (&before, &self.value) {
            (None, None) => return changes,
            (Some(before), Some(after)) if is_same(before, after) => return changes,
            (Some(before), None) => Change::deletion(self.name.clone(), before.layer, revision),
            (_, Some(after)) => after.clone(),
        };
        changes.push(Change {
            revision,
            previous: before.map(as_key_value),
            ..change
        });
        changes
    }

    /// Starts anew from all existing keys, and returns the watched ones. The field has the revision of its newest
    /// document, and appears as a deletion if the documents lack it.
    pub fn reset(&mut self, mut keys: Vec<Change>) -> Vec<Change> {
        self.holders.clear();
        (self.value, self.is_field) = (None, false);
        self.update(&keys);

        keys.retain(|key| self.is_watched(&key.key) && !(self.is_field && key.key == self.name));
        if self.is_field {
            let newest = self.holders.values().map(|holder| holder.revision).max();
            let revision = newest.unwrap_or_default();
            keys.push(match self.value.clone() {
                Some(value) => Change { revision, ..value },
                None => Change::deletion(self.name.clone(), 0, revision),
            });
        }
        keys
    }

    fn is_watched(&self, key: &[u8]) -> bool {
        key == self.name || (self.is_prefix && key.starts_with(&self.name))
    }

    /// Records the changes of the keys that can hold the value, and returns whether there were any.
    fn update(&mut self, changes: &[Change]) -> bool {
        let mut has_changed = false;
        for change in changes {
            if !path::keys(&self.name).any(|key| key == change.key) {
                continue;
            }
            has_changed = true;
            let position = (change.layer, change.key.clone());
            match change.kind {
                ChangeKind::Put => self.holders.insert(position, change.clone()),
                ChangeKind::Delete => self.holders.remove(&position),
            };
        }
        if has_changed {
            self.is_field = (0..self.layers.prefixes().len()).any(|layer| self.is_field_in(layer));
            self.value = self.resolve();
        }
        has_changed
    }

    fn holder(&self, layer: usize, key: &[u8]) -> Option<&Change> {
        self.holders.get(&(layer, self.name.slice(..key.len())))
    }

    fn is_field_in(&self, layer: usize) -> bool {
        if self.holder(layer, &self.name).is_some() {
            return false;
        }
        let longest = path::documents(&self.name).find_map(|(key, _)| self.holder(layer, key));
        longest.is_some_and(|holder| is_document(&holder.value) || decryption_error(holder).is_some())
    }

    /// Returns what a read of the name would give.
    fn resolve(&self) -> Option<Change> {
        let decided = self.layers.decide(&Place::of_name(&self.name), |layer, place| {
            let Some(holder) = self.holder(layer, place.key) else {
                return Ok(None);
            };
            if decryption_error(holder).is_some() {
                return Err(holder);
            }
            // Only a document has fields. Any other value still hides the shorter keys.
            let has_no_fields = place.is_field() && !is_document(&holder.value);
            Ok(Some(if has_no_fields {
                &b"null"[..]
            } else {
                &holder.value[..]
            }))
        });
        let (holder, value) = match decided {
            Ok(decision) => {
                let decision = decision?;
                (self.holder(decision.layer, decision.key)?, decision.value.into())
            }
            Err(encrypted) => (encrypted, encrypted.value.clone()),
        };
        Some(Change {
            key: self.name.clone(),
            value,
            unopened: decryption_error(holder).map(Box::new),
            previous: None,
            ..holder.clone()
        })
    }
}

/// Returns why a value that may be a document is still encrypted. An environment's secret is never a document.
fn decryption_error(holder: &Change) -> Option<Error> {
    if cfgstore_seal::is_managed(&holder.value) {
        return None;
    }
    match &holder.unopened {
        Some(error) => Some(Error::clone(error)),
        None => sealed::content(&holder.value).map(|_| Error::needs_keyring(&holder.key)),
    }
}

fn is_same(before: &Change, after: &Change) -> bool {
    before.unopened.is_some() == after.unopened.is_some() && json::is_same(&before.value, &after.value)
}

fn as_key_value(write: Change) -> KeyValue {
    KeyValue {
        key: write.key,
        value: write.value,
        unopened: write.unopened,
        create_revision: write.create_revision,
        mod_revision: write.revision,
        version: write.version,
        lease: write.lease,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies one revision in which an empty value is a deletion, and describes the result.
    fn step(tracker: &mut FieldTracker, writes: &[(usize, &'static str, &'static str)]) -> String {
        let change = |&(layer, key, value): &(usize, &'static str, &'static str)| match value {
            "" => Change::deletion(key.into(), layer, 2),
            _ => Change {
                kind: ChangeKind::Put,
                value: value.into(),
                ..Change::deletion(key.into(), layer, 2)
            },
        };
        let describe = |change: &Change| {
            let value = match change.unopened {
                Some(_) => "sealed".into(),
                None => String::from_utf8_lossy(&change.value),
            };
            format!("{}:{}={value}", change.layer, change.key.escape_ascii())
        };
        let changes = tracker.apply(2, writes.iter().map(change).collect());
        changes.iter().map(describe).collect::<Vec<_>>().join(" ")
    }

    fn tracker(merges: bool) -> FieldTracker {
        let layers = Layers::new(vec![b"prod/".to_vec(), b"base/".to_vec()], merges).unwrap();
        FieldTracker::new(b"db.host", true, layers)
    }

    #[test]
    fn a_name_is_a_prefix_until_it_is_a_field() {
        let tracker = &mut tracker(false);
        assert_eq!(
            step(tracker, &[(0, "db.hosts", "1"), (0, "db", "5")]),
            "0:db.hosts=1"
        );
        assert_eq!(step(tracker, &[(0, "db", r#"{"port":1}"#)]), "");
        assert_eq!(step(tracker, &[(0, "db", r#"{"host":1}"#)]), "0:db.host=1");
        assert_eq!(step(tracker, &[(0, "db", r#"{"port":2, "host": 1}"#)]), "");
        assert_eq!(step(tracker, &[(0, "db.hosts", "2")]), "");
        assert_eq!(step(tracker, &[(0, "db.host", "7")]), "0:db.host=7");
        assert_eq!(
            step(tracker, &[(0, "db.host", "7"), (0, "db", r#"{"host":3}"#)]),
            "0:db.host=7"
        );
        assert_eq!(step(tracker, &[(0, "db.host", "")]), "0:db.host=3");
        assert_eq!(
            step(tracker, &[(0, "db", r#"{"$sealed":"v1.a.b"}"#)]),
            "0:db.host=sealed"
        );
        assert_eq!(step(tracker, &[(0, "db", "")]), "0:db.host=");
    }

    #[test]
    fn only_a_change_that_reads_see_is_reported() {
        for (merges, without_field) in [(false, "0:db.host="), (true, "1:db.host=3")] {
            let tracker = &mut tracker(merges);
            assert_eq!(step(tracker, &[(1, "db", r#"{"host":1}"#)]), "1:db.host=1");
            assert_eq!(step(tracker, &[(0, "db", r#"{"host":2}"#)]), "0:db.host=2");
            assert_eq!(step(tracker, &[(1, "db", r#"{"host":3}"#)]), "");
            assert_eq!(step(tracker, &[(0, "db", "{}")]), without_field);
        }
    }
}
