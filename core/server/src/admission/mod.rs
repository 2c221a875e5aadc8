//! Finds out who makes a call on a member.
//!
//! A [`login`] checks a password and returns a token. For each call, the gate establishes the [`identity`] and
//! applies the RPC's [`Needs`](crate::rpc::Needs). The store then decides what that caller may do: services ask it
//! before they read, and it checks each command when it applies it. A [`Guard`] repeats the check while a call runs.
//!
//! While authentication is enabled, members report their auth revision in every call to each other. A member thus
//! learns that its users are outdated before it receives the log. Until it has caught up, calls for keys and
//! administration wait, anonymous watches receive no events, and the server's group gets no new data from the mirror.
//! A member that no up-to-date member has reached serves serializable reads, watches and snapshots under the rights
//! that applied to its data. Open watches and the mirrors of local rules follow the rights as the member replays them.
//!
//! A refusal has etcd's message and code: `InvalidArgument` for "user name is empty" and "revision of auth store is
//! old", `Unauthenticated` for "invalid auth token", and `PermissionDenied`. As in etcd, the Lock and Election
//! services use `Unknown`, and a watch reports the error as its cancel reason.

pub(crate) mod closed;
mod guard;
mod identity;
mod login;

pub(crate) use guard::Guard;
pub(crate) use identity::{LOCAL_USER, NAME_PREFIX, ROLES, TOKEN, admit, admit_at_once, token};
pub(crate) use login::{change_password, log_in, log_in_without_token, prepare_tokens};

use crate::auth::Call;
use crate::context::Context;
use crate::net::budget::MemoryBudget;

/// Returns the budget for the request of `call`, which is `None` if it has not been admitted. Clients without
/// credentials have their own budget, so that they cannot exhaust the `usual` one.
pub(crate) fn request_budget<'a>(
    ctx: &'a Context,
    call: Option<&Call>,
    usual: &'a MemoryBudget,
) -> &'a MemoryBudget {
    let is_identified =
        |call: &Call| call.refusal.is_none() && (call.caller.user.is_some() || call.caller.internal);
    if call.is_some_and(is_identified) || !ctx.member.state().auth().is_enabled() {
        return usual;
    }
    &ctx.anonymous_requests
}
