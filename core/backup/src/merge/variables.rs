//! Compares and merges the variables, and the keys that encrypt their secrets.

use std::collections::BTreeSet;

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::seal::Keyring;
use cfgstore_client::seal::master::{
    CHECKS_KEY, DATA_KEYS_PREFIX, MasterKeys, SAVED_CHECK_KEY, SEALING_CHECK_KEY, lines,
};
use cfgstore_common::namespace::{DESCRIBED_PREFIX, IMPORTED_PREFIX};
use cfgstore_store::{DECLARED_PREFIX, State};

use super::{Kept, KeptChange, Sides, Writes, value_of};
use crate::join_records::records_below;

/// Names the variables about which the user has a choice. An environment that only one side has stays in any case.
pub(crate) fn differences(backup: &State, present: &State, masters: &MasterKeys) -> Vec<String> {
    let shared = Vec::from_iter(present.environments().filter(|name| backup.has_environment(name)));
    differences_in(&shared, backup, present, masters)
}

/// Names the variables that these environments would gain, lose or change by returning to the backup.
fn differences_in(
    environments: &[&Name],
    backup: &State,
    present: &State,
    masters: &MasterKeys,
) -> Vec<String> {
    let mut names = Vec::new();
    for &environment in environments {
        let keys_of = |state: &State| {
            let key = format!("{DATA_KEYS_PREFIX}{environment}");
            masters.data_keys(key.as_bytes(), value_of(state, key.as_bytes())?)
        };
        let old_keys = keys_of(backup);
        let new_keys = keys_of(present);

        let records = [backup, present].map(|state| state.variables(environment));
        for key in BTreeSet::from_iter(records.iter().flatten().map(|record| record.key())) {
            // The same text has another ciphertext each time that it is encrypted.
            let old_text = open(backup, key, old_keys.as_ref());
            let has_same_text = old_text.is_some() && old_text == open(present, key, new_keys.as_ref());
            if value_of(backup, key) != value_of(present, key) && !has_same_text {
                let name = key[environment.folder().len()..].escape_ascii();
                names.push(format!("{name} of {environment}"));
            }
        }
    }
    names
}

fn open(state: &State, key: &[u8], keys: Option<&Keyring>) -> Option<Text> {
    Stored::parse(value_of(state, key)?).ok()?.open(key, keys).ok()
}

/// Gives these environments their present variables, with their descriptions and the record of their import.
pub(super) fn keep_current(
    environments: &[&Name],
    present: &State,
    masters: &MasterKeys,
    writes: &mut Writes<'_>,
    kept: &mut Kept,
) {
    let backup = writes.backup;
    for name in differences_in(environments, backup, present, masters) {
        kept.add(KeptChange::Variables, name);
    }
    for &environment in environments {
        let folder = environment.folder();
        let old = records_below(backup, folder.as_bytes());
        let new = records_below(present, folder.as_bytes());
        let descriptions = records_below(present, format!("{DESCRIBED_PREFIX}{folder}").as_bytes());
        for record in old.into_iter().chain(new).chain(descriptions) {
            writes.copy(present, record.key());
        }
        for prefix in [DECLARED_PREFIX, IMPORTED_PREFIX] {
            writes.copy(present, format!("{prefix}{environment}").as_bytes());
        }
    }
}

/// Adds the master keys and the data keys that the present store has gained. The newest of each encrypts from then on.
pub(super) fn keep_encryption_keys(sides: Sides<'_>, writes: &mut Writes<'_>, kept: &mut Kept) {
    for key in key_records(sides.present) {
        let old = value_of(sides.backup, key).unwrap_or_default();
        let merged = joined_lines(old, value_of(sides.present, key).unwrap_or_default());
        if lines(&merged).eq(lines(old)) {
            continue;
        }
        writes.set(key, Some(&merged));
        if !old.is_empty() {
            let name = match key.strip_prefix(DATA_KEYS_PREFIX.as_bytes()) {
                Some(environment) => format!("the key of {}", environment.escape_ascii()),
                None => "the master key".to_owned(),
            };
            kept.add(KeptChange::RotatedKeys, name);
        }
    }

    // These say for which master key the recovery key was saved, and which one seals the backups.
    for key in [SAVED_CHECK_KEY, SEALING_CHECK_KEY].map(str::as_bytes) {
        if sides.present.is_server_key(key) && value_of(sides.present, key) != value_of(sides.base, key) {
            writes.copy(sides.present, key);
        }
    }
}

/// Adds the keys with which an unrelated store has encrypted its variables. Those of the backup go on encrypting.
pub(super) fn add_keys_of_other_store(other: &State, writes: &mut Writes<'_>) {
    for key in key_records(other) {
        let own = value_of(writes.backup, key).unwrap_or_default();
        writes.set(
            key,
            Some(&joined_lines(value_of(other, key).unwrap_or_default(), own)),
        );
    }
    // No recovery key has the master keys of both stores.
    writes.set(SAVED_CHECK_KEY.as_bytes(), None);
}

/// Returns the store keys of the master keys' checks, and of each environment's data keys.
fn key_records(state: &State) -> Vec<&[u8]> {
    let records = records_below(state, DATA_KEYS_PREFIX.as_bytes()).into_iter();
    let keys = records
        .chain(state.get(CHECKS_KEY.as_bytes()))
        .map(|record| record.key());
    keys.filter(|key| state.is_server_key(key)).collect()
}

/// Returns the lines of `first`, followed by those that only `second` has.
fn joined_lines(first: &[u8], second: &[u8]) -> Vec<u8> {
    let known = BTreeSet::from_iter(lines(first));
    let all = lines(first).chain(lines(second).filter(|line| !known.contains(line)));
    all.flat_map(|line| [line, b"\n"]).flatten().copied().collect()
}

/// Returns the backup's plain variable as a secret, or `None` if the environment's key is not available.
pub(super) fn encrypted(key: &[u8], masters: &MasterKeys, writes: &Writes<'_>) -> Option<Vec<u8>> {
    let (environment, _) = Name::of_key(key)?;
    let record_key = format!("{DATA_KEYS_PREFIX}{environment}").into_bytes();
    // A replaced key may have left with a host, so only the newest will do.
    let newest = lines(writes.get(&record_key)?).next_back()?;
    let keys = masters.data_keys(&record_key, newest)?;
    let text = open(writes.backup, key, None)?;
    Some(Stored::seal(key, text, &keys).ok()?.encode())
}
