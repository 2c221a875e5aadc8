//! Helpers for parsing `.env` files as CodeIgniter and CakePHP do. Both frameworks read one line at a time.

use crate::env::is_name_char;
use crate::env_entry::{AssignmentWithLines, EnvAssignment, IfEmpty, ValuePiece};
use crate::error::ParseError;
use crate::wording::env::EnvError;

/// Calls `read` with each trimmed line that is neither blank nor a comment. `read` returns `Ok(None)` to ignore a line.
pub(crate) fn parse_lines<'a>(
    text: &'a str,
    mut read: impl FnMut(&'a str) -> Result<Option<EnvAssignment>, EnvError<'static>>,
) -> Result<Vec<AssignmentWithLines>, ParseError> {
    let mut entries = Vec::new();
    for (line, number) in text.lines().map(trim_like_php).zip(1..) {
        if !line.is_empty() && !line.starts_with('#') {
            let entry = read(line).map_err(|error| ParseError::new(number, error))?;
            entries.extend(entry.map(|entry| AssignmentWithLines {
                entry,
                lines: number..=number,
            }));
        }
    }
    Ok(entries)
}

/// Trims a line as PHP's `trim` does.
pub(crate) fn trim_like_php(text: &str) -> &str {
    text.trim_matches([' ', '\t', '\x0b'])
}

/// Removes the comment from a value without quotes. There, only a `#` after a space begins one.
pub(crate) fn strip_comment(value: &str) -> &str {
    trim_like_php(value.split_once(" #").map_or(value, |(before, _)| before))
}

/// Returns the text before the closing quote. Returns `None` if there is no such quote, or if a backslash precedes a
/// character that `is_escape` rejects.
pub(crate) fn text_before_closing_quote(
    text: &str,
    quote: char,
    is_escape: impl Fn(char) -> bool,
) -> Option<&str> {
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
pub(crate) fn literal_pieces(text: &str) -> Vec<ValuePiece> {
    if text.is_empty() {
        return Vec::new();
    }
    vec![ValuePiece::Text(text.to_owned())]
}

/// Splits a value at each `${NAME}`. Neither reader has an escape for that.
pub(crate) fn split_references(text: &str) -> Vec<ValuePiece> {
    let mut pieces = Vec::new();
    let mut text_start = 0;
    for (at, _) in text.match_indices("${") {
        let inner = &text[at + 2..];
        let (name, rest) = inner.split_at(inner.find(|c| !is_name_char(c)).unwrap_or(inner.len()));
        if !name.is_empty() && rest.starts_with('}') {
            pieces.extend(literal_pieces(&text[text_start..at]));
            pieces.push(ValuePiece::Reference(name.to_owned(), IfEmpty::Nothing));
            text_start = text.len() - rest.len() + 1;
        }
    }
    pieces.extend(literal_pieces(&text[text_start..]));
    pieces
}
