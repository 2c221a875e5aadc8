//! Two helpers for keys, which are arbitrary bytes: the end of the range that a prefix covers, and a key's form in a
//! message.

use bytes::Bytes;

/// Returns the `range_end` that, with `prefix` as the key, selects all keys that start with `prefix`.
///
/// If the prefix is empty or consists of `0xff` bytes, the result is `\0`, which means no upper bound.
pub fn prefix_range_end(prefix: &[u8]) -> Bytes {
    match prefix.iter().rposition(|&byte| byte != 0xff) {
        Some(last) => {
            let mut end = prefix[..=last].to_vec();
            end[last] += 1;
            Bytes::from(end)
        }
        None => Bytes::from_static(b"\0"),
    }
}

/// Quotes, escapes and truncates a key for use in a message.
pub fn quoted_key(key: &[u8]) -> String {
    const MAX_SHOWN_BYTES: usize = 120;
    let shown = &key[..key.len().min(MAX_SHOWN_BYTES)];
    let ellipsis = if key.len() > MAX_SHOWN_BYTES { "…" } else { "" };
    match std::str::from_utf8(shown) {
        Ok(text) => format!("{text:?}{ellipsis}"),
        Err(_) => format!("\"{}\"{ellipsis}", shown.escape_ascii()),
    }
}
