//! The names of people who log in through single sign-on.
//!
//! Such a person is the user `oidc:SUBJECT`, and the author `oidc:SUBJECT/NAME`. People can edit their names, so only
//! the user decides anything, and a name is never shown without it.

use std::borrow::Cow;

/// The beginning of the user names.
pub const USER_PREFIX: &str = "oidc:";

/// Returns the user and the name of an author who is such a person. A subject may contain a slash, but no name does.
pub fn split(author: &str) -> Option<(&str, &str)> {
    author.starts_with(USER_PREFIX).then(|| author.rsplit_once('/'))?
}

/// Returns `NAME (USER)` for such a person, and any other author as it is.
pub fn readable(author: &str) -> Cow<'_, str> {
    split(author).map_or(author.into(), |(user, name)| format!("{name} ({user})").into())
}
