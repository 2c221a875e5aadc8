//! Who may use an environment's secrets.
//!
//! A grant is a role's permission on exactly one reserved key, which never exists. A range that contains the key does not
//! count, so a role for all keys implies nothing. Grants thus end with their users and roles, and backups have them.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_store::{Auth, Caller, KeyRange, SiteRole, State, prefix_range_end};

#[derive(Clone, Copy)]
pub(crate) enum Grant {
    /// An agent gets the data keys.
    Decrypt,
    /// A host that has the keys offers them to an access rule. A person or a CI job with the same role gains nothing.
    Offer,
    /// A member decrypts values for the caller.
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

    pub fn key(self, environment: &Name) -> Bytes {
        format!("/_cfgstore/env/{}/{environment}", self.name()).into()
    }

    /// Returns the role through which users get this grant.
    pub fn role(self, environment: &Name) -> String {
        format!("cfgstore:{}:{environment}", self.name())
    }

    pub fn is_held(self, auth: &Auth, roles: &[impl AsRef<str>], environment: &Name) -> bool {
        let key = self.key(environment);
        let mut permissions = roles
            .iter()
            .filter(|it| SiteRole::parse(it.as_ref()).is_none())
            .filter_map(|it| auth.role(it.as_ref()))
            .flat_map(|it| it.permissions());
        permissions.any(|it| it.range_end.is_empty() && it.key == key)
    }

    /// Returns whether a caller has this grant, or needs none because authentication is disabled.
    pub fn admits(self, auth: &Auth, caller: &Caller, environment: &Name) -> bool {
        match auth.is_enabled() {
            true => auth
                .access(caller)
                .is_ok_and(|it| self.is_held(auth, it.roles(), environment)),
            false => is_local(caller) && may_read(auth, caller, environment),
        }
    }
}

/// Returns whether a caller may see an environment's secrets without having its keys.
pub(crate) fn is_granted_reveal(state: &State, caller: &Caller, environment: &Name) -> bool {
    let auth = state.auth();
    let is_identified = is_local(caller) || auth.is_enabled() && !caller.internal;
    is_identified
        && (auth.access(caller).is_ok_and(|it| it.is_root())
            || Grant::Reveal.admits(auth, caller, environment))
}

/// Returns whether a call came through a unix socket, or from the member itself. The gateway, the console and Consul's
/// API keep their client's address, even where they act with a local process's rights.
pub(crate) fn is_local(caller: &Caller) -> bool {
    caller
        .address
        .as_ref()
        .map_or(caller.internal, |it| it.starts_with("unix:"))
}

/// Returns whether an access rule with this role gets the keys that its host has.
pub(crate) fn is_offered(auth: &Auth, role: &str, environment: &Name, needs_grant: bool) -> bool {
    if let Some(site) = SiteRole::parse(role) {
        return site.environment == environment.as_str();
    }
    if needs_grant {
        return [Grant::Offer, Grant::Decrypt]
            .iter()
            .any(|it| it.is_held(auth, &[role], environment));
    }
    let caller = Caller {
        roles: Some(vec![role.to_owned()]),
        ..Caller::internal()
    };
    may_read(auth, &caller, environment)
}

/// Returns whether the server's group may read a member's main mirror, which has all keys. On a host that has joined, the
/// group acts as the host's user.
pub(crate) fn group_may_read(auth: &Auth, host_user: Option<&str>) -> bool {
    let caller = Caller {
        user: host_user.map(str::to_owned),
        ..Caller::default()
    };
    auth.access(&caller)
        .is_ok_and(|access| access.may_read(KeyRange::From(b"\0")))
}

/// Returns whether that mirror has an environment's keys, where grants are needed.
pub(crate) fn member_decrypts(
    auth: &Auth,
    host_user: Option<&str>,
    has_rules: bool,
    environment: &Name,
) -> bool {
    // Root and the server's user can read the master key anyway.
    let is_private = has_rules || !group_may_read(auth, host_user);
    is_private
        || host_user
            .and_then(|it| auth.user(it))
            .is_some_and(|it| Grant::Decrypt.is_held(auth, &it.roles, environment))
}

fn may_read(auth: &Auth, caller: &Caller, environment: &Name) -> bool {
    let folder = environment.folder().into_bytes();
    auth.access(caller)
        .is_ok_and(|it| it.may_read(KeyRange::new(&folder, &prefix_range_end(&folder))))
}
