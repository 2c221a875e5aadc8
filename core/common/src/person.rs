//! The names of people who log in through single sign-on.
//!
//! Such a person is the user `oidc:SUBJECT`, and the author `oidc:SUBJECT/NAME`. People can edit their names, so only
//! the user decides anything, and a name is never shown without it.

use std::borrow::Cow;

/// The beginning of the user names.
pub const USER_PREFIX: &str = "oidc:";

const MAX_NAME_CHARS: usize = 64;
/// Unicode counts these as letters, but they look like spaces.
const FILLERS: [char; 4] = ['\u{115f}', '\u{1160}', '\u{3164}', '\u{ffa0}'];

/// Returns the part of a name that can neither control a terminal nor look like a user or a list. It is never empty.
pub fn plain_name(name: &str) -> String {
    let is_plain = |c: &char| c.is_alphanumeric() || c.is_whitespace() || "@.-_+'".contains(*c);
    let kept = String::from_iter(name.chars().filter(|c| is_plain(c) && !FILLERS.contains(c)));
    let words = Vec::from_iter(kept.split_whitespace()).join(" ");
    match String::from_iter(words.chars().take(MAX_NAME_CHARS)).trim_end() {
        "" => "unnamed".to_owned(),
        name => name.to_owned(),
    }
}

/// Returns the user and the name of an author who is such a person. A subject may contain a slash, but no name does.
pub fn split(author: &str) -> Option<(&str, &str)> {
    author.starts_with(USER_PREFIX).then(|| author.rsplit_once('/'))?
}

/// Returns `NAME (USER)` for such a person, and any other author as it is.
pub fn readable(author: &str) -> Cow<'_, str> {
    split(author).map_or(author.into(), |(user, name)| format!("{name} ({user})").into())
}
