//! Helpers for parsing `.env` files as CodeIgniter and CakePHP do. Both frameworks read one line at a time.

use crate::env::is_name_char;
use crate::env_entry::{EnvAssignment, IfEmpty, PlacedAssignment, ValuePiece};
use crate::error::ParseError;

/// This message does not quote the name, because the line may be a part of a secret value.
pub(crate) const NO_ASSIGNMENT: &str =
    "expected NAME=value, with a valid name and the whole value on one line";
pub(crate) const UNCLOSED: &str = "a quote is not closed on its line; add the second one there";

/// Calls `read` with each trimmed line that is neither blank nor a comment. `read` returns `Ok(None)` to ignore a line.
pub(crate) fn each_line<'a>(
    text: &'a str,
    mut read: impl FnMut(&'a str) -> Result<Option<EnvAssignment>, &'static str>,
) -> Result<Vec<PlacedAssignment>, ParseError> {
    let mut entries = Vec::new();
    for (line, number) in text.lines().map(trimmed).zip(1..) {
        if !line.is_empty() && !line.starts_with('#') {
            let entry = read(line).map_err(|message| ParseError::new(number, message))?;
            entries.extend(entry.map(|entry| PlacedAssignment {
                entry,
                lines: number..=number,
            }));
        }
    }
    Ok(entries)
}

/// Trims a line as PHP's `trim` does.
pub(crate) fn trimmed(text: &str) -> &str {
    text.trim_matches([' ', '\t', '\x0b'])
}

/// Removes the comment from a value without quotes. There, only a `#` after a space begins one.
pub(crate) fn without_comment(value: &str) -> &str {
    trimmed(value.split_once(" #").map_or(value, |(before, _)| before))
}

/// Returns the text before the closing quote. Returns `None` if there is no such quote, or if a backslash precedes a
/// character that `is_escape` rejects.
pub(crate) fn until_quote(text: &str, quote: char, is_escape: impl Fn(char) -> bool) -> Option<&str> {
    let mut characters = text.char_indices();
    loop {
        let (at, c) = characters.next()?;
        if c == quote {
            return Some(&text[..at]);
        }
        if c == '\\' {
            let (_, escaped) = characters.next()?;
            if !is_escape(escaped) {
                return None;
            }
        }
    }
}

/// Returns the pieces of a value that has no references. An empty value has none.
pub(crate) fn literal(text: &str) -> Vec<ValuePiece> {
    if text.is_empty() {
        return Vec::new();
    }
    vec![ValuePiece::Text(text.to_owned())]
}

/// Splits a value at each `${NAME}`. Neither reader has an escape for that.
pub(crate) fn with_references(text: &str) -> Vec<ValuePiece> {
    let mut pieces = Vec::new();
    let mut text_start = 0;
    for (at, _) in text.match_indices("${") {
        let inner = &text[at + 2..];
        let (name, rest) = inner.split_at(inner.find(|c| !is_name_char(c)).unwrap_or(inner.len()));
        if !name.is_empty() && rest.starts_with('}') {
            pieces.extend(literal(&text[text_start..at]));
            pieces.push(ValuePiece::Reference(name.to_owned(), IfEmpty::Nothing));
            text_start = text.len() - rest.len() + 1;
        }
    }
    pieces.extend(literal(&text[text_start..]));
    pieces
}
