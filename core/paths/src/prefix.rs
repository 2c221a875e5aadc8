//! Where a prefix ends, and the list that its own key may hold: the names that a promotion leaves alone.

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

/// Returns whether a key lists what is not promoted, and so is no setting. Anything less exact may be an
/// application's data. The key may lack the reader's prefix.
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
    let names: Vec<String> = match &Container::of(json::parse(value)?)?.items[..] {
        [only] if only.decoded_name()? == PROMOTION_LIST_MEMBER => serde_json::from_str(only.value).ok()?,
        _ => return None,
    };
    names
        .iter()
        .all(|it| is_promotion_name(it.as_bytes()))
        .then_some(names)
}
