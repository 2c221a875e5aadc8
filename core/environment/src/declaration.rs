//! The key by which readers recognise an environment.
//!
//! Mirrors have no reserved keys. This one is the variables' own prefix, so it shares their permissions, and a listing
//! meets it just before them.

use serde::{Deserialize, Serialize};

use crate::name::FOLDER;

const START: &[u8] = br#"{"$environment":"#;

/// What readers need to know about an environment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    #[serde(rename = "$environment")]
    version: u32,
    /// The reserved names that an administrator has allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed: Vec<String>,
}

impl Declaration {
    /// Creates a declaration in the current format.
    pub fn new(allowed: Vec<String>) -> Declaration {
        Declaration { version: 1, allowed }
    }

    /// Returns whether an entry is a declaration. Its key may lack a client's prefix.
    #[inline]
    pub fn is_entry(key: &[u8], value: &[u8]) -> bool {
        value.starts_with(START) && (key.ends_with(FOLDER.as_bytes()) || FOLDER.as_bytes().ends_with(key))
    }

    /// Reads the stored form.
    pub fn parse(value: &[u8]) -> Option<Declaration> {
        serde_json::from_slice(value)
            .ok()
            .filter(|_| value.starts_with(START))
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and a number are JSON")
    }
}

/// Returns a filter for keys and values in key order, which rejects declarations and their variables.
pub fn without_variables() -> impl FnMut(&[u8], &[u8]) -> bool {
    let mut folder: Option<Vec<u8>> = None;
    move |key, value| {
        if Declaration::is_entry(key, value) {
            folder = Some(key.to_vec());
        }
        !folder.as_ref().is_some_and(|it| key.starts_with(it))
    }
}
