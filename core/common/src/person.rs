//! How a person who logs in through single sign-on is named, as a user and as the author of a change.
//!
//! Such a person is the user `oidc:SUBJECT`, where the subject is the identity provider's fixed id. The history records
//! the author `oidc:SUBJECT/NAME`. People can edit their names, so only the user decides anything, and a name is never
//! shown without it.

use std::borrow::Cow;

/// The beginning of the user names.
pub const USER_PREFIX: &str = "oidc:";

/// Returns the user and the name of an author who is such a person. A subject may contain a slash, but no name does.
pub fn split_user_and_name(author: &str) -> Option<(&str, &str)> {
    if !author.starts_with(USER_PREFIX) {
        return None;
    }
    author.rsplit_once('/')
}

/// Returns `NAME (USER)` for such a person, and any other author as it is.
pub fn display_name(author: &str) -> Cow<'_, str> {
    split_user_and_name(author).map_or(author.into(), |(user, name)| format!("{name} ({user})").into())
}
