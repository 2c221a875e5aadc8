//! Checks of the keys and prefixes that several commands take.

use cfgstore_client::RESERVED_PREFIX;
use cfgstore_client::seal::is_envelope;
use cfgstore_common::namespace::{Namespace, Writers};

use crate::failure::Failure;

/// The only member of a list of what `promote` leaves alone.
pub const PROMOTION_LIST_MEMBER: &str = "not_promoted";

/// Returns whether a prefix ends inside a word, so that `/shop/prod` also covers `/shop/production/`. One that
/// ends in any separator is deliberate.
pub fn is_open_ended(prefix: &str) -> bool {
    prefix.ends_with(char::is_alphanumeric)
}

/// Ends a prefix after its last word, so that `/shop/prod` does not include `/shop/production`.
pub fn closed(prefix: &str) -> String {
    let slash = if is_open_ended(prefix) { "/" } else { "" };
    format!("{prefix}{slash}")
}

/// Returns whether a key, named without its prefix, lists what `promote` leaves alone, or is sealed and may do so.
///
/// The list of a prefix is the key with the prefix's own name. The prefix's permissions and protection cover that key,
/// and neither a tree nor a file has a name for it.
pub fn is_promotion_list(name: &[u8], value: &[u8]) -> bool {
    (name.is_empty() || name.ends_with(b"/"))
        && (is_envelope(value) || String::from_utf8_lossy(value).contains(PROMOTION_LIST_MEMBER))
}

/// Fails if `prefix` covers cfgstore's reserved keys.
pub fn check_prefix(operation: &str, prefix: &str) -> Result<(), Failure> {
    if !RESERVED_PREFIX.starts_with(prefix.as_bytes()) {
        return Ok(());
    }
    let reserved = String::from_utf8_lossy(RESERVED_PREFIX);
    Err(Failure::invalid(format!(
        "{operation} with the prefix {prefix:?} would include cfgstore's own keys under {reserved}; use a longer \
         prefix"
    )))
}

/// No client may write these keys, so a copy would fail at the first of them.
pub fn is_server_key(key: &[u8]) -> bool {
    Namespace::of(key).is_some_and(|namespace| namespace.writers == Writers::Server)
}
