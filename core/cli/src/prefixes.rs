//! Checks of the keys and prefixes that several commands take.

use cfgstore_client::RESERVED_PREFIX;
pub use cfgstore_client::paths::prefix::{is_open_ended, is_promotion_list};
use cfgstore_common::namespace::{Namespace, Writers};

use crate::failure::Failure;

/// Adds a slash to a prefix that ends in a letter or digit, so that `/shop/prod` does not include `/shop/production`.
pub fn with_trailing_slash(prefix: &str) -> String {
    let slash = if is_open_ended(prefix) { "/" } else { "" };
    format!("{prefix}{slash}")
}

/// Fails if `prefix` covers cfgstore's reserved keys.
pub fn refuse_reserved_prefix(operation: &str, prefix: &str) -> Result<(), Failure> {
    if !RESERVED_PREFIX.starts_with(prefix.as_bytes()) {
        return Ok(());
    }
    let reserved = String::from_utf8_lossy(RESERVED_PREFIX);
    Err(Failure::invalid(format!(
        "{operation} with the prefix {prefix:?} would include cfgstore's own keys under {reserved}; use a longer \
         prefix"
    )))
}

/// Returns whether only the server may write a key. A copy must skip such keys, or it would fail at the first of them.
pub fn is_written_only_by_server(key: &[u8]) -> bool {
    Namespace::of(key).is_some_and(|namespace| namespace.writers == Writers::Server)
}
