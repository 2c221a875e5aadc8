//! Reads an `env_file` of Docker Compose.
//!
//! Compose also takes values from its shell, and from the finished `.env` beside it. A line that depends on either is refused.

use std::collections::HashSet;

use crate::env::is_name_char;
use crate::env_entry::{Entry, IfEmpty, Piece, Placed};
use crate::env_lines::literal;
use crate::error::ParseError;

const BLANKS: [char; 6] = [' ', '\t', '\x0b', '\x0c', '\u{85}', '\u{a0}'];
const NO_ASSIGNMENT: &str = "expected NAME=value; Compose takes a name without a value from its shell";
const UNSUPPORTED: &str = "of Compose's references, only $NAME, ${NAME}, ${NAME:-text} and ${NAME:?text} can be imported; write $$ for a dollar sign";

pub(crate) fn entries(bytes: &[u8], text: &str) -> Result<Vec<Placed>, ParseError> {
    let mut lines = bytes.split(|it| *it == b'\n');
    let is_utf8 = str::from_utf8(bytes).is_ok() && !bytes.contains(&0);
    if let Some(index) = lines.position(|it| is_utf8 && it.trim_ascii().contains(&b'\r')) {
        return Err(ParseError::new(
            index + 1,
            "a carriage return (CR) alone ends no line for Compose; save the file with LF",
        ));
    }
    let (mut entries, mut rest, mut line) = (Vec::new(), text, 1);
    let has_returns = bytes.contains(&b'\r');
    let breaks_between = |start: &str, end: &str| start[..start.len() - end.len()].matches('\n').count();
    loop {
        let start = rest.trim_start();
        line += breaks_between(rest, start);
        if start.is_empty() {
            return check_references(&entries).map(|()| entries);
        } else if start.starts_with('#') {
            rest = split_line(start).1;
            continue;
        }
        let (entry, after) = entry(start).map_err(|message| ParseError::new(line, message))?;
        let last = line + breaks_between(start, after);
        if last > line && has_returns {
            return Err(ParseError::new(
                line,
                "Compose keeps each carriage return (CR) in a value of several lines; save the file with LF",
            ));
        }
        entries.push(Placed {
            entry,
            lines: line..=last,
        });
        (rest, line) = (after, last);
    }
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_at(text.find('\n').unwrap_or(text.len()))
}

/// Returns the first assignment, and the text after its last line.
fn entry(text: &str) -> Result<(Entry, &str), &'static str> {
    let exported = text
        .strip_prefix("export")
        .filter(|it| it.starts_with([' ', '\t']));
    let (name, value) = exported
        .unwrap_or(text)
        .split_once(['=', ':'])
        .ok_or(NO_ASSIGNMENT)?;
    let (name, value) = (name.trim_matches(BLANKS), value.trim_start_matches(BLANKS));
    if name.is_empty()
        || !name
            .chars()
            .all(|c| is_name_char(c) || c.is_alphanumeric() || c == '-')
    {
        return Err(NO_ASSIGNMENT);
    }
    let (pieces, rest) = match value.chars().next() {
        Some(quote @ ('\'' | '"')) => {
            let (inner, after) = unquoted(&value[1..], quote)?;
            let (tail, rest) = split_line(after);
            if tail.trim_start().chars().next().is_some_and(|it| it != '#') {
                return Err("text follows the closing quote; put the whole value in one pair of quotes");
            }
            (
                if quote == '"' {
                    with_references(&inner)?
                } else {
                    literal(&inner)
                },
                rest,
            )
        }
        _ => {
            let (line, rest) = split_line(value);
            (
                with_references(line.split_once(" #").map_or(line, |it| it.0).trim_end())?,
                rest,
            )
        }
    };
    Ok((
        Entry {
            name: name.into(),
            pieces: Some(pieces),
        },
        rest,
    ))
}

/// Returns the text before the closing quote without its escapes, and the text after it. `\$` becomes `$$`.
fn unquoted(text: &str, quote: char) -> Result<(String, &str), &'static str> {
    let (mut inner, mut characters) = (String::new(), text.chars());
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

fn with_references(mut rest: &str) -> Result<Vec<Piece>, &'static str> {
    let (mut pieces, mut text) = (Vec::new(), String::new());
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

/// Reads what follows a dollar sign. Returns `None` if that is text.
fn reference(text: &str) -> Result<Option<(Piece, &str)>, &'static str> {
    let Some(braced) = text.strip_prefix('{') else {
        return Ok(
            split_name(text).map(|(name, rest)| (Piece::Reference(name.into(), IfEmpty::Nothing), rest))
        );
    };
    let (inner, rest) = braced
        .split_once('}')
        .filter(|it| !it.0.contains(['$', '{', '\n']))
        .ok_or(UNSUPPORTED)?;
    let (name, form) = split_name(inner).ok_or(UNSUPPORTED)?;
    let if_empty = match form.split_at_checked(2) {
        _ if form.is_empty() => IfEmpty::Nothing,
        Some((":-", default)) => IfEmpty::Use(default.into()),
        Some((":?", _)) => IfEmpty::Fail,
        _ => return Err(UNSUPPORTED),
    };
    Ok(Some((Piece::Reference(name.into(), if_empty), rest)))
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let end = text
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .unwrap_or(text.len());
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        .then(|| text.split_at(end))
}

/// No message names the target, which may be the end of a password.
fn check_references(entries: &[Placed]) -> Result<(), ParseError> {
    let all: HashSet<_> = entries.iter().map(|it| &it.entry.name).collect();
    let mut from_here = HashSet::new();
    for Placed { entry, lines } in entries.iter().rev() {
        from_here.insert(&entry.name);
        for piece in entry.pieces.iter().flatten() {
            let problem = match piece {
                Piece::Reference(name, _) if from_here.contains(name) => {
                    "a $ refers to a variable that this or a later line sets; set that only once, above this line"
                }
                Piece::Reference(name, IfEmpty::Nothing | IfEmpty::Fail) if !all.contains(name) => {
                    "a $ refers to a variable that the file lacks, which Compose takes from its shell or leaves empty; write the value that the container has, in single quotes"
                }
                _ => continue,
            };
            return Err(ParseError::new(*lines.start(), problem));
        }
    }
    Ok(())
}
