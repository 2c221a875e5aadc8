//! The callers that have only the rights of a port's anonymous client.

use cfgstore_replica::Member;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, State};
use cfgstore_vocabulary::etcd::EtcdError;
use tonic::{Code, Status};

/// Returns whether the [anonymous role](cfgstore_store::Auth::anonymous_role) limits a caller.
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
