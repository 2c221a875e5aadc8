//! The longer messages of a comparison. No message quotes a value, or a path in a secret.
//!
//! The comparison prepares a promotion, which copies changes from a source environment to a target. A list is the value
//! of a folder key, and names the keys and paths that the target keeps.

use cfgstore_paths::prefix::PROMOTION_LIST_MEMBER;

use crate::error::{Error, printable_key};
use crate::names::{ListError, MAX_NAMES_PER_LIST};
use crate::plan::MAX_PATHS_PER_KEY;

/// Returns the warning about a value that is ignored, although it is where a list could be.
pub(crate) fn ignored_list(key: &[u8], error: ListError) -> String {
    let why = match error {
        ListError::Sealed => "is sealed, and no --keyring decrypts it",
        ListError::Malformed => "is no list of what is not promoted",
    };
    format!("the key {} {why}, so it protects nothing", printable_key(key))
}

/// Returns the error for a value that must be a list, and cannot be read as one.
pub(crate) fn unusable_list(key: &[u8], error: ListError) -> Error {
    let subject = format!("the key {} must list what is not promoted", printable_key(key));
    Error::Invalid(match error {
        ListError::Sealed => format!("{subject}, but is sealed; name its keyring with cfgctl's --keyring"),
        ListError::Malformed => format!(
            "{subject}, but is damaged; put a value such as {{\"{PROMOTION_LIST_MEMBER}\": [\"database.host\"]}}, \
             with at most {MAX_NAMES_PER_LIST} names, each without the prefix"
        ),
    })
}

/// Returns the error for a list that is stored at `/shop/prod` instead of `/shop/prod/`.
pub(crate) fn list_without_slash(key: &[u8]) -> Error {
    let key = printable_key(key);
    Error::Invalid(format!(
        "the list in the key {key} protects nothing without a last slash; put it at {key}/, and delete {key}"
    ))
}

pub(crate) fn unknown_name_in_option(name: &[u8]) -> Error {
    let remedy = "--only and --except take a name without the prefix, as `cfgctl compare` prints it";
    Error::Invalid(format!("{}; {remedy}", matches_nothing(name)))
}

pub(crate) fn unknown_name_in_list(name: &[u8]) -> String {
    format!("{}, but is listed as not promoted", matches_nothing(name))
}

fn matches_nothing(name: &[u8]) -> String {
    format!("{} matches no key or path on either side", printable_key(name))
}

/// Returns the error for an `--only` that leads into a value which can only be promoted as a whole.
pub(crate) fn indivisible_value(key: &[u8]) -> Error {
    Error::Invalid(format!(
        "--only names a part of a value in {} that is promoted whole, because it is a flag's rule (variants, \
         defaultVariant and targeting), a new flag, or not an object on both sides; name the whole list, flag or value",
        printable_key(key)
    ))
}

pub(crate) fn too_many_paths(key: &[u8]) -> Error {
    Error::Invalid(format!(
        "nothing is proposed: more than {MAX_PATHS_PER_KEY} paths of {} differ; promote them in parts with \
         --only, or replace the key with `cfgctl cp --force --propose`",
        printable_key(key)
    ))
}
