//! Finds the application hosts and join tokens that may change variables although nobody has asked for that.
//!
//! Up to version 0.6.0, that right was the default, and an upgrade takes it from nobody.

use cfgstore_join::Kind;
use cfgstore_store::{Auth, Caller, READ_ONLY_VARIABLES};

use super::wording::ClusterFault;
use crate::features::join::records::{JoinRecords, TokenRecord};

pub(super) fn find_unasked_writers<'a>(auth: &Auth, records: &JoinRecords) -> Vec<ClusterFault<'a>> {
    let mut names = Vec::new();
    for (_, host) in records.nodes() {
        let caller = Caller {
            user: Some(host.user()),
            ..Caller::default()
        };
        if host.kind == Kind::Host && !host.writes_variables && writes_without_root(auth, &caller) {
            names.push(host.name.clone());
        }
    }
    names.sort();

    let writing_tokens = records
        .tokens
        .iter()
        .filter(|(_, token)| admits_unasked_writers(auth, token));
    let ids = Vec::from_iter(writing_tokens.map(|(id, _)| id.clone()));

    let mut faults = Vec::new();
    if !names.is_empty() {
        faults.push(ClusterFault::HostsWriteVariables { names });
    }
    if !ids.is_empty() {
        faults.push(ClusterFault::TokensWriteVariables { ids });
    }
    faults
}

fn admits_unasked_writers(auth: &Auth, token: &TokenRecord) -> bool {
    let is_decided = token.writes_variables || token.roles.iter().any(|role| role == READ_ONLY_VARIABLES);
    if token.kind != Kind::Host || is_decided || !token.is_usable() {
        return false;
    }
    // This caller has only those of the token's roles that still exist, as a host would.
    let mut roles = token.roles.clone();
    roles.retain(|role| auth.role(role).is_some());
    let caller = Caller {
        roles: Some(roles),
        ..Caller::internal()
    };
    writes_without_root(auth, &caller)
}

/// Whoever has the root role was made an administrator on purpose.
fn writes_without_root(auth: &Auth, caller: &Caller) -> bool {
    auth.access(caller)
        .is_ok_and(|access| !access.is_root() && access.may_write_variables())
}
