//! Reads an `env_file` as Docker Compose does, so that a variable has the same value in cfgstore as in the container.
//!
//! Compose also takes values from its shell, and from the finished `.env` beside it. A line that depends on either is
//! refused, because its value cannot be known from this file.

use std::collections::HashSet;

use crate::env::is_name_char;
use crate::env_entry::{EnvAssignment, IfEmpty, PlacedAssignment, ValuePiece};
use crate::env_lines::literal;
use crate::error::ParseError;

const BLANKS: [char; 6] = [' ', '\t', '\x0b', '\x0c', '\u{85}', '\u{a0}'];
const NO_ASSIGNMENT: &str = "expected NAME=value; Compose takes a name without a value from its shell";
const UNSUPPORTED: &str = "of Compose's references, only $NAME, ${NAME}, ${NAME:-text} and ${NAME:?text} can be imported; write $$ for a dollar sign";

/// Reads all assignments. `bytes` is the file as it was saved, and `text` is the decoded file, whose lines end with LF.
pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<PlacedAssignment>, ParseError> {
    check_line_ends(bytes)?;
    let has_returns = bytes.contains(&b'\r');

    let mut entries = Vec::new();
    let mut rest = text;
    let mut line = 1;
    loop {
        let start = rest.trim_start();
        line += breaks_between(rest, start);
        if start.is_empty() {
            break;
        }
        if start.starts_with('#') {
            (_, rest) = split_line(start);
            continue;
        }

        let (entry, after) = entry(start).map_err(|message| ParseError::new(line, message))?;
        let last_line = line + breaks_between(start, after);
        if last_line > line && has_returns {
            return Err(ParseError::new(
                line,
                "Compose keeps each carriage return (CR) in a value of several lines; save the file with LF",
            ));
        }
        entries.push(PlacedAssignment {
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
    // The check looks at raw bytes, so it is left out for other encodings, such as UTF-16 with its zero bytes.
    let is_utf8 = str::from_utf8(bytes).is_ok() && !bytes.contains(&0);
    let mut lines = bytes.split(|byte| *byte == b'\n');
    if is_utf8 && let Some(index) = lines.position(|line| line.trim_ascii().contains(&b'\r')) {
        return Err(ParseError::new(
            index + 1,
            "a carriage return (CR) alone ends no line for Compose; save the file with LF",
        ));
    }
    Ok(())
}

/// Counts the line breaks that were consumed between `text` and `rest`, which is a suffix of `text`.
fn breaks_between(text: &str, rest: &str) -> usize {
    text[..text.len() - rest.len()].matches('\n').count()
}

/// Splits a text before its first line break.
fn split_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

/// Returns the first assignment, and the text after its last line.
fn entry(text: &str) -> Result<(EnvAssignment, &str), &'static str> {
    let exported = text
        .strip_prefix("export")
        .filter(|rest| rest.starts_with([' ', '\t']));
    let (name, after_name) = exported
        .unwrap_or(text)
        .split_once(['=', ':'])
        .ok_or(NO_ASSIGNMENT)?;
    let name = name.trim_matches(BLANKS);
    let is_allowed = |c: char| is_name_char(c) || c.is_alphanumeric() || c == '-';
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(NO_ASSIGNMENT);
    }

    let (pieces, rest) = value(after_name.trim_start_matches(BLANKS))?;
    let entry = EnvAssignment {
        name: name.into(),
        pieces: Some(pieces),
    };
    Ok((entry, rest))
}

/// Returns the value at the start of a text, and the text after its last line.
fn value(text: &str) -> Result<(Vec<ValuePiece>, &str), &'static str> {
    let Some(quote @ ('\'' | '"')) = text.chars().next() else {
        let (line, rest) = split_line(text);
        let before_comment = line.split_once(" #").map_or(line, |(before, _)| before);
        return Ok((with_references(before_comment.trim_end())?, rest));
    };

    let (inner, after_quote) = unquoted(&text[1..], quote)?;
    let (tail, rest) = split_line(after_quote);
    let tail = tail.trim_start();
    if !tail.is_empty() && !tail.starts_with('#') {
        return Err("text follows the closing quote; put the whole value in one pair of quotes");
    }
    let pieces = if quote == '"' {
        with_references(&inner)?
    } else {
        literal(&inner)
    };
    Ok((pieces, rest))
}

