//! Authenticates the calls that a member of the cluster serves.
//!
//! A [`login`] checks a password and returns a token. Before each call, the gRPC server establishes the caller's
//! [`identity`] and applies the RPC's [`Needs`](crate::rpc::Needs). The store then decides what that caller may do:
//! services ask it before they read, and it checks each command when it applies it. A [`Guard`] repeats the check while
//! a call runs.
//!
//! A member that lags must not grant rights that have been revoked. So while authentication is enabled, members report
//! their *auth revision*, the version of the users and roles, in every call to each other. A member thus learns that
//! its users are outdated before it receives the log. Until it has caught up, calls for keys and administration wait,
//! anonymous watches receive no events, and the processes in the server's unix group get no new data from the *mirror*,
//! the copy of the store in shared memory.
//!
//! A member that no up-to-date member has reached serves serializable reads, watches and snapshots under the rights
//! that applied to its data. Open watches, and the mirrors for local access rules, follow the rights as the member
//! replays them.
//!
//! A refusal has etcd's message and code: `InvalidArgument` for "user name is empty" and "revision of auth store is
//! old", `Unauthenticated` for "invalid auth token", and `PermissionDenied`. As in etcd, the Lock and Election
//! services use `Unknown`, and a watch reports the error as its cancel reason.

pub(crate) mod closed;
mod guard;
mod identity;
mod login;
mod old_clients;

pub(crate) use guard::Guard;
pub(crate) use identity::{NAME_PREFIX, admit, admit_at_once};
pub(crate) use login::{change_password, log_in, log_in_without_token, prepare_tokens};
pub(crate) use old_clients::OldClients;

use crate::context::Context;

use cfgstore_host::grpc::Call;
use cfgstore_host::net::budget::MemoryBudget;

/// Returns the memory budget that a request counts against. `call` is `None` if the request has not been admitted.
/// While authentication is enabled, clients without valid credentials have their own budget, so that they cannot
/// exhaust the `usual` one.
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
