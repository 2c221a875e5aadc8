//! Checks of the keys and prefixes that several commands take.

use cfgstore_client::RESERVED_PREFIX;
use cfgstore_common::namespace::{Namespace, Writers};
use cfgstore_documents::Value;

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

/// The list of a prefix is the key with the prefix's own name, which its permissions and protection cover.
pub fn ends_in_separator(key: &[u8]) -> bool {
    !key.is_empty() && !is_open_ended(&String::from_utf8_lossy(key))
}

/// Returns whether a key lists what `promote` leaves alone. Anything less exact may be an application's data.
pub fn is_promotion_list(key: &[u8], value: &[u8]) -> bool {
    ends_in_separator(key) && promotion_names(value).is_some()
}

/// Returns the names of a list, if the value has exactly that shape.
pub fn promotion_names(value: &[u8]) -> Option<Vec<String>> {
    let name = |item: &Value| match item {
        Value::String(name) if !name.is_empty() && !name.starts_with('/') => Some(name.clone()),
        _ => None,
    };
    match &Value::of_stored(value).ok()? {
        Value::Object(members) => match &members[..] {
            [(member, Value::Array(items))] if member == PROMOTION_LIST_MEMBER => {
                items.iter().map(name).collect()
            }
            _ => None,
        },
        _ => None,
    }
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
