//! The callers that have only the rights of a port's anonymous client.

use cfgstore_replica::Member;
use cfgstore_store::{Auth, Caller, State};
use cfgstore_vocabulary::etcd::EtcdError;
use tonic::{Code, Status};

use crate::errors;

/// In the place of a caller's roles, this name stands for [`Auth::anonymous_role`]. A host uses it for the anonymous
/// clients of its ports for Consul's API and DNS, so that they do not get the rights of the host itself.
pub(crate) const ANONYMOUS_ROLE: &str = "cfgstore:anonymous";

/// Returns whether the [`Auth::anonymous_role`] limits a caller.
pub(crate) fn has_anonymous_role(state: &State, caller: &Caller) -> bool {
    caller.is_anonymous && state.auth().anonymous_role().is_some()
}

/// Tells an anonymous caller why it lacks a permission although authentication is off. Other errors are unchanged.
pub(crate) fn explain_refusal(member: &Member, caller: &Caller, status: Status) -> Status {
    let is_denied = status.code() == Code::PermissionDenied
        && EtcdError::of(status.message()) == Some(EtcdError::PermissionDenied);
    if is_denied && has_anonymous_role(&member.state(), caller) {
        return errors::denied_to_anonymous();
    }
    status
}

/// Makes a caller anonymous if it is narrowed to the [`ANONYMOUS_ROLE`], a name that the store does not know.
pub(crate) fn resolve_anonymous_role(auth: &Auth, caller: &mut Caller) {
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
