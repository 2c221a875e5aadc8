//! Compares files with stored keys, and writes the difference in one revision.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, Error, ErrorCode, ErrorKind, KeyDifference, KeyValue, Txn};
use cfgstore_documents::Value;

use super::source::{Document, Source, shown};
use crate::arguments::Apply;
use crate::clients::seals;
use crate::failure::Failure;
use crate::output::human_bytes;
use crate::prefixes::is_promotion_list;
use crate::print::secrets::{HIDDEN, HIDDEN_PLAINTEXT};
use crate::steps::sealed::Envelopes;

/// What an entry adds to a request besides its key and value, at most.
const ENTRY_BYTES: usize = 24;

/// A key whose stored value differs from its file.
pub struct Change<'a> {
    pub key: Bytes,
    pub before: Option<&'a KeyValue>,
    pub after: Option<Bytes>,
    pub document: Option<&'a Document>,
    was_sealed: bool,
}

impl Change<'_> {
    /// Returns the difference as it may be printed.
    pub fn masked(&self, client: &Client) -> KeyDifference {
        let is_sealed = seals(client, &self.key) || self.after.as_deref().is_some_and(is_envelope);
        let mask = |value: &Bytes, is_encrypted| match is_encrypted {
            true => HIDDEN,
            false if self.was_sealed || is_sealed => HIDDEN_PLAINTEXT.into(),
            false => value.clone(),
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
pub struct Plan<'a> {
    pub changes: Vec<Change<'a>>,
    /// Keys without a document that are not pruned, because their file is skipped.
    pub kept: Vec<&'a KeyValue>,
    /// The number of keys that never had a file, such as lists of what is not promoted. They are not pruned.
    pub without_file: usize,
    /// Keys with a lease that already have the value of their file, and so keep the lease.
    pub expiring: Vec<&'a KeyValue>,
    /// The values of all keys that remain.
    wanted: BTreeMap<Bytes, Bytes>,
}

impl<'a> Plan<'a> {
    pub fn new(
        arguments: &Apply,
        source: &'a Source,
        stored: &'a [KeyValue],
        envelopes: &Envelopes,
    ) -> Plan<'a> {
        // A keyring may decrypt a key that it would not seal again.
        let unchanged = |kv: &KeyValue| envelopes.get(&kv.key).unwrap_or(&kv.value).clone();
        let whole = |key: &String| Bytes::from(format!("{}{key}", arguments.prefix));
        let mut left: HashMap<&[u8], &KeyValue> = stored.iter().map(|kv| (&kv.key[..], kv)).collect();
        let mut plan = Plan::default();
        for (key, document) in &source.documents {
            let key = whole(key);
            let before = left.remove(&key[..]);
            // A difference in formatting alone is not a change.
            let same = before.filter(|kv| {
                kv.value == document.value
                    || unchanged(kv) == document.value
                    || Value::of_stored(&kv.value).is_ok_and(|value| value.to_json() == document.value)
            });
            // The server would drop the lease of a key in the request.
            if let Some(kv) = same.filter(|kv| kv.lease != 0) {
                plan.expiring.push(kv);
                continue;
            }
            let value = same.map_or(document.value.clone(), unchanged);
            if same.is_none() {
                plan.changes.push(Change {
                    key: key.clone(),
                    before,
                    after: Some(value.clone()),
                    document: Some(document),
                    was_sealed: envelopes.contains_key(&key),
                });
            }
            plan.wanted.insert(key, value);
        }
        if !arguments.prune {
            return plan;
        }
        let skipped: HashSet<Bytes> = source
            .skipped
            .iter()
            .flat_map(|file| &file.keys)
            .chain(&source.hidden_folders)
            .map(whole)
            .collect();
        // Keys with a lease are not configuration, and the server never prunes them.
        for kv in stored
            .iter()
            .filter(|kv| kv.lease == 0 && left.contains_key(&kv.key[..]))
        {
            let mut folders = (0..kv.key.len()).filter(|&at| kv.key[at] == b'/');
            if is_promotion_list(&kv.key, &kv.value)
                || source.removed.as_ref().is_some_and(|it| !it.contains(&kv.key))
            {
                plan.wanted.insert(kv.key.clone(), unchanged(kv));
                plan.without_file += 1;
            } else if skipped.contains(&kv.key) || folders.any(|at| skipped.contains(&kv.key[..=at])) {
                plan.wanted.insert(kv.key.clone(), unchanged(kv));
                plan.kept.push(kv);
            } else {
                plan.changes.push(Change {
                    key: kv.key.clone(),
                    before: Some(kv),
                    after: None,
                    document: None,
                    was_sealed: envelopes.contains_key(&kv.key),
                });
            }
        }
        plan.changes.sort_by(|a, b| a.key.cmp(&b.key));
        plan
    }

    pub fn deleted(&self) -> impl Iterator<Item = &Bytes> {
        let deletions = self.changes.iter().filter(|change| change.after.is_none());
        deletions.map(|change| &change.key)
    }

    /// Writes the plan unless an affected key changed after `read_at`. In a dry run, the server only validates
    /// it.
    pub async fn commit(&self, client: &Client, arguments: &Apply, read_at: i64) -> Result<i64, Failure> {
        let mut request = self.request(arguments, arguments.prune, read_at);
        let mut applied = client.apply(&request).await;
        // To prune, a request lists every key that remains. A small change to a large folder needs no such list.
        if arguments.prune && applied.as_ref().is_err_and(is_too_large) && self.deleted().next().is_none() {
            request = self.request(arguments, false, read_at);
            applied = client.apply(&request).await;
        }
        match applied {
            Ok(applied) => Ok(applied.revision),
            Err(error) if error.kind == ErrorKind::Unsupported && arguments.dry_run => Ok(read_at),
            Err(error) if error.kind == ErrorKind::Unsupported => self.commit_to_etcd(client).await,
            Err(error) if is_too_large(&error) => Err(self.too_large(&request, error)),
            Err(error) => Err(error.into()),
        }
    }

    fn request(&self, arguments: &Apply, prune: bool, read_at: i64) -> cfgstore_client::Apply {
        let entry = |(key, value): (&Bytes, &Bytes)| (key.to_vec(), value.clone());
        let changed = (self.changes.iter()).filter_map(|change| Some((&change.key, change.after.as_ref()?)));
        cfgstore_client::Apply {
            entries: if prune {
                self.wanted.iter().map(entry).collect()
            } else {
                changed.map(entry).collect()
            },
            prune: prune.then(|| arguments.prefix.clone().into_bytes()),
            dry_run: arguments.dry_run,
            if_unchanged_since: read_at,
            comment: arguments.intent.comment.clone(),
        }
    }

    /// Explains a refusal by size with the limit, the remedies and the largest file.
    fn too_large(&self, request: &cfgstore_client::Apply, error: Error) -> Failure {
        let sizes = request
            .entries
            .iter()
            .map(|(key, value)| key.len() + value.len() + ENTRY_BYTES);
        let bytes: usize = sizes.sum();
        let mut why = format!(
            "nothing is written: {} keys with {} do not fit into one request",
            request.entries.len(),
            human_bytes(bytes as u64)
        );
        let files = (self.changes.iter())
            .filter_map(|change| Some((change.after.as_ref()?.len(), &change.document?.file)));
        if let Some((size, file)) = files.max() {
            why += &format!(
                ", the largest from {} with {}",
                shown(file),
                human_bytes(size as u64)
            );
        }
        why += "; ";
        if error.kind == ErrorKind::TooLarge {
            // Sealing makes a value a third longer.
            let enough = (bytes + bytes / 2).next_multiple_of(1 << 20).min(256 << 20);
            why +=
                &format!("start the members, or the embedded store, with --max-request-bytes {enough}, or ");
        }
        why += "apply one subfolder at a time";
        if request.prune.is_some() {
            why += ", or leave out --prune, which also sends the unchanged keys";
        }
        Failure::from(error).explained(&format!("{why}. The server says"))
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

    /// etcd has no apply, so the plan must fit in one transaction.
    async fn commit_to_etcd(&self, client: &Client) -> Result<i64, Failure> {
        match client.txn(self.txn()).await {
            Ok(outcome) => Ok(outcome.revision),
            Err(error) if error.kind == ErrorKind::TooLarge => {
                let why = format!(
                    "nothing is written: {} keys differ, more than this etcd accepts in one revision (--max-txn-ops, --max-request-bytes)",
                    self.changes.len()
                );
                Err(Failure::from(error).explained(&why))
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Returns whether the server refused a request for its bytes or for its number of entries.
fn is_too_large(error: &Error) -> bool {
    error.kind == ErrorKind::TooLarge || error.code == Some(ErrorCode::TooManyChanges)
}
