//! The messages of `env/access.rs`.

use std::fmt;

use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;

use crate::steps::check;

/// A warning about who can get at the secrets.
pub enum AccessWarning<'a> {
    RevokedWhileLinked {
        environment: &'a Name,
        hosts: Vec<String>,
    },
    InheritedGrants {
        environment: &'a Name,
        grants: String,
    },
    OldSecretsInHistory {
        environment: &'a Name,
        folder: String,
    },
}

impl fmt::Display for AccessWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessWarning::RevokedWhileLinked { environment, hosts } => write!(
                f,
                "{environment} is linked on {}, whose sites fail without its secrets; `cfgctl env \
                 grant` undoes this",
                join_abbreviated(hosts.clone())
            ),
            AccessWarning::InheritedGrants { environment, grants } => write!(
                f,
                "{environment} has the grants of a deleted environment of this name: {grants}; \
                 remove them with `cfgctl env revoke`"
            ),
            AccessWarning::OldSecretsInHistory { environment, folder } => write!(
                f,
                "the history has the secrets of the deleted {environment}, for whoever may reveal an \
                 environment of this name; `cfgctl redact {folder} --secrets` destroys them"
            ),
        }
    }
}

impl AccessWarning<'_> {
    pub fn print(self) {
        check::print(&[self]);
    }
}

/// A line for standard error after the list of grants.
pub enum AccessNote<'a> {
    AuthDisabled,
    /// A right to decrypt has been revoked.
    TokensMayRemain {
        environment: &'a Name,
    },
}

impl fmt::Display for AccessNote<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessNote::AuthDisabled => f.write_str(
                "warning: authentication is disabled, so users of a member's socket need no grant, \
                 and others get no key",
            ),
            AccessNote::TokensMayRemain { environment } => write!(
                f,
                "note: a token may still grant the new key; `cfgctl env access {environment}` lists them"
            ),
        }
    }
}
