//! Counts and reseals the sealed values in a store.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::without_variables;
use cfgstore_client::seal::{Keyring, is_envelope, is_managed, key_id_of};
use cfgstore_client::{
    ChangeKind, Client, ErrorKind, HistoryChange, HistoryQuery, KeyValue, PutOptions, Range,
};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_proto::cfgstore::v1::RedactRequest;

use super::proposals::{self, PendingWrite, ResealProposer};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_written_only_by_server, selects};
use crate::value::to_line;

/// Number of keys per request. It is small because values may be large.
const PAGE_KEYS: u32 = 100;
/// Maximum attempts to reseal a value that keeps changing.
const ATTEMPTS: usize = 20;

/// Reads the keys with a prefix in pages, each at the then current revision. The client must have no keyring,
/// so that values are returned as stored.
struct Pages<'a, F> {
    is_ordinary: F,
    client: &'a Client,
    prefix: &'a str,
    after: Option<Vec<u8>>,
    done: bool,
}

impl<F: FnMut(&[u8], &[u8]) -> bool> Pages<'_, F> {
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Failure> {
        if self.done {
            return Ok(None);
        }
        let mut range = Range::prefix(self.prefix).limit(PAGE_KEYS);
        if let Some(after) = &self.after {
            range = range.after(after);
        }
        let mut found = self.client.range(&range).await?;
        self.done = !found.more;
        self.after = found.kvs.last().map(|last| last.key.to_vec());
        // A pattern can match the record of a candidate or of a change set, which no client can write.
        found
            .kvs
            .retain(|kv| !is_written_only_by_server(&kv.key) || is_envelope(&kv.value));
        // The cluster encrypts the variables of an environment.
        found
            .kvs
            .retain(|kv| (self.is_ordinary)(&kv.key, &kv.value) && !is_managed(&kv.value));
        Ok(Some(found.kvs))
    }
}

fn pages<'a>(client: &'a Client, prefix: &'a str) -> Pages<'a, impl FnMut(&[u8], &[u8]) -> bool> {
    Pages {
        is_ordinary: without_variables(),
        client,
        prefix,
        after: None,
        done: false,
    }
}

/// Numbers of values by how they are sealed.
#[derive(Default)]
pub struct Count {
    /// Number of sealed values per key id.
    pub sealed: BTreeMap<String, u64>,
    /// One example store key per key id.
    pub example: BTreeMap<String, String>,
    /// Envelopes without a readable key id.
    pub damaged: u64,
    /// Plaintext values that match a pattern.
    pub plain: u64,
}

pub async fn count(client: &Client, prefix: &str, keyring: &Keyring) -> Result<Count, Failure> {
    let mut count = Count::default();
    let mut pages = pages(client, prefix);
    while let Some(page) = pages.next().await? {
        for kv in page {
            match key_id_of(&kv.value) {
                Some(id) => {
                    *count.sealed.entry(id.to_owned()).or_default() += 1;
                    count
                        .example
                        .entry(id.to_owned())
                        .or_insert_with(|| to_line(&kv.key));
                }
                None if is_envelope(&kv.value) => count.damaged += 1,
                None if keyring.covers(&kv.key) => count.plain += 1,
                None => {}
            }
        }
    }
    Ok(count)
}

/// Numbers of values by the outcome of resealing.
#[derive(Default)]
pub struct Resealed {
    /// Values that were sealed with another key.
    pub resealed: u64,
    /// Values that were in plaintext.
    pub sealed: u64,
    /// Values that already used the primary key.
    pub current: u64,
    /// Values that could not be decrypted, kept changing, are protected, or wait in a change set.
    pub left: u64,
    /// Sealed values whose plaintext stays in the history, because the caller may not redact it.
    pub exposed: u64,
    /// The change sets that were created for protected keys.
    pub change_sets: Vec<i64>,
}

/// Seals with the primary key all values that use another key, and all plaintext values that match a pattern.
/// Each write is conditional on the revision that was read.
pub async fn reseal(
    client: &Client,
    prefix: &str,
    keyring: &Keyring,
    mut proposer: Option<ResealProposer>,
    output: &mut Output,
) -> Result<Resealed, Failure> {
    let mut done = Resealed::default();
    let mut change_sets = BTreeMap::new();
    let mut pending_writes = proposals::list_pending_writes(client, prefix).await?;
    pending_writes.retain(|pending| selects(prefix.as_bytes(), &pending.key));
    for pending in pending_writes {
        if let Some(id) = pending.sealed_with.as_ref().filter(|id| *id != keyring.primary()) {
            done.left += 1;
            output.warn(&format!(
                "change set {} seals {} with key {id}; {}, and run this again",
                pending.change_set,
                to_line(&pending.key),
                pending.remedy
            ));
        }
        change_sets.insert(pending.key.clone(), pending);
    }
    let mut pages = pages(client, prefix);
    let mut has_keys = false;
    while let Some(page) = pages.next().await? {
        for kv in page.into_iter().filter(|kv| selects(prefix.as_bytes(), &kv.key)) {
            has_keys = true;
            let pending = change_sets.get(&kv.key);
            let (key, was_sealed) = (kv.key.clone(), is_envelope(&kv.value));
            let is_sealed =
                reseal_one(client, keyring, kv, pending, proposer.as_mut(), &mut done, output).await?;
            if is_sealed && keyring.covers(&key) {
                redact_plaintext(client, &key, was_sealed, &mut done, output).await?;
            }
        }
    }
    if !has_keys && !prefix.is_empty() && change_sets.is_empty() {
        return Err(Failure::missing(format!(
            "nothing was resealed, because {prefix:?} has no keys"
        )));
    }
    if let Some(proposer) = proposer {
        done.change_sets = proposer.finish(client, output).await?;
    }
    Ok(done)
}

