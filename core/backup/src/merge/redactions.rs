//! Keeps out the values that were hidden since the backup: by a redaction, or because their key has become a secret.
//!
//! The present store shows a redaction in two ways. Its history has a placeholder for each value, and a note names the
//! key. Either may have been pruned, and a restored store has only the placeholders.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use bytes::Bytes;
use cfgstore_client::redaction::{RedactionNote, is_plaintext};
use cfgstore_client::seal::is_envelope;
use cfgstore_client::seal::master::MasterKeys;
use cfgstore_common::namespace::{
    APPLIED_PREFIX, CHANGE_PREFIX, IMPORTED_PREFIX, REDACTION_KEY, is_reserved,
};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_store::{KeyRange, Record, RedactionScope, State, Store};

use super::{Kept, KeptChange, Sides, Writes, value_of, variables};
use crate::join_records::records_below;

/// The keys whose old values are removed from the backup's history.
#[derive(Default)]
pub(super) struct Erasure(BTreeMap<Bytes, Redacted>);

#[derive(Clone, Copy, Default)]
struct Redacted {
    scope: RedactionScope,
    /// Whether an administrator has asked for it. Otherwise, a variable may merely have become a secret.
    is_requested: bool,
}

impl Erasure {
    pub fn apply(&self, store: &mut Store) {
        for scope in [RedactionScope::Plaintext, RedactionScope::SecretsToo] {
            let of_scope = self.0.iter().filter(|(_, redacted)| redacted.scope == scope);
            let keys = BTreeSet::from_iter(of_scope.map(|(key, _)| &key[..]));
            if !keys.is_empty() {
                store.erase_old_values(&keys, scope);
            }
        }
    }

    fn entry(&mut self, key: &[u8]) -> &mut Redacted {
        self.0.entry(Bytes::copy_from_slice(key)).or_default()
    }
}

/// Replaces the hidden values that are live in the backup, and returns what its history must lose.
pub(super) fn keep_hidden(
    sides: Sides<'_>,
    masters: &MasterKeys,
    writes: &mut Writes<'_>,
    kept: &mut Kept,
) -> Erasure {
    let Sides { backup, present, .. } = sides;
    let mut erasure = find_redactions(sides);
    for (key, redacted) in &erasure.0 {
        let is_secret_now = value_of(present, key).is_none_or(is_envelope);
        let has_become_secret = !redacted.is_requested && is_secret_now && is_variable(backup, key);
        if let Some(live) = backup.get(key)
            && writes.get(key) == Some(live.value())
            && backup.is_redactable(key, live.value(), redacted.scope)
            && !has_survived(present, live)
        {
            if has_become_secret {
                encrypt(key, present, masters, writes, kept);
            } else {
                writes.copy(present, key);
            }
        }
        if !has_become_secret {
            kept.add(KeptChange::RedactedKeys, key.escape_ascii().to_string());
        }
        replace_copies(sides, key, redacted.is_requested, writes);
    }

    // A value may also have been encrypted without a redaction: by a keyring, or by an earlier release.
    for now in records_below(present, b"") {
        let key = now.key();
        if !is_envelope(now.value()) || now.value() == value_of(sides.base, key).unwrap_or_default() {
            continue;
        }
        if !is_reserved(key) && writes.get(key).is_some_and(|value| !is_envelope(value)) {
            encrypt(key, present, masters, writes, kept);
            if is_variable(backup, key) && value_of(backup, key).is_some_and(is_plaintext) {
                erasure.entry(key);
            }
        }
    }
    erasure
}

fn is_variable(state: &State, key: &[u8]) -> bool {
    state.environment_of(KeyRange::Single(key)).is_some()
}

/// Encrypts the backup's value. Without the key for that, the present value stays.
fn encrypt(key: &[u8], present: &State, masters: &MasterKeys, writes: &mut Writes<'_>, kept: &mut Kept) {
    match variables::encrypted(key, masters, writes) {
        Some(secret) if is_variable(writes.backup, key) => writes.set(key, Some(&secret)),
        _ => writes.copy(present, key),
    }
    kept.add(KeptChange::EncryptedKeys, key.escape_ascii().to_string());
}

