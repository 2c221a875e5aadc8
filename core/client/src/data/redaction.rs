//! What a redaction removes from a secret's history, and the note that it leaves.

use cfgstore_common::redacted::is_placeholder;
use cfgstore_environment::Stored;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

/// The value of [`REDACTION_KEY`](cfgstore_common::namespace::REDACTION_KEY), which says why history was removed.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum RedactionNote {
    /// An administrator has asked for it, for this key or this environment's folder.
    Requested(String),
    /// Variables have become secrets.
    Automatic {
        /// The version of this encoding.
        version: u32,
        /// The keys of the variables.
        encrypted: Vec<String>,
    },
}

impl RedactionNote {
    /// Returns the note for variables that have become secrets.
    pub fn automatic(encrypted: Vec<String>) -> RedactionNote {
        RedactionNote::Automatic {
            version: VERSION,
            encrypted,
        }
    }

    /// Reads a note. One that this version does not know counts as a request for all keys, which is the safe side.
    pub fn decode(value: &[u8]) -> RedactionNote {
        match serde_json::from_slice(value) {
            Ok(note @ (RedactionNote::Requested(_) | RedactionNote::Automatic { version: VERSION, .. })) => {
                note
            }
            _ => RedactionNote::Requested("/".to_owned()),
        }
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a note has only text and a number")
    }
}

/// Returns whether a variable's stored value may show a secret. An empty value, or Laravel's `null`, only holds the
/// place of one, and is no reason to destroy history.
pub fn is_plaintext(value: &[u8]) -> bool {
    match Stored::parse(value) {
        Ok(Stored::Plain(text)) => !matches!(text.template().as_str(), "" | "null"),
        Ok(Stored::Secret { .. }) => false,
        // Any other value is from before the key was a variable.
        Err(_) => !is_placeholder(value),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_keep_their_bytes() {
        let automatic = RedactionNote::automatic(vec!["/shop/env/A".to_owned()]);
        let requested = RedactionNote::Requested("/leaked".to_owned());
        for (note, stored) in [
            (automatic, r#"{"version":1,"encrypted":["/shop/env/A"]}"#),
            (requested, r#""/leaked""#),
        ] {
            assert_eq!(note.encode(), stored.as_bytes());
            assert_eq!(RedactionNote::decode(stored.as_bytes()), note);
        }
        let later = RedactionNote::decode(br#"{"version":2,"encrypted":[]}"#);
        assert_eq!(later, RedactionNote::Requested("/".to_owned()));
    }
}
