//! The plan of `cfgctl apply`: it compares the merged files with the stored keys.
//!
//! A *document* is the parsed content of one file. To *prune* is to delete the keys that have no file. A *sealed* value
//! is encrypted by the client, and `Envelopes` has the encrypted forms of such values.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, KeyDifference, KeyValue, Txn};

use super::merge::is_same_document;
use super::source::{FileDocument, SourceFiles};
use crate::arguments::Apply;
use crate::clients::encrypts_key;
use crate::prefixes::is_promotion_list;
use crate::print::secrets::{PLAINTEXT_PLACEHOLDER, SEALED_PLACEHOLDER};
use crate::steps::sealed::Envelopes;

/// A key whose stored value differs from its file.
pub struct PlannedChange<'a> {
    pub key: Bytes,
    /// The stored key and value, or `None` for a new key.
    pub before: Option<&'a KeyValue>,
    /// The new value. Like `document`, it is `None` for a deletion.
    pub after: Option<Bytes>,
    pub document: Option<&'a FileDocument>,
    /// Whether the stored value is encrypted.
    was_sealed: bool,
}

impl PlannedChange<'_> {
    /// Returns whether plaintext would replace an encrypted value.
    pub fn removes_encryption(&self, client: &Client) -> bool {
        let is_plaintext = self.after.as_deref().is_some_and(|after| !is_envelope(after));
        self.was_sealed && is_plaintext && !encrypts_key(client, &self.key)
    }

    /// Returns the difference as it may be printed. If either side is sealed, both are hidden: a sealed side becomes
    /// `SEALED_PLACEHOLDER`, and a plain side becomes `PLAINTEXT_PLACEHOLDER`.
    pub fn masked_difference(&self, client: &Client) -> KeyDifference {
        let is_sealed = encrypts_key(client, &self.key) || self.after.as_deref().is_some_and(is_envelope);
        let mask = |value: &Bytes, is_encrypted| {
            if is_encrypted {
                SEALED_PLACEHOLDER
            } else if self.was_sealed || is_sealed {
                PLAINTEXT_PLACEHOLDER.into()
            } else {
                value.clone()
            }
        };
        KeyDifference {
            key: self.key.clone(),
            before: self.before.map(|kv| mask(&kv.value, self.was_sealed)),
            after: self.after.as_ref().map(|value| mask(value, is_sealed)),
            unopened: None,
        }
    }
}

/// The changes that are needed, in the order of their keys.
#[derive(Default)]
pub struct ApplyPlan<'a> {
    pub changes: Vec<PlannedChange<'a>>,
    /// Keys without a document that are not pruned, because their file is skipped.
    pub kept_for_skipped_file: Vec<&'a KeyValue>,
    /// The number of keys that are not pruned because they never had a file. These are the lists of exceptions for
    /// `cfgctl promote`, and without --overwrite the keys that did not come from this directory.
    pub never_had_file_count: usize,
    /// Keys with a lease that already have the value of their file, and so keep the lease.
    pub unchanged_leased: Vec<&'a KeyValue>,
    /// The values of all keys that remain. A request that prunes lists them, and the server deletes the others.
    desired_values: BTreeMap<Bytes, Bytes>,
}

impl<'a> ApplyPlan<'a> {
    pub fn new(
        arguments: &Apply,
        source: &'a SourceFiles,
        stored: &'a [KeyValue],
        envelopes: &Envelopes,
    ) -> ApplyPlan<'a> {
        let mut plan = ApplyPlan::default();
        let mut unmatched: HashMap<&[u8], &KeyValue> = stored.iter().map(|kv| (&kv.key[..], kv)).collect();
        for (name, document) in &source.documents {
            let key = full_key(&arguments.prefix, name);
            let before = unmatched.remove(&key[..]);
            plan.add_document(key, document, before, envelopes);
        }

