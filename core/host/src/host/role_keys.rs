//! The keys that a role may read, according to a store's users and roles.

use cfgstore_mirror::KeyRanges;
use cfgstore_store::{Auth, Caller};

/// In the place of a caller's roles, this name stands for [`Auth::anonymous_role`]. A host uses it for the anonymous
/// clients of its ports for Consul's API and DNS, so that they do not get the rights of the host itself.
pub(crate) const ANONYMOUS_ROLE: &str = "cfgstore:anonymous";

/// Makes a caller anonymous if it is narrowed to the [`ANONYMOUS_ROLE`], a name that the store does not know.
pub fn resolve_anonymous_role(auth: &Auth, caller: &mut Caller) {
    let names_role = caller
        .roles
        .as_ref()
        .is_some_and(|roles| roles == &[ANONYMOUS_ROLE]);
    if names_role && auth.anonymous_role().is_some() {
        caller.roles = None;
        caller.internal = false;
        caller.is_anonymous = true;
    }
}

/// Returns the keys that a role may read, or `None` if it does not exist.
pub fn keys_of_role(auth: &Auth, role: &str) -> Option<KeyRanges> {
    keys_of_narrowed(auth, Caller::internal(), role)
}

/// Like [`keys_of_role`], within the rights of `caller`.
pub fn keys_of_narrowed(auth: &Auth, mut caller: Caller, role: &str) -> Option<KeyRanges> {
    caller.roles = Some(vec![role.to_owned()]);
    resolve_anonymous_role(auth, &mut caller);
    Some(KeyRanges::from_pairs(
        auth.access(&caller).ok()?.readable().to_pairs(),
    ))
}
