//! The rights to the secrets of an environment.
//!
//! A grant is a role's permission on exactly one reserved store key, such as `/_cfgstore/env/reveal/shop/prod`. That
//! key is never written. A permission on a range that contains it does not count, so a role for all keys has no grant.
//! Because grants are ordinary permissions, they end with their users and roles, and backups contain them.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_environment::Name;

use super::{Auth, Permission, is_built_in_role};

/// A right to the secrets of one environment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    /// A host's agent gets the data keys, and so decrypts by itself.
    Decrypt,
    /// A host that has the data keys offers them to the local processes whose access rule names this role. A person or
    /// a CI job with the same role gains nothing.
    Offer,
    /// A member decrypts values for the caller, who gets no keys.
    Reveal,
}

impl Grant {
    fn name(self) -> &'static str {
        match self {
            Grant::Decrypt => "decrypt",
            Grant::Offer => "offer",
            Grant::Reveal => "reveal",
        }
    }

    /// Returns the reserved key whose permission stands for this grant.
    pub fn key(self, environment: &Name) -> Bytes {
        format!("{}{environment}", self.key_prefix()).into()
    }

    fn key_prefix(self) -> String {
        format!("/_cfgstore/env/{}/", self.name())
    }

    /// Returns the role through which users get this grant.
    pub fn role(self, environment: &Name) -> String {
        format!("cfgstore:{}:{environment}", self.name())
    }

    /// Returns whether one of the roles has this grant.
    pub fn is_held(self, auth: &Auth, roles: &[impl AsRef<str>], environment: &Name) -> bool {
        let key = self.key(environment);
        single_keys(auth, roles).any(|permitted| *permitted == key)
    }

    /// Returns the environments for which one of the roles has this grant, including deleted ones.
    pub fn environments(self, auth: &Auth, roles: &[impl AsRef<str>]) -> BTreeSet<Name> {
        let prefix = self.key_prefix();
        single_keys(auth, roles)
            .filter_map(|key| str::from_utf8(key).ok()?.strip_prefix(&prefix)?.parse().ok())
            .collect()
    }

    /// Returns the grant for which a permission stands, and the name of its environment.
    pub fn of(permission: &Permission) -> Option<(Grant, &str)> {
        if !permission.range_end.is_empty() {
            return None;
        }
        let key = str::from_utf8(&permission.key).ok()?;
        [Grant::Decrypt, Grant::Offer, Grant::Reveal]
            .into_iter()
            .find_map(|grant| Some((grant, key.strip_prefix(&grant.key_prefix())?)))
    }
}

/// Returns the keys on which the roles have a permission of their own. A built-in role never counts.
fn single_keys<'a>(auth: &'a Auth, roles: &'a [impl AsRef<str>]) -> impl Iterator<Item = &'a Bytes> {
    roles
        .iter()
        .filter(|name| !is_built_in_role(name.as_ref()))
        .filter_map(|name| auth.role(name.as_ref()))
        .flat_map(|role| role.permissions())
        // An empty `range_end` makes a permission apply to a single key.
        .filter(|permission| permission.range_end.is_empty())
        .map(|permission| &permission.key)
}
