//! Describes where a search has found its text in a value: with a short excerpt, and in JSON with the path of the
//! field. A search for `exam` in `{"db": {"host": "example.org"}}` gives the path `db.host` and the excerpt
//! `example.org`.

use std::ops::Range;

use super::ValueMatch;

/// The number of bytes that an excerpt shows on each side of the match.
const CONTEXT_BYTES: usize = 40;

/// A longer or deeper path is omitted.
const MAX_PATH_BYTES: usize = 256;

/// Describes the match at the bytes `found`. In a JSON document, the excerpt stays within the one name or scalar (the
/// *token*) that has the match, because neighbouring fields may be secrets. In other text, it stays within the line.
pub(super) fn describe_match(value: &[u8], found: Range<usize>) -> ValueMatch {
    // In a value that is not JSON, the path is empty, and the line takes the place of the token.
    let (path, token) =
        locate_json_token(value, found.start).unwrap_or_else(|| (String::new(), line_around(value, &found)));
    let start = token.start.min(found.start);
    let end = token.end.max(found.end);

    // Take some bytes on each side, and cut no UTF-8 character in half.
    let mut from = found.start.saturating_sub(CONTEXT_BYTES).max(start);
    let mut to = (found.end + CONTEXT_BYTES).min(end);
    // A byte of the form 10xxxxxx continues a character.
    let is_inside_character = |at: usize| value.get(at).is_some_and(|byte| byte & 0xc0 == 0x80);
    while from < found.start && is_inside_character(from) {
        from += 1;
    }
    while to > found.end && is_inside_character(to) {
        to -= 1;
    }

    let shown = &value[from..to];
    let ellipsis = |is_cut| if is_cut { "…" } else { "" };
    ValueMatch {
        path,
        excerpt: format!(
            "{}{}{}",
            ellipsis(from > start),
            decode_if_json_string(shown),
            ellipsis(to < end)
        ),
    }
}

/// Returns the extent of the line around a match.
fn line_around(text: &[u8], found: &Range<usize>) -> Range<usize> {
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let start = text[..found.start]
        .iter()
        .rposition(is_end)
        .map_or(0, |at| at + 1);
    let end = text[found.end..]
        .iter()
        .position(is_end)
        .map_or(text.len(), |at| found.end + at);
    start..end
}

/// Returns the content of a whole JSON string, and any other text as it is.
fn decode_if_json_string(text: &[u8]) -> String {
    serde_json::from_slice(text).unwrap_or_else(|_| String::from_utf8_lossy(text).into_owned())
}

/// The position of a scan inside one open JSON object or array.
enum OpenBracket {
    /// The extent of the current member's name, once it has been read.
    Object(Option<Range<usize>>),
    /// The index of the current item.
    Array(usize),
}

/// Returns the path and the extent of the token at an offset of a JSON object or array. The text is not validated.
/// Returns `None` for any other text. The path, such as `servers.0.host`, is empty if it is too long or too deep.
fn locate_json_token(json: &[u8], offset: usize) -> Option<(String, Range<usize>)> {
    // The scan goes token by token up to the offset. `levels` has the brackets that are open, outermost first.
    let mut levels = Vec::new();
    // Levels that are too deep for a path are only counted, which bounds the memory.
    let mut hidden_levels = 0_usize;
    let mut token = 0..0;
    while token.end <= offset {
        let start = token.end;
        token = start..start + token_length(&json[start..]);
        let is_deepest = levels.len() == MAX_PATH_BYTES;
        match (json[start], levels.last_mut()) {
            (b'{' | b'[', _) if hidden_levels > 0 => hidden_levels += 1,
            (b'}' | b']', _) if hidden_levels > 0 => hidden_levels -= 1,
            _ if hidden_levels > 0 => {}
            (b'{' | b'[', _) if is_deepest => hidden_levels = 1,
            (b'{', _) => levels.push(OpenBracket::Object(None)),
            (b'[', _) => levels.push(OpenBracket::Array(0)),
            (byte, _) if byte.is_ascii_whitespace() => {}
            // Anything else outside all brackets shows that the text is not such a document.
            (_, None) => return None,
            (b'}' | b']', _) => drop(levels.pop()),
            (b',', Some(OpenBracket::Object(name))) => *name = None,
            (b',', Some(OpenBracket::Array(index))) => *index += 1,
            (b'"', Some(OpenBracket::Object(name @ None))) => *name = Some(token.clone()),
            _ => {}
        }
    }

    let steps = levels.into_iter().filter_map(|level| match level {
        // Dots are escaped, so that the path can be passed to a read.
        OpenBracket::Object(name) => name.map(|name| {
            decode_if_json_string(&json[name])
                .replace('\\', r"\\")
                .replace('.', r"\.")
        }),
        OpenBracket::Array(index) => Some(index.to_string()),
    });
    let path = steps.collect::<Vec<_>>().join(".");
    if path.len() > MAX_PATH_BYTES || hidden_levels > 0 {
        return Some((String::new(), token));
    }
    Some((path, token))
}

/// Returns the length of the string, scalar or single character with which a text begins.
fn token_length(text: &[u8]) -> usize {
    if text[0] == b'"' {
        let mut at = 1;
        while at < text.len() && text[at] != b'"' {
            at += if text[at] == b'\\' { 2 } else { 1 };
        }
        return text.len().min(at + 1);
    }
    let ends_scalar = |byte: &u8| b"{}[],:\"".contains(byte) || byte.is_ascii_whitespace();
    text.iter().position(ends_scalar).unwrap_or(text.len()).max(1)
}
