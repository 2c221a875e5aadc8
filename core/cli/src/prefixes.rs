//! Checks of the keys and prefixes that several commands take.

pub use cfgstore_client::paths::prefix::{
    Subtree, is_open_ended, is_promotion_list, selects, with_trailing_slash,
};
use cfgstore_client::{ProtectionRule, RESERVED_PREFIX, cause};
use cfgstore_common::namespace::{Namespace, Writers};

use crate::failure::Failure;
use crate::value::to_line;

/// Returns whether a rule protects `key`.
pub fn protects(rule: &ProtectionRule, key: &[u8]) -> bool {
    if rule.is_subtree {
        return Subtree { key: &rule.prefix }.is_affected_by(key);
    }
    key.starts_with(&rule.prefix)
}

/// Shows the prefix of a stored rule, and says so if the rule takes one such as `/shop/prod` literally.
pub fn prefix_of_rule(prefix: &[u8], is_subtree: bool) -> String {
    if is_open_ended(prefix) && !is_subtree {
        return format!("{} (every key that begins so)", to_line(prefix));
    }
    to_line(prefix)
}

/// Fails if `prefix` covers cfgstore's reserved keys.
pub fn refuse_reserved_prefix(operation: &str, prefix: &str) -> Result<(), Failure> {
    if !RESERVED_PREFIX.starts_with(prefix.as_bytes()) {
        return Ok(());
    }
    let reserved = String::from_utf8_lossy(RESERVED_PREFIX);
    Err(Failure::invalid(
        cause!("{operation} with the prefix {prefix:?} would include cfgstore's own keys under {reserved}")
            .hint("use a longer prefix"),
    ))
}

/// Returns whether only the server may write a key. A copy must skip such keys, or it would fail at the first of them.
pub fn is_written_only_by_server(key: &[u8]) -> bool {
    Namespace::of(key).is_some_and(|namespace| namespace.writers == Writers::Server)
}
