//! Keeps secrets out of differences. Only a command that was asked for a value may print it.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{Client, HistoryChange, KeyDifference};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_documents::Value;

/// Stands for a sealed value. Text output shows it as `<sealed>`.
pub const HIDDEN: Bytes = Bytes::from_static(br#"{"$sealed":true}"#);
/// Stands for a secret that is stored unencrypted. Text output shows it as `<hidden plaintext>`.
pub const HIDDEN_PLAINTEXT: &[u8] = br#"{"$sealed":false}"#;

/// Only an exact envelope counts. Otherwise a member `$sealed` could hide a document from its reviewer.
pub fn is_sealed(value: &[u8]) -> bool {
    is_envelope(value) && Value::of_stored(value).is_ok_and(|value| value.is_sealed())
}

/// Hides the other versions of a key if one is sealed. After `keys reseal`, for example, they are the same secret.
pub fn masked<const N: usize>(versions: [&Option<Bytes>; N]) -> [Option<Bytes>; N] {
    let is_secret = versions.into_iter().flatten().any(|it| is_sealed(it));
    versions.map(|version| match version {
        Some(value) if is_secret && !is_sealed(value) && !is_placeholder(value) => {
            Some(HIDDEN_PLAINTEXT.into())
        }
        other => other.clone(),
    })
}

pub fn masked_difference(difference: &KeyDifference) -> KeyDifference {
    let [before, after] = masked([&difference.before, &difference.after]);
    KeyDifference {
        before,
        after,
        ..difference.clone()
    }
}

/// Hides the plaintext of the keys that the keyring covers, and of those that a later one of these changes seals.
pub fn mask_history(changes: &mut [HistoryChange], keyring: Option<&Keyring>) {
    let mut last_sealed = HashMap::new();
    for change in &*changes {
        if change
            .previous_value
            .iter()
            .chain([&change.value])
            .any(|it| is_sealed(it))
        {
            let revision = last_sealed.entry(change.key.clone()).or_insert(0);
            *revision = change.revision.max(*revision);
        }
    }
    for change in changes {
        let is_secret = keyring.is_some_and(|it| it.covers(&change.key))
            || last_sealed
                .get(&change.key)
                .is_some_and(|&last| change.revision <= last);
        for value in change.previous_value.iter_mut().chain([&mut change.value]) {
            if is_secret && !is_sealed(value) && !is_placeholder(value) {
                *value = HIDDEN_PLAINTEXT.into();
            }
        }
    }
}

/// Returns a difference as a writing command prints it, since that output often goes to a log.
pub fn for_log(client: &Client, prefix: &[u8], difference: &KeyDifference) -> KeyDifference {
    cfgstore_write_warnings::without_likely_secrets(
        prefix,
        difference,
        crate::clients::keyring_of(client).as_deref(),
    )
}