/// Returns the text before the closing quote without its escapes, and the text after it. In double quotes, `\$` becomes
/// `$$`, which [`with_references`] then reads as a dollar sign.
fn unquoted(text: &str, quote: char) -> Result<(String, &str), &'static str> {
    let mut inner = String::new();
    let mut characters = text.chars();
    let unclosed = "a quote is not closed; add the second one";
    loop {
        match characters.next().ok_or(unclosed)? {
            '\\' => match characters.next().ok_or(unclosed)? {
                c if c == quote => inner.push(c),
                c if quote == '\'' => inner.extend(['\\', c]),
                '\\' => inner.push('\\'),
                '$' => inner.push_str("$$"),
                'n' => inner.push('\n'),
                'r' => inner.push('\r'),
                't' => inner.push('\t'),
                'a' | 'b' | 'f' | 'v' | '0' => {
                    return Err(
                        "Compose takes this backslash for the start of a control character; double it, or use single quotes",
                    );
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
fn with_references(mut rest: &str) -> Result<Vec<ValuePiece>, &'static str> {
    let mut pieces = Vec::new();
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('$') {
        text.push_str(before);
        if let Some((piece, after)) = reference(after)? {
            pieces.extend(literal(&std::mem::take(&mut text)));
            pieces.push(piece);
            rest = after;
        } else {
            text.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    pieces.extend(literal(&(text + rest)));
    Ok(pieces)
}

/// Parses the reference after a dollar sign, and also returns the rest. Returns `None` if the dollar sign is only text.
fn reference(text: &str) -> Result<Option<(ValuePiece, &str)>, &'static str> {
    let Some(braced) = text.strip_prefix('{') else {
        return Ok(
            split_name(text).map(|(name, rest)| (ValuePiece::Reference(name.into(), IfEmpty::Nothing), rest))
        );
    };

    let (inner, rest) = braced.split_once('}').ok_or(UNSUPPORTED)?;
    if inner.contains(['$', '{', '\n']) {
        return Err(UNSUPPORTED);
    }
    let (name, form) = split_name(inner).ok_or(UNSUPPORTED)?;
    let if_empty = match form.split_at_checked(2) {
        _ if form.is_empty() => IfEmpty::Nothing,
        Some((":-", default)) => IfEmpty::Use(default.into()),
        Some((":?", _)) => IfEmpty::Fail,
        _ => return Err(UNSUPPORTED),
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
fn check_references(entries: &[PlacedAssignment]) -> Result<(), ParseError> {
    let all_names: HashSet<_> = entries.iter().map(|placed| &placed.entry.name).collect();
    // The entries are visited backwards, so this set has the names of the current line and of all below it.
    let mut set_here_or_later = HashSet::new();
    for PlacedAssignment { entry, lines } in entries.iter().rev() {
        set_here_or_later.insert(&entry.name);
        for piece in entry.pieces.iter().flatten() {
            let problem = match piece {
                ValuePiece::Reference(name, _) if set_here_or_later.contains(name) => {
                    "a $ refers to a variable that this or a later line sets; set that only once, above this line"
                }
                ValuePiece::Reference(name, IfEmpty::Nothing | IfEmpty::Fail)
                    if !all_names.contains(name) =>
                {
                    "a $ refers to a variable that the file lacks, which Compose takes from its shell or leaves empty; write the value that the container has, in single quotes"
                }
                _ => continue,
            };
            return Err(ParseError::new(*lines.start(), problem));
        }
    }
    Ok(())
}
