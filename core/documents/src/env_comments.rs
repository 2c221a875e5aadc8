//! Finds the comment above each assignment of a `.env` file, which can then serve as the variable's description.

use crate::env::{is_name_char, placed_entries};
use crate::env_entry::{AssignmentWithLines, Dialect};
use crate::error::ParseError;
use crate::format::decoded;

/// Returns the name of each assignment that has a comment directly above it, and that comment as one line.
///
/// Commented-out assignments, rulers, headings between rulers and the markers of Symfony Flex are left out.
pub fn env_comments(bytes: &[u8], dialect: Dialect) -> Result<Vec<(String, String)>, ParseError> {
    let text = decoded(bytes)?;
    let all_lines = Vec::from_iter(text.lines());

    let mut comments = Vec::new();
    let mut previous_end = 0;
    for AssignmentWithLines { entry, lines } in placed_entries(bytes, dialect)? {
        let lines_above = all_lines.get(previous_end..lines.start() - 1).unwrap_or_default();
        let comment = comment_describing(lines_above, &entry.name);
        previous_end = *lines.end();
        if !comment.is_empty() {
            comments.push((entry.name, comment));
        }
    }
    Ok(comments)
}

/// Returns the comment that describes `name`. `lines` are those between the previous assignment and that of `name`.
fn comment_describing(lines: &[&str], name: &str) -> String {
    let mut words: Vec<&str> = Vec::new();
    // A commented-out value may have several lines. This is its quote, while those are skipped.
    let mut open_quote: Option<char> = None;
    for line in lines.iter().map(|line| line.trim()) {
        let text = line.trim_matches('#').trim();
        let is_flex_marker = line.starts_with("###>") || line.starts_with("###<");
        if let Some(quote) = open_quote {
            if has_unescaped_quote(text, quote) {
                open_quote = None;
            }
        } else if !line.starts_with('#') || is_flex_marker || is_heading(text) {
            // A comment above a blank line, a marker or a heading is not about this variable.
            words.clear();
        } else if let Some((assigned, value)) = parse_commented_assignment(text) {
            // The text above another variable describes that one.
            if assigned != name {
                words.clear();
            }
            let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''));
            open_quote = quote.filter(|quote| !has_unescaped_quote(&value[1..], *quote));
        } else if text.contains(char::is_alphanumeric) {
            let is_gap = |character: char| character.is_whitespace() || character.is_control();
            words.extend(text.split(is_gap).filter(|word| !word.is_empty()));
        }
    }
    words.join(" ")
}

/// Recognises a line such as `---- Database ----`.
fn is_heading(text: &str) -> bool {
    let has_rulers = |ruler: &&str| text.starts_with(*ruler) && text.ends_with(*ruler);
    ["--", "==", "**"].iter().any(has_rulers) && text.contains(char::is_alphanumeric)
}

/// Splits `NAME=value`, which may have been commented out several times.
fn parse_commented_assignment(text: &str) -> Option<(&str, &str)> {
    let (before, value) = text.split_once('=')?;
    let before = before.trim_start_matches(['#', ';', '/', ' ', '\t']);
    let words = Vec::from_iter(before.split_whitespace());
    let ([name] | ["export", name]) = words[..] else {
        return None;
    };

    let name = name.trim_matches(['"', '\'']);
    let is_allowed =
        |character: char| is_name_char(character) || character.is_alphanumeric() || character == '-';
    // A name needs a letter, because a comment such as "0 = no limit" explains a value.
    (name.chars().all(is_allowed) && name.contains(char::is_alphabetic)).then_some((name, value.trim_start()))
}

/// Returns whether the text has the quote outside an escape.
fn has_unescaped_quote(text: &str, quote: char) -> bool {
    text.replace("\\\\", "").replace("\\\"", "").contains(quote)
}