/// Returns the records of a range that the change log or the watch history has, some of them twice.
fn versions<'a>(state: &'a State, keys: KeyRange<'a>) -> impl Iterator<Item = &'a Record> {
    let logged = state.all_logged_changes().map(|change| &change.record);
    let in_range = logged.filter(move |record| keys.contains(record.key()));
    in_range.chain(state.retained_puts(keys))
}

/// Returns whether the present store still shows a value of the backup, which was then live during the redaction.
fn has_survived(present: &State, old: &Record) -> bool {
    versions(present, KeyRange::Single(old.key())).any(|record| record.value() == old.value())
}

/// Finds the keys of the backup that were redacted since.
fn find_redactions(
    Sides {
        backup,
        base,
        present,
    }: Sides<'_>,
) -> Erasure {
    let all_keys = KeyRange::From(b"");
    let placeholders = versions(present, all_keys).filter(|record| is_placeholder(record.value()));
    let erased = BTreeSet::from_iter(placeholders.map(|record| (record.key(), record.mod_revision())));
    let logged_notes = successors(present.last_change(REDACTION_KEY), |change| {
        present.change_before(change)
    });
    let notes = logged_notes
        .map(|change| &change.record)
        .chain(present.get(REDACTION_KEY))
        .filter(|note| present.last_redaction().is_some() && note.mod_revision() > base.revision());

    let mut requested = BTreeSet::new();
    let mut automatic = BTreeSet::new();
    for note in notes {
        match RedactionNote::decode(note.value()) {
            RedactionNote::Requested(key) => drop(requested.insert(key.into_bytes())),
            RedactionNote::Automatic { encrypted, .. } => {
                automatic.extend(encrypted.into_iter().map(String::into_bytes));
            }
        }
    }

    let mut erasure = Erasure::default();
    for old in versions(backup, all_keys) {
        let key = old.key();
        if is_reserved(key) || old.is_tombstone() || is_placeholder(old.value()) {
            continue;
        }
        // An environment's folder stands for all its secrets.
        let environment = backup.environment_of(KeyRange::Single(key));
        let is_secret = environment.is_some() && is_envelope(old.value());
        let is_in_named_folder = environment.is_some_and(|name| requested.contains(name.folder().as_bytes()));
        let is_erased = erased.contains(&(key, old.mod_revision()));
        if is_secret && (is_erased || is_in_named_folder) {
            *erasure.entry(key) = Redacted {
                scope: RedactionScope::SecretsToo,
                is_requested: true,
            };
        } else if is_erased || requested.contains(key) || automatic.contains(key) {
            erasure.entry(key).is_requested |= requested.contains(key);
        }
    }
    erasure
}

/// Replaces the records that have copies of a key's values by the present ones, which the redaction has cleaned.
fn replace_copies(
    Sides { backup, present, .. }: Sides<'_>,
    key: &[u8],
    is_requested: bool,
    writes: &mut Writes<'_>,
) {
    let mut copies = vec![[APPLIED_PREFIX.as_bytes(), key].concat()];
    // The record of an import is encrypted, so it matters only to a redaction that was asked for.
    if is_requested && let Some(environment) = backup.environment_of(KeyRange::Single(key)) {
        copies.push(format!("{IMPORTED_PREFIX}{environment}").into_bytes());
    }
    for copy in copies.iter().filter(|copy| backup.get(copy).is_some()) {
        writes.copy(present, copy);
    }

    for entries in records_below(backup, CHANGE_PREFIX) {
        let Some(change_set) = entries.key().strip_suffix(b"entries") else {
            continue;
        };
        if !entries.value().windows(key.len()).any(|part| part == key) {
            continue;
        }
        if present.get(entries.key()).is_some() {
            writes.copy(present, entries.key());
        } else {
            for record in records_below(backup, change_set) {
                writes.set(record.key(), None);
            }
        }
    }
}
