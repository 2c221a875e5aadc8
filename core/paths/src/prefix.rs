//! Two rules about prefixes: whether one ends inside a word, and whether the key that equals a prefix is a promotion
//! list.
//!
//! A promotion copies the settings of one prefix to another, as from staging to production. The prefix's own key may
//! hold `{"not_promoted": [NAME, …]}`, with the names that a promotion leaves alone. That key is not a setting itself.

use crate::json::{self, Container};

/// The only member of a promotion list.
pub const PROMOTION_LIST_MEMBER: &str = "not_promoted";

/// Returns whether a prefix ends inside a word, so that `/shop/prod` also covers `/shop/production/`. One that
/// ends in any separator is deliberate.
#[inline]
pub fn is_open_ended(prefix: impl AsRef<[u8]>) -> bool {
    match prefix.as_ref() {
        [.., last] if last.is_ascii() => last.is_ascii_alphanumeric(),
        other => String::from_utf8_lossy(other).ends_with(char::is_alphanumeric),
    }
}

/// Returns whether an entry is a promotion list, and so is no setting. Its key must end like a prefix, and its value
/// must have exactly that shape, because a similar value may be an application's data. The key may lack the reader's
/// prefix.
#[inline]
pub fn is_promotion_list(key: &[u8], value: &[u8]) -> bool {
    !is_open_ended(key) && promotion_names(value).is_some()
}

/// Returns whether a promotion list may contain this name, which is relative to the list's key.
pub fn is_promotion_name(name: &[u8]) -> bool {
    !matches!(name, [] | [b'/', ..])
}

/// Returns the names of a promotion list, if the value has exactly that shape.
pub fn promotion_names(value: &[u8]) -> Option<Vec<String>> {
    let container = Container::of(json::parse(value)?)?;
    let [only_member] = &container.items[..] else {
        return None;
    };
    if only_member.decoded_name()? != PROMOTION_LIST_MEMBER {
        return None;
    }

    let names: Vec<String> = serde_json::from_str(only_member.value).ok()?;
    let are_valid = names.iter().all(|name| is_promotion_name(name.as_bytes()));
    are_valid.then_some(names)
}
