//! The parts of authentication that need no running member: [`passwords`], [`login_limits`] and [`tokens`].
//! The module `admission` applies them to calls.

mod anonymous;
mod jwt;
mod login_limits;
mod passwords;
mod recent;
mod settings;
mod simple;
mod startup;
mod strangers;
mod tokens;

use cfgstore_replica::Member;
use cfgstore_server_base::errors;
use cfgstore_store::{Access, AuthError, Caller, KeyRange, State};
use tonic::Status;

pub(crate) use anonymous::{explain_refusal, has_anonymous_role};
pub use jwt::Jwt;
pub(crate) use login_limits::LoginLimits;
pub(crate) use passwords::Verdict;
pub use settings::{AuthSettings, TokenKind};

/// The authentication state that is local to one member.
pub(crate) struct Authenticator {
    pub passwords: passwords::Passwords,
    pub strangers: strangers::Strangers,
    pub tokens: tokens::Tokens,
    pub startup: startup::Startup,
}

impl Authenticator {
    pub fn new(settings: &AuthSettings, member: &Member) -> Authenticator {
        Authenticator {
            passwords: passwords::Passwords::new(settings.bcrypt_cost),
            strangers: strangers::Strangers::default(),
            tokens: tokens::Tokens::new(settings),
            startup: startup::Startup::new(member),
        }
    }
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
