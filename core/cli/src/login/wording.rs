//! The errors of a login.

use std::path::Path;

use cfgstore_client::{Error, ErrorKind, cause};

pub fn not_a_user_token() -> Error {
    let message =
        cause!("this token is for `cfgctl join`").hint("get one with `cfgctl token create user NAME`");
    Error::new(ErrorKind::InvalidArgument, message)
}

pub fn directory_not_private(dir: &Path) -> Error {
    let message = cause!("cannot use {dir:?} as a private directory").hint("set TMPDIR to one of your own");
    Error::new(ErrorKind::Denied, message)
}

/// Words a failed renewal, with the way to a new login if this one has ended. `has_token` marks a CI job's login.
pub fn failed_renewal(name: &str, has_token: bool, error: Error) -> Error {
    let message = match error.kind {
        ErrorKind::Denied if has_token => cause!("{name} has expired, is used up or was revoked")
            .hint("replace it with one from `cfgctl token create user`, or use `cfgctl token extend`"),
        ErrorKind::Denied | ErrorKind::NotFound => {
            cause!("the login of context {name} has ended or was revoked").hint(format!(
                "get a token from the console or an administrator, and run `cfgctl login --name {name}`"
            ))
        }
        _ => {
            // The command itself has not been sent yet, so the error must not say that it may have taken effect.
            return Error {
                maybe_committed: false,
                ..error.with_code(None).explained(name)
            };
        }
    };
    Error::new(ErrorKind::Denied, message)
}
