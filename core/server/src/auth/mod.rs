//! Authentication: finds out who makes a call.
//!
//! A [`login`] checks a password ([`passwords`], [`login_limits`]) and returns one of the [`tokens`]. For each
//! call, the gate establishes the [`identity`] and applies the RPC's [`Needs`](crate::rpc::Needs). The store
//! then decides what that caller may do: services ask it before they read, and it checks each command when it
//! applies it. A [`Guard`] repeats the check while a call runs.

mod call;
mod guard;
mod identity;
mod jwt;
mod login;
mod login_limits;
mod passwords;
mod recent;
mod settings;
mod simple;
mod startup;
mod strangers;
mod tokens;

use cfgstore_replica::Member;
use cfgstore_store::{Access, AuthError, Caller, KeyRange, State};
use tonic::Status;

pub(crate) use call::{Call, describe, keys_text};
pub(crate) use guard::Guard;
pub(crate) use identity::{LOCAL_USER, ROLES, admit, admit_at_once, token};
pub use jwt::Jwt;
pub(crate) use login::{log_in, log_in_without_token};
pub use settings::{AuthSettings, TokenKind};
pub(crate) use tokens::now_unix_ms;

use crate::config::Config;
use crate::context::Context;
use crate::errors;
use crate::net::budget::MemoryBudget;

/// Enough for a login. Without this allowance, a stranger who fills the budget would lock out all users.
const LOGIN_BYTES: usize = 2_048;

/// The authentication state that is local to one member.
pub(crate) struct Authenticator {
    pub passwords: passwords::Passwords,
    pub strangers: strangers::Strangers,
    tokens: tokens::Tokens,
    anonymous_requests: MemoryBudget,
    startup: startup::Startup,
}

impl Authenticator {
    pub fn new(config: &Config, member: &Member) -> Authenticator {
        Authenticator {
            passwords: passwords::Passwords::new(config.auth.bcrypt_cost),
            strangers: strangers::Strangers::default(),
            tokens: tokens::Tokens::new(&config.auth),
            anonymous_requests: MemoryBudget::with_allowance(config.max_pending_bytes(), LOGIN_BYTES),
            startup: startup::Startup::new(member),
        }
    }
}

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
    &ctx.auth.anonymous_requests
}

/// Returns a filter for schemas and retention rules, which accepts a range if `caller` may read a key in it.
pub(crate) fn visible_ranges(
    state: &State,
    caller: &Caller,
) -> Result<impl Fn(KeyRange<'_>) -> bool, Status> {
    let readable = check(state, caller, |access| Ok(access.readable()))?;
    Ok(move |keys: KeyRange<'_>| {
        readable
            .ranges()
            .any(|range| range.contains(keys.start()) || keys.contains(range.start()))
    })
}

/// Runs `check` on the rights that `caller` has in `state`.
pub(crate) fn check<T>(
    state: &State,
    caller: &Caller,
    check: impl FnOnce(&Access<'_>) -> Result<T, AuthError>,
) -> Result<T, Status> {
    let access = state.auth().access(caller);
    access.and_then(|access| check(&access)).map_err(errors::of_auth)
}
