//! Reads an `env_file` as Docker Compose does, so that a variable has the same value in cfgstore as in the container.
//!
//! Compose also takes values from its shell, and from the finished `.env` beside it. A line that depends on either is
//! refused, because its value cannot be known from this file.

use std::collections::HashSet;

use cfgstore_common::text::Encoding;

use crate::env::is_name_char;
use crate::env_entry::{AssignmentWithLines, EnvAssignment, IfEmpty, ValuePiece};
use crate::env_lines::literal_pieces;
use crate::error::ParseError;
use crate::wording::env::EnvError;

const BLANKS: [char; 6] = [' ', '\t', '\x0b', '\x0c', '\u{85}', '\u{a0}'];

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file, whose lines end with LF.
pub(crate) fn parse_assignments(bytes: &[u8], text: &str) -> Result<Vec<AssignmentWithLines>, ParseError> {
    check_line_ends(bytes)?;
    let has_carriage_returns = bytes.contains(&b'\r');

    let mut entries = Vec::new();
    let mut rest = text;
    let mut line = 1;
    loop {
        let start = rest.trim_start();
        line += count_consumed_lines(rest, start);
        if start.is_empty() {
            break;
        }
        if start.starts_with('#') {
            (_, rest) = split_line(start);
            continue;
        }

        let (entry, after) = parse_assignment(start).map_err(|error| ParseError::new(line, error))?;
        let last_line = line + count_consumed_lines(start, after);
        if last_line > line && has_carriage_returns {
            return Err(ParseError::new(line, EnvError::ComposeCarriageReturnInValue));
        }
        entries.push(AssignmentWithLines {
            entry,
            lines: line..=last_line,
        });
        rest = after;
        line = last_line;
    }

    check_references(&entries)?;
    Ok(entries)
}

/// Refuses a CR without LF, which ends a line in the decoded text, but not for Compose.
fn check_line_ends(bytes: &[u8]) -> Result<(), ParseError> {
    // The check looks at raw bytes, so it is left out for UTF-16.
    let is_utf8 = Encoding::of(bytes).unit_bytes() == 1;
    let mut lines = bytes.split(|byte| *byte == b'\n');
    if is_utf8 && let Some(index) = lines.position(|line| line.trim_ascii().contains(&b'\r')) {
        return Err(ParseError::new(index + 1, EnvError::ComposeLoneCarriageReturn));
    }
    Ok(())
}

/// Counts the line breaks that were consumed between `text` and `rest`, which is a suffix of `text`.
fn count_consumed_lines(text: &str, rest: &str) -> usize {
    text[..text.len() - rest.len()].matches('\n').count()
}

/// Splits a text before its first line break.
fn split_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

/// Returns the first assignment, and the text after its last line.
fn parse_assignment(text: &str) -> Result<(EnvAssignment, &str), EnvError<'static>> {
    let exported = text
        .strip_prefix("export")
        .filter(|rest| rest.starts_with([' ', '\t']));
    let (name, after_name) = exported
        .unwrap_or(text)
        .split_once(['=', ':'])
        .ok_or(EnvError::ComposeNotAnAssignment)?;
    let name = name.trim_matches(BLANKS);
    let is_allowed = |c: char| is_name_char(c) || c.is_alphanumeric() || c == '-';
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(EnvError::ComposeNotAnAssignment);
    }

    let (pieces, rest) = parse_value(after_name.trim_start_matches(BLANKS))?;
    let entry = EnvAssignment {
        name: name.into(),
        pieces: Some(pieces),
    };
    Ok((entry, rest))
}

/// Returns the value at the start of a text, and the text after its last line.
fn parse_value(text: &str) -> Result<(Vec<ValuePiece>, &str), EnvError<'static>> {
    let Some(quote @ ('\'' | '"')) = text.chars().next() else {
        let (line, rest) = split_line(text);
        let before_comment = line.split_once(" #").map_or(line, |(before, _)| before);
        return Ok((split_references(before_comment.trim_end())?, rest));
    };

    let (inner, after_quote) = parse_quoted(&text[1..], quote)?;
    let (tail, rest) = split_line(after_quote);
    let tail = tail.trim_start();
    if !tail.is_empty() && !tail.starts_with('#') {
        return Err(EnvError::ComposeTextAfterQuote);
    }
    let pieces = if quote == '"' {
        split_references(&inner)?
    } else {
        literal_pieces(&inner)
    };
    Ok((pieces, rest))
}