/// Removes the versions of a sealed key in which every reader could still find its value. They may be from before an
/// interrupted run, or before the publication of a proposal.
async fn redact_plaintext(
    client: &Client,
    key: &Bytes,
    was_sealed: bool,
    done: &mut Resealed,
    output: &mut Output,
) -> Result<(), Failure> {
    let history = match client.history(&HistoryQuery::of(Range::key(key))).await {
        Err(error) if error.kind == ErrorKind::Unsupported => {
            if !was_sealed {
                let key = to_line(key);
                output.warn(&format!(
                    "warning: etcd has the plaintext of {key} until it is compacted"
                ));
            }
            return Ok(());
        }
        history => history?,
    };
    let is_plaintext = |change: &HistoryChange| {
        change.kind == ChangeKind::Put && !is_envelope(&change.value) && !is_placeholder(&change.value)
    };
    // The store keeps the revisions since its last compaction even of a key without history.
    if was_sealed && !history.iter().any(is_plaintext) {
        return Ok(());
    }

    let request = RedactRequest {
        key: key.clone(),
        ..RedactRequest::default()
    };
    match client.redact(&request, "it has been sealed").await {
        Ok(_) => Ok(()),
        Err(error) if error.kind == ErrorKind::Denied => {
            done.exposed += 1;
            output.warn(&format!(
                "the history of {} still has its plaintext",
                to_line(key)
            ));
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// Returns whether the key is now sealed with the primary key.
async fn reseal_one(
    client: &Client,
    keyring: &Keyring,
    mut kv: KeyValue,
    pending: Option<&PendingWrite>,
    proposer: Option<&mut ResealProposer>,
    done: &mut Resealed,
    output: &mut Output,
) -> Result<bool, Failure> {
    for _ in 0..ATTEMPTS {
        let was_sealed = is_envelope(&kv.value);
        if !was_sealed && !keyring.covers(&kv.key) {
            return Ok(false);
        }
        if key_id_of(&kv.value) == Some(keyring.primary()) {
            done.current += 1;
            return Ok(true);
        }
        if let Some(PendingWrite {
            change_set, remedy, ..
        }) = pending
        {
            done.left += 1;
            output.warn(&format!(
                "resealing {} would put change set {change_set} in conflict; {remedy}, and run this again",
                to_line(&kv.key)
            ));
            return Ok(false);
        }
        let opened = if was_sealed {
            keyring.open(&kv.key, &kv.value)
        } else {
            Ok(kv.value.to_vec())
        };
        let sealed = match opened.and_then(|plain| keyring.seal(&kv.key, &plain)) {
            Ok(sealed) => Bytes::from(sealed),
            Err(error) => {
                done.left += 1;
                output.warn(&error.to_string());
                return Ok(false);
            }
        };
        let options = PutOptions {
            if_revision: Some(kv.mod_revision),
            lease: kv.lease,
            ttl: None,
            comment: "sealed with another key".to_owned(),
        };
        match client.put(&kv.key, sealed.clone(), &options).await {
            Ok(_) => {
                let (count, how) = if was_sealed {
                    (&mut done.resealed, "resealed")
                } else {
                    (&mut done.sealed, "sealed")
                };
                *count += 1;
                if !output.is_json() {
                    output.line(&format!("{how}: {}", to_line(&kv.key)))?;
                }
                return Ok(true);
            }
            // Another client wrote the key, or its lease expired. Retry with the current value.
            Err(error) if matches!(error.kind, ErrorKind::Conflict | ErrorKind::NotFound) => {
                match client.get(&kv.key).await? {
                    Some(now) => kv = now,
                    None => return Ok(false),
                }
            }
            Err(error) if error.kind == ErrorKind::Protected => {
                if let Some(proposer) = proposer {
                    proposer.add(client, &kv, sealed, output).await?;
                    return Ok(false);
                }
                done.left += 1;
                output.warn(&format!(
                    "{} is protected; use `cfgctl keys reseal --propose --comment TEXT`",
                    to_line(&kv.key)
                ));
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
    }
    done.left += 1;
    output.warn(&format!(
        "{} changes too often to be resealed; run this again",
        to_line(&kv.key)
    ));
    Ok(false)
}