        if arguments.prune {
            // Keys with a lease are not configuration, and the server never prunes them.
            let prunable = stored
                .iter()
                .filter(|kv| kv.lease == 0 && unmatched.contains_key(&kv.key[..]));
            plan.prune(prunable, &arguments.prefix, source, envelopes);
            plan.changes.sort_by(|a, b| a.key.cmp(&b.key));
        }
        plan
    }

    /// Plans the write of a document, unless its key already has that value.
    fn add_document(
        &mut self,
        key: Bytes,
        document: &'a FileDocument,
        before: Option<&'a KeyValue>,
        envelopes: &Envelopes,
    ) {
        let equals_file = |kv: &KeyValue| {
            as_stored(kv, envelopes) == document.value || is_same_document(&kv.value, &document.value)
        };
        match before.filter(|kv| equals_file(kv)) {
            // A leased key is left out of `desired_values`, because the server would drop the lease of a key in the
            // request.
            Some(kv) if kv.lease != 0 => self.unchanged_leased.push(kv),
            Some(kv) => {
                self.desired_values.insert(key, as_stored(kv, envelopes));
            }
            None => {
                self.changes.push(PlannedChange {
                    key: key.clone(),
                    before,
                    after: Some(document.value.clone()),
                    document: Some(document),
                    was_sealed: envelopes.contains_key(&key),
                });
                self.desired_values.insert(key, document.value.clone());
            }
        }
    }

    /// Plans the deletion of keys that have no document, except for those that never had one or whose file is skipped.
    fn prune(
        &mut self,
        prunable: impl Iterator<Item = &'a KeyValue>,
        prefix: &str,
        source: &SourceFiles,
        envelopes: &Envelopes,
    ) {
        for kv in prunable {
            let is_skipped =
                str::from_utf8(&kv.key[prefix.len()..]).is_ok_and(|name| source.is_skipped(name));
            let never_had_file = is_promotion_list(&kv.key, &kv.value)
                || source
                    .removed
                    .as_ref()
                    .is_some_and(|removed| !removed.contains(&kv.key));
            if is_skipped {
                self.desired_values
                    .insert(kv.key.clone(), as_stored(kv, envelopes));
                self.kept_for_skipped_file.push(kv);
            } else if never_had_file {
                self.desired_values
                    .insert(kv.key.clone(), as_stored(kv, envelopes));
                self.never_had_file_count += 1;
            } else {
                self.changes.push(PlannedChange {
                    key: kv.key.clone(),
                    before: Some(kv),
                    after: None,
                    document: None,
                    was_sealed: envelopes.contains_key(&kv.key),
                });
            }
        }
    }

    pub fn deleted_keys(&self) -> impl Iterator<Item = &Bytes> {
        let deletions = self.changes.iter().filter(|change| change.after.is_none());
        deletions.map(|change| &change.key)
    }

    pub fn changes_key(&self, key: &Bytes) -> bool {
        self.changes
            .binary_search_by_key(&key, |change| &change.key)
            .is_ok()
    }

    /// Returns the request that writes the plan, unless an affected key has changed after `read_revision`.
    pub fn request(&self, arguments: &Apply, comment: String, read_revision: i64) -> cfgstore_client::Apply {
        let prune = self.deleted_keys().next().is_some();
        let entry = |(key, value): (&Bytes, &Bytes)| (key.to_vec(), value.clone());
        let changed = (self.changes.iter()).filter_map(|change| Some((&change.key, change.after.as_ref()?)));
        cfgstore_client::Apply {
            entries: if prune {
                self.desired_values.iter().map(entry).collect()
            } else {
                changed.map(entry).collect()
            },
            prune: prune.then(|| arguments.prefix.clone().into_bytes()),
            dry_run: arguments.dry_run,
            if_unchanged_since: read_revision,
            comment,
        }
    }

    /// Returns the size and the file of the largest value to write.
    pub fn largest_file(&self) -> Option<(usize, &Path)> {
        let files = (self.changes.iter())
            .filter_map(|change| Some((change.after.as_ref()?.len(), change.document?.file.as_path())));
        files.max()
    }

    /// Returns the changes, each on the condition that its key is still as it was read.
    pub fn txn(&self) -> Txn {
        let mut txn = Txn::new();
        for change in &self.changes {
            txn = txn.if_revision(&change.key, change.before.map_or(0, |kv| kv.mod_revision));
            txn = match &change.after {
                Some(value) => txn.put(&change.key, value.clone()),
                None => txn.delete(&change.key),
            };
        }
        txn
    }
}

fn full_key(prefix: &str, name: &str) -> Bytes {
    Bytes::from(format!("{prefix}{name}"))
}

/// Returns a value as it is stored, which is its envelope if it is sealed. An unchanged key must be sent in that form.
/// The keyring may be able to decrypt a value that it would not seal again, and sending the plaintext would then expose
/// that value.
fn as_stored(kv: &KeyValue, envelopes: &Envelopes) -> Bytes {
    envelopes.get(&kv.key).unwrap_or(&kv.value).clone()
}