/// Returns the text before the closing quote without its escapes, and the text after it. In double quotes, `\$` becomes
/// `$$`, which [`split_references`] then reads as a dollar sign.
fn parse_quoted(text: &str, quote: char) -> Result<(String, &str), EnvError<'static>> {
    let mut inner = String::new();
    let mut characters = text.chars();

    loop {
        match characters.next().ok_or(EnvError::ComposeUnclosedQuote)? {
            '\\' => match characters.next().ok_or(EnvError::ComposeUnclosedQuote)? {
                c if c == quote => inner.push(c),
                c if quote == '\'' => inner.extend(['\\', c]),
                '\\' => inner.push('\\'),
                '$' => inner.push_str("$$"),
                'n' => inner.push('\n'),
                'r' => inner.push('\r'),
                't' => inner.push('\t'),
                'a' | 'b' | 'f' | 'v' | '0' => {
                    return Err(EnvError::ComposeControlEscape);
                }
                c => inner.extend(['\\', c]),
            },
            c if c == quote => return Ok((inner, characters.as_str())),
            c => inner.push(c),
        }
    }
}

/// Splits a value into texts and references. `$$` is a dollar sign. For example, `a${B}$$` gives the text `a`, a
/// reference to `B`, and the text `$`.
fn split_references(mut rest: &str) -> Result<Vec<ValuePiece>, EnvError<'static>> {
    let mut pieces = Vec::new();
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        text.push_str(before);
        if let Some((piece, after)) = parse_reference(after)? {
            pieces.extend(literal_pieces(&std::mem::take(&mut text)));
            pieces.push(piece);
            rest = after;
        } else {
            text.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    pieces.extend(literal_pieces(&(text + rest)));
    Ok(pieces)
}

/// Parses the reference after a dollar sign, and also returns the rest. Returns `None` if the dollar sign is only text.
fn parse_reference(text: &str) -> Result<Option<(ValuePiece, &str)>, EnvError<'static>> {
    let Some(braced) = text.strip_prefix('{') else {
        return Ok(
            split_name(text).map(|(name, rest)| (ValuePiece::Reference(name.into(), IfEmpty::Nothing), rest))
        );
    };

    let (inner, rest) = braced
        .split_once('}')
        .ok_or(EnvError::ComposeUnsupportedReference)?;
    if inner.contains(['$', '{', '\n']) {
        return Err(EnvError::ComposeUnsupportedReference);
    }
    let (name, form) = split_name(inner).ok_or(EnvError::ComposeUnsupportedReference)?;
    let if_empty = match form.split_at_checked(2) {
        _ if form.is_empty() => IfEmpty::Nothing,
        Some((":-", default)) => IfEmpty::Use(default.into()),
        Some((":?", _)) => IfEmpty::Fail,
        _ => return Err(EnvError::ComposeUnsupportedReference),
    };
    Ok(Some((ValuePiece::Reference(name.into(), if_empty), rest)))
}

/// Splits off the name of a variable, if the text begins with one.
fn split_name(text: &str) -> Option<(&str, &str)> {
    if !text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
        return None;
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    Some(text.split_at(end.unwrap_or(text.len())))
}

/// Refuses a reference whose value does not come from the lines above it. No message names the target, because the
/// supposed name may be the end of a password.
fn check_references(entries: &[AssignmentWithLines]) -> Result<(), ParseError> {
    let all_names: HashSet<_> = entries.iter().map(|placed| &placed.entry.name).collect();
    // The entries are visited backwards, so this set has the names of the current line and of all below it.
    let mut set_here_or_later = HashSet::new();
    for AssignmentWithLines { entry, lines } in entries.iter().rev() {
        set_here_or_later.insert(&entry.name);
        for piece in entry.pieces.iter().flatten() {
            let error = match piece {
                ValuePiece::Reference(name, _) if set_here_or_later.contains(name) => {
                    EnvError::ComposeForwardReference
                }
                ValuePiece::Reference(name, IfEmpty::Nothing | IfEmpty::Fail)
                    if !all_names.contains(name) =>
                {
                    EnvError::ComposeUndefinedReference
                }
                _ => continue,
            };
            return Err(ParseError::new(*lines.start(), error));
        }
    }
    Ok(())
}
