//! Keeps secrets out of differences and of the history. Only a command that was asked for a value may print it.
//!
//! A sealed value is stored encrypted, in a JSON envelope with the member `$sealed`. Other versions of the same key may
//! hold the same secret as plaintext, and this module replaces those.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::seal::{Keyring, is_envelope};
use cfgstore_client::{ChangeSet, Client, HistoryChange, KeyDifference};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_documents::Value;

/// Stands for a sealed value. Text output shows it as `<sealed>`.
pub const SEALED_PLACEHOLDER: Bytes = Bytes::from_static(br#"{"$sealed":true}"#);
/// Stands for a secret that is stored unencrypted. Text output shows it as `<hidden plaintext>`.
pub const PLAINTEXT_PLACEHOLDER: &[u8] = br#"{"$sealed":false}"#;

/// Returns whether a value is sealed. Only an exact envelope counts, because a proposal could otherwise hide a document
/// from its reviewer by adding a member `$sealed`.
pub fn is_sealed(value: &[u8]) -> bool {
    is_envelope(value) && Value::of_stored(value).is_ok_and(|value| value.is_sealed())
}

/// Returns whether a value is plaintext: neither sealed, nor the placeholder for one that `cfgctl redact` has
/// destroyed.
fn is_plaintext(value: &[u8]) -> bool {
    !is_sealed(value) && !is_placeholder(value)
}

/// Returns the versions of one key, with every plaintext hidden if any version is sealed. After `cfgctl keys reseal`,
/// for example, they are the same secret. `None` is a version in which the key does not exist.
pub fn mask_versions<const N: usize>(versions: [&Option<Bytes>; N]) -> [Option<Bytes>; N] {
    let is_secret = versions.into_iter().flatten().any(|value| is_sealed(value));
    versions.map(|version| match version {
        Some(value) if is_secret && is_plaintext(value) => Some(PLAINTEXT_PLACEHOLDER.into()),
        other => other.clone(),
    })
}

pub fn masked_difference(difference: &KeyDifference) -> KeyDifference {
    let [before, after] = mask_versions([&difference.before, &difference.after]);
    KeyDifference {
        before,
        after,
        ..difference.clone()
    }
}

/// Hides the plaintext of the keys that the keyring covers, and of those that a later one of these changes seals.
pub fn mask_history(changes: &mut [HistoryChange], keyring: Option<&Keyring>) {
    // Find the last revision at which each key had a sealed value.
    let mut last_sealed = HashMap::new();
    for change in &*changes {
        let mut values = change.previous_value.iter().chain([&change.value]);
        if values.any(|value| is_sealed(value)) {
            let revision = last_sealed.entry(change.key.clone()).or_insert(0);
            *revision = change.revision.max(*revision);
        }
    }

    for change in changes {
        let is_covered = keyring.is_some_and(|keyring| keyring.covers(&change.key));
        let is_sealed_later = last_sealed
            .get(&change.key)
            .is_some_and(|&last| change.revision <= last);
        if !is_covered && !is_sealed_later {
            continue;
        }
        for value in change.previous_value.iter_mut().chain([&mut change.value]) {
            if is_plaintext(value) {
                *value = PLAINTEXT_PLACEHOLDER.into();
            }
        }
    }
}

/// Hides likely secrets in a difference that a writing command prints, since that output often goes to a log. `prefix`
/// is the part of the key that the difference omits, and may be empty.
pub fn mask_for_log(client: &Client, prefix: &[u8], difference: &KeyDifference) -> KeyDifference {
    cfgstore_write_warnings::mask_likely_secrets(
        prefix,
        difference,
        crate::clients::loaded_keyring(client).as_deref(),
    )
}

/// Like [`mask_for_log`], for every value in a change set.
pub fn mask_change_set_for_log(client: &Client, mut set: ChangeSet) -> ChangeSet {
    let no_prefix = b"";
    let mask = |key: &Bytes, value: &mut Option<Bytes>| {
        let alone = KeyDifference {
            key: key.clone(),
            before: value.take(),
            after: None,
            unopened: None,
        };
        *value = mask_for_log(client, no_prefix, &alone).before;
    };

    for proposed in set.differences.iter_mut().chain(&mut set.as_proposed) {
        proposed.change = mask_for_log(client, no_prefix, &proposed.change);
        mask(&proposed.change.key, &mut proposed.current);
    }
    for timeline in &mut set.timelines {
        mask(&timeline.key, &mut timeline.now);
        for step in &mut timeline.steps {
            mask(&timeline.key, &mut step.value);
        }
    }
    set
}
