//! Shows the author of a change, as text and as JSON. Only the name of an authenticated user is verified: any other
//! client chooses its own.

use cfgstore_client::Author;
use cfgstore_common::{person, printable};
use serde::Serialize;

/// Formats an author, marking the names of unauthenticated clients as unverified.
pub fn author_text(author: &Author) -> String {
    // The server signs its own changes as "judge", which decides gradual releases, or as "scheduler". A client can
    // choose these names too, but it has an address.
    let is_server = author.user.is_empty() && author.address.is_empty();
    match author.name() {
        "" => "unknown".to_owned(),
        "judge" if is_server => "the canary analysis".to_owned(),
        "scheduler" if is_server => "the scheduler".to_owned(),
        name if author.user.is_empty() => format!("{} (unverified)", name.escape_debug()),
        // The name of a person from single sign-on often has an apostrophe, which `escape_debug` would escape.
        name if person::split_user_and_name(name).is_some() => {
            printable(&person::display_name(name)).into_owned()
        }
        name => name.escape_debug().to_string(),
    }
}

#[derive(Serialize)]
pub struct JsonAuthor<'a> {
    name: &'a str,
    verified: bool,
    address: &'a str,
}

impl<'a> From<&'a Author> for JsonAuthor<'a> {
    fn from(author: &'a Author) -> JsonAuthor<'a> {
        JsonAuthor {
            name: author.name(),
            verified: !author.user.is_empty(),
            address: &author.address,
        }
    }
}
