//! Says what became of the encryption keys that a host or a user had before it lost its access.

use cfgstore_join::pb::KeyRotation;
use serde_json::{Value, json};

/// Returns the outcome of a rotation for a server of the last release, which rotates no key and reports nothing.
pub fn not_attempted(environments: Vec<String>) -> KeyRotation {
    KeyRotation {
        rotated: Vec::new(),
        failed: environments,
        reason: "the member runs an older version".to_owned(),
    }
}

/// Returns the sentences about a rotation, each after a line break. There are none if no key was affected.
pub fn describe(rotation: &KeyRotation) -> String {
    let mut text = String::new();
    if !rotation.rotated.is_empty() {
        text.push_str(&format!(
            "\nRotated the encryption key of {}, so the old key opens no later value. Change the secrets that may have been read.",
            rotation.rotated.join(", ")
        ));
    }
    if !rotation.failed.is_empty() {
        text.push_str(&format!(
            "\nThe encryption key of {} was not rotated: {}.\nRun `cfgctl env rotate` for each, and then change the secrets.",
            rotation.failed.join(", "),
            rotation.reason
        ));
    }
    text
}

/// Returns the JSON member `rotation`.
pub fn to_json(rotation: &KeyRotation) -> Value {
    json!({ "rotated": rotation.rotated, "failed": rotation.failed, "reason": rotation.reason })
}
