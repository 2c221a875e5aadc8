//! The *declaration*: the entry in the store which says that the keys below it are an environment's variables.
//!
//! An *environment* is an application's set of variables. Hosts read it from their local copy of the store, which omits
//! the store's reserved (internal) keys, so the declaration must be an ordinary key. Its key is the variables' own
//! prefix, such as `/shop/prod/env/`. So it shares their permissions, and a listing meets it just before them.

use serde::{Deserialize, Serialize};

use crate::name::ENV_SEPARATOR;

/// Every declaration begins with these bytes, so a reader recognises one without parsing it.
const DECLARATION_PREFIX: &[u8] = br#"{"$environment":"#;

/// The content of a declaration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The version of the format.
    #[serde(rename = "$environment")]
    version: u32,
    /// The reserved variable names that an administrator has allowed here. A name is reserved if it can control PHP or
    /// other programs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub allowed: Vec<String>,
    /// Only in the copy of a host that holds on to its values from before a restore: the names of those variables. The
    /// list is empty if the host cannot use the restored environment, and holds on to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held: Option<Vec<String>>,
}

impl Declaration {
    /// Creates a declaration in the current format.
    pub fn new(allowed: Vec<String>) -> Declaration {
        Declaration {
            version: 1,
            allowed,
            held: None,
        }
    }

    /// Returns whether an entry is a declaration.
    ///
    /// The key ends with `/env/`. But a client may have stripped its own prefix from the key, and so have left only an
    /// end of `/env/`, or nothing.
    #[inline]
    pub fn is_entry(key: &[u8], value: &[u8]) -> bool {
        value.starts_with(DECLARATION_PREFIX)
            && (key.ends_with(ENV_SEPARATOR.as_bytes()) || ENV_SEPARATOR.as_bytes().ends_with(key))
    }

    /// Reads the stored form.
    pub fn parse(value: &[u8]) -> Option<Declaration> {
        if !value.starts_with(DECLARATION_PREFIX) {
            return None;
        }
        serde_json::from_slice(value).ok()
    }

    /// Returns the stored form.
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and a number are JSON")
    }
}

/// Returns a filter that is false for declarations and their variables. It must get the entries in key order, because
/// it recognises a variable by the last declaration before it.
pub fn without_variables() -> impl FnMut(&[u8], &[u8]) -> bool {
    let mut last_declared: Option<Vec<u8>> = None;
    move |key, value| {
        if Declaration::is_entry(key, value) {
            last_declared = Some(key.to_vec());
        }
        !last_declared
            .as_ref()
            .is_some_and(|folder| key.starts_with(folder))
    }
}
