//! Decides who may use the secrets of an environment, which is one application's set of variables.
//!
//! Secrets are stored encrypted, so the permission to read their store keys yields only ciphertext. A reader also needs
//! a [`Grant`].
//!
//! An environment's *data keys* decrypt its secrets. A *member* has the store, and an *agent* serves a host without
//! one. An *access rule* limits some local processes to some roles. A *site* is a directory of PHP scripts, whose unix
//! user gets a built-in role for its environment.

use cfgstore_client::environment::Name;
pub(crate) use cfgstore_store::Grant;
use cfgstore_store::{Auth, Caller, KeyRange, SiteRole, State, prefix_range_end};

/// Returns whether a caller has a grant. While authentication is disabled, a local caller that may read the variables
/// needs none.
pub(crate) fn is_granted(grant: Grant, auth: &Auth, caller: &Caller, environment: &Name) -> bool {
    if !auth.is_enabled() {
        return is_local(caller) && may_read_variables(auth, caller, environment);
    }
    auth.access(caller)
        .is_ok_and(|access| grant.is_held(auth, access.roles(), environment))
}

/// Returns whether a caller may see an environment's secrets without having its keys.
pub(crate) fn has_reveal_access(state: &State, caller: &Caller, environment: &Name) -> bool {
    let auth = state.auth();
    // A local caller always passes this first test. A remote one passes only as an authenticated user: while
    // authentication is off, everybody counts as root, and `internal` callers have the member's rights without a user.
    let is_identified = is_local(caller) || (auth.is_enabled() && !caller.internal);
    if !is_identified {
        return false;
    }
    let is_root = auth.access(caller).is_ok_and(|access| access.is_root());
    is_root || is_granted(Grant::Reveal, auth, caller, environment)
}

/// Returns whether a call came through a unix socket, or from the member itself. A call through the HTTP gateway, the
/// console or Consul's API has the address of its network client. So it is not local, even if it has a local process's
/// rights.
pub(crate) fn is_local(caller: &Caller) -> bool {
    match &caller.address {
        Some(address) => address.starts_with("unix:"),
        None => caller.internal,
    }
}

/// Returns whether the local processes under an access rule with this role get the data keys that their host has.
///
/// A site's role gets those of its own environment. Any other role needs a grant if `needs_grant` is set, and otherwise
/// only the permission to read the variables.
pub(crate) fn role_gets_data_keys(auth: &Auth, role: &str, environment: &Name, needs_grant: bool) -> bool {
    if let Some(site) = SiteRole::parse(role) {
        return site.environment == environment.as_str();
    }
    if needs_grant {
        return [Grant::Offer, Grant::Decrypt]
            .iter()
            .any(|grant| grant.is_held(auth, &[role], environment));
    }
    // This caller has the member's own rights, narrowed to the one role.
    let caller = Caller {
        roles: Some(vec![role.to_owned()]),
        ..Caller::internal()
    };
    may_read_variables(auth, &caller, environment)
}

/// Returns whether the server's unix group may read a member's main mirror, the copy of the whole store in shared
/// memory. On a host that has joined a cluster, the group acts as the host's user.
pub(crate) fn group_may_read(auth: &Auth, host_user: Option<&str>) -> bool {
    let caller = Caller {
        user: host_user.map(str::to_owned),
        ..Caller::default()
    };
    // `From(b"\0")` is the range of all keys.
    auth.access(&caller)
        .is_ok_and(|access| access.may_read(KeyRange::From(b"\0")))
}

/// Returns whether a member's main mirror gets the data keys of an environment, in a cluster where grants are needed.
/// `host_user` is the user of the member's host, if it has joined with a token. `has_rules` says that the host has
/// access rules, which close the main mirror to the server's group.
pub(crate) fn main_mirror_gets_data_keys(
    auth: &Auth,
    host_user: Option<&str>,
    has_rules: bool,
    environment: &Name,
) -> bool {
    // Only root and the server's user can read a private mirror, and they can read the master key anyway.
    let is_private = has_rules || !group_may_read(auth, host_user);
    if is_private {
        return true;
    }
    // The server's unix group can read the mirror, so the host's user needs the grant.
    let user = host_user.and_then(|name| auth.user(name));
    user.is_some_and(|user| Grant::Decrypt.is_held(auth, &user.roles, environment))
}

fn may_read_variables(auth: &Auth, caller: &Caller, environment: &Name) -> bool {
    let folder = environment.folder().into_bytes();
    auth.access(caller)
        .is_ok_and(|access| access.may_read(KeyRange::new(&folder, &prefix_range_end(&folder))))
}
